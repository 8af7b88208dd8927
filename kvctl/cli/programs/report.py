"""`kvctl report`: sums up a recording of the console, as text and as one HTML file for a
post-mortem.

Promises: the HTML file needs no other file. A recording that was cut short is used up to there,
with a note. Never: overwrites a file without `--force`.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.client.errors import Refused
from kvctl.effects import Reads
from kvctl.wholefile import replacing

if TYPE_CHECKING:
    from kvctl.console.text.summary import Summary
    from kvctl.output import View


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Reads(host=True))(report)


def report(
    ctl: Ctl,
    file: Annotated[
        Path,
        typer.Argument(metavar="FILE", show_default=False, help="A file of `dashboard --record`."),
    ],
    html: Annotated[
        Path | None,
        typer.Option("--html", metavar="OUT", help="Where to write the page (default: FILE.html)."),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite OUT.")] = False,
) -> None:
    """Turn a console recording into an HTML page."""
    from kvctl.console.model.recording import Recording
    from kvctl.console.stills import frames_at
    from kvctl.console.text.report import html_of
    from kvctl.console.text.summary import summarise

    out = html if html is not None else file.with_name(file.name + ".html")
    if out.exists() and not force:
        raise Refused(f"{out} exists", "--force, or --html OTHER")
    recording = Recording(file)
    found = summarise(recording)
    page = html_of(found, frames_at(recording, [at_ms for at_ms, _ in found.moments()]))
    with replacing(out, keep_access=False) as written:
        written.write(page.encode())
    if found.notice:
        ctl.note(f"{file}: {found.notice}")
    ctl.note(f"written: {out}")
    ctl.show(_view(found, out))


def _view(found: Summary, out: Path) -> View:
    from kvctl.facts.durations import span, took
    from kvctl.output import Table, View, show, utc

    data: dict[str, Any] = found.json() | {"html": str(out)}
    rows = [
        ("cluster", show(found.cluster)),
        ("from", utc(found.since_ms) or "-"),
        ("lasted", span(found.until_ms - found.since_ms)),
        *((word.lower(), span(ms)) for word, ms in found.times().items()),
        ("requests", f"{data['requests']:,}"),
        ("failed", f"{data['errors']:,}"),
        ("worst p99", took(data["p99_worst_ms"])),
        ("most hints", "-" if data["hints_most"] is None else f"{data['hints_most']:,}"),
        ("faults", ", ".join(f"{show(w.kind)} {show(w.target)}" for w in found.windows) or "none"),
        ("page", show(str(out))),
    ]
    return View("report", data, Table(("REPORT", ""), tuple(rows)))
