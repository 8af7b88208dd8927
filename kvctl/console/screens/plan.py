"""Plan: stage changes of members, see what a commit would move, commit it, and watch the transfers.

Promises: the plan is the nodes' own; it is fetched every two seconds while this screen is open; a
commit names exactly the plan on the screen. Never: moves anything before a commit.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from msgspec import Struct
from textual import work
from textual.binding import BindingType
from textual.containers import Horizontal
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView, NodeRow
from kvctl.console.orders import change_command, change_kinds
from kvctl.console.questionpage import QuestionPage
from kvctl.console.screens.node import NodePage, glance
from kvctl.console.text import cells
from kvctl.console.text.figures import count, size, span
from kvctl.console.text.status import WIDE
from kvctl.console.widgets import table
from kvctl.console.widgets.orderform import Draft, OrderForm
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.table import Column, KeyTable
from kvctl.console.widgets.tones import Cell, Line, bar, wrapped
from kvctl.facts.shape import Cost, Progress, cost, progress, progress_text
from kvctl.output import show, suggest
from kvctl.render.shape import change_text, plan_head
from kvnode.protocol.requests import ClusterReport, Plan
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId

AGAIN_S = 2.0
HEAD_MOST = 5
"""How many lines the plan in words can have."""
FRAME = 2
"""Lines of a frame."""
COLUMNS = (
    Column("NODE", most=20),
    Column("MEMBER"),
    Column("BEFORE", right=True),
    Column("AFTER", right=True),
    Column("TAKES", right=True, rare=True),
    Column("GIVES", right=True, rare=True),
    Column("TO TAKE", right=True, rank=1, rare=True),
    Column("DONE", rank=3, rare=True),
    Column("LEFT", right=True, rank=2, rare=True),
    Column("RATE", right=True, rank=2, rare=True),
    Column("TIME LEFT", right=True, rank=1, rare=True),
    Column("WAITS FOR", flex=True, rank=4, rare=True),
)
ACTS = (
    Key(
        id="stage",
        keys="n",
        action="stage",
        label="New",
        about="start a node, or stage a change: a node joins, leaves, is replaced or removed",
        show=True,
    ),
    Key(
        id="commit",
        keys="C",
        action="commit",
        label="Commit",
        about="commit the plan on the screen, after a confirmation",
        show=True,
    ),
    Key(
        id="clear_staged",
        keys="X",
        action="clear",
        label="Clear",
        about="remove all staged changes",
        show=True,
    ),
    Key(
        id="cancel_moves",
        keys="ctrl+x",
        action="cancel",
        label="Cancel",
        about="cancel the running transfers, after a confirmation",
        show=True,
    ),
)


class PlanDetails(Struct, frozen=True):
    """What the page has fetched: the plan, its cost, and the progress of the last commit."""

    plan: Plan
    cost: Cost
    progress: Progress
    report: ClusterReport


def fetch_details(client: Client) -> PlanDetails:
    """Fetch the plan and the reports of all nodes."""
    report, plan = client.admin.status(), client.admin.plan()
    return PlanDetails(plan, cost(plan, report), progress(report), report)


class PlanScreen(QuestionPage[PlanDetails]):
    """The staged changes and their effect."""

    NAME = "plan"
    WAITING_TEXT = "waiting for the plan ..."
    FOCUS = "#members"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def body(self) -> Iterable[Widget]:
        """The plan in words, the ring before and after it, the nodes, and the selected one."""
        yield Text(id="plan-head", classes="frame")
        yield Text(id="plan-strip", classes="frame")
        with Horizontal():
            yield KeyTable(COLUMNS, id="members", empty="no node has answered yet", opens="node")
            yield Pane(id="one")

    def on_mount(self) -> None:
        """Set the titles, and fetch the plan regularly."""
        self.query_one("#plan-head").border_title = "Plan"
        self.query_one("#plan-strip").border_title = "Ring, before and after"
        self.query_one("#plan-strip").add_class("same")
        self.query_one("#members").border_title = "Nodes"
        self._draft = Draft()
        super().on_mount()
        self.set_interval(AGAIN_S, self._fetch_again)

    def question(self, client: Client) -> PlanDetails:
        """Fetch the plan."""
        return fetch_details(client)

    def _fetch_again(self) -> None:
        """Fetch the plan if the screen is open and the last answer is there."""
        if self.is_current and not self.waiting:
            self.action_again()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the plan, and the nodes of this view."""
        head, strip = self.query_one("#plan-head", Text), self.query_one("#plan-strip", Text)
        details = None if isinstance(self.answer, str) else self.answer
        rows = [member_row(row, details) for row in view.rows]
        if details is None:
            head.show([((str(self.answer), "dim"),)])
        else:
            width = head.size.width
            lines = [part for line in head_lines(details) for part in wrapped(line, width)]
            head.show(lines)
            head.styles.height = min(len(lines), HEAD_MOST) + FRAME
            strip.set_class(not details.cost.transfers, "same")
            strip.show(strip_lines(details.report.ring, details.cost, strip.size.width))
            strip.border_subtitle = cells.scale(view, strip.size.width)
            members = {row.id for row in view.rows}
            waiting = (one.member.id for one in details.report.outside)
            others = dict.fromkeys((*waiting, *details.cost.after))
            rows += [new_row(node, details) for node in others if node not in members]
        self.query_one("#members", KeyTable).show(rows)
        # While replicas move, the table needs the whole width.
        moving = details is not None and (details.cost.transfers or progress_text(details.progress))
        self.query_one("#one").display = not moving and self.size.width >= WIDE
        self._show_selected()

    def _show_selected(self) -> None:
        """Show the selected node, if there is room for it."""
        node = self.query_one("#members", KeyTable).cursor_key
        glance(self.query_one("#one", Pane), self.board, node)

    def on_key_table_row_highlighted(self) -> None:
        """Show the node that is selected now."""
        self._show_selected()

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the page of a member."""
        if self.board.view.row(event.key) is not None:
            self.app.push_screen(NodePage(self.board, event.key))

    def subject(self) -> Action:
        """Return the command that commits the plan, or that shows it if it cannot be committed."""
        plan = None if isinstance(self.answer, str) else self.answer.plan
        if plan is not None and plan.changes and not plan.problem:
            return Action(("cluster", "commit", plan.id))
        return Action(("cluster", "plan"))

    @work
    async def action_stage(self) -> None:
        """Ask for a change, and stage it."""
        members = [row.id for row in self.board.view.rows]
        report = None if isinstance(self.answer, str) else self.answer.report
        waiting = [] if report is None else [one.member.id for one in report.outside]
        kinds = change_kinds(members, [node for node in waiting if node not in members])
        form = OrderForm(
            "Add, remove or replace a node", kinds, self._draft, change_command, self.board.check
        )
        action = await self.app.push_screen_wait(form)
        if action is not None:
            await self._run(action)

    @work
    async def action_commit(self) -> None:
        """Commit the plan on the screen."""
        action = self.subject()
        if action.verb == ("cluster", "commit"):
            await self._run(action)
        else:
            self.board.say("there is nothing to commit", "dim")

    @work
    async def action_clear(self) -> None:
        """Remove all staged changes."""
        await self._run(Action(("cluster", "clear")))

    @work
    async def action_cancel(self) -> None:
        """Cancel the running transfers."""
        await self._run(Action(("cluster", "cancel")))

    async def _run(self, action: Action) -> None:
        """Run a command, and show the plan after it."""
        await self.board.act(action).wait()
        self.action_again()


# ---- the plan in words -------------------------------------------------------------------------


def head_lines(details: PlanDetails) -> list[Line]:
    """Describe the plan, its problems, and the progress of the last commit."""
    lines = _plan_lines(details) if details.plan.changes else [_nothing_staged()]
    moving = progress_text(details.progress)
    return [*lines, ((moving, "warn"),)] if moving else lines


def _nothing_staged() -> Line:
    text = "Nothing is staged. Press n to start a node or to stage a change."
    return ((f"{text} Nothing moves before a commit.", "plain"),)


def _plan_lines(details: PlanDetails) -> list[Line]:
    plan = details.plan
    staged = ", ".join(change_text(change) for change in plan.changes)
    lines: list[Line] = [((f"staged: {staged}", "head"),)]
    lines += [(line,) for line in plan_head(plan, details.cost)[1:]]
    lines += [((f"! {warning}", "warn"),) for warning in details.cost.warnings[:2]]
    if plan.problem:
        lines.append(((f"this plan cannot be committed: {plan.problem}", "bad"),))
    else:
        lines.append(((suggest("$ kvctl cluster commit {}", plan.id), "accent"),))
    return lines


def strip_lines(ring: Ring, planned: Cost, width: int) -> list[Line]:
    """Show the first owners now and after the plan, with a mark where a replica moves."""
    names = list(dict.fromkeys((*(member.id for member in ring.members), *planned.after)))
    takers = {(t.partition, t.giver): t.taker for t in planned.transfers if t.taker is not None}
    moving = {transfer.partition for transfer in planned.transfers}
    before = after = marks = ""
    for part in cells.parts(ring.q, width - cells.LABEL):
        first = ring.owner_ids(part[0])[0]
        before += cells.letter(names.index(first))
        after += cells.letter(names.index(takers.get((part[0], first), first)))
        marks += " " if moving.isdisjoint(part) else "^"
    legend = [f"{cells.letter(i)} {show(name)}  " for i, name in enumerate(names[:12])]
    return [
        (("before  ", "dim"), before),
        (("after   ", "dim"), after),
        (("moves   ", "dim"), (marks, "warn")),
        (" " * 8, *legend),
    ]


# ---- the nodes ---------------------------------------------------------------------------------


def member_row(row: NodeRow, details: PlanDetails | None) -> table.Row:
    """Return the table row of a member: its replicas before and after, and its transfers."""
    member = row.current.member if row.current is not None else "-"
    return table.Row(
        row.id,
        (
            show(row.id),
            (member, "plain" if member == "normal" else "warn"),
            *_planned(row.id, details),
            *_transfers(row),
        ),
    )


def _transfers(row: NodeRow) -> tuple[Cell, ...]:
    """What a node still has to take: partitions, progress, bytes, rate, time, obstacle."""
    moves = row.current.moves if row.current is not None else None
    if moves is None:
        return ("",) * 6
    rate = f"{size(round(moves.bytes_per_s))}/s" if moves.bytes_per_s else ""
    waiting: Cell = (moves.waiting, "warn") if moves.waiting else ""
    if not moves.partitions_left:
        return ("", "", "", "", "", waiting)
    done = moves.partitions_taken / (moves.partitions_left + moves.partitions_taken)
    return (
        (count(moves.partitions_left), "warn"),
        bar(done, 8),
        size(moves.bytes_left),
        rate,
        span(moves.left_ms) if moves.left_ms is not None else "",
        waiting,
    )


def new_row(node: str, details: PlanDetails) -> table.Row:
    """Return the table row of a node that waits outside."""
    return table.Row(node, (show(node), ("outside", "warn"), *_planned(node, details), *("",) * 6))


def _planned(node: str, details: PlanDetails | None) -> tuple[Cell, Cell, Cell, Cell]:
    """How many replicas a node has before and after the plan, and how many it takes and gives."""
    if details is None:
        return ("-", "-", "", "")
    planned = details.cost
    before, after = planned.before.get(NodeId(node)), planned.after.get(NodeId(node))
    takes = sum(transfer.taker == node for transfer in planned.transfers)
    gives = sum(transfer.giver == node for transfer in planned.transfers)
    return (
        count(before),
        (count(after), "plain" if before == after else "accent"),
        (f"+{takes}", "good") if takes else "",
        (f"-{gives}", "warn") if gives else "",
    )
