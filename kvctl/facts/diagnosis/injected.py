"""Labels the findings that an injected fault explains. The rules themselves never see faults.

Promises: a finding is labelled only if faults of a fitting kind were in force on its nodes from its
beginning to its end, or if it is the expiry of their test keys. Never: drops a finding.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory
from kvctl.facts.diagnosis.timeline import EPISODE_GAP_MS
from kvctl.facts.evidence import Evidence
from kvctl.facts.faults import large_loss_keys
from kvctl.facts.rules import Finding
from kvctl.output import show, suggest
from kvnode import config
from kvnode.protocol import events
from kvnode.protocol.faultkinds import FAULT_KINDS, LOSE_WRITES

SLACK_MS = 6_000
"""Nodes notice a fault, and its end, so much later."""
START_MS = 20_000
"""A node may take so long to start after its fault was healed."""
ABOUT_STARTS = ("restart loop", "crash")
"""These findings are about starts of a node, each of which needs a fault before it."""
ONE_NODE_SUFFICES = ("bad link", "failed check")
"""These findings also name the peers of the node that has the fault."""
MASS_REMOVAL = "mass removal"
SWEEP_MS = 120_000
"""A node may remove an expired key so much later."""
OTHER_REMOVALS_SHARE = 0.1
"""So many more keys than the test keys may go at the same time."""


class Injection(Struct, frozen=True, kw_only=True):
    """The time in which one node had a fault."""

    id: str
    kind: str
    node: str
    since_ms: int
    until_ms: int | None = None
    """None while it is in force."""
    peers: tuple[str, ...] = ()
    """The other ends of a faulty link. Empty for all, or if they are not known."""


def ended_injections(history: ClusterHistory) -> list[Injection]:
    """The faults inside nodes that have ended, from the nodes' events. A restart ends all."""
    found = []
    for node, kept in history.nodes.items():
        begun: dict[tuple[str, str], int] = {}
        ended: dict[tuple[str, str], int] = {}
        for event in kept.events:
            declared = events.type_of(event)
            if declared in (events.FAULT_STARTED, events.FAULT_HEALED, events.FAULT_EXPIRED):
                times = begun if declared is events.FAULT_STARTED else ended
                times.setdefault((event.fields["id"], event.fields["fault"]), event.wall_ms)
        for fault_id, kind in begun | ended:
            since_ms = begun.get((fault_id, kind), 0)  # 0: before this history
            restart_ms = next((s.wall_ms for s in kept.starts if s.wall_ms > since_ms), None)
            if until_ms := ended.get((fault_id, kind), restart_ms):
                found.append(
                    Injection(
                        id=fault_id, kind=kind, node=node, since_ms=since_ms, until_ms=until_ms
                    )
                )
    return found


def labelled(finding: Finding, injections: Sequence[Injection], history: ClusterHistory) -> Finding:
    """The finding, with its label and with advice to heal if these faults explain it."""
    if finding.rule == MASS_REMOVAL:
        return with_label(finding, _expiring(finding, injections, history))
    named = finding.rule, finding.variant
    causes = [name for name, kind in FAULT_KINDS.items() if named in kind.explains]
    by_node = []
    for node in finding.subjects:
        own = [f for f in injections if f.kind in causes and show(f.node) == node]
        if finding.rule == "bad link":
            own = [fault for fault in own if _strikes_link(fault, finding.subjects)]
        explain = _behind_starts if finding.rule in ABOUT_STARTS else _spanning
        by_node.append(explain(finding, own, history))
    if not all(by_node) and finding.rule not in ONE_NODE_SUFFICES:
        return finding
    return with_label(finding, [fault for faults in by_node for fault in faults])


def with_label(finding: Finding, faults: Sequence[Injection]) -> Finding:
    """The finding as the result of these faults. Without any it is unchanged."""
    if not faults:
        return finding
    names = {fault.id: show(f"{fault.id} (fault {fault.kind})") for fault in faults}
    active = dict.fromkeys(fault.id for fault in faults if fault.until_ms is None)
    advice = "nothing: the injected fault is over. kvctl fault heal --all ends any others"
    if len(active) == 1:
        advice = suggest("kvctl fault heal {}", *active)
    elif active:
        advice = "kvctl fault heal --all"
    return replace(
        finding,
        injected=tuple(names),
        evidence=(*finding.evidence, Evidence(f"it was injected: {', '.join(names.values())}")),
        next=advice,
    )


def time_of_test_keys(removal: Finding, now_ms: int) -> tuple[int, int]:
    """When test keys would have been written, if this mass removal is their expiry."""
    ttl_ms = 1_000 * config.FAULT_LOST_KEYS_TTL_S
    began_ms = (removal.began_ms or 0) - ttl_ms - SWEEP_MS
    return began_ms, (removal.ended_ms or now_ms) - ttl_ms + SLACK_MS


def _expiring(
    removal: Finding, injections: Iterable[Injection], history: ClusterHistory
) -> list[Injection]:
    """The large losses whose test keys expired then. Empty unless they account for the removal."""
    now_ms = max(node.wall_ms for node in history.nodes.values())
    first_ms, last_ms = time_of_test_keys(removal, now_ms)
    losses = {
        fault.id: fault
        for fault in injections
        if fault.kind == LOSE_WRITES
        and large_loss_keys(fault.id)
        and fault.since_ms <= last_ms
        and (fault.until_ms or now_ms) >= first_ms
    }
    began_ms, ended_ms = removal.began_ms or 0, removal.ended_ms or now_ms
    by_node = [
        [
            sample
            for sample in kept.samples
            if began_ms < sample.until_ms and sample.since_ms < ended_ms
        ]
        for kept in history.nodes.values()
    ]
    removed = max(sum(sample.keys_removed for sample in samples) for samples in by_node)
    expired = sum(sample.expired for samples in by_node for sample in samples)
    deleted = sum(sample.deletes for samples in by_node for sample in samples)
    explained = sum(map(large_loss_keys, losses)) * (1 + OTHER_REMOVALS_SHARE)
    if removal.subjects or expired <= deleted or removed > explained:
        return []
    return list(losses.values())


def _strikes_link(fault: Injection, ends: Sequence[str]) -> bool:
    """A finding with one end is about several links of that node."""
    if not fault.peers:
        return True
    return len(fault.peers) > 1 if len(ends) == 1 else any(show(p) in ends for p in fault.peers)


def _behind_starts(
    finding: Finding, faults: Sequence[Injection], history: ClusterHistory
) -> list[Injection]:
    """The fault before each start of a node in a finding. Empty if one start has none."""
    if not faults or faults[0].node not in history.nodes:
        return []
    unused = sorted(faults, key=lambda fault: fault.since_ms)
    found = []
    for start in history.nodes[faults[0].node].starts:
        if not (finding.began_ms or 0) <= start.wall_ms <= (finding.ended_ms or start.wall_ms):
            continue
        before = [
            fault
            for fault in unused
            if max(fault.since_ms, start.wall_ms - START_MS) <= (fault.until_ms or 0)
            and fault.since_ms <= start.wall_ms
        ]
        if not before:
            return []
        found += before
        unused = [fault for fault in unused if fault not in before]
    return found


def _spanning(
    finding: Finding, faults: Iterable[Injection], history: ClusterHistory
) -> list[Injection]:
    """The faults that fill the time of a finding, with the breaks that one incident may have."""
    now_ms = max(node.wall_ms for node in history.nodes.values())
    slack_ms = SLACK_MS + 1_000 * max(node.step_s for node in history.nodes.values())
    began_ms = finding.began_ms or 0
    ended_ms = finding.ended_ms or now_ms
    found: list[Injection] = []
    covered_ms = began_ms
    for fault in sorted(faults, key=lambda fault: fault.since_ms):
        until_ms = fault.until_ms or now_ms
        if until_ms < began_ms or fault.since_ms > ended_ms:
            continue
        if fault.since_ms > covered_ms + slack_ms + (EPISODE_GAP_MS if found else 0):
            return []
        found.append(fault)
        covered_ms = max(covered_ms, until_ms)
    return found if ended_ms <= covered_ms + slack_ms else []
