"""Facts: what the reports of nodes say of the cluster, as pure functions. Command line and console
share them.

health.py        who is up, by what all nodes say of each other. Read this first
quorums.py       which partitions can be read and written, on which side of a split
sickness.py      bad links and slow disks, by the nodes' measurements
refusals.py      the clients that the nodes keep refusing
rules.py         the rules of `kvctl check`
diagnosis/       the rules that judge the nodes' history: `kvctl diagnose`, and the notes of `check`
evidence.py      the measurements that a finding rests on
advice.py        what to do next where kvctl did not start the nodes
unsupported.py   the note about unsupported Redis commands
orders.py        the standing orders, and the limits that hold work back; `ordernotes.py` has their notes
staged.py        the note about changes that were staged and forgotten
directories.py   the nodes that were started on another node's data directory
thresholds.py    from where on a figure deserves a warning; the console uses them, too
durations.py     lengths of time, for people
conditions.py    the conditions of `kvctl wait`
shape.py         members, moves and how far they are; what a plan costs
movetime.py      how long a move takes, by those that were measured
growth.py        what more nodes would do to throughput
replicasets.py   the replica sets, and what two lost nodes would cost
racks.py         what the loss of each rack would cost
guards.py        what must hold before the shape is changed
stopping.py      whether nodes can be stopped now
resize.py        who joins or leaves in a resize, and its plan
autoscale.py     when to grow and when to shrink
replacement.py   when to replace a dead member
replicacount.py  the number of replicas that a launcher is given
sentinels.py     whom the Sentinel ports name
caches.py        the cache databases, and how full they are
annotations.py   what operators and autoscalers have noted in the cluster
happenings.py    what the events of all nodes come to, one line for each fact
news.py          how one of those facts spread from node to node
schemes.py       the same keys placed by modulo, by points on a ring, and by partitions
faults.py        the faults that nodes tell of
blast.py         what a fault would cost, before it is set
damage.py        damaged rows and tables
tombstones.py    how many deleted keys nodes still keep
repair.py        the progress of one `repair run`
roots.py         which partitions are equal, differing or unknown, by their Merkle roots
handoff.py       how many hints wait for each owner, and how many were delivered
activity.py      the nodes' samples of traffic, added up
queues.py        the lists and streams in use, and whether they drain
differences.py   why two owners differ, and what ends it
"""
