"""What `kvctl get` prints of a stream, or of a collection that is larger than any value.

Promises: the encodings are those of a small collection, and memory does not grow with the size. Never:
prints before it has read all: a slow reader of stdout would give writers time to change the value.

The parts wait in a temporary file. The view is rendered with a random placeholder for the value, and
the parts are written where that stands. So there is no second code for any output format.
"""

from __future__ import annotations

import base64
import io
import re
import secrets
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import redirect_stdout
from copy import copy
from typing import TYPE_CHECKING

from kvctl.client.blocking import Client, next_window
from kvctl.client.elements import ElementWalk
from kvctl.client.errors import Conflict
from kvctl.client.items import Item, Sibling
from kvctl.operate.parts import READ_TRIES, PartSpool
from kvctl.output import View, show, text_or_base64
from kvctl.render.collections import as_json
from kvctl.spreadsheet import csv_line
from kvnode.protocol.redis.elements import ElementWindow
from kvnode.protocol.redis.kinds import (
    DESCRIBED,
    LIST,
    SET,
    STREAM,
    kind_name,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.pages import kind_of

if TYPE_CHECKING:
    from kvctl.cli.line.running import Ctl


class SpooledValue:
    """One collection in a temporary file."""

    def __init__(self, kind: int) -> None:
        self.parts = PartSpool()
        self._kind = kind
        self._is_array = kind in (LIST, SET)
        self._count = 0
        self._last_id = b""

    def add(self, window: ElementWindow) -> None:
        """Add the next elements. Raises `Conflict`."""
        if window.kind != self._kind:
            raise Conflict("the key was replaced while it was read")
        members: object
        if self._is_array:
            members = [element.name for element in window.elements]
        else:
            members = {element.name: element.value for element in window.elements}
        if self._kind == STREAM:
            members = window.last_id, members
        self._last_id = window.last_id
        self._count += len(window.elements)
        if window.elements:
            self.parts.add(Sibling(pack_collection(members), 0, 0, meta=self._kind))

    def packed(self) -> Iterator[bytes]:
        """The pieces of its msgpack."""
        if self._kind == STREAM:
            yield _header(2, is_array=True) + pack_collection(self._last_id)
        yield _header(self._count, is_array=self._is_array)
        for part in self.parts.replay():
            members = unpack_collection(self._kind, part.value)
            if self._kind == STREAM:
                members = members.entries
            yield pack_collection(members)[len(_header(len(members), is_array=self._is_array)) :]

    def json(self) -> Iterator[bytes]:
        """The pieces of its JSON. None ends within an element."""
        yield b"[" if self._is_array else b"{"
        for number, part in enumerate(self.parts.replay()):
            if number:
                yield b","
            yield as_json(part.value, part.meta)[1:-1]
        yield b"]" if self._is_array else b"}"

    def base64(self) -> Iterator[str]:
        """The pieces of its msgpack in base64."""
        rest = b""
        for piece in self.packed():
            rest += piece
            whole = len(rest) - len(rest) % 3
            yield base64.b64encode(rest[:whole]).decode()
            rest = rest[whole:]
        yield base64.b64encode(rest).decode()

    def cell(self) -> Iterator[str]:
        """The pieces of its cell in a table."""
        yield f"{kind_name(self._kind)} "
        yield from map(show, self.json())

    def csv_cell(self) -> Iterator[str]:
        """The same between the quotes of CSV."""
        for piece in self.cell():
            # Behind a letter, a piece is not guarded as if it began the cell.
            yield csv_line([f"x{piece}"], [""])[len('"x') : -1]


def _header(count: int, *, is_array: bool) -> bytes:
    """How a msgpack array or map of this length begins."""
    if count < 16:
        return bytes([(0x90 if is_array else 0x80) | count])
    if count < 1 << 16:
        return (b"\xdc" if is_array else b"\xde") + count.to_bytes(2)
    return (b"\xdd" if is_array else b"\xdf") + count.to_bytes(4)


class LargeValues:
    """Those of one `kvctl get`."""

    def __init__(self, client: Client, r: str | None, mode: str | None, via: str | None) -> None:
        self._client = client
        self._r = r
        self._mode = mode
        self._via = via
        self.by_placeholder: dict[bytes, SpooledValue] = {}
        self._changed: list[bytes] = []

    def read(self, item: Item) -> Item:
        """An item with a placeholder in place of its description. Raises `KvError`."""
        whole = copy(item)
        whole.siblings = tuple(
            self._spool(item.key, value) if value.is_description else value
            for value in item.siblings
        )
        return whole

    def _spool(self, key: bytes, description: Sibling) -> Sibling:
        # It is no UTF-8, and its base64 has padding, so YAML quotes it.
        placeholder = b"\xff" + secrets.token_hex(8).encode()
        meta = description.meta ^ DESCRIBED
        for tries_left in reversed(range(READ_TRIES)):
            value = self.by_placeholder[placeholder] = SpooledValue(kind_of(meta))
            walk = ElementWalk(key, self._r, self._mode)
            while not walk.done and not (walk.changed and tries_left):
                value.add(next_window(self._client, walk, self._via))
            if not walk.changed:
                break
            if tries_left:
                value.parts.close()
        else:
            self._changed.append(key)
        return Sibling(
            placeholder, description.actor, description.time, description.expires_at, meta
        )

    def show(self, ctl: Ctl, view: View) -> None:
        """Print a view of such items."""
        encoders: dict[str, Callable[[], Iterable[str]]] = {}
        for placeholder, value in self.by_placeholder.items():
            encoders[text_or_base64(placeholder)[0]] = value.base64
            encoders[show(placeholder)] = value.csv_cell if ctl.form == "csv" else value.cell
        with redirect_stdout(io.StringIO()) as rendered:
            ctl.show(view)
        for text in re.split(f"({'|'.join(map(re.escape, encoders))})", rendered.getvalue()):
            for piece in encoders[text]() if text in encoders else [text]:
                sys.stdout.write(piece)

    def check_one_moment(self) -> None:
        """Raise `Conflict` if a value kept changing while it was read."""
        if self._changed:
            names = ", ".join(f"'{show(key)}'" for key in self._changed)
            text = f"{names} changed while it was read: the output is not a consistent snapshot"
            raise Conflict(text, "pause its writers, or use kvctl backup create")

    def close(self) -> None:
        """Delete the temporary files."""
        for value in self.by_placeholder.values():
            value.parts.close()
