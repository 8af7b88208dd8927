"""The shape of the source, kept by test: how long things get, and what never appears. `test_layers.py` has
who may import whom.

Each rule is a sentence of docs/internals/contributing.md. One test checks one rule on all files and reports every
offence. A rule that is broken today has a list of the places, and the test fails when the list
names too many of them: it only shrinks.
"""

from __future__ import annotations

import ast
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.harness.source import (
    NODE,
    ROOT,
    SOURCES,
    calls,
    dotted,
    foreign,
    imports,
    nodes,
    tree,
    within,
)

FUNCTION_LINES_MAX = 70
PARAMETERS_MAX = 8


# ---- what never appears ------------------------------------------------------------------------


def test_click_is_not_imported() -> None:
    """Typer vendors it: the module may not be there at all."""
    wrong = [
        f"{path}:{line}"
        for path in SOURCES
        for line, name in foreign(path)
        if within(name, "click")
    ]
    assert not wrong, wrong


UNSAFE = ("pickle", "marshal", "shelve", "dill", "cloudpickle")
RUNS_TEXT = ("eval", "exec", "compile", "yaml.load", "os.system", "os.popen", "__import__")


def test_nothing_turns_bytes_or_text_into_code() -> None:
    """No pickle, eval, exec, yaml.load or shell: bytes of a peer stay bytes."""
    wrong = []
    for path in SOURCES:
        wrong += [
            f"{path}:{line} imports {name}" for line, name in foreign(path) if within(name, *UNSAFE)
        ]
        for line, name, call in calls(path):
            if name in RUNS_TEXT:
                wrong.append(f"{path}:{line} calls {name}")
            for keyword in call.keywords:
                if keyword.arg == "shell" and not (
                    isinstance(keyword.value, ast.Constant) and keyword.value.value is False
                ):
                    wrong.append(f"{path}:{line} runs a shell")
    assert not wrong, wrong


def test_a_node_never_sleeps() -> None:
    """It polls; a sleep anywhere is a stall everywhere."""
    wrong = []
    for path in NODE:
        wrong += [
            f"{path}:{line}" for line, name, _ in calls(path) if name in {"time.sleep", "sleep"}
        ]
        wrong += [
            f"{path}:{node.lineno}"
            for node in nodes(path)
            if isinstance(node, ast.ImportFrom)
            and node.module == "time"
            and "sleep" in {alias.name for alias in node.names}
        ]
    assert not wrong, f"wait on a descriptor or an event instead: {wrong}"


def test_no_exception_is_swallowed() -> None:
    """No bare `except`, and none whose body does nothing: handle it, or let it go."""
    wrong = []
    for path in SOURCES:
        for node in nodes(path):
            if isinstance(node, ast.ExceptHandler):
                if node.type is None:
                    wrong.append(f"{path}:{node.lineno}: bare except")
                if all(
                    isinstance(s, ast.Pass)
                    or (isinstance(s, ast.Expr) and isinstance(s.value, ast.Constant))
                    for s in node.body
                ):
                    wrong.append(f"{path}:{node.lineno}: this except swallows what it catches")
        wrong += [
            f"{path}:{line}: suppresses nothing"
            for line, name, call in calls(path)
            if name in {"suppress", "contextlib.suppress"} and not call.args
        ]
    assert not wrong, wrong


# ---- one word, one thing -----------------------------------------------------------------------

TWO_MEANINGS: dict[str, set[str]] = {
    "kvnode": set(),
    "kvctl": set(),
}
"""Class names that still mean two things: the list only shrinks."""


@pytest.mark.parametrize("top", TWO_MEANINGS)
def test_a_class_name_means_one_thing(top: str) -> None:
    """Whoever reads `Page` in two files reads of the same thing."""
    places: dict[str, list[str]] = {}
    for path in SOURCES:
        if path.startswith(top + "/"):
            for node in nodes(path):
                if isinstance(node, ast.ClassDef):
                    places.setdefault(node.name, []).append(path)
    twice = {name: paths for name, paths in places.items() if len(paths) > 1}
    assert twice.keys() == TWO_MEANINGS[top], twice


# ---- headers and lengths -----------------------------------------------------------------------


def test_every_module_says_what_it_is() -> None:
    """A docstring of at least one sentence."""
    wrong = [path for path in SOURCES if len(ast.get_docstring(tree(path)) or "") <= 10]
    assert not wrong, f"these have no header: {wrong}"


def test_every_part_of_a_node_promises_and_refuses() -> None:
    """Header says promise and refusal: what it keeps, and what it never does."""
    missing = [
        f"the header of {path} does not say: {word}"
        for path in NODE
        if re.match("kvnode/(core|fronts|shell|protocol)/", path)
        and not path.endswith("__init__.py")
        for word in ("Promises", "Never")
        if not re.search(rf"\b{word}\b", ast.get_docstring(tree(path)) or "")
    ]
    assert not missing, missing


def is_command(path: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Whether a function is a command of the command line: its parameters are its flags."""
    first = node.args.args[0].annotation if node.args.args else None
    return path.startswith("kvctl/cli/") and first is not None and dotted(first) == "Ctl"


def test_functions_are_short_and_take_few_things() -> None:
    """At most 70 lines, and at most 8 positional parameters beside `self` (aim: 40 and 5). The
    flags of a command are not counted.
    """
    wrong: dict[str, list[str]] = {}
    for path in SOURCES:
        for node in nodes(path):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                first = node.body[0].lineno if is_command(path, node) else node.lineno
                length = (node.end_lineno or first) - first + 1
                names = {a.arg for a in (*node.args.posonlyargs, *node.args.args)} - {"self", "cls"}
                where = f"{path}:{node.lineno} {node.name}"
                if length > FUNCTION_LINES_MAX:
                    wrong.setdefault(path, []).append(f"{where} has {length} lines")
                if len(names) > PARAMETERS_MAX and not is_command(path, node):
                    wrong.setdefault(path, []).append(f"{where} takes {len(names)} parameters")
    assert not wrong, wrong


# ---- tests -------------------------------------------------------------------------------------


def test_a_test_file_imports_no_other_one() -> None:
    """What several tests need stands in `tests/harness`."""
    wrong = [
        f"{path} imports {name}"
        for path in sorted(str(p.relative_to(ROOT)) for p in (ROOT / "tests").rglob("*.py"))
        if re.search(r"(?<!def )\btest_", (ROOT / path).read_text())  # the others need no parsing
        for _, name in imports(path)
        if re.match(r"tests\.(\w+\.)*test_", name)
    ]
    assert not wrong, wrong


# ---- what is committed -------------------------------------------------------------------------

MACHINE = re.compile(r"(?<![\w.])/(?:wor" + r"k|roo" + r"t)/")
"""Paths of the machine this was written on."""


def committed() -> list[str]:
    """Tracked files and those that would be; none outside a git checkout."""
    asked = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    done = subprocess.run(asked, cwd=ROOT, capture_output=True, text=True, check=False)
    return [path for path in done.stdout.splitlines() if (ROOT / path).is_file()]


def test_every_file_that_the_text_names_is_there() -> None:
    """`writer.py`, or with folders before it: whoever follows the name finds something."""
    here = ["/" + path for path in committed()]
    wrong = [
        f"{path} names {name}"
        for path in committed()
        if path.endswith((".py", ".md"))
        for name in re.findall(r"`([\w/]+\.py)`", (ROOT / path).read_text())
        if not any(known.endswith("/" + name) for known in here)
    ]
    assert not wrong, wrong


DOCUMENT = re.compile(r"(?<![\w/.-])((?:[\w-]+/)*[\w-]+\.md)\b")
CITATION = re.compile(DOCUMENT.pattern + r"(?:\s+(?:(\d+(?:,\s+\d+)*)|\"([^\"]+)\"))?")
"""`docs/cli.md "Data"`, a numbered heading by its number, or a document alone."""
NOWHERE = re.compile(r"PROTOCOL-CASES|\b(?:CONTRACT|RELIABILITY|LESSONS|ARCHITECTURE)\b(?!\.md)")
"""Documents under names without a path: whoever looks for one finds nothing."""
LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)")
DEPLOYED = (".yml", ".yaml", ".service", ".sh", "Containerfile", "dashboard.json")
TEST = re.compile(r"(tests/[\w/]+\.py)::(test_\w+)")


@cache
def headings(path: str) -> frozenset[str]:
    """The headings of a document; of `11. A number comes again` the number alone, too."""
    found = re.findall(r"^#+ (.+)$", (ROOT / path).read_text(), re.MULTILINE)
    return frozenset([*found, *(head.split(".")[0] for head in found if re.match(r"\d+\. ", head))])


def texts(*endings: str) -> Iterator[tuple[str, str]]:
    """Path and text of each committed file with one of these endings."""
    return ((path, (ROOT / path).read_text()) for path in committed() if path.endswith(endings))


def test_every_citation_leads_somewhere() -> None:
    """The document is there, and has that number or that heading: also in messages and help."""
    wrong = []
    for path, text in texts(".py", ".toml", ".md", "Makefile", *DEPLOYED):
        if path == "tests/test_tidy.py":
            continue
        folder = Path(path).parent if path.endswith(".md") else Path()
        for name, numbers, heading in CITATION.findall(text):
            known = next((p for p in (name, str(folder / name)) if (ROOT / p).is_file()), None)
            parts = [*re.findall(r"\d+", numbers), *([heading] if heading else [])]
            if known is None or not headings(known).issuperset(parts):
                wrong.append(f"{path} cites {name} {numbers}{heading}")
        if path.endswith((".py", ".toml")):
            wrong += [f"{path} cites {name}" for name in NOWHERE.findall(text)]
    assert not wrong, wrong


def test_every_link_and_test_in_the_documents_is_there() -> None:
    """Whoever follows a link between documents finds a file, and whoever looks for a test finds it."""
    wrong = []
    for path, text in texts(".md"):
        for name, anchor in LINK.findall(text):
            to = Path(path).parent / name if name else Path(path)
            slugs = {re.sub(r"[^\w -]", "", h.lower()).replace(" ", "-") for h in headings(str(to))}
            if not (ROOT / to).exists() or (anchor and anchor not in slugs):
                wrong.append(f"{path} links to {name}#{anchor}")
        for name, test in TEST.findall(text):
            if not (ROOT / name).is_file() or f"def {test}(" not in (ROOT / name).read_text():
                wrong.append(f"{path} names {name}::{test}")
    assert not wrong, wrong


def test_nothing_committed_knows_the_machine_it_was_written_on() -> None:
    """No absolute path of a developer's box in any file."""
    wrong = []
    for path in committed():
        text = (ROOT / path).read_bytes().decode("utf-8", "replace")
        wrong += [
            f"{path}:{n}" for n, line in enumerate(text.splitlines(), 1) if MACHINE.search(line)
        ]
    assert not wrong, f"these name a path of one machine: {wrong}"


def test_no_limit_hides_another_one() -> None:
    """`kvnode.config` takes the names of all its files."""
    names = Counter(
        name.id
        for path in (ROOT / "kvnode" / "config").glob("*.py")
        for statement in ast.parse(path.read_text()).body
        if isinstance(statement, ast.Assign)
        for name in ast.walk(statement.targets[0])
        if isinstance(name, ast.Name) and name.id.isupper()
    )
    assert not [name for name, count in names.items() if count > 1]
