"""Transactions: commands on several registers that take effect at one moment.

The node that is asked coordinates, by ordinary gets and puts that it sends to itself. It keeps nothing
on disk: if it dies, whoever meets one of its intents finishes or aborts the transaction.

locking.py       the protocol of writes: hold, commit, release. Read this first
commit.py        one batch: evaluate, validate, commit
oneround.py      a commit in one round, and the decision on one that did not finish
plan.py          what a batch would answer and write, on guesses
guesses.py       guesses for the keys of other nodes
slices.py        long evaluations, a slice in each turn
queue.py         transactions that share a key wait for each other, and run as one batch
sharing.py       pipelines of one turn run as one batch, too
pending.py       a transaction in that queue
bundles.py       plain commands that enter it together
forwarding.py    contended transactions go to one node
receipts.py      what has become of a forwarded transaction
moment.py        the one time at which the steps of a transaction are carried out
sizes.py         whether the values of many keys fit into memory
reservations.py  the memory of transactions outside the queue
snapshots.py     transactions that only read, and the locked rows of a scan
scripts.py       the way to the Lua process
evaluator.py     runs a batch until it has its pages
copies.py        values and pages, from the own store or by strong gets
paged/           reads of large collections, and the collector of their pages
coordinator.py   lets transactions in, and answers their clients
scriptcosts.py   how long scripts take, which bounds a batch
scriptclock.py   the time that scripts see
"""
