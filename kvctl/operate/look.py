"""A look at the whole cluster: every address is asked, and not only the side of one node.

Promises: a member that answers here is in the report, even if other members cannot reach it. A look
takes at most a second and a half, unless the first node stalls.
Never: takes the opinion of one node for that of the cluster.

    one node gathers the reports of all that it reaches ─► the others are asked directly ─► one report
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.client.blocking import Client
from kvctl.client.errors import Indeterminate
from kvctl.facts.health import joined, silent
from kvnode.protocol.requests import ClusterReport, Status

GATHER_S = 0.4
"""How long the first node waits for the reports of the others. Who is slower is asked directly."""
DIRECT_S = 1.0
"""How long a node may take that is asked directly."""
NEARBY_MS = 50
"""How long that node waits for others: those that matter are asked here anyway."""


def look(client: Client, *, roots: bool = False) -> ClusterReport:
    """Ask every member for its report. Raises `KvError` if no node answers."""
    try:
        gathered = client.admin.status(GATHER_S, roots=roots)
    except Indeterminate:  # The node that was to gather them has stalled.
        if reports := _ask_directly(client, None, roots=roots):
            return joined(reports)
        raise
    quiet = silent(gathered)
    if not quiet:
        return gathered
    return joined([gathered, *_ask_directly(client, quiet, roots=roots)])


def _ask_directly(
    client: Client, nodes: Sequence[str] | None, *, roots: bool
) -> list[ClusterReport]:
    answers = client.admin.ask_each(lambda rid, _: Status(rid, NEARBY_MS, roots), nodes, DIRECT_S)
    return [answer for answer in answers.values() if isinstance(answer, ClusterReport)]
