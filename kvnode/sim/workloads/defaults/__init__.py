"""Default settings: native, Redis and memcached clients on the same keys, of which no writer names a mode.

plan.py     what is sent to which key, and when. Read this first
clients.py  the clients that send it, and note what they get for `judge/keyspace.py`
"""
