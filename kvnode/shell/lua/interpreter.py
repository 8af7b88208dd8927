"""The interpreter: carries out the steps of a job, and runs each script in the sandbox.

Promises: a script reaches the keys of its database and nothing else. As in Redis, what it has written before
an error stays, unless Redis would not have given that error.
Never: limits time, or survives a crash of Lua: `child.py` and `process.py` see to that.
"""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Callable, Iterable, Mapping
from importlib.resources import files
from typing import Any

from lupa.lua51 import LuaRuntime
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Content, Problem, Reply
from kvnode.core.functions.content import SYNTAX, Changes, Refused, refused_read
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult, Step
from kvnode.core.functions.packing import pack_reply
from kvnode.fronts.redis.scripts.calls import JobKeys, ScriptKeys
from kvnode.fronts.redis.scripts.requests import WRITES, sha_of, split_mode
from kvnode.protocol import causes
from kvnode.protocol.notifications import Publication
from kvnode.protocol.redis.databases import MARK, split_key
from kvnode.protocol.transactions import COMPILES, SCRIPT, KeyStep
from kvnode.shell.lua.binary import Cmsgpack, LuaStruct
from kvnode.shell.lua.cjson import Cjson
from kvnode.shell.lua.numbers import BIT, Rand48
from kvnode.shell.lua.values import (
    LuaLimit,
    LuaMisuse,
    line_of,
    printed,
    reply_from,
    text_of,
    to_lua,
)

NO_COMMAND = b"ERR Please specify at least one argument for this redis lib call"
BAD_ARGUMENT = b"ERR Lua redis lib command arguments must be strings or integers"
NO_MEMORY = b"ERR not enough memory"
OVER_MEMORY = refused_read(
    f"ERR the script needs more than {config.SCRIPT_MEMORY_BYTES >> 20} MB of memory. "
    "It has written nothing"
)
SHEBANG_FLAGS = {
    b"",
    b"no-writes",
    b"allow-oom",
    b"allow-stale",
    b"no-cluster",
    b"allow-cross-slot-keys",
}
DATABASES = {b"%d" % db: db for db in range(config.DATABASES)}
REPL_ALL = 3
ERROR_BYTES_MAX = 4_096
ARGUMENTS_MAX = 1_000
BUSY = Problem("TRYAGAIN other scripts kept the Lua process of this node busy. Nothing was done")

Begins = Callable[[ScriptJob, int], bool]
"""Is told the number of each step before the step, and tells whether there is still time for it."""


class NotCompiled(Refused):
    """A script has a syntax error."""


def _no_attributes(*_: object) -> None:
    raise AttributeError("objects of Python have no attributes in Lua")


def _for_lua(
    function: Callable[..., Any], refusals: dict[bytes, Problem]
) -> Callable[..., tuple[Any, bytes | None]]:
    """A function as the sandbox calls it: it returns its value, or nil and an error."""

    def called(*args: Any) -> tuple[Any, bytes | None]:
        try:
            return function(*args), None
        except LuaMisuse as misuse:
            text = str(misuse).encode()
            if isinstance(misuse, LuaLimit):
                refusals[text] = Problem(str(misuse), aborts=True)
            return None, text
        except TypeError, ValueError, OverflowError:
            return None, b"wrong number or type of arguments"
        except MemoryError:
            refusals[b"not enough memory"] = OVER_MEMORY
            return None, b"not enough memory"

    return called


def _sha1hex(*args: Any) -> bytes:
    if len(args) != 1:
        raise LuaMisuse("wrong number of arguments")
    return sha_of(printed(args[0]) or b"")


def _set_replication(targets: Any = None) -> None:
    if targets != REPL_ALL:
        raise LuaLimit("every write is replicated here: only REPL_ALL can be set")


def _check_acl(*_: Any) -> None:
    raise LuaLimit("redis.acl_check_cmd is not supported here")


def _shebang(source: bytes) -> tuple[bytes, bool]:
    """The Lua of a script, and whether its first line forbids writes. Raises `LuaMisuse`."""
    if not source.startswith(b"#!"):
        return source, False
    line, end, code = source.partition(b"\n")
    engine, *options = line.split()
    if not end:
        raise LuaMisuse("ERR Invalid script shebang")
    if engine != b"#!lua":
        raise LuaMisuse(f"ERR Unexpected engine in script shebang: {line_of(engine)}")
    flags = []
    for option in options:
        if not option.startswith(b"flags="):
            raise LuaMisuse(f"ERR Unknown lua shebang option: {line_of(option)}")
        flags += option.removeprefix(b"flags=").split(b",")
    if unknown := [flag for flag in flags if flag not in SHEBANG_FLAGS]:
        raise LuaMisuse(f"ERR Unexpected flag in script shebang: {line_of(unknown[0])}")
    return end + code, b"no-writes" in flags


_UNSCOPED_WRITES = split_mode(WRITES)


class Interpreter:
    """One state of Lua, for all scripts of a node."""

    def __init__(self, secret: int | None = None, cpu_ns: Callable[[], int] = int) -> None:
        """secret: what the random numbers of scripts follow from. Only the simulator chooses it.
        cpu_ns: the clock by which transactions are metered.
        """
        self._cpu_ns = cpu_ns
        self._lua = lua = LuaRuntime(
            encoding=None,
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            attribute_filter=_no_attributes,
            max_memory=config.SCRIPT_MEMORY_BYTES,
        )
        self._refusals: dict[bytes, Problem] = {}
        """The errors that the running script was given and Redis would not give, by their texts."""
        self._cjson = Cjson(lua, None)
        self._secret = secrets.randbits(62) if secret is None else secret
        self._random = Rand48(0)
        redis: dict[str, Callable[..., Any]] = {
            "sha1hex": _sha1hex,
            "setresp": self._choose_protocol,
            "acl_check_cmd": _check_acl,
            "set_repl": _set_replication,
        }
        libraries = {
            b"redis": self._library(redis),
            b"cjson": self._library(self._cjson.functions()),
            b"cmsgpack": self._library(Cmsgpack(lua).functions()),
            b"struct": self._library(LuaStruct(lua).functions()),
            b"bit": self._library(BIT),
            b"math": self._library(self._random.functions()),
        }
        sandbox = files("kvnode.shell.lua").joinpath("sandbox.lua").read_bytes()
        self._compile, self._run, self._run_spread, self._cjson.null = lua.execute(
            sandbox,
            self._call,
            self._call_packed,
            lua.table_from(libraries),
            lambda: self._library(Cjson(lua, self._cjson.null).functions()),
        )
        self._compiled: dict[bytes, tuple[Any, bool]] = {}
        """Source -> its function, and whether it may only read."""
        self._compiled_bytes = 0
        self._shared = JobKeys(ScriptJob(0, [], {}, 0, 0), 0)
        self._keys = ScriptKeys(self._shared, {})
        """Those of the script that runs."""
        self._latest = 0
        self._messages: tuple[tuple[int, Publication], ...] = ()
        self._version = 2

    def _library(self, functions: Mapping[str, Callable[..., Any]]) -> Any:
        """A table of functions of Python, for the sandbox to wrap."""
        return self._lua.table_from(
            {name.encode(): _for_lua(f, self._refusals) for name, f in functions.items()}
        )

    def evaluate(self, job: ScriptJob, begins: Begins) -> ScriptResult:
        """Carry out a job."""
        self._random.next_seed = seed = job.seed ^ self._secret
        self._shared = shared = JobKeys(job, seed << 32)
        held, changed, packed, first = shared.paging.open(), {}, [], 0
        self._latest = 0
        self._messages = ()
        work_us = []
        began_ns = self._cpu_ns()
        for steps in job.transactions:
            pushes = len(shared.paging.pushes)
            replies, changes = self._transaction(enumerate(steps, first), held, job, begins)
            packed.append(pack_reply(replies))
            if not changes:
                del shared.paging.pushes[pushes:]
            if self._messages and type(replies) is Problem:
                self._messages = tuple(each for each in self._messages if each[0] < first)
            first += len(steps)
            shared.transaction += 1
            held |= changes
            changed.update(changes)
            ended_ns = self._cpu_ns()
            work_us.append((ended_ns - began_ns) // 1000)
            began_ns = ended_ns
        result = shared.paging.result(packed, {} if shared.missing else changed)
        result.work_us = tuple(work_us)
        result.latest = self._latest
        result.messages = self._messages
        if shared.unsupported:
            result.unsupported = tuple(shared.unsupported)
        if shared.missing:
            result.missing_keys = tuple(shared.missing)
        if len(job.contents) + len(shared.missing) > 1:
            result.unused_keys = tuple([key for key in job.contents if key not in shared.used])
        return result

    def _transaction(
        self, steps: Iterable[tuple[int, Step]], held: Changes, job: ScriptJob, begins: Begins
    ) -> tuple[Reply, Changes]:
        paging = self._shared.paging
        changed: Changes = {}
        try:
            for number, step in steps:
                if not begins(job, number):
                    return paging.abort(Refused(BUSY)), {}
                if number in job.failed:
                    return paging.abort(Refused(job.failed[number])), {}
                if changed:
                    held = held | changed
                if step[1] == SCRIPT:
                    reply, changes = self._script(step, held, job, number)
                else:
                    self._shared.used.update((step[0], *step[3]))
                    reply, changes = paging.step(KeyStep(*step), held)
                    paging.replies.count_writes(
                        changes, changed
                    )  # a script has its own limit of memory
                paging.replies.add(reply)
                changed |= changes
        except Refused as refused:
            return paging.abort(refused), {}
        return paging.replies.take(), changed

    def _script(
        self, step: Step, held: Mapping[bytes, Content], job: ScriptJob, number: int
    ) -> tuple[Reply, Changes]:
        key, _, args, _ = step
        if len(args) < 3 or not (args[2].isdigit() and len(args[2]) < 10):
            return SYNTAX, {}
        source, mode, words = args[0], args[1], args[3:]
        mode, channel_prefixes = _UNSCOPED_WRITES if mode == WRITES else split_mode(mode)
        db = 0 if key < MARK else split_key(key)[0]
        if not key:
            mode, _, named = mode.partition(b" ")
            db = DATABASES.get(named or b"0", config.DATABASES)
        if db >= config.DATABASES:
            return SYNTAX, {}
        self._keys = own = ScriptKeys(self._shared, held, db)
        own.micros = (job.micros or own.micros) + number
        own.channel_prefixes = channel_prefixes
        if job.receivers:
            own.receivers = dict(job.receivers)
        self._version = 2
        self._cjson.changed.clear()
        self._refusals.clear()
        try:
            function, no_writes = self._compiled.get(source) or self._load(source)
            if mode == COMPILES:
                return sha_of(source), {}
            own.read_only = no_writes or mode != WRITES
            returned, value, line = self._run_with(function, len(words[: int(args[2])]), words)
            if not returned and value.startswith(NO_MEMORY):
                return OVER_MEMORY, {}
            reply = (
                reply_from(value, self._version)
                if returned
                else self._uncaught(value, source, line)
            )
        except NotCompiled as error:
            reply = error.problem
        except LuaMisuse as misuse:
            reply = Problem(str(misuse))
        if own.messages:
            self._messages += tuple(zip(itertools.repeat(number), own.messages))
        self._latest = own.micros if own.timed else self._latest
        return reply, own.changes

    def _uncaught(self, text: bytes, source: bytes, line: int) -> Problem:
        """The error that has ended a script. Lua may have put a place before its text."""
        error = _error(text, source, line)
        for given, refusal in self._refusals.items():
            if text.endswith(given):
                return replace(refusal, text=error.text)
        return error

    def _run_with(self, function: Any, keys: int, words: tuple[bytes, ...]) -> Any:
        """Run a script with so many of these words as KEYS, and the rest as ARGV. Lua makes a table
        of arguments much faster than Python does, but has room for only so many.
        """
        if len(words) < ARGUMENTS_MAX:
            return self._run_spread(function, keys, *words)
        table = self._lua.table_from
        return self._run(function, table(words[:keys]), table(words[keys:]))

    def _load(self, source: bytes) -> tuple[Any, bool]:
        code, no_writes = _shebang(source)
        function, problem = self._compile(code, b"@user_script")
        if function is None:
            failure = causes.SCRIPT_NOT_COMPILED(problem=line_of(problem[:ERROR_BYTES_MAX]))
            raise NotCompiled(Problem.of(failure))
        self._compiled_bytes += len(source) + 512
        if self._compiled_bytes > 4 * config.SCRIPT_BYTES_MAX:
            self._compiled, self._compiled_bytes = {}, len(source)
        self._compiled[source] = function, no_writes
        return function, no_writes

    def _call(self, *args: Any) -> tuple[Any, bytes | None]:
        """`redis.call`."""
        command = []
        for word in args:
            if (text := word if type(word) is bytes else text_of(word)) is None:
                return None, BAD_ARGUMENT
            command.append(text)
        if not command:
            return None, NO_COMMAND
        reply = self._keys.call(command)
        if type(reply) is Problem:
            text = reply.text.encode("latin-1", "replace")
            if reply.aborts:
                self._refusals[text] = reply
            return None, text
        return to_lua(self._lua, reply, self._version), None

    def _call_packed(self, words: Any, count: int) -> tuple[Any, bytes | None]:
        return self._call(*[words[place] for place in range(1, count + 1)])

    def _choose_protocol(self, version: Any) -> None:
        if version not in (2, 3):
            raise LuaMisuse("RESP version must be 2 or 3.")
        self._version = version


def _error(text: bytes, source: bytes, line: int) -> Problem:
    """The error of a script, with its place. Lua forgets the line of a call behind `return`."""
    line = line or int(b"\n" not in source)
    place = f", on @user_script:{line}." if line else ""
    return Problem(f"{line_of(text[:ERROR_BYTES_MAX])} script: {sha_of(source).decode()}{place}")
