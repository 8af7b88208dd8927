"""Clients that the nodes keep refusing, for a cause that no retry ends. Pure.

Promises: a few mistakes at a terminal are no finding. Never: decides which causes those are:
`kvnode/protocol/clientfailures.py` does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kvctl.output import show, tally
from kvnode.config import HISTORY_STEPS_S, REFUSAL_SAMPLES
from kvnode.protocol.clientfailures import CONNECTIONS_REFUSED
from kvnode.protocol.failures import CAUSES
from kvnode.protocol.reports import ClientRefusals, NodeReport

REFUSED_MIN = 8
CLIENTS_NAMED = 3
WINDOW_S = REFUSAL_SAMPLES * HISTORY_STEPS_S[0]


def refused_clients(reports: Iterable[NodeReport]) -> list[ClientRefusals]:
    """The clients with most refusals on all nodes together."""
    counts: Counter[tuple[str, str]] = Counter()
    for report in reports:
        counts.update({(each.client, each.cause): each.count for each in report.refusals.clients})
    return [
        ClientRefusals(client, cause, count)
        for (client, cause), count in counts.most_common(CLIENTS_NAMED)
        if count >= REFUSED_MIN
    ]


def refused_share(reports: Iterable[NodeReport]) -> float:
    """The share of all recent requests that were refused; 0 if those were only a few."""
    recent = [report.refusals for report in reports]
    refused = sum(each.refused for each in recent)
    return refused / sum(each.requests for each in recent) if refused >= REFUSED_MIN else 0


def refusals_text(refusals: ClientRefusals) -> str:
    """Who was refused, and why."""
    client = show(refusals.client)
    if refusals.cause == CONNECTIONS_REFUSED:
        connections = tally(refusals.count, "connection")
        return f"{connections} were refused in {WINDOW_S} s; the client {client} holds the most"
    requests = tally(refusals.count, "request")
    return f"{requests} of the client {client} were refused in {WINDOW_S} s: {show(refusals.cause)}"


def advice_for(cause: str) -> str:
    """The declared next step for a cause; empty if it depends on the request."""
    hint = CAUSES[cause].hint if cause in CAUSES else ""
    return "" if "{" in hint else hint
