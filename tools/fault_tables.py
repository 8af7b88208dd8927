"""Writes the manual's tables of faults from `FAULT_KINDS`: `make fault-tables`."""

from __future__ import annotations

import re
from pathlib import Path

from kvnode.protocol.faultkinds import FAULT_KINDS, LOSE_WRITES, FaultKind, FaultTarget, QuorumLoss

PAGE = Path(__file__).parent.parent / "docs/cli.md"
COMMANDS = re.compile(r"(?m)(?:^\| `fault (?!ls|heal|\.\.\.).*\n)+")
PROPERTIES = re.compile(r"(?m)^\| kind \| amount \|.*\n(?:\|.*\n)+")
LOSSES = {
    QuorumLoss.LINK: "the link",
    QuorumLoss.REPLICA: "the node",
    QuorumLoss.COORDINATOR: "requests sent to the node",
}


def _command_row(kind: FaultKind) -> str:
    usage = ["fault", kind.name, kind.target.value]
    if kind.amount:
        usage.append(kind.amount.unit.placeholder)
    offered = {
        "--rack": kind.target is FaultTarget.PROCESSES_OR_RACK,
        "--one-way": kind.target is FaultTarget.SIDES,
        "--jitter": kind.amount and kind.amount.jitter,
        "--part": kind.parts,
        "--hidden": kind.parts,
        "--keys": kind.name == LOSE_WRITES,
        "--for": kind.has_duration,
    }
    flags = [*(flag for flag, has in offered.items() if has), "--yes", "--dry-run", "--name"]
    return _row(f"`{' '.join(usage)}`", kind.about, " ".join(f"`{flag}`" for flag in flags))


def _property_row(kind: FaultKind) -> str:
    cost = LOSSES[kind.cost.loses] if kind.cost else "nothing"
    if kind.cost and kind.cost.from_amount and kind.amount:
        cost += f", from {kind.amount.unit.write(kind.cost.from_amount)} on"
    scenario = f"no: {kind.not_in_scenarios}" if kind.not_in_scenarios else "yes"
    amount = kind.amount.range if kind.amount else ""
    return _row(f"`{kind.name}`", amount, cost, kind.ends.value, scenario)


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |\n"


def with_tables(page: str) -> str:
    """The page with both tables as the rows have them."""
    kinds = FAULT_KINDS.values()
    head = _row("kind", "amount", "a quorum loses", "it ends", "in scenarios") + "|---" * 5 + "|\n"
    tables = {
        COMMANDS: "".join(map(_command_row, kinds)),
        PROPERTIES: head + "".join(map(_property_row, kinds)),
    }
    for pattern, table in tables.items():
        (old,) = pattern.findall(page)
        page = page.replace(old, table)
    return page


if __name__ == "__main__":
    PAGE.write_text(with_tables(PAGE.read_text()))
