"""A page that sends one question to the cluster: the copies of a key, the roots of a partition, the
plan.

Promises: the question is sent when the page opens, and again when the user asks for it; the page
shows the answer with its time, or the reason why there is none; an old answer stays until the next
one. Never: blocks the console while it waits.
"""

from __future__ import annotations

from typing import ClassVar

from textual import work

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.console.board import Board
from kvctl.console.keymap import Key
from kvctl.console.model.asker import Answer
from kvctl.console.page import Page

AGAIN = Key(
    id="again",
    keys="f5,u",
    action="again",
    label="Again",
    about="ask the cluster again",
    show=True,
)


class QuestionPage[Answer](Page):
    """A page that shows the answer to one question."""

    WAITING_TEXT: ClassVar[str] = "waiting for the owners ..."
    """The text shown until the first answer."""

    def __init__(self, board: Board) -> None:
        super().__init__(board)
        self.answer: Answer | str = self.WAITING_TEXT
        """The latest answer, or the text of the error."""
        self.answered_ms = 0
        self.waiting = False

    def question(self, client: Client) -> Answer:
        """Ask the cluster. This runs in a thread of its own. Raises `KvError`."""
        raise NotImplementedError

    def on_mount(self) -> None:
        """Send the question at once."""
        super().on_mount()
        self.action_again()

    def action_again(self) -> None:
        """Send the question again."""
        self._ask()

    @work(exclusive=True, group="ask")
    async def _ask(self) -> None:
        self.waiting = True
        try:
            self.answer = await self.board.asker.ask(self.question)
        except KvError as error:
            self.answer = error.message
        self.answered_ms, self.waiting = self.board.now_ms(), False
        self.renew()
