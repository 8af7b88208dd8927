"""Topology: how a cluster changes its shape. Its members choose one ring for each epoch, by
consensus; then partitions move to their new owners.

an operator stages changes ─► staged.py   gossips them; they bind nobody
... and commits a plan     ─► steward.py  proposes the next ring
it is put to the vote      ─► decree.py   decides: one ring for each epoch
the members vote           ─► voter.py    casts this member's vote, unless its disk may have lost one
all members learn it       ─► heldring.py keeps it durably, and helps members that are behind
the new owners copy        ─► taker.py    from an old owner, by way of `core/transfer`
... and are ready          ─► steward.py  proposes the ring in which they own the partition

Who should own what in the next ring is arithmetic: `core/placement` computes it. The node that an
operator asked proposes the plan, and the steward, the first member that is up and stays, the rings
that follow. If it is late, the next two members step in. A majority of the present members decides.
Only `force-remove` can do without one.

gate.py        keeps messages of one epoch from acting in another, if their partition has changed
leftovers.py   hands over and drops copies of partitions that this node does not own any more
lostring.py    keeps a new disk from going by owners that have missed a flip
outsiders.py   nodes that stand outside and may join
annotations.py what operators and autoscalers note, and the autoscalers' lock
addresses.py   a member that comes back under a new address, and a clone that may not
speakers.py    whom a frame is from, and whether it is meant for this node
negotiation.py which protocol members of different releases speak
"""
