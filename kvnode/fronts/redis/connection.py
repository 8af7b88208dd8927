"""One connection of a Redis client.

Promises: it answers as Redis does, in the order of the commands, whatever bytes arrive. Never: does
anything itself: it hands out questions for the node, and takes the answers.

    connection = RedisConnection(number=7)
    connection.receive(b"*2\\r\\n$4\\r\\nINCR\\r\\n$1\\r\\nx\\r\\n")
    due = connection.take()             # due.questions == [(0, Run(b"x", b"INCR"))]
    connection.answer(0, 1)
    connection.take().output            # b":1\\r\\n"

What a command means stands in docs/redis-commands.md.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from kvnode import config
from kvnode.core.functions import Problem, Reply, Simple
from kvnode.core.functions.content import OK, SYNTAX, Refused, refused_read
from kvnode.core.functions.integers import integer
from kvnode.core.metering.counts import DELETING, OTHER_ERROR, UNKNOWN_COMMAND
from kvnode.fronts.common.asking import (
    DEFAULT_QUORUMS,
    Ask,
    Fan,
    Known,
    Request,
    Run,
    Then,
    first_problem,
)
from kvnode.fronts.common.barrier import ANY_KEY
from kvnode.fronts.common.connection import NO_MEMORY_NOW, TOO_LONG, Connection, Listener
from kvnode.fronts.common.databases import in_database
from kvnode.fronts.common.pipeline import Packer
from kvnode.fronts.redis import answers, blocking, databases, pubsub, scans, xread
from kvnode.fronts.redis import commands as described
from kvnode.fronts.redis.census import Census
from kvnode.fronts.redis.commands import TOP, Spec, help_of, look_up
from kvnode.fronts.redis.errorstats import ErrorStats
from kvnode.fronts.redis.functions.declared import FUNCTIONS, LOOKUPS
from kvnode.fronts.redis.keyed import PLAIN, in_mode, request_of
from kvnode.fronts.redis.modes import mode_in
from kvnode.fronts.redis.resp import DISCARDED, NULL_ARRAY, Command, Requests, pack, pack_pushes
from kvnode.fronts.redis.scripts.requests import EVALSHA, ScriptCache, pack_only
from kvnode.fronts.redis.table import ON_KEYS, Handler, code_in
from kvnode.fronts.redis.transaction import NOT_ON_KEYS, transaction
from kvnode.fronts.redis.unsupported import (
    ProbeRefusal,
    feature_in_settings,
    feature_in_subscription,
    is_probe,
    reported_name,
)
from kvnode.protocol.notifications import Push, Topic, Unsubscribe
from kvnode.protocol.redis.databases import MARK, stored_key
from kvnode.protocol.ring import hash_slot
from kvnode.protocol.types import MODES, STRONG

Args = Sequence[bytes]
Better = Callable[[int], Problem | None]
"""Slot -> MOVED, if another node is the better one to ask."""

STATELESS: dict[str, Callable[[Args], Request]] = code_in(answers, described, pubsub)
OF_DATABASE: dict[str, Callable[[Args, int], Request]] = code_in(databases, scans)
NAMES = {name.upper().encode(): name for name in TOP}
ERROR_WORDS = frozenset(
    b"BUSY BUSYGROUP CLUSTERDOWN ERR EXECABORT LOADING NOAUTH NOGROUP NOPERM NOPROTO NOSCRIPT "
    b"NOTBUSY OOM TRYAGAIN UNSURE WRONGPASS WRONGTYPE".split()
)
UNSERVED_WORDS = frozenset(b"CLUSTERDOWN LOADING TRYAGAIN UNSURE".split())

AT_ONCE = {"exec", "discard", "multi", "watch", "quit", "reset"}
"""Commands that a transaction does not queue."""


ARGUMENT_BYTES = 48
"""What Python needs to keep an argument, beside its bytes."""

EXECABORT = Problem("EXECABORT Transaction discarded because of previous errors.")
TOO_LONG_TO_RUN = refused_read(EXECABORT.text)
NOT_IN_MULTI = Problem("ERR Command not allowed inside a transaction")
QUEUED = Simple("QUEUED")
BAD_VERSION = Problem("ERR Protocol version is not an integer or out of range")
NO_VERSION = Problem("NOPROTO unsupported protocol version")


PACKERS: dict[int, Packer] = {2: pack, 3: lambda reply: pack(reply, 3)}
"""By version of the protocol."""
SCRIPT_PACKERS: dict[Packer, Packer] = {each: partial(pack_only, each) for each in PACKERS.values()}


CHANGEABLE = (
    "db",
    "mode",
    "_quorums",
    "version",
    "name",
    "_follows",
    "_reads_anywhere",
    "_silent",
    "_skips",
)
"""Attributes of a connection that a queued command may set."""


def _with_answers(asks: list[tuple[int, Ask]], replies: Reply) -> Request:
    """The replies of a transaction, with those of TIME and the like, which follow its commit."""
    if not asks or not isinstance(replies, tuple):
        return Known(replies)
    (place, ask), whole = asks[0], replies
    return Then(ask, lambda r: _with_answers(asks[1:], (*whole[:place], r, *whole[place + 1 :])))


def nowhere(_: int) -> Problem | None:
    """Where there is only one node, no other is better."""
    return None


ORDERS = {b"connection": True, b"keys": False}
"""What KV.ORDER takes -> whether a command waits for earlier ones on other keys."""


class RedisConnection(Connection):
    """The state that Redis keeps for a client, and the commands that change it."""

    __slots__ = ("_discarded", "_errors")

    functions = FUNCTIONS
    lookups = LOOKUPS
    error_marks = frozenset(b"-")

    def __init__(
        self,
        number: int,
        better: Better = nowhere,
        mode: int = STRONG,
        scripts: ScriptCache | None = None,
        census: Census | None = None,
        budget_of: answers.BudgetOf = answers.no_budget,
        errors: ErrorStats | None = None,
    ) -> None:
        """`better` knows which node serves a slot better than this one. `mode` is the one to begin in.
        `scripts`, `census` and `errors` are those of the node.
        """
        super().__init__(number)
        self._pipeline.bars_writes = True
        self._scripts = ScriptCache() if scripts is None else scripts
        self._seeds = itertools.count(number << 32)
        self._first_mode = mode
        self._better = better
        self._census = census
        self._errors = errors or ErrorStats()
        self._alone = False
        """Whether the command that is being accepted is the only one of this connection."""
        self._deferred: list[Command] | None = None
        """Commands behind one that may change the state of this connection, until it is known."""
        self._subscriptions: pubsub.Subscriptions | None = None
        """None unless it has a subscription, or is getting one."""
        self._requests = Requests()
        self._budget_of = budget_of
        self._begin_anew()

    def _begin_anew(self) -> None:
        """The state of a new connection, and after RESET."""
        self.name = b""
        self.library = {}
        self.db = 0
        self.version = 2
        """Of the protocol."""
        self.mode = self._first_mode
        self._quorums = DEFAULT_QUORUMS
        self._pipeline.ordered = True
        self._queue: list[tuple[Spec, Command]] | None = None
        """The commands since MULTI."""
        self._queued_bytes = 0
        self._spoilt = False
        """Whether one of them was wrong."""
        self._discarded = False
        """Whether they were dropped for want of memory."""
        self._watched: dict[bytes, Reply] = {}
        """Watched key -> its version, once the node has told it."""
        self._follows = False
        """Whether the client has asked who serves which slots, so that it understands MOVED."""
        self._reads_anywhere = False
        """Whether it wants no MOVED for commands that only read."""
        self._silent = False
        self._skips = 0
        """Replies that are left out: 2 for CLIENT REPLY SKIP and the command after it."""

    # ---- the door ------------------------------------------------------------------------------

    def receive(self, data: bytes) -> None:
        """Bytes from the client."""
        if self._closing:
            return
        if self.refused:
            # Each gets its error: a client that lost its connection would send all of it again.
            self.refusals += len(self._parse(data))
            return
        self._take_on(self._parse(data))

    def _parse(self, data: bytes) -> list[Command]:
        commands = self._requests.feed(data)
        for command in commands:
            word = command[0]
            self.command = name = NAMES.get(word) or NAMES.get(word.upper(), UNKNOWN_COMMAND)
            self.counts[name] += 1
        self.port.total += len(commands)
        if self._discarded:
            self.discard_unfinished()
        return commands

    def count_error(self, reply: bytes) -> None:
        """Count an error by its first word. A script may have chosen that, so it is not kept as it is."""
        word = reply[1:32].partition(b" ")[0].rstrip()
        if reply and word != b"MOVED" and type(reply) is not ProbeRefusal:
            kind = word.decode() if word in ERROR_WORDS else OTHER_ERROR
            self.usage.errors[kind] += 1
            self._errors.counts[kind] += 1
            if word in UNSERVED_WORDS:
                self._errors.on_unserved(self.number)

    def _report_unsupported(self, name: str) -> None:
        if name:
            self._errors.on_unsupported(name, self.number)

    def receive_alone(self, data: bytes) -> None:
        """The same, but a single command on one key may become `lone`, and so may any number of GETs,
        which every role may send.
        """
        if self._pipeline.entries or self._closing or self.refused or not self._is_known():
            self.receive(data)
            return
        unusual = self.db or self._follows or self._silent or self._skips or self.mode != STRONG
        if (
            not unusual
            and self._queue is None
            and self._subscriptions is None
            and (keys := self._requests.keys_of_gets(data))
        ):
            self.lone = keys, PACKERS[self.version]
            count = len(keys)
            self.counts["get"] += count
            self.port.total += count
            self.command = "get"
            return
        commands = self._parse(data)
        if len(commands) != 1 or self._requests.problem is not None:
            self._take_on(commands)
            return
        self._alone = True
        self._accept_all(commands)
        self._alone = False

    def _is_known(self) -> bool:
        """Whether the client may send more than a login."""
        return True

    @property
    def queued(self) -> int:
        """How many commands its open transaction has; -1 without one."""
        return -1 if self._queue is None else len(self._queue)

    @property
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received, and of the open transaction."""
        return self._requests.unfinished_bytes + (self._queued_bytes if self._queue else 0)

    def discard_unfinished(self) -> None:
        """Free those bytes. The command gets an error, and so does `EXEC`, which is too short to be dropped."""
        if self._requests.unfinished_bytes > config.INLINE_BYTES_MAX:
            self._requests.discard()
        if self._queue is not None:
            self._queue.clear()
            self._discarded = True

    def _take_on(self, commands: list[Command]) -> None:
        self._accept_all(commands)
        self.deferred = len(self._deferred or ())
        if self._requests.problem is not None and not self._closing and self._deferred is None:
            self._pipeline.add(Known(self._requests.problem), self._packer())
            self._closing = True

    def release(self) -> None:
        """The connection is closed."""
        self._closing = True

    def _refusal_text(self) -> bytes:
        return pack(TOO_LONG)

    # ---- from a command to a request -----------------------------------------------------------

    def _accept_all(self, commands: list[Command]) -> None:
        """The only way in for commands: `guarded.py` checks them here."""
        for command in commands:
            if self._deferred is not None:
                self._deferred.append(command)
                continue
            self._accept(command)
            if self._closing:
                return

    def _accept(self, command: Command) -> None:
        if self._subscriptions is not None and self._accept_of_subscriber(command):
            return
        if self._follows and (moved := self._moved(command)) is not None:
            self._pipeline.add(Known(moved), self._packer())
            return
        if command[0] in EVALSHA and self._accept_script(command):
            return
        plain = PLAIN.get(command[0])
        if plain and self._queue is None and plain.counts(command):
            # The short way for nearly all commands; what follows would come to the same.
            key = command[1]
            if self.db or key >= MARK:
                key = stored_key(self.db, key)
            run: Request = Run(key, command[0].upper(), tuple(command[2:]), self.mode)
            if self.mode != STRONG:
                run = in_mode(
                    run, self.mode, reads="readonly" in plain.flags, quorums=self._quorums
                )
            if self._alone and type(run) is Run:
                self.lone = run, self._packer()
            else:
                self._pipeline.add(run, self._packer())
            return
        spec = look_up(command)
        if isinstance(spec, Spec):
            spec = self._too_much(spec, command) or spec
        if isinstance(spec, Problem):
            if command[0].lower() in answers.HTTP:
                self._closing = True
            else:
                self._refuse(command, spec)
            return
        if spec.handler is Handler.SUBSCRIPTION:
            self._accept_subscribing(spec.name, command[1:])
            return
        if self._queue is not None and spec.name not in AT_ONCE:
            if not self._discarded:
                self._queue.append((spec, command))
            request: Request = Known(QUEUED)
        elif spec.handler is Handler.BLOCKING:
            request = self._blocking(spec, command, waits=True)
        else:
            request = self._request(spec, command)
        if type(request) is Known and type(request.reply) is Problem and request.reply.unread:
            request = self._refused_read(command, request.reply)
        # After the command, because HELLO answers in the version that it has chosen.
        self._pipeline.add(request, self._packer(executes=spec.name == "exec"))
        if spec.handler is Handler.BLOCKING and type(request) is Then:
            self._pipeline.entries[-1].blocks = True

    def _refuse(self, command: Command, problem: Problem) -> None:
        """Answer a command that is not accepted. It spoils an open transaction."""
        if command is DISCARDED:
            problem = NO_MEMORY_NOW
        else:
            self._report_unsupported(reported_name(command))
        self._spoilt = True
        packer = self._packer()
        if is_probe(command):
            self._pipeline.add(Known(problem), lambda reply: ProbeRefusal(packer(reply)))
        elif problem.unread:
            self._pipeline.add(self._refused_read(command, problem), packer)
        else:
            self._pipeline.add(Known(problem), packer)

    def _refused_read(self, command: Command, problem: Problem) -> Request:
        return Then(Known(problem), partial(self._bar, self._stored_keys(command)))

    def _stored_keys(self, command: Command) -> list[bytes]:
        if command is DISCARDED:
            return [ANY_KEY]
        spec = look_up(command)
        keys = spec.keys(command) if isinstance(spec, Spec) else []
        return [stored_key(self.db, key) for key in keys]

    def _bar(self, keys: list[bytes], reply: Reply) -> Request:
        """Raise the barrier for a read that the connection itself has refused."""
        if type(reply) is Problem and reply.unread:
            self._pipeline.bar(keys)
        return Known(reply)

    def _accept_script(self, command: Command) -> bool:
        """The short way for an EVALSHA of one key. False if it needs the long one."""
        usual = self.mode == STRONG and self._queue is None and not self.db
        script = self._scripts.of_one_key(command) if usual else None
        if script is None:
            return False
        packer = self._packer()
        packer = SCRIPT_PACKERS.get(packer, packer)
        if self._alone:
            self.lone = script, packer
        else:
            self._pipeline.add(script, packer)
        return True

    def _too_much(self, spec: Spec, command: Command) -> Problem | None:
        """Why a command, or the transaction that it joins, would hold the node up for too long."""
        if len(command) > config.KEYS_MAX and len(spec.keys(command)) > config.KEYS_MAX:
            return refused_read(f"ERR a command has at most {config.KEYS_MAX} keys here")
        if self._queue is None or spec.name in AT_ONCE:
            return None
        self._queued_bytes += sum(map(len, command)) + len(command) * ARGUMENT_BYTES
        if self._queue_is_full(self._queue):
            most = f"{config.QUEUED_MAX} commands and {config.COMMAND_BYTES_MAX >> 20} MB"
            return Problem(f"ERR a transaction has at most {most} here")
        return None

    def _queue_is_full(self, queue: list[tuple[Spec, Command]]) -> bool:
        return len(queue) >= config.QUEUED_MAX or self._queued_bytes > config.COMMAND_BYTES_MAX

    def _moved(self, command: Command) -> Problem | None:
        """Where a cluster client should send this command instead, if its keys have one slot.

        The commands of a transaction stay: any node coordinates one.
        """
        spec = TOP.get(command[0].decode("latin-1").lower())
        if spec is None or self._queue is not None or not spec.counts(command):
            return None
        if spec.group == "pubsub" or (self._reads_anywhere and "readonly" in spec.flags):
            return None
        slots = {hash_slot(key) for key in spec.keys(command)}
        return self._better(slots.pop()) if len(slots) == 1 else None

    def _request(self, spec: Spec, command: Command) -> Request:
        """What a command asks of the node. Commands of the connection change its state here."""
        try:
            return self._dispatch(spec, command)
        except Refused as refused:
            return Known(refused.problem)

    def _dispatch(self, spec: Spec, command: Command) -> Request:
        parent, _, word = spec.name.partition("|")
        args = command[1 + bool(word) :]
        request: Request
        match spec.handler:
            case handler if handler in ON_KEYS:
                if parent in DELETING:
                    self.usage.deletes += len(command) - 2
                request = request_of(spec, command[1:], next(self._seeds))
            case Handler.CONNECTION:
                own: Request = getattr(self, spec.code)(args)
                return own
            case Handler.SCRIPT:
                request = getattr(self._scripts, spec.code)(args)
            case Handler.STATELESS:
                return STATELESS[spec.name](args)
            case Handler.DATABASE:
                return OF_DATABASE[spec.name](args, self.db)
            case Handler.BLOCKING:
                return self._blocking(spec, command, waits=False)
            case Handler.NODE:
                return Ask(parent.upper().encode(), tuple(command[1:]))
            case _:
                return Known(help_of(parent))
        request = in_database(request, self.db)
        return in_mode(request, self.mode, reads="readonly" in spec.flags, quorums=self._quorums)

    def _packer(self, *, executes: bool = False) -> Packer:
        """Packs the reply to the command that was just accepted."""
        if self._silent or self._skips:
            self._skips = max(self._skips - 1, 0)
            return lambda reply: b""
        return partial(self._pack_exec, self.version) if executes else PACKERS[self.version]

    def _pack_exec(self, version: int, replies: Reply) -> bytes:
        """Pack the reply of EXEC, and count the errors in it."""
        if type(replies) is tuple:
            for reply in replies:
                if type(reply) is Problem:
                    self.count_error(pack(reply))
        return NULL_ARRAY[version] if replies is None else pack(replies, version)

    def _copy(self, args: Args) -> Request:
        return in_mode(databases.copy(args, self.db), self.mode, reads=False)

    def _move(self, args: Args) -> Request:
        return in_mode(databases.move(args, self.db), self.mode, reads=False)

    # ---- the protocol and who speaks it --------------------------------------------------------

    def _quit(self, args: Args) -> Request:
        self._closing = True
        return Known(OK)

    def _reset(self, args: Args) -> Request:
        self._begin_anew()
        if self._subscriptions is None:
            return Known(Simple("RESET"))
        topics, self._subscriptions = tuple(self._subscriptions.topics), None
        self._deferred = []
        return Then(Unsubscribe(topics), lambda _: self._resume(Simple("RESET")))

    def _hello(self, args: Args) -> Request:
        """HELLO [version [AUTH user password] [SETNAME name]]."""
        version, name = self.version, self.name
        if args:
            version = integer(args[0], BAD_VERSION)
            if version not in (2, 3):
                raise Refused(NO_VERSION)
        rest = list(args[1:])
        while rest:
            match [rest[0].upper(), *rest[1:]]:
                case [b"AUTH", user, password, *rest]:
                    self._log_in(user, password)
                case [b"SETNAME", name, *rest]:
                    answers.check_name(name, "Client names")
                case _:
                    word = rest[0].decode("latin-1")
                    raise Refused(Problem(f"ERR Syntax error in HELLO option '{word}'"))
        self.version, self.name = version, name
        return Known(answers.greeting(version, self.number))

    def _auth(self, args: Args) -> Request:
        if len(args) > 2:
            return Known(SYNTAX)
        self._log_in(args[0] if len(args) == 2 else None, args[-1])
        return Known(OK)

    def _log_in(self, user: bytes | None, password: bytes) -> None:
        """A node without keys has one user, and any password is right for it. Raises `Refused`."""
        if user != b"default":
            raise Refused(answers.NO_PASSWORD if user is None else answers.WRONG_PASSWORD)

    def _info(self, args: Args) -> Request:
        if self._census is None:
            return Ask(b"INFO", tuple(args), self.db)
        return self._census.info(args, self.db)

    def _select(self, args: Args) -> Request:
        self.db = databases.database_in(args[0])
        return Known(OK)

    def _own_id(self, args: Args) -> Request:
        return Known(self.number)

    def _own_name(self, args: Args) -> Request:
        return Known(self.name or None)

    def _tracking(self, args: Args) -> Request:
        if args[0].upper() == b"ON":
            self._report_unsupported("CLIENT TRACKING")
        return answers.tracking(args)

    def _set_name(self, args: Args) -> Request:
        answers.check_name(args[0], "Client names")
        self.name = args[0]
        return Known(OK)

    def _set_library(self, args: Args) -> Request:
        option = args[0].lower()
        if option not in {b"lib-name", b"lib-ver"}:
            word = args[0].decode("latin-1")
            raise Refused(Problem(f"ERR Unrecognized option '{word}'"))
        answers.check_name(args[1], option.decode())
        self.library[option] = args[1]
        return Known(OK)

    def _reply(self, args: Args) -> Request:
        """CLIENT REPLY: a client that wants no replies gets none to this command either."""
        match args[0].upper():
            case b"ON":
                self._silent, self._skips = False, 0
            case b"OFF":
                self._silent = True
            case b"SKIP":
                self._skips = 0 if self._silent else 2
            case _:
                raise Refused(SYNTAX)
        return Known(OK)

    def _follow(self, word: bytes) -> Request:
        """CLUSTER SLOTS and SHARDS: what libraries ask that will send each key to its node.

        People ask for NODES. They do not want to be sent away for the next key.
        """
        self._follows = True
        return Ask(b"CLUSTER", (word,))

    def _slots(self, args: Args) -> Request:
        return self._follow(b"SLOTS")

    def _shards(self, args: Args) -> Request:
        return self._follow(b"SHARDS")

    def _readonly(self, args: Args) -> Request:
        self._reads_anywhere = True
        return Known(OK)

    def _readwrite(self, args: Args) -> Request:
        self._reads_anywhere = False
        return Known(OK)

    def _settings(self, args: Args) -> Request:
        return answers.settings(args, self._budget_of(self.db))

    def _keep_settings(self, args: Args) -> Request:
        self._report_unsupported(feature_in_settings(args))
        return answers.keep_settings(args, self._budget_of(self.db))

    def _mode(self, args: Args) -> Request:
        """KV.MODE [eventual|quorum|strong [R count] [W count]]."""
        if args:
            self.mode, self._quorums = mode_in(args)
            return Known(OK)
        return Known(next(name.encode() for name, mode in MODES.items() if mode == self.mode))

    def _order(self, args: Args) -> Request:
        """KV.ORDER [connection|keys]."""
        if not args:
            return Known(next(word for word in ORDERS if ORDERS[word] == self._pipeline.ordered))
        if len(args) > 1 or args[0].lower() not in ORDERS:
            raise Refused(Problem("ERR the order must be connection or keys"))
        self._pipeline.ordered = ORDERS[args[0].lower()]
        return Known(OK)

    # ---- subscriptions and blocking commands ---------------------------------------------------

    def _listen(self) -> Listener:
        if self.listener is None:
            self.listener = Listener(ended=self.hung_up)
        return self.listener

    def _accept_of_subscriber(self, command: Command) -> bool:
        """Answer a command that RESP2 treats otherwise while it is subscribed. False for any other."""
        spec = look_up(command)
        if self.version != 2 or isinstance(spec, Problem):
            return False
        if spec.name == "ping" and len(command) <= 2:
            reply: Reply = (b"pong", b"".join(command[1:]))
        elif spec.name in pubsub.WHILE_SUBSCRIBED:
            return False
        else:
            reply = pubsub.not_while_subscribed(spec.name)
        self._pipeline.add(Known(reply), self._packer())
        return True

    def _accept_subscribing(self, name: str, args: Args) -> None:
        """SUBSCRIBE or a relative. What the next commands mean depends on its outcome, so they wait."""
        subscriptions, packer = self._subscriptions or pubsub.Subscriptions(), self._packer()
        if self._queue is not None:
            self._spoilt = True
            return self._pipeline.add(Known(NOT_IN_MULTI), packer)
        self._report_unsupported(feature_in_subscription(name, args))
        try:
            request = subscriptions.request(name, args, self.version)
        except Refused as refused:
            return self._pipeline.add(Known(refused.problem), packer)

        def done(reply: Reply) -> Request:
            self._subscriptions = subscriptions if subscriptions.topics else None
            return self._resume(reply)

        self._listen()
        self._subscriptions, self._deferred = subscriptions, []
        return self._pipeline.add(Then(request, done), pack_pushes)

    @property
    def subscribed(self) -> tuple[int, int, int]:
        """How many channels, patterns and shard channels it has."""
        if self._subscriptions is None:
            return 0, 0, 0
        channels, patterns, shards = (self._subscriptions.counts[kind] for kind in pubsub.LETTERS)
        return channels, patterns, shards

    @property
    def topics(self) -> Iterable[Topic]:
        """Those subscriptions."""
        return () if self._subscriptions is None else self._subscriptions.topics

    def push(self, push: Push) -> None:
        """A message for one of its subscriptions."""
        listener, subscriptions = self._listen(), self._subscriptions
        if subscriptions is not None and not listener.missed:
            listener.output += subscriptions.output_for(push, self.version)
            waiting = len(listener.output) + subscriptions.early_bytes
            listener.missed = waiting > config.SUBSCRIBER_BUFFER_BYTES

    def _blocking(self, spec: Spec, command: Command, *, waits: bool) -> Request:
        """BLPOP or a relative. In a transaction it does not wait."""
        if self.mode != STRONG:
            return in_mode(Run(command[1], command[0].upper()), self.mode, reads=False)
        try:
            if spec.name in xread.READS:
                read = xread.READS[spec.name](command[1:], self.version)
                if read.timeout_ms is None or not waits:
                    return in_database(read.at_once(), self.db)
                return read.waiting(self.db, self._listen(), self.number)
            pop = blocking.parse(spec.name, command[1:])
            if not waits:
                return in_database(pop.at_once, self.db)
            return blocking.BlockingPop(pop, self.db, self._listen()).request()
        except Refused as refused:
            return Known(refused.problem)

    # ---- transactions --------------------------------------------------------------------------

    def _multi(self, args: Args) -> Request:
        if self._queue is not None:
            return Known(Problem("ERR MULTI calls can not be nested"))
        self._queue, self._queued_bytes, self._spoilt = [], 0, False
        return Known(OK)

    def _exec(self, args: Args) -> Request:
        queue, spoilt, watched = self._queue, self._spoilt, self._watched
        if queue is None:
            return Known(Problem("ERR EXEC without MULTI"))
        self._queue, self._watched = None, {}
        if self._discarded:
            self._discarded = False
            return self._refused_read(DISCARDED, NO_MEMORY_NOW)
        if spoilt and self._queue_is_full(queue):
            return Then(Known(TOO_LONG_TO_RUN), partial(self._bar, self._keys_in(queue, self.db)))
        if spoilt:
            return Known(EXECABORT)
        before = self._state()
        parts = [
            Ask(b"INFO", tuple(command[1:]), self.db)
            if spec.name == "info"
            else self._request(spec, command)
            for spec, command in queue
        ]
        request = transaction([Known(None) if type(p) is Ask else p for p in parts], watched)
        if type(request) is Known or Fan in map(type, parts):
            request = Then(request, partial(self._after_exec, queue, self.db))
        if asks := [(place, part) for place, part in enumerate(parts) if type(part) is Ask]:
            request = Then(request, partial(_with_answers, asks))
        if (after := self._state()) == before:
            return request
        self._restore(before)
        self._deferred = []
        return Then(request, partial(self._executed, after))

    def _after_exec(self, queue: list[tuple[Spec, Command]], db: int, reply: Reply) -> Request:
        if type(reply) is not Problem:
            return Known(reply)
        if reply is NOT_ON_KEYS:
            self._report_keyless(queue)
        return self._bar(self._keys_in(queue, db), reply)

    def _keys_in(self, queue: list[tuple[Spec, Command]], db: int) -> list[bytes]:
        return [stored_key(db, key) for spec, command in queue for key in spec.keys(command)]

    def _report_keyless(self, queue: list[tuple[Spec, Command]]) -> None:
        for spec, _ in queue:
            on_all_keys = spec.handler is Handler.DATABASE and not spec.has_keys
            if on_all_keys or spec.name.startswith("pubsub|"):
                self._report_unsupported(f"{spec.title} in a transaction")

    def _state(self) -> list[Any]:
        """What a queued command may change of this connection."""
        return [self._pipeline.ordered, dict(self.library), *[getattr(self, n) for n in CHANGEABLE]]

    def _restore(self, state: list[Any]) -> None:
        self._pipeline.ordered, self.library, *rest = state
        vars(self).update(zip(CHANGEABLE, rest, strict=True))

    def _executed(self, state: list[Any], reply: Reply) -> Request:
        """A transaction that changes this connection is over: the commands behind it can begin."""
        if isinstance(reply, tuple):
            self._restore(state)
        return self._resume(reply)

    def _resume(self, reply: Reply) -> Request:
        """Accept the commands that have waited for the one with this reply."""
        commands, self._deferred = self._deferred or [], None
        ended, self._closing = self._closing, False
        self._take_on(commands)
        self._closing |= ended
        return Known(reply)

    def _discard(self, args: Args) -> Request:
        if self._queue is None:
            return Known(Problem("ERR DISCARD without MULTI"))
        self._queue, self._watched = None, {}
        self._discarded = False
        return Known(OK)

    def _watch(self, args: Args) -> Request:
        """WATCH: remembers the versions of keys. What was watched already keeps its version."""
        if self._queue is not None:
            return Known(Problem("ERR WATCH inside MULTI is not allowed"))
        watched = self._watched
        named = dict.fromkeys([stored_key(self.db, key) for key in args])
        keys = [key for key in named if key not in watched]
        if not keys:
            return Known(OK)
        watched.update(dict.fromkeys(keys))

        def remember(replies: Sequence[Reply]) -> Reply:
            watched.update(zip(keys, replies, strict=True))
            return first_problem(replies) or OK

        return Fan(tuple(Run(key, b"kv:version") for key in keys), remember)

    def _unwatch(self, args: Args) -> Request:
        self._watched = {}
        return Known(OK)
