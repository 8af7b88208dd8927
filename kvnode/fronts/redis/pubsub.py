"""Pub/sub commands as requests to the node, and the subscriptions of one connection.

Promises: a message follows the reply that confirms its subscription, and comes before the one that
ends it. Never: confirms a subscription before the node has (`core/notifications`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import partial

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Known, Request, Then
from kvnode.fronts.redis.resp import Packed, pack
from kvnode.protocol.notifications import (
    CountSubscribers,
    ListTopics,
    Publication,
    Publish,
    Push,
    Subscribe,
    Topic,
    TopicKind,
    Unsubscribe,
)

Args = Sequence[bytes]

LETTERS = {TopicKind.CHANNEL: "", TopicKind.PATTERN: "p", TopicKind.SHARD: "s"}
"""What the commands and the messages of each kind begin with."""
SUBSCRIBING = {
    letter + verb: kind for kind, letter in LETTERS.items() for verb in ("subscribe", "unsubscribe")
}
WHILE_SUBSCRIBED = {*SUBSCRIBING, "ping", "quit", "reset"}
"""All that a subscriber may send in RESP2."""


def not_while_subscribed(name: str) -> Problem:
    """Redis' error for any other command."""
    allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET"
    return Problem(f"ERR Can't execute '{name}': only {allowed} are allowed in this context")


def _check_size(what: str, text: bytes, limit: int) -> None:
    if len(text) > limit:
        raise Refused(
            Problem(f"ERR the {what} has {len(text)} bytes; the limit is {limit}", aborts=True)
        )


def _topic(kind: TopicKind, name: bytes) -> Topic:
    if kind == TopicKind.PATTERN:
        _check_size("pattern", name, config.CHANNEL_PATTERN_BYTES_MAX)
    _check_size("channel", name, config.CHANNEL_BYTES_MAX)
    return Topic(kind, name)


def publication(args: Args, *, sharded: bool) -> Publication:
    """The message of PUBLISH or SPUBLISH. Raises `Refused`."""
    _check_size("channel", args[0], config.CHANNEL_BYTES_MAX)
    _check_size("message", args[1], config.PUBLISHED_BYTES_MAX)
    return Publication(args[0], args[1], sharded)


def _channels(kind: TopicKind, args: Args) -> Request:
    if len(args) > 1:
        name = "SHARDCHANNELS" if kind == TopicKind.SHARD else "CHANNELS"
        reason = f"unknown subcommand or wrong number of arguments for '{name}'"
        return Known(Problem(f"ERR {reason}. Try PUBSUB HELP."))
    return ListTopics(kind, _topic(TopicKind.PATTERN, args[0]).name if args else b"*")


def _numsub(kind: TopicKind, args: Args) -> Request:
    def with_names(counts: Reply) -> Request:
        if not isinstance(counts, tuple):
            return Known(counts)
        return Known(tuple(part for pair in zip(args, counts, strict=True) for part in pair))

    return Then(CountSubscribers(tuple(Topic(kind, name) for name in args)), with_names)


def numpat(args: Args) -> Request:
    """PUBSUB NUMPAT."""
    patterns = ListTopics(TopicKind.PATTERN)
    return Then(patterns, lambda names: Known(len(names) if isinstance(names, tuple) else names))


def publish(args: Args) -> Request:
    """PUBLISH."""
    return Publish(publication(args, sharded=False))


def spublish(args: Args) -> Request:
    """SPUBLISH."""
    return Publish(publication(args, sharded=True))


channels = partial(_channels, TopicKind.CHANNEL)
shardchannels = partial(_channels, TopicKind.SHARD)
numsub = partial(_numsub, TopicKind.CHANNEL)
shardnumsub = partial(_numsub, TopicKind.SHARD)


def _pack_push(items: tuple[Reply, ...], version: int) -> bytes:
    packed = pack(items, version)
    return packed if version == 2 else b">" + packed[1:]


def _pack_message(push: Push, version: int) -> bytes:
    topic, message = push.topic, push.message
    pattern = (topic.name,) if topic.kind == TopicKind.PATTERN else ()
    word = f"{LETTERS[topic.kind]}message".encode()
    return _pack_push((word, *pattern, message.channel, message.payload), version)


class Subscriptions:
    """The confirmed subscriptions of one connection. Only one command may change them at a time."""

    def __init__(self) -> None:
        self.topics: dict[Topic, None] = {}
        self.counts: Counter[TopicKind] = Counter()
        self._early: list[Push] = []
        """Messages that wait for the confirmation of a subscription. Connections share them."""
        self.early_bytes = 0

    def request(self, name: str, args: Args, version: int) -> Request:
        """What one of `SUBSCRIBING` asks of the node. Raises `Refused`."""
        kind = SUBSCRIBING[name]
        if len(args) > config.KEYS_MAX:
            raise Refused(Problem(f"ERR a command has at most {config.KEYS_MAX} channels here"))
        if not name.endswith("unsubscribe"):
            topics = tuple(_topic(kind, arg) for arg in args)
            return Then(Subscribe(topics), partial(self._confirmed, name, topics, version))
        topics = tuple(Topic(kind, arg) for arg in args)
        topics = topics or tuple(topic for topic in self.topics if topic.kind == kind)
        if not topics:
            return Known(Packed(_pack_push((name.encode(), None, self._total(kind)), version)))
        return Then(Unsubscribe(topics), partial(self._confirmed, name, topics, version))

    def _confirmed(self, name: str, topics: Sequence[Topic], version: int, reply: Reply) -> Request:
        if isinstance(reply, Problem):
            return Known(reply)
        lines = []
        for topic in topics:
            before = len(self.topics)
            if name.endswith("unsubscribe"):
                self.topics.pop(topic, None)
            else:
                self.topics[topic] = None
            self.counts[topic.kind] += len(self.topics) - before
            lines.append(_pack_push((name.encode(), topic.name, self._total(topic.kind)), version))
        lines += [_pack_message(push, version) for push in self._early]
        self._early = []
        self.early_bytes = 0
        return Known(Packed(b"".join(lines)))

    def _total(self, kind: TopicKind) -> int:
        """The number in a confirmation. Redis counts shard channels apart."""
        shards = self.counts[TopicKind.SHARD]
        return shards if kind == TopicKind.SHARD else len(self.topics) - shards

    def output_for(self, push: Push, version: int) -> bytes:
        """A message as it is sent now; nothing if it has to wait for a confirmation."""
        packed = _pack_message(push, version)
        if push.topic in self.topics and not self._early:
            return packed
        self._early.append(push)
        self.early_bytes += len(packed)
        return b""
