"""Cache databases. Read `evictor.py` first, and docs/internals/caches.md.

evictor.py  keeps each cache within its budget
declarations.py  how a node learns which databases are caches
usage.py    the sizes of a cache's rows, in the order of their writes
"""
