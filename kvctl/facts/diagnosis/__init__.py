"""The rules of the health list that judge the nodes' history. Pure. They never see injected faults.

causes.py    the table of rules, which explains which, and the order of findings. Read this first
timeline.py  the samples of all nodes, and the episodes in which a condition held
machines.py  restarts, CPU limits, stalled processes, slow disks and filling disks
links.py     slow and lossy links
members.py   network partitions, and members that were down
checks.py    full disks, full caches, and what else `kvctl check` would have reported
errors.py    what the nodes have logged as an error
load.py      overload, contended keys and background work
clients.py   expensive clients, clients that get errors or are cut off, mass deletes and expiry
growth.py    connections and queues that only grow, and refused connections
reads.py     cache misses, and keys with many siblings
audit.py     the destructive commands just before an incident
unexplained.py latency and errors that no other rule explains
summaries.py which summaries of a long history deserve a look at their samples
injected.py     labels the findings that an injected fault explains
shared.py       marks the findings that are about one disk or CPU
wording.py   times, durations and names in sentences
"""
