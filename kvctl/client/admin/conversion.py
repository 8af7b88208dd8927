"""Conversion of a key to mode `strong`: its steps, and the choice of the value that stays.

Promises: a value is dropped only if it equals the one that stays, or if the caller has said which to
keep. No write or delete of another client is undone. Never: sends anything: a client, or the
simulator, sends each request that `steps` yields.

    1 read the register, then the versions from all owners
    2 mark the version that is to be copied, at all owners, and see that it was not deleted meanwhile
    3 write the register, if it is still as it was read
    4 delete the versions that were read, and the mark, at all owners; then begin again

The mark is a tombstone beside the version. Its author is derived from the version's dot, and its causal
history names the register as it was read. So the run after an interrupted one sees whether the value
has been copied. The register is read first: whoever sees the copy sees the mark, too.

If runs have marked different versions, the marks do not tell which one was copied, and the caller must
decide. A put may have replaced the other mark, so each mark has `MARKED` in its causal history, which
the put inherits for at least `ATTEMPTS_MS`.

What arrives after step 1 is not deleted by step 4. A put stays beside the register. A delete of the
copied version is carried out on the register.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from hashlib import blake2b
from typing import NamedTuple, TypeAlias

from msgspec.structs import replace

from kvctl.client import requests
from kvctl.client.call import Call
from kvctl.client.errors import Conflict, Invalid, Unavailable
from kvctl.client.items import Item, Sibling, Written
from kvctl.client.session import Session
from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.context import decode_context, encode_context, join
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.requests import WHOLE_OR_DESCRIBED, Get, Put
from kvnode.protocol.types import (
    AUTHOR_BIT,
    CLIENT_DELETE,
    Actor,
    Past,
    missed_deletes,
    time_to_wall,
)

KEEPS = ("strong", "eventual")
SHOWN_BYTES_MAX = 60
MARKED: Actor = int.from_bytes(b"convert") | AUTHOR_BIT
"""An author that writes nothing. It stands in the causal history of every mark."""
MARK_VALID_MS = 60_000
"""How long after its mark a copy may be sent. Later, a put may have dropped `MARKED` by the time it arrives."""


class Converted(NamedTuple):
    """What a conversion has done."""

    key: bytes
    value: bytes | None
    """What the key holds in mode `strong`."""
    dropped: tuple[bytes, ...]
    """The other values that it had."""
    changed: bool
    """False if the key had no value of mode `eventual`."""


class ConvertedCollection(Converted):
    """The same for a stream, or a collection of more than 1 MB. It stays, and `value` is None."""


Request: TypeAlias = Callable[[Session, int], Get | Put]
"""Makes a request from a session and a timeout in milliseconds."""


def steps(key: bytes, keep: str | None) -> Generator[Request, Call, Converted]:
    """The requests of a conversion. Each is answered with its finished call. Raises `KvError`."""
    done: Converted | None = None
    copy: tuple[Sibling, Past] | None = None
    while True:
        register = requests.item_of((yield partial(read_register, key=key)))
        versions = requests.item_of((yield partial(read_versions, key=key)))
        if register.is_description:
            return (yield from _beside_collection(versions, register, keep))
        seen = join(versions.record)
        if versions.found:
            new, result = choose(versions, register, None if done else keep)
            if new is not None:
                marking = partial(write_mark, register=register, value=new)
                mark = _past_of(requests.written_of((yield marking)))
                if _was_deleted(new, requests.item_of((yield partial(read_versions, key=key)))):
                    requests.written_of((yield partial(delete_mark, key=key, mark=mark)))
                    continue
                copy = new, (yield from _copy(register, new, mark))
                seen |= mark
        elif not missed_deletes(versions.record, register.record):
            return done or Converted(key, register.value, (), changed=False)
        else:
            result = yield from _settle_delete(versions, register, None if done else keep, copy)
            done = done and result._replace(dropped=done.dropped)
        requests.written_of((yield partial(delete_versions, key=key, seen=seen)))
        done = done or result


def has_strays(versions: Item, register: Item) -> bool:
    """Whether a value or a delete of mode `eventual` stands beside a register."""
    return versions.found or bool(missed_deletes(versions.record, register.record))


def _beside_collection(
    versions: Item, register: Item, keep: str | None
) -> Generator[Request, Call, Converted]:
    """Drop what stands beside a large collection. That itself is never dropped: it could not be printed."""
    key = register.key
    if not has_strays(versions, register):
        return ConvertedCollection(key, None, (), changed=False)
    if keep != "strong":
        failure = causes.MODES_DIFFER(
            strong=f"has a large {register.siblings[0].kind}",
            eventual="was written",
            other="delete it in mode strong first",
        )
        raise Conflict.of(failure).about(key)
    requests.written_of((yield partial(delete_versions, key=key, seen=join(versions.record))))
    dropped = tuple(sibling.value for sibling in versions.siblings)
    return ConvertedCollection(key, None, dropped, changed=True)


def _was_deleted(version: Sibling, versions: Item) -> bool:
    """Whether the key is gone, or a delete covers this version. A concurrent put may stand beside that."""
    deleted = join(
        tuple(
            other
            for other in versions.record
            if other.value is None and other.meta == CLIENT_DELETE
        )
    )
    return not versions.found or deleted.get(version.actor, 0) >= version.time


def _copy(register: Item, new: Sibling, mark: Past) -> Generator[Request, Call, Past]:
    """Step 3. mark: the causal history that covers the mark. Ends with that of the copy."""
    key = register.key
    copying = partial(write_register, register=register, value=new, mark=mark)
    try:
        written = requests.written_of((yield copying))
    except Conflict as error:
        if error.applied == "no" and (
            _is_strong(register, new) or (yield from _marked_by_one_run(key, new))
        ):
            # The next run would take the write that came between for one over the copy.
            requests.written_of((yield partial(delete_mark, key=key, mark=mark)))
        raise
    return _past_of(written)


def _marked_by_one_run(key: bytes, version: Sibling) -> Generator[Request, Call, bool]:
    """Whether no other run has marked a version of an eventual key, and so none has copied it."""
    versions = requests.item_of((yield partial(read_versions, key=key)))
    author = _marker(version, stray=False)
    marks = {each.number for each in versions.record if each.author == author}
    return len(marks) == 1 and any(
        (each.actor, each.time) == (version.actor, version.time) for each in versions.siblings
    )


def _settle_delete(
    versions: Item, register: Item, keep: str | None, copy: tuple[Sibling, Past] | None
) -> Generator[Request, Call, Converted]:
    """Carry out or drop a delete in mode `eventual` that has missed the register. Raises `Conflict`.

    copy: the version that this run has copied, and the causal history of the copy.
    """
    key, value = register.key, register.value
    assert value is not None
    if keep == "strong":
        return Converted(key, value, (), changed=True)
    deleted = join(missed_deletes(versions.record, register.record))
    raced = (
        copy is not None
        and deleted.get(copy[0].actor, 0) >= copy[0].time
        and copy[1].get(register.record[0].actor) == register.record[0].time
    )
    if not raced and keep is None:
        error = _modes_differ(f"has {_shown(value)}", "was deleted")
        raise error.about(key)
    requests.written_of((yield partial(write_register, register=register, value=None)))
    return Converted(key, None, () if raced else (value,), changed=not raced)


def read_register(session: Session, timeout_ms: int, key: bytes) -> Get:
    """The first request of step 1."""
    return requests.get(session, timeout_ms, key, mode="strong", detail=WHOLE_OR_DESCRIBED)


def read_versions(session: Session, timeout_ms: int, key: bytes) -> Get:
    """The second request of step 1."""
    return replace(requests.get(session, timeout_ms, key, "all", "quorum"), force=True)


def write_mark(session: Session, timeout_ms: int, register: Item, value: Sibling) -> Put:
    """The request of step 2."""
    key, seen = register.key, register.context
    put = requests.put(session, timeout_ms, key, None, "all", "quorum", context=seen)
    stored = stored_key(session.db, key)
    past = decode_context(stored, put.context) | {MARKED: session.wall_ms() << 16}
    author = _marker(value, stray=_is_strong(register, value))
    return replace(put, force=True, author=author, context=encode_context(stored, past).encode())


def write_register(
    session: Session,
    timeout_ms: int,
    register: Item,
    value: Sibling | None,
    mark: Past | None = None,
) -> Put:
    """The request of step 3. mark: the causal history of the value's mark. Raises `Unavailable`."""
    key, seen = register.key, register.context
    if mark is not None and session.wall_ms() - time_to_wall(mark.get(MARKED, 0)) > MARK_VALID_MS:
        raise Unavailable.of(causes.CONVERSION_HELD_UP()).about(key)
    put = requests.put(session, timeout_ms, key, value, mode="strong", if_match=seen)
    return replace(put, force=True)


def delete_versions(session: Session, timeout_ms: int, key: bytes, seen: Past) -> Put:
    """The request of step 4."""
    context = encode_context(stored_key(session.db, key), seen)
    put = requests.put(session, timeout_ms, key, None, "all", "quorum", context=context)
    return replace(put, force=True)


def delete_mark(session: Session, timeout_ms: int, key: bytes, mark: Past) -> Put:
    """The request that takes a mark back. With an expiry its tombstone is none of a conversion that
    has copied a value (`missed_deletes`).
    """
    return replace(delete_versions(session, timeout_ms, key, mark), expires_at=1)


def _past_of(written: Written) -> Past:
    return decode_context(stored_key(written.db, written.key), written.context.encode())


def _marker(version: Sibling, *, stray: bool) -> Actor:
    """The author of the mark of a version. stray: whether its key was strong already."""
    name = b"%d %d %d" % (version.actor, version.time, stray)
    return int.from_bytes(blake2b(name, digest_size=8).digest()) | AUTHOR_BIT


def _written_since_mark(versions: Item, register: Item, *, stray: bool) -> bool:
    """Whether the newest version has a mark of this kind, and the register has changed since."""
    author = _marker(versions.siblings[-1], stray=stray)
    seen = join(tuple(version for version in versions.record if version.author == author))
    return bool(seen) and any(v.time > seen.get(v.actor, 0) for v in register.record)


def _other_may_be_marked(versions: Item) -> bool:
    """Whether a run may have marked another version than the newest. A full history may have lost `MARKED`."""
    author = _marker(versions.siblings[-1], stray=False)
    seen = join(tuple(version for version in versions.record if version.author != author))
    return MARKED in seen or sum(actor >= AUTHOR_BIT for actor in seen) >= config.AUTHORS_MAX


def _is_strong(register: Item, newest: Sibling) -> bool:
    """Whether the register is a side to keep. A deletion is one only if it came after the versions."""
    return register.found or any(version.time >= newest.time for version in register.record)


def check_keep(keep: str | None) -> None:
    """Raise `Invalid` unless this says which side to keep, or leaves it open."""
    if keep is not None and keep not in KEEPS:
        raise Invalid(f"keep must be {' or '.join(KEEPS)}, not {keep!r}")


def choose(versions: Item, register: Item, keep: str | None) -> tuple[Sibling | None, Converted]:
    """The value to write to the register, if any, and the result. Raises `Conflict`."""
    key, newest = versions.key, versions.siblings[-1]
    # Only a conversion writes the register of an eventual key. All later writes stand over the copy.
    written = _written_since_mark(versions, register, stray=False)
    copied = written and not _other_may_be_marked(versions)
    strong = written or _is_strong(register, newest)
    weak = [sibling.value for sibling in versions.siblings if not (copied and sibling is newest)]
    values = dict.fromkeys([*[register.value] * strong, *weak])
    if keep == "strong" and not strong:
        raise Conflict.of(causes.NO_STRONG_VALUE()).about(key)
    if keep is None and len(values) > 1:
        raise _undecided(versions, register if strong else None).about(key)
    stays = copied or (strong and keep != "eventual")
    if not stays and (written or _written_since_mark(versions, register, stray=True)):
        if register.value != newest.value:
            raise Conflict.of(causes.CONVERSION_INTERRUPTED(value=_shown(newest.value))).about(key)
        stays = True
    value = register.value if stays else newest.value
    dropped = tuple(other for other in values if other is not None and other != value)
    return None if stays else newest, Converted(key, value, dropped, changed=True)


def _undecided(versions: Item, register: Item | None) -> Conflict:
    weak = ", ".join(_shown(sibling.value) for sibling in versions.siblings)
    if register is None:
        text = (
            f"the key has {len(versions.siblings)} siblings: {weak}. Merge them, or keep the last"
        )
        return Conflict(text, "kvctl convert KEY --keep eventual", cause=str(causes.HAS_SIBLINGS))
    strong = "is deleted" if register.value is None else f"has {_shown(register.value)}"
    return _modes_differ(strong, f"has {weak}")


def _modes_differ(strong: str, eventual: str) -> Conflict:
    return Conflict.of(causes.MODES_DIFFER(strong=strong, eventual=eventual, other="keep eventual"))


def _shown(value: bytes) -> str:
    text = repr(value[:SHOWN_BYTES_MAX].decode("utf-8", "backslashreplace"))
    return text + "..." * (len(value) > SHOWN_BYTES_MAX)
