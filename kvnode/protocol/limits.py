"""Refusals that clients and nodes word alike: of the value of a put, and of a node that would join.

Promises: both sides refuse the same thing with the same sentence. Never: sets a limit, or looks at
anything that the caller does not give it.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.redis.databases import client_key
from kvnode.protocol.redis.kinds import COLLECTIONS, DESCRIBED, KIND_NAMES, kind_problem
from kvnode.protocol.requests import Put
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import LEASE_BITS, STRING, STRONG, unpack_meta

PAIR_SETTING = "max_pair_bytes; kvctl up --max-pair"
"""Where the limit of a pair is set. Every error for a size says so."""


def pair_problem(ask: Put, limit: int) -> Failure | None:
    """What is wrong with a key and its value, or None if they can be stored."""
    if ask.others:
        return _siblings_problem(ask, limit)
    size = len(ask.key if ask.db >= 0 else client_key(ask.key)) + (
        len(ask.value) if ask.value is not None else 0
    )
    if size > limit:
        return causes.PAIR_TOO_LARGE(size=size, limit=limit)
    return meta_problem(ask.value, ask.meta) if ask.meta else None


def _siblings_problem(put: Put, limit: int) -> Failure | None:
    if put.mode == STRONG or put.follow or put.replaces or put.value is None:
        return causes.SIBLINGS_NEED_MODE()
    first = replace(put, others=())
    singles = [first, *(replace(first, value=each.value, meta=each.meta) for each in put.others)]
    return next(filter(None, (pair_problem(single, limit) for single in singles)), None)


def meta_problem(value: bytes | None, meta: int) -> Failure | None:
    """Why a value cannot have this `meta`; None if it can."""
    kind, _, lease = unpack_meta(meta)
    if value is None:
        return causes.META_WITHOUT_VALUE()
    if kind ^ DESCRIBED in COLLECTIONS:
        return causes.ONLY_A_DESCRIPTION()
    if kind not in KIND_NAMES or lease >> LEASE_BITS:
        return causes.BAD_META(meta=meta)
    if kind != STRING and (problem := kind_problem(kind, value)):
        return causes.MALFORMED_COLLECTION(problem=problem)
    return None


def newcomer_problem(ring: Ring, name: str, address: str = "") -> Failure | None:
    """Why a node cannot become a member; None if it can.

    Without an address only the name is judged.
    """
    if any(member.id == name for member in ring.members):
        return causes.ALREADY_MEMBER(node=name)
    same = next((member.id for member in ring.members if member.address == address), None)
    return causes.ADDRESS_TAKEN(node=name, other=same, address=address) if same else None
