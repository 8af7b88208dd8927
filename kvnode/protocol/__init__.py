"""What crosses the wire: types, messages, the codec, and the ring as a value.

types.py         ids, times, versions, records: the words that every other file uses. Read this first
ring.py          who owns what, and the hash that says where a key lives
messages.py      all messages in one list: import them from here
requests.py      between clients and nodes; `reports.py` is what a node tells about itself
traces.py        the steps in the story of a request
replication.py   between a coordinator and the owners of a key
repair.py        hints, exchanges of hash trees, reaping
consensus.py     registers, in mode `strong`
transactions.py  commands on several registers at one moment
notifications.py  pub/sub, blocking pops and watches
liveness.py      heartbeats and gossip
topology.py      changes of the ring, and moves of partitions
caches.py        the declarations of cache databases, and their figures
annotations.py   what operators and autoscalers note in the cluster
backup/          snapshots of nodes, and the blocks of a restore
events.py        every event, declared once; `eventtype.py` says what a declaration is
orders.py        the standing orders and settings that limit background work, declared once
faultkinds.py    every kind of fault, declared once
faults.py        faults that someone orders inside a node
spelling.py      how people write times, shares and rates
wire.py          base and fields that all messages share, and the errors
causes.py        every cause for which a request fails; `failures.py` has their types
clientfailures.py  which error replies are failures, and which of those no retry ends
refusals.py      every reason for which a member refuses another
rules.py         what each message declares: role, epoch rule, validation
codec.py         frames: messages to bytes and back
crc.py           the checksum of registers and of the log
context.py       the token that hands a client's knowledge back with its next write
authors.py       names of writes, by which several attempts are one write
ranking.py       which node to ask first, and when to ask a second one
histogram.py     latencies in a fixed number of buckets
storedevents.py  reads the events that are stored as sentences alone
limits.py        values and new members that clients and nodes refuse in the same words
names.py         what a node or cluster may be called
redis/           the table of Redis commands, and how hashes, lists and sets are packed
dynamodb/        DynamoDB's values, and how tables and items are stored
activity.py      hot keys, slow requests and clients
queues.py        the traffic and backlog of lists and streams
measurements.py  the samples and starts of a node's history
history.py       the messages that fetch a history
availability.py  which partitions can serve, and which links and disks count for that
checks.py        the decisions that `kvctl check` and the history share
founders.py      which members could found a second cluster, so that the first may not grow
shares.py        how many partitions each member should own, by its weight
"""
