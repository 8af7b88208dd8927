"""Cases: what is done to a cluster, as data, for the simulator and for real processes alike.

case.py        a case: clients, faults and changes of shape, with their times
profiles.py    calm, rough and hostile weather: draws a case from a seed
variations.py  idle and leaving clients, numbers of copies, early reaping: what else a seed varies
limits.py      tiny size limits, and scaled bounds of work
calm.py        the stricter claims on a run in which nothing breaks
scenario.py    a case that somebody wrote down (TOML)
campaign.py    runs a case in a simulated world and judges it. Read this first
breaker.py     carries out the faults
reshaping.py   operators who add, remove and replace nodes meanwhile, and a watch over the copies
sides.py       the two sides of a network partition, and what each could serve
registers.py   histories of mode `strong`, ready to be judged
redis.py       Redis clients: their commands, and the verdict on the replies
workloads.py   bank transfers, list-append and renames: what transactions are sent, and when
transactions.py  the clients that send them, and the verdict on their replies
tables.py      DynamoDB clients: counters, transfers and a backfill, and the verdict on them
groups.py      producers and workers that use consumer groups
shrink.py      the smallest case that still fails
"""
