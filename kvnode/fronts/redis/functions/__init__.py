"""What each Redis command makes of the values of its keys. docs/redis-commands.md has their meaning.

declared.py    all of them, as the core is handed them
strings.py     SET, APPEND, INCR and their relatives
bits.py        SETBIT, GETBIT, BITCOUNT, BITPOS, BITFIELD
expiry.py      EXPIRE, TTL, PERSIST, and the options that set a time to live
keys.py        UNLINK, EXISTS, TYPE, OBJECT
hashes.py      HSET, HGET and their relatives
lists.py, sets.py, zsets.py   the same for lists, sets and sorted sets
ranking.py     the members of a sorted set by their ranks
streams.py     XADD, XRANGE and their relatives
groups/        the commands on their consumer groups
collection.py  what those four share: unpacking, ranges, scans, random picks
combining.py   LMOVE, SUNION, ZINTERSTORE and the like, on several collections
moves.py       RENAME, COPY and MSETNX, where one key depends on another
dumps.py       DUMP and RESTORE
lcs.py         LCS, the one command that compares two values
numbers.py     floats and cursors as Redis reads and prints them
"""
