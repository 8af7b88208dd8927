"""The commands on consumer groups. docs/internals/groups.md has how those are stored.

shared.py     finds a group and the entries that it refers to; counts what it has read. Read this first
xgroup.py     XGROUP: creates and removes groups and consumers
delivery.py   what XREADGROUP does to its streams
pending.py    XACK, XPENDING, XCLAIM and XAUTOCLAIM
xinfo.py      XINFO
backlog.py    the lengths and lags that `kvctl queues` reads

Redis' errors name the key, so the first argument of each function is the client's name for it.
"""
