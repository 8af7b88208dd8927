"""What nodes and clients know alike of Redis.

patterns.py   glob patterns
databases.py  databases 0 to 15, as ranges of stored keys
kinds.py      how hashes, lists, sets and sorted sets are packed into one value
streams.py    a stream with its consumer groups, as exports and moves carry it
elements.py   single elements, as kvctl reads and changes them
pages.py      how large ones, and streams, are stored as a head and pages
rdb/          snapshots of Redis, and the payloads of DUMP and RESTORE
"""
