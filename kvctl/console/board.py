"""What a page may read of the console, and what it may ask it to do.

Promises: a page is given a `Board` when it is made, and works with any object that has these
members. Never: imports the application, which stands above all pages.

    Console ─► Board ─► Page        the view goes down to the page; commands and messages go up
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from textual.geometry import Size
from textual.widget import Widget
from textual.worker import Worker

from kvctl.console.actions import Action
from kvctl.console.completion import Completer
from kvctl.console.model.asker import Asker
from kvctl.console.model.feeds import Feed
from kvctl.console.model.view import ClusterView
from kvctl.console.model.writes import Writes
from kvctl.console.text.status import State
from kvctl.console.widgets.dialogs import Consequences
from kvctl.console.widgets.tones import Line
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.requests import Event

if TYPE_CHECKING:
    from kvctl.local.cluster import Cluster


class Board(Protocol):
    """The console, as its pages know it."""

    view: ClusterView
    """The cluster as it is shown now."""
    feed: Feed
    state: State
    """What the console itself is doing."""
    asker: Asker
    """Sends single requests to the cluster, for pages that show more than the view holds."""
    writes: Writes
    """The confirmed writes of the data browser."""
    completer: Completer
    """Completes the commands that are typed after a colon, and remembers them."""
    cluster: Cluster | None
    """The cluster on this machine, if that is the one shown: its logs can be read."""

    @property
    def current_mode(self) -> str:
        """The name of the screen on top."""
        ...

    @property
    def last_line(self) -> Line:
        """The latest message to the user; empty when it is old."""
        ...

    @property
    def story_lines(self) -> list[Line]:
        """The captions of a story that the console plays; empty without one."""
        ...

    def now_ms(self) -> int:
        """The time from which ages are counted."""
        ...

    def picture_ms(self) -> int:
        """The time by which drawings move. It stands still while the display is frozen."""
        ...

    def traffic_line(self, *, invite: bool) -> Line:
        """The counts of the console's own load. With `invite`, an idle cluster names its key."""
        ...

    def all_events(self) -> Sequence[Event]:
        """The events of all nodes and of this console, oldest first."""
        ...

    def say(self, text: str, tone: str = "plain") -> None:
        """Show a message to the user."""
        ...

    def key_for(self, key_id: str) -> str:
        """The key that the user presses for an action, for a message."""
        ...

    def add_event(self, occurrence: Occurrence) -> None:
        """Add something that was done in this console to the events."""
        ...

    def browse(self, db: int, prefix: bytes) -> None:
        """List the keys of a database that have a prefix."""
        ...

    def place(self, db: int | None = None) -> str:
        """The cluster and the database in words, for the title of a dialog."""
        ...

    def act(
        self, action: Action, *, show: bool = False, choices: Mapping[str, Action] | None = None
    ) -> Worker[None]:
        """Run a command, after a confirmation if it needs one; `show` opens its output. `choices` are
        the forms of the command that the confirmation offers, by their labels.
        """
        ...

    async def check(self, action: Action) -> Consequences:
        """Find out what a command would break, by its dry run."""
        ...

    def command(self, text: str) -> None:
        """Run what the user typed after a colon."""
        ...


@runtime_checkable
class SplitBoard(Protocol):
    """A console whose pages share the terminal with one more pane: the lesson of a lab."""

    def side_pane(self, page: str) -> Widget:
        """A new pane, for a new page of this name. It places itself."""
        ...

    def side_size(self, page: str) -> Size:
        """The columns and rows that the pane takes from a page of this name."""
        ...

    def side_focused(self) -> bool:
        """Whether the pane has the focus when a page opens."""
        ...
