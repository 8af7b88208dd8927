"""What both engines on disk use: the data directory, the commit log, and the memtable.

log.py         the commit log: one row and one fsync for each group of turns. Read this first
memtable.py    recent writes in memory; `cache.py` holds records that were read
keyfilter.py   tells without the disk that a key has no row
fingerprints.py  verifies a row without reading the others of its leaf
format.py      rows and batches as bytes, with checksums
directory.py   the data directory: locked, checked, numbered
escaping.py    renames the keys of older directories that look like those of a database
presence.py    whether its files are still those that were opened
space.py       how full the disk is, and the reserve file
scratch.py     a table without a name, for the old rows of a snapshot
wal.py         recognises a damaged WAL file
worker.py      one SQLite file, written through sqlitedict
"""
