"""A store counts the pages of large collections apart from keys."""

from contextlib import closing

import pytest

from kvnode.config import Settings
from kvnode.core.values.store import Aside
from kvnode.protocol.redis.pages import new_id, page_key
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.recount import Recount
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.rowfiles import file_of, taken_in
from tests.harness.shell.store import register, wait

PAGES = [page_key(new_id(b"queue", b"1"), number) for number in range(4)]
ROWS = dict.fromkeys([b"queue", *PAGES], register(b"v", 1, 1))


def opening(name, path):
    return closing(open_engine(name, path, "n1", "os", Settings(memtable_bytes=0)))


def keys_and_pages(engine):
    stats = engine.stats()
    return stats.keys, stats.counters["collection_pages"]


@pytest.mark.parametrize("name", ENGINE_CASES)
def test_pages_are_counted_as_they_are_written_and_deleted(name, tmp_path):
    with opening(name, tmp_path) as engine:
        engine.submit(1, {}, Aside({}, {}, ROWS))
        assert keys_and_pages(engine) == (1, 4)
        engine.submit(2, {}, Aside({}, {}, {PAGES[0]: register(None, 2, 2), PAGES[1]: b""}))
        wait(engine, 2)
        assert keys_and_pages(engine) == (1, 2)
    if name != "memory":
        with opening(name, tmp_path) as engine:
            assert keys_and_pages(engine) == (1, 2)


@pytest.mark.parametrize("name", ENGINE_CASES[:2])
def test_pages_of_a_row_file_are_counted_also_after_a_restart_and_a_recount(name, tmp_path):
    with opening(name, tmp_path) as engine:
        taken_in(engine, file_of({}, ROWS | {PAGES[0]: register(None, 1, 1)}))
        assert keys_and_pages(engine) == (1, 3)
    with opening(name, tmp_path) as engine:
        assert keys_and_pages(engine) == (1, 3)
        layers = engine._layers
        layers.collection_pages, layers.count_doubts = 0, 1
        recount = Recount(layers)
        while layers.count_doubts:
            recount.step()
        assert keys_and_pages(engine) == (1, 3)
