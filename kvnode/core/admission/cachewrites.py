"""Which writes of a cache an owner refuses before they leave a trace.

Promises: a new key of a cache is a register, so that it can be evicted. Never: refuses a delete, or
the end of a transaction, for the budget.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.admission.diskfull import adds_data
from kvnode.core.registers.rules import name_problem
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Put
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import STRONG


def cache_refusal(local: Local, put: Put) -> Failure | None:
    """Why a cache does not take this write; None if it may go on."""
    db = split_key(put.key)[0]
    if put.mode != STRONG:
        if put.value is None or put.force:
            return None
        return causes.CACHE_IS_STRONG(db=db)
    # Another attempt at an older write may have been made, evicted and reaped.
    if problem := name_problem(put, local.cluster_wall, config.BALLOT_LIFE_MS):
        return problem
    if db in local.caches.full and adds_data(local, put):
        local.counters["cache_writes_refused"] += 1
        return causes.CACHE_FULL(db=db, node=local.me)
    return None
