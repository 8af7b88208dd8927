"""Clients of Redis and memcached, and the real servers to compare with."""
