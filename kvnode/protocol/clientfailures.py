"""Which error replies are failures, and which of those no retry ends. Pure.

Promises: the console, `check` and `diagnose` all ask here. A native reply is judged by the `level` of its cause,
and that of a protocol port by its first word. Never: counts a lost race.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

from kvnode import config
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.failures import CAUSES
from kvnode.protocol.measurements import ClientFigures, NodeSample
from kvnode.protocol.reports import ClientRefusals, RecentRefusals

ROUTINE_REPLIES = frozenset(
    {"MOVED", "ASK", "NOSCRIPT", "BUSYGROUP", "ConditionalCheckFailedException"}
)
"""Those that a correct client expects."""
LASTING_REPLIES = frozenset(
    {"ERR", "WRONGTYPE", "NOAUTH", "NOPERM", "WRONGPASS", "CROSSSLOT", "NOGROUP", "EXECABORT"}
    | {"ERROR", "CLIENT_ERROR", "ValidationException", "SerializationException"}
    | {"ResourceNotFoundException", "AccessDeniedException", "RequestEntityTooLarge"}
)
"""Those that a healthy cluster gives as well, however often it is asked."""
CONNECTIONS_REFUSED = "connections_refused"


def failures_of(figures: ClientFigures) -> Counter[str]:
    """A client's error replies by kind, without the routine ones."""
    errors = Counter({kind: n for kind, n in figures.errors.items() if kind not in ROUTINE_REPLIES})
    errors["conflict"] = 0  # stored samples may lack its cause
    for cause, count in figures.causes.items():
        if cause in CAUSES and CAUSES[cause].kind == "conflict":
            errors["conflict"] += count
        if cause in CAUSES and CAUSES[cause].level == "routine":
            errors[CAUSES[cause].kind] -= count
    return +errors


def lasting_refusals(figures: ClientFigures) -> Counter[str]:
    """A client's refusals that no retry ends, by their cause or their first word."""
    found = Counter({kind: n for kind, n in figures.errors.items() if kind in LASTING_REPLIES})
    for cause, count in figures.causes.items():
        if cause in CAUSES and CAUSES[cause].level == "lasting":
            found[cause] = count
    return found


def recent_refusals(samples: Iterable[NodeSample]) -> RecentRefusals:
    """Sum up a node's last samples. A refused connection counts as a refused request.

    A client is named for a cause that keeps coming, and not for a burst of mistakes.
    """
    requests = 0
    sent: Counter[ClientLabel] = Counter()
    refused: defaultdict[tuple[ClientLabel, str], list[int]] = defaultdict(list)
    for sample in samples:
        requests += sample.requests
        for figures in sample.clients:
            sent[figures.client] += figures.requests
            for cause, count in lasting_refusals(figures).items():
                refused[figures.client, cause].append(count)
        if count := sample.counters.get(CONNECTIONS_REFUSED, 0):
            most = max(sample.clients, key=lambda figures: figures.connections, default=None)
            refused[most.client if most else ClientLabel(), CONNECTIONS_REFUSED].append(count)
            requests += count
    clients = []
    for (label, cause), counts in refused.items():
        lasts = len(counts) >= config.REFUSAL_SAMPLES_MIN
        is_noticeable = sum(counts) > config.REFUSED_SHARE * sent[label]
        if cause == CONNECTIONS_REFUSED or (lasts and is_noticeable):
            clients.append(ClientRefusals(_name(label), cause, sum(counts)))
    clients.sort(key=lambda each: -each.count)
    total = sum(map(sum, refused.values()))
    return RecentRefusals(max(requests, total), total, tuple(clients[: config.SAMPLE_LEADERS]))


def _name(label: ClientLabel) -> str:
    return label.name.decode(errors="replace") or f"{label.protocol} {label.host}".strip()
