"""Random Redis commands, from a line of grammar for each.

A word in lower case is one of a pool, any other stands for itself. `[a b|c]` is one of its choices or
nothing, and `(a|b)` one of them. No time to live ends while a test runs, and no reply depends on chance.
"""

from __future__ import annotations

import hashlib
import re
from random import Random

from kvnode.fronts.redis.commands import SPECS
from kvnode.protocol.redis.kinds import LIST, pack_collection
from kvnode.protocol.redis.rdb.payload import dump_value
from kvnode.protocol.types import STRING
from tests.harness.fronts import redis_server as edges

Command = tuple[bytes, ...]


def _words(text: str) -> tuple[bytes, ...]:
    return tuple(text.encode().split())


KEYS = (b"a", b"b", b"c", b"{a}b", b"\xff\xff\xff\x01\x97\x1ea")
"""The last one is what `a` of database 1 is stored as."""
POOLS = {
    "k": KEYS,
    "text": edges.TEXTS,
    "value": edges.TEXTS + edges.INTEGERS + edges.REALS,
    "short": edges.FIELD_VALUES + edges.INTEGERS,
    "int": edges.INTEGERS,
    "n": edges.SMALL,
    "real": edges.REALS,
    "shortreal": edges.SHORT_REALS,
    "f": edges.FIELDS,
    "glob": (*edges.PATTERNS, b"a*", b"\xff*", b"*b"),
    "s": edges.SECONDS,
    "at": edges.FAR,
    "atms": edges.FAR_MS,
    "db": _words("0 0 1 1 15 16 -1 x"),
    "all": _words("0 100 100 100 x"),
    "m": (*_words("a b c d 1 2 10"), b""),
    "score": _words("0 1 1 2 -1 1.5 -0.25 3e2 inf -inf +inf nan x 0x10"),
    "bound": _words("-inf +inf -inf +inf 0 1 (1 2 (2 1.5 (-inf x (x nan"),
    "lex": _words("- + - + [a (a [c (c [ ( x"),
    "field": _words("u1 u4 u8 u63 i1 i5 i8 i16 i64 u64 i0 x"),
    "bit": _words("0 0 1 7 13 #0 #1 #3 -1 #x"),
    "amount": _words("0 1 -1 7 200 -200 70000 4611686018427387904 x"),
    "over": _words("WRAP SAT sat FAIL FAIL x"),
    "wait": _words("0.002 0.002 2e-3 -1 x"),
    "id": _words("0 0-1 1 1-1 2-0 3 5-2 7 9-9 x 1-x - 18446744073709551616"),
    "newid": _words("1-* 2-* 3-* 5-* 5-* 7-* 9-* 9-* 0-* 0-0 3-1 8 x -* 9-18446744073709551615"),
    "edge": _words("- - + + 0 1 (1 2-0 (2-0 5 (5-1 9 (0-0 (- x"),
    "end": _words("LEFT RIGHT left right up"),
    "payload": (
        dump_value(STRING, b"7"),
        dump_value(LIST, pack_collection([b"a", b""])),
        b"x" * 12,
    ),
}
GRAMMAR = """
GET k; GETDEL k; STRLEN k; INCR k; DECR k; GETRANGE k n n; SUBSTR k n n; SETRANGE k n text
SET k value [NX|XX] [GET] [EX s|PX s|EXAT at|PXAT atms|KEEPTTL] ; SET k value [NX|KEEPTTL|EX s] [XX|PX s]
SETNX k text; GETSET k text; APPEND k text; SETEX k s text; PSETEX k s text
GETEX k [EX s|PX s|EXAT at|PXAT atms|PERSIST]; INCRBY k int; DECRBY k int; INCRBYFLOAT k real
MGET k [k] [k]; MSET k text [k text] [k text]; MSETNX k text [k text]
LCS k k [LEN] [IDX] [MINMATCHLEN n] [WITHMATCHLEN] [MINMATCHLEN n]
SETBIT k n (0|1|n); GETBIT k n; BITCOUNT k [n n|n n BIT|n n byte]; BITPOS k (0|1|n) [n|n n|n n BIT]
BITFIELD k [OVERFLOW over] (GET field bit|SET field bit amount|INCRBY field bit amount) [INCRBY field bit n]
BITFIELD_RO k [GET field bit] [GET field bit|SET field bit n]

DEL k [k] [k]; UNLINK k [k]; EXISTS k [k] [k]; TOUCH k [k]; TYPE k; RENAME k k; RENAMENX k k
COPY k k [DB db] [REPLACE]; MOVE k db; SELECT db; KEYS glob; DBSIZE; FLUSHDB [SYNC|ASYNC]
DUMP nokey; RESTORE k (0|0|-1|x) payload [REPLACE] [ABSTTL] [IDLETIME n|FREQ n] [FREQ n]
SCAN 0 COUNT 1000 [MATCH glob] [TYPE string|TYPE hash|TYPE zset]
EXPIRE k s [NX|xx] [XX]; PEXPIRE k s [NX|XX]; EXPIREAT k at [NX|XX|GT] [LT]; PEXPIREAT k atms [gt|lt]
TTL k; PTTL k; EXPIRETIME k; PEXPIRETIME k; PERSIST k; OBJECT (REFCOUNT|FREQ) nokey
PING [text]; ECHO text; CLIENT SETNAME text; CLIENT GETNAME; WAIT (x|0) (x|-1); CLIENT KILL ID (0|x)
FUNCTION LIST [WITHCODE] [LIBRARYNAME glob]; FUNCTION FLUSH [ASYNC]
(PUBLISH|SPUBLISH) k text; PUBSUB (NUMPAT|NUMSUB k|CHANNELS glob|SHARDNUMSUB k k)

HSET k f short [f short]; HSET k f short f short f short; HMSET k f short; HSETNX k f short; HGET k f
HMGET k f [f]; HGETALL k; HKEYS k; HVALS k; HLEN k; HEXISTS k f; HSTRLEN k f; HDEL k f [f]
HINCRBY k f int; HINCRBYFLOAT k f shortreal; HSCAN k 0 [MATCH glob] [COUNT n]
HRANDFIELD k all [WITHVALUES]

LPUSH k m [m] [m]; RPUSH k m m m; LPUSHX k m [m]; RPUSHX k m; LPOP k [n]; RPOP k [n]; LLEN k; LINDEX k n
LRANGE k n n; LRANGE k 0 -1; LPOS k m [RANK n] [COUNT n] [MAXLEN n]; LSET k n m; LTRIM k n n; LREM k n m
LINSERT k (BEFORE|after) m m; LMOVE k k end end; RPOPLPUSH k k; LMPOP (1 k|2 k k|0) end [COUNT n]
(BLPOP|BRPOP) k [k] wait; (BLMOVE k k end end|BRPOPLPUSH k k) wait; BLMPOP wait (1 k|2 k k) end [COUNT n]

SADD k m [m] [m]; SADD k m m m; SREM k m [m]; SCARD k; SMEMBERS k; SISMEMBER k m; SMISMEMBER k m [m]
SSCAN k 0 COUNT 100 [MATCH glob]; SPOP k (all|-1); SRANDMEMBER k all; SMOVE k k m; SUNION k [k]
SINTER k [k]; SDIFF k [k]; SINTERCARD (1 k|2 k k|0) [LIMIT n]; SUNIONSTORE k k [k]; SINTERSTORE k k [k]
SDIFFSTORE k k [k]

ZADD k [NX|XX] [GT|LT] [CH] [INCR] score m [score m]; ZADD k 1 m 2 m score m; ZINCRBY k score m
ZREM k m [m]; ZCARD k; ZSCORE k m; ZMSCORE k m [m]; ZRANK k m; ZREVRANK k m; ZCOUNT k bound bound
ZRANGE k n n [REV] [WITHSCORES]; ZRANGE k bound bound BYSCORE [REV] [LIMIT n n] [WITHSCORES]
ZREVRANGE k n n [WITHSCORES]; ZRANGEBYSCORE k bound bound [WITHSCORES] [LIMIT n n]
ZREVRANGEBYSCORE k bound bound [WITHSCORES] [LIMIT n n]; ZRANGESTORE k k (n n|bound bound BYSCORE) [REV]
ZREMRANGEBYRANK k n n; ZREMRANGEBYSCORE k bound bound; ZPOPMIN k [n]; ZPOPMAX k [n]
ZMPOP (1 k|2 k k) (MIN|MAX) [COUNT n]; ZSCAN k 0 COUNT 100 [MATCH glob]; ZRANDMEMBER k all [WITHSCORES]
ZUNION (1 k|2 k k|2 k k WEIGHTS score score) [AGGREGATE MIN|AGGREGATE MAX] [WITHSCORES]
ZINTER (1 k|2 k k|2 k k WEIGHTS score score) [AGGREGATE SUM|AGGREGATE MAX] [WITHSCORES]
ZDIFF (1 k|2 k k|0) [WITHSCORES]; ZINTERCARD (1 k|2 k k) [LIMIT n]; ZDIFFSTORE k (1 k|2 k k)
ZUNIONSTORE k (1 k|2 k k|2 k k WEIGHTS score score); ZINTERSTORE k (1 k|2 k k) [AGGREGATE MIN]
(BZPOPMIN|BZPOPMAX) k [k] wait; BZMPOP wait (1 k|2 k k) (MIN|MAX) [COUNT n]

ZADD level 0 m 0 m; ZLEXCOUNT level lex lex; ZRANGEBYLEX level lex lex [LIMIT n n]
ZREVRANGEBYLEX level lex lex [LIMIT n n]; ZREMRANGEBYLEX level lex lex; ZRANGE level lex lex BYLEX [REV]

XADD k newid f short [f short]; XADD k newid f short; XLEN k; XDEL k id [id]
XADD k [NOMKSTREAM] [MAXLEN n|MINID id|MAXLEN = n LIMIT n|LIMIT 1] newid f short
XTRIM k (MAXLEN n|MAXLEN = n|MINID id|LIMIT n) [LIMIT n|MINID id]; XRANGE k - +
(XRANGE|XREVRANGE) k edge edge [COUNT n]; XREAD [COUNT n] [BLOCK 2|BLOCK -1] STREAMS (k id|k $|k k id id)

XADD log newid f short; XADD log newid f short; XGROUP CREATE log G 0 MKSTREAM; XDEL log id
XGROUP CREATE k (G|H) (id|$) [MKSTREAM] [ENTRIESREAD n]; XGROUP SETID (log|k) G (id|$) [ENTRIESREAD n]
XGROUP (DESTROY k G|DELCONSUMER log G m|CREATECONSUMER log G NEW); XACK (log|k) G id [id]
XREADGROUP GROUP G m [COUNT n] [BLOCK 2] [NOACK] STREAMS (log >|log >|log id|k $|log k > >)
XPENDING (log|k) G; XPENDING log G IDLE (900000|x) edge edge n [m]; XINFO CONSUMERS k H
XCLAIM (log|k) G m (0|0|900000|x) id [id] [IDLE n|RETRYCOUNT n|LASTID id] [FORCE] [JUSTID]
XAUTOCLAIM (log|k) G m (0|0|900000|x) edge [COUNT n] [JUSTID]
XSETID (log|k) id [ENTRIESADDED n] [MAXDELETEDID id]
"""
"""A paragraph for each kind of value. Ranges of members mean something only where scores are equal."""
GROUPS = [
    [line.strip() for line in re.split("[;\n]", paragraph)]
    for paragraph in GRAMMAR.strip().split("\n\n")
]
TIMES = {b"TTL": 600, b"EXPIRETIME": 600, b"PTTL": 600_000, b"PEXPIRETIME": 600_000}
"""Commands that tell a time -> by how much it may differ: the servers are asked one after the other."""
UNORDERED = set(
    _words("KEYS SCAN SSCAN ZSCAN SMEMBERS SUNION SINTER SDIFF")
    + _words("SPOP SRANDMEMBER HRANDFIELD ZRANDMEMBER")
)
"""Commands whose replies have no order."""
JUNK = (b"", b"x", b"NX", b"WITHSCORES")
CALL = b"return redis.%b(unpack(ARGV))"
SCRIPTS = (
    b"return {1, 2.9, -1.5, 'x', true, false, {KEYS[1], {ARGV[1]}}, nil, 5}",
    b"return redis.status_reply(ARGV[1])",
    b"return redis.error_reply('MINE ' .. #ARGV[1])",
    b"return {ok = 'fine'}",
    b"return redis.sha1hex(ARGV[1])",
    b"return tonumber(ARGV[1])",
    b"return cjson.encode({ARGV[1], 1.5, true})",
    b'return cjson.decode(\'{"a": [1, "b"]}\').a',
    b"redis.setresp(3) return redis.pcall('hgetall', KEYS[1])",
    b"return type(redis.pcall('get', KEYS[1]))",
    b"redis.call('set', KEYS[1], #ARGV[1] / 4) return redis.call('get', KEYS[1])",
)


def expand(draw: Random, line: str, pools: dict[str, tuple[bytes, ...]] = POOLS) -> Command:
    """A command of this line."""

    def choose(found: re.Match[str]) -> str:
        left_out = found[0].startswith("[") and draw.random() < 0.55
        return "" if left_out else draw.choice(found[0][1:-1].split("|"))

    words = re.sub(r"\[.*?\]|\(.*?\)", choose, line).split()
    return tuple(draw.choice(pools[word]) if word in pools else word.encode() for word in words)


def random_command(draw: Random, lines: list[str]) -> Command:
    """One in ten has a word too many, too few, or a wrong one. Keys stay keys."""
    command = expand(draw, draw.choice(lines))
    junk = draw.choice(JUNK)
    if draw.random() < 0.9 or command[0] in UNORDERED or command[0] in (b"WAIT", b"CLIENT"):
        return command
    spoilt = draw.choice(((*command, junk), command[:-1], (*command[:-1], junk)))
    spec = SPECS[command[0].decode().lower()]
    if spec.name == "object":  # its subcommands have the keys
        spec = SPECS[f"object|{command[1].decode().lower()}"]
    keyless = spoilt[:1] != command[:1] or (spec.counts(spoilt) and b"" in spec.keys(spoilt))
    return command if keyless else spoilt


def on_keys(draw: Random, lines: list[str]) -> Command:
    """A command that names its keys, and whose reply can be compared inside another one."""
    while True:
        command = random_command(draw, lines)
        spec = SPECS[command[0].decode().lower()]
        if spec.counts(command) and spec.keys(command) and command[0] not in {*TIMES, *UNORDERED}:
            return command


def random_commands(draw: Random, lines: list[str]) -> list[Command]:
    """One command, or a transaction, or a script with what it needs."""
    key, text = draw.choice(KEYS), draw.choice(edges.FIELD_VALUES[:3] + edges.SMALL)
    match draw.randrange(20):
        case 0 | 1:
            watch = draw.choice(([], [(b"WATCH", key)], [(b"WATCH", key), (b"SET", key, text)]))
            queued = [on_keys(draw, lines) for _ in range(draw.randrange(4))]
            queued += draw.choice(([], [], [], [(b"GET",)], [expand(draw, "SELECT db")]))
            return [*watch, (b"MULTI",), *queued, draw.choice([(b"EXEC",)] * 5 + [(b"DISCARD",)])]
        case 2 | 3:
            command = on_keys(draw, lines)
            spec = SPECS[command[0].decode().lower()]
            keys = spec.keys(command)
            if command[0] in (b"MOVE", b"COPY", b"OBJECT") or "blocking" in spec.flags:
                return [command]
            keys = keys[draw.randrange(2) :]  # a script need not declare them
            name = draw.choice((b"EVAL", b"EVAL", b"EVAL", b"EVAL_RO"))
            script = CALL % draw.choice((b"call", b"pcall", b"pcall"))
            return [(name, script, b"%d" % len(keys), *keys, *command)]
        case 4:
            script = draw.choice(SCRIPTS)
            digest = hashlib.sha1(script, usedforsecurity=False).hexdigest().encode()
            before = draw.choice(((b"LOAD", script), (b"EXISTS", digest), (b"FLUSH",)))
            name = draw.choice((b"EVALSHA", b"EVALSHA", b"EVALSHA_RO"))
            return [(b"SCRIPT", *before), (name, digest, b"1", key, text)]
        case _:
            return [random_command(draw, lines)]
