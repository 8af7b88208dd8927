"""The writer of values that are copied from a file, another server or another key.

Promises: a copy that names no mode takes that of its key, as a put does. A refusal leaves the key as it
was. Never: changes the mode of a key that has a value.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kvctl.client.errors import Invalid, KvError
from kvctl.client.items import Sibling
from kvctl.client.operations import PASSING
from kvctl.operate.parts import PartSpool, PartWriter
from kvnode.protocol.limits import PAIR_HINT, PAIR_SETTING, PAIR_TOO_LARGE

if TYPE_CHECKING:
    from kvctl.client.blocking import Client

BATCH_KEYS, BATCH_BYTES = 512, 4 * 1024 * 1024
"""A batch is written once it has so many keys, or so many bytes of values."""
RETRY_PAUSES_S = (0.1, 0.5, 1, 2)


class CopiedValue(NamedTuple):
    """What a key is to hold: its siblings, or the parts of one collection."""

    content: tuple[Sibling, ...] | PartSpool
    strong: bool = False

    @property
    def mode(self) -> str | None:
        """The mode of the write; None for that of the key, or of its cache."""
        if self.strong:
            return "strong"
        if len(self.content) > 1:
            return "eventual"  # a strong key must refuse the first sibling, not only the second
        return None


class CopyWriter:
    """Writes batches, and repeats each key that fails for a passing reason."""

    def __init__(self) -> None:
        self._in_outage = False
        """Whether the last batch failed despite its retries. The next one then gets none."""

    def write(self, client: Client, copies: Mapping[bytes, CopiedValue]) -> dict[bytes, KvError]:
        """Replace the values of these keys. Returns the errors by their keys."""
        errors = _attempt(client, copies)
        pauses = () if self._in_outage else RETRY_PAUSES_S
        for pause in pauses:
            earlier = {key: error for key, error in errors.items() if isinstance(error, PASSING)}
            if not earlier:
                break
            time.sleep(pause)
            errors = {key: error for key, error in errors.items() if key not in earlier}
            for key, error in _attempt(client, {key: copies[key] for key in earlier}).items():
                if earlier[key].applied == "maybe":
                    error.applied = "maybe"
                errors[key] = error
        self._in_outage = any(isinstance(error, PASSING) for error in errors.values())
        return errors


def _attempt(client: Client, copies: Mapping[bytes, CopiedValue]) -> dict[bytes, KvError]:
    errors: dict[bytes, KvError] = {}
    by_mode: dict[str | None, dict[bytes, tuple[Sibling, ...]]] = {}
    for key, copy in copies.items():
        if isinstance(copy.content, PartSpool):
            errors |= _write_parts(client, key, copy.content.replay())
        elif refusal := _oversized_sibling(client, key, copy.content):
            errors[key] = refusal
        else:
            by_mode.setdefault(copy.mode, {})[key] = copy.content
    for mode, values in by_mode.items():
        for key, error in _write_siblings(client, values, mode).items():
            can_have_pages = mode == "strong" and values[key][0].kind != "string"
            if can_have_pages and PAIR_TOO_LARGE in error.message:
                errors |= _write_parts(client, key, values[key])
            else:
                errors[key] = error
    return errors


def _oversized_sibling(client: Client, key: bytes, values: tuple[Sibling, ...]) -> KvError | None:
    """The refusal that a later sibling would get after the first one has replaced the old value."""
    if len(values) < 2:
        return None
    size = len(key) + max(len(each.value) for each in values)
    limit = client.admin.welcome().max_pair_bytes
    if size <= max(limit, len(key) + len(values[0].value)):
        return None
    text = f"key and value are {size} {PAIR_TOO_LARGE} {limit} ({PAIR_SETTING})"
    return Invalid(text, PAIR_HINT).about(key)


def _write_siblings(
    client: Client, values: Mapping[bytes, tuple[Sibling, ...]], mode: str | None
) -> dict[bytes, KvError]:
    """Write each key's first value over what is there, then the second ones beside those, and so on."""
    errors: dict[bytes, KvError] = {}
    for place in range(max(map(len, values.values()))):
        pairs = {
            key: siblings[place]
            for key, siblings in values.items()
            if place < len(siblings) and key not in errors
        }
        results = client.put_many(pairs, mode=mode, siblings=place > 0)
        for key in pairs:
            if isinstance(error := results[key], KvError):
                if place:
                    error.applied = "maybe"
                errors[key] = error
    return errors


def _write_parts(client: Client, key: bytes, parts: Iterable[Sibling]) -> dict[bytes, KvError]:
    """Each attempt has a temporary key of its own, so a late part is never appended twice."""
    writer = PartWriter(client, key)
    try:
        for part in parts:
            writer.add(part)
        writer.finish()
    except KvError as error:
        writer.discard()
        return {key: error.about(key)}
    except KeyboardInterrupt:
        writer.discard()
        raise
    return {}
