"""The fake world: real nodes on a virtual clock, a seeded network, and disks that lose what was not
synced.

One seed is one history, in any process. So a run that failed once can be run again, step by step.
The nodes are the real ones: nothing in here stands in for the core. There is no real clock, and
nothing depends on the order of a set.

    runner.py   runs a case. Read this first
    presets.py  draws a case from a seed
    workloads   the clients, operators and checks that a case can combine
    cases       the schedule of a run as data: operations, faults and changes of the ring
    world       a cluster in memory. `World(seed)` starts nodes, sends requests, breaks things, lets time pass
    judge       whether what clients saw and disks hold keeps every promise; it also judges real clusters

Each uses only those below it. The stories to read first are in
`tests/sim/requests/test_stories.py`.
"""
