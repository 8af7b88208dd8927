"""The `sqlite` engine: the commit log and memtables of `disk/`, over a sorted table.

engine.py      the engine: log, layers and flusher as one store
layers.py      reads and writes over all layers. Read this first: it explains how they fit together
replay.py      brings the layers from the table to the end of the log, at a start
flushthread.py the thread that writes to the table, and rests beside requests
flusher.py     copies full memtables into the table on that thread; `steps.py` are its statements
writeback.py   sends the pages of an intake to the disk in steps
table.py       reads the table
duekeys.py     finds the keys that are due to expire or to be reaped
migration.py   gives a table of an older format its index of due rows
repack.py      fills half-empty pages again, so that the file can shrink
filtersweep.py clears the bits of dropped rows in the key filter
recount.py     corrects the counters while the store serves
"""
