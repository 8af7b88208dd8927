"""Values: what a record is, what names it, and the laws by which copies become one. No node, no
message, no time.

    versions.py    dotted version vectors: mint, merge, prune. Read this first: all else rests on it
    echoes.py      a write that was sent twice reads as one
    views.py       what a key holds that has both a register and versions
    clock.py       the hybrid logical clock that dates versions
    hashtree.py    the Merkle tree over all that a node holds
    leafsets.py    sets of its leaves, and their short hashes, for backups
    restored.py    the rows that a restore makes of a backup
    scratch.py     sorted rows that may outgrow memory
    consensus.py   a register, its ballots, and how a proposer counts votes
    witnesses.py   who has accepted a staged transaction, by the last bits of its ballot
    marks.py       what a register is to the hash tree
    store.py       the port that every storage engine serves
    damage.py      what a store reports about damage
    rowfile.py     rows in bulk, as they travel; `bulk.py` has what core and engine exchange for that
    due.py         from when a row needs a reaper
    tombstones.py  how a store counts its tombstones
    contents.py    a store in dicts: what the memory engine and the simulated disk have in common
    cursors.py     numbers that name a key, for the SCAN of Redis
    order.py       the keys of a dict in byte order, for scans
    rowpages.py    pages of encoded rows, and how the layers of a store merge them

Laws (merge is commutative, associative, idempotent, and loses nothing) are tested with hypothesis.
"""
