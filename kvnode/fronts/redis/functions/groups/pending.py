"""The commands on pending entries: XACK, XPENDING, XCLAIM and XAUTOCLAIM.

Promises: each answers as Redis 7.2 does. Never: drops a pending entry, unless it is acknowledged or
a claim finds that the stream has it no more.
"""

from __future__ import annotations

from msgspec import Struct

from kvnode import config
from kvnode.core.functions.content import (
    NO_ARRAY,
    SYNTAX,
    Content,
    Outcome,
    Problem,
    Refused,
    Reply,
)
from kvnode.core.functions.integers import INT_MAX, integer
from kvnode.core.functions.paged.groups import GroupView
from kvnode.fronts.redis.functions.groups.shared import (
    Args,
    consumers_with_ranks,
    entries_with,
    group_in,
    note_consumer,
    outcome_of,
    shown_id,
    since,
)
from kvnode.fronts.redis.functions.streams import range_bound, shown_entry, stored_id, stream_in
from kvnode.protocol.redis.streams import NO_ID, STREAM_ID_BYTES, PendingEntry

BAD_COUNT = Problem("ERR COUNT must be > 0")
AUTOCLAIM_COUNT, AUTOCLAIM_LOOKS = 100, 10
"""How many entries XAUTOCLAIM claims by default, and how many it examines for each."""


def _edge(text: bytes, *, upper: bool) -> bytes:
    return range_bound(text, upper=upper).to_bytes(STREAM_ID_BYTES)


def xack(content: Content, args: Args, now: int) -> Outcome:
    """XACK: how many of the entries were pending."""
    view = GroupView(stream_in(content), args[1])
    if view.state() is None:
        return Outcome(0)
    return outcome_of(view.remove_pending(map(stored_id, args[2:])), view, content)


def xpending(content: Content, args: Args, now: int) -> Outcome:
    """XPENDING key group [[IDLE ms] first last count [consumer]]."""
    words, least_idle = args[2:], 0
    if not words:
        return Outcome(_summary(group_in(content, args)[0]))
    if 3 <= len(words) <= 6 and words[0].upper() == b"IDLE":
        least_idle = integer(words[1])
        words = words[2:]
    if len(words) < 3 or len(args) > 8:
        raise Refused(SYNTAX)
    count = max(integer(words[2]), 0)
    first, last = _edge(words[0], upper=False), _edge(words[1], upper=True)
    consumer = words[3] if words[3:] else None
    view, _ = group_in(content, args)
    ranks, step = view.pending_ranks(consumer, first, last), count
    rows: list[Reply] = []
    while ranks and len(rows) < count:
        rows += [
            (shown_id(each.id), each.consumer, idle, each.deliveries)
            for each in view.pending_at(ranks[:step], consumer)
            if (idle := since(each.delivered_at, now)) >= least_idle
        ]
        ranks = ranks[step:]
        step = min(step * 8, config.ELEMENTS_AT_ONCE_MAX)  # each step may cost an evaluation
    return Outcome(tuple(rows[:count]))


def _summary(view: GroupView) -> Reply:
    ranks = view.pending_ranks()
    if not ranks:
        return 0, None, None, NO_ARRAY
    (first,), (last,) = view.pending_at(ranks[:1]), view.pending_at(ranks[-1:])
    counts = [(each.name, b"%d" % len(own)) for each, own in consumers_with_ranks(view) if own]
    return len(ranks), shown_id(first.id), shown_id(last.id), tuple(counts)


class EntryClaim(Struct, kw_only=True):
    """One XCLAIM or XAUTOCLAIM."""

    consumer: bytes
    least_idle: int
    now: int
    delivered_at: int = -1
    deliveries: int = -1
    """Both are negative unless the client sets them."""
    only_ids: bool = False
    forces: bool = False
    last_id: bytes = NO_ID
    claimed: list[PendingEntry] = []
    deleted: list[bytes] = []
    """The ids that the stream has no more."""

    def read_options(self, words: Args) -> None:
        """Take the options of XCLAIM."""
        rest = iter(words)
        for word in rest:
            option = word.upper().decode("latin-1")
            takes_value = option in ("IDLE", "TIME", "RETRYCOUNT", "LASTID")
            if option == "FORCE":
                self.forces = True
            elif option == "JUSTID":
                self.only_ids = True
            elif takes_value and (value := next(rest, None)) is not None:
                self._take_option(option, value)
            else:
                raise Refused(Problem(f"ERR Unrecognized XCLAIM option '{word.decode('latin-1')}'"))

    def _take_option(self, option: str, value: bytes) -> None:
        if option == "LASTID":
            self.last_id = stored_id(value)
            return
        number = integer(value, Problem(f"ERR Invalid {option} option argument for XCLAIM"))
        if option == "RETRYCOUNT":
            self.deliveries = number
        else:
            self.delivered_at = self.now - number if option == "IDLE" else number

    def is_due(self, entry: PendingEntry) -> bool:
        """Whether an entry has been idle for long enough."""
        return since(entry.delivered_at, self.now) >= self.least_idle

    def take(self, entry_id: bytes, deliveries: int) -> PendingEntry:
        """Give the consumer an entry that was delivered so often."""
        if self.deliveries >= 0:
            deliveries = self.deliveries
        elif not self.only_ids:
            deliveries = min(deliveries + 1, INT_MAX)
        time = self.delivered_at if 0 <= self.delivered_at <= self.now else self.now
        self.claimed.append(PendingEntry(entry_id, self.consumer, time, deliveries))
        return self.claimed[-1]

    def finish(self, view: GroupView, entries: dict[bytes, bytes]) -> Reply:
        """Change the group. Returns what was claimed."""
        note_consumer(view, self.consumer, self.now, active=bool(self.claimed))
        view.remove_pending(self.deleted)
        view.put_pending(self.claimed)
        if self.only_ids:
            return tuple(shown_id(each.id) for each in self.claimed)
        return tuple(shown_entry(entries[each.id]) for each in self.claimed)


def _claim_in(command: str, args: Args, now: int) -> EntryClaim:
    least_idle = integer(args[3], Problem(f"ERR Invalid min-idle-time argument for {command}"))
    return EntryClaim(consumer=args[2], least_idle=least_idle, now=now)


def _leading_ids(words: Args) -> list[bytes]:
    ids = []
    for word in words:
        try:
            ids.append(stored_id(word))
        except Refused:
            break
    return ids


def xclaim(content: Content, args: Args, now: int) -> Outcome:
    """XCLAIM key group consumer idle id ... [option ...]."""
    view, group = group_in(content, args)
    claim = _claim_in("XCLAIM", args, now)
    ids = _leading_ids(args[4:])
    claim.read_options(args[4 + len(ids) :])
    if claim.last_id > group.last_id:
        view.set_state(claim.last_id, group.entries_read)
    entries = entries_with(view.stream, ids)
    pending = {each.id: each for each in view.pending_with(ids)}
    for entry_id in ids:
        old = pending.get(entry_id)
        if entry_id not in entries:
            claim.deleted.append(entry_id)
        elif old is None and claim.forces:
            pending[entry_id] = claim.take(entry_id, 1)
        elif old is not None and claim.is_due(old):
            pending[entry_id] = claim.take(entry_id, old.deliveries)
    return outcome_of(claim.finish(view, entries), view, content)


def xautoclaim(content: Content, args: Args, now: int) -> Outcome:
    """XAUTOCLAIM key group consumer idle first [COUNT n] [JUSTID]."""
    claim = _claim_in("XAUTOCLAIM", args, now)
    first, count = _edge(args[4], upper=False), AUTOCLAIM_COUNT
    rest = iter(args[5:])
    for word in rest:
        if word.upper() == b"JUSTID":
            claim.only_ids = True
        elif word.upper() != b"COUNT" or (value := next(rest, None)) is None:
            raise Refused(SYNTAX)
        elif not 1 <= (count := integer(value, BAD_COUNT)) <= INT_MAX // STREAM_ID_BYTES:
            raise Refused(BAD_COUNT)
    view, _ = group_in(content, args)
    ranks = view.pending_ranks(first=first)
    looks = min(count * AUTOCLAIM_LOOKS, config.DELIVERY_ENTRIES_MAX)
    examined = _to_examine(view, view.pending_at(ranks[:looks]), claim, count)
    entries = entries_with(view.stream, [each.id for each in examined])
    for each in examined:
        if len(claim.claimed) + len(claim.deleted) == count:
            break
        ranks = ranks[1:]
        if each.id not in entries:
            claim.deleted.append(each.id)
        elif claim.is_due(each):
            claim.take(each.id, each.deliveries)
    cursor = view.pending_at(ranks[:1])[0].id if ranks else NO_ID
    reply = shown_id(cursor), claim.finish(view, entries), tuple(map(shown_id, claim.deleted))
    return outcome_of(reply, view, content)


def _to_examine(
    view: GroupView, pending: list[PendingEntry], claim: EntryClaim, count: int
) -> list[PendingEntry]:
    """The first of these entries: no more than the claim may need, and than fit one delivery."""
    due = [place for place, each in enumerate(pending) if claim.is_due(each)]
    if len(due) >= count:
        pending = pending[: due[count - 1] + 1]
    tree = view.stream.trees[0]
    if tree.size <= config.DELIVERY_BYTES_MAX:
        return pending
    while len(pending) > 1:
        if tree.size_at([each.id for each in pending]) <= config.DELIVERY_BYTES_MAX:
            break
        pending = pending[: len(pending) // 2]
    return pending
