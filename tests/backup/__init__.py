"""Backups: the file, and both directions on simulated nodes. `tests/hosts` has them on real hosts."""
