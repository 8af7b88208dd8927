"""Hints: a node dies under load, others keep its writes for it, and hand them over when it is
back.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from threading import Event

from kvctl import Client, KvError
from kvctl.facts.health import reports_of
from kvnode.config import Settings
from kvnode.protocol.requests import PauseRepair, ThrottleHints
from kvnode.protocol.ring import partition_of

from .crash import Writer, writing
from .stage import Stage
from .viewer import viewer

TITLE = "Hints: others keep what a dead node misses, and deliver it when it returns"
BATCH_S = 0.05
"""Between two batches of 50: slow enough to look at, and to be handed over in a few seconds."""
AGAIN_S = 0.02
BEFORE_S, AFTER_S = 0.5, 1.5
HOLDERS, WATCHED_S = 4, 8
"""How many nodes keep hints, and about how long their delivery takes for a viewer."""


def owned(client: Client, node: str, pairs: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Those of which this node is an owner."""
    ring = client.admin.ring()
    return {
        key: value
        for key, value in pairs.items()
        if node in ring.owner_ids(partition_of(key, ring.q))
    }


def tell(stage: Stage) -> None:
    """Kill n3 while writing, see the hints, bring it back, then read from n3 alone."""
    stage.title(TITLE)
    client = stage.client()
    writer = Writer(client, b"mail", pause_s=BATCH_S)
    stage.say(
        "A client writes new keys. Each goes to three nodes, its owners, and needs two of them (W=2). "
        "In the middle of it, n3 is killed and stays dead."
    )
    with writing(writer):
        viewer.sleep(BEFORE_S)
        stage.kvctl("fault", "kill", "n3", linger=False)
        before = dict(writer.acknowledged)
        stage.claim(
            "the others conclude that n3 is down",
            stage.wait("n3 down", lambda: state(stage, "n3") == "down"),
            awaits="n3 is down",
        )
        viewer.sleep(AFTER_S)
    since = {key: value for key, value in writer.acknowledged.items() if key not in before}
    theirs = owned(client, "n3", since)
    stage.say(
        f"{len(since)} puts acknowledged since it died; n3 is an owner of {len(theirs)} of these "
        f"keys."
    )
    stage.claim("writes went on without it", bool(theirs))

    stage.say(
        "\nA third copy of each was made all the same: by a node that is not an owner, as a hint for "
        "n3.",
        screen="hints",
    )
    stage.kvctl("hints", "ls")
    kept = node(stage, "n3")["hints_for_it"]
    stage.claim(f"every one of them is kept for n3: {kept} hints", kept >= len(theirs) > 0)
    key = next(iter(theirs)).decode()
    stage.say(
        "One of these keys: two owners have it, and another node keeps the hint for n3.",
        screen=f"key {key}",
    )
    stage.kvctl("explain", key, screen=f"key {key}")

    stage.say(
        "\nNow n3 comes back. The nodes with hints notice by themselves, and deliver. Merkle repair is "
        "paused meanwhile, because it would bring the same keys.",
        screen="overview",
    )
    earlier = delivered(client)
    if viewer.is_watching:
        per_s = max(1, kept // (HOLDERS * WATCHED_S))
        client.admin.ask_each(lambda rid, _: ThrottleHints(rid, per_s), None, 0.5)
    restart_without_repair(stage, client, "n3")
    stage.look(awaits="delivered")
    drained = stage.kvctl("wait", "hints-drained", "--timeout", "60s")
    stage.claim(
        "every hint was delivered and forgotten",
        drained.exit == 0
        and delivered(client) - earlier >= len(theirs)
        and node(stage, "n3")["hints_for_it"] == 0,
    )
    if viewer.is_watching:
        client.admin.ask_each(lambda rid, _: ThrottleHints(rid, Settings().hints_per_s, reset=True))
    pause_repair(client, paused=False)

    stage.say(
        "\nDoes n3 really have them on its own disk? Kill all the others, and ask n3 alone (R=1)."
    )
    mine = owned(client, "n3", writer.acknowledged)
    for name in ("n1", "n2", "n4", "n5"):
        stage.kvctl("fault", "kill", name, "--yes", show=False)
    stage.look(awaits="4 down")
    stage.claim_there("all acknowledged writes that n3 owns are on n3 itself", client, mine, r=1)
    client.close()
    stage.say("The other four start again.")
    stage.kvctl("fault", "heal", "--all", show=False)
    stage.wait("all nodes up", stage.all_up)
    stage.look(awaits="5 up")


def pause_repair(client: Client, *, paused: bool, timeout: float = 10.0) -> None:
    """Pause or resume Merkle repair on the nodes that run."""
    client.admin.ask_each(lambda rid, _: PauseRepair(rid, paused), None, timeout)


def restart_without_repair(stage: Stage, client: Client, name: str) -> None:
    """Start a dead node while repair is paused. The node itself can be told only once it runs."""
    started = Event()

    def keep_pausing() -> None:
        while not started.wait(AGAIN_S):
            replies = client.admin.ask_each(lambda rid, _: PauseRepair(rid, True), [name])
            if not isinstance(replies[name], KvError):
                return

    pause_repair(client, paused=True, timeout=0.5)  # one node is dead
    with ThreadPoolExecutor(1) as pool:
        pool.submit(keep_pausing)
        try:
            stage.must("fault", "restart", name)
        finally:
            started.set()
    pause_repair(client, paused=True)


def delivered(client: Client) -> int:
    """How many hints the running nodes have delivered."""
    return sum(r.counters.get("hints_delivered", 0) for r in reports_of(client.admin.status()))


def node(stage: Stage, name: str) -> dict[str, int]:
    """A node as `kvctl status` shows it."""
    found: dict[str, int] = next(n for n in stage.status()["nodes"] if n["id"] == name)
    return found


def state(stage: Stage, name: str) -> object:
    """Whether the others hold a node to be up."""
    return node(stage, name)["state"]
