"""Redis' RDB format: the values in a snapshot, and the payloads of DUMP and RESTORE.

reader.py      lengths and strings, the checksum, and the limits of both. Read this first
containers.py  listpacks, ziplists and intsets
values.py      a value of any type, as the parts of `kinds.py`
streamreader.py  the same for a stream with its groups
snapshot.py    the keys of a file
payload.py     writes the payload of one value, and opens one
"""
