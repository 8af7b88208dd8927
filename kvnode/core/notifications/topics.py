"""An index of topics: who is interested in each, and which ones match a message or a key.

Promises: a key is matched by one lookup for each length of a prefix. Never: keeps a topic without a
listener.
"""

from __future__ import annotations

import re
from collections import Counter

from kvnode.protocol.notifications import Publication, Topic, TopicKind
from kvnode.protocol.redis.patterns import compiled


class TopicIndex[L]:
    """Topics and their listeners."""

    def __init__(self) -> None:
        self.listeners: dict[Topic, dict[L, int]] = {}
        """Topic -> listener -> how many clients it stands for, in the order of their arrival."""
        self._patterns: dict[Topic, re.Pattern[bytes]] = {}
        self._keys: dict[bytes, Topic] = {}
        self._prefixes: dict[bytes, Topic] = {}
        self._prefix_lengths: Counter[int] = Counter()

    @property
    def has_keys(self) -> bool:
        """Whether any topic is a key or a prefix."""
        return bool(self._keys or self._prefixes)

    def add(self, topic: Topic, listener: L, clients: int = 1) -> None:
        """Add a listener, or change its number of clients."""
        if topic not in self.listeners:
            self.listeners[topic] = {}
            match topic.kind:
                case TopicKind.PATTERN:
                    self._patterns[topic] = compiled(topic.name)
                case TopicKind.KEY:
                    self._keys[topic.name] = topic
                case TopicKind.PREFIX:
                    self._prefixes[topic.name] = topic
                    self._prefix_lengths[len(topic.name)] += 1
        self.listeners[topic][listener] = clients

    def discard(self, topic: Topic, listener: L) -> None:
        """Remove a listener, if it is one."""
        listeners = self.listeners.get(topic, {})
        if listeners.pop(listener, None) is None or listeners:
            return
        del self.listeners[topic]
        match topic.kind:
            case TopicKind.PATTERN:
                del self._patterns[topic]
            case TopicKind.KEY:
                del self._keys[topic.name]
            case TopicKind.PREFIX:
                del self._prefixes[topic.name]
                self._prefix_lengths -= Counter([len(topic.name)])

    def matching_message(self, message: Publication) -> list[Topic]:
        """The channel of a message and its patterns, as far as they have listeners."""
        channel = message.topic
        found = [channel] if channel in self.listeners else []
        if not message.sharded:
            found += [t for t, regex in self._patterns.items() if regex.fullmatch(channel.name)]
        return found

    def matching_key(self, key: bytes) -> list[Topic]:
        """A key and its prefixes, as far as they have listeners."""
        found = [self._keys[key]] if key in self._keys else []
        for length in self._prefix_lengths:
            if length <= len(key) and key[:length] in self._prefixes:
                found.append(self._prefixes[key[:length]])
        return found

    def listeners_of(self, topics: list[Topic]) -> list[L]:
        """The listeners of these topics, each once."""
        return list({each: None for topic in topics for each in self.listeners[topic]})
