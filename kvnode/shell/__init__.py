"""The real world: sockets, disks and the process, around the pure core.

serve.py       a node from its start to its end: begin here
loop.py        one thread: reads messages, takes a turn, sends, commits, acknowledges
transport.py   frames over ZeroMQ. `sharing.py` and `unread.py` keep greedy and deaf clients in bounds
strangers.py   other nodes that answer at the addresses of members
lua/           the child process that runs scripts
doors.py       sockets for clients of Redis, memcached and DynamoDB; `fronts/ports` decides about them
closing.py     how such a connection ends without losing replies
descriptors.py the open files that clients leave to everything else. `gate.py` holds the native port to that
security.py    the keys of a node that has some: its files, their reload, who is let in
peerkeys.py    which peers of such a node may get data
store.py       what a storage engine promises
engines.py     the engines by name: `sqlite/`, `rocks/`, and `memory.py` for tests and caches
disk/          the data directory, commit log and memtable of both engines on disk
bulk/          how those engines make row files, and take them in
rebuild/       how a damaged SQLite table is rebuilt from its good rows
faults.py      what an ordered fault does; `faulty.py` puts it between the loop and the world
flags.py       the flags of `kvnode run`, also from a file and the environment
joining.py     how a new node learns of its cluster, or founds it
conversion.py  no data directory is converted beside a member that is too old
vitals.py      the process and the disk in figures
monitoring/    metrics, probes, and the word to a service manager
audit.py       the stored record of destructive commands; `destructive.py` finds them
history/       samples of the process, its links and its clients, kept for a day
synctimer.py   the durations of commits
log.py         the text log
ending.py      reports of bugs, and an end that does not hang
clients.py     who is connected, over all protocols
wake.py        how other threads wake the loop
"""
