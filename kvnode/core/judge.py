"""The judge: drops messages of other nodes that cannot be true, before any mechanism sees them.

Promises: a message that makes no sense is dropped whole, and counted by who sent it and why;
`status`, `check` and the events tell of it. A message that passes can be acted on without an
exception, and does no lasting harm. Never: slows common messages, as only types with a rule here
are judged. Never: takes an honest write for a lie: records are merged whatever their dates, and a
key with a record from the far future can still be written over (`values/clock.py`).

    receive ─► has its type a rule? ─ no ───────────────────────► mechanism
                 │ yes: is it well-formed, of this cluster, newer than what is held, and dated
                 │ within the limit?
                 ├─ yes ────────────────────────────────────────► mechanism
                 └─ no: drop it, count it, tell of it

An answer to a question that was never asked is dropped by the mechanism, which alone knows what it
asked. No rule can find a lie that fits together: members are trusted to mean well, but not to be
right.
"""

from __future__ import annotations

from collections.abc import Callable, Sized
from typing import Any, TypeVar

import msgspec

from kvnode import config
from kvnode.core.placement.soundness import member_problem, ring_problem, successor_problem
from kvnode.core.state.dispatch import Handler
from kvnode.core.state.local import Local
from kvnode.core.topology.speakers import name_of
from kvnode.core.values.consensus import highest_promise
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import checksum_of
from kvnode.protocol.names import dialable, valid_name
from kvnode.protocol.reports import Nonsense
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NO_BALLOT, Address, Ballot, NodeId

M = TypeVar("M")
Rule = Callable[[Address, Any], str]
"""Why a message makes no sense; empty if it may be acted on."""

LATE = "late"
"""What a rule says of a message that was true when it was sent, but is about an earlier ring. It is
dropped, and does not count as nonsense."""


class Judge:
    """The rules of one node, and what they have dropped lately."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._told: dict[tuple[NodeId, str], Nonsense] = {}
        self._rules = dict(
            [
                rule(m.RingTold, self._ring_told),
                rule(m.Knock, self._knock),
                rule(m.ClaimAddress, self._claim),
                rule(m.StagedTold, self._staged_told),
                rule(m.DecreePrepare, self._ballot),
                rule(m.DecreePromised, self._decree_promised),
                rule(m.DecreeAccept, self._decree_accept),
                rule(m.DecreeOutbid, self._promised),
                rule(m.PrepareRegisters, self._prepare_registers),
                rule(m.AcceptRegisters, self._accept_registers),
                rule(m.ProposeRegisters, self._propose_registers),
                rule(m.Votes, self._votes),
                rule(m.RegisterRead, self._register_read),
                rule(m.Glance, self._glance),
                rule(m.WriteBatch, self._write_batch),
                rule(m.SpanFile, self._span_file),
                rule(m.VotesKnown, self._votes_known),
            ]
        )

    def over(self, handlers: dict[type, Handler]) -> dict[type, Handler]:
        """Put each handler behind the rule for its type of message, if there is one."""
        return {
            kind: self._behind(self._rules[kind], handler) if kind in self._rules else handler
            for kind, handler in handlers.items()
        }

    def _behind(self, rule: Rule, handler: Handler) -> Handler:
        def judged(sender: Address, message: m.Message) -> None:
            why = rule(sender, message)
            if why == LATE:
                self._local.ignore("late_answer")
            elif why:
                self.drop(sender, type(message).__name__, why)
            else:
                handler(sender, message)

        return judged

    # ---- what becomes of nonsense ----------------------------------------------------------

    def drop(self, sender: Address, what: str, why: str) -> None:
        """Count a message that was not acted on. Tell of the first one, and then from time to time."""
        local = self._local
        local.counters["nonsense"] += 1
        of = (
            NodeId(sender if isinstance(sender, str) else ""),
            f"{what}: {why}"[: config.TEXT_CHARS_MAX],
        )
        known = self._told.get(of)
        if known is None and len(self._told) >= config.NONSENSE_MAX:
            del self._told[min(self._told, key=lambda one: self._told[one].last_ms)]
        count = known.count + 1 if known is not None else 1
        self._told[of] = Nonsense(of[0], of[1], count, local.wall)
        if known is None or local.wall - known.last_ms >= config.NONSENSE_TOLD_MS:
            local.event("nonsense", f"a message of {of[0] or 'a client'} was dropped: {of[1]}")

    def told(self) -> tuple[Nonsense, ...]:
        """What was dropped lately, by sender and reason."""
        since = self._local.wall - config.NONSENSE_TOLD_MS
        return tuple(one for _, one in sorted(self._told.items()) if one.last_ms >= since)

    # ---- times -----------------------------------------------------------------------------

    def _dated(self, *ballots: Ballot) -> str:
        """Refuse ballots from the far future. Each would have to be outbid by a later one, up to the
        end of the clock.
        """
        if max(ballots).time <= self._local.clock.latest:
            return ""
        return (
            f"a ballot is dated more than {config.TIME_AHEAD_MAX_MS // 31_536_000_000} years ahead"
        )

    def _ballot(self, _: Address, ask: m.DecreePrepare) -> str:
        return self._dated(ask.ballot)

    def _prepare_registers(self, sender: Address, request: m.PrepareRegisters) -> str:
        if sender == self._local.me:
            return self._dated(request.ballot)
        columns = request.epochs, request.accepted, request.ranks
        return unfit_columns(request.keys, *columns) or self._dated(request.ballot)

    def _accept_registers(self, sender: Address, request: m.AcceptRegisters) -> str:
        return "" if sender == self._local.me else self._registers(request, [])

    def _propose_registers(self, _: Address, request: m.ProposeRegisters) -> str:
        if len(request.bases) != len(request.keys):
            return "not every key has one base"
        return self._registers(request, request.bases)

    def _registers(
        self, request: m.AcceptRegisters | m.ProposeRegisters, bases: list[bytes]
    ) -> str:
        keys, registers = request.keys, request.registers
        if checksum_of(keys + registers + bases) != request.checksum:
            return "it fails its checksum"
        if problem := unfit_columns(keys, request.epochs, registers):
            return problem
        promised = highest_promise(registers)
        return "a register is malformed" if promised is None else self._dated(promised)

    def _votes(self, _: Address, answer: m.Votes) -> str:
        for vote in answer.votes:
            problem = self._dated(vote.promised, vote.accepted)
            if problem := problem or half_a_value(vote.accepted, vote.record):
                return problem
        return ""

    def _promised(self, _: Address, told: m.DecreeOutbid) -> str:
        return self._dated(told.promised)

    def _register_read(self, _: Address, told: m.RegisterRead) -> str:
        return self._dated(told.promised, told.accepted) or half_a_value(told.accepted, told.record)

    def _span_file(self, _: Address, file: m.SpanFile) -> str:
        return self._dated(file.floor)  # its rows are checked outside the loop

    def _glance(self, _: Address, ask: m.Glance) -> str:
        return "" if len(ask.keys) == len(ask.digests) else "not every key has one digest"

    def _write_batch(self, _: Address, ask: m.WriteBatch) -> str:
        if len(ask.epochs) != len(ask.keys):
            return "not every key has one epoch"
        return "" if len(ask.keys) == len(ask.records) else "not every key has one record"

    # ---- members and staged changes --------------------------------------------------------

    def _knock(self, _: Address, told: m.Knock) -> str:
        return member_problem(told.member) or self._leaps(told.epoch)

    def _claim(self, _: Address, claim: m.ClaimAddress) -> str:
        return "" if dialable(claim.address) else f"{claim.address[:64]!r} cannot be dialled"

    def _staged_told(self, _: Address, told: m.StagedTold) -> str:
        for entry in told.entries:
            change = entry.change
            if not valid_name(entry.node) or (change is not None and change.node != entry.node):
                return f"a change is staged for {entry.node[:64]!r}"
            problem = self._dated(entry.stamp)
            if change is not None and change.member is not None:
                problem = problem or member_problem(change.member)
                if change.kind not in (m.ChangeKind.JOIN, m.ChangeKind.REPLACE):
                    problem = problem or f"{change.member.id} would join, because {entry.node} goes"
            if problem:
                return problem
        return ""

    # ---- epochs, disks and rings -----------------------------------------------------------

    def _leaps(self, epoch: int) -> str:
        held = self._local.routes.epoch
        if epoch - held > config.EPOCH_LEAP_MAX:
            return f"epoch {epoch} cannot have come after {held}"
        return ""

    def _ring_told(self, sender: Address, told: m.RingTold) -> str:
        ring, held = told.ring, self._local.routes.ring
        if ring.branch == held.branch and ring.epoch <= held.epoch:
            return ""  # nothing new
        problem = ring_problem(ring) or self._leaps(ring.epoch) or successor_problem(held, ring)
        if (
            not problem
            and ring.epoch != held.epoch + 1
            and ring.member(name_of(str(sender))) is None
        ):
            return "its sender is not a member of it"
        return problem

    def _decree_promised(self, _: Address, told: m.DecreePromised | m.VotesKnown) -> str:
        if told.accepted == NO_BALLOT and not told.value:
            return ""
        # An answer can be on its way while the ring that it tells of is chosen and reaches this node.
        return self._dated(told.accepted) or self._next_ring(told.value, late=LATE)

    def _votes_known(self, sender: Address, told: m.VotesKnown) -> str:
        return self._dated(told.promised) or self._decree_promised(sender, told)

    def _decree_accept(self, _: Address, ask: m.DecreeAccept) -> str:
        held = self._local.routes.ring
        if (ask.branch, ask.epoch) != (held.branch, held.epoch):
            return ""  # this node casts no vote on it
        return self._dated(ask.ballot) or self._next_ring(ask.value)

    def _next_ring(self, value: bytes, late: str = "") -> str:
        """What is wrong with the value of a decree: it must be a ring that may follow the one held.

        late: what to say of a ring that is not newer than the one held.
        """
        try:
            ring = msgspec.msgpack.decode(value, type=Ring)
        except (msgspec.MsgspecError, RecursionError, UnicodeDecodeError):
            return "the value is not a ring"
        held = self._local.routes.ring
        if late and ring.epoch <= held.epoch and ring.branch == held.branch:
            return late
        if ring.epoch != held.epoch + 1 or ring.branch != held.branch:
            return f"epoch {ring.epoch} does not follow {held.epoch}"
        return ring_problem(ring) or successor_problem(held, ring)


def rule(kind: type[M], problem: Callable[[Address, M], str]) -> tuple[type, Rule]:
    """A type of message, and what may be wrong with one. As in `state/dispatch.py` both must fit."""
    return kind, problem


def unfit_columns(keys: list[bytes], *columns: Sized) -> str:
    """Why these are not the columns of one batch."""
    fit = keys and {len(set(keys)), *map(len, columns)} == {len(keys)}
    return "" if fit else "not every key is there once, and in every column"


def half_a_value(accepted: Ballot, record: bytes) -> str:
    """Why a register cannot be: it has a value if it accepted one, and only then."""
    if bool(record) == (accepted != NO_BALLOT):
        return ""
    return "a register has a ballot and no value, or a value and no ballot"
