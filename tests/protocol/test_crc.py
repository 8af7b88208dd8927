"""The fast CRC is that of zlib, by which logs are read and members check registers."""

import random
import zlib

from kvnode.protocol.crc import crc32


def test_it_equals_that_of_zlib_for_any_length_and_start():
    rng = random.Random(1)
    for size in [0, 1, *range(1_990, 2_300), 65_537, 3_000_001]:
        data = rng.randbytes(size)
        for start in (0, 1, 0xFFFFFFFF, rng.getrandbits(32)):
            assert crc32(data, start) == zlib.crc32(data, start)
