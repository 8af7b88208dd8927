"""Cases: what is done to a cluster, as data, for the simulator and for real processes alike.

case.py        a case: clients, faults and changes of shape, with their times. Read this first
profiles.py    calm, rough and hostile: draws the faults of a seed
variations.py  idle and leaving clients, numbers of copies, early reaping: what else a seed varies
limits.py      tiny size limits, and scaled bounds of work
calm.py        the stricter claims on a run in which nothing breaks
tableerrors.py  the same for the errors of DynamoDB clients
scenario.py    a case that somebody wrote down (TOML)
report.py      how a run has ended
breaker.py     the kinds of faults, and how each is injected
reshaping.py   operators who add, remove and replace nodes meanwhile, and a watch over the copies
sides.py       the two sides of a network partition, and what each could serve
registers.py   histories of mode `strong`, ready to be judged
shrink.py      the smallest case that still fails
"""
