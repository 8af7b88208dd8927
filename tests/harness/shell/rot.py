"""Random damage to a SQLite table, against its contents: `python -m tests.harness.shell.rot [SEEDS [FIRST]]`.

Every read is right or fails. After a scrub every row is there, damaged, or in a leaf that is reported as
lost. Where one is damaged, writing it again gives back the hash tree and the counters.
"""

from __future__ import annotations

import random
import shutil
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from kvnode.config import Settings
from kvnode.core.values.contents import Contents
from kvnode.core.values.damage import LOST_LEAVES, decode_leaves
from kvnode.core.values.hashtree import LEAVES, Span, leaf_of
from kvnode.core.values.leafsets import has_leaf
from kvnode.core.values.store import GONE, Aside, Unreadable
from kvnode.shell.rebuild.pages import PageFile
from tests.harness.shell.model import until
from tests.harness.shell.sqlite import as_stored, opened
from tests.harness.shell.store import held, register

PAGE, SECTOR = 8192, 4096
KEYS = [
    *(b"key:%04d" % number for number in range(700)),
    *(b"{tag}%03d" % number for number in range(150)),
    *(b"%d" % number * 3_000 for number in range(4)),
]
NO_CACHE = Settings(cache_bytes=0)


def damage(path, rng):
    """Flip a bit or zero a sector. Half of the hits go to what is rare but costly: interior pages, the
    first pages of the file, and the headers of pages. Returns what it did.
    """
    with path.open("r+b", buffering=0) as file:
        data = file.read()
        pages = range(0, len(data) - PAGE + 1, PAGE)
        costly = [at for at in pages if at < 14 * PAGE or data[at] in (2, 5)]
        page = rng.choice(costly if rng.random() < 0.3 else pages)
        if rng.random() < 0.4:
            at, new = page + rng.choice([0, SECTOR]), bytes(SECTOR)
        else:
            at = page + rng.randrange(rng.choice([12, 120, PAGE, PAGE]))
            new = bytes([data[at] ^ 1 << rng.randrange(8)])
        file.seek(at)
        file.write(new)
    return f"{len(new)} B at page {page // PAGE + 1}+{at - page} (type {data[page]})"


def flush(engine):
    """Until all is in a sound table."""
    engine.refresh()
    until(engine, lambda: not (engine.health.damage or engine.stats().counters["flushing"]))


def write(engine, model, keys, rng):
    records, registers = {}, {}
    for key in keys:
        value, at = rng.randbytes(3_000 if rng.random() < 0.03 else 60), rng.randrange(1, 1 << 40)
        dropped = rng.random() < 0.15
        if key[-1] % 2:
            records[key] = GONE if dropped else as_stored(held(value, at))
        else:
            registers[key] = b"" if dropped else register(value, at)
    aside = Aside({}, {"fact": b"kept"}, registers)
    model.apply(records, aside)
    engine.submit(engine._last_turn + 1, records, aside)


def filled(path):
    """A directory with overwritten and dropped rows, and what it holds."""
    model, rng = Contents(), random.Random(0)
    with closing(opened(path, NO_CACHE)) as engine:
        for keys in (KEYS, KEYS[::3], KEYS[::2], KEYS[::5]):
            write(engine, model, keys, rng)
            flush(engine)
    return model


def unreadable(engine, model):
    """Read all keys. Returns those whose read fails."""
    failed = set()
    for key in KEYS:
        try:
            assert engine.get(key) == model.get(key), f"wrong record of {key[:20]}"
            assert engine.register(key) == model.register(key), f"wrong register of {key[:20]}"
        except Unreadable:
            failed.add(key)
    return failed


def scrub(engine, keys=KEYS):
    flush(engine)
    for leaf in set(map(leaf_of, keys)):
        with suppress(Unreadable):
            engine.leaf(leaf)
    flush(engine)


def repair(engine, model, keys):
    """Write these keys as the model has them. Then tree, scans and counters are the model's."""
    records = {key: model.get(key) or GONE for key in keys}
    registers = {key: model.register(key) for key in keys}
    engine.submit(engine._last_turn + 1, records, Aside({}, {LOST_LEAVES: b""}, registers))
    flush(engine)
    until(engine, lambda: not (engine.stats().counters["recounting"] or engine.health.damage))
    assert not unreadable(engine, model)
    assert engine.tree.hash(Span(0, LEAVES)) == model.tree.hash(Span(0, LEAVES))
    assert (engine.stats().keys, engine.stats().value_bytes) == (model.live_keys, model.live_bytes)
    assert engine.fact("fact") == b"kept"


def run_seed(source, original, path, seed):
    """Returns the worst that the damage has caused."""
    rng, model = random.Random(seed), Contents()
    model.apply(dict(original.records), Aside({}, {}, dict(original.kept_registers)))
    shutil.copytree(source, path)
    hits = [damage(path / "table.db", rng) for _ in range(rng.choice([1, 1, 3]))]
    try:
        with closing(opened(path, NO_CACHE)) as engine:
            if rng.random() < 0.5:
                write(engine, model, rng.sample(KEYS, 100), rng)
                flush(engine)
            unreadable(engine, model)
            scrub(engine)
            failed = unreadable(engine, model)
            lost = decode_leaves(engine.fact(LOST_LEAVES))
            named = {key for key in failed if not has_leaf(lost, leaf_of(key))}
            assert len(named) <= 120 * len(hits), f"{len(named)} rows are damaged"
            assert len(hits) > 1 or not lost, "one hit leaves two of the three descriptions"
            repair(engine, model, failed)
            rebuilt = engine.health.rebuilds
        with closing(opened(path, NO_CACHE)) as engine:
            assert not unreadable(engine, model)
    except BaseException as error:
        error.add_note(f"seed {seed}: {hits}")
        raise
    finally:
        shutil.rmtree(path)
    return "lost leaves" if lost else "rebuilt" if rebuilt else "a row" if failed else "nothing"


def parse_garbage(source, path, seed):
    """The page reader takes any bytes. Returns how many cells it finds."""
    rng, data = random.Random(seed), bytearray((source / "table.db").read_bytes())
    for _ in range(300):
        at = rng.randrange(0, len(data), PAGE) + rng.randrange(rng.choice([60, PAGE]))
        data[at] = rng.choice([0, 0xFF, rng.randrange(256)])
    path.write_bytes(data[: rng.choice([len(data), rng.randrange(len(data))])])
    with ExitStack() as stack:
        file = PageFile(path, PAGE, stack)
        return sum(1 for number in range(2, file.count + 1) for _ in file.cells(number))


def main(seeds="300", first="1"):
    with tempfile.TemporaryDirectory() as name:
        folder, outcomes = Path(name), Counter()
        model = filled(folder / "source")
        for seed in range(int(first), int(first) + int(seeds)):
            parse_garbage(folder / "source", folder / "garbage", seed)
            outcomes[run_seed(folder / "source", model, folder / "copy", seed)] += 1
    print(dict(outcomes))


if __name__ == "__main__":
    main(*sys.argv[1:])
