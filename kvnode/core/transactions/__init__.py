"""Transactions: commands on several registers that take effect at one moment.

The node that is asked coordinates, by ordinary gets and puts that it sends to itself. It keeps nothing
on disk: if it dies, whoever meets one of its intents finishes or aborts the transaction.

locking.py       the protocol of writes: hold, commit, release. Read this first
queueing.py      transactions of one node that share a key wait for each other, and run as one
moment.py        the one time at which the steps of a transaction are carried out
sizes.py         whether the values of many keys fit into memory
snapshots.py     transactions that only read, and the locked rows of a scan
scripts.py       transactions with Lua scripts or large collections: a queue for each set of keys
evaluator.py     runs a batch of those until it has its pages
copies.py        values and pages, from the own store or by strong gets
pagedreads.py    reads of large collections
wholevalues.py   what native clients get in place of a head
collector.py     deletes the pages that no head reaches
coordinator.py   lets transactions in, and answers their clients
scriptclock.py   the time that scripts see
"""
