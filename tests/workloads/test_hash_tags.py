"""With the manual's line, a queue runs its jobs, and its transactions stay within one slot."""

from __future__ import annotations

import re
import shutil

import pytest

from kvctl.testing import cluster
from kvnode.protocol.reports import RECENT_UNTAGGED
from tests.conftest import eventually
from tests.harness.source import ROOT
from tools.live.applications import PROGRAMS, Application

JOBS, WITHIN_S = 30, 120
MANUAL = (ROOT / "docs/redis.md").read_text()
LINES = dict(re.findall(r"^\| (\w+) \| `([^`]*\{jobs\}[^`]*)`", MANUAL, re.MULTILINE))


def test_the_manual_has_its_lines() -> None:
    assert {"Celery", "BullMQ"} <= LINES.keys()


@pytest.mark.parametrize("name", LINES)
def test_the_tag_keeps_the_transactions_of_a_queue_in_one_slot(tmp_path, name) -> None:
    (program,) = (
        each for each in PROGRAMS.glob("tagged_jobs.*") if LINES[name] in each.read_text()
    )
    interpreter = "node" if program.suffix == ".js" else "python"
    untagged = tmp_path / program.name
    untagged.write_text(program.read_text().replace("{jobs}", "jobs"))
    shutil.copy(PROGRAMS / "work.py", tmp_path)

    with cluster(1) as running:
        application = Application(tmp_path, running.redis_url, JOBS=str(JOBS))

        def untagged_commands(path) -> int:
            expected = sorted([*application.done, *range(JOBS)])
            with application.started(f"{interpreter} {path} {name.lower()}"):
                finished = eventually(lambda: sorted(application.done) == expected, WITHIN_S)
                assert finished, application.output
            (report,) = running.client().admin.status().reports
            return report.counters.get(RECENT_UNTAGGED, 0)

        with_tag = untagged_commands(program)
        without_tag = untagged_commands(untagged) - with_tag

    assert with_tag == 0 or name == "SAQ"  # whose key for aborting a job lacks the queue's name
    assert without_tag > 2 * with_tag
