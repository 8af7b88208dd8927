"""One lock and one limit for clients at all three nodes, also while one of those nodes is killed."""

from __future__ import annotations

import secrets
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import limits
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.conftest import eventually
from tests.harness.cases import some
from tests.suites.servers import HOST, run

LIMIT, CALLS = 150, 25
STRATEGIES = ["fixed-window", "moving-window", "sliding-window-counter"]


def hits(nodes, strategy: str, *, kills: bool) -> Counter:
    """How often twelve clients were let in, were refused, or got an error."""
    rate, key = limits.parse(f"{LIMIT} per 20 days"), secrets.token_hex(4)
    under_way, killed = threading.Event(), threading.Event()

    def client(port: int) -> list:
        storage = limits.storage.storage_from_string(f"redis://{HOST}:{port}")
        limiter, told = limits.strategies.STRATEGIES[strategy](storage), []
        while len(told) < CALLS or (kills and not killed.is_set()):
            try:
                told.append(limiter.hit(rate, key))
            except redis.RedisError as error:
                told.append(f"{type(error).__name__}: {error}")
                if isinstance(error, redis.ConnectionError):
                    break
            under_way.set()
        return told

    with ThreadPoolExecutor(12) as pool:
        running = [pool.submit(client, port) for port in nodes.ports("redis") * 4]
        if kills:
            under_way.wait(60)
            try:
                nodes.do("fault kill n2 --yes")
            finally:
                killed.set()
        return Counter(told for one in running for told in one.result())


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_limit_through_three_nodes_is_exact_and_gives_no_error(nodes, strategy) -> None:
    assert hits(nodes, strategy, kills=False) == {True: LIMIT, False: 12 * CALLS - LIMIT}


@pytest.mark.parametrize("strategy", some(STRATEGIES, "moving-window"))
def test_a_limit_holds_while_a_node_is_killed(nodes, strategy) -> None:
    """Only calls that ended in an error may have used up the limit without being let in."""
    try:
        told = hits(nodes, strategy, kills=True)
    finally:
        nodes.do("fault restart n2")
    errors = told.total() - told[True] - told[False]
    assert LIMIT - errors <= told[True] <= LIMIT, told


BY_TIME = """
local now = redis.call('TIME')
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now[1] - 3600)
if redis.call('ZCARD', KEYS[1]) >= 10 then return 0 end
redis.call('ZADD', KEYS[1], now[1], now[1] .. '.' .. now[2])
return 1
"""
"""A sliding window whose members are named by the time."""


@pytest.mark.parametrize("doors", [1, 3])
def test_a_limiter_that_names_its_calls_by_the_time_admits_its_limit(nodes, doors) -> None:
    key, ports = secrets.token_hex(4), nodes.ports("redis")[:doors]

    def client(number: int) -> int:
        with redis.Redis(HOST, ports[number % doors], socket_timeout=60) as door:
            return sum(door.eval(BY_TIME, 1, key) for _ in range(15))

    with ThreadPoolExecutor(20) as pool:
        assert sum(pool.map(client, range(20))) == 10


@pytest.mark.parametrize("transaction", [False, True])
def test_a_thousand_changes_of_a_large_leaderboard_all_succeed(nodes, transaction) -> None:
    key = secrets.token_hex(4)
    with redis.Redis(HOST, nodes.ports("redis")[0], socket_timeout=60) as door:
        door.zadd(key, {f"player:{number:08}": number for number in range(8_000)})
        pipeline = door.pipeline(transaction)
        for number in range(1_000):
            pipeline.zincrby(key, 0.5, f"player:{number:08}")
        assert pipeline.execute() == [number + 0.5 for number in range(1_000)]


def test_workers_at_all_nodes_never_hold_the_lock_together(nodes) -> None:
    """The lock has no timeout. Whoever cannot release it, or may have got it, says so to another node."""
    key, ports = secrets.token_hex(4), nodes.ports("redis")
    inside, turns, stop = [], [], threading.Event()

    def worker(number: int) -> None:
        doors = [redis.Redis(HOST, port, retry=Retry(NoBackoff(), 0)) for port in ports]
        at, token = number % 3, b"%d" % number
        while not stop.is_set():
            lock = doors[at].lock(key, sleep=0.01, blocking_timeout=0.2)
            try:
                if lock.acquire(token=token) or doors[at].get(key) == token:
                    inside.append(number)
                    stop.wait(0.005)
                    turns.append(list(inside))
                    inside.remove(number)
                    with suppress(redis.exceptions.LockNotOwnedError):
                        lock.do_release(token)
            except redis.RedisError:
                at = (at + 1) % 3

    with ThreadPoolExecutor(6) as pool:
        running = [pool.submit(worker, number) for number in range(6)]
        try:
            assert eventually(lambda: len(turns) > 20, 60)
            nodes.do("fault kill n2 --yes")
            before = len(turns)
            went_on = eventually(lambda: len(turns) > before + 20, 60)
            nodes.do("fault restart n2")
        finally:
            stop.set()
    assert [one.result() for one in running] == [None] * 6
    assert went_on and {len(together) for together in turns} == {1}


@pytest.mark.timeout(420)
def test_the_demo_of_the_lock_keeps_its_claims(tmp_path) -> None:
    command = [sys.executable, "-m", "kvctl", "demo", "lock"]
    code, output = run(command, tmp_path, 400, KVCTL_HOME=str(tmp_path))
    assert code == 0 and "never two at once" in output, output
