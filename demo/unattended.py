"""Unattended: a dead node is replaced without a command, and a flushed database is brought back."""

from __future__ import annotations

import tempfile
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from kvctl import Client

from .crash import Writer, writing
from .redis import Guest
from .stage import Stage

TITLE = "Unattended: a dead node is replaced, and a flush is undone, under load"
SHOP, ORDERS = 1, 2
"""The database that is flushed, and the one that is written meanwhile."""
PRODUCTS, PAUSE_S, WITHIN_S = 500, 0.3, 180.0


def tell(stage: Stage) -> None:
    """Start the two services, and let two things go wrong."""
    stage.title(TITLE)
    with tempfile.TemporaryDirectory(prefix="kvctl-") as folder, stage.client() as client:
        shop = client.database(SHOP)
        fill(stage, shop)
        expected = contents(shop)
        stage.claim(f"database {SHOP} has {len(expected)} keys", len(expected) == 2 * PRODUCTS + 2)
        stage.say("\nTwo services start: the autoscaler, and a backup every ten seconds.")
        writer = Writer(client.database(ORDERS), b"order", PAUSE_S)
        with (
            writing(writer),
            stage.running(
                "autoscale", "--replace-after", "5s", "--every", "2s", "--cooldown", "5s", "--apply"
            ),
            stage.running("backup", "create", folder, "--every", "10s", "--keep", "1h"),
        ):
            lose_node(stage, client)
            stage.wait("a backup", lambda: any(Path(folder).glob("*.kvbackup")), WITHIN_S)
            orders = len(writer.acknowledged)
            expected |= undo_flush(stage, shop, folder)
            stage.claim(
                f"database {ORDERS} was written meanwhile", len(writer.acknowledged) > orders
            )
        text = f"all {len(expected)} keys have their value, type, mode and expiry, and the new price stays"
        stage.claim(text, contents(shop) == expected)
        stage.claim_there(
            "every acknowledged order is there", client.database(ORDERS), writer.acknowledged
        )
    converged = stage.kvctl("wait", "converged", "--timeout", "120s")
    stage.claim("all copies are equal", converged.exit == 0)


def redis_cli(stage: Stage, *lines: str) -> None:
    """Send commands to the shop's database."""
    doors = stage.status()["nodes"][0]["doors"]
    with closing(Guest(next(d["address"] for d in doors if d["protocol"] == "redis"))) as guest:
        guest.ask(f"SELECT {SHOP}")
        for line in lines:
            stage.detail(f"redis[{SHOP}]> {line}\n  {guest.ask(line)}")


def fill(stage: Stage, shop: Client) -> None:
    """Write keys of both modes and several types."""
    numbers = range(PRODUCTS)
    shop.put_many({f"price:{n}": b"%d" % n for n in numbers}, mode="strong", timeout=10)
    shop.put_many({f"cart:{n}": b"item %d" % n for n in numbers}, ttl=86_400, timeout=10)
    redis_cli(stage, "HSET owner name Ann", "RPUSH aisles fruit dairy")


def contents(client: Client) -> dict[bytes, object]:
    """All that a backup keeps of each key."""
    return {
        item.key: (item.register, [(s.value, s.kind, s.expires_at) for s in item.siblings])
        for item in client.scan(timeout=10)
    }


def lose_node(stage: Stage, client: Client) -> None:
    """Kill a node for good, and only watch."""
    members = client.admin.ring().members
    dead = members[-1].id
    stage.say(
        f"\nThe host of {dead} dies. Nobody types a command after this one.", screen="overview"
    )
    stage.kvctl("fault", "kill", dead, "--yes")
    stage.wait(
        "its replacement", lambda: all(n["id"] != dead for n in stage.status()["nodes"]), WITHIN_S
    )
    ring = client.admin.status().ring
    replaced = dead in ring.former and len(ring.members) == len(members)
    stage.claim(f"{ring.members[-1].id} has replaced {dead}", replaced)
    stage.claim(f"every partition has {ring.n} owners", set(map(len, ring.owners)) == {ring.n})


def undo_flush(stage: Stage, shop: Client, folder: str) -> dict[bytes, object]:
    """Flush and merge. Returns what was written between the two."""
    before = datetime.now(UTC).isoformat(timespec="milliseconds")
    stage.say("\nSomebody flushes the wrong database, and the shop then sets one new price.")
    redis_cli(stage, "FLUSHDB", "SET price:7 99")
    newer = contents(shop)
    stage.claim("only that price is left", list(newer) == [b"price:7"])
    merged = stage.kvctl(
        "backup", "restore", folder, "--at", before, "--merge", "--db", str(SHOP), "--yes"
    )
    stage.claim(
        "the merge names the key that it skipped", not merged.exit and "price:7" in merged.err
    )
    return newer
