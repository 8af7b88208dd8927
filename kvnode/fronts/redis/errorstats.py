"""The errors of a node's Redis port, for `INFO errorstats`.

Promises: each row parses as those of Redis do, whatever a client calls itself. Never: shows an argument.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable

from kvnode.protocol.reports import UnsupportedView


class ErrorStats:
    """What the connections of one node share."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        """Error replies by their first word, which comes from a fixed list."""
        self.on_unsupported: Callable[[str, int], None] = lambda command, connection: None
        """Tells the node of such a command, with the number of its connection."""
        self.on_unserved: Callable[[int], None] = lambda connection: None
        """Tells of an error that another node might not give (`fronts/failover.py`)."""

    def rows(self, unsupported: Iterable[UnsupportedView]) -> dict[str, str]:
        """The section of INFO."""
        rows = {f"errorstat_{word}": f"count={n}" for word, n in sorted(self.counts.items())}
        for view in unsupported:
            name, client = (re.sub("[ ,=]", "_", text) for text in (view.command, view.client))
            rows[f"errorstat_UNSUPPORTED_{name}"] = f"count={view.count},client={client}"
        return rows
