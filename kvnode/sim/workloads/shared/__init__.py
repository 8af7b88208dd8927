"""Shared keys: groups of three keys on which the workloads of a run meet.

plan.py     what is sent to each group, and when. Read this first
clients.py  the clients that send it
checker.py  the last reads
verdict.py  the claims on one group, and `forks.py` the keys that may have siblings
"""
