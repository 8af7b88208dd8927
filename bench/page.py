"""Generates the figures of the manual and the README from the saved results.

Only the text between `<!-- generated: NAME -->` and `<!-- end -->` is replaced.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from statistics import median

from bench import headline, results
from bench.entries import ENTRIES, command
from bench.results import ROOT, Result, Samples

PAGES = ("docs/performance.md", "README.md", "docs/internals/benchmarks.md")
PLOT = "bench/results.svg"
BLOCK = re.compile(r"(<!-- generated: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
NO_SAVE = "BENCH_NO_SAVE"
"""The environment variable by which the runner passes on `--no-save`."""


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in Markdown: a name on the left, then figures."""
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, rule, *rows))


def publish(name: str, method: str, *paragraphs: str, samples: Samples | None = None) -> None:
    """Print the result of a benchmark, save it, and regenerate the pages."""
    report = "\n\n".join(paragraphs).splitlines()
    origin = results.code_digest(ROOT), results.commit(ROOT), results.machine()
    result = Result(*origin, method, report, samples or {})
    print(section(name, result))
    if not os.environ.get(NO_SAVE):
        results.save(ROOT, name, result)
        write(ROOT)


def conditions(result: Result) -> str:
    """The code and the machine of a result. It names a release only if that has the same code."""
    release = results.release_of(result.code)
    if release is None:
        return f"development commit {result.commit} ({result.machine})"
    return f"version {release} (commit {result.commit}; {result.machine})"


def provenance(name: str, result: Result) -> str:
    """The sentence that says where figures come from."""
    return f"Measured by `{command(name)}` on {conditions(result)}."


def section(name: str, result: Result | None) -> str:
    """One benchmark under its own heading."""
    heading = f"### {ENTRIES[name].title}"
    if result is None:
        return f"{heading}\n\nRun `{command(name)}`."
    return "\n\n".join((heading, result.method, "\n".join(result.report), provenance(name, result)))


def topic(wanted: str, saved: Mapping[str, Result]) -> str:
    """The results of a topic, then the commands of its other benchmarks."""
    sections, rows = [], []
    for name, entry in ENTRIES.items():
        if entry.topic != wanted:
            continue
        if name in saved or entry.default:
            sections.append(section(name, saved.get(name)))
        else:
            rows.append(f"| {entry.title} | `{command(name)}` |")
    if rows:
        sections.append("\n".join(("| to measure | run |", "|---|---|", *rows)))
    return "\n\n".join(sections)


def summaries(peers: Result | None, queues: Result | None) -> dict[str, str]:
    """The top of the performance page, and its shorter form for the README."""
    if peers is None:
        text = f"`{command('peers')}` measures throughput and latency against Redis and etcd."
        return {"summary": text, "headline": text}
    rows = [
        [label, *(f"{median(each[quantity]):,.{digits}f}" for each in peers.samples.values())]
        for label, (quantity, digits) in headline.ROWS.items()
    ]
    origin = provenance("peers", peers)
    if queues is not None and queues.samples:
        rates = {
            name: f"{median(each[headline.QUEUE]):,.0f}" for name, each in queues.samples.items()
        }
        rows.append([headline.QUEUE_ROW, *(rates.get(name, "") for name in peers.samples)])
        origin += f" The last row is from `{command('celery')}`"
        same = (queues.code, queues.machine) == (peers.code, peers.machine)
        origin += "." if same else f" on {conditions(queues)}."
    figures = table(("", *peers.samples), rows)
    plot = f"![Requests per second of each system, with their ranges](../{PLOT})"
    return {
        "summary": "\n\n".join(
            filter(None, (figures, origin, plot, headline.losses(peers.samples)))
        ),
        "headline": f"{figures}\n\n{origin}",
    }


def generate(root: Path) -> dict[str, str]:
    """Path -> the content that follows from the results."""
    saved = results.load(root)
    blocks = {entry.topic: topic(entry.topic, saved) for entry in ENTRIES.values()}
    blocks |= summaries(saved.get("peers"), saved.get("celery"))

    def fill(block: re.Match[str]) -> str:
        return f"{block[1]}\n{blocks[block[2]]}\n\n{block[3]}"

    files = {page: BLOCK.sub(fill, (root / page).read_text()) for page in PAGES}
    if "peers" in saved:
        files[PLOT] = headline.plot(saved["peers"].samples)
    return files


def write(root: Path) -> None:
    """Bring the generated files up to date."""
    for path, content in generate(root).items():
        (root / path).write_text(content)
