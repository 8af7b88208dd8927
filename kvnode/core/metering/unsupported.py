"""The unsupported Redis commands that clients have sent to this node.

Promises: an operator learns of refusals that a library keeps from its application. However many there
are, they take little memory and few lines of the log. Never: keeps an argument: names come from the
list in `fronts/redis/unsupported.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from kvnode import config
from kvnode.protocol import events
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.reports import UnsupportedView
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import Address, WallMillis


class UnsupportedCommands:
    """Those of one node."""

    def __init__(
        self,
        wall: Callable[[], WallMillis],
        label_of: Callable[[Address, int], ClientLabel],
        event: Callable[[Occurrence], None],
    ) -> None:
        self._wall = wall
        self._label_of = label_of
        self._event = event
        self._views: dict[str, UnsupportedView] = {}
        """By command; the one that came last is the last. Invariant: at most `UNSUPPORTED_KEPT`."""
        self._logged: dict[str, WallMillis] = {}
        """When a command was logged. Invariant: as many at most."""

    def note(self, command: str, client: Address, rid: int = 0) -> None:
        """A client has sent this command."""
        wall, old = self._wall(), self._views.pop(command, None)
        count = old.count + 1 if old else 1
        is_node = isinstance(client, str)
        sender = f"a client of {client!s}" if is_node else _sender(self._label_of(client, rid))
        self._views[command] = UnsupportedView(command, sender, count, wall)
        if len(self._views) > config.UNSUPPORTED_KEPT:
            del self._views[next(iter(self._views))]
        since = wall - config.UNSUPPORTED_LOG_MS
        self._logged = {name: at for name, at in self._logged.items() if at > since}
        if command not in self._logged and len(self._logged) < config.UNSUPPORTED_KEPT:
            self._logged[command] = wall
            self._event(events.COMMAND_UNSUPPORTED(command=command, client=sender, count=count))

    def note_scripts(
        self, requests: Sequence[tuple[Address, Transact]], calls: Iterable[tuple[int, str]]
    ) -> None:
        """Scripts have called these commands, each with the place of its request."""
        for place, command in calls:
            client, request = requests[place]
            self.note(f"{command} in a script", client, request.rid)

    def views(self) -> tuple[UnsupportedView, ...]:
        """The commands that were sent of late."""
        since = self._wall() - config.UNSUPPORTED_LATELY_MS
        return tuple(view for view in self._views.values() if view.last_ms > since)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert max(len(self._views), len(self._logged)) <= config.UNSUPPORTED_KEPT


def _sender(label: ClientLabel) -> str:
    if not label.host:
        return "a client that has left"
    name = label.name.decode("ascii", "replace") or label.user
    return f"{name}@{label.host}" if name else label.host
