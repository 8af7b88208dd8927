"""The page docs/performance.md: each make target writes one section of it.

Promises: a section says by which command and with which version it was made, and on what machine if
that is not the one at the top of the page.
Never: touches another section.
"""

from __future__ import annotations

import os
import platform
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from kvnode import __version__

FOLDER = Path(__file__).parent
PAGE = FOLDER.parent / "docs/performance.md"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in Markdown: a name on the left, then figures."""
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, rule, *rows))


def publish(title: str, target: str, *paragraphs: str) -> None:
    """Put this section in place of the one with its title, or at the end, and print it."""
    machine = f"{platform.machine()}, {os.cpu_count()} cores, Python {platform.python_version()}"
    head, *parts = re.split(r"(?m)^(?=## )", PAGE.read_text())
    other = f", on {machine}" * (machine not in head)
    made = f"Made by `make {target}` with version {__version__}{other}."
    sections = {part.partition("\n")[0]: part.strip() for part in parts}
    text = sections[f"## {title}"] = "\n\n".join((f"## {title}", made, *paragraphs))
    PAGE.write_text("\n\n".join((head.strip(), *sections.values())) + "\n")
    print(text)
