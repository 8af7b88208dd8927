"""Range reads that skip tombstones show what those that handle each one do."""

from random import Random

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.ranges.majority import _disputed_tombstones
from kvnode.core.values.order import span_after
from kvnode.protocol.dynamodb.messages import EVERY_PARTITION, RangeRead, ReadRange
from kvnode.protocol.messages import Scan, Written
from kvnode.protocol.types import ALL, decode_record
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask


def started(seed=1, **shape):
    world = World(seed=seed, **shape)
    world.run(1_000)
    return world


def write(world, key, value, mode="strong"):
    assert isinstance(world.wait(world.put(key, value, "n1", mode=mode)).result, Written)
    world.run(20)


def scanned(world, limit, *, live):
    """The rows that have a value, and the number of pages."""
    rows, after, pages = [], b"", 0
    while True:
        page = world.ask(
            "n1", Scan(world.clients.next_number(), after, b"", limit, ALL, 0, live=live)
        )
        rows += [row for row in page.rows if any(v.value for v in decode_record(row.record))]
        after, pages = page.after, pages + 1
        if not page.more:
            return rows, pages


@pytest.mark.parametrize("mode", ["strong", "eventual"])
def test_tombstones_do_not_fill_a_page(mode):
    world = started()
    for number in range(30):
        write(world, f"k{number}", "v", mode)
        write(world, f"k{number}", None, mode)
    write(world, "z", "v", mode)
    rows, pages = scanned(world, 2, live=True)
    assert ([row.key for row in rows], pages) == ([b"z"], 1)
    assert scanned(world, 2, live=False) == (rows, 16)


@pytest.mark.parametrize("seed", range(4))
def test_a_tombstone_hides_the_value_of_an_owner_that_missed_it(seed, monkeypatch):
    monkeypatch.setattr(config, "SCAN_ROWS_MAX", 7)
    rng, world = Random(seed), started(seed, nodes=3 + seed % 2 * 2)
    alive, stale = [], []
    for key in (b"k%02d" % number for number in range(40)):
        mode = rng.choice(("strong", "eventual"))
        write(world, key, "v", mode)
        if rng.random() < 0.3:
            alive.append(key)
            continue
        disk = world.disk(rng.choice(world.owners(key)))
        if rng.random() < 0.4:
            stale.append((disk, key, disk.get(key), disk.register(key)))
        write(world, key, None, mode)
    for disk, key, held, register in stale:
        if held:
            disk.write({key: held})
        else:
            disk.write_registers({key: register})

    rows, _ = scanned(world, 1 + seed, live=True)
    assert [row.key for row in rows] == alive
    assert rows == scanned(world, 100, live=False)[0]
    assert ask(world, "n2", "DBSIZE") == [len(alive)]


def test_a_deletion_is_skipped_only_if_all_owners_that_answered_have_its_ballot():
    world = started(nodes=5)
    pages = {name: RangeRead(1, {}) for name in world.names}
    for key, ballots in {
        b"agreed": "111",
        b"differs": "112",
        b"lacking": "11",
        b"moved": "11",
    }.items():
        for owner, ballot in zip(world.owners(key), ballots, strict=False):
            pages[owner].dead[key] = ballot.encode()
    pages[world.stranger("moved")].dead[b"moved"] = b"1"
    request = ReadRange(1, 1, EVERY_PARTITION, *span_after(b"", b""), 10, live=True)
    disputed = _disputed_tombstones(world.node("n1").local.routes, request, pages)
    assert disputed == {b"differs", b"lacking", b"moved"}


def test_a_key_with_a_value_in_one_mode_and_a_tombstone_in_the_other_is_shown_whole():
    world = started()
    write(world, "a", None, "eventual")
    write(world, "a", "v")
    write(world, "b", "v")
    write(world, "b", None)
    write(world, "c", "v", "eventual")
    disk = world.disk("n2")
    disk.write({b"b": disk.get(b"c")})
    rows, _ = scanned(world, 1, live=True)
    assert [len(decode_record(row.record)) for row in rows] == [1, 2, 1]
    assert rows == scanned(world, 100, live=False)[0]


@pytest.mark.parametrize("db", [0, 3])
def test_redis_commands_go_on_after_a_page_of_only_tombstones(db, monkeypatch):
    monkeypatch.setattr(config, "SCAN_ROWS_MAX", 2)
    monkeypatch.setattr(config, "SCAN_PAGE_MAX", 2)
    monkeypatch.setattr(config, "SCAN_MERGED_MAX", 2)
    world = started(settings=Settings(allow_flush=True))

    def redis(line):
        return ask(world, "n1", f"SELECT {db}", line)[1]

    for number in range(40):
        redis(f"SET k{number:02} v")
    redis("DEL " + " ".join(f"k{number:02}" for number in range(40) if number != 25))
    assert (redis("DBSIZE"), redis("RANDOMKEY"), list(redis("KEYS *"))) == (1, b"k25", [b"k25"])
    cursor, found = b"0", []
    for _ in range(20):
        cursor, keys = redis(f"SCAN {int(cursor)}")
        found += keys
        if cursor == b"0":
            break
    assert (cursor, found) == (b"0", [b"k25"])
    redis("FLUSHDB")
    assert redis("GET k25") is None


def test_a_flush_finds_the_eventual_value_behind_its_own_tombstones(monkeypatch):
    monkeypatch.setattr(config, "SCAN_ROWS_MAX", 2)
    world = started(settings=Settings(allow_flush=True))
    write(world, "a", "stray", "eventual")
    ask(world, "n1", "MSET b 1 c 1 d 1 e 1 f 1")
    world.run(100)
    for disk in map(world.disk, world.names):
        disk.write({b"f": disk.get(b"a")})
    ask(world, "n1", "FLUSHDB")
    assert ask(world, "n1", "DBSIZE") == [0]
