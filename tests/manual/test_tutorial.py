"""docs/tutorial.md, line by line, on real nodes: each command shows what the page says.

A command that is new there has no entry in `SHOWN`, and fails until someone says what it must show.
"""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.conftest import Kvctl
from tests.manual.pages import TUTORIAL, examples
from tests.manual.reader import Reader

SHOWN = {
    "kvctl up": "5 of 5 nodes run",
    "kvctl put cart:1 milk": r"ok +acked [23] of 3",
    "kvctl get cart:1": "^milk$",
    "kvctl get cart:1 -o json": r'"context": "c1\.(.|\n)*"value": "milk"(.|\n)*"node": "n\d"',
    "kvctl explain cart:1": r"owners: n\d > n\d > n\d(.|\n)*n3 +present(.|\n)*milk",
    "kvctl status": "5 of 5 nodes up",
    "kvctl shell": "milk",
    "redis-cli -p 8001 set visits 41": "OK",
    "redis-cli -p 8002 incr visits": "^42$",
    "kvctl get visits": "^42$",
    "kvctl lock backup -- kvctl get backup": r'"pid":\d+',
    "kvctl why note": "sibling",
    "kvctl put note both": r"ok +acked",
    "kvctl get note": "^both$",
    "kvctl dashboard": "n1",
    "kvctl scenario run split-majority": "(?i)pass",
    "kvctl bench --op put --in-flight 50": r"OPS/S +P50 MS(.|\n)*\nput",
    "kvctl down": "n1,n2,n3,n4,n5,n6",
    "kvctl fault kill n3": "n3 +kill",
    "kvctl node ls --matrix": r"(n[1245] .*down.*\n(n3 .*\n)?){4}",
    "kvctl put cart:1 bread": r"hint for n3 on n[45]",
    "kvctl hints ls": r"n[45] +n3 +1 ",
    "kvctl fault restart n3": "n3 ",
    "kvctl wait hints-drained": "hints-drained +yes",
    "kvctl fault wipe n2 --yes": "n2 +wipe",
    "kvctl fault restart n2": "n2 ",
    "kvctl repair pause": r"(n\d +done .*\n){5}",
    "kvctl repair resume": r"(n\d +done .*\n){5}",
    "kvctl fault lose-writes n2": "n2 missed 3 of 1,000",
    "kvctl events --kind repair": r": 3 of \d\d? keys compared differed",
    "kvctl wait converged": "converged +yes",
    "kvctl fault partition n1,n2 n3,n4,n5 --dry-run": r"n1,n2 can serve \d+ of 256",
    "kvctl fault partition n1,n2 n3,n4,n5 --for 1m": "partition .* ACTIVE",
    "kvctl events --since 1m": "n1,n2 lost sight of n3,n4,n5",
    "kvctl put note left --via n1": r"ok +acked 2 of 3",
    "kvctl put note right --via n4 --as bob": r"ok +acked",
    "kvctl fault delay 'n1>n2' 100ms --jitter 20ms": r"delay .* ACTIVE +100ms \+-20ms",
    "kvctl fault slow-disk n3 200ms": "slow-disk .* ACTIVE +200ms",
    "kvctl fault ls": r"partition(.|\n)*delay(.|\n)*slow-disk",
    "kvctl fault heal --all": "(.*HEALED.*\n){3}",
    "kvctl get note --siblings": r"^(left\nright|right\nleft)$",
    "kvctl node add": "n6 ",
    "kvctl cluster join n6": "join +n6",
    "kvctl cluster plan": (
        r"1 in 6 copies moves, all to n6\n"
        r"about \d+ of [\d,]+ keys \(\d+%\) get a new owner\n"
        r"128 replicas move, about .*B with keys and metadata, in about \d+s"
    ),
    "kvctl cluster commit": r"\n2 +\w{12} +\d+",
    "kvctl status --watch": "6 of 6 nodes up",
    "kvctl wait ring-ready": "ring-ready +yes",
    # It waits while copies of the last change are yet to be dropped.
    "kvctl autoscale --min 3 --max 9 --high-bytes 1GB": r"(shrink|wait) +6 members, [\d.]+ KB each ",
}
"""Each command of the tutorial, and what it must show: what the comment beside it says."""


def test_every_command_of_the_tutorial_has_something_to_show() -> None:
    """A command that is new on the page, or has changed there, needs an entry in `SHOWN`."""
    assert {each.text for each in examples(TUTORIAL) if each.language == "sh"} == SHOWN.keys()


@pytest.mark.timeout(300)
def test_the_tutorial_shows_what_it_says(kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every command succeeds and shows what stands beside it."""
    with closing(Reader(TUTORIAL, kvctl, monkeypatch)) as reader:
        for example in reader.examples:
            reader.follow(example, SHOWN.get(example.text, ""))
