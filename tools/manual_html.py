"""Write the manual as web pages: `python -m tools.manual_html DIR`.

The alerts link to them. Each page keeps its place and its anchors, so links between pages hold.
"""

from __future__ import annotations

import html
import re
import shutil
import sys
from pathlib import Path

from markdown_it import MarkdownIt

ROOT = Path(__file__).resolve().parent.parent
HEAD = """<!doctype html>
<meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>{title}</title>
<style>
body {{ font: 16px/1.5 sans-serif; max-width: 60em; margin: auto; padding: 1em }}
pre, table {{ display: block; overflow-x: auto }} img {{ max-width: 100% }}
td, th {{ padding: 0.2em 0.6em; text-align: left; vertical-align: top }}
</style>
"""


def page_html(text: str) -> str:
    """A page in Markdown as a web page."""
    markdown = MarkdownIt("commonmark", {"html": False}).enable("table")
    tokens = markdown.parse(text)
    for number, token in enumerate(tokens):
        if token.type == "heading_open":
            words = re.sub(r"[^\w -]", "", tokens[number + 1].content.lower())
            token.attrSet("id", words.replace(" ", "-"))
        for link in (child for child in token.children or () if child.type == "link_open"):
            link.attrSet("href", re.sub(r"^([^:]*)\.md\b", r"\1.html", str(link.attrGet("href"))))
    title = html.escape(text.partition("\n")[0].lstrip("# "))
    return HEAD.format(title=title) + str(markdown.renderer.render(tokens, markdown.options, {}))


def write_manual(folder: Path) -> None:
    """Write all pages, and copy their pictures."""
    for source in (*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("docs/*.svg")):
        target = folder / source.relative_to(ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix == ".md":
            target.with_suffix(".html").write_text(page_html(source.read_text("utf-8")), "utf-8")
        else:
            shutil.copyfile(source, target)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tools.manual_html DIR")
    write_manual(Path(sys.argv[1]))
