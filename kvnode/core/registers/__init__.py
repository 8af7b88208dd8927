"""Registers: mode `strong`. Each key is one register, and each operation on it is a round of
consensus among its owners (CASPaxos).

intake.py       lets a request in, or refuses it before it leaves a trace
proposer.py     coordinates an operation. Read its header first
proposal.py     what a round proposes for a write
absorbing.py    what a round builds on if the key has versions, and the history of what it writes
choice.py       whether a write was made already. Why each is made once
writeids.py     the list of its latest writes that a register keeps for that
nextversion.py  gives each new version its ids
effect.py       what a write makes of a register, by its value or by a function
acceptor.py     the owner's side: promises and accepts
batches.py      sends Prepare and Accept for the rounds of one turn, and counts the votes
reads.py        asks all owners of one key what they hold
round.py        one operation under way
outcomes.py     how it ends once its proposal is chosen
safety.py       the rules of consensus that every node asserts
onetrip.py      which writes need no Prepare
remote.py       writes of keys that this node does not own
lanes.py        lets this node write one key only once at a time
waiting.py      rounds that wait for a transaction, or for another node
rules.py        what is wrong with a `strong` request, or with its condition
intents.py      the writes by which a transaction locks, commits and frees a register
staging.py      commits a transaction on keys with the same owners in one round
recorded.py     commits one on keys with different owners, by a record in the first key
majorities.py   counts the votes on its steps
releases.py     releases its keys, and then removes the record
attempt.py      what those two commits do alike
staged.py       what they make of one register
stragglers.py   owners that had not accepted when the client was answered
repair.py       brings owners to one value, by a round
reaper.py       drops deleted registers
recovery/       a node that may have lost votes casts none until that is safe
wiring.py       wires the above together
"""
