"""One message for each peer, from the requests that a turn has for different sets of owners.

Promises: each request gets the answer that it would have got alone. A request is never divided between two
messages. Never: counts a vote, or sends anything.

Batches of puts count their votes for a set of owners. A large cluster has many such sets,
and a message costs as much as several keys in it. So the requests for one peer are joined end to end:

    request 7: a b     request 8: c d     ─►    message 9: a b c d
    answer 7: none     answer 8: place 1  ◄─    answer 9: place 3
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvnode import config
from kvnode.core.state.deadlines import Deadlines
from kvnode.core.state.questions import Asker
from kvnode.protocol.messages import BatchAnswer, WriteBatch
from kvnode.protocol.types import Millis, NodeId


class Combiner:
    """The combined messages of one mechanism that are not answered yet."""

    def __init__(self, rids: Asker) -> None:
        self._rids = rids
        self._parts: dict[int, tuple[NodeId, list[tuple[int, int]]]] = {}
        """Id of a message -> its peer, and id and number of keys of each request in it.
        Invariant: each has a deadline."""
        self._deadlines = Deadlines()

    def writes(
        self, peer: NodeId, requests: list[WriteBatch], until: Millis
    ) -> Iterator[WriteBatch]:
        """The messages for batches of puts that have one deadline. Answers count until that time."""
        for parts in _groups(requests, config.BATCH_KEYS_MAX):
            whole = parts[0]
            if len(parts) > 1:
                rid = self._remember(peer, parts, until)
                whole = WriteBatch(rid, max([part.epoch for part in parts]), whole.deadline, [], [])
                for part in parts:
                    whole.follow.extend([len(whole.keys) + place for place in part.follow])
                    whole.keys.extend(part.keys)
                    whole.records.extend(part.records)
                    whole.epochs.extend(part.epochs)
            yield whole

    def _remember(self, peer: NodeId, parts: Sequence[WriteBatch], until: Millis) -> int:
        rid = self._rids.next()
        self._parts[rid] = peer, [(part.rid, len(part.keys)) for part in parts]
        self._deadlines.add(rid, until)
        return rid

    def write_answers(self, peer: NodeId, answer: BatchAnswer) -> list[BatchAnswer]:
        """The answer to each batch of puts in a message."""
        if answer.rid not in self._parts:
            return [answer]
        reasons = dict(zip(answer.skipped, answer.reasons, strict=False))
        answers = []
        for rid, span in self._take(peer, answer.rid):
            beyond = answer.beyond and {
                place - span.start: told for place, told in answer.beyond.items() if place in span
            }
            part = BatchAnswer(rid, len(span), _within(span, answer.skipped), [], beyond or None)
            for place in part.skipped:
                part.reasons.append(reasons.get(span[place], ""))
            answers.append(part)
        return answers

    def _take(self, peer: NodeId, rid: int) -> Iterator[tuple[int, range]]:
        """The id of each request in a message to this peer, and the places of its keys."""
        asked, parts = self._parts[rid]
        if asked == peer:
            del self._parts[rid]
            start = 0
            for part, count in parts:
                yield part, range(start, start + count)
                start += count

    def on_tick(self, now: Millis) -> None:
        """Forget the messages whose answers would come too late."""
        for rid in self._deadlines.due(now):
            self._parts.pop(rid, None)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self._parts:
            assert not self._deadlines.lacking(self._parts), "a message is remembered for ever"


def _groups(requests: list[WriteBatch], keys_max: int) -> list[list[WriteBatch]]:
    """Requests in their order, in groups that fit one message."""
    groups: list[list[WriteBatch]] = []
    room = 0
    for request in requests:
        if len(request.keys) > room:
            groups.append([])
            room = keys_max
        groups[-1].append(request)
        room -= len(request.keys)
    return groups


def _within(span: range, places: list[int]) -> list[int]:
    """The places in a span, counted from its start."""
    return [place - span.start for place in places if place in span] if places else []
