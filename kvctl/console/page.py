"""The common frame of all pages: two status lines, the page's own body, the names of the screens, the
prompt and the keys, and messages over them.

Promises: no text input has the focus when a page opens, so letters are keys; every page shows the
age of its data. Never: asks a node; draws a page that is not on top.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.app import ComposeResult
from textual.binding import BindingType
from textual.events import ScreenResume
from textual.geometry import Size
from textual.screen import Screen
from textual.widget import Widget
from textual.widgets import Input

from kvctl.console.actions import Action
from kvctl.console.board import Board, SplitBoard
from kvctl.console.keymap import CHANGING, PAGE_KEYS, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.text.status import status_lines
from kvctl.console.widgets.keybar import KeyBar
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.prompt import COMMAND, FILTER, Offers, Prompt
from kvctl.console.widgets.screennames import ScreenNames
from kvctl.console.widgets.table import KeyTable
from kvctl.console.widgets.toast import Toast
from kvctl.console.widgets.tones import TONE_CLASSES, Cached

COMMAND_HINT = "name of a screen, or any kvctl command; tab completes, up recalls"
WIDTHS = [(0, "-tiny"), (60, "-narrow"), (110, "-wide")]
HEIGHTS = [(0, "-low"), (20, "-short"), (30, "-tall")]
"""The classes of a page, each with the size from which the page has it."""


class Page(Screen[None], Cached):
    """One full screen of the console."""

    NAME: ClassVar[str] = ""
    FOCUS: ClassVar[str] = ""
    """Selector of the widget that has the focus when the page opens. Default: the first table."""
    ANSWERS: ClassVar[bool] = False
    """Whether the page itself says how the cluster is, so that the status lines need not."""
    INVITES_TRAFFIC: ClassVar[bool] = False
    """Whether the page says which key starts traffic, while the cluster is idle."""
    MARKS_NODE: ClassVar[bool] = False
    """Whether the page has a `marked_node`, on which the keys for faults act."""
    FIRST_KEYS: ClassVar[tuple[str, ...]] = ()
    """The ids of the keys with which the bottom line begins."""
    FILTER_HINT: ClassVar[str] = "text that rows must contain; !text hides them instead"
    filters_while_typing: bool = True
    """False if a filter asks the cluster, and so waits for enter."""
    COMPONENT_CLASSES: ClassVar[set[str]] = TONE_CLASSES
    AUTO_FOCUS = ""
    BINDINGS: ClassVar[list[BindingType]] = bindings(PAGE_KEYS)

    def __init__(self, board: Board) -> None:
        self._split = board if isinstance(board, SplitBoard) else None
        super().__init__()
        self._side = self._split.side_pane(self.NAME) if self._split else None
        # After the first layout these would have Textual style and lay out all again.
        self.add_class(*(name for name, on in self._size_classes().items() if on), update=False)
        # A new page gets the styles as they are now. Textual would parse them all again for it.
        self._css_update_count = self.app._css_update_count
        self.board = board
        self._ready = False
        self._panel: Widget | None = None
        """The panel that was given the focus last. It may not have it yet."""
        self._fitted: object = None
        """The `_shape` for which the page was filled last."""

    def compose(self) -> ComposeResult:
        """Stack the status lines, the body, the names of the screens, the prompt and the keys."""
        yield Text(id="status")
        yield from self.body()
        yield Toast()
        yield Text(id="traffic")
        yield Text(id="story")
        yield ScreenNames()
        yield Offers()
        yield Prompt(self.board.completer)
        yield KeyBar(self.FIRST_KEYS)
        if self._side is not None:
            yield self._side

    @property
    def size(self) -> Size:
        """The room of the page: the terminal, less what a pane beside it takes."""
        whole = super().size
        return whole - self._split.side_size(self.NAME) if self._split else whole

    @property
    def footnotes(self) -> int:
        """How many lines the traffic, the story and the prompt take from the body now."""
        others = sum(self.query_one(f"#{name}").display for name in ("traffic", "prompt"))
        freed = not self.query_one(ScreenNames).display
        return others + len(self.board.story_lines) - freed

    def _size_classes(self) -> dict[str, bool]:
        """Each class of `WIDTHS` and `HEIGHTS`, and whether the page has it at its size."""
        classes: dict[str, bool] = {}
        for cells, points in zip(self.size, (WIDTHS, HEIGHTS), strict=True):
            fitting = [name for least, name in points if cells >= least][-1]
            classes |= {name: name == fitting for _, name in points}
        return classes

    def body(self) -> Iterable[Widget]:
        """Return the widgets between the status lines and the names of the screens."""
        raise NotImplementedError

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the cluster."""
        raise NotImplementedError

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Return False for keys that change the cluster, if the console or its identity may only read,
        and for the next panel, if there is only one.
        """
        if action == "next_panel":
            return len(self._panels()) > 1
        if action in CHANGING and (self.board.state.readonly or self.board.state.reader):
            return False
        return super().check_action(action, parameters)

    @property
    def marked_node(self) -> str:
        """The node on which the keys for faults act; empty if there is none."""
        return ""

    def subject(self) -> Action | None:
        """Return the kvctl command for the item under the cursor: `y` copies it."""
        return None

    # ---- common to all pages ---------------------------------------------------------------

    def on_mount(self) -> None:
        """Show what is known already. Subclasses call this last, when their widgets are set up."""
        if not self._ready:
            self.screen_layout_refresh_signal.subscribe(self, self._on_laid_out)
        self._ready = True
        self.take_focus()
        self.renew()

    def on_screen_resume(self, event: ScreenResume) -> None:
        """Show the views that came while another page was on top."""
        event.refresh_styles = False  # a change of the theme restyles a page without this
        self.renew()

    def on_resize(self) -> None:
        """Fit the status lines to the new width."""
        self.renew()

    def _compositor_refresh(self) -> None:
        """Paint nothing during a change of the screen: Textual would throw it away."""
        if not self.app._batch_count:
            super()._compositor_refresh()

    def _shape(self) -> object:
        return self.classes, [
            each.size for each in self.walk_children(Widget) if isinstance(each, Text | Pane)
        ]

    def _on_laid_out(self, screen: object) -> None:
        """Fill panels again whose size has changed. A paused replay sends no view that would."""
        if self._shape() != self._fitted:
            self.renew()

    def _panels(self) -> list[Widget]:
        """The panels in which keys do something: a table without rows is none."""
        return [
            each
            for each in self.focus_chain
            if not isinstance(each, Input) and not (isinstance(each, KeyTable) and each.bare)
        ]

    def action_next_panel(self) -> None:
        """Move the focus to the next panel."""
        panels = self._panels()
        at = panels.index(self.focused) if self.focused in panels else -1
        self._focus_on(panels[(at + 1) % len(panels)])

    def action_subpage(self, name: str) -> None:
        """Open a page that has no number."""
        self.board.command(name)

    def _focus_on(self, panel: Widget) -> None:
        self._panel = panel
        panel.focus()

    def _leave_bare_table(self) -> None:
        """Move the focus from a table without rows to one that has some: keys would do nothing there."""
        panel = self.focused or self._panel
        if isinstance(panel, KeyTable) and panel.bare:
            full = next((each for each in self._panels() if isinstance(each, KeyTable)), None)
            if full is not None:
                self._focus_on(full)

    def take_focus(self) -> None:
        """Move the focus from the prompt back to the body."""
        if self._side is not None and self._split and self._split.side_focused():
            return self._focus_on(self._side)
        found = self.query(self.FOCUS) if self.FOCUS else self.query(KeyTable)
        for widget in found:
            if widget.focusable and widget.display:
                return self._focus_on(widget)
        return self.set_focus(None)

    def renew(self) -> None:
        """Show the newest view. The application calls this once a second for the page on top."""
        if not (self._ready and self.is_current and self.display):
            return  # a view can arrive while the widgets are being created or removed
        view, now_ms = self.board.view, self.board.now_ms()
        self.update_classes(self._size_classes(), animate=False)
        self._fitted = self._shape()
        with self.app.batch_update():
            self.query_one("#status", Text).show(
                status_lines(
                    self.board.state, view, now_ms, self.size.width, answer=not self.ANSWERS
                )
            )
            self.query_one(ScreenNames).show(self.board.current_mode)
            self.query_one(Toast).show(self.board.last_line, *self.size)
            traffic = self.query_one("#traffic", Text)
            counts = self.board.traffic_line(invite=self.INVITES_TRAFFIC)
            traffic.display = bool(counts) and not self.has_class("-low")
            traffic.show([counts])
            story = self.query_one("#story", Text)
            caption = self.board.story_lines
            story.display = bool(caption)
            story.styles.height = len(caption)
            story.show(caption)
            self.show(view, now_ms)
            self._leave_bare_table()

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Run the command, or keep the filter, that was typed in the prompt."""
        if event.input.id != "prompt":
            return
        prompt = self.query_one(Prompt)
        kind, text = prompt.kind, event.value.strip()
        prompt.end()
        self.take_focus()
        if kind == COMMAND and text:
            self.board.command(text)
        elif kind == FILTER and not self.filters_while_typing:
            self.filter(event.value)

    def on_input_changed(self, event: Input.Changed) -> None:
        """Apply a filter while it is being typed."""
        typing = event.input.id == "prompt" and self.query_one(Prompt).kind == FILTER
        if typing and self.filters_while_typing:
            self.filter(event.value.strip())

    def prompt(self, kind: str) -> None:
        """Open the prompt for a `command` or a `filter`."""
        hint = COMMAND_HINT if kind == COMMAND else self.filter_hint()
        self.query_one(Prompt).ask(kind, hint)

    def filter_hint(self) -> str:
        """Return what the prompt for a filter asks for."""
        return self.FILTER_HINT

    def filter(self, text: str) -> None:
        """Show only the rows that contain this text."""
        for table in self.query(KeyTable):
            table.filter(text)

    def reset(self) -> None:
        """Remove the filter, as for a page that has just been opened."""
        if any(table.filter_text for table in self.query(KeyTable)):
            self.filter("")

    def end_prompt(self) -> bool:
        """Close the prompt, or else remove the filter. Returns False when there was neither."""
        prompt = self.query_one(Prompt)
        if prompt.kind:
            if prompt.kind == FILTER and self.filters_while_typing:
                self.filter("")
            prompt.end()
            self.take_focus()
            return True
        filtered = [table for table in self.query(KeyTable) if table.filter_text]
        for table in filtered:
            table.filter("")
        return bool(filtered)
