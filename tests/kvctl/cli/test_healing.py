"""`kvctl fault heal` succeeds only if every node that may have a fault has answered."""

import signal

import msgspec

from kvctl.local import processes
from tests.conftest import Kvctl


def test_a_node_that_does_not_answer_fails_the_heal_unless_it_is_stopped(kvctl: Kvctl) -> None:
    kvctl.up(3)
    assert kvctl("fault", "delay", "n3", "1ms", "--yes").code == 0
    record = (kvctl.home / "clusters/local/n3/pid.json").read_bytes()
    process = msgspec.json.decode(record, type=processes.Process)
    processes.send(process, signal.SIGSTOP)
    ran = kvctl("fault", "heal", "--all")
    processes.send(process, signal.SIGCONT)
    assert ran.code in (4, 6) and "may still be active on n3" in ran.errors

    assert kvctl("node", "stop", "n3", "--yes").code == 0
    assert kvctl("fault", "heal", "--all").code == 0
