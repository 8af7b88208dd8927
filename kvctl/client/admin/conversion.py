"""Conversion of a key to mode `strong`: its requests, and the choice of the value that stays.

Promises: a value is dropped only if it equals the one that stays, or if the caller has said which to
keep. Never: sends anything. `Operations.convert` takes the steps:

    1 read the versions from all owners, and the register
    2 write the register, if it is still as it was read
    3 delete the versions that were read, at all owners

A client that dies after step 2 leaves equal values on both sides, and the next conversion finishes.
A put that arrives after step 1 is not deleted by step 3: it stays beside the register.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from kvctl.client import requests
from kvctl.client.errors import Conflict, Invalid
from kvctl.client.items import Item, Sibling
from kvctl.client.session import Session
from kvnode.protocol.requests import Get, Put

KEEPS = ("strong", "eventual")
SHOWN_BYTES_MAX = 60


class Converted(NamedTuple):
    """What a conversion has done."""

    key: bytes
    value: bytes | None
    """What the key holds in mode `strong`."""
    dropped: tuple[bytes, ...]
    """The other values that it had."""
    changed: bool
    """False if the key had no value of mode `eventual`."""


def read_versions(session: Session, timeout_ms: int, key: bytes) -> Get:
    """The request of step 1."""
    return replace(requests.get(session, timeout_ms, key, "all", "quorum"), force=True)


def write_register(session: Session, timeout_ms: int, register: Item, value: Sibling) -> Put:
    """The request of step 2."""
    key, seen = register.key, register.context
    put = requests.put(session, timeout_ms, key, value, mode="strong", if_match=seen)
    return replace(put, force=True)


def delete_versions(session: Session, timeout_ms: int, versions: Item) -> Put:
    """The request of step 3."""
    put = requests.put(
        session, timeout_ms, versions.key, None, "all", "quorum", context=versions.context
    )
    return replace(put, force=True)


def check_keep(keep: str | None) -> None:
    """Raise `Invalid` unless this says which side to keep, or leaves it open."""
    if keep is not None and keep not in KEEPS:
        raise Invalid(f"keep must be {' or '.join(KEEPS)}, not {keep!r}")


def choose(versions: Item, register: Item, keep: str | None) -> tuple[Sibling | None, Converted]:
    """The value to write to the register, if any, and the result. Raises `Conflict`."""
    key, newest = versions.key, versions.siblings[-1]
    # A deletion in mode strong is a side to keep only if it came after the versions.
    strong = register.found or any(v.time >= newest.time for v in register.record)
    values = dict.fromkeys([register.value] * strong + [s.value for s in versions.siblings])
    if keep == "strong" and not strong:
        error = Conflict("the key has no value of mode strong", "kvctl convert KEY --keep eventual")
        raise error.about(key)
    if keep is None and len(values) > 1:
        raise _undecided(versions, register if strong else None).about(key)
    stays = strong and keep != "eventual"
    value = register.value if stays else newest.value
    dropped = tuple(other for other in values if other is not None and other != value)
    return None if stays else newest, Converted(key, value, dropped, changed=True)


def _undecided(versions: Item, register: Item | None) -> Conflict:
    weak = ", ".join(_shown(sibling.value) for sibling in versions.siblings)
    if register is None:
        text = (
            f"the key has {len(versions.siblings)} siblings: {weak}. Merge them, or keep the last"
        )
        return Conflict(text, "kvctl convert KEY --keep eventual")
    strong = "is deleted" if register.value is None else f"has {_shown(register.value)}"
    text = f"the key {strong} in mode strong, and has {weak} in mode eventual"
    return Conflict(f"{text}: keep strong, or keep eventual", "kvctl convert KEY --keep strong")


def _shown(value: bytes) -> str:
    text = repr(value[:SHOWN_BYTES_MAX].decode("utf-8", "backslashreplace"))
    return text + "..." * (len(value) > SHOWN_BYTES_MAX)
