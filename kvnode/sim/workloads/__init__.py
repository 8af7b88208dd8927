"""Workloads: the kinds of clients, the operators and the checks that a run can combine.

base.py          what a workload declares, and what it gets from its run. Read this first
registry.py      the list of all workloads
features.py      which pairs of features have met on one key
history.py       what clients have done to groups of keys
nemesis.py       faults and changes of the ring
shared/          the keys on which workloads meet
native.py        the client library, in each mode
redis.py         Redis commands on single keys
transactions.py  bank transfers, list-append and renames, which `packets.py` draws
tables.py        DynamoDB clients
groups.py        workers in consumer groups
listeners.py     subscribers and blocking pops
watcher.py       watches
jobs.py          large collections in tiny pages
cache.py         a small cache, which the operator of `declarations.py` resizes
sizes.py         requests on both sides of tiny limits
crowd.py         hundreds of clients, with slow scripts and little memory
arrivals.py      clients that reach a node in its first turn
backups.py       backups, merges and the restore
"""
