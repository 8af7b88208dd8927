"""The view of `kvctl diagnose`, and the notes of `kvctl check`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvctl.facts.diagnosis.shared import without_repeats
from kvctl.facts.durations import span
from kvctl.facts.evidence import Evidence
from kvctl.facts.rules import NOTE, Finding
from kvctl.labels import label_of
from kvctl.output import Object, Table, View, escape, show, utc

if TYPE_CHECKING:
    from kvctl.facts.diagnosis.causes import Diagnosis


def diagnosis_view(found: Sequence[Finding], diagnosis: Diagnosis) -> View:
    """Each finding with its evidence, its effect and the next step, and what could not be seen."""
    objects: list[Object] = [
        {**finding_object(finding), "evidence": [_evidence(each) for each in finding.evidence]}
        for finding in found
    ]
    blocks = [_block(finding) for finding in without_repeats(found)]
    if not found:
        length = span(diagnosis.until_ms - diagnosis.since_ms)
        blocks.append(f"no finding in the {length} before {utc(diagnosis.until_ms)}")
    if diagnosis.unseen:
        blocks.append("\n".join(f"not seen: {text}" for text in diagnosis.unseen))
    rows = tuple((f.state, f.rule, _detail(f), f.effect or "-", escape(f.next)) for f in found)
    return View(
        command="diagnose",
        data={
            "since": utc(diagnosis.since_ms),
            "until": utc(diagnosis.until_ms),
            "findings": objects,
            "unseen": diagnosis.unseen,
        },
        table=Table(("STATE", "RULE", "DETAIL", "EFFECT", "NEXT"), rows),
        lines=objects,
        text="\n\n".join(blocks),
    )


def finding_object(finding: Finding) -> Object:
    """A finding as JSON, without its evidence."""
    return {
        "rule": finding.rule,
        "state": finding.state,
        "detail": finding.detail,
        "subjects": list(finding.subjects),
        "began": utc(finding.began_ms),
        "ended": utc(finding.ended_ms),
        "effect": finding.effect or None,
        "next": finding.next,
        "injected": list(finding.injected),
        "same_as": finding.same_as or None,
    }


def headline(finding: Finding) -> str:
    """A finding in one line."""
    label = " (injected)" if finding.injected else ""
    return f"[{finding.state}] {label_of('rule', finding.rule)}: {_detail(finding)}{label}"


def _detail(finding: Finding) -> str:
    """The names in a note are escaped already."""
    return finding.detail if finding.state == NOTE else show(finding.detail)


def _block(finding: Finding) -> str:
    lines = [headline(finding)]
    lines += [f"   evidence: {evidence.text}" for evidence in finding.evidence]
    if finding.effect:
        lines.append(f"     effect: {finding.effect}")
    lines.append(f"       next: {escape(finding.next)}")
    return "\n".join(lines)


def _evidence(evidence: Evidence) -> Object:
    return {
        "text": evidence.text,
        "title": evidence.title or None,
        "unit": evidence.unit or None,
        "series": [
            {"label": series.label, "points": [list(point) for point in series.points]}
            for series in evidence.series
        ],
    }
