"""What a command would do, what that would break, and whether the user wants it all the same.

Promises: `--dry-run` has one form for all commands, and names the risks that the question names.
Never: asks where nothing is at risk, or goes on after a dry run.

    if agreed(ctl, "node.stop", f"stop {node}", risks, yes=yes, dry_run=dry_run):
        ...                                             # The command does what it is for.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvctl.cli.line.running import Ctl
    from kvctl.facts.blast import Blast
    from kvctl.output import Object


class QuorumRisk(str):
    """A risk which says that partitions would lose their quorum."""

    __slots__ = ()


def agreed(
    ctl: Ctl,
    name: str,
    what: str,
    risks: Sequence[str],
    *,
    yes: bool,
    dry_run: bool,
    radius: Blast | None = None,
) -> bool:
    """Whether to go on. False after a dry run, which shows what would be done.

    Raises `Refused` if something is at risk and nobody says yes.
    """
    if dry_run:
        would(ctl, name, what, risks, radius)
        return False
    if risks:
        ctl.confirm(f"{what}: {'; '.join(risks)}", yes=yes)
    return True


def would(
    ctl: Ctl, name: str, what: str, risks: Sequence[str], radius: Blast | None = None
) -> None:
    """The view of `--dry-run`, with the blast radius if it is known."""
    from kvctl.output import Table, View, show

    extra: Object = {} if radius is None else {"blast": radius.json()}
    extra["quorum_risks"] = [str(risk) for risk in risks if isinstance(risk, QuorumRisk)]
    lines = [] if radius is None else radius.lines()
    details = tuple(line for line in lines if not any(line in risk for risk in risks))
    outlook = f"no quorum is lost; {radius.outlook}" if radius and radius.outlook else "none"
    table = Table(
        ("WOULD", "RISK"), ((show(what), show("; ".join(risks) or outlook)),), below=details
    )
    ctl.show(
        View(name, {"dry_run": True, "would": what, "risks": [*map(str, risks)], **extra}, table)
    )
