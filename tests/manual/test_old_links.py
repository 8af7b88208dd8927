"""The pages and headings that released versions send their users to are still there."""

import ast
import re

import pytest

from tests.harness.source import ROOT
from tests.ops.builds import COMMITS, released

REFERENCE = re.compile(r'(docs/[\w/-]+)\.(?:md|html)(?:#([\w-]+)| "([^"]+)")?')
"""A page, alone or with an anchor or a heading."""
FIRST_WITH_THESE_PAGES = "0.6.0"
"""The READMEs and alerts of earlier releases link to a manual with other pages."""


def anchor_of(heading):
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def dead(text):
    """The references in a text that lead nowhere in today's manual."""
    for found in REFERENCE.finditer(text):
        page, anchor = ROOT / f"{found[1]}.md", found[2] or anchor_of(found[3] or "")
        headings = re.findall(r"(?m)^#+ (.+)", page.read_text()) if page.exists() else []
        if not headings or (anchor and anchor not in map(anchor_of, headings)):
            yield found[0]


def messages(source):
    """The strings of a module. Of its docstrings, those of commands are shown, as their help."""
    nodes = list(ast.walk(ast.parse(source.read_text())))
    hidden = {node.value for node in nodes if isinstance(node, ast.Expr)}
    if "cli" in source.parts:
        hidden -= {node.body[0].value for node in nodes if is_documented_function(node)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in hidden:
            yield node.value


def is_documented_function(node):
    return isinstance(node, ast.FunctionDef) and ast.get_docstring(node)


@pytest.mark.parametrize("version", COMMITS)
def test_the_links_of_a_release_lead_somewhere(version, tmp_path):
    """Those of its messages, its README and its files for deployment."""
    if released(tmp_path, version, "README.md", "deploy") is None:
        pytest.skip("needs the history of the repository")
    sources = [path for path in tmp_path.rglob("*.py") if "docs/" in path.read_text()]
    texts = [text for path in sources for text in messages(path)]
    if version in [*COMMITS][[*COMMITS].index(FIRST_WITH_THESE_PAGES) :]:
        files = [
            tmp_path / "README.md",
            *filter(lambda p: p.is_file(), tmp_path.glob("deploy/**/*")),
        ]
        texts += [path.read_text() for path in files]
    assert sorted({link for text in texts for link in dead(text)}) == []


def test_a_missing_page_anchor_or_heading_is_noticed():
    page = "docs/redis" + ".md"
    assert not [*dead(f'{page}, {page}#errors and {page} "Hash tags for queues"')]
    gone = [page.replace("redis", "gone"), f"{page}#gone", f'{page} "Gone"']
    assert [*dead(", ".join(gone))] == gone
