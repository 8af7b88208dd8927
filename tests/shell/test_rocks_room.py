"""A flush to RocksDB writes its file only while that fits."""

from unittest.mock import Mock

import pytest


def test_a_flush_makes_room_again_if_the_log_has_taken_it():
    pytest.importorskip("rocksdict")
    from kvnode.shell.rocks.flusher import RocksFlusher

    space, job, at_sync = Mock(free=2_000_000, headroom=10_000_000), Mock(), []
    job.memtable.bytes = 1_000_000

    def add_free(size, **_):
        space.free += size
        return True

    space.free_bytes = space.spare_bytes = lambda: space.free
    space.release = add_free
    database = Mock(sync=lambda: at_sync.append(space.free), file_bytes=lambda: 0)
    flusher = RocksFlusher(database, 1, Mock(), space)
    flusher._copy = lambda _: add_free(-1_500_000)

    flusher._write(job)

    assert at_sync[0] > job.memtable.bytes
