"""Release 0.6.0 decides by sentences, and today's code by causes. Each understands the other."""

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
import redis

from kvctl.client.errors import error_of, error_of_command
from kvnode.core.functions.content import Problem
from kvnode.core.functions.packing import pack_reply, unpack_reply
from kvnode.protocol import refusals
from kvnode.protocol.legacy.failures import FROZEN, REFUSAL_CODES
from kvnode.protocol.requests import Failed
from tests.harness.causes import sample_of
from tests.ops.builds import TODAY, released
from tests.ops.fleet import Fleet
from tools.live.procs import free_ports

CONTENDED = "keys_in_use keys_changing key_locked"
DECISIONS = {
    "pop again": f"{CONTENDED} after_deadline key_queue_timeout mode_timeout ring_change_timeout "
    "majority_timeout quorum_timeout node_paused",
    "conflicting": CONTENDED,
    "convert": "eventual_key",
    "no room": "disk_full cache_full",
    "unread": "transaction_over_budget transaction_too_large",
    "oversized": "pair_too_large string_too_large string_above_ceiling collection_too_large element_too_large",
    "use pages": "needs_pages collection_too_large element_too_large",
    "read in parts": "no_single_value",
    "smaller parts": "reads_too_many_pages writes_too_many_pages",
    "one value": "no_pages_in_cache",
    "old node": "unknown_function unreadable_transaction",
}


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return released(tmp_path_factory.mktemp("old"), "0.6.0") or pytest.skip(
        "needs the history of the repository"
    )


@pytest.fixture(scope="module")
def seen_by_old(old):
    sent = {
        name: [
            msgspec.msgpack.encode(Failed.of(sample_of(name))),
            pack_reply(Problem.of(sample_of(name))),
        ]
        for name in FROZEN
    }
    command = [*old.wrap, sys.executable, Path(__file__).with_name("old_reader.py")]
    done = subprocess.run(
        command, input=msgspec.msgpack.encode(sent), capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr.decode()
    return msgspec.msgpack.decode(done.stdout)


@pytest.mark.parametrize("cause", FROZEN)
def test_the_old_code_gets_its_own_sentence_and_decides_as_it_did(seen_by_old, cause):
    assert seen_by_old[cause]["is own"]
    expected = [decision for decision, names in DECISIONS.items() if cause in names.split()]
    assert seen_by_old[cause]["decisions"] == expected


@pytest.mark.parametrize("cause", FROZEN)
def test_what_the_old_code_sends_has_its_cause_here(seen_by_old, cause):
    reply, problem = seen_by_old[cause]["reply"], seen_by_old[cause]["problem"]
    assert cause not in msgspec.msgpack.decode(reply)
    assert "cause" not in msgspec.msgpack.decode(problem)
    assert error_of(msgspec.msgpack.decode(reply, type=Failed)).cause == cause
    assert unpack_reply(problem).cause == cause
    assert error_of_command(msgspec.msgpack.decode(problem)).cause == cause


def test_members_refuse_each_other_with_the_same_codes(seen_by_old):
    for name in (*REFUSAL_CODES, "unreadable", "recovering", "busy"):
        assert getattr(refusals, name.upper()) == seen_by_old["refusals"][name.upper()]


def test_either_kvctl_and_redis_clients_work_through_nodes_of_both_releases(old, tmp_path, kvctl):
    """With one copy of each key on two nodes, failures also pass from node to node."""

    def run(build, line):
        program = [*build.wrap, f"KVCTL_HOME={kvctl.home}", sys.executable, "-m", "kvctl"]
        words = [
            *program,
            *line.split(),
            "--connect",
            fleet.endpoints,
            "--timeout",
            "30s",
            "-o",
            "json",
        ]
        return subprocess.run(words, capture_output=True, text=True, check=False)

    with closing(Fleet(tmp_path, kvctl, 2, "-n", "1")) as fleet:
        fleet.redis_ports = dict(zip(fleet.names, free_ports(2), strict=True))
        fleet.start("n1", wrap=old.wrap)
        fleet.start("n2", wrap=TODAY.wrap)
        fleet.wait_for(6, old, TODAY)
        fleet.wait_up(sure=True)
        with fleet.client(30) as client:
            tags = {client.admin.explain(f"{{{n}}}").owners[0]: f"{{{n}}}" for n in range(20)}
        for build, through, tag in ((old, "n1", tags["n2"]), (TODAY, "n2", tags["n1"])):
            with redis.Redis(
                "127.0.0.1", fleet.redis_ports[through], protocol=2, socket_timeout=60
            ) as port:
                port.xadd(f"{tag}stream", {"f": "v"})
                assert port.rpush(f"{tag}list", *["x" * 500] * 100) == 100
                for key in ("stream", "list"):
                    copied = run(build, f"cp {tag}{key} {tag}{key}2")
                    assert copied.returncode == 0, copied.stderr
                assert (port.xlen(f"{tag}stream2"), port.llen(f"{tag}list2")) == (1, 100)

                assert run(build, f"put {tag}weak 1 --mode eventual").returncode == 0
                with pytest.raises(redis.ResponseError, match="kvctl convert"):
                    port.incr(f"{tag}weak")
                for words, code, cause in (
                    ("2 --if-absent", 7, "key_exists"),
                    ("x" * 20_000, 9, "pair_too_large"),
                ):
                    error = json.loads(run(build, f"put {tag}weak {words}").stderr.splitlines()[-1])
                    assert error["exit"] == code and error["hint"]
                    assert error.get("cause") == (cause if build is TODAY else None)
                assert port.delete(f"{tag}weak", f"{tag}list") == 2
