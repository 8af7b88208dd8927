"""Registers: calls in mode `strong` as histories, and the verdict whether each key is linearizable.

Promises: it works for simulated and for real clusters. A history that takes too long to judge does
not pass, and the verdict says so. An operation whose client was told nothing may or may not have
been done.
Never: searches for an order itself: `judge/search.py` does.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from kvnode.protocol.authors import Name
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written
from kvnode.protocol.types import STRONG
from kvnode.sim.judge.check import NOTHING_WRITTEN, Judgement, Violation
from kvnode.sim.judge.linear import RegisterOp, linearizable
from kvnode.sim.judge.search import FOREVER
from kvnode.sim.world.clients import Call

TOLD_MAX = 40
"""Operations of a broken history that the verdict lists."""


def shown(call: Call) -> bytes | None:
    """The value that an answered operation saw or wrote."""
    if isinstance(call.ask, Put):
        return call.ask.value
    return call.values[0] if call.values else None


def register_op(call: Call) -> RegisterOp | None:
    """A call as the checker takes it. None if it left no trace and told nothing, or is in another
    mode.
    """
    ask, told = call.ask, call.result
    if not isinstance(ask, Get | Put) or ask.mode != STRONG:
        return None
    client, ended = call.client.decode(), call.replied if call.replied is not None else FOREVER
    if isinstance(ask, Get):
        if not isinstance(told, Got):
            return None
        return RegisterOp(
            number=ask.rid,
            client=client,
            reads=True,
            value=shown(call),
            invoked=call.invoked,
            ended=ended,
        )
    failed = isinstance(told, Failed) and not told.maybe_applied
    if failed and told.error != Error.CONFLICT:  # type: ignore[union-attr]
        return None
    sure = failed or isinstance(told, Written)
    return RegisterOp(
        number=ask.rid,
        client=client,
        reads=False,
        value=ask.value,
        expects=call.expects,
        failed=failed,
        sure=sure,
        invoked=call.invoked,
        ended=ended if sure else FOREVER,
    )


def histories(calls: Iterable[Call]) -> dict[bytes, list[RegisterOp]]:
    """Key -> what was done to its register, ordered by key.

    All attempts at one write are one operation. It lasts from the moment the first was sent until
    the last was answered.
    """
    calls = list(calls)
    attempts: dict[Name, list[Call]] = {}
    for call in calls:
        if isinstance(call.ask, Put) and call.ask.author:
            attempts.setdefault(Name(call.ask.author, call.ask.number), []).append(call)
    found: dict[bytes, list[RegisterOp]] = {}
    for call in calls:
        ask, op = call.ask, register_op(call)
        if op is None:
            continue
        assert isinstance(ask, Get | Put)
        if isinstance(ask, Put) and ask.author:
            alike = attempts[Name(ask.author, ask.number)]
            if call is not alike[-1]:
                continue
            op = replace(op, invoked=alike[0].invoked)
        found.setdefault(ask.key, []).append(op)
    return dict(sorted(found.items()))


def judge_registers(calls: Sequence[Call], *, needs_writes: bool = True) -> Judgement:
    """The verdict on a whole run in mode `strong`."""
    violations, unjudged = [], []
    registers = histories(calls)
    for key, ops in registers.items():
        found = linearizable(ops)
        if found is None:
            unjudged.append(
                f"the history of {key!r}, {len(ops)} operations, takes too long to check"
            )
        elif not found:
            violations.append(Violation("linearizable", key, _told(ops)))
    puts = [call for call in calls if isinstance(call.ask, Put)]
    acknowledged = sum(isinstance(call.result, Written) for call in puts)
    if needs_writes and puts and not acknowledged:
        unjudged.append(NOTHING_WRITTEN)
    refused = sum(isinstance(c.result, Failed) and not c.result.maybe_applied for c in calls)
    unknown = sum(not op.sure for ops in registers.values() for op in ops)
    return Judgement(
        violations=violations,
        unjudged=unjudged,
        operations=len(calls),
        acknowledged=acknowledged,
        indeterminate=unknown,
        failed=refused,
        linearizable=None if unjudged else not violations,
        registers=len(registers),
    )


def _told(ops: Sequence[RegisterOp]) -> str:
    ops = sorted(ops, key=lambda op: op.invoked)
    more = f"\n... and {len(ops) - TOLD_MAX} more" if len(ops) > TOLD_MAX else ""
    return (
        "no order of these operations explains their replies:\n"
        + "\n".join(map(str, ops[:TOLD_MAX]))
        + more
    )
