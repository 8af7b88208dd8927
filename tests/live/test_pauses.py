"""The node that the Sentinel ports name is paused at random moments. No acknowledged value is lost."""

import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

import pytest
import redis
from redis.sentinel import Sentinel

from kvctl.testing import cluster
from kvnode.config.settings import PRESETS
from tests.conftest import eventually
from tests.harness.cases import later

PAUSES = int(os.environ.get("PAUSES", "2"))
KEYS = 100
SET_ALL = "for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1]) end"


def pipeline(client, keys, value):
    commands = client.pipeline(transaction=False)
    for key in keys:
        commands.set(key, value)
    commands.execute()


def script(client, keys, value):
    client.eval(SET_ALL, len(keys), *keys, value)


class Writer:
    """Sets its keys to ever larger numbers, until it has one acknowledged by another node than at first."""

    def __init__(self, sentinel, write, keys):
        self.client, self.write, self.keys = sentinel.master_for("mymaster"), write, keys
        self.numbers, self.acknowledged, self.writes = count(1), 0, 0

    def write_until_moved(self, paused, port):
        while True:
            with suppress(redis.RedisError):
                self.write(self.client, self.keys, number := next(self.numbers))
                self.acknowledged = number
                self.writes += 1
                if paused.is_set() and self.client.connection_pool.master_address[1] != port:
                    return


def writers_of(sentinel, write):
    if write is pipeline:
        keys = [[f"{name}:{n}" for n in range(KEYS)] for name in ("a", "b")]
    else:
        keys = [["a"], ["b", "c"], ["{d}1", "{d}2"], ["{e}1", "{e}2"]]
    return [Writer(sentinel, write, own) for own in keys]


@pytest.mark.parametrize("write", [pipeline, *later(script)])
def test_a_resumed_node_replaces_no_value_that_another_has_acknowledged(write):
    with (
        cluster(5, settings=PRESETS["redis"], sentinel=True) as running,
        ThreadPoolExecutor(4) as pool,
    ):
        sentinel = Sentinel(running.sentinels, socket_timeout=1, socket_connect_timeout=1)
        writers = writers_of(sentinel, write)
        for pause in range(PAUSES):
            assert eventually(running.named_node)
            named, paused = running.named_node(), threading.Event()
            with redis.from_url(running.node(named).redis_url) as direct:
                port = direct.connection_pool.connection_kwargs["port"]
                writes = writers[0].writes + random.randint(3, 12)
                tasks = [pool.submit(each.write_until_moved, paused, port) for each in writers]
                try:
                    assert eventually(lambda: writers[0].writes >= writes)  # noqa: B023
                finally:
                    running.pause(named)
                    paused.set()
                for task in tasks:
                    task.result()
                running.heal()
                for each in writers:
                    values = set(map(int, direct.mget(each.keys)))
                    assert min(values) >= each.acknowledged, f"pause {pause}, of {named}"
        for each in writers:
            each.client.close()
