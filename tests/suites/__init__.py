"""Tests and clients that nobody here wrote, against three real nodes. None of them is in this repository.

    servers.py         three nodes with open doors, or the real server to compare with. Read this first
    redis_tcl.py       Redis' own tests
    redis_py.py        the tests of redis-py
    memcached_perl.py  memcached's own tests
    pymemcache_py.py   the integration tests of pymemcache
    cluster_clients.py ioredis (`ioredis.js`), redis-py and redis-benchmark while nodes die, join and leave

docs/internals/suites.md has the figures, and what fails and why.
"""
