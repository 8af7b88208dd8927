"""The pages of the manual, the examples in them, and the commands of kvctl.

An example is a line of a `sh` block, a whole `python` block, or a `toml` block. The comment beside a
command may say `exit 7` or `prints milk`, which ends at a semicolon. A block that begins with
`# NAME.toml` or `# NAME.py` is that file. A `text` block is output or a form, and holds no command.
In the README and the tutorial, it is the output of the command before it, and is checked.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from typing import Any, NamedTuple

from kvctl.cli.line.tree import tree_of
from tests.harness.source import ROOT

ON_HOSTS = (
    "docs/rotation.md",
    "docs/monitoring.md",
    "docs/deployment.md",
)
"""`make test-hosts`, `make test-ops` and `make test-kube` run these pages."""
TUTORIAL = "docs/tutorial.md"
FENCE = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Example(NamedTuple):
    """One thing that a reader types or saves."""

    language: str
    text: str
    comment: str = ""
    output: str = ""

    def matches(self, printed: str) -> bool:
        """Whether the lines of `output` were printed, in order.

        `…` stands for any text. Spacing may differ, and so may numbers other than a plain 0,
        unless the number is the whole line.
        """
        lines = (" ".join(line.split()) for line in printed.splitlines())
        for shown in self.output.splitlines():
            if shown.strip(" …"):
                parts = re.split(r"\b(?:\d+\.\d+|[1-9]\d*)\b", " ".join(shown.split()))
                pattern = r"[\d.]+".join(map(re.escape, parts)).replace("…", ".*")
                if not any(re.fullmatch(pattern if any(parts) else shown, line) for line in lines):
                    return False
        return True

    @property
    def exit(self) -> int:
        """The exit code that the comment names, or 0."""
        named = re.search(r"\bexit (\d+)", self.comment)
        return int(named[1]) if named else 0

    @property
    def prints(self) -> str:
        """What the comment says that the output contains."""
        named = re.search(r"(?:^|; )prints ([^;]+)", self.comment)
        return named[1] if named else ""


def read(page: str) -> str:
    """The text of a page."""
    return (ROOT / page).read_text()


def pages(pattern: str) -> list[str]:
    """The paths of the pages that match."""
    return sorted(str(path.relative_to(ROOT)) for path in ROOT.glob(pattern))


def user_pages() -> list[str]:
    """The pages whose examples run on this machine."""
    found = ["README.md", *pages("docs/*.md")]
    return [page for page in found if page not in ON_HOSTS]


def examples(page: str) -> Iterator[Example]:
    """The examples of a page, in their order."""
    blocks = [*FENCE.findall(read(page)), ("", "")]
    for (language, block), (next_language, output) in pairwise(blocks):
        if language == "sh":
            has_output = next_language == "text" and page in ("README.md", TUTORIAL)
            lines = list(filter(None, block.splitlines()))
            for number, line in enumerate(lines, 1):
                command, *comment = re.split(r"\s{2,}# ", line, maxsplit=1)
                shown = output if has_output and number == len(lines) else ""
                yield Example(language, command, "".join(comment), shown)
        elif language in ("python", "toml"):
            yield Example(language, block)


@cache
def commands() -> dict[str, Any]:
    """Every command, by its words. The root has none."""

    def below(words: str, command: Any) -> Iterator[tuple[str, Any]]:
        yield words, command
        for name, inner in getattr(command, "commands", {}).items():
            yield from below(f"{words} {name}".strip(), inner)

    return dict(below("", tree_of()))


def flags_in(text: str) -> set[str]:
    """The words of a text that look like flags."""
    return set(re.findall(r"(?<![\w-])--?[a-z][\w-]*", text))
