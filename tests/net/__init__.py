"""Connections, addresses, founding and flags, on real sockets and processes."""
