"""What the memcached clients of one node have done, for `stats`.

Promises: every figure counts commands that were answered here since the boot or `stats reset`. Never:
tells of slabs as if there were any, or remembers more than `PREFIXES_MAX` prefixes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import OK
from kvnode.fronts.common.asking import Fan, Request, Run, Then
from kvnode.fronts.memcached.functions import EXISTS, NOT_FOUND, WITH_STORED

NAMES = (
    "cmd_get", "cmd_set", "cmd_touch", "get_hits", "get_misses", "delete_hits", "delete_misses",
    "incr_hits", "incr_misses", "decr_hits", "decr_misses", "cas_hits", "cas_misses", "cas_badval",
    "touch_hits", "touch_misses",
)  # fmt: skip
KINDS = {
    b"mc:get": "get",
    b"mc:gat": "touch",
    b"mc:touch": "touch",
    b"mc:delete": "delete",
    b"mc:incr": "incr",
    b"mc:decr": "decr",
    b"mc:cas": "cas",
    b"mc:refill": "cas",
    b"mc:lease": "touch",
    b"mc:invalidate": "delete",
}
"""Function -> the word under which it is counted. All others count as `set`."""


class Tally:
    """The figures that all memcached connections of a node share."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._detailed = False
        self._prefixes: dict[bytes, Counter[str]] = {}
        """What stands before the first colon of a key -> its figures, since `stats detail on`."""

    def count(self, request: Request, reply: Reply) -> None:
        """A command was answered. One that failed is neither a hit nor a miss."""
        match request:
            case Run() if not isinstance(reply, Problem):
                self._count(request, reply)
            case Fan(runs) if isinstance(reply, tuple):
                for run, own in zip(runs, reply, strict=True):
                    self._count(run, own)
            case Then(first):
                self.count(first, reply)

    @property
    def lookups(self) -> tuple[int, int]:
        """The hits and the misses of gets."""
        return self._counts["get_hits"], self._counts["get_misses"]

    def _count(self, run: Run, reply: Reply) -> None:
        kind = KINDS.get(run.args[0] if run.function == WITH_STORED else run.function, "set")
        if run.function == WITH_STORED and isinstance(reply, tuple):
            reply = reply[0]
        end = "misses" if reply in (None, NOT_FOUND) else "badval" if reply == EXISTS else "hits"
        names = ("cmd_set" if kind == "cas" else f"cmd_{kind}", f"{kind}_{end}")
        for name in names:
            self._counts[name] += 1
        if self._detailed and b":" in run.key:
            # A key in base64 may hold line ends, which must not get into a reply.
            prefix = b"_".join(run.key.partition(b":")[0].split())
            if prefix in self._prefixes or len(self._prefixes) < config.PREFIXES_MAX:
                self._prefixes.setdefault(prefix, Counter()).update(names)

    def stats(self, words: Sequence[bytes], of_node: Reply) -> Reply:
        """The reply to `stats` with these words. `of_node` is what the node tells of itself."""
        match words:
            case [] if isinstance(of_node, Pairs):
                return Pairs((*of_node.items, *((n.encode(), self._counts[n]) for n in NAMES)))
            case [] | [b"settings"]:
                return of_node
            case [b"reset"]:
                self._counts.clear()
                self._prefixes.clear()
                return Simple("RESET")
            case [b"detail", b"on" | b"off" as word]:
                self._detailed = word == b"on"
                return OK
            case [b"detail", b"dump"]:
                return b"".join(_line(*each) for each in self._prefixes.items()) + b"END"
            case [b"detail", *_]:
                return Problem("CLIENT_ERROR usage: stats detail on|off|dump")
            case [b"slabs" | b"items" | b"sizes" | b"cachedump", *_]:
                return Pairs(())  # these list slabs, and there are none
            case _:
                return Problem("ERROR")


def _line(prefix: bytes, counts: Counter[str]) -> bytes:
    gets, hits, sets, deletes = [
        counts[name] for name in ("cmd_get", "get_hits", "cmd_set", "cmd_delete")
    ]
    return b"PREFIX %b get %d hit %d set %d del %d\r\n" % (prefix, gets, hits, sets, deletes)
