"""Fetches the nodes' history, and applies the rules that judge it.

Promises: a node that is down, too old or refusing is reported, and is no error. A long stretch of
time shows its last minutes in the same detail as a short one.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory
from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.facts.diagnosis.causes import Diagnosis, notes, unseen
from kvctl.facts.diagnosis.summaries import suspects, with_details
from kvctl.output import show, suggest, tally, utc
from kvnode import config

TIMEOUT_S = 4.0
"""The node that matters most may be the slowest."""
RECENT_S = 900
DETAILS_S = 1_200
"""So much of the time before that is fetched in detail, where summaries stand out."""
MARGIN_MS = 10_000
"""Summaries do not end exactly at multiples of their length."""
DETAILED_MEMBERS_MAX = 12
"""A larger cluster is judged by summaries, because its links grow with the square of its size."""
CLOCK_ERROR_MS = 10_000
"""If this machine's clock is further from the nodes', the request is repeated by theirs."""


def diagnose(
    client: Client,
    since_s: float = RECENT_S,
    *,
    until_ms: int | None = None,
    silent: Sequence[str] = (),
    local: bool = True,
) -> Diagnosis:
    """Judge the `since_s` seconds before `until_ms`, or before now.

    The `silent` nodes are not asked. `local`: whether `kvctl up` started the cluster.
    """
    end_ms = round(time.time() * 1_000) if until_ms is None else until_ms
    length_ms = round(since_s * 1_000)
    skipped: list[str] = []
    try:
        racks = {str(member.id): member.rack for member in client.admin.ring().members}
        nodes = [node for node in racks if node not in silent]
        step_s = config.HISTORY_STEPS_S[0 if len(racks) <= DETAILED_MEMBERS_MAX else 1]
        fetch = partial(client.admin.history, step_s=step_s, nodes=nodes, timeout=TIMEOUT_S)
        history = fetch(end_ms - length_ms, until_ms)
        nodes_ms = max((node.wall_ms for node in history.nodes.values()), default=end_ms)
        if until_ms is None and abs(nodes_ms - end_ms) > CLOCK_ERROR_MS:
            end_ms = nodes_ms
            history = fetch(end_ms - length_ms)
        if any(node.step_s > step_s for node in history.nodes.values()):
            history, skipped = _fetch_details(client, history, end_ms, step_s)
    except KvError as error:
        problem = f"the history could not be fetched: {show(error.message)}"
        return Diagnosis(end_ms - length_ms, end_ms, [], [problem])
    history = replace(history, missing=history.missing | dict.fromkeys(silent, "did not answer"))
    since_ms = end_ms - length_ms
    found = notes(history, racks, local=local)
    return Diagnosis(since_ms, end_ms, found, [*unseen(history, since_ms, end_ms), *skipped])


def _fetch_details(
    client: Client, history: ClusterHistory, end_ms: int, step_s: int
) -> tuple[ClusterHistory, list[str]]:
    """Add the samples of the last minutes and of suspect periods. Also says which were too many."""
    summary_s = max(node.step_s for node in history.nodes.values())
    recent_ms = (end_ms // 1_000 - RECENT_S) // summary_s * summary_s * 1_000
    periods = suspects(history, recent_ms - MARGIN_MS)
    most = DETAILS_S // summary_s
    for since_ms, until_ms in [*sorted(periods[:most]), (recent_ms, end_ms)]:
        details = client.admin.history(
            since_ms - MARGIN_MS, until_ms + MARGIN_MS, step_s=step_s, nodes=list(history.nodes)
        )
        history = with_details(history, details)
    if len(periods) <= most:
        return history, []
    more = f"the details of {tally(len(periods) - most, 'more period')} with unusual figures"
    command = suggest("kvctl diagnose --until {}", utc(periods[most][1]))
    return history, [f"{more}; for the next one: {command}"]
