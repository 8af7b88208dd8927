"""A limit that Redis does not have fails a whole transaction or script, and never costs data."""

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.functions.paged.tree import TOO_MANY
from kvnode.protocol import causes
from kvnode.sim.judge.redis import ErrorReply
from tests.harness.sim.doors import Client, started

ELEMENTS = [b"%040d" % number for number in range(300)]
REFUSED = {
    "LRANGE long 0 -1": TOO_MANY.text,
    "LPOP long 250": TOO_MANY.text,
    "SRANDMEMBER set -9000000": "reply would have more",
    "HMGET hash" + " f" * 30: "reply would be too long",
    "LCS text text": "Insufficient memory",
    "SUNION set set set set": "would combine more",
    "ZUNIONSTORE new 4 set set set set": "would combine more",
    "SINTER" + " set" * 9: "takes at most",
    "SETRANGE text 2000000 x": "exceeds maximum",
    "SETRANGE text 20000 x": "exceeds maximum",
    "SETBIT text 90000000 1": "bit offset",
    "RPUSH long " + "x" * 11_000: "exceeds maximum",
    "PUBLISH " + "c" * 2_000 + " m": "the limit is",
    "BLPOP " + "k" * 2_000 + " 0": str(causes.BAD_KEY_LENGTH(limit=1024, size=2000)),
}
CALL = "redis.call('incr', 'n') local r = redis.%s(unpack(ARGV)) return 7"


def short(line):
    return line[:24]


def error_in(reply):
    assert isinstance(reply, ErrorReply), str(reply)[:200]
    return reply.text


def replies_to(client, *lines):
    replies = client.send(*lines)
    client.world.run_until(lambda: len(replies) == len(lines))
    return replies


@pytest.fixture
def client(monkeypatch):
    client = Client(started(settings=Settings(max_transaction_bytes=200_000)), "n1")
    for key, elements in (("long", ELEMENTS), ("other", ELEMENTS[::-1])):
        client.ask(f"RPUSH {key} " + b" ".join(elements).decode())
    client.ask("SADD set a b c", "HSET hash f " + "v" * 5_000, "SETRANGE text 4999 x")
    monkeypatch.setattr(config, "ELEMENTS_AT_ONCE_MAX", 200)
    monkeypatch.setattr(config, "COMBINED_ELEMENTS_MAX", 10)
    monkeypatch.setattr(config, "COMBINED_KEYS_MAX", 8)
    return client


def test_a_list_that_cannot_be_read_is_not_deleted(client):
    assert TOO_MANY.text in error_in(client.ask("MULTI", "LRANGE long 0 -1", "DEL long", "EXEC"))
    assert client.ask("LLEN long") == 300


def test_every_refusal_of_ours_fails_its_transaction(client):
    for line, error in REFUSED.items():
        own_key = next((w for w in line.split() if w in ("long", "set", "hash", "text")), "text")
        for beside in ("INCR n", f"EXPIRE {own_key} 99", "EVAL \"redis.call('incr', 'n')\" 0"):
            assert error in error_in(client.ask("MULTI", beside, line, beside, "EXEC")), short(line)
            assert replies_to(client, "GET n", f"TTL {own_key}") == [None, -1], short(line)
        assert error in error_in(client.ask("MULTI", "GET n", line, "EXEC")), short(line)


def test_it_fails_a_script_unless_that_catches_it(client):
    gaps = {
        "KEYS *": "not allowed",
        "PFADD a b": "Unknown",
        "GET ''": str(causes.BAD_KEY_LENGTH(limit=1024, size=0)),
    }
    for line, error in (REFUSED | gaps).items():
        assert error in error_in(client.ask(f'EVAL "{CALL % "call"}" 0 {line}')), short(line)
        assert client.ask("GET n") is None, short(line)
        assert client.ask(f'EVAL "{CALL % "pcall"}" 0 {line}') == 7, short(line)
        assert client.ask("GETDEL n") == b"1", short(line)


def test_the_limits_of_lua_fail_a_script_and_its_transaction(client):
    deep = "local t = {} for i = 1, 150 do t = {t} end "
    for ending in (
        "local t = {} for i = 1, 100001 do t[i] = 1 end return t",
        "return string.rep('x', 9000000)",
        deep + "return t",
        deep + "return cjson.encode(t)",
        "cjson.decode(string.rep('[', 150) .. string.rep(']', 150))",
        "cmsgpack.unpack(string.rep(string.char(145), 150) .. 'a')",
        "redis.acl_check_cmd('get', 'k')",
        "redis.set_repl(redis.REPL_NONE)",
        "return #string.rep(string.rep('x', 1e4), 1e4)",
    ):
        script = f"EVAL \"redis.call('del', 'set') {ending}\" 1 set"
        assert error_in(client.ask(script))
        assert error_in(client.ask("MULTI", "DEL text", script, "EXEC"))
        assert client.ask("EXISTS set text") == 2, ending


def test_an_error_of_redis_fails_only_its_command(client):
    for line in ("INCR set", "LSET long 999 x", "SETBIT text 9000000000 1", "LCS set text"):
        error, count = client.ask("MULTI", line, "INCR n", "EXEC")
        assert isinstance(error, ErrorReply) and count == 1
        client.ask("DEL n")
    for line in ("INCR set", "NOSUCH", "MULTI"):
        assert error_in(client.ask(f'EVAL "{CALL % "call"}" 0 {line}'))
        assert client.ask("GETDEL n") == b"1"


@pytest.mark.parametrize("read", ["GET text", "LRANGE long 0 99", "HGETALL hash"])
def test_the_replies_of_a_transaction_are_limited_but_not_those_of_a_pipeline(
    client, monkeypatch, read
):
    alone = client.ask(read)
    for last in ("GET n", "INCR n"):
        assert "max_transaction_bytes" in error_in(client.ask("MULTI", *[read] * 60, last, "EXEC"))
    monkeypatch.setattr(config, "GROUP_BYTES_MAX", 20_000)
    assert replies_to(client, *[read] * 60, "INCR n") == [*[alone] * 60, 1]


def test_the_values_of_many_keys_are_limited(client):
    keys = [f"k{number}" for number in range(30)]
    writes = [f"SETRANGE {key} 8999 x" for key in keys]
    assert "max_transaction_bytes" in error_in(client.ask("MULTI", *writes, "EXEC"))
    assert replies_to(client, *writes) == [9000] * 30
    assert "max_transaction_bytes" in error_in(client.ask("MGET " + " ".join(keys)))
    assert len(client.ask("MGET " + " ".join(keys[:20]))) == 20


def test_pipelined_reads_do_not_share_the_limit_of_pages(client, monkeypatch):
    monkeypatch.setattr(config, "ELEMENTS_AT_ONCE_MAX", 300)
    monkeypatch.setattr(config, "PAGES_READ_BYTES_MAX", 14_000)
    lines = "LRANGE long 0 -1", "LRANGE other 0 -1"
    assert "would read more" in error_in(client.ask("MULTI", *lines, "EXEC"))
    assert replies_to(client, *lines, "DEL long other") == [ELEMENTS, ELEMENTS[::-1], 2]


@pytest.mark.parametrize(
    ("key", "read"),
    [
        ("long", ["LRANGE long 0 -1"]),
        ("long", ["COPY long copy", "TIME"]),
        ("long", ["MULTI", "LRANGE long 0 -1", "EXEC"]),
        ("long", ["EVAL \"return redis.call('lrange', KEYS[1], 0, -1)\" 1 long"]),
        ("long", ["KV.ORDER keys", "GET n", "LRANGE long 0 -1"]),
        ("set", ["SINTER" + " set" * 9]),
        ("set", ["MULTI", "SINTER" + " set" * 9, "EXEC"]),
        ("text", ["LCS text text"]),
    ],
)
def test_the_writes_behind_a_refused_read_are_refused(client, monkeypatch, key, read):
    monkeypatch.setattr("kvnode.sim.world.wires.CUT_EACH", 1 << 60)
    writes = [f"DEL {key}", f"RENAME other {key}", f"EVAL \"redis.call('del', KEYS[1])\" 1 {key}"]
    lines = [*read, "INCR n", *writes, "MULTI", f"DEL {key}", "EXEC", f"EXISTS {key}"]
    count, *refused, _, _, executed, exists = replies_to(client, *lines)[len(read) :]
    assert (count, exists) == (1, 1)
    assert all("could not read the key" in error_in(reply) for reply in (*refused, executed))
    assert client.ask(f"DEL {key}") == 1


@pytest.mark.parametrize(
    "lines",
    [
        ["LRANGE long 0 -1", "COPY other long REPLACE", "DEL other"],
        ["EVAL \"return redis.call('lrange', 'other', 0, -1)\" 0", "DEL other"],
        ["LRANGE other 0 -1", "EVAL \"return redis.call('del', 'other')\" 0"],
    ],
)
def test_so_are_those_behind_a_barred_copy_and_scripts_without_keys(client, monkeypatch, lines):
    monkeypatch.setattr("kvnode.sim.world.wires.CUT_EACH", 1 << 60)
    assert "could not read the key" in error_in(client.ask(*lines))
    assert client.ask("LLEN other") == 300


def test_a_refused_write_bars_nothing(client):
    refused, length = replies_to(client, "RPUSH long " + "x" * 11_000, "RPUSH long x")
    assert "exceeds" in error_in(refused) and length == 301
