"""The pure core: everything that a node decides. It has no clock, socket, file or thread, and no
random numbers of its own.

A node is one object. The shell tells it what has arrived and what time it is, and carries out what
the node answers. So the same code runs on real machines and in the simulator (`kvnode.sim`).

    node.py        the door: `begin`, `receive` once a message, `end`. Start reading here
    driver.py      runs one turn after another, on real and on simulated disks and wires
    mechanisms.py  the register of mechanisms: their messages, ring changes, timers and invariants
    admission/     the checks that a request passes before any mechanism acts on it
    reception.py   hands each get and put to the mechanism that serves it
    keyspace.py    what becomes of a request whose mode is not that of its key
    losses.py      what follows when the store reports that it has lost rows
    shaping.py     wires the mechanisms of `topology`
    rerouting.py   what happens to requests under way when the owners of a key change

The mechanisms stand in wings. No wing imports another one. What it needs of another is handed
to it, as a function or a port (`state/ports.py`), in `node.py` or in the wing's `wiring.py`.

    requests       gets, puts, deletes and scans: quorums of owners, eventual and quorum mode
    registers      mode `strong`: each key is one register, changed by consensus
    transactions   commands on several registers at one moment
    ranges         pages of registers in the order of their keys, for protocols
    notifications  pub/sub, blocking pops and watches
    caches         the declarations of cache databases, and eviction from them
    healing        hinted handoff, anti-entropy, scrubbing, reaping of tombstones
    liveness       who is up, and whether this disk is still what others remember of it
    topology       which ring comes next, and how partitions move to their new owners
    transfer       rows in bulk: for moves, refills and lost votes
    operations     what operators ask of a node: status, explain, faults, backups

They use six more:

    tasks          the scheduler of transactions and protocols, and the interface for protocols
    state          what all mechanisms of one node share: the outbox, the ring in use, the peers
    metering       what clients ask of the node, and what it costs
    placement      who owns what, as arithmetic on rings
    functions      the table of functions that a node is handed, and its own few
    values         versions, hash trees, ballots: immutable values and the laws they obey
"""
