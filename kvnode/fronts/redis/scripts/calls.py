"""`redis.call`: the commands of one script, on copies of the keys that it has declared.

Promises: a command answers as it does outside a script, and one that fails changes nothing. Time
stands still during a script. Never: touches a key that was not declared.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvnode import config
from kvnode.core.functions import TOO_LARGE, Content, Problem, Reply
from kvnode.core.functions.content import STRING, Refused, enlarges, too_large
from kvnode.core.functions.unpacked import as_stored
from kvnode.fronts.common.asking import Fan, Known, Request, Run
from kvnode.fronts.redis import answers, blocking, pubsub
from kvnode.fronts.redis.commands import Spec, look_up
from kvnode.fronts.redis.databases import SAME_OBJECT
from kvnode.fronts.redis.functions.declared import FUNCTIONS
from kvnode.fronts.redis.keyed import PLAIN, request_of
from kvnode.protocol.notifications import Publication, Topic, total_size_problem

UNKNOWN = Problem("ERR Unknown Redis command called from script")
MISCOUNTED = Problem("ERR Wrong number of args calling Redis command from script")
NOT_ALLOWED = Problem("ERR This Redis command is not allowed from script")
READ_ONLY = Problem("ERR Write commands are not allowed from read-only scripts.")
GROUPS = frozenset(("string", "bitmap", "generic", "hash", "list", "set", "sorted-set"))
"""Of these groups a script may call the commands that name their keys."""
DELETES = (b"del", b"DEL")


class ScriptKeys:
    """The keys of one script while it runs, by the names that it has for them."""

    def __init__(
        self, held: dict[bytes, Content], wall: int, pair_bytes_max: int, seeds: Iterator[int]
    ) -> None:
        self._held = held
        self._wall = wall
        self._before = self._held.copy()
        self._limit = pair_bytes_max
        self._seeds = seeds
        self.read_only = False
        self.micros = wall * 1000
        """What `TIME` tells."""
        self.timed = False
        """Whether the script has asked for that."""
        self._changes: dict[bytes, Content] = {}
        self.oversized: list[bytes] = []
        """The keys of the first writes that were refused for their size. A script may not tell."""
        self.messages: list[Publication] = []
        """What it has published."""
        self._published_bytes = 0
        self.channel_prefixes: tuple[bytes, ...] = (b"",)
        self.receivers: dict[Topic, int] = {}
        """What `PUBLISH` answers."""

    def call(self, command: Sequence[bytes]) -> Reply:
        """Carry out one command."""
        plain = PLAIN.get(command[0])
        short = plain.counts(command) if plain else len(command) == 2 and command[0] in DELETES
        allowed = not self.read_only or (plain is not None and "readonly" in plain.flags)
        if short and allowed and command[1] in self._held:
            # The short way for nearly all commands; what follows would come to the same.
            name, key, args = command[0].upper(), command[1], command[2:]
            if (held := self._held[key]).kind:
                self._held[key] = held = FUNCTIONS.ready_for(
                    name, args, held, self._limit - len(key)
                )
            outcome = FUNCTIONS.single[name](held, args, self._wall)
            reply, after = outcome.reply, outcome.content
            return (
                self._checked(key, reply) if after is None else self._write({key: after}) or reply
            )
        spec = look_up(command)
        if isinstance(spec, Problem):
            return MISCOUNTED if spec.text.startswith("ERR wrong number") else UNKNOWN
        if self.read_only and "write" in spec.flags:
            return READ_ONLY
        try:
            request = self._request(spec, command[1:])
        except Refused as refused:
            return refused.problem
        match request:
            case Known(reply):
                return reply
            case Run() as run:
                return self._run(Fan((run,), lambda replies: replies[0]))
            case Fan() as fan:
                return self._run(fan)
            case _:
                return NOT_ALLOWED

    def _request(self, spec: Spec, args: Sequence[bytes]) -> Request:
        match spec.name:
            case "time":
                self.timed = True
                return Known(tuple(b"%d" % part for part in divmod(self.micros, 1_000_000)))
            case "ping":
                return answers.ping(args)
            case "echo":
                return Known(args[0])
            case "publish" | "spublish":
                message = pubsub.publication(args, sharded=spec.name == "spublish")
                return Known(READ_ONLY if self.read_only else self._publish(message))
            case _ if "blocking" in spec.flags:
                return blocking.parse(spec.name, args).at_once
            case "copy" if [word.upper() for word in args[2:]] in ([], [b"REPLACE"]):
                same = args[0] == args[1]
                run = Run(args[0], b"COPY", tuple(args[2:]), more=(args[1],))
                return Known(SAME_OBJECT) if same else run
            case "copy" | "move":
                return Known(NOT_ALLOWED)
            case _ if spec.group in GROUPS and (spec.first or spec.numkeys):
                return request_of(spec, args, next(self._seeds))
            case _:
                return Known(NOT_ALLOWED)

    def _publish(self, message: Publication) -> Reply:
        if not message.channel.startswith(self.channel_prefixes):
            return Problem("NOPERM this channel is outside the scope of the script's user")
        if problem := total_size_problem(self._published_bytes + message.size):
            return Problem(f"ERR {problem}")
        self._published_bytes += message.size
        self.messages.append(message)
        return self.receivers.get(message.topic, 0)

    def _run(self, fan: Fan) -> Reply:
        keys = [key for run in fan.runs for key in (run.key, *run.more)]
        for key in keys:
            if not 0 < len(key) <= config.KEY_BYTES_MAX:
                most = config.KEY_BYTES_MAX
                return Problem(f"ERR a key has 1 to {most} bytes here, this one has {len(key)}")
            if key not in self._held:
                name = key[:128].decode("latin-1")
                return Problem(
                    f"ERR Script attempted to access undeclared key '{name}': add it to KEYS"
                )
        contents = {key: as_stored(self._held[key]) for key in keys}
        replies, changes = FUNCTIONS.run(
            fan.runs,
            contents,
            lambda run, held: FUNCTIONS.apply(run.function, run.args, held, self._wall),
        )
        return self._write(changes) or fan.join(replies)

    def _write(self, changes: dict[bytes, Content]) -> Problem | None:
        for key, content in changes.items():
            large = len(key) + len(content.value or b"") > self._limit
            if large and enlarges(self._before[key], content):
                return self._too_large(key, content.kind)
        self._held |= changes
        self._changes |= changes
        return None

    def _checked(self, key: bytes, reply: Reply) -> Reply:
        """The reply of a command that has written nothing, with this node's limit in an error of size."""
        return self._too_large(key, STRING) if reply is TOO_LARGE else reply

    def _too_large(self, key: bytes, kind: int) -> Problem:
        if len(self.oversized) < config.OVERSIZED_PREFIXES_MAX:
            self.oversized.append(key)
        return too_large(self._limit, kind)

    @property
    def changes(self) -> dict[bytes, Content]:
        """What the script has written."""
        for key, content in self._changes.items():
            if content.kind:
                self._changes[key] = as_stored(content)
        return self._changes
