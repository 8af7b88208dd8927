"""Engines and sockets without a node."""
