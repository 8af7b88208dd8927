"""Each queue takes a backlog, and then runs every job once while the other nodes restart in turn."""

from __future__ import annotations

import pytest

from tests.conftest import eventually
from tests.suites.servers import HOST
from tools.live.applications import JOBS, QUEUES, Application

STALL_S = 120


@pytest.mark.parametrize("name", QUEUES)
def test_a_backlog_is_worked_off_while_other_nodes_restart(nodes, tmp_path, name) -> None:
    producer, worker = QUEUES[name]
    application = Application(tmp_path, f"redis://{HOST}:{nodes.ports('redis')[0]}")
    application.run(producer)

    def wait_for(jobs: int) -> None:
        while (done := len(set(application.done))) < jobs:
            goes_on = eventually(lambda: len(set(application.done)) > done, STALL_S)
            assert goes_on, f"it stalls after {done} jobs: {application.output}"

    with application.started(worker) as process:
        for turn, node in enumerate(["n2", "n3"] * 2):
            wait_for(1 + turn * JOBS // 5)
            nodes.do(f"node stop {node} --yes")
            nodes.do(f"node start {node}")
        wait_for(JOBS)
        assert process.poll() is None, application.output

    assert sorted(application.done) == list(range(JOBS)), application.output
