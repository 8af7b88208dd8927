"""The hot cache keeps what fits, however often the memtable is flushed."""

from kvnode import config
from kvnode.shell.disk.cache import HotCache
from kvnode.shell.disk.memtable import Memtable


def test_small_flushes_drop_nothing_until_the_cache_is_full():
    size = 4 + config.ENTRY_OVERHEAD_BYTES
    cache, keys = HotCache(40 * size), [b"%02d" % n for n in range(99)]
    for count, key in enumerate(keys, 1):
        flushed = Memtable()
        flushed.registers[key], flushed.bytes = key, size
        cache.inherit(flushed)
        newest = keys[0 if count <= 40 else count - 20 : count]

        assert cache.registers(newest) == newest
        assert len(cache) <= 40 and len(cache._generations) <= 4
