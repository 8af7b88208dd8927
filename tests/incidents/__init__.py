"""Incidents that are caused from outside on real nodes, for `kvctl diagnose` to find.

__main__.py  `make test-incidents`: the runs and their score. Read this first
causes.py    how each incident is caused
stage.py     three nodes and their clients, each on a host of its own
clients.py   the Redis clients: the ordinary ones, and those that cause an incident
saved.py     saves the history of a run, and applies the rules to saved ones
healthy.py   `make test-healthy`: a load without an incident
"""
