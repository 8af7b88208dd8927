"""What transactions of this node have last seen in keys that it does not own.

Promises: it is bounded, and empty soon after the last transaction. Never: is more than a guess, which saves
the next transaction on those keys a read.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Mapping

from kvnode import config
from kvnode.core.functions import Content
from kvnode.core.state.local import Local
from kvnode.protocol.redis.kinds import PAGE
from kvnode.protocol.types import Millis


class RemoteGuesses:
    """Those of one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._contents: OrderedDict[bytes, tuple[Millis, Content]] = OrderedDict()
        """Key -> when its guess is dropped, and the guess. The oldest first."""

    def get(self, key: bytes) -> Content | None:
        """The guess for a key, if there is one."""
        if key not in self._contents:
            return None
        content = self._contents[key][1]
        return None if 0 < content.expires_at <= self._local.cluster_wall else content

    def note(self, contents: Mapping[bytes, Content]) -> None:
        """Keys were read or written."""
        until = self._local.now + config.GUESS_MS
        for key, content in contents.items():
            self._contents.pop(key, None)
            if content.kind != PAGE and len(content.value or b"") <= config.GUESS_BYTES_MAX:
                self._contents[key] = until, content._replace(cas=0) if content.cas < 0 else content
        self.expire()

    def forget(self, keys: Iterable[bytes]) -> None:
        """Others have written these keys."""
        for key in keys:
            self._contents.pop(key, None)

    def expire(self) -> None:
        """Drop the guesses that are too old, or too many."""
        contents, now = self._contents, self._local.now
        while contents and (
            len(contents) > config.GUESSES_MAX or next(iter(contents.values()))[0] <= now
        ):
            contents.popitem(last=False)
