"""Requests near each size limit of collections and scripts, on real nodes that may have 1 GB each."""

import socket

import hiredis
import pytest
import redis

from kvctl import Client
from kvctl.operate.caches import declare_cache
from kvnode import config
from tests.harness.live.capped import LARGE, MB, ON_LINUX, capped, connect

pytestmark = [ON_LINUX, pytest.mark.timeout(900)]


@pytest.fixture(params=[1, pytest.param(3, marks=pytest.mark.slow)], ids=["one", "three"])
def client(request):
    with capped(request.param) as running, connect(running) as client:
        yield client
        assert client.incr("alive") == 1


def transaction(client, *commands):
    pipeline = client.pipeline()
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()


def assert_refused(client, error, *commands):
    with pytest.raises(redis.ResponseError, match=error):
        transaction(client, ("INCR", "changed"), *commands, ("INCR", "changed"))
    assert not client.exists("changed", "new")


def fill(client, command, key, count, words, step=5_000):
    for start in range(0, count, step):
        numbers = range(start, min(start + step, count))
        client.execute_command(
            command, key, *(word for number in numbers for word in words(number))
        )


def large_list(client, key, count):
    fill(client, "RPUSH", key, count, lambda number: [(b"%d" % number).ljust(LARGE)], step=1)


def test_a_write_far_behind_a_refused_read_is_refused_too():
    """It is still in the socket, or not even there, when the read fails."""
    with capped() as running, connect(running) as client:
        client.sadd("jobs", "a")
        commands = [
            ("SRANDMEMBER", "jobs", -9_000_000),
            *[("ECHO", "x" * 999)] * 9_000,
            ("DEL", "jobs"),
        ]
        address = client.get_connection_kwargs()
        with socket.create_connection((address["host"], address["port"])) as connection:
            reader = hiredis.Reader()

            def replies_to(commands):
                connection.sendall(b"".join(map(hiredis.pack_command, commands)))
                for _ in commands:
                    while (reply := reader.gets()) is False:
                        data = connection.recv(MB)
                        assert data
                        reader.feed(data)
                    yield reply

            first, *_, last = replies_to(commands)
            assert "would have more" in str(first) and "could not read the key" in str(last)
            assert "would have more" in str(*replies_to(commands[:1]))
            assert list(replies_to(commands[-1:])) == [1]


def test_the_limits_of_a_script(client):
    numbers = "local t = {} for i = 1, ARGV[1] do t[i] = 1 end return t"
    text = "return string.rep('x', ARGV[1])"
    nested = "local t = 1 for i = 1, ARGV[1] do t = {t} end return t"
    memory = "local t, s = {}, ('x'):rep(1e6) for i = 1, ARGV[1] do t[i] = s .. i end return 1"
    chain = "local k = 'z0' for i = 1, ARGV[1] do k = redis.call('get', k) end return k"
    client.mset({f"z{number}": f"z{number + 1}" for number in range(300)})
    for script, below, above, error in (
        (numbers, config.SCRIPT_REPLY_ITEMS_MAX - 1, config.SCRIPT_REPLY_ITEMS_MAX, "at most"),
        (text, config.SCRIPT_REPLY_BYTES_MAX, config.SCRIPT_REPLY_BYTES_MAX + 1, "at most"),
        (nested, config.SCRIPT_DEPTH_MAX, config.SCRIPT_DEPTH_MAX + 1, "stack limit"),
        (memory, 50, 70, "64 MB of memory"),
        (chain, config.SCRIPT_RUNS_MAX - 3, config.SCRIPT_RUNS_MAX + 1, "further keys"),
    ):
        assert client.eval(script, 0, below)
        assert_refused(client, error, ("EVAL", script, 0, above))
    source = "return 1".ljust(config.SCRIPT_BYTES_MAX)
    assert client.eval(source, 0) == 1
    assert_refused(client, "the limit is", ("EVAL", source + " ", 0))
    assert_refused(client, "processor time", ("EVAL", "while true do end", 0))


def test_the_size_of_an_element_and_of_random_picks(client):
    most = config.PAIR_BYTES_CEILING - config.PAGE_OVERHEAD_BYTES
    assert client.rpush("list", b"x" * most, b"y" * most) == 2
    assert_refused(client, "exceeds maximum", ("RPUSH", "list", b"x" * (most + 1)))
    client.sadd("set", "12345678")
    count = config.PICKED_BYTES_MAX // 16
    assert len(client.srandmember("set", -count)) == count
    assert_refused(client, "would have more", ("SRANDMEMBER", "set", -count - 1))
    keys = ["set"] * config.COMBINED_KEYS_MAX
    assert client.sunionstore("union", keys[1:]) == 1
    assert_refused(client, "at most", ("SUNIONSTORE", "new", *keys))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("add", "words", "read"),
    [
        ("RPUSH", lambda n: [n], ("LRANGE", "big", 0, -1)),
        ("HSET", lambda n: [n, n], ("HGETALL", "big")),
        ("SADD", lambda n: [n], ("SMEMBERS", "big")),
        ("ZADD", lambda n: [n, n], ("ZRANGE", "big", 0, -1, "WITHSCORES")),
    ],
    ids=["list", "hash", "set", "zset"],
)
def test_the_elements_of_one_command(client, add, words, read):
    most = config.ELEMENTS_AT_ONCE_MAX
    fill(client, add, "big", most, words, step=25_000)
    assert len(client.execute_command(*read)) in (most, 2 * most)
    assert len(transaction(client, read, read)) == 2
    assert_refused(client, "max_transaction_bytes", *[read] * 20)
    if add == "SADD":
        assert client.sintercard(6, ["big"] * 6) == most
        assert_refused(client, "would combine", ("SUNIONSTORE", "new", *["big"] * 7))
    client.execute_command(add, "big", *words(most))
    assert_refused(client, "elements of a collection at once", read, ("DEL", "big"))
    assert client.exists("big")


@pytest.mark.slow
def test_the_pages_of_one_command(client):
    count = config.PAGES_READ_BYTES_MAX // LARGE
    large_list(client, "big", count)
    read = "LRANGE", "big", 0, -1
    assert [len(reply) for reply in transaction(client, *[read] * 4)] == [count] * 4
    assert_refused(client, "max_transaction_bytes", *[read] * 5)
    assert client.copy("big", "copy")
    assert_refused(client, "would write more", *[("COPY", "big", f"new{n}") for n in range(99)])
    assert_refused(client, "would write more", ("RPUSH", "new", *[b"x" * LARGE] * (count + 1)))
    client.rpush("big", b"x" * LARGE)
    assert_refused(client, "would read more", read, ("DEL", "big"))
    assert client.llen("big") == count + 1


@pytest.mark.slow
def test_the_keys_of_the_largest_multi_can_be_read_at_once(client):
    keys = [f"k{number}" for number in range(config.COMMAND_BYTES_MAX // LARGE)]
    assert all(transaction(client, *[("SET", key, b"y" * LARGE) for key in keys]))
    assert client.exists(*keys) == len(keys)
    assert client.mset(dict.fromkeys(keys, b"z" * LARGE))
    assert client.mget(keys) == [b"z" * LARGE] * len(keys)


def test_the_largest_reply_is_whole_and_in_order_and_has_few_copies():
    numbers = range(config.TRANSACTION_BYTES // LARGE)
    with capped(most=800 * MB) as running, connect(running) as client:
        for number in numbers:
            client.setrange(number, LARGE - 1, bytes([number]))
        pipeline = client.pipeline(transaction=False)
        first, values, last = pipeline.incr("n").mget(list(numbers)).incr("n").execute()
        assert (first, last) == (1, 2)
        assert [(len(value), value[-1]) for value in values] == [(LARGE, n) for n in numbers]


@pytest.mark.slow
def test_the_keys_and_values_of_one_transaction(client):
    keys = [f"k{number}" for number in range(config.TRANSACTION_KEYS_MAX)]
    assert client.mset(dict.fromkeys(keys, 1))
    assert_refused(client, "the limit is 16384", ("DEL", *keys))
    assert len(transaction(client, *[("INCR", "n")] * config.QUEUED_MAX)) == config.QUEUED_MAX
    assert_refused(client, "at most 32768", *[("INCR", "n")] * config.QUEUED_MAX)
    count = config.TRANSACTION_BYTES // LARGE
    for key in keys[: count + 1]:
        client.setrange(key, LARGE - 1, "x")
    assert len(client.mget(keys[:count])) == count
    assert_refused(client, "max_transaction_bytes", ("MGET", *keys[: count + 1]))
    assert_refused(client, "max_transaction_bytes", ("MGET", *keys[:1] * 9_000))
    assert_refused(client, "memory", ("EVAL", "return 1", count, *keys[:count]))
    assert len(transaction(client, ("INCR", "n"), ("MGET", *keys[:count]))[1]) == count
    appends = [("APPEND", key, "x") for key in keys[:count]]
    assert transaction(client, *appends) == [LARGE + 1] * count
    assert [client.strlen(key) for key in keys[:count]] == [LARGE + 1] * count
    assert client.delete(*keys[:count]) == count


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["KV.ORDER connection", "KV.ORDER keys", "KV.MODE eventual"])
def test_a_long_pipeline_of_large_reads_is_slowed_down(setting):
    with capped(most=600 * MB) as running, connect(running) as client:
        large_list(client, "big", 10)
        for number in range(300):
            client.setrange(f"k{number}", LARGE - 1, "x")
        pipeline = client.pipeline(transaction=False).execute_command(*setting.split())
        for number in range(600):
            pipeline.get(f"k{number % 300}")
        for _ in range(40):
            pipeline.lrange("big", 0, -1)
        assert list(map(len, pipeline.execute()[1:])) == [LARGE] * 600 + [10] * 40


@pytest.mark.slow
def test_shrinking_a_cache_fails_no_request_of_another_database():
    with (
        capped(3) as running,
        connect(running) as other,
        connect(running, 5) as cache,
        Client(running.endpoints) as admin,
    ):
        declare_cache(admin, admin.admin.status(), 5, 400 * MB, memcached=None)
        for number in range(1_000):
            cache.setrange(f"page:{number}", 199_999, "x")
        declare_cache(admin, admin.admin.status(), 5, 4_000_000, memcached=None)
        count = 0
        while other.info("memory")["kvnode_cache_db5"]["used"] > 4_000_000:
            count += 1
            assert other.incr("orders") == count
        assert count
