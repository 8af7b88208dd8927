"""Refusals that clients and nodes word alike: of the value of a put, and of a node that would join.

Promises: both sides refuse the same thing with the same sentence. Never: sets a limit, or looks at
anything that the caller does not give it.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvnode.protocol.redis.databases import client_key
from kvnode.protocol.redis.kinds import COLLECTIONS, DESCRIBED, KIND_NAMES, kind_problem
from kvnode.protocol.requests import Put
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import LEASE_BITS, STRING, STRONG, unpack_meta

PAIR_SETTING = "max_pair_bytes; kvctl up --max-pair"
"""Where the limit of a pair is set. Every error for a size says so."""
PAIR_TOO_LARGE = "bytes together, the most is"
NO_ROOM = "keys can be read and deleted, but not added or made larger"
"""Every refusal for disk space or for the budget of a cache says so."""
CACHE_IS_STRONG = "is a cache, which takes values in mode strong only"
NO_PAGES_IN_CACHE = "a cache takes no stream, and no collection that is stored in pages"
PAIR_HINT = "cut it into parts, under a key each, or raise that limit"


def pair_problem(ask: Put, limit: int) -> str:
    """What is wrong with a key and its value, as a sentence; empty when they can be stored."""
    if ask.others:
        return _siblings_problem(ask, limit)
    size = len(ask.key if ask.db >= 0 else client_key(ask.key)) + (
        len(ask.value) if ask.value is not None else 0
    )
    if size > limit:
        return f"key and value are {size} {PAIR_TOO_LARGE} {limit} ({PAIR_SETTING})"
    return meta_problem(ask.value, ask.meta) if ask.meta else ""


def _siblings_problem(put: Put, limit: int) -> str:
    if put.mode == STRONG or put.follow or put.replaces or put.value is None:
        return "several values need a put in mode eventual or quorum"
    first = replace(put, others=())
    singles = [first, *(replace(first, value=each.value, meta=each.meta) for each in put.others)]
    return next(filter(None, (pair_problem(single, limit) for single in singles)), "")


def meta_problem(value: bytes | None, meta: int) -> str:
    """Why a value cannot have this `meta`; empty if it can."""
    kind, _, lease = unpack_meta(meta)
    if value is None:
        return "a delete or a function has no kind and no flags"
    if kind ^ DESCRIBED in COLLECTIONS:
        return (
            "this only describes a large collection: copy that with kvctl cp, or export and import"
        )
    if kind not in KIND_NAMES or lease >> LEASE_BITS:
        return f"meta {meta} is not the kind and flags of any value"
    return "" if kind == STRING else kind_problem(kind, value)


def newcomer_problem(ring: Ring, name: str, address: str = "") -> str:
    """Why a node cannot become a member, as a sentence. Empty when it can.

    Without an address only the name is judged.
    """
    if any(member.id == name for member in ring.members):
        return f"{name} is a member already"
    same = next((member.id for member in ring.members if member.address == address), None)
    return f"{name} has the address of {same}, {address}" if same is not None else ""
