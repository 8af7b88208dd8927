"""Admission: the checks that a request passes before any mechanism acts on it.

Like `node.py`, this package stands above the mechanisms, and may import them.

checks.py       all checks, in their order. Read this first
stopping.py     which requests a node refuses once it was told to stop
undeclared.py   requests wait while a new disk knows no declarations
databases.py    gives the requests of clients their stored keys
crowding.py     how many clients may wait
overload.py     how many requests may be in flight
largevalues.py  gets and puts of large values wait for memory
cachewrites.py  which writes a cache refuses
diskfull.py     which writes are refused because disks are full
starting.py     which failures of a node that has just started will pass
judge.py        drops messages of members that cannot be true
"""
