"""Three nodes that are fed by hand, and talk to each other until all is quiet."""

from __future__ import annotations

from kvnode import config
from kvnode.core.values.consensus import Register, decode_register, encode_register
from kvnode.core.values.store import Aside
from kvnode.protocol import messages as m
from kvnode.protocol.types import Ballot
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N3,
    WALL,
    Hand,
    blob,
    to,
    values,
    version,
)

KEYS = [b"a", b"b", b"c"]
OLD = version(7, -60_000, value=b"40")
EARLY = Ballot(OLD.time, OLD.actor)
NOW = Ballot(WALL << 16, 9)
LATE = Ballot(NOW.time + (50 << 16), 9)


def keep_register(hand, key, promised=EARLY, accepted=EARLY, value=OLD):
    register = Register(promised, accepted, blob(value) if value else b"")
    hand.store.apply({}, Aside({}, {}, {key: encode_register(register)}))


class Cluster:
    """Three nodes. n1 is asked, and messages go round until all is quiet."""

    def __init__(self, *, batches):
        self.hands = {name: Hand(me=name, seed=seed) for seed, name in enumerate((N1, N2, N3))}
        self.hands[N1].local.batch_from = 0 if batches else config.PENDING_MAX
        for hand in self.hands.values():
            hand.wait(0)
        self.mute, self.gone = set(), set()
        self.meddle = lambda message: None
        self.replies, self.kinds = [], set()

    def carry(self, sender, sent):
        queue = [(sender, sent)]
        while queue:
            sender, sent = queue.pop(0)
            self.replies += to(CLIENT, sent)
            for name, hand in self.hands.items():
                if (messages := to(name, sent)) and name in self.gone:
                    queue.append((sender, self.hands[sender].lose(name)))
                elif messages and name not in self.mute:
                    self.kinds.update(map(type, messages))
                    self.meddle(messages[0])
                    queue.append((name, hand.say(sender, *messages)))
            if sent := self.hands[sender].commit():
                queue.append((sender, sent))

    def outcome(self, requests):
        self.carry(N1, self.hands[N1].hear(CLIENT, *requests))
        for _ in range(60):
            for name, hand in self.hands.items():
                hand.trust()
                self.carry(name, hand.wait(20))
        replies = {
            r.rid: (r.error, r.maybe_applied) if isinstance(r, m.Failed) else r.reply
            for r in self.replies
        }
        assert len(self.replies) == len(replies) == len(requests)
        return replies, [self.held(hand, key) for hand in self.hands.values() for key in KEYS]

    @staticmethod
    def held(hand, key):
        return values(hand.holds(key)), values(decode_register(hand.store.register(key)).value)
