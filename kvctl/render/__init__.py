"""Rendering: a reply becomes a view, which is data for JSON and text for people. Pure functions.

keys.py       get, put, delete, scan
sequence.py   one request as a diagram of its messages
collections.py  hashes, lists, sets and sorted sets as JSON text
explain.py    where a key lives and what each copy holds; `register.py` is its part for mode `strong`
why.py        the same copies as sentences with their evidence; `dots.py` names versions for both
vectors.py    two vector clocks, entry by entry
cluster.py    status, check, nodes, events
diagnosis.py  findings with their evidence
node.py       one node: info and stats
liveness.py   which node sees which
repair.py     hints and anti-entropy
merkle.py     one exchange, as two hash trees side by side
shape.py      staged changes, plans, their progress, the ring
activity.py   hot keys, slow requests and clients
queues.py     lists and streams in use
fields.py     the columns of a table, each declared once for the console and the command line
sparklines.py values as a row of bars
damage.py     scrubs and bit rot
faults.py     faults of all kinds
"""
