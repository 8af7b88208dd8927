"""Merkle: a replica misses a few writes. Two Merkle trees find them by comparing few hashes."""

from __future__ import annotations

from typing import Any

from kvctl import Client
from kvctl.render.merkle import paths_of
from kvctl.render.repair import NO_EVENTS
from kvctl.scenarios.cues import OUTPUT
from kvnode.protocol.requests import EventList, Events, ExchangeTrace
from kvnode.protocol.ring import partition_of

from .stage import Stage

TITLE = "Merkle: two trees find three lost writes among a thousand keys"
NODE = "n2"
FOUND_WITHIN_S = 90.0


def tell(stage: Stage) -> None:
    """Lose writes, see the roots differ, and draw the trees that find the keys."""
    stage.title(TITLE)
    with stage.witness.rest(), stage.client() as client:
        stage.kvctl("wait", "converged", "--timeout", "60s", show=False)
        stage.kvctl("repair", "pause", show=False)
        stage.say(
            f"A fault makes {NODE} miss three of many new keys. Repair would find them within "
            "seconds. It is paused, so that you can look."
        )
        loss = lose_writes(stage, NODE)
        explain = "explain", "--partition", str(loss["partition"])
        stage.claim(
            f"{NODE} lacks {len(loss['lost'])} keys, and no node keeps a hint for them",
            not any(holds(client, NODE, key) or has_hint(client, key) for key in loss["lost"]),
            awaits=" 1 differing",
        )
        stage.say(
            "\nThese keys are in one partition (×). Each of its three replicas has a Merkle tree, whose "
            "root is a hash of all its keys:"
        )
        before = stage.kvctl(*explain, "-o", "json", show=False).json
        stage.note(f"The roots of partition {loss['partition']}:", "accent")
        for owner in before["owners"]:
            stage.note(f"  {owner['node']}  {str(owner['root'])[:8]}")
        stage.look(screen=OUTPUT)
        stage.claim("the roots differ", before["alike"] is False)

        stage.say(
            "\nNext, repair is resumed, and two replicas compare their trees.", screen="overview"
        )
        stage.kvctl("repair", "resume", show=False)
        trace = repairing_exchange(stage, client, loss)
        stage.say(
            "They follow only the branches whose hashes differ, down to the missing keys:",
            screen="repair",
            awaits=f"{trace.nodes_compared} hashes",
        )
        for _ in range(paths_of(trace)[0].steps + 1):
            stage.look(action="step(1)")
        stage.kvctl(*explain, screen="repair")
        claim_repair(stage, client, loss, trace)
        after = stage.kvctl(*explain, "-o", "json", show=False).json
        stage.claim(
            "the roots are equal again",
            after["alike"] is True,
            screen="overview",
            awaits="256 equal",
        )


def lose_writes(stage: Stage, node: str) -> Any:
    """Make a node miss some writes. Returns the JSON of the command."""
    loss = stage.must("fault", "lose-writes", node)
    stage.note(
        f"  {node} missed {len(loss['lost'])} of {loss['written']:,} new keys "
        f"in partition {loss['partition']}"
    )
    return loss


def holds(client: Client, node: str, key: str | bytes) -> bool:
    """Whether a node's own replica has a key. Unlike a read, this repairs nothing."""
    return any(r.node == node and r.state == "present" for r in client.admin.explain(key).replicas)


def has_hint(client: Client, key: str) -> bool:
    """Whether any node keeps a hint of a key."""
    copies = client.admin.explain(key)
    return any(state.hints for state in (*copies.replicas, *copies.hints))


def repairing_exchange(stage: Stage, client: Client, loss: Any) -> ExchangeTrace:
    """Wait for the exchange that sends the lost keys. Ends the story if there is none."""
    found: list[ExchangeTrace] = []

    def has_ended() -> bool:
        replies = client.admin.ask_each(
            lambda rid, _: Events(rid, NO_EVENTS, traces_of=loss["partition"])
        )
        traces = [t for r in replies.values() if isinstance(r, EventList) for t in r.traces]
        for trace in traces:
            sent = {traced.key for traced in trace.keys}
            if any(key.encode().startswith(tuple(sent)) for key in loss["lost"]):
                found.append(trace)
        return bool(found)

    if not stage.wait("an exchange", has_ended, FOUND_WITHIN_S):
        raise SystemExit("no exchange of Merkle trees has sent the lost keys")
    return max(found, key=lambda trace: trace.keys_repaired)


def claim_repair(stage: Stage, client: Client, loss: Any, trace: ExchangeTrace) -> None:
    """Check what the exchange has found, and its cost."""
    node, lost = loss["node"], loss["lost"]
    stage.claim(
        f"the trees of {trace.node} and {trace.peer} found the {len(lost)} keys, and {node} has them",
        trace.keys_repaired == len(lost) and all(holds(client, node, key) for key in lost),
    )
    q = client.admin.ring().q
    keys = sum(partition_of(item.key, q) == trace.partition for item in client.scan(timeout=10))
    stage.claim(
        f"the partition has {keys:,} keys; the exchange compared {trace.nodes_compared} hashes, "
        "under a fifth as many",
        0 < 5 * trace.nodes_compared < keys,
    )
