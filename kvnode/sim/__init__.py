"""The fake world: real nodes on a virtual clock, a seeded network, and disks that lose what was not
synced.

One seed is one history, in any process. So a run that failed once can be run again, step by step.
The nodes are the real ones: nothing in here stands in for the core. There is no real clock, and
nothing depends on the order of a set.

    world    a cluster in memory. `World(seed)` starts nodes, sends requests, breaks things, lets time pass
    cases    what is done to a cluster: random cases from a seed, and written ones (`kvctl scenario`)
    mixed    one workload in which all features meet on the same keys
    judge    whether what clients saw and disks hold keeps every promise; it also judges real clusters

`world` and `cases` may use `judge`, and `cases` may use `world`. The stories to read first are in
`tests/sim/requests/test_stories.py`.
"""
