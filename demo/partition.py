"""Network partition: one split, two answers. AP writes on both sides, CP decides each key on one."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple

from rich.table import Table
from rich.text import Text

from kvctl import Client, KvError
from kvctl.scenarios.cues import OUTPUT
from kvnode.protocol.messages import ClusterReport, Status
from kvnode.protocol.ring import partition_of

from .stage import Stage

TITLE = "Network partition: available on both sides, or consistent on one"
MINOR, MAJOR = ("n1", "n2"), ("n3", "n4", "n5")
KEYS = 40
MODES = {"eventual": "AP: eventual", "strong": "CP: strong"}


class Side(NamedTuple):
    """What clients of one side were told."""

    acked: int
    refused: int
    unknown: int
    slowest_ms: float


def tell(stage: Stage) -> None:
    """Cut two nodes off from three, write the same keys on both sides in both modes, and heal."""
    stage.title(TITLE)
    stage.say("Two nodes will be cut off from the other three. A dry run says what that costs:")
    stage.kvctl("fault", "partition", ",".join(MINOR), ",".join(MAJOR), "--dry-run", screen=OUTPUT)
    stage.say("Now the network splits. Clients can still reach all five nodes.", screen="overview")
    cut = stage.kvctl(
        "fault", "partition", ",".join(MINOR), ",".join(MAJOR), "--for", "60s", awaits="2 sides"
    )
    stage.claim("every node has acknowledged the cut", cut.exit == 0)
    with stage.client() as client, stage.client() as other:
        stage.claim(
            "each side considers the other down",
            stage.wait("the split seen", lambda: split(client)),
            awaits="2 sides",
        )
        stage.say(
            f"\nClients of both sides put the same {KEYS} keys: once in mode eventual, which stays "
            "available (AP), and once in mode strong, which stays consistent (CP)."
        )
        told = {
            (mode, side): writes(writer, mode, side, nodes)
            for mode in MODES
            for writer, side, nodes in ((client, "n1 n2", MINOR), (other, "n3 n4 n5", MAJOR))
        }
        stage.show(table(told))
        both = [told["eventual", side].acked for side in ("n1 n2", "n3 n4 n5")]
        stage.claim("AP: both sides acknowledge every put", both == [KEYS, KEYS])
        minor, major = (told["strong", side] for side in ("n1 n2", "n3 n4 n5"))
        sides = f"{minor.acked} and {major.acked} of {KEYS}"
        stage.claim(
            f"CP: each key is writeable on one side at most ({sides})",
            0 < minor.acked + major.acked <= KEYS,
        )
        owned = sum(majority_in(client, f"strong:{i}", MINOR) for i in range(KEYS))
        stage.claim(
            f"CP: n1 and n2 decide only the {owned} keys of which they own two copies",
            minor.acked <= owned,
        )
        stage.claim(
            "CP: every outcome is known within a second",
            minor.unknown == 0 and minor.slowest_ms < 1_000,
        )

        stage.say(
            "\nNow the network heals. Nodes hand over the writes that they kept for the other side (hints).",
            screen="overview",
        )
        stage.kvctl("fault", "heal", "--all")
        with stage.witness.rest():  # while anyone writes, some copy is always a moment behind
            settled = stage.kvctl("wait", "converged", "--timeout", "60s")
        stage.claim("hints drained, replicas equal", settled.exit == 0)
        values = {key: seen(client, key, "eventual") for key in keys("eventual")}
        stage.say(
            "In mode eventual, each side had written its own name into each key.",
            screen="key eventual:0",
        )
        stage.kvctl("get", "eventual:0", "--siblings", screen="key eventual:0")
        stage.claim(
            f"AP: nothing acknowledged is lost: all {KEYS} keys have both values, as siblings to "
            f"be merged",
            all(set(found) == {b"n1 n2", b"n3 n4 n5"} for found in values.values()),
        )
        decided = [seen(client, key, "strong") for key in keys("strong")]
        stage.say(
            "In mode strong, only the side with two of a key's three owners could write it.",
            screen="key strong:0",
        )
        stage.kvctl("get", "strong:0", "--mode", "strong", screen="key strong:0")
        stage.claim(
            "CP: every key has one value, of the side that could decide",
            decided
            == [
                [b"n1 n2" if majority_in(client, key, MINOR) else b"n3 n4 n5"]
                for key in keys("strong")
            ],
        )


def keys(mode: str) -> list[str]:
    """The keys of a mode."""
    return [f"{mode}:{i}" for i in range(KEYS)]


def writes(client: Client, mode: str, side: str, nodes: tuple[str, ...]) -> Side:
    """Put every key through the nodes of one side."""
    acked = refused = unknown = 0
    slowest = 0.0
    for i, key in enumerate(keys(mode)):
        began = time.monotonic()
        try:
            client.put(key, side.encode(), mode=mode, via=nodes[i % len(nodes)])
            acked += 1
        except KvError as error:
            unknown += error.applied == "maybe"
            refused += error.applied != "maybe"
        slowest = max(slowest, (time.monotonic() - began) * 1000)
    return Side(acked, refused, unknown, slowest)


def seen(client: Client, key: str, mode: str) -> list[bytes]:
    """The values of a key, whoever is asked."""
    return [sibling.value for sibling in client.fetch(key, mode=mode).siblings]


def majority_in(client: Client, key: str, nodes: tuple[str, ...]) -> bool:
    """Whether these nodes own a majority of a key's copies."""
    ring = client.admin.ring()
    owners = ring.owner_ids(partition_of(key.encode(), ring.q))
    return sum(owner in nodes for owner in owners) > len(owners) // 2


def split(client: Client, minor: Sequence[str] = MINOR, major: Sequence[str] = MAJOR) -> bool:
    """Whether each node holds all of the other side to be down."""
    told = client.admin.ask_each(lambda rid, _: Status(rid, 200))
    views = {
        (report.id, view.node): view.state
        for node, answer in told.items()
        if isinstance(answer, ClusterReport)
        for report in answer.reports
        if report is not None and report.id == node
        for view in report.peers
    }
    return all(views.get(pair) == "down" for a in minor for b in major for pair in ((a, b), (b, a)))


def table(told: dict[tuple[str, str], Side]) -> Table:
    """Both modes side by side."""
    shown = Table(box=None, padding=(0, 2), header_style="dim")
    for head in ("", "SIDE", "ACKED", "REFUSED", "UNKNOWN", "SLOWEST"):
        shown.add_column(head, justify="left" if head in ("", "SIDE") else "right")
    for (mode, side), count in told.items():
        style = "green" if count.acked == KEYS else "yellow"
        shown.add_row(
            Text(MODES[mode], "bold"),
            side,
            Text(str(count.acked), style),
            str(count.refused),
            str(count.unknown),
            f"{count.slowest_ms:.0f} ms",
        )
    return shown
