"""Whole clusters in the simulator, by the wing that a story is about.

requests/    gets and puts while nodes fail, and who finds them down
healing/     hints, repair, and the end of tombstones
registers/   mode `strong`: votes, functions and transactions
disks/       disks that are lost, cut, damaged or restored
topology/    rings, and data on its way to new owners
seeds/       random work under random faults, and the commands that run it
judge/       the checkers, against histories that are known to be right or wrong
"""
