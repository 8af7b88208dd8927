"""Random input to `cjson`, `cmsgpack`, `struct` and `redis.call`: each gets a reply, and leaves valid values.

python -m tests.harness.fronts.scriptfuzz [ROUNDS] [SEED]
"""

from __future__ import annotations

import sys
from random import Random

from kvnode.core.functions import GONE, Problem
from kvnode.core.functions.evaluation import ScriptJob
from kvnode.core.functions.packing import unpack_reply
from kvnode.fronts.redis.table import TOP
from kvnode.protocol.limits import meta_problem
from tests.harness.fronts.lua import evaluate

JSON = rb'[ ] { } " : , 1e999 -1 \ud800 \u00e9 null "a"'.split() + [b"\xff", b"[" * 2_000]  # noqa: RUF005
JSON += b"007 +1 0x1p99999 0x . e- inf nan \\".split()
WORDS = b"a a a b b 0 1 1 2 -1 -9 1.5 inf (1 [a - + LEFT MIN COUNT LIMIT REV WEIGHTS NX".split()
PACKED = b"\x00\x01\x7f\x81\x82\x91\x92\xa1\xc0\xc1\xc3\xca\xcb\xcf\xd0\xd9\xdc\xdd\xdf\xff"
FORMAT = b"<>! xbBhHlLTiIcsfd0139q\xff"
DECODERS = (
    b"return cmsgpack.pack(cmsgpack.unpack(ARGV[1]))",
    b"return struct.pack(ARGV[2], struct.unpack(ARGV[2], ARGV[1]))",
    b"return struct.size(ARGV[2])",
)
SIGNS_OF_A_BUG = ("bad argument to", "not enough memory", "MB of memory")
"""What a script is told if a function of Python raises."""


def fuzz(rounds: int, seed: int) -> None:
    """Raises AssertionError."""
    draw, held, names = Random(seed), {b"a": GONE, b"b": GONE}, [name.encode() for name in TOP]
    for _ in range(rounds):
        if draw.randrange(4):
            script = b"return redis.call(unpack(ARGV))"
            argv = [draw.choice(names), *draw.choices(WORDS, k=draw.randint(0, 5))]
        elif draw.randrange(2):
            script = draw.choice(DECODERS)
            argv = [
                bytes(draw.choices(of, k=draw.randint(0, n)))
                for of, n in ((PACKED, 20), (FORMAT, 5))
            ]
        else:
            script = b"return cjson.encode(cjson.decode(ARGV[1]))"
            argv = [b"".join(draw.choices(JSON, k=draw.randint(0, 6)))]
        step = (b"a", b"EVAL", (script, b"rw", b"2", b"a", b"b", *argv), (b"b",))
        result = evaluate(ScriptJob(1, [[step]], held, 1_000, 10_000))
        replies = unpack_reply(result.replies[0])
        assert isinstance(replies, tuple) or (replies.aborts and not result.changes)
        (reply,) = replies if isinstance(replies, tuple) else (replies,)
        text = reply.text if isinstance(reply, Problem) else ""
        assert not any(sign in text for sign in SIGNS_OF_A_BUG), (seed, argv, held, text)
        held = held | result.changes
        assert not any(c.value and meta_problem(c.value, c.kind) for c in held.values()), (
            seed,
            argv,
        )


if __name__ == "__main__":
    given = [*map(int, sys.argv[1:])]
    fuzz(*(given + [500_000, Random().getrandbits(32)][len(given) :]))
    print("scripts: every input got a reply")
