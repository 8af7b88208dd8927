"""`redis.call`: the commands of one script, on copies of its keys.

Promises: a command answers as it does outside a script, and one that fails changes nothing. Time
stands still during a script. Never: waits for a key or a page that its job lacks: it notes them, and
goes on as if the key were empty, to find what else is missing. The node decides whether such a run counts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvnode import config
from kvnode.core.functions import TOO_LARGE, Content, Problem, Reply
from kvnode.core.functions.content import GONE, NEEDS_PAGES, Refused, too_large
from kvnode.core.functions.evaluation import ScriptJob
from kvnode.core.functions.flows import PUSHES
from kvnode.core.functions.paged.paging import Paging
from kvnode.core.functions.paged.reader import DAMAGED, PagesMissing
from kvnode.core.functions.unpacked import as_stored
from kvnode.fronts.common.asking import Fan, Known, Request, Run
from kvnode.fronts.redis import answers, blocking, pubsub
from kvnode.fronts.redis.commands import Spec, look_up
from kvnode.fronts.redis.databases import SAME_OBJECT
from kvnode.fronts.redis.functions.declared import FUNCTIONS
from kvnode.fronts.redis.keyed import PLAIN, request_of
from kvnode.fronts.redis.table import ON_KEYS, Handler
from kvnode.fronts.redis.unsupported import allowed_in_scripts_of_redis, reported_name
from kvnode.fronts.redis.xread import READS
from kvnode.protocol import causes
from kvnode.protocol.notifications import Publication, Topic, total_size_problem
from kvnode.protocol.redis.databases import MARK, stored_key

UNKNOWN = "ERR Unknown Redis command called from script"
MISCOUNTED = Problem("ERR Wrong number of args calling Redis command from script")
NOT_ALLOWED = "ERR This Redis command is not allowed from script"
READ_ONLY = Problem("ERR Write commands are not allowed from read-only scripts.")
DISCARDED = Problem("ERR this run of the script lacks keys or pages")
DELETES = (b"del", b"DEL")


class JobKeys:
    """What the scripts of one job share."""

    def __init__(self, job: ScriptJob, seed: int) -> None:
        self.job = job
        self.seed = seed
        self.paging = Paging(FUNCTIONS, job)
        self.missing: dict[bytes, None] = {}
        """The stored keys that scripts have used, and that the job lacks."""
        self.used: set[bytes] = set()
        self.calls_ahead = 0
        """The commands since the first one that lacked a key or a page, with that one."""
        self.transaction = 0
        """The place in the job of the one that runs."""
        self.unsupported: dict[tuple[int, str], None] = {}
        """The unsupported commands that scripts have called, each with that place."""

    def note_unsupported(self, name: str) -> None:
        """A script has called such a command. It may hide the error."""
        if name and len(self.unsupported) < config.UNSUPPORTED_KEPT:
            self.unsupported[self.transaction, name] = None


class ScriptKeys:
    """The keys of one script while it runs, by the names that it has for them."""

    def __init__(self, shared: JobKeys, before: Mapping[bytes, Content], db: int = 0) -> None:
        """`before`: what the stored keys of the job hold as the script begins."""
        self._shared = shared
        self._paging = shared.paging
        self._before = before
        self._db = db
        self._held: dict[bytes, Content] = {}
        self._wall = wall = shared.job.wall
        self.read_only = False
        self.micros = wall * 1000
        """What `TIME` tells."""
        self.timed = False
        """Whether the script has asked for that."""
        self._changes: dict[bytes, Content] = {}
        self.messages: list[Publication] = []
        """What it has published."""
        self._published_bytes = 0
        self.channel_prefixes: tuple[bytes, ...] = (b"",)
        self.receivers: dict[Topic, int] = {}
        """What `PUBLISH` answers."""

    def call(self, command: Sequence[bytes]) -> Reply:
        """Carry out one command."""
        if self._shared.calls_ahead:
            self._shared.calls_ahead += 1
            if self._shared.calls_ahead > config.SCRIPT_CALLS_AHEAD:
                return DISCARDED
        plain = PLAIN.get(command[0])
        short = plain.counts(command) if plain else len(command) == 2 and command[0] in DELETES
        allowed = not self.read_only or (plain is not None and "readonly" in plain.flags)
        if short and allowed and 0 < len(command[1]) <= config.KEY_BYTES_MAX:
            return self._call_plain(command[0].upper(), command[1], command[2:])
        spec = look_up(command)
        if isinstance(spec, Problem):
            if spec.cause == causes.WRONG_ARITY:
                return MISCOUNTED
            self._shared.note_unsupported(reported_name(command))
            return Problem(UNKNOWN, aborts=allowed_in_scripts_of_redis(command[0]))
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
            case _ if allowed_in_scripts_of_redis(command[0]):
                self._shared.note_unsupported(spec.title)
                return Problem(NOT_ALLOWED, aborts=True)
            case _:
                return Problem(NOT_ALLOWED)

    def _call_plain(self, name: bytes, key: bytes, args: Sequence[bytes]) -> Reply:
        """The short way for nearly all commands; `_run` would come to the same."""
        held, function = self._held.get(key) or self._load(key), FUNCTIONS.with_pages[name]
        if held.kind:
            self._held[key] = held = FUNCTIONS.ready_for(name, args, held, self._paging.room(key))
        try:
            outcome = function(held, args, self._wall)
        except PagesMissing:
            self._shared.calls_ahead += 1
            return function(GONE, args, self._wall).reply
        if outcome.content is not None:
            problem = self._write({key: outcome.content})
            if name in PUSHES and not problem:
                self._paging.note_push(stored_key(self._db, key), name, args)
            return problem or outcome.reply
        if outcome.reply is TOO_LARGE:  # a function does not know this node's limit
            return self._paging.too_large(key, too_large(self._shared.job.pair_bytes_max)).problem
        return DAMAGED if outcome.reply is NEEDS_PAGES else outcome.reply

    def _load(self, name: bytes) -> Content:
        """What a key holds that the script has not used yet."""
        key = stored_key(self._db, name) if self._db or name >= MARK else name
        content = self._before.get(key)
        self._shared.used.add(key)
        if content is None:
            content = GONE
            self._shared.missing[key] = None
            self._shared.calls_ahead += 1
        self._held[name] = content
        return content

    def _request(self, spec: Spec, args: Sequence[bytes]) -> Request | None:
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
            case name if name in READS:
                return READS[name](args).at_once()
            case _ if spec.handler is Handler.BLOCKING:
                return blocking.parse(spec.name, args).at_once
            case "copy" if [word.upper() for word in args[2:]] in ([], [b"REPLACE"]):
                same = args[0] == args[1]
                run = Run(args[0], b"COPY", tuple(args[2:]), more=(args[1],))
                return Known(SAME_OBJECT) if same else run
            case _ if spec.handler in ON_KEYS:
                self._shared.seed += 1
                return request_of(spec, args, self._shared.seed)
            case _:
                return None

    def _publish(self, message: Publication) -> Reply:
        if not message.channel.startswith(self.channel_prefixes):
            return Problem("NOPERM this channel is outside the scope of the script's user")
        if problem := total_size_problem(self._published_bytes + message.size):
            return Problem(f"ERR {problem}", aborts=True)
        self._published_bytes += message.size
        self.messages.append(message)
        return self.receivers.get(message.topic, 0)

    def _run(self, fan: Fan) -> Reply:
        keys = [key for run in fan.runs for key in (run.key, *run.more)]
        for key in keys:
            if not 0 < len(key) <= config.KEY_BYTES_MAX:
                failure = causes.BAD_KEY_LENGTH(limit=config.KEY_BYTES_MAX, size=len(key))
                return Problem.of(failure, aborts=True)
        contents = {key: as_stored(self._held.get(key) or self._load(key)) for key in keys}
        try:
            replies, changes = self._paging.run(fan.runs, contents)
        except PagesMissing:
            self._shared.calls_ahead += 1
            return fan.join(self._paging.run(fan.runs, dict.fromkeys(keys, GONE))[0])
        except Refused as refused:
            return refused.problem
        if problem := self._write(changes):
            return problem
        for run in fan.runs:
            if changes and run.function in PUSHES:
                self._paging.note_push(stored_key(self._db, keys[-1]), run.function, run.args)
        return fan.join(replies)

    def _write(self, changes: dict[bytes, Content]) -> Problem | None:
        limit = self._shared.job.pair_bytes_max
        for name, content in changes.items():
            if content.kind or len(name) + len(content.value or b"") > limit:
                before = self._before.get(stored_key(self._db, name), GONE)
                try:
                    changes[name] = self._paging.fit(self._db, name, before, content)
                except Refused as refused:
                    return refused.problem
        self._held |= changes
        self._changes |= changes
        return None

    @property
    def changes(self) -> dict[bytes, Content]:
        """What the script has written, by stored keys."""
        changes = {}
        for name, content in self._changes.items():
            key = stored_key(self._db, name) if self._db or name >= MARK else name
            changes[key] = as_stored(content) if content.kind else content
        return changes
