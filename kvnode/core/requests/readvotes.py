"""The state of one batched read (`batchreads.py`): its keys, and the votes for each.

Promises: a key is agreed only if as many owners as its plan names have the same digest, and one of them has
given its record. Never: sends anything.

A key is known by its *place* in the batch. The keys of gets come first, then those of each list.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.core.requests.readplans import ReadPlan
from kvnode.core.state.ports import ListOutcome
from kvnode.core.state.routes import Routes
from kvnode.protocol.messages import Get, ReadBatchAnswer
from kvnode.protocol.types import Address, Millis, NodeId


class ListRead(Struct, gc=False, eq=False):
    """Registers that are to be read at one moment."""

    keys: list[bytes]
    done: Callable[[ListOutcome], object]
    began: Millis
    earlier: list[bytes] | None = None
    """In the second reading: the records of the first."""
    start: int = 0
    end: int = 0
    """The places of its keys, once its batch has left."""


class Question(Struct, gc=False):
    """What one message has asked of a peer."""

    peer: NodeId
    places: Sequence[int]
    """The keys to confirm, then those whose records are wanted, then the others. Each part ascends."""
    confirmed: int
    shown: int = 0
    """The lengths of the first two parts."""
    is_first_choice: bool = False
    """Whether the peer is the first that is asked for the record of a get."""
    late: bool = False
    """Whether it was unanswered when a hedge was due."""

    def fits(self, answer: ReadBatchAnswer) -> bool:
        """Whether an answer has a digest and a record for each foreign key that needs one."""
        foreign, fetched = len(self.places) - self.confirmed, answer.fetched
        if fetched is None:
            return not foreign
        return len(fetched.digests) == foreign and len(fetched.records) == self.shown

    def changed_places(self, answer: ReadBatchAnswer) -> Sequence[int]:
        """The places of the keys for which an answer does not rule out a recent change."""
        if answer.changed is None:
            return self.places
        return [self.places[index] for index in answer.changed if index < len(self.places)]


class BatchRead(Struct, gc=False, eq=False):
    """The reads of one turn that have one mode and one R."""

    mode: int
    r: int
    routes: Routes
    started: Millis
    gets: list[tuple[Address, Get]] = []
    lists: list[ListRead] = []
    """Those that are not complete yet."""
    room: int = config.READ_BATCH_KEYS_MAX
    """For gets."""
    keys: list[bytes] = []
    plans: Sequence[ReadPlan] = ()
    digests: list[Any] = []
    """That of the first copy of each key; None until an owner of a foreign key has answered."""
    records: list[bytes] = []
    missing: list[int] = []
    """The votes that each key still needs. A key is decided at 0, and later votes make this negative."""
    failed: set[int] = set()
    """The places of the keys that need a full read."""
    vacant: Sequence[int] = ()
    """The places of own registers without a value, whose keys may have mode `eventual` at a peer."""
    everyone: bool = False
    """Whether all owners must agree."""
    questions: dict[int, Question] = {}
    """Those that are not answered, by request id."""
    uncounted: list[tuple[Question, ReadBatchAnswer]] = []
    """Answers that wait for the others. Reads that end together come back together, in large batches."""
    by_key: bool = False
    """Whether each answer is counted as it comes, because a peer is late."""
    plain: bool = True
    """Whether no key is decided, and no peer has named one as differing."""
    hedged: bool = False
    changed: set[int] | None = None
    """The places of the keys that may have changed since the batch began. None if no owner is asked."""
    reserved: int = 0
    """The bytes that it holds of the pool `steps`."""

    def is_unanimous(self) -> bool:
        """Whether the `uncounted` answers agree on all foreign keys. If so, their records are in place."""
        digests, records = self.digests, self.records
        compared_places: list[int] = []
        compared: list[bytes] = []
        for question, answer in self.uncounted:
            if (fetched := answer.fetched) is not None:
                foreign = question.places[question.confirmed :]
                for index, record in enumerate(fetched.records):
                    place = foreign[index]
                    records[place] = record
                    digests[place] = fetched.digests[index]
                compared_places += foreign[question.shown :]
                compared += fetched.digests[question.shown :]
        return [digests[place] for place in compared_places] == compared

    def count(self, question: Question, answer: ReadBatchAnswer) -> list[int]:
        """Count a peer's votes. Returns the places of the keys that they decide."""
        places, missing = question.places, self.missing
        if answer.fetched is not None:
            foreign, digests, records = places[question.confirmed :], self.digests, self.records
            for place, digest in zip(foreign, answer.fetched.digests, strict=True):
                if digests[place] is None:
                    digests[place] = digest
                elif digests[place] != digest:
                    self.failed.add(place)
            for place, record in zip(foreign, answer.fetched.records, strict=False):
                records[place] = record
        for index in answer.differing:
            if index < len(places):
                self.failed.add(places[index])
            if index < question.confirmed + question.shown:
                # Otherwise the key waits for the owner that may have taken its get over.
                missing[places[index]] = min(missing[places[index]], 1)
        decided = []
        for place in places:
            missing[place] = left = missing[place] - 1
            if not left:
                decided.append(place)
        return decided

    def fail(self, places: Sequence[int]) -> list[int]:
        """Give up those of these keys that are undecided, and return them."""
        undecided = [place for place in places if self.missing[place] > 0]
        for place in undecided:
            self.missing[place] = 0
        self.failed.update(undecided)
        return undecided

    def is_unchanged(self, read: ListRead) -> bool:
        """Whether the owners have ruled out a change of a list's keys since the batch began."""
        if self.changed is None:
            return False
        return not self.changed or self.changed.isdisjoint(range(read.start, read.end))

    def agreed(self, read: ListRead) -> dict[bytes, bytes]:
        """The records of those keys of a complete list that need no full read."""
        places = range(read.start, read.end)
        return {self.keys[p]: self.records[p] for p in places if p not in self.failed}
