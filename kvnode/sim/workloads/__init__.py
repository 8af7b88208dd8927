"""Workloads: the kinds of clients, the operators and the checks that a run can combine.

base.py      what a workload declares, and what it gets from its run. Read this first
registry.py  the list of all workloads, which leads to the module of each
features.py  which pairs of features have met on one key
history.py   what clients have done to groups of keys, and `packets.py` what Redis clients send there
declarations.py  the operator of the cache
defaults/    the clients that name no mode
shared/      the keys on which workloads meet
"""
