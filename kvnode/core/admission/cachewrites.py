"""Which writes of a cache an owner refuses before they leave a trace.

Promises: a new key of a cache is a register, so that it can be evicted. Never: refuses a delete, or
the end of a transaction, for the budget.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.admission.diskfull import adds_data
from kvnode.core.registers.proposal import Refusal
from kvnode.core.registers.rules import name_problem
from kvnode.core.state.local import Local
from kvnode.protocol.limits import CACHE_IS_STRONG, NO_ROOM
from kvnode.protocol.messages import Error, Put
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import STRONG


def cache_refusal(local: Local, put: Put) -> Refusal | None:
    """Why a cache does not take this write; None if it may go on."""
    db = split_key(put.key)[0]
    if put.mode != STRONG:
        if put.value is None or put.force:
            return None
        text = f"database {db} {CACHE_IS_STRONG}"
        return Refusal(Error.INVALID, text, "leave the mode out")
    # Another attempt at an older write may have been made, evicted and reaped.
    if problem := name_problem(put, local.cluster_wall, config.BALLOT_LIFE_MS):
        return Refusal(Error.REFUSED, problem, "try again")
    if db in local.caches.full and adds_data(local, put):
        local.counters["cache_writes_refused"] += 1
        text = (
            f"cache {db} is over its budget on {local.me}: {NO_ROOM}. "
            "Evicted keys take space for half a minute, and while a member is down"
        )
        return Refusal(Error.REFUSED, text, "kvctl cache ls")
    return None
