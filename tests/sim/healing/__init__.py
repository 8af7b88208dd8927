"""Hints, repair, and the end of tombstones."""
