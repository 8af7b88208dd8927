"""A large collection as the list or dict that a command expects, for the time of that command.

Promises: only the pages are read that the command touches. Never: changes the collection that it was
given: `changed` makes a new one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, final, overload

from msgspec.structs import replace

from kvnode.core.functions.paged.entries import (
    EMPTY_TREES,
    SERIAL_BYTES,
    Paged,
    by_name,
    pack_score,
    scored,
    serial_of,
    unpack_score,
)
from kvnode.core.functions.paged.tree import Tree, each_of
from kvnode.protocol.redis.kinds import LIST, SET, ZSET, by_score, pack_collection
from kvnode.protocol.redis.pages import HASH_BYTES, name_key


@final
class PagedList:
    """A list. Slices have no step."""

    def __init__(self, paged: Paged) -> None:
        self._paged = paged
        self._tree = paged.trees[0]
        self._largest = paged.largest

    def __len__(self) -> int:
        return len(self._tree)

    @overload
    def __getitem__(self, where: int) -> bytes: ...
    @overload
    def __getitem__(self, where: slice) -> list[bytes]: ...
    def __getitem__(self, where: int | slice) -> bytes | list[bytes]:
        places = range(len(self))[where]
        if isinstance(places, int):
            return self._tree.slice(places, places + 1)[0]
        return self._tree.slice(places.start, places.stop)

    def __setitem__(self, where: slice, elements: Sequence[bytes]) -> None:
        start, stop, _ = where.indices(len(self))
        if start < stop:
            self._tree = self._tree.delete(start, stop)
        if elements:
            self._tree = self._tree.insert(start, list(elements))
            self._largest = max(self._largest, *map(len, elements))

    def __delitem__(self, where: slice) -> None:
        self[where] = ()

    def changed(self) -> Paged:
        """The collection with all changes."""
        return replace(self._paged, trees=(self._tree,), largest=self._largest)


@final
class PagedDict:
    """A hash, a set or a sorted set. `whole`, `scan` and `at` do not show the changes of this command."""

    def __init__(self, paged: Paged) -> None:
        self.paged = paged
        self._names = paged.trees[0]
        self._count = len(self._names)
        self._serial = paged.serial
        self._keys: dict[bytes, bytes] = {}
        """Name that was looked up -> how its entry begins."""
        self._stored: dict[bytes, bytes] = {}
        self._values: dict[bytes, bytes] = {}
        """The packed values of those names, before and after the changes."""

    def look_up(self, names: Iterable[bytes]) -> None:
        """Read these names in one walk through the tree."""
        keys = {name: name_key(name) for name in names if name not in self._keys}
        found = self._names.predecessors([key + b"\1" for key in keys.values()])
        self._keys |= keys
        for name, key in keys.items():
            entry = found.get(key + b"\1", b"")
            if entry.startswith(key):
                self._stored[name] = self._values[name] = entry[len(key) + 1 :]

    def __len__(self) -> int:
        return self._count + len(self._values) - len(self._stored)

    def __contains__(self, name: bytes) -> bool:
        if name not in self._keys:
            self.look_up((name,))
        return name in self._values

    def get(self, name: bytes, default: Any = None) -> Any:
        """The value of a field, or the score of a member."""
        if name not in self:
            return default
        value = self._values[name]
        return unpack_score(value) if self.paged.kind == ZSET else value[SERIAL_BYTES:]

    __getitem__ = get

    def __setitem__(self, name: bytes, value: Any) -> None:
        is_new = name not in self
        if self.paged.kind == ZSET:
            self._values[name] = pack_score(value)
            return
        self._serial += is_new
        serial = (
            self._serial.to_bytes(SERIAL_BYTES) if is_new else self._values[name][:SERIAL_BYTES]
        )
        self._values[name] = serial + (value or b"")

    def update(self, values: Mapping[bytes, Any]) -> None:
        """Set several names."""
        self.look_up(values)
        for name, value in values.items():
            self[name] = value

    def pop(self, name: bytes) -> None:
        """Remove a name."""
        if name in self:
            del self._values[name]

    def whole(self) -> dict[bytes, Any]:
        """All elements, in the order that a small collection has."""
        if self.paged.is_loading:
            return by_score(by_name(ZSET, self._names.slice(0, self._count)))
        entries = self.paged.trees[-1].slice(0, self._count)
        kind = self.paged.kind
        return (
            dict(scored(entries)) if kind == ZSET else by_name(kind, sorted(entries, key=serial_of))
        )

    def at(self, places: Sequence[int]) -> list[bytes]:
        """The names at these places, in some order that does not change."""
        distinct = list(set(places))
        found = each_of(self._names.slice, [(place, place + 1) for place in distinct])
        names = by_name(SET, [entry for (entry,) in found])
        return list(map(dict(zip(distinct, names, strict=True)).__getitem__, places))

    def scan(self, cursor: int, count: int) -> tuple[int, dict[bytes, Any]]:
        """The next cursor, 0 at the end; and about so many elements whose hash is `cursor` or more."""
        start = self.place_of(cursor)
        stop = min(start + count, self._count)
        entries = self._names.slice(start, stop)
        if stop == self._count:
            return 0, by_name(self.paged.kind, entries)
        cursor = int.from_bytes(entries[-1][:HASH_BYTES]) + 1
        entries += self._names.slice(stop, self.place_of(cursor))  # those with the same hash
        return cursor, by_name(self.paged.kind, entries)

    def place_of(self, cursor: int) -> int:
        """How many elements come before a cursor."""
        if cursor >> 8 * HASH_BYTES:
            return self._count
        return self._names.rank(cursor.to_bytes(HASH_BYTES))

    def changed(self) -> Paged:
        """The collection with all changes."""
        removed = self._stored.items() - self._values.items()
        added = self._values.items() - self._stored.items()
        kind, keys = self.paged.kind, self._keys
        old = [keys[name] + b"\0" + value for name, value in removed]
        new = [keys[name] + b"\0" + value for name, value in added]
        updates = [(self._names, old, new)]
        if kind == ZSET:
            old = [score + name for name, score in removed]
            new = [score + name for name, score in added]
            updates.append((self.paged.score_tree, old, new))
        sizes = [
            len(name) + (0 if kind == ZSET else len(value) - SERIAL_BYTES) for name, value in added
        ]
        largest = max([self.paged.largest, *sizes])
        return replace(
            self.paged,
            trees=tuple(each_of(Tree.update, updates)),
            largest=largest,
            serial=self._serial,
        )


def extended(paged: Paged, items: Any) -> Paged:
    """A collection with the elements of a plain list or dict, too."""
    if paged.kind == LIST:
        elements = PagedList(paged)
        elements[len(elements) :] = items
        return elements.changed()
    names = PagedDict(paged)
    names.update(dict.fromkeys(items) if paged.kind == SET else items)
    return names.changed()


def empty(kind: int) -> Paged:
    """A new collection without elements."""
    return Paged(kind=kind, trees=EMPTY_TREES[kind])


def plain_value(paged: Paged) -> bytes:
    """A whole list, hash, set or sorted set, packed as a small one is."""
    if paged.kind == LIST:
        return pack_collection(PagedList(paged)[:])
    items = PagedDict(paged).whole()
    return pack_collection(list(items) if paged.kind == SET else items)
