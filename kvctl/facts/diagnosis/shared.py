"""Finds the findings of one rule that are about the same disk or CPU, so that people see one of them.

Never: drops a finding. Programs get all of them, and the repeats have `same_as`.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from kvctl.facts.diagnosis.wording import listed
from kvctl.facts.evidence import Evidence
from kvctl.facts.rules import Finding

RESOURCES = {"filling disk": "disk", "stalled process": "CPU", "cpu limit": "CPU"}
"""The other rules about disks and CPUs make one finding for all nodes anyway."""


def mark_shared(findings: Sequence[Finding], hosts: Mapping[str, str]) -> list[Finding]:
    """The same findings. The first about a shared resource names the nodes of its repeats."""
    marked = list(findings)
    for index, first in enumerate(findings):
        if marked[index].same_as:
            continue
        others: list[str] = []
        for later in range(index + 1, len(marked)):
            if not marked[later].same_as and _share(first, marked[later], hosts):
                marked[later] = replace(marked[later], same_as=first.subjects[0])
                others += marked[later].subjects
        if others:
            text = f"the same holds for {listed(dict.fromkeys(others))}, on the same {RESOURCES[first.rule]}"
            marked[index] = replace(first, evidence=(*first.evidence, Evidence(text)))
    return marked


def without_repeats(findings: Iterable[Finding]) -> list[Finding]:
    """The findings that people are shown."""
    return [finding for finding in findings if not finding.same_as]


def _share(first: Finding, other: Finding, hosts: Mapping[str, str]) -> bool:
    if first.rule not in RESOURCES or (first.rule, first.variant) != (other.rule, other.variant):
        return False
    if first.injected or other.injected or first.subjects == other.subjects:
        return False
    host = hosts.get(first.subjects[0])
    if host is None or host != hosts.get(other.subjects[0]):
        return False
    if first.rule == "filling disk" and not _overlap(_free_space(first), _free_space(other)):
        return False  # two disks of one host
    return _overlap(_period(first), _period(other))


def _period(finding: Finding) -> list[float]:
    return [finding.began_ms or 0, finding.ended_ms or math.inf]


def _free_space(finding: Finding) -> list[float]:
    return [value for _, _, value in finding.evidence[0].series[0].points]


def _overlap(first: Sequence[float], other: Sequence[float]) -> bool:
    return min(first) <= max(other) and min(other) <= max(first)
