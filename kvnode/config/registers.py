"""Limits of mode `strong`: rounds, retries, and the repair of registers.

Promises: a ballot dies after a known time, so a member that lost its votes knows how long to wait.
Never: sets how the next ring is chosen: that is consensus too, but its limits are in `topology.py`.
"""

from __future__ import annotations

# ---- rounds ------------------------------------------------------------------------------------

BALLOT_LIFE_MS = 10_000
"""Longest life of a `strong` request, and so of each of its ballots. A longer deadline is cut to
it."""

BALLOTS_DEAD_MS = 2 * BALLOT_LIFE_MS
"""After this time no ballot from before is alive anywhere, on any clock. A member that lost votes
waits so long before it votes again, and a deleted register is dropped only after it."""

EXPIRIES_PER_S = 1_000
"""Expired registers whose deletion a node proposes in a second, and one more for each value with a
time to live that it accepts. The sweep waits for the others."""

REGISTER_BACKOFF_MS, REGISTER_BACKOFF_MS_MAX = 10, 160
"""A proposer that was outbid waits for a random part of the first number. It doubles with each try,
up to the second."""

SILENT_MS, SILENT_AGAIN_MS = 600, 200
"""A round stops waiting for an owner from which nothing was heard for the first time (two beats),
once its question is unanswered for the second. That is sooner than the owner is suspected: a wrong
guess costs a refusal that left no trace."""

STRONG_MAX = 4_096
"""`strong` requests that a node coordinates at once. Further ones are refused as `Overloaded`."""

STRONG_LINE_MAX = 64
"""`strong` writes of one key that wait for each other at one node. Further ones are refused as
`Overloaded`."""

RIDERS_MAX = 1_024
"""The same for commands of Redis and memcached clients, which share one round."""

RIDING_ARGUMENTS_MAX = 4_096
"""A round takes no more riders once they have so many arguments together: one turn applies them all."""

PREPARED_MAX = 16_384
"""Keys that a node may write again in one trip, because their owners have promised the next ballot
already. Writes of further keys take two trips."""

PREPARED_BYTES_MAX = 32 * 1024 * 1024
"""Bytes of the values that are kept with those ballots. Beyond it the oldest ones are forgotten."""

REREADS = 2
"""How often a `strong` read that found owners at different ballots asks again, `HEDGE_MS` apart.
Then it takes a ballot of its own, which outbids a write under way."""

LINK_REREADS_MAX = 8
"""Up to how often it asks again if it found a link. The number is drawn, so that of two transactions
which wait for each other one goes first."""

# ---- attempts at one write ---------------------------------------------------------------------

REGISTER_AUTHORS_MAX = 256
"""Authors in the past of a register, 18 bytes each: five seconds of 50 new clients a second. One
number stands for all that were dropped. An attempt at a write that may be among theirs is answered
as indeterminate, and never made."""

YOUNG_MS = 500
"""A first attempt that was sent no longer ago is made even if its name is older than what was
dropped, because clocks differ. Another attempt at that write could be forgotten in this time only
by 512 writes of one key a second."""

# ---- repair ------------------------------------------------------------------------------------

REGISTER_WAIT_MS = 500
"""A register that an exchange found different is looked at again after one to two times this long:
a write under way looks like a difference. A repair that was outbid waits as long."""

REGISTER_STEP_MS = 500
"""A repair goes on without an owner that has not answered for so long."""

REGISTER_REPAIRS_MAX, REGISTERS_PER_S = 64, 500
"""Registers that a node repairs at once, and that it begins to repair in a second: clients' rounds
come between."""

REGISTERS_WAITING_MAX = 8_192
"""Registers that wait for repair. Further ones are left to the next exchange."""

HOLES_MAX = 10_000
"""Damaged registers that are learned from other owners at once. Another one waits until it is met
again."""

HOLE_ASK_MS = 1_000
"""How often an owner that has not told such a register is asked again."""

REGISTERS_PAGE = 1_000
"""Registers in one message to a member that lost its own."""

MANY_OWNERS = 5
"""From so many owners on, such a member is told their promises, too. With fewer, each majority that
it joins has an owner that remembers them, or whose value it has learned."""

COPY_RETRY_MS = 500
"""How often such a member asks again for a page that has not come."""
