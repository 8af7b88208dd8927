"""Advice for a cluster that `kvctl up` did not start, whose processes kvctl cannot touch. Pure."""

from __future__ import annotations

import re

_ELSEWHERE = (
    (r"kvctl node start ([\w.-]+)", r"start kvnode on the host of \1"),
    (r"kvctl node logs ([\w.-]+)", r"read the log of \1 on its host"),
    (r"kvctl node add(?: [\w.-]+)?, or (?=kvnode run)", ""),
    (r"kvctl node add(?=,|$)", "kvnode run --join HOST:PORT on a new host"),
    (
        r"^kvctl up, or --connect .*",
        "see that the nodes run, and that this host reaches their ports",
    ),
)


def is_local(advice: str) -> bool:
    """Whether this advice names a command that works on local clusters only."""
    return elsewhere(advice) != advice


def elsewhere(advice: str) -> str:
    """The same advice for nodes that somebody else has started."""
    for pattern, instead in _ELSEWHERE:
        advice = re.sub(pattern, instead, advice)
    return advice
