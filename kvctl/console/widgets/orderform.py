"""A form that puts a command together: its kind and the nodes are chosen, only the rest is typed.

Promises: only the fields that the chosen kind needs are there; what the command would break is told
while the form is filled in; a wrong value is told beside its field, and the form stays open; when it
is opened again, everything is as it was left. Never: runs a command that changes something.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import ClassVar

from msgspec import Struct, field
from textual import work
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.containers import Horizontal, Vertical, VerticalScroll
from textual.content import Content
from textual.widget import Widget
from textual.widgets import Button, Input, Label, Static

from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.widgets.choice import Choice
from kvctl.console.widgets.dialogs import DIALOG_KEYS, Consequences, Dialog, Field
from kvctl.console.widgets.tones import clean

PAUSE_S = 0.3
"""A command is checked when nothing has been typed for so long."""
KIND = "kind"


SEND = Key(
    id="send", keys="enter", action="send", label="Continue", about="go on with this command"
)


class Asked(Struct, frozen=True):
    """A field that a kind of command needs."""

    name: str
    about: str = ""
    """What belongs into the field, with its unit."""
    value: str = ""
    """What is in it at first."""
    choices: tuple[str, ...] | None = None
    """The words to choose from. None for text."""
    many: bool = False
    """Whether several words can be chosen: at least one, and not all."""
    optional: bool = False

    def problem(self, value: str) -> str:
        """Return what is wrong with a value; empty if nothing can be seen to be."""
        if self.choices == ():
            return self.about
        if self.many and len(value.split(",")) == len(self.choices or ()):
            return "leave at least one without a mark"
        if value or self.optional:
            return ""
        return "mark at least one with the space bar" if self.many else "this field is required"


class Kind(Struct, frozen=True):
    """A kind of command, with the fields that it needs."""

    about: str
    asked: tuple[Asked, ...] = ()


def _in_order(kinds: Iterable[Kind]) -> list[Asked]:
    """Return each field once, in an order that suits all kinds."""
    places: dict[str, int] = {}
    fields: dict[str, Asked] = {}
    for kind in kinds:
        for place, asked in enumerate(kind.asked):
            fields.setdefault(asked.name, asked)
            places[asked.name] = max(place, places.get(asked.name, 0))
    return sorted(fields.values(), key=lambda asked: places[asked.name])


class Draft(Struct):
    """What a form holds. Its page keeps it, so that it is there again the next time."""

    kind: str = ""
    values: dict[str, str] = field(default_factory=dict)
    """By the name of the field. Kinds share the values of fields with one name."""


class OrderForm(Dialog["Action | None"]):
    """Asks for a command. Returns it, or None if the user cancels."""

    BINDINGS: ClassVar[list[BindingType]] = bindings((*DIALOG_KEYS, SEND))

    def __init__(
        self,
        title: str,
        kinds: Mapping[str, Kind],
        draft: Draft,
        command: Callable[[Draft], Action],
        check: Callable[[Action], Awaitable[Consequences]],
    ) -> None:
        """`command` makes the command of a complete draft; `check` says what it would break."""
        super().__init__()
        self._title, self._kinds, self._draft = title, kinds, draft
        self._command, self._check = command, check
        if draft.kind not in kinds:
            draft.kind = next(iter(kinds))

    @property
    def _asked(self) -> Sequence[Asked]:
        return self._kinds[self._draft.kind].asked

    def compose(self) -> ComposeResult:
        """Show the kinds, every field that one of them needs, and the cost."""
        with Vertical(id="dialog"):
            with VerticalScroll(can_focus=False):
                with Horizontal(classes="asked"):
                    yield Label(f"{KIND}:")
                    yield Choice(tuple(self._kinds), self._draft.kind, id=KIND)
                yield Static(id="kind-about", classes="about")
                for asked in _in_order(self._kinds.values()):
                    name = asked.name
                    with Horizontal(id=f"row-{name}", classes="asked"):
                        yield Label(f"{name}:")
                        yield self._control(asked)
                        yield Static(id=f"note-{name}", classes="note")
                yield Static(id="cost")
                yield Static(id="order", classes="command")
            with Horizontal(id="buttons"):
                yield Button("Cancel (esc)", id="cancel", compact=True)
                yield Button("Continue (enter)", id="do", compact=True)

    def _control(self, asked: Asked) -> Widget:
        value = self._draft.values.setdefault(asked.name, asked.value)
        if asked.choices is None:
            return Field(value, id=f"field-{asked.name}", compact=True)
        choice = Choice(asked.choices, value, many=asked.many, id=f"field-{asked.name}")
        choice.display = bool(asked.choices)  # else the note beside it says what is missing
        return choice

    def on_mount(self) -> None:
        """Put the focus on the kinds."""
        self.query_one("#dialog").border_title = Content(clean(self._title))
        self.query_one("#dialog").border_subtitle = "arrows choose, tab moves on"
        self.set_focus(self.query_one(f"#{KIND}"))
        self._read()

    def on_choice_changed(self) -> None:
        """Show what the new choice needs, and what it would break."""
        self._read()

    def on_input_changed(self, event: Input.Changed) -> None:
        """Look again at what the command would break."""
        self._read()

    def _read(self) -> None:
        """Take over what the fields hold, and show those that the chosen kind needs."""
        draft = self._draft
        kind = self.query_one(f"#{KIND}", Choice).value
        if kind != draft.kind:
            draft.kind = kind
            self._suggest_values()
        self.query_one("#kind-about", Static).update(Content(self._kinds[draft.kind].about))
        needed = {asked.name: asked for asked in self._asked}
        for name in draft.values:
            self.query_one(f"#row-{name}").display = name in needed
            control = self.query_one(f"#field-{name}")
            assert isinstance(control, Choice | Field)
            draft.values[name] = control.value.strip()
        for asked in needed.values():
            self._note(asked, asked.about)
        self._look()

    def _suggest_values(self) -> None:
        """Give the fields that have another kind's suggestion that of the chosen kind."""
        suggested = {(a.name, a.value) for kind in self._kinds.values() for a in kind.asked}
        for asked in self._asked:
            control = self.query_one(f"#field-{asked.name}")
            if isinstance(control, Field) and (asked.name, control.value) in suggested:
                control.value = asked.value

    def _note(self, asked: Asked, text: str, *, wrong: bool = False) -> None:
        """Say something beside a field."""
        note = self.query_one(f"#note-{asked.name}", Static)
        note.update(Content(clean(text)))
        note.set_class(wrong, "wrong")

    @work(exclusive=True, group="check")
    async def _look(self, *, send: bool = False) -> None:
        """Say what the command would break. `send` closes the form if it can be run."""
        order = self.query_one("#order", Static)
        wrong = {a: a.problem(self._draft.values[a.name]) for a in self._asked}
        wrong = {asked: problem for asked, problem in wrong.items() if problem}
        if wrong:
            self._tell("")
            order.update("")
            if send:
                for asked, problem in wrong.items():
                    self._note(asked, problem, wrong=True)
                self.query_one(f"#field-{next(iter(wrong)).name}").focus()
            return
        action = self._command(self._draft)
        order.update(Content(f"$ {clean(action.short)}"))
        self._tell("Checking what this would break ...")
        if not send:
            await asyncio.sleep(PAUSE_S)
        found = await self._check(action)
        if not self.is_open:
            return
        if found.problem:
            self._refuse(found)
        else:
            self._tell(*found.details)
            if send:
                self.dismiss(action)

    def _tell(self, *lines: str, wrong: bool = False) -> None:
        """Say what the command would break, or why it cannot be run."""
        cost = self.query_one("#cost", Static)
        cost.set_class(wrong, "wrong")
        cost.display = any(lines)
        cost.update(Content("\n".join(map(clean, lines))))

    def _refuse(self, found: Consequences) -> None:
        """Say why the command cannot be run, beside the field whose value is wrong.

        There are three cases: the reason quotes a value; it quotes none, and then it is about the
        amount, which is the first field to type in; or it is about the cluster.
        """
        problem = found.problem
        typed = [a for a in self._asked if a.choices is None and self._draft.values[a.name]]
        named = [a for a in typed if repr(self._draft.values[a.name]) in problem]
        named = named or (typed[:1] if found.wrong_value else [])
        self._tell("" if named else problem, wrong=True)
        for asked in named:
            self._note(asked, problem, wrong=True)

    def on_input_submitted(self) -> None:
        """Send the form."""
        self._look(send=True)

    def action_send(self) -> None:
        """Send the form from a list."""
        self._look(send=True)

    def on_button_pressed(self, event: Button.Pressed) -> None:
        """Send the form, or cancel."""
        if event.button.id == "do":
            self._look(send=True)
        else:
            self.dismiss(None)

    def action_cancel(self) -> None:
        """Return None. The draft is kept."""
        self.dismiss(None)
