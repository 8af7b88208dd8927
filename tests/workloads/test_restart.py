"""Celery and ioredis outlive a restart of the whole cluster, whose nodes come back one by one."""

from contextlib import suppress

import redis

from tests.conftest import eventually
from tests.suites.servers import HOST
from tools.live.applications import QUEUES, Application

WITHIN_S = 120


def test_a_worker_and_subscribers_go_on_after_a_restart_of_all_nodes(nodes, tmp_path):
    url = f"redis://{HOST}:{nodes.ports('redis')[0]}"
    application = Application(tmp_path, url)

    def heard(number):
        with redis.from_url(url) as publisher:
            publisher.publish("news", number + 1)
        return {number, number + 1, number + 2} <= set(application.done)

    def takes_writes():
        with redis.from_url(url) as client, suppress(redis.BusyLoadingError):
            return client.set("probe", 1)
        return False

    def all_work(number):
        assert eventually(takes_writes, WITHIN_S)  # `celery call` retries for less than a second
        application.run(f"python -m celery -A celery_app call note --args=[{number}]")
        assert eventually(lambda: heard(number), WITHIN_S), application.output

    with application.started(QUEUES["celery"][1]), application.started("node listeners.js"):
        all_work(10)
        nodes.do("down")
        nodes.do("node start n1")
        assert eventually(lambda: "has just started" in application.output, WITHIN_S)
        nodes.do("node start n2")
        all_work(20)
        nodes.do("node start n3")
        all_work(30)
