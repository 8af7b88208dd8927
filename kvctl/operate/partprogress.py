"""The progress within one large key, for whichever progress bar is open."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeAlias

PartObserver: TypeAlias = Callable[[int, int | None], None]
"""Takes the bytes that a pass over a key has handled, and their total if that is known."""
_observer: ContextVar[PartObserver | None] = ContextVar("part_observer", default=None)


@contextmanager
def observing_parts(observer: PartObserver) -> Iterator[None]:
    """Send this thread's reports to an observer."""
    token = _observer.set(observer)
    try:
        yield
    finally:
        _observer.reset(token)


def report_part(done: int, total: int | None) -> None:
    """Tell the observer, if there is one."""
    if observer := _observer.get():
        observer(done, total)
