"""Liveness: which members are up, and whether this node's disk is still the one that others remember.

membership.py   gossip: a member is down once two others suspect it
detector.py     phi accrual: how surprising a silence is
health.py       whether this node's peers can serve: the delays and losses of their links, and their disks
disk.py         whether its own disk is sound
rest.py         the members of an idle cluster send their heartbeats together
contacts.py     for the Sentinel port: the members that hear this node, and are heard by it
shortfall.py    whether another node would serve that port's clients better
naming.py       which node that port names
lately.py       the oldest hint that members told of in the last minutes
tenures.py      recognises a disk that is new, was put back from a copy, or lost its last writes
recovery.py     keeps such a node out of `quorum` reads until it holds everything again
"""
