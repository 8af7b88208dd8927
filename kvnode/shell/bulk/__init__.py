"""Row files in the engines on disk: made and taken in outside the loop (docs/internals/transfer.md).

export.py      a thread that reads a span of the ring into a file. Read this first
leafcheck.py   compares the rows of such a file with the hash tree
ingest.py      checks files, has the rows of new keys put into the table, and shows them
resting.py     how such a thread leaves time to clients
"""
