"""The trace of an exchange: a few paths from the root down to keys that differed, for operators.

Promises: every hash and key in a trace was compared or sent in that exchange; its size is bounded,
however much differs. Never: influences the exchange.

The root may have `TRACE_PATHS` paths. A branch shares its paths among its first parts that differ:

    root (4) ─┬─ branch (2) ─┬─ leaf (1) ── keys
              │              └─ leaf (1) ── keys
              └─ branch (2) ──── leaf (2) ── keys
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvnode import config
from kvnode.core.values.hashtree import Span, leaf_of
from kvnode.protocol.reports import TracedBranch, TracedKey


class Tracer(Struct, gc=False):
    """Collects the trace of one exchange while it runs."""

    root: bytes = b""
    branches: list[TracedBranch] = []
    keys: list[TracedKey] = []
    ends: dict[Span, int] = {}
    """The spans in which the paths end so far, with the number of paths that each may have."""

    def begin(self, root: Span, known: bytes) -> None:
        """The exchange begins with this hash of the root."""
        self.root = known
        self.ends[root] = config.TRACE_PATHS

    def compared(self, span: Span, ours: Sequence[bytes], theirs: bytes) -> None:
        """The parts of a span were compared: our hash of each, and theirs one after the other."""
        paths = self.ends.pop(span, 0)
        if not paths:
            return
        self.branches.append(TracedBranch(span.start, span.size, b"".join(ours), theirs))
        differing = [
            part
            for i, (part, own) in enumerate(zip(span.parts(), ours, strict=True))
            if not theirs.startswith(own, i * len(own))
        ][:paths]
        for i, part in enumerate(differing):
            self.ends[part] = len(range(i, paths, len(differing)))

    def differed(self, key: bytes, way: str) -> None:
        """A key was `sent` or `received`, or is a `register` that differs."""
        if len(self.keys) >= config.TRACE_KEYS_MAX:
            return
        leaf = leaf_of(key)
        for start, size in self.ends:
            if start <= leaf < start + size:
                traced = TracedKey(key[: config.TRACE_KEY_BYTES], len(key), leaf, way)
                named = [one for one in self.keys if start <= one.leaf < start + size]
                if len(named) < config.TRACE_KEYS_A_PATH and traced not in named:
                    self.keys.append(traced)
