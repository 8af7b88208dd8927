"""The checker of subscribers and waiters.

Promises: it judges only by what clients were told, and what the queues hold in the end.
Never: blames a loss that a reply of unknown outcome explains.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from msgspec import Struct

from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Fate


class SentMessage(Struct, kw_only=True):
    """One published message. Its payload is its own."""

    connection: int
    number: int
    """It grows with each message."""
    transactional: bool = False
    fate: Fate = Fate.UNKNOWN


class SubscriberHistory(Struct, kw_only=True):
    """One connection of a subscriber."""

    node: str
    first_owed: int | None = None
    """The number of the first message that was sent after the subscription was confirmed."""
    closed: int | None = None
    excused: bool = False
    """Whether a fault can explain that it was closed."""
    received: list[bytes] = []


class QueueHistory(Struct, kw_only=True):
    """One list or sorted set. No element is pushed twice."""

    key: bytes
    ranked: bool
    pushed: dict[bytes, Fate] = {}
    popped: list[bytes] = []
    moved: list[bytes] = []
    """What BLMOVE has answered."""
    unknown_pops: int = 0
    waiting: int = 0


def judge_subscriber(
    subscriber: SubscriberHistory, sent: Mapping[bytes, SentMessage]
) -> Iterator[Violation]:
    """What is wrong with one connection, once all messages have had time to arrive."""
    node, latest = subscriber.node.encode(), dict[int, int]()
    if subscriber.closed is not None and not subscriber.excused:
        yield Violation("stays_connected", node, f"{subscriber} was closed without a fault")
    for payload in subscriber.received:
        message = sent.get(payload)
        if message is None or message.fate is Fate.FAILED:
            yield Violation("no_invented_message", node, f"{payload!r} was never published")
            continue
        if message.number <= latest.get(message.connection, -1):
            yield Violation("once_and_in_order", node, f"{payload!r} in {subscriber.received}")
        latest[message.connection] = message.number
    if subscriber.first_owed is None:
        return
    for payload, message in sent.items():
        owed = message.fate is Fate.OK and message.number >= subscriber.first_owed
        passed_over = message.number < latest.get(message.connection, -1)
        if (
            owed
            and (subscriber.closed is None or passed_over)
            and payload not in subscriber.received
        ):
            yield Violation("no_missed_message", node, f"{subscriber} has missed {payload!r}")


def judge_queue(
    queue: QueueHistory, left: list[bytes], arrived: list[bytes], *, flushed: bool
) -> Iterator[Violation]:
    """What is wrong with a queue that holds `left`, and whose moves have brought `arrived`."""
    key, found = queue.key, Counter([*queue.popped, *left, *arrived])
    for element, times in (found | Counter(queue.moved)).items():
        if times > 1 or queue.pushed.get(element, Fate.FAILED) is Fate.FAILED:
            yield Violation("popped_once", key, f"{element!r} is there {times} times: {queue}")
    missing = [e for e, fate in queue.pushed.items() if fate is Fate.OK and e not in found]
    if not flushed and (len(missing) > queue.unknown_pops or not {*queue.moved} <= {*arrived}):
        yield Violation("no_lost_element", key, f"{missing} are gone: {queue}")
    if left and queue.waiting:
        yield Violation("waiters_wake", key, f"{queue.waiting} clients wait beside {left}")
