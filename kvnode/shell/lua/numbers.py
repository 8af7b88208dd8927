"""The Lua library `bit`, and the random numbers of `math`.

Promises: the same results as in Redis, also after `math.randomseed`. Arguments may be strings with
numbers, and those too many are ignored. Never: hands Lua an object of Python.
"""

from __future__ import annotations

import math
import operator
import struct
from collections.abc import Callable, Sequence
from functools import reduce
from hashlib import blake2b
from typing import Any

from kvnode.shell.lua.values import LuaMisuse, number_argument

WORD = 1 << 32
_ROUNDER = 2.0**52 + 2.0**51
"""Added to a float, it leaves the rounded number in the lowest bits. That is how `bit` converts."""


def _word(args: Sequence[Any], place: int, name: str) -> int:
    return int.from_bytes(struct.pack(">d", number_argument(args, place, name) + _ROUNDER)[4:])


def _signed(word: int) -> int:
    return (word + WORD // 2) % WORD - WORD // 2


def _whole(args: Sequence[Any], place: int, name: str) -> int:
    """An argument as an `int` of C."""
    number = number_argument(args, place, name)
    return _signed(int(number)) if abs(number) < 2**63 else 0


def _tohex(*args: Any) -> bytes:
    digits = _signed(_word(args, 2, "tohex")) if args[1:] else 8
    text = (b"%08X" if digits < 0 else b"%08x") % _word(args, 1, "tohex")
    return text[8 - min(abs(digits), 8) :]


_OPERATIONS: dict[str, tuple[int, Callable[..., int]]] = {
    "tobit": (1, lambda word: word),
    "bnot": (1, operator.invert),
    "band": (0, lambda *words: reduce(operator.and_, words)),
    "bor": (0, lambda *words: reduce(operator.or_, words)),
    "bxor": (0, lambda *words: reduce(operator.xor, words)),
    "lshift": (2, lambda word, by: word << by % 32),
    "rshift": (2, lambda word, by: word >> by % 32),
    "arshift": (2, lambda word, by: _signed(word) >> by % 32),
    "rol": (2, lambda word, by: (word * WORD + word) << by % 32 >> 32),
    "ror": (2, lambda word, by: (word * WORD + word) >> by % 32),
    "bswap": (1, lambda word: int.from_bytes(word.to_bytes(4), "little")),
}
"""Name -> how many words of 32 bits without a sign it takes, 0 for one or more, and what it does."""


def _on_words(name: str, count: int, operation: Callable[..., int]) -> Callable[..., int]:
    def function(*args: Any) -> int:
        places = range(1, (count or len(args) or 1) + 1)
        return _signed(operation(*[_word(args, place, name) for place in places]))

    return function


BIT: dict[str, Callable[..., Any]] = {
    "tohex": _tohex,
    **{name: _on_words(name, *row) for name, row in _OPERATIONS.items()},
}


class Rand48:
    """`math.random` and `math.randomseed` by the generator `lrand48` of POSIX, as in Redis."""

    def __init__(self, seed: int) -> None:
        self.next_seed: int | None = seed
        """The seed of a job, until its first number is drawn. It is hashed: jobs count upward."""
        self._state = 0

    def functions(self) -> dict[str, Callable[..., Any]]:
        """Its functions by name."""
        return {"random": self._random, "randomseed": self._seed}

    def _seed(self, *args: Any) -> None:
        self.next_seed = None
        self._state = _whole(args, 1, "randomseed") % WORD << 16 | 0x330E

    def _random(self, *args: Any) -> float:
        if self.next_seed is not None:
            self._state = int.from_bytes(blake2b(b"%d" % self.next_seed, digest_size=6).digest())
            self.next_seed = None
        self._state = (self._state * 0x5DEECE66D + 0xB) % (1 << 48)
        most = WORD // 2 - 1
        fraction = (self._state >> 17) % most / most
        if not args:
            return fraction
        if len(args) > 2:
            raise LuaMisuse("wrong number of arguments")
        low, high = _whole(args, 1, "random") if args[1:] else 1, _whole(args, len(args), "random")
        if low > high:
            raise LuaMisuse(f"bad argument #{len(args)} to 'random' (interval is empty)")
        return float(math.floor(fraction * (high - low + 1)) + low)
