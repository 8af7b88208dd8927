"""Moves between real servers and real nodes: `make test-moves`."""
