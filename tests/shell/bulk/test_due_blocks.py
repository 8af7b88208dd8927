"""Repeated passes of the sweep over a memtable."""

from random import Random

from kvnode import config
from kvnode.core.values.due import due_in_memory
from kvnode.shell.sqlite.duekeys import due_in_blocks


def test_repeated_passes_find_what_a_first_pass_finds():
    """Rows, the clock and the grace change between passes, and rows also during them."""
    rng, rows, blocks = Random(1), {}, {}

    def write():
        rows.pop(b"%d" % rng.randrange(3_000), None)
        rows[b"%d" % rng.randrange(600)] = rng.random() < 0.5, rng.randrange(1, 20_000)

    def outcome(found):
        found = list(found)
        return [x for x in found if type(x) is bytes], min(x for x in found if type(x) is int)

    for _ in range(1_000):
        write()
    for _ in range(200):
        asked = tuple, rng.randrange(200), rng.choice((0, 0, 0, 100))
        for _ in due_in_blocks(rows, blocks, *asked):
            if rng.random() < 0.05:
                write()
        assert outcome(due_in_blocks(rows, blocks, *asked)) == outcome(due_in_memory(rows, *asked))


def test_a_pass_decodes_only_blocks_that_have_changed_or_are_due():
    rows, blocks, decoded = {b"%d" % at: at for at in range(1, 5_000)}, {}, []

    def due_of(at):
        decoded.append(at)
        return False, at

    list(due_in_blocks(rows, blocks, due_of, 0, 0))
    decoded.clear()
    rows[b"3000"] = 1
    assert {b"1", b"3000"} < set(due_in_blocks(rows, blocks, due_of, 1, 0))
    assert len(decoded) == 2 * config.SWEEP_BLOCK_ROWS
