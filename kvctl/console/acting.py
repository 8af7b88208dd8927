"""How the console runs kvctl commands, and the keys that inject faults, heal them and start traffic.

Promises: every change outside the data browser is a kvctl command, and its result is shown. Never:
changes anything when the console is read-only.

    key ─► Action ─► confirmation ─► kvctl ... ─► message
"""

from __future__ import annotations

import os
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING

from textual import work

from kvctl.client.errors import KvError
from kvctl.console.actions import Action, Runner, error_of, problem_text
from kvctl.console.keyactions import edit_key
from kvctl.console.keyinput import KeyInputApp
from kvctl.console.model.feeds import Feed
from kvctl.console.page import Page
from kvctl.console.screens.key import KeyPage
from kvctl.console.screens.keys import Keys
from kvctl.console.traffic import LOAD, Traffic
from kvctl.console.widgets.dialogs import Confirm, Consequences, TextDialog
from kvctl.console.widgets.tones import Line, clean
from kvctl.effects import Invocation
from kvnode.config import DATABASES
from kvnode.protocol.events import (
    CONSOLE_COMMAND,
    CONSOLE_COMMAND_FAILED,
    CONSOLE_LOAD_STOPPED,
)
from kvnode.protocol.faultkinds import PARTITION

if TYPE_CHECKING:
    from kvctl.console.story import Story

CHECKED_S = 3.0
"""How long the result of a dry run counts."""
ISOLATED_FOR = "5m"
"""Long enough for an experiment by hand."""


class ActingApp(KeyInputApp):
    """Confirms and runs commands."""

    def __init__(
        self,
        feed: Feed,
        *,
        readonly: bool,
        story: Story | None,
        runner: Runner,
        traffic: Traffic | None,
    ) -> None:
        super().__init__(feed, readonly=readonly, story=story)
        self.runner = runner
        self.traffic = traffic
        self.state.db = runner.target.db if runner.target else 0
        self.state.context = runner.target.name if runner.target else ""
        self._checked: tuple[Action | None, Consequences, float] = (None, Consequences(), 0.0)
        """The last dry run, and until when it counts."""

    def key_for(self, key_id: str) -> str:
        """The key that the user presses for an action, for a message. Empty if there is none."""
        if key_id == "traffic" and self.traffic is None:
            return ""
        return self._keys[key_id]

    def traffic_line(self, *, invite: bool) -> Line:
        """The counts of the console's own load. With `invite`, an idle cluster names its key."""
        if self.traffic is None or self.state.readonly:
            return ()
        idle = invite and self.view.point.ops_s == 0
        return self.traffic.line(self._keys["traffic"], self.size.width, idle=idle)

    def action_fault(self, kind: str) -> None:
        """Inject a fault into the marked node."""
        node = self.screen.marked_node if isinstance(self.screen, Page) else ""
        if node:
            duration = ("--for", ISOLATED_FOR) if kind == PARTITION else ()
            self.act(Action(("fault", kind, node, *duration)))
        else:
            self.say("no node is marked", "warn")

    def action_heal_all(self) -> None:
        """Heal all faults."""
        self.act(Action(("fault", "heal", "--all")))

    def action_traffic(self) -> None:
        """Start the load, or stop it."""
        if self.traffic is not None and self.traffic.running:
            self.traffic.stop()
            self.add_event(CONSOLE_LOAD_STOPPED(command=self.traffic.action.short))
            self._renew()
        else:
            self.act(LOAD)

    def place(self, db: int | str | None = None) -> str:
        """The cluster in words, and the database unless it is 0 everywhere."""
        target, ring = self.runner.target, self.view.ring
        if target is not None and target.name:
            text = target.origin
        else:
            text = f"cluster {ring.cluster}" if ring is not None else "the cluster"
            text += f" at {target.seeds[0]}" if target is not None else ""
        if db or self.state.db:
            text += f", database {self.state.db if db is None else db}"
        return text

    @work(group="act")
    async def act(self, action: Action, *, show: bool = False) -> None:
        """Run a command, after a confirmation if it needs one. Its result is one line; `show` adds
        the command's warnings, and opens the rows of a command that has some to read.
        """
        try:
            call = self.runner.resolve(action)
        except KvError as error:
            self.say(f"failed: {action.short}: {problem_text(error)}", "bad")
            return
        if call.path == ("edit",) and not self.state.readonly:
            await self._edit(call)
            return
        if refusal := self._refusal(call):
            self.say(f"nothing is done, because {refusal}: {action.short}", "warn")
            return
        if call.question and not await self.confirmed(action, call):
            return
        self.say(f"$ {action.short} ...", "accent")
        self.add_event(CONSOLE_COMMAND(command=action.short))
        if call.path == LOAD.argv and self.traffic is not None:
            self.traffic.start(action, self.runner)  # it has no end to wait for
            self.state.held = False
            return
        outcome = await self.runner.carry_out(action)
        self.feed.poll_now()
        if not call.only_reads:
            self.state.held = False  # whoever changes something wants to see what comes of it
            if show:
                self._read_again()
        rows = outcome.out.strip("\n").splitlines()
        opens = show and (call.only_reads or call.effect.reports) and len(rows) > 1
        if outcome.code and not opens:
            self.say(f"failed: {action.short}: {error_of(outcome)}", "bad")
            self.add_event(CONSOLE_COMMAND_FAILED(code=outcome.code, error=error_of(outcome)))
        elif opens:
            self._said = ()
            lines = [(clean(row),) for row in (*rows, *outcome.error.splitlines())]
            await self._until_typing_ends()
            await self.push_screen(TextDialog(action.line, lines))
        else:
            result = action.result(call, rows, self._keys["heal_all"])
            self.say("; ".join([result, *outcome.notes]) if show else result, "good")

    async def _edit(self, call: Invocation) -> None:
        """Carry out `:edit KEY` in the console's own editor."""
        page, given = self.screen, call.parameters
        db = given["db"] or str(self.state.db)
        if db not in map(str, range(DATABASES)):
            self.say(f"--db is a number from 0 to {DATABASES - 1}, not {db!r}", "bad")
        elif isinstance(page, Page):
            await edit_key(page, int(db), os.fsencode(given["key"]), given["mode"])
            self._read_again()

    def _read_again(self) -> None:
        """Show what a typed command has made of the data on the screen."""
        if isinstance(self.screen, KeyPage | Keys):
            self.screen.action_again()

    def _refusal(self, call: Invocation) -> str:
        """Why this console does not run a command; empty if it does."""
        if self.feed.replay is not None:
            return "this is a recording"
        if self.state.readonly and (not call.only_reads or call.uses_host):
            return "this is a read-only console"
        plain_up_or_down = call.cluster is not None and not call.options
        if self.is_web and call.uses_host and not plain_up_or_down:
            return "a console in a browser cannot use the files and programs of its host"
        if call.needs_terminal and not (call.path == LOAD.argv and self.traffic is not None):
            return "this command needs a terminal of its own, or never ends"
        return ""

    async def confirmed(self, action: Action, call: Invocation) -> bool:
        """Show the user what the command would break, and return whether they confirm it. The
        dialog is there at once, so that no key meant for the page gets into it later.
        """
        check = partial(self.check, action)
        place = self.place(call.parameters["db"])
        agreed = await self.push_screen_wait(Confirm(call.question, action.short, check, place))
        if not agreed:
            self.say(f"cancelled: {action.short}")
        return agreed

    async def check(self, action: Action) -> Consequences:
        """Find out what a command would break, by its dry run. What a form has just found out is there
        at once in the confirmation that follows it.
        """
        known, found, until = self._checked
        if known == action and monotonic() < until:
            return found
        try:
            call = self.runner.resolve(action)
        except KvError as error:
            return Consequences(problem=error.message, wrong_value=True)
        preview = await self.runner.preview(action)
        details = [*(f"! {risk}" for risk in preview.risks), *preview.quorums]
        if not details and preview.would:
            details = [f"This would {preview.would}."]
        risky = preview.breaks_quorum or call.loses_data
        found = Consequences(
            details, call.confirmation_word if risky else "", preview.problem, preview.wrong_value
        )
        self._checked = (action, found, monotonic() + CHECKED_S)
        return found
