"""Every kind of fault, through every place that offers it: its effect shows, and it ends as its row says."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from kvctl import Client, KvError
from kvctl.console.orders import fault_command, fault_kinds
from kvctl.console.widgets.orderform import Draft
from kvctl.facts.conditions import converged
from kvctl.facts.damage import damage_text
from kvctl.operate.nodefaults import gather
from kvctl.testing import cluster
from kvnode.protocol.faultkinds import FAULT_KINDS, FaultEnd
from kvnode.sim.cases.case import KINDS
from tests.conftest import Kvctl
from tests.harness.cases import some
from tests.harness.faults import EFFECTS, NODE, Witness, scenario_of
from tools.live.watching import all_up, until, whole

NODES = ["n1", "n2", "n3"]
WITHIN_S = 90


@pytest.fixture(autouse=True)
def no_metadata(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@pytest.fixture(scope="module")
def local(tmp_path_factory):
    """The command line of a cluster of `kvctl up`, and a client."""
    kvctl = Kvctl(tmp_path_factory.mktemp("home"))
    try:
        kvctl.up(3, "-q", "16", "--fronts")
        nodes = kvctl("node", "ls", "-o", "json").json["nodes"]
        with Client(",".join(node["address"] for node in nodes), timeout=10) as client:
            yield kvctl, client
    finally:
        kvctl.end()


@pytest.fixture(scope="module")
def temporary():
    with cluster() as started:
        yield started


def wait(holds, what):
    def asked():
        with suppress(KvError, AttributeError):  # a node may be too slow for one question
            return holds()
        return False

    until(asked, what, WITHIN_S)


def sees_effect(kind, witness):
    wait(lambda: EFFECTS[kind.name](witness), f"{kind.name} shows")


def sees_end(kind, witness):
    client = witness.client
    wait(lambda: all_up(client, 3) and not gather(client).each(), f"{kind.name} is over")
    if kind.has_duration:
        wait(lambda: not EFFECTS[kind.name](witness), f"{kind.name} shows no more")
    wait(lambda: whole(client, 3) and not damage_text(witness.report()), "all nodes are sound")
    if kind.ends is FaultEnd.REPAIR:
        wait(lambda: not converged(client.admin.status(roots=True)), "the copies are equal")
    assert (witness.report().disk_id != witness.before[NODE].disk_id) == (kind.name == "wipe")


def typed(kind, lasts):
    amount = [kind.amount.example] if kind.amount else []
    return ["fault", kind.name, NODE, *amount, *(["--for", lasts] if kind.has_duration else [])]


def from_the_form(kind, lasts):
    """The command that the console runs for its form, as it opens."""
    fields = fault_kinds(NODES, {})[kind.name].asked
    values = {field.name: field.value or field.choices[0] for field in fields}
    values |= {"node": NODE, "side": NODE, "for": lasts}
    return fault_command(Draft(kind.name, values), NODES).argv


@pytest.mark.parametrize("place", some([typed, from_the_form], typed))
@pytest.mark.parametrize("name", some(FAULT_KINDS, "nearly-full-disk"))
def test_by_a_command(local, name, place):
    (kvctl, client), kind = local, FAULT_KINDS[name]
    witness = Witness(client)
    ran = kvctl(*place(kind, "10m"), "--yes")
    assert ran.code == 0, ran.errors
    sees_effect(kind, witness)
    if kind.has_duration:
        assert kvctl("fault", "heal", NODE).code == 0
    sees_end(kind, witness)

    if kind.has_duration and kind.ends is not FaultEnd.TIMER_OR_EXIT:
        witness = Witness(client)
        assert kvctl(*place(kind, "0.3s"), "--yes").code == 0
        sees_end(kind, witness)


@pytest.mark.parametrize("name", some(FAULT_KINDS, "lose-writes", "bitrot"))
def test_by_the_fixture(temporary, name):
    kind, witness = FAULT_KINDS[name], Witness(temporary.client(timeout=10))
    amount = [kind.amount.example] if kind.amount else []
    getattr(temporary, name.replace("-", "_"))(NODE, *amount)
    sees_effect(kind, witness)
    if kind.has_duration:
        temporary.heal()
    sees_end(kind, witness)


@pytest.mark.parametrize("name", some(KINDS))
def test_by_a_scenario(local, name, tmp_path):
    (kvctl, client), kind = local, FAULT_KINDS[name]
    file, witness = tmp_path / "one.toml", Witness(client)
    file.write_text(scenario_of(kind, lasts="6s", seconds=9 if kind.has_duration else 4))
    where = "--on", "cluster", "--name", "local", "--yes"
    with ThreadPoolExecutor(1) as pool:
        seen = pool.submit(sees_effect, kind, witness)
        verdict = kvctl("scenario", "run", str(file), *where, "-o", "json").json
        seen.result()
    assert (verdict["verdict"], verdict["faults"]) == ("pass", {name: 1}), verdict
    sees_end(kind, witness)
