"""A slow node: clients ask a second owner, and then pass the slow one by."""

from __future__ import annotations

import time
from collections import Counter
from statistics import median

from kvctl import Client

from .stage import Stage

TITLE = "Slow node: clients route around it"
SLOW, DELAY_MS, WRITES = "n2", 1_000, 100


def coordinators(kv: Client) -> tuple[Counter[str], list[float]]:
    """Write some keys. Returns how many each node has coordinated, and the waits in ms."""
    served: Counter[str] = Counter()
    waits = []
    for number in range(WRITES):
        began = time.monotonic()
        story = kv.put(f"visit:{number}", b"1", story=True, timeout=10).story
        waits.append((time.monotonic() - began) * 1000)
        served[story.coordinator] += 1
    return served, waits


def show(stage: Stage, kv: Client) -> Counter[str]:
    """The same, for the audience."""
    served, waits = coordinators(kv)
    shares = ", ".join(f"{node} {count}" for node, count in sorted(served.items()))
    stage.detail(
        f"  {WRITES} writes: {shares}; median {median(waits):.0f} ms, longest {max(waits):.0f} ms"
    )
    return served


def tell(stage: Stage) -> None:
    """Delay one node, and see who coordinates the writes."""
    stage.title(TITLE)
    with stage.client() as kv:
        stage.say("A client sends each write to the first owner of its key.")
        stage.claim(f"{SLOW} coordinates some of the writes", show(stage, kv)[SLOW] > 0)
        stage.say(
            f"\nNow every message from {SLOW} to its peers is late. It is not down, so nobody avoids it."
        )
        stage.kvctl("fault", "delay", SLOW, f"{DELAY_MS}ms", "--for", "60s")
        stage.say(
            "The client asks a second owner when the first is late, and remembers who was faster."
        )
        stage.claim(
            f"every write succeeded, and another node answered for {SLOW}",
            not show(stage, kv)[SLOW],
        )
        stage.say("\nThe delay ends.", screen="overview")
        stage.kvctl("fault", "heal", "--all")
        back = stage.wait(f"{SLOW} serves again", lambda: coordinators(kv)[0][SLOW] > 0)
        show(stage, kv)
        stage.claim(f"once {SLOW} is fast again, it gets requests again", back)
