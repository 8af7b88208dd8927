"""What tests share. No test is in here.

core/        one node driven by hand, and values for it
sim/         simulated worlds, their faults, and words for their stories
shell/       engines and sockets without a node
fronts/      clients of Redis and memcached, and the real servers to compare with
kvctl/       what the command line, the clients and the console are tested with
live/        real processes, and how a test waits for them
archives.py  unpacking of stored data and of earlier releases
cases.py     how much of a long test runs when
clocks.py    clocks that do not depend on the speed of the machine
source.py    our source as syntax trees
"""
