"""Programs that were written for one Redis run on `kvctl up --preset redis`. Each checks its own results."""

from __future__ import annotations

import subprocess

import pytest

from tests.suites.servers import HOST, Nodes
from tools.live.applications import Application

JOBS = "300"
PROGRAMS = {
    "python preset_caches.py": "langchain litellm requests_cache cacheops cashews ccache",
    "python preset_jobs.py": "taskiq faststream saq apscheduler redbeat portalocker",
    "node preset.js": "bullboard unstorage bottleneck",
}


@pytest.fixture
def url(kvctl) -> str:
    kvctl.up(3, "--fronts", "--preset", "redis")
    return f"redis://{HOST}:{Nodes(kvctl).ports('redis')[0]}"


@pytest.mark.parametrize(
    "line", [f"{file} {name}" for file in PROGRAMS for name in PROGRAMS[file].split()]
)
def test_a_program_runs_unchanged(url, tmp_path, line) -> None:
    Application(tmp_path, url, JOBS=JOBS).run(line)


def test_the_tools_of_redis_run(url) -> None:
    def run(program: str, *flags: str) -> str:
        return subprocess.check_output([program, "-u", url, *flags], text=True)

    assert len(run("redis-benchmark", "-n", "600", "-r", JOBS, "--csv").splitlines()) > 20
    keys = run("redis-cli", "--scan").split()
    assert len(keys) == int(run("redis-cli", "dbsize"))
    for flag in ("--bigkeys", "--memkeys"):
        assert f"Sampled {len(keys)} keys" in run("redis-cli", flag)
