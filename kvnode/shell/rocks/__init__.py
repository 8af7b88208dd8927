"""The rocksdb engine: the log of `disk/` and the layers of `sqlite/`, over a table in RocksDB.

engine.py      puts the parts together: begin here
database.py    all calls of rocksdict, and its options
table.py       how rows are named, and read
flusher.py     how a memtable becomes rows
offline.py     reads the table of a stopped node, for `kvctl salvage`
"""
