"""Placement: who owns which partition, as pure functions of rings and members.

assignment.py     the first ring: balanced, replicas on different hosts and racks
reassignment.py   the next one, with the fewest partitions moved
grouping.py       the next one, with few replica sets: `cluster regroup`
keptgroups.py     the next one, in a ring whose placement is `groups`
firstowners.py    who comes first in such a ring
steporder.py      which owner goes first, so that hosts and racks stay apart during a move
bounds.py         how many places each member gets, and who may share a partition
plan.py           what a commit of the staged changes would do; what `cluster plan` shows
transitions.py    each ring on the way from one assignment to the next
soundness.py      whether a ring that another node tells of can exist
founding.py       the first ring of a new cluster, from the same text on every founder
"""
