"""Random commands on collections of some hundred elements, and a check of their stored pages."""

from __future__ import annotations

from collections.abc import Mapping
from random import Random

from kvnode.core.functions import Content
from kvnode.sim.judge.pages import page_problems
from tests.peers.grammar import CALL, Command, expand

LINES = {
    "list": """
        RPUSH k members; LPUSH k members; RPUSH k m; LPUSH k m; LPOP k [few]; RPOP k [few]; LLEN k
        LINDEX k n; LRANGE k n n; LRANGE k 0 -1; LPOS k m [RANK -1|RANK 2] [COUNT few] [MAXLEN n]
        LSET k n m; LTRIM k few (-1|-3|-40|200); LREM k (0|1|-1|2) m; LINSERT k (BEFORE|AFTER) m m
        LMOVE k k (LEFT|RIGHT) (LEFT|RIGHT); LMPOP 2 k k LEFT COUNT few""",
    "hash": """
        HSET k pairs; HSET k m m; HSETNX k m m; HGET k m; HMGET k members; HDEL k members; HDEL k m
        HLEN k; HEXISTS k m; HSTRLEN k m; HINCRBY k m n; HGETALL k; HKEYS k; HVALS k
        HRANDFIELD k 9999""",
    "set": """
        SADD k members; SADD k m; SREM k members; SREM k m; SCARD k; SMEMBERS k; SISMEMBER k m
        SMISMEMBER k members; SMOVE k k m; (SUNION|SINTER|SDIFF) k k; SINTERCARD 2 k k
        (SUNIONSTORE|SUNIONSTORE|SINTERSTORE|SDIFFSTORE) k k k; SRANDMEMBER k 9999""",
    "zset": """
        ZADD k [CH] [GT|NX] scored; ZADD k scored; ZADD k scored; ZINCRBY k score m; ZREM k members
        ZCARD k; ZSCORE k m; ZMSCORE k members; (ZRANK|ZREVRANK) k m; ZCOUNT k bound bound
        ZRANGE k n n [REV] [WITHSCORES]; ZRANGE k bound bound BYSCORE [REV] [LIMIT few n]
        ZRANGE k 0 -1 WITHSCORES; ZREMRANGEBYRANK k few few; ZREMRANGEBYSCORE k bound bound
        (ZPOPMIN|ZPOPMAX) k [few]; ZRANGESTORE k k few -2; ZUNIONSTORE k 2 k k AGGREGATE MAX""",
    "lex": """
        ZADD k level; ZADD k level; ZREM k members; ZLEXCOUNT k lex lex; ZRANK k m
        (ZRANGEBYLEX|ZREVRANGEBYLEX) k lex lex [LIMIT few n]; ZREMRANGEBYLEX k lex lex""",
    "stream": """
        XADD k next m m; XADD k next m m; XADD k next m m; XADD k next m m m m; XLEN k; XDEL k id id id
        XADD k (MAXLEN 60|NOMKSTREAM) next m m; XTRIM k (MAXLEN 50|MINID old); XRANGE k - +
        (XRANGE|XREVRANGE) k id id [COUNT few]; XREAD [COUNT few] STREAMS k k id id""",
    "groups": """
        XADD k next m m; XADD k next m m; XADD k next m m; XADD k next m m; XADD k next m m
        XADD k next m m; XADD k MAXLEN 40 next m m; (XDEL k id|XTRIM k MINID old|XLEN k)
        XGROUP CREATE k g (0|0|$|id) [MKSTREAM] [ENTRIESREAD few]; XGROUP CREATE k g 0 MKSTREAM
        XGROUP (SETID k g id|SETID k g 0 ENTRIESREAD few|DESTROY k g|CREATECONSUMER k g c|DELCONSUMER k g c)
        XREADGROUP GROUP g c [COUNT few] STREAMS k >; XREADGROUP GROUP g c [COUNT few] STREAMS k (0|id)
        XREADGROUP GROUP g c COUNT few [NOACK] STREAMS k k > (>|id); XACK k g id id id; XPENDING k g
        XPENDING k g [IDLE 0|IDLE 500000] (-|id) (+|id) few [c]
        XCLAIM k g c (0|500000) id id id [IDLE 900000|TIME 5] [RETRYCOUNT few] [JUSTID] [LASTID id]
        XCLAIM k g c 0 id id FORCE [JUSTID]; XAUTOCLAIM k g c (0|500000) (-|id) [COUNT few] [JUSTID]
        XINFO (STREAM k|GROUPS k|CONSUMERS k g); XINFO STREAM k FULL [COUNT 0|COUNT few]""",
}
ON_KEYS = "RENAME k k; COPY k k REPLACE; COPY k k REPLACE; DEL k; TYPE k; EXPIRE k 9999; PERSIST k"
UNORDERED = set(b"HGETALL HKEYS HVALS HRANDFIELD SMEMBERS SUNION SINTER SDIFF SRANDMEMBER".split())
MEMBERS = [b"", *(b"%d" % n for n in range(150)), *(b"alike " * 9 + b"%d" % n for n in range(40))]
SCORES = [b"%g" % (n / 2) for n in range(-12, 12)]


class LargeCommands:
    """The commands on one type."""

    def __init__(self, draw: Random, kind: str) -> None:
        self._draw = draw
        self._lines = [line for row in LINES[kind].strip().splitlines() for line in row.split(";")]
        self._time = 100

    def one(self) -> Command:
        """A single command."""
        draw = self._draw
        line = draw.choice(ON_KEYS.split(";") if draw.random() < 0.03 else self._lines)
        return tuple(word for name in expand(draw, line, {}) for word in self._words(name))

    def some(self) -> list[Command]:
        """A command, a transaction, or a script that may not declare its keys."""
        command, chance = self.one(), self._draw.random()
        if chance < 0.1:
            return [(b"MULTI",), command, self.one(), self.one(), (b"EXEC",)]
        if chance < 0.25 and command[0] not in UNORDERED:
            keys = self._draw.sample([b"a", b"b"], self._draw.randrange(3))
            return [(b"EVAL", CALL % b"pcall", b"%d" % len(keys), *keys, *command)]
        return [command]

    def _words(self, name: bytes) -> list[bytes]:
        draw = self._draw
        many = draw.choices(MEMBERS, k=draw.randint(1, 40))
        self._time += name == b"next" and draw.random() < 0.7
        choices = {
            b"k": lambda: [draw.choice((b"a", b"a", b"b"))],
            b"g": lambda: [draw.choice((b"g", b"g", b"g", b"", b"{other}"))],
            b"c": lambda: [draw.choice((*MEMBERS[:5], MEMBERS[-1]))],
            b"m": lambda: many[:1],
            b"n": lambda: [b"%d" % draw.randint(-90, 90)],
            b"few": lambda: [b"%d" % draw.randint(1, 12)],
            b"members": lambda: many,
            b"pairs": lambda: [word for m in many for word in (m, draw.choice(MEMBERS))],
            b"scored": lambda: [word for m in many for word in (draw.choice(SCORES), m)],
            b"level": lambda: [word for m in many for word in (b"0", m)],
            b"score": lambda: [draw.choice(SCORES)],
            b"bound": lambda: [draw.choice((b"", b"(")) + draw.choice([*SCORES, b"-inf", b"inf"])],
            b"lex": lambda: [draw.choice((b"[", b"(")) + many[0]],
            b"next": lambda: [b"%d-*" % self._time],
            b"id": lambda: [b"%d" % (self._time - draw.randrange(50))],
            b"old": lambda: [b"%d" % (self._time - draw.randint(20, 90))],
        }
        return choices[name]() if name in choices else [name]


def assert_sound(contents: Mapping[bytes, Content]) -> None:
    """Every head finds its pages, and no page of a live collection is forgotten."""
    assert page_problems(contents, collected=False) == []
