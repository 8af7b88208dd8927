"""The backup and the restore of docs/deployment.md, as they stand there."""

from __future__ import annotations

import json
import sys

from tests.conftest import eventually
from tests.hosts.contents import ACCOUNTS
from tests.hosts.network import COMMAND_S, ROOT, Host, ip4
from tests.hosts.pages import follow, sections
from tests.hosts.site import WITHIN_S, Site

PAGE = ROOT / "docs/deployment.md"
CONTENTS = [sys.executable, "-m", "tests.hosts.contents"]


def through_doors(op: Host, host: str) -> dict[str, str]:
    """What Redis and memcached clients see of the keys that the load leaves alone."""
    return json.loads(op.sh(" ".join([*CONTENTS, "read", host])))


def exported(op: Host) -> tuple[list[dict], dict[str, str]]:
    """The lines of `kvctl export` for those keys, and the values of the load's keys."""
    lines = [json.loads(line) for line in op.sh("kvctl export --timeout 10s").splitlines()]
    loaded = [n for n in lines if n["key"].startswith(("account:", "transfers:", "order:"))]
    values = {line["key"]: line["value"] for line in loaded}
    return [line for line in lines if line["key"] not in values], values


def counted(op: Host, prefix: str) -> list[int]:
    """The numbers in the keys with this prefix, of which there may be none yet."""
    ran = op.run("kvctl", "scan", prefix, "-o", "{value}")
    return [int(value) for value in ran.stdout.split()]


def test_a_backup_under_load_brings_all_back_into_four_other_hosts(site: Site) -> None:
    op, page = site.op, sections(PAGE)
    hosts = [site.network.add(f"kv{number}", number) for number in (1, 2, 3, 6, 7, 8, 9)]
    del op.env["KVCTL_KEY"]
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    follow(op, page["1"] + page["2"] + page["3"].split("kvctl dashboard")[0])
    op.sh(" ".join([*CONTENTS, "fill", "kv1"]))
    doors, (lines, _) = through_doors(op, "kv2"), exported(op)
    assert len(doors) > 550 and len(lines) > 550
    load = op.spawn([*CONTENTS, "load", "kv1"], "load.log")
    assert eventually(lambda: sum(counted(op, "transfers:")) >= 20, WITHIN_S)
    _, before = exported(op)

    follow(op, page["6"])

    load.stdin.close()
    assert load.wait(COMMAND_S) == 0, (op.home / "load.log").read_text()
    for host in hosts[:3]:
        host.power_off()
        host.sh("rm -r kv/data")

    assert follow(op, page["7"]).endswith("\nhello\n")

    assert [node["id"] for node in site.kvctl("status")["nodes"]] == ["n6", "n7", "n8", "n9"]
    restored, after = exported(op)
    assert restored == lines
    assert through_doors(op, "kv9") == doors
    assert before.keys() <= after.keys()
    assert sum(int(after.get(account, 0)) for account in ACCOUNTS) == 0
    assert all(
        int(after[key]) >= int(n) for key, n in before.items() if key.startswith("transfers")
    )
    orders = sorted(key for key in after if key.startswith("order:"))
    assert orders == [f"order:{number:06}" for number in range(len(orders))]
    assert op.sh("kvctl incr transfers:0").strip() == str(int(after.get("transfers:0", 0)) + 1)
