"""How fast kvnode is, beside what a user would otherwise pick. The figures go to docs/performance.md.

    peers.py     `make bench-peers`: beside Redis, etcd and memcached, in turn. Read this first
    doors.py     `make bench-doors`: the Redis front door under `redis-benchmark`
    fixture.py   `make bench-fixture`: the start of `kvctl.testing` and a small test, beside moto
    dynamodb.py  `make bench-dynamodb`: the DynamoDB door beside the Redis door, moto and dynalite
    pipelines.py `make bench-pipelines`: long pipelines in order, and one hot counter
    apps.py      `make bench-apps`: locks and rate limiters that are scripts, beside Redis with WAIT
    costs.py     `make bench-costs`: where the time of a request goes
    counts.py    `make bench-counts`: instructions for a request; `counted.py` has the loads, which
                 `lockstep.py` runs on nodes in one process, and `marks.c` talks to valgrind;
                 `series.py` counts the hops and syncs that a request waits for
    rates.py     `make bench-rates`: the Redis doors beside those of another version, in pairs
    steady.py    `make bench-steady`: latency, memory and disk over ten minutes
    joins.py     `make bench-joins`: a join without clients and beside one
    starts.py    `make bench-starts`: the start after a kill in a burst of writes
    expiry.py    `make bench-expiry`: rows, disk and memory under new keys that expire
    engines.py   `make bench-engines`: the engines sqlite and rocksdb side by side
    scale.py     `make bench-scale`: more nodes, cores and keys, repair, a join and a scan
    growth.py    `make bench-growth`: what a new key costs each engine as the table grows
    backup.py    `make bench-backup`: whole and incremental backups, and clients beside one
    large/       `make bench-large`, `make bench-beyond-memory`: nodes with gigabytes
    systems.py   how each system is started, what it promises, and how it is asked
    load.c       the load generator: it costs a few microseconds a request, whatever it asks
    report.py    the table and the picture of `peers.py`
    page.py      writes one section of the page; `plotting.py` draws its plots

These only print their figures:

    client.py    `make bench`: gets and puts of our Python client
    failures.py  `make bench-failures`: what a kill and a repair cost; `storm.py` and `strong_load.py` add faults
    healing.py   `make bench-healing`: how long copies differ
    overload.py  `make bench-overload`: more requests than can be answered
    plans.py     `make bench-plans`: what a change of members moves
    reshaping.py `make bench-reshape`: a change of members under load
    seeds.py     `make test-seeds`: hostile seeds of the simulator
"""
