"""The guard: the one place that decides whether an identity may do something.

Promises: each refusal is counted, and each action of an operator is logged with who did it. However
many refusals there are, they make few lines of the log. Never: logs a value or a password, or has a
socket or a clock.

    a frame       ─► `screen` ─┐
                               ├─► `permits` ─► `roles.py`, `scopes.py`
    a door's command ─► `Login` ┘
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from kvnode import config
from kvnode.auth.identities import Identities, Principal, fingerprint, password_hash
from kvnode.auth.roles import MONITORING, NEEDS, UNLOGGED, Action, Role, action_name, action_of
from kvnode.auth.scopes import Scope, in_no_scope, message_in_scope
from kvnode.protocol import causes, events
from kvnode.protocol.backup.restores import BeginRestore
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.failures import Failure
from kvnode.protocol.history import AskHistory
from kvnode.protocol.messages import ClientRequest, Failed, Message
from kvnode.protocol.requests import Hello
from kvnode.protocol.types import Millis

ROUTINE = {
    role: frozenset(
        action
        for action, least in NEEDS.items()
        if action not in (AskHistory, Hello)
        and least <= role
        and (least <= Role.WRITE or action in UNLOGGED)
    )
    for role in Role
}
"""Role -> the messages that it may send and that are not logged: those of nearly every request."""
OTHERS = "other attempts, which are not listed separately"


class Guard:
    """The decisions of one node."""

    def __init__(
        self, identities: Identities, counters: Counter[str], commands: Mapping[Action, Role]
    ) -> None:
        """`commands` has the least role for each command of a front door."""
        self._needs = {**NEEDS, **commands}
        self.identities = identities
        """The list in force. A reload replaces it."""
        self.counters = counters
        self._actions: list[tuple[str, str]] = []
        """What operators did since the last `take_events`."""
        self._refusals: Counter[str] = Counter()
        """Text -> how often. Invariant: at most `REFUSALS_LOG_LINES` texts, and `OTHERS`."""
        self._log_at: Millis = 0

    def needed(self, action: Action) -> Role:
        """The least role that may do this."""
        return self._needs.get(action, Role.NODE)

    def denial(self, who: Principal, action: Action) -> Failure:
        """Why this identity may not do this."""
        if who.scope is not None and who.role >= self.needed(action):
            return causes.OUTSIDE_SCOPE(
                identity=who.name, scope=who.scope, action=action_name(action)
            )
        return causes.ROLE_TOO_LOW(
            identity=who.name, role=who.role, action=action_name(action), needed=self.needed(action)
        )

    def permits(
        self,
        who: Principal,
        action: Action,
        details: str = "",
        within: Callable[[Scope], bool] = in_no_scope,
    ) -> bool:
        """Whether this identity may do this. `details` go into the log of operators' actions.

        `within` tells whether the request stays within a scope.
        """
        least = self.needed(action)
        if who.role < least:
            self.refuse("role", self.denial(who, action).sentence)
            return False
        if who.scope is not None and not within(who.scope):
            self.refuse("scope", self.denial(who, action).sentence)
            return False
        if least == Role.ADMIN and action not in UNLOGGED and action not in MONITORING:
            self._actions.append((who.name, f"{action_name(action)} {details}".rstrip()))
        return True

    def is_member(self, user: str) -> bool:
        """Whether a frame from the connection with this public key may speak as a member."""
        who = self.identities.by_key.get(user)
        if who is None:
            self.refuse("key", f"the key {user} is revoked")
        elif who.role != Role.NODE:
            self.refuse(
                "role", f"{who.name} has the role {who.role}, and tried to connect as a member"
            )
        return who is not None and who.role == Role.NODE

    def screen(self, user: str, messages: list[Message]) -> tuple[list[Message], list[Message]]:
        """A client's messages that may pass, and the replies to those that may not. `user` is the
        public key of the connection on which they came.
        """
        who = self.identities.by_key.get(user)
        if (
            who is not None
            and who.scope is None
            and ROUTINE[who.role].issuperset(map(type, messages))
        ):
            return messages, []
        passed: list[Message] = []
        replies: list[Message] = []
        for message in messages:
            kind = action_of(message)
            logged = who is not None and who.scope is None and self.needed(kind) == Role.ADMIN
            if who is None:
                self.refuse("key", f"the key {user} is revoked")
            elif self.permits(
                who, kind, _details(message) if logged else "", partial(message_in_scope, message)
            ):
                passed.append(_as_sent_by(message, who))
                continue
            if isinstance(message, ClientRequest):
                why = causes.KEY_REVOKED() if who is None else self.denial(who, kind)
                replies.append(Failed.of(why, message.rid))
        return passed, replies

    def refuse(self, cause: str, text: str, times: int = 1) -> None:
        """Count a refusal as `denied_CAUSE`, and keep its text for the log."""
        self.counters[f"denied_{cause}"] += times
        room = text in self._refusals or len(self._refusals) < config.REFUSALS_LOG_LINES
        self._refusals[text if room else OTHERS] += times

    def take_events(self, now: Millis) -> list[Occurrence]:
        """The events that are due for the log."""
        due = []
        if self._actions:
            for (user, action), count in Counter(self._actions).items():
                if count == 1:
                    due.append(events.ADMIN_ACTION(user=user, action=action))
                else:
                    due.append(events.ADMIN_ACTION_REPEATED(user=user, action=action, count=count))
            self._actions.clear()
        if self._refusals and now >= self._log_at:
            self._log_at = now + config.REFUSALS_LOG_MS
            for reason, count in self._refusals.items():
                if count == 1:
                    due.append(events.ACCESS_REFUSED(reason=reason))
                else:
                    due.append(events.ACCESS_REFUSED_REPEATEDLY(count=count, reason=reason))
            self._refusals.clear()
        return due


def _as_sent_by(message: Message, who: Principal) -> Message:
    """A greeting gets the identity, so that the reply can name it. A request for the history is
    narrowed to what the role may see, and not refused.
    """
    if isinstance(message, Hello):
        return msgspec.structs.replace(message, identity=who.name, role=str(who.role))
    if isinstance(message, AskHistory) and who.role < Role.ADMIN:
        return msgspec.structs.replace(message, with_clients=False)
    return message


def _details(order: Message) -> str:
    """The arguments of an order, as JSON, without the number of a backup or a restore."""
    if isinstance(order, UNLOGGED):
        return ""
    fields = msgspec.structs.asdict(order)
    if isinstance(order, BeginRestore):
        fields = {"backup": order.progress.backup, "blocks": order.progress.blocks}
    shown = {
        name: repr(value) if isinstance(value, msgspec.Struct) else getattr(value, "name", value)
        for name, value in fields.items()
        if name
        not in ("rid", "timeout_ms", "deadline", "snapshot", "stamp", "definition", "holder")
    }
    return msgspec.json.encode(shown).decode() if shown else ""


class Login:
    """Who is at the other end of one connection to a front door."""

    def __init__(self, guard: Guard, door: str, host: str) -> None:
        """`door` is the protocol, `host` the client's address."""
        self.identity: Principal | None = None
        self.ever = False
        """Whether the connection has had an identity."""
        self.failures = 0
        """How many wrong passwords it has sent."""
        self._credential = b""
        """The hash of the password, or the certificate, that proved the identity."""
        self._guard, self._door, self._host = guard, door, host

    @property
    def scope(self) -> Scope | None:
        """The scope of its identity, if that has one."""
        return None if self.identity is None else self.identity.scope

    def by_password(self, name: bytes, password: bytes) -> bool:
        """Take the identity with this name and password. False if there is none."""
        identities = self._guard.identities
        found = identities.with_password(name, password)
        if found is None:
            self.failures += 1
            # An unknown name is not repeated: it may be a password in the wrong place.
            known = identities.by_name.get(name.decode("latin-1"))
            whose = f"the password of {known.name}" if known else "a user name"
            self.refuse("password", f"got {whose} wrong")
            return False
        self.identity, self.ever, self._credential = found, True, password_hash(password)
        return True

    def by_signature(self, name: bytes, fits: Callable[[bytes], bool]) -> Principal | None:
        """Take the identity of this name, if a signature `fits` the hash of one of its passwords."""
        known = self._guard.identities.by_name.get(name.decode("latin-1"))
        for password in (known.password, known.old_password) if known else (b"", b""):
            if fits(password) and password:
                self.identity, self.ever, self._credential = known, True, password
                return known
        self.identity = None
        self.refuse("password", f"got {f'the secret of {known.name}' if known else 'a name'} wrong")
        return None

    def has_password(self, name: bytes) -> bool:
        """Whether an identity of this name could sign a request."""
        known = self._guard.identities.by_name.get(name.decode("latin-1"))
        return bool(known and known.password)

    def by_certificate(self, cert: bytes) -> bool:
        """Take the identity with this certificate, whose key the client has proved to have."""
        self.identity = self._guard.identities.by_fingerprint.get(fingerprint(cert))
        if self.identity is None:
            self.refuse("certificate", f"has the unlisted certificate {fingerprint(cert)}")
            return False
        self.ever, self._credential = True, cert
        return True

    def permits(self, command: str, within: Callable[[Scope], bool] = in_no_scope) -> bool:
        """Whether this connection may send this command of its door."""
        if self.identity is None:
            self.refuse("anonymous", "sent a command without an identity")
            return False
        return self._guard.permits(
            self.identity, (self._door, command), f"from {self._host}", within
        )

    def denial(self, command: str) -> str:
        """Why this connection may not send a command."""
        if self.identity is None:
            return "no identity"
        return self._guard.denial(self.identity, (self._door, command)).sentence

    def refuse(self, cause: str, what: str) -> None:
        """Count and log a refusal of this client, who did `what`."""
        self._guard.refuse(cause, f"the {self._door} client at {self._host} {what}")

    def review(self) -> bool:
        """Drop the identity if the list in force has changed its role or scope, or lacks the credential that
        proved it. True if so.
        """
        who = self.identity
        if who is None:
            return False
        listed = self._guard.identities.by_name.get(who.name)
        proofs = (listed.password, listed.old_password, listed.cert) if listed else ()
        holds = listed is not None and listed.role == who.role and self._credential in proofs
        if listed is not None and listed.scope != who.scope:
            holds = False
        self.identity = listed if holds else None
        return not holds
