"""EVAL, EVALSHA and SCRIPT as requests to the node, and the cache of a node's scripts.

Promises: a script is known from the moment its command is read, so a pipeline may load and use it.
Never: tells other nodes of a script, or keeps one over a restart: libraries load it again after NOSCRIPT.

A script is one run of the function `EVAL`. Its keys are those of the run, and its arguments are the
source, a mode, the number of keys, their names as the script will spell them, and ARGV. Without
keys, a space and its database may follow the mode.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from hashlib import sha1

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import OK, Refused
from kvnode.core.functions.integers import integer
from kvnode.fronts.common.asking import Known, Request, Run, Then, Together
from kvnode.fronts.redis.keyed import TOO_FEW_KEYS
from kvnode.protocol import causes
from kvnode.protocol.redis.databases import MARK
from kvnode.protocol.transactions import COMPILES, READS_ONLY, SCRIPT

Args = Sequence[bytes]

WRITES = b"rw"
"""The usual mode of a script's run, beside `READS_ONLY` and `COMPILES`."""
LIMITED = b"|"
"""Follows the mode of a script whose channels are limited, and comes before their prefix."""
EVALSHA = frozenset((b"evalsha", b"EVALSHA"))

NO_SCRIPT = Problem("NOSCRIPT No matching script. Please use EVAL.")
NEGATIVE = Problem("ERR Number of keys can't be negative")
BAD_FLUSH = Problem("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
NOT_BUSY = Problem("NOTBUSY No scripts in execution right now.")


def sha_of(text: bytes) -> bytes:
    """The name of a script."""
    return sha1(text, usedforsecurity=False).hexdigest().encode()


class ScriptCache:
    """The scripts that one node knows, and the commands that use them."""

    def __init__(self) -> None:
        self._sources: OrderedDict[bytes, bytes] = OrderedDict()
        """SHA-1 -> source; the one that was used last is the last."""
        self._bytes = 0

    def by_source_ro(self, args: Args) -> Request:
        """EVAL_RO."""
        return self.by_source(args, READS_ONLY)

    def by_sha_ro(self, args: Args) -> Request:
        """EVALSHA_RO."""
        return self.by_sha(args, READS_ONLY)

    def load(self, args: Args) -> Request:
        """SCRIPT LOAD."""
        return self.by_source((args[0], b"0"), COMPILES)

    def exists(self, args: Args) -> Request:
        """SCRIPT EXISTS."""
        return Known(tuple(int(sha.lower() in self._sources) for sha in args))

    def kill(self, args: Args) -> Request:
        """SCRIPT KILL."""
        return Known(NOT_BUSY)

    def of_one_key(self, command: Args) -> Together | None:
        """What a known script with one key asks in database 0; None for any other EVALSHA."""
        if len(command) < 4 or command[2] != b"1" or not b"" < command[3] < MARK:
            return None
        source = self._sources.get(command[1])
        if source is None or len(command[3]) > config.KEY_BYTES_MAX:
            return None
        self._sources.move_to_end(command[1])
        return Together((Run(command[3], SCRIPT, (source, WRITES, *command[2:])),))

    def __len__(self) -> int:
        return len(self._sources)

    def by_source(self, args: Args, mode: bytes = WRITES) -> Request:
        """EVAL. Raises `Refused`."""
        source, count = args[0], _key_count(args)
        if len(source) > config.SCRIPT_BYTES_MAX:
            limit = f"the limit is {config.SCRIPT_BYTES_MAX}"
            raise Refused(Problem(f"ERR the script has {len(source)} bytes; {limit}", aborts=True))
        sha = sha_of(source)
        self._forget(sha)
        self._sources[sha] = source
        self._bytes += len(source)
        while len(self) > config.SCRIPTS_KEPT or self._bytes > config.SCRIPTS_KEPT_BYTES:
            self._forget(next(iter(self._sources)))

        def check(replies: Reply) -> Request:
            reply = _only(replies).reply
            if isinstance(reply, Problem) and reply.cause == causes.SCRIPT_NOT_COMPILED:
                self._forget(sha)
            return Known(reply)

        return Then(_script(source, mode, count, args), check)

    def by_sha(self, args: Args, mode: bytes = WRITES) -> Request:
        """EVALSHA. Raises `Refused`."""
        sha = args[0].lower()
        count = _key_count(args) if len(sha) == 40 else 0
        source = self._sources.get(sha)
        if source is None:
            return Known(NO_SCRIPT)
        self._sources.move_to_end(sha)
        return Then(_script(source, mode, count, args), _only)

    def _forget(self, sha: bytes) -> None:
        self._bytes -= len(self._sources.pop(sha, b""))

    def flush(self, args: Args) -> Request:
        """SCRIPT FLUSH."""
        if args[1:] or (args and args[0].upper() not in (b"SYNC", b"ASYNC")):
            return Known(BAD_FLUSH)
        self._sources.clear()
        self._bytes = 0
        return Known(OK)


def _key_count(args: Args) -> int:
    count = integer(args[1])
    if not 0 <= count <= len(args) - 2:
        raise Refused(NEGATIVE if count < 0 else TOO_FEW_KEYS)
    return count


def usable_keys(names: Args) -> list[bytes]:
    """The names in KEYS that can be keys. Libraries pass an empty one for a key that they do not use."""
    return [name for name in names if 0 < len(name) <= config.KEY_BYTES_MAX]


def _script(source: bytes, mode: bytes, count: int, args: Args) -> Together:
    key, *more = usable_keys(args[2 : 2 + count]) or [b""]
    return Together((Run(key, SCRIPT, (source, mode, *args[1:]), more=tuple(more)),))


def with_channels(request: Request, prefix: str | None) -> Request:
    """The same script, which may publish only to channels with this prefix, or with None to none."""
    match request:
        case Then(Together((run,)), then):
            source, mode, *rest = run.args
            mode += LIMITED if prefix is None else LIMITED + LIMITED + prefix.encode()
            return Then(Together((replace(run, args=(source, mode, *rest)),)), then)
    assert isinstance(request, Known), "a script would run without its limit"
    return request


def split_mode(mode: bytes) -> tuple[bytes, tuple[bytes, ...]]:
    """A mode without what `with_channels` has added, and the prefixes of the script's channels."""
    mode, *limits = mode.split(LIMITED)
    return mode, tuple(limits[1:]) if limits else (b"",)


def as_script(command: Args) -> Request:
    """A script that calls one command without keys."""
    source = b"return redis.pcall(unpack(ARGV))"
    return Then(_script(source, WRITES, 0, (source, b"0", *command)), _only)


def _only(replies: Reply) -> Known:
    return Known(replies[0] if isinstance(replies, tuple) else replies)


def pack_only(pack: Callable[[Reply], bytes], replies: Reply) -> bytes:
    """Pack the reply of a script, given that of its transaction."""
    return pack(replies[0] if type(replies) is tuple else replies)
