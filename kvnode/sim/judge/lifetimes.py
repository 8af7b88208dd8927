"""The checker of one list, stream or string that is deleted as a whole again and again.

Promises: it tells a deletion from a loss by their times. Never: blames a command of unknown outcome,
which may take effect at any later time.

    no_lost_element   an element is there until it is popped, or a deletion may have come after it
    deleted_whole     a deletion takes all elements, and a pop the oldest: no older one outlives a newer one
    nothing_revived   no element is seen after a sure deletion, unless a merge has brought it back
    delivered_once    no element is popped, delivered as new or shown more often than it was added
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec import Struct

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.search import FOREVER


class KeyRequest(Struct, kw_only=True, eq=False):
    """A request, as its client saw it. It takes effect between its two times."""

    invoked: int
    ended: int = FOREVER
    fate: Fate = Fate.UNKNOWN
    elements: Sequence[bytes] = ()
    is_merge: bool = False
    is_flush: bool = False

    def end(self, fate: Fate, at: int) -> None:
        """Note its reply."""
        self.fate = fate
        if fate is not Fate.UNKNOWN:
            self.ended = at

    def may_fall_between(self, since: int, until: int) -> bool:
        """Whether it may have taken effect between these times."""
        return self.fate is not Fate.FAILED and self.invoked <= until and since <= self.ended


class KeyHistory(Struct, kw_only=True):
    """All that was done to the key."""

    takes_remove: bool
    """True for the pops of a list, which take one element each; False for deliveries to a group."""
    adds: list[KeyRequest] = []
    takes: list[KeyRequest] = []
    deletions: list[KeyRequest] = []
    """A time to live counts as one that lasts from its command until all clocks have passed it."""
    reads: list[KeyRequest] = []

    def problems(self) -> Iterator[tuple[str, str]]:
        """The broken claims, and how."""
        for read in self.reads:
            if read.fate is Fate.OK:
                yield from self._losses(read)
                yield from self._gaps(read)
        for observer in (*self.reads, *self.takes):
            for element in observer.elements:
                yield from self._surplus(element, observer)

    def _losses(self, read: KeyRequest) -> Iterator[tuple[str, str]]:
        missing = {
            element
            for add in self.adds
            if add.fate is Fate.OK and add.ended < read.invoked
            if not any(each.may_fall_between(add.invoked, read.ended) for each in self.deletions)
            for element in add.elements
        }.difference(read.elements)
        pops = [take for take in self.takes if self.takes_remove and take.invoked <= read.ended]
        missing.difference_update(*(pop.elements for pop in pops))
        if len(missing) > sum(pop.fate is Fate.UNKNOWN for pop in pops):
            yield "no_lost_element", f"{sorted(missing)} are missing in {read}"

    def _gaps(self, read: KeyRequest) -> Iterator[tuple[str, str]]:
        """A merge brings back an earlier state, so its elements say nothing of later ones."""
        merged = {element for add in self.adds if add.is_merge for element in add.elements}
        pushes = [add for add in self.adds if not add.is_merge]
        for push in pushes:
            shown = [e for e in read.elements if e in push.elements]
            if not shown:
                continue
            if shown != list(push.elements[-len(shown) :]):
                yield "deleted_whole", f"{shown} are left of {push}"
            if not merged.isdisjoint(shown):
                continue
            for newer in pushes:
                is_due = newer.fate is Fate.OK and newer.ended < read.invoked
                if is_due and push.ended < newer.invoked and newer.elements[0] not in read.elements:
                    yield "deleted_whole", f"{shown} have outlived {newer} in {read}"

    def _surplus(self, element: bytes, observer: KeyRequest) -> Iterator[tuple[str, str]]:
        adds = [
            add
            for add in self.adds
            if element in add.elements and add.may_fall_between(0, observer.ended)
        ]
        earlier = [take for take in self.takes if take.ended < observer.invoked]
        if observer in self.takes:
            earlier = [t for t in self.takes if t.ended <= observer.ended and t is not observer]
        elif not self.takes_remove:
            earlier = []
        times = Counter(e for each in (*earlier, observer) for e in each.elements)[element]
        if times > len(adds):
            yield "delivered_once", f"{element!r} has come {times} times by {observer}, from {adds}"
        elif all(self._is_deleted_between(add.ended, observer.invoked) for add in adds):
            yield "nothing_revived", f"{element!r} was deleted before {observer}"

    def _is_deleted_between(self, since: int, until: int) -> bool:
        return any(
            each.fate is Fate.OK and since < each.invoked and each.ended < until
            for each in self.deletions
            if not (each.is_flush and self._is_written_during(each))
        )

    def _is_written_during(self, flush: KeyRequest) -> bool:
        """Such a key may remain (docs/redis-commands.md, `FLUSHDB`)."""
        writes = (each for each in (*self.adds, *self.takes, *self.deletions) if each is not flush)
        return any(write.may_fall_between(flush.invoked, flush.ended) for write in writes)
