"""The errors that DynamoDB clients may get while nothing breaks (`nothing_fails`).

Promises: an error is allowed by the situation in which it came, as docs/dynamodb.md describes it, and
never by its name alone. Every attempt of a call counts, also one that the SDK has repeated.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kvnode import config
from kvnode.protocol.dynamodb import errors
from kvnode.sim.world.clock import Tenths, tenths
from kvnode.sim.world.sdk import SdkCall

BALANCE_MIN = -4
"""The condition of each write: it takes no item below this."""
INDEX_NOT_READY = "Cannot read from backfilling", "The table does not have the specified index"


class TableWrite(NamedTuple):
    """A call that adds to items."""

    call: SdkCall
    amounts: Mapping[str, int]
    """By the name of the item, in the order of the request."""


def failed_table_calls(
    calls: Sequence[SdkCall], writes: Sequence[TableWrite], index_unready_at: Tenths
) -> Iterator[SdkCall]:
    """The calls with an error that nothing explains.

    index_unready_at: the last time at which a call began while some owner did not have the active index.
    """
    for call in calls:
        *repeated, last = call.errors
        locked_out = (errors.THROTTLED, errors.IN_PROGRESS)
        if repeated and not (set(repeated) <= set(locked_out) and _has_waited(call, writes)):
            yield call
        elif last == errors.VALIDATION:
            too_early = "IndexName" in call.parameters and call.invoked <= index_unready_at
            if not (too_early and call.reply["message"].startswith(INDEX_NOT_READY)):
                yield call
        elif last and not (last == errors.CANCELLED and _may_be_cancelled(call, writes)):
            yield call


def _has_waited(call: SdkCall, writes: Sequence[TableWrite]) -> bool:
    """Whether a call has lasted as long as one waits for a lock, beside another write."""
    return call.ended - call.invoked >= tenths(config.INTENT_WAIT_MS) and any(
        other is not call and other.invoked <= call.ended and call.invoked <= other.ended
        for other, _ in writes
    )


def _may_be_cancelled(call: SdkCall, writes: Sequence[TableWrite]) -> bool:
    codes = [reason["Code"] for reason in call.reply["CancellationReasons"]]
    if set(codes) == {"TransactionConflict"}:
        return _has_waited(call, writes)
    amounts = next((write.amounts for write in writes if write.call is call), {})
    overdrawn = [
        name
        for (name, amount), code in zip(amounts.items(), codes, strict=False)
        if code == "ConditionalCheckFailed"
        and _lowest_balance(name, call, writes) + amount < BALANCE_MIN
    ]
    return 0 < len(overdrawn) == len(codes) - codes.count("None")


def _lowest_balance(name: str, call: SdkCall, writes: Sequence[TableWrite]) -> int:
    """The least that an item may have held during a call."""
    balance = 0
    for other, amounts in writes:
        amount = amounts.get(name, 0)
        is_before = other.ended < call.invoked
        may_be_before = other.invoked <= call.ended
        if not other.error and (is_before or (may_be_before and amount < 0)):
            balance += amount
    return balance
