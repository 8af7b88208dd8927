"""`kvctl diagnose` on real nodes. `make test-incidents` tries every rule."""

import json
import subprocess
import sys
from unittest.mock import patch

import redis

from kvctl.client.errors import Indeterminate
from kvctl.operate.look import look
from kvctl.testing import cluster


def test_a_client_that_has_left_is_named_after_a_restart_and_with_a_node_down():
    with cluster() as running:
        with redis.Redis.from_url(running.redis_url, client_name="billing") as server:
            pipeline = server.pipeline(transaction=False).set("banner", "text")
            for _ in range(50):
                pipeline.sadd("banner", 1)
            pipeline.execute(raise_on_error=False)
        running.restart("n1")
        running.heal()
        running.kill("n3")
        command = [sys.executable, "-m", "kvctl", "diagnose", "--json", "--since", "1d"]
        answer = json.loads(subprocess.check_output([*command, "--connect", running.endpoints]))
    found = {finding["rule"]: finding for finding in answer["findings"]}
    assert found["client errors"]["subjects"] == ["billing"]
    assert "WRONGTYPE" in found["client errors"]["detail"]
    assert "n3" in found["members"]["detail"]
    assert answer["unseen"][0].startswith("n3 did not answer")


def test_nodes_are_asked_directly_if_the_first_one_stalls():
    with cluster(1) as running:
        client = running.client()
        with patch.object(type(client.admin), "status", side_effect=Indeterminate("no answer")):
            assert [report.id for report in look(client).reports] == ["n1"]
