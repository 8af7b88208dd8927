"""State: what all mechanisms of one node share.

outbox.py      what a turn owes the world, and reads that see what it wrote. Read this first
local.py       who this node is and what time it is; everything below, in one object
questions.py   request ids, which say what mechanism asked, so that an answer finds it
dispatch.py    which mechanism acts on which type of message, in rows that mypy checks
ringchange.py  a change of the ring, and the stages in which mechanisms act on it
standing.py    what this node may be relied on for: which partitions it counts and votes in
routes.py      the ring in use, turned into the questions that requests ask of it
peers.py       which peers are worth waiting for, and in which order they are asked
members.py     the one way to ask members and gather their answers
ballots.py     fresh ballots for proposers
promises.py    the promises that are in memory only, and the durable ceiling above them
unsynced.py    asserts that no vote leaves before it is durable
registerlog.py which registers have changed lately, so that a list of other keys is read once
modes.py       what this node holds of a key on both sides: its register, and the versions beside it
room.py        which copies a node with a full disk still takes
sizes.py       the size limit of a put, after that limit was lowered
pagedkeys.py   which keys have large collections, as a hint
damage.py      the damaged rows that were met, and the proof of which version one was
floors.py      below which ballot a partition takes nothing for a register that is not there
budget.py      shares the time that clients leave among the background tasks
limits.py      the orders in force, and which limits hold background work back
memory.py      the budget of memory for requests
demand.py      how much of it a request will need
intake.py      stores row files, for transfers and restores
spans.py       this node's page of a span of keys, with its tombstones apart
unseen.py      the size that is assumed of a row until it is fetched
contention.py  the keys that transactions of several nodes use
caches.py      which databases are caches
sweep.py       finds the rows that are due to expire or to be reaped
duesoon.py     the registers that are due within a minute, by key
trace.py       the steps of a request whose client has asked for its story
deadlines.py   the deadlines of requests
abandoned.py   which writes may not leave any more after a stall
events.py      what happened, for people
witnesses.py   what would stop this node is believed once a second member says it
ports.py       what one mechanism needs of another, as protocols
"""
