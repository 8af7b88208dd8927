"""Nodes with much data.

moves.py     `make bench-large`: restore, refill, join, leave and start, beside the floor. Read this first
floor.py     what SQLite alone needs to copy as many rows
longrun.py   `make bench-beyond-memory`: one cluster with ten times as much data as memory
estimates.py `make bench-estimates`: the time that a plan expects, beside the time of its move
site.py      the cluster of such a run, and the figures that let it resume
"""
