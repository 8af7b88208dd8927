"""The stream commands of Redis on one key. `groups/` has those on consumer groups.

Promises: each answers as Redis 7.2 does; only XSETID lowers the last id. A stream without entries
still exists. Never: keeps more than it is asked to: `~` trims as exactly as its LIMIT allows.

An id is one number here: the milliseconds above 64 bits, and the sequence below.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from kvnode.core.functions.content import (
    NEEDS_PAGES,
    NO_ARRAY,
    OK,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    Reply,
    wrong_number,
)
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.entries import Paged, paged_in
from kvnode.core.functions.paged.streamparts import with_entries
from kvnode.core.functions.paged.tree import each_of
from kvnode.core.functions.paged.views import empty
from kvnode.fronts.redis.functions.moves import NO_KEY
from kvnode.protocol.redis.kinds import HEAD, STREAM, STREAM_ID_BYTES
from kvnode.protocol.redis.pages import unpack_leaf
from kvnode.protocol.redis.streams import NO_ID

READ_AFTER = b"kv:xread"
PART_MAX, ID_MAX = (1 << 64) - 1, (1 << 128) - 1
_ID = re.compile(rb"\s*\+?([0-9]+)(?:-\s*\+?([0-9]+))?")

BAD_ID = Problem("ERR Invalid stream ID specified as stream command argument")
ZERO_ID = Problem("ERR The ID specified in XADD must be greater than 0-0")
OLD_ID = Problem("ERR The ID specified in XADD is equal or smaller than the target stream top item")
NO_MORE_IDS = Problem("ERR The stream has exhausted the last possible ID, unable to add more items")
TWO_BOUNDS = Problem(
    "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
)
LIMIT_ALONE = Problem(
    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
)
LIMIT_EXACT = Problem("ERR syntax error, LIMIT cannot be used without the special ~ option")
NO_BOUND = Problem("ERR syntax error, XTRIM must be called with a trimming strategy")


def parse_id(text: bytes, sequence: int = 0) -> int:
    """An id, which gets this sequence if it has only milliseconds. Raises `Refused`."""
    found = _ID.fullmatch(text) if len(text) < 128 else None
    if found is None:
        raise Refused(BAD_ID)
    millis, sequence = int(found[1]), int(found[2] or sequence)
    if max(millis, sequence) > PART_MAX:
        raise Refused(BAD_ID)
    return millis << 64 | sequence


def stored_id(text: bytes) -> bytes:
    """The same as it is stored. Raises `Refused`."""
    return parse_id(text).to_bytes(STREAM_ID_BYTES)


def id_text(entry_id: int) -> bytes:
    """An id as clients see it."""
    return b"%d-%d" % divmod(entry_id, 1 << 64)


def stream_in(content: Content) -> Paged:
    """The stream in a key; an empty one if there is no value."""
    if content.value is None:
        return empty(STREAM)
    paged = paged_in(content)
    if paged is None or paged.kind != STREAM:
        raise Refused(NEEDS_PAGES if content.kind == HEAD | STREAM else WRONG_TYPE)
    return paged


def rank_of(stream: Paged, entry_id: int) -> int:
    """How many entries have a lower id."""
    tree = stream.trees[0]
    if entry_id > int.from_bytes(stream.last_id):
        return len(tree)
    return tree.rank(entry_id.to_bytes(STREAM_ID_BYTES)) if entry_id else 0


def entries_at(stream: Paged, ranks: range) -> tuple[Reply, ...]:
    """Those at consecutive ranks, which may run backwards, as a reply."""
    if not ranks:
        return ()
    low, high = sorted((ranks[0], ranks[-1]))
    return tuple(map(shown_entry, stream.trees[0].slice(low, high + 1)[:: ranks.step]))


def shown_entry(entry: bytes) -> Reply:
    """A stored entry as a reply."""
    fields = tuple(unpack_leaf(entry[STREAM_ID_BYTES:]))
    return id_text(int.from_bytes(entry[:STREAM_ID_BYTES])), fields


def _without(stream: Paged, start: int, stop: int) -> Paged:
    trees = stream.trees[0].delete(start, stop), *stream.trees[1:]
    return replace(stream, trees=trees, removed=stream.removed + stop - start)


# ---- reading -----------------------------------------------------------------------------------


def xlen(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """XLEN."""
    return Outcome(len(stream_in(content).trees[0]))


def range_bound(text: bytes, *, upper: bool) -> int:
    """The first or the last id of a range."""
    if text in (b"-", b"+"):
        return 0 if text == b"-" else ID_MAX
    entry_id = parse_id(text.removeprefix(b"("), PART_MAX if upper else 0)
    if text.startswith(b"("):
        entry_id += -1 if upper else 1
    if not 0 <= entry_id <= ID_MAX:
        raise Refused(Problem(f"ERR invalid {'end' if upper else 'start'} ID for the interval"))
    return entry_id


def _range(step: int) -> Function:
    def xrange(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        low, high = args[:2][::step]
        first, last, count = range_bound(low, upper=False), range_bound(high, upper=True), None
        rest = iter(args[2:])
        for word in rest:
            value = next(rest, None)
            if value is None or word.upper() != b"COUNT":
                raise Refused(SYNTAX)
            count = max(integer(value), 0)
        stream = stream_in(content)
        if count == 0 and content.value is not None:
            return Outcome(NO_ARRAY)
        ranks = range(*each_of(rank_of, [(stream, first), (stream, last + 1)]))
        return Outcome(entries_at(stream, ranks[::step][:count]))

    return xrange


def read_after(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:xread`: takes an id or `$`, and a count or 0. Gives that id, and the entries after it."""
    stream = stream_in(content)
    after = int.from_bytes(stream.last_id) if args[0] == b"$" else parse_id(args[0])
    ranks = range(rank_of(stream, after + 1), len(stream.trees[0]))
    return Outcome((id_text(after), entries_at(stream, ranks[: integer(args[1]) or None])))


# ---- writing -----------------------------------------------------------------------------------


class TrimOptions(Struct):
    """The options of XADD and XTRIM."""

    max_length: int | None = None
    min_id: int | None = None
    roughly: bool = False
    limit: int | None = None
    creates: bool = True

    @property
    def trims(self) -> bool:
        """Whether there is a MAXLEN or a MINID."""
        return self.max_length is not None or self.min_id is not None

    def read(self, args: Sequence[bytes], *, adding: bool) -> Sequence[bytes]:
        """Take the options at the start of some arguments, and return the rest."""
        at = 0
        while at < len(args):
            word, more = args[at].upper(), len(args) - at - 1
            if word in (b"MAXLEN", b"MINID") and more:
                if self.trims:
                    raise Refused(TWO_BOUNDS)
                if more > 1 and args[at + 1] in (b"~", b"="):
                    at += 1
                    self.roughly = args[at] == b"~"
                at += 1
                if word == b"MINID":
                    self.min_id = parse_id(args[at])
                else:
                    self.max_length = _not_negative(args[at], "MAXLEN")
            elif word == b"LIMIT" and more:
                at += 1
                self.limit = _not_negative(args[at], "LIMIT")
            elif word == b"NOMKSTREAM" and adding:
                self.creates = False
            else:
                break
            at += 1
        return args[at:]

    def check(self, *, adding: bool) -> None:
        """Raises `Refused` if they do not go together."""
        if self.limit and not self.trims:
            raise Refused(LIMIT_ALONE)
        if not (adding or self.trims):
            raise Refused(NO_BOUND)
        if self.limit is not None and not self.roughly:
            raise Refused(LIMIT_EXACT)

    def excess(self, stream: Paged) -> int:
        """How many of the oldest entries are to go."""
        if self.max_length is not None:
            count = max(len(stream.trees[0]) - self.max_length, 0)
        else:
            count = rank_of(stream, self.min_id or 0)
        return min(count, self.limit or count)


def _not_negative(text: bytes, option: str) -> int:
    number = integer(text)
    if number < 0:
        raise Refused(Problem(f"ERR The {option} argument must be >= 0."))
    return number


def _allowed_ids(text: bytes, now: int) -> range:
    """The ids among which XADD takes the first that is new."""
    if text == b"*":
        return range(now << 64, ID_MAX + 1)
    if text.endswith(b"-*"):
        first = parse_id(text[:-1] + b"0")
        return range(first, first + PART_MAX + 1)
    first = parse_id(text)
    return range(first, first + 1)


def xadd(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """XADD: the id of the new entry."""
    options = TrimOptions()
    wanted, *fields = options.read(args, adding=True) or (b"*",)
    allowed = _allowed_ids(wanted, now)
    options.check(adding=True)
    if not fields or len(fields) % 2:
        raise Refused(wrong_number("xadd"))
    if allowed.stop == 1:
        raise Refused(ZERO_ID)
    stream = stream_in(content)
    if content.value is None and not options.creates:
        return Outcome(None)
    entry_id = max(allowed.start, int.from_bytes(stream.last_id) + 1)
    if entry_id not in allowed:
        raise Refused(NO_MORE_IDS if entry_id > ID_MAX else OLD_ID)
    packed = entry_id.to_bytes(STREAM_ID_BYTES)
    stream = replace(with_entries(stream, {packed: fields}), last_id=packed)
    return Outcome(id_text(entry_id), _without(stream, 0, options.excess(stream)).within(content))


def xtrim(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """XTRIM: how many entries were removed."""
    options = TrimOptions()
    if options.read(args, adding=False):
        raise Refused(SYNTAX)
    options.check(adding=False)
    stream = stream_in(content)
    count = options.excess(stream)
    return Outcome(count, _without(stream, 0, count).within(content) if count else None)


def xdel(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """XDEL: how many of the entries were there."""
    stream = stream_in(content)
    if content.value is None:
        return Outcome(0)
    ids = sorted(set(map(parse_id, args)), reverse=True)
    ranks = each_of(rank_of, [(stream, bound) for each in ids for bound in (each, each + 1)])
    spans = zip(ids, ranks[::2], ranks[1::2], strict=True)
    found = {entry_id: start for entry_id, start, stop in spans if start < stop}
    for rank in found.values():
        stream = _without(stream, rank, rank + 1)
    highest = max(found, default=0).to_bytes(STREAM_ID_BYTES)
    stream = replace(stream, max_deleted_id=max(stream.max_deleted_id, highest))
    return Outcome(len(found), stream.within(content) if found else None)


def _too_small(what: str, than: str) -> Refused:
    return Refused(Problem(f"ERR The {what} specified in XSETID is smaller than {than}"))


def xsetid(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """XSETID key id [ENTRIESADDED n] [MAXDELETEDID id]."""
    last_id, added, deleted = stored_id(args[0]), None, NO_ID
    rest = iter(args[1:])
    for word in rest:
        match word.upper(), next(rest, None):
            case b"ENTRIESADDED", bytes(value):
                if (added := integer(value)) < 0:
                    raise Refused(Problem("ERR entries_added must be positive"))
            case b"MAXDELETEDID", bytes(value):
                if (deleted := stored_id(value)) > last_id:
                    raise _too_small("ID", "the provided max_deleted_entry_id")
            case _:
                raise Refused(SYNTAX)
    if content.value is None:
        raise Refused(NO_KEY)
    stream = stream_in(content)
    length = len(stream.trees[0])
    if last_id < stream.max_deleted_id:
        raise _too_small("ID", "current max_deleted_entry_id")
    if rank_of(stream, int.from_bytes(last_id) + 1) < length:
        raise _too_small("ID", "the target stream top item")
    if added is not None:
        if added < length:
            raise _too_small("entries_added", "the target stream length")
        stream = replace(stream, removed=added - length)
    if deleted != NO_ID:
        stream = replace(stream, max_deleted_id=deleted)
    return Outcome(OK, replace(stream, last_id=last_id).within(content))


xrange = _range(1)
xrevrange = _range(-1)
