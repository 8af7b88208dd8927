"""The mixed workload: all features side by side on the same few keys, where each meets the others.

Promises: conversions, backups, restores and scripts are the product's own, handed in as `Tools`.
Never: imports them: they belong to kvctl and to the shell (`kvctl/scenarios/tools.py`).

run.py        the two acts of a run: clients under faults, and then a restore. Read this first
features.py   the list of features, and which pairs of them have met on one key
plan.py       what is sent to each group of keys, and when
clients.py    the clients that send it, and what they are told
listeners.py  subscribers and waiters, with their publishers and pushes
jobs.py       large collections in tiny pages, through which jobs move
cache.py      a small cache, from which most values are evicted
declarations.py  the operator who declares that cache, and resizes it
sizes.py      requests on both sides of tiny limits
crowd.py      hundreds of clients, with slow scripts and little memory
arrivals.py   clients that reach a node in its first turn
restoring.py  a client that reads through every node during the restore
watcher.py    a watch on one group of keys
verdict.py    the claims that all of it is judged by
"""
