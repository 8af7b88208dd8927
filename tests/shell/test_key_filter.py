"""The key filter forgets dropped keys, and no others."""

from contextlib import closing

import pytest

from kvnode import config
from kvnode.core.values.hashtree import LEAVES
from kvnode.core.values.store import GONE, Aside
from kvnode.shell.engines import open_engine
from tests.harness.shell.rot import NO_CACHE, flush
from tests.harness.shell.sqlite import edit, opening
from tests.harness.shell.store import held, register


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch):
    monkeypatch.setattr(config, "FILTER_SWEEP_BYTES", LEAVES)


def write(engine, keys, *, strong, drop=False):
    records = {} if strong else dict.fromkeys(keys, GONE if drop else held(b"v", 1))
    registers = dict.fromkeys(keys, b"" if drop else register(b"v", 1)) if strong else {}
    engine.submit(engine._last_turn + 1, records, Aside({}, {}, registers))


def churn(engine, rounds, *, strong):
    for number in range(rounds):
        keys = [b"session:%d:%d" % (number, n) for n in range(100)]
        write(engine, keys, strong=strong)
        write(engine, keys, strong=strong, drop=True)
        flush(engine)


@pytest.mark.parametrize(
    ("name", "strong"), [("sqlite", True), ("sqlite", False), ("rocksdb", True)]
)
def test_keys_that_come_and_go_do_not_fill_the_filter(name, strong, tmp_path):
    if name == "rocksdb":
        pytest.importorskip("rocksdict")
    lasting = [b"user:%d" % n for n in range(100)]
    with closing(open_engine(name, tmp_path, "n1", "fsync", NO_CACHE)) as engine:
        write(engine, lasting, strong=strong)
        churn(engine, 15, strong=strong)
    with closing(open_engine(name, tmp_path, "n1", "fsync", NO_CACHE)) as engine:
        bits = engine._layers.key_filter.bits
        assert len(bits) - bits.count(0) < 500
        assert all(map(engine.register if strong else engine.get, lasting))


def test_a_key_that_the_index_has_lost_stays_in_the_filter(tmp_path):
    with opening(tmp_path, NO_CACHE) as engine:
        write(engine, [b"hidden"], strong=True)
        flush(engine)
        edit(tmp_path / "table.db", "DELETE FROM places")
        churn(engine, 2, strong=True)
        assert engine.register(b"hidden")
