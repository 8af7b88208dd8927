"""The truth: the operator's record, the processes, and what each node holds of each key.

Nothing here comes from the console's model or from `kvctl.facts`. Counts of keys and hints come from
the records themselves, and not from the nodes' counters. Only whether a node is still recovering is
taken from its own report.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import psutil

from kvctl import Client, KvError
from kvnode.protocol.requests import ClusterReport, Explain, Explained, Status
from kvnode.protocol.ring import Ring, partition_of
from kvnode.protocol.types import decode_record

ABSENT, VALUE, DELETED = range(3)
"""What a replica holds of a key. Each key is written once, so a later state covers an earlier one."""
ASK_S = 5.0


@dataclass
class Record:
    """What the operator has done to the present cluster."""

    members: list[str] = field(default_factory=list)
    partitions: int = 0
    founded_s: float = 0.0
    added: int = 0
    keys: list[bytes] = field(default_factory=list)
    refusals: list[tuple[str, int, float]] = field(default_factory=list)
    """The node, its pid and the time of each write that was too large."""
    faults: list[set[str] | None] = field(default_factory=list)
    """The nodes that carry out each fault; None for a fault of a process."""
    cut_off: set[str] = field(default_factory=set)
    full: set[str] = field(default_factory=set)
    skewed: set[str] = field(default_factory=set)
    paused_pids: set[int] = field(default_factory=set)
    dropped: Counter[str] = field(default_factory=Counter)
    """Owner -> all its hints that were dropped, or were on a node that went down."""
    just_dropped: Counter[str] = field(default_factory=Counter)
    last_hints: dict[str, Counter[str]] = field(default_factory=dict)
    """Holder -> its hints by owner, when it last answered at rest."""
    last_copies: dict[str, dict[bytes, int]] = field(default_factory=dict)
    """Node -> what it held then."""
    is_disturbed: bool = False
    """Whether a disk was lost, or a repair cut short, since all nodes were last equal."""
    just_repaired: int = 0
    """The copies that arrived in the last step, if only exchanges can have brought them."""


@dataclass
class Truth:
    """The cluster at one look."""

    record: Record
    pids: dict[str, int]
    held: set[str]
    """The nodes that SIGSTOP holds."""
    ring: Ring | None = None
    """None while no node runs."""
    unsure: set[str] = field(default_factory=set)
    copies: dict[bytes, dict[str, int]] = field(default_factory=dict)
    """Key -> each running owner -> what it holds."""
    hinted: dict[bytes, set[tuple[str, str]]] = field(default_factory=dict)
    """Key -> the holder and the owner of each hint."""

    @cached_property
    def running(self) -> set[str]:
        """The members that can answer."""
        return set(self.record.members) & self.pids.keys() - self.held

    @cached_property
    def silent(self) -> set[str]:
        """The other members."""
        return set(self.record.members) - self.running

    @property
    def paused(self) -> set[str]:
        """The running nodes that have been ordered to pause repair."""
        return {node for node in self.running if self.pids[node] in self.record.paused_pids}

    @property
    def full(self) -> set[str]:
        """The running nodes that take no new data."""
        return self.record.full & self.running

    @cached_property
    def sides(self) -> list[set[str]]:
        """The groups of running nodes that reach each other."""
        cut_off = self.record.cut_off
        return [side for side in (self.running & cut_off, self.running - cut_off) if side]

    def reaches(self, node: str, other: str) -> bool:
        """Whether both run on one side."""
        return any({node, other} <= side for side in self.sides)

    @cached_property
    def owners(self) -> list[set[str]]:
        """The owners of each partition."""
        return [set(self.ring.owner_ids(p)) for p in range(self.ring.q)] if self.ring else []

    @property
    def served(self) -> int:
        """The partitions that have a majority of their owners on one side."""
        return sum(
            any(2 * len(owners & side - self.unsure) > len(owners) for side in self.sides)
            for owners in self.owners
        )

    def takes_puts(self, side: set[str]) -> bool:
        """Whether a side has W nodes with room."""
        return 2 * len(side - self.full) > len(self.owners[0])

    def keys_on(self, node: str) -> int:
        """The keys of which a node has a value."""
        return sum(copies.get(node) == VALUE for copies in self.copies.values())

    def copies_on(self, node: str) -> dict[bytes, int]:
        """What a node holds of the keys that it owns."""
        return {key: copies[node] for key, copies in self.copies.items() if node in copies}

    @property
    def arrived(self) -> int:
        """The copies that running nodes have got since they last answered at rest."""
        return sum(
            state > self.record.last_copies.get(node, {}).get(key, ABSENT)
            for node in self.running
            for key, state in self.copies_on(node).items()
        )

    @cached_property
    def hints(self) -> Counter[tuple[str, str]]:
        """Holder and owner -> hints."""
        return Counter(pair for pairs in self.hinted.values() for pair in pairs)

    @cached_property
    def waiting(self) -> Counter[str]:
        """Owner -> the hints for it on running nodes."""
        return Counter(owner for pairs in self.hinted.values() for _, owner in pairs)

    def kept_on(self, node: str) -> Counter[str]:
        """Owner -> the hints that a node keeps for it."""
        return Counter({owner: n for (holder, owner), n in self.hints.items() if holder == node})

    @cached_property
    def lacking(self) -> dict[int, set[str]]:
        """Each partition in which all owners run and some are behind -> those owners."""
        found: dict[int, set[str]] = {}
        for key, copies in self.copies.items():
            partition = partition_of(key, self.ring.q)
            behind = {node for node, state in copies.items() if state < max(copies.values())}
            if behind and self.owners[partition] <= self.running:
                found.setdefault(partition, set()).update(behind)
        return found

    def repairers(self, key: bytes) -> set[str]:
        """The nodes that would repair a key: of two owners that differ and reach each other, the one
        in the earlier place begins their exchange.
        """
        copies = self.copies[key]
        places = self.ring.owner_ids(partition_of(key, self.ring.q))
        return {
            min(node, other, key=places.index)
            for node in copies
            for other in copies
            if copies[node] < copies[other] and self.reaches(node, other) and node not in self.full
        }

    @cached_property
    def healing(self) -> list[bytes]:
        """The keys that hints or exchanges are about to bring to an owner."""
        return [
            key
            for key in self.copies
            if self.repairers(key) - self.paused
            or any(self.reaches(*pair) and pair[1] not in self.full for pair in self.hinted[key])
        ]


def processes(home: Path) -> dict[str, psutil.Process]:
    """The nodes that have a process."""
    found = {}
    for file in home.glob("clusters/local/*/pid.json"):
        with suppress(psutil.NoSuchProcess):
            process = psutil.Process(json.loads(file.read_bytes())["pid"])
            if process.status() != psutil.STATUS_ZOMBIE:
                found[file.parent.name] = process
    return found


def look(home: Path, client: Client, record: Record, keys: Iterable[bytes]) -> Truth | None:
    """Ask each running node for its own copy of these keys. None if one does not answer yet."""
    try:
        found = processes(home)
        held = {node for node, each in found.items() if each.status() == psutil.STATUS_STOPPED}
        truth = Truth(record, {node: each.pid for node, each in found.items()}, held)
        if truth.running:
            _read_ring(client, truth)
            for key in keys:
                _read_key(client, truth, key)
    except KvError, psutil.NoSuchProcess:
        return None
    return truth


def _ask_all(client: Client, truth: Truth, make, kind: type) -> dict:
    replies = client.admin.ask_each(make, truth.running, ASK_S)
    if replies.keys() != truth.running or not all(type(r) is kind for r in replies.values()):
        raise KvError(f"not all nodes answer: {replies}")
    return replies


def _read_ring(client: Client, truth: Truth) -> None:
    replies = _ask_all(client, truth, lambda rid, _: Status(rid, 1), ClusterReport)
    for node, reply in replies.items():
        truth.ring = reply.ring
        (own,) = (report for report in reply.reports if report and report.id == node)
        if own.recovering or own.voteless:
            truth.unsure.add(node)
    rings = {(reply.ring.epoch, len(reply.ring.members)) for reply in replies.values()}
    if truth.ring.moves or rings != {(truth.ring.epoch, len(truth.record.members))}:
        raise KvError("the ring is changing")


def _read_key(client: Client, truth: Truth, key: bytes) -> None:
    truth.copies[key], truth.hinted[key] = {}, set()
    for node, reply in _ask_all(
        client, truth, lambda rid, _: Explain(rid, key, 1), Explained
    ).items():
        for state in (*reply.replicas, *reply.hints):
            if state.node == node:
                truth.hinted[key] |= {(node, owner) for owner in state.hints}
        for state in reply.replicas:
            if state.node == node:
                versions = decode_record(state.record) if state.state == "present" else ()
                has_value = any(version.value is not None for version in versions)
                truth.copies[key][node] = VALUE if has_value else DELETED if versions else ABSENT
