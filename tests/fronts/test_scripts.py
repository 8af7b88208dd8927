"""What scripts answer, beside a real redis-server, and what they cannot reach."""

from __future__ import annotations

import json

import hiredis
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvnode import config
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.scripts.requests import ScriptCache, sha_of
from kvnode.protocol.redis.databases import HEADERS
from tests.harness.fronts.one_dict import OneDict
from tests.harness.fronts.redis_server import needs_redis, pack_command, redis_server
from tests.harness.fronts.scriptfuzz import fuzz


class Session:
    def __init__(self) -> None:
        self.node, self.connection = OneDict(), RedisConnection(1)

    def pipeline(self, *commands):
        words = [[w if isinstance(w, bytes) else str(w).encode() for w in c] for c in commands]
        reader = hiredis.Reader(replyError=lambda text: f"-{text}")
        reader.feed(self.node.serve(self.connection, b"".join(map(pack_command, words))))
        return [reader.gets() for _ in commands]

    def __call__(self, *words):
        return self.pipeline(words)[0]


@pytest.fixture
def ask():
    return Session()


RELEASE = (
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
)


def test_a_lock_is_released_only_by_its_owner(ask) -> None:
    ask("SET", "lock", "ann")
    assert ask("EVAL", RELEASE, 1, "lock", "bob") == 0
    assert ask("EVALSHA", sha_of(RELEASE.encode()), 1, "lock", "ann") == 1
    assert ask("EXISTS", "lock") == 0


@pytest.mark.parametrize("key", [b"k", b"", b"\xff\xff\xff\x01k", b"k" * 2_000], ids=len)
@pytest.mark.parametrize("before", ["PING", "SELECT 1", "KV.MODE eventual", "MULTI", "HELLO 3"])
def test_the_short_way_of_evalsha_answers_as_eval_does(key, before) -> None:
    source = b"return {redis.call('incrby', KEYS[1], ARGV[1]), KEYS[1], redis.call('get', KEYS[1])}"
    answers = []
    for call in (("EVAL", source), ("EVALSHA", sha_of(source))):
        ask = Session()
        ask("SCRIPT", "LOAD", source)
        ask(*before.split())
        answers.append(ask.pipeline((*call, 1, key, 2), (*call, 1, key, "x"), ("GET", key)))
    assert answers[0] == answers[1]


def test_a_pipeline_may_load_a_script_and_use_it(ask) -> None:
    sha = sha_of(b"return 7")
    replies = ask.pipeline(("EVALSHA", sha, 0), ("SCRIPT", "LOAD", "return 7"), ("EVALSHA", sha, 0))
    assert replies == ["-NOSCRIPT No matching script. Please use EVAL.", sha, 7]
    assert ask("SCRIPT", "LOAD", "return (").startswith("-ERR Error compiling script")
    assert ask("SCRIPT", "EXISTS", sha, sha_of(b"return (")) == [1, 0]
    assert (ask("SCRIPT", "FLUSH"), ask("SCRIPT", "EXISTS", sha)) == (b"OK", [0])


def test_the_scripts_that_were_not_used_for_longest_are_forgotten(monkeypatch) -> None:
    monkeypatch.setattr(config, "SCRIPTS_KEPT", 2)
    cache, shas = ScriptCache(), [sha_of(b"return %d" % n) for n in range(3)]
    cache.load([b"return 0"])
    cache.load([b"return 1"])
    cache.by_sha([shas[0], b"0"])
    cache.load([b"return 2"])
    assert cache.exists(shas).reply == (1, 0, 1)


def test_a_script_in_a_transaction_sees_the_commands_before_it(ask) -> None:
    script = (
        "EVAL",
        "return redis.call('incrby', KEYS[2], redis.call('get', KEYS[1]))",
        2,
        "a",
        "b",
    )
    replies = ask.pipeline(("MULTI",), ("SET", "a", 5), script, ("GET", "b"), ("EXEC",))
    assert replies[-1] == [b"OK", 5, b"5"]


def test_a_script_has_the_keys_of_its_database_under_their_own_names(ask) -> None:
    ask("SELECT", 3)
    assert ask("EVAL", "redis.call('set', 'k', KEYS[1]) return KEYS[1]", 1, "k") == b"k"
    assert (ask("GET", "k"), ask("SELECT", 0), ask("GET", "k")) == (b"k", b"OK", None)


@pytest.mark.parametrize("declared", [(), ("k",)])
@pytest.mark.parametrize("db", [0, 3])
def test_a_script_may_use_undeclared_keys_of_its_database(ask, db, declared) -> None:
    ask("SELECT", db)
    ask("MSET", "k", "name", "name", "value")
    script = "redis.call('rename', redis.call('get', 'k'), 'other') return redis.call('incr', 'n')"
    assert ask("EVAL", script, len(declared), *declared) == 1
    assert ask("MGET", "name", "other", "n") == [None, b"value", b"1"]
    assert (ask("SELECT", 3 - db), ask("DBSIZE")) == (b"OK", 0)


def test_no_name_lets_a_script_reach_another_database(ask) -> None:
    for header in HEADERS[1:]:
        ask("EVAL", "redis.call('set', ARGV[1], 1)", 0, header + b"k")
    assert ask("DBSIZE") == len(HEADERS) - 1


def test_a_loop_that_waits_for_an_undeclared_key_ends(ask) -> None:
    """The first run takes the key for empty."""
    ask("SET", "flag", "up")
    assert ask("EVAL", "while not redis.call('get', 'flag') do end return 1", 0) == 1


def test_a_write_over_the_limit_fails_the_whole_script(ask) -> None:
    script = "redis.call('set', KEYS[1], 'a') redis.call('append', KEYS[1], ('x'):rep(10000))"
    assert "max_pair_bytes" in ask("EVAL", script, 1, "k")
    assert ask("GET", "k") is None


def test_a_call_may_have_as_many_arguments_as_unpack_gives(ask) -> None:
    ask.node.pair_bytes_max = 100_000
    script = (
        "local t = {} for i = 1, 7999 do t[i] = 1 end return redis.call('lpush', 'l', unpack(t))"
    )
    assert ask("EVAL", script, 1, "l") == 7999


def test_time_is_that_of_the_node(ask) -> None:
    assert ask("EVAL", "return redis.call('time')", 0) == [b"1800000000", b"0"]


# ---- the sandbox -------------------------------------------------------------------------------

GLOBALS = """
    _G _VERSION ARGV KEYS assert bit cjson collectgarbage coroutine error gcinfo getmetatable ipairs
    loadstring math next pairs pcall rawequal rawget rawset redis select setmetatable string table
    tonumber tostring type unpack xpcall cmsgpack struct
"""


@pytest.mark.parametrize(
    "name",
    "os io debug package require module python dofile loadfile load print getfenv setfenv newproxy".split(),  # noqa: SIM905
)
def test_what_reaches_files_python_or_the_interpreter_is_not_there(ask, name) -> None:
    for script in (f"return {name}", f"return loadstring('return {name}')()", f"return _G.{name}"):
        assert f"nonexistent global variable '{name}'" in ask("EVAL", script, 0)


def test_the_documented_globals_are_there_and_none_is_an_object_of_python(ask) -> None:
    assert set(ask("EVAL", "return {%s}" % ",".join(f"type({n})" for n in GLOBALS.split()), 0)) == {  # noqa: UP031
        b"table",
        b"function",
        b"string",
    }
    caught = "return type(select(2, xpcall(function() return %s end, function(e) return e end)))"
    for call in (
        "cjson.encode()",
        "bit.bor({})",
        "cmsgpack.unpack({})",
        "struct.pack('i', 0 / 0)",
        "redis.sha1hex(1, 2)",
        "cjson.encode_max_depth({})",
    ):
        assert ask("EVAL", caught % call, 0) == b"string"


@pytest.mark.parametrize(
    "change",
    [
        "x = 1",
        "KEYS = {}",
        "string.rep = nil",
        "redis.call = nil",
        "rawset(_G, 'x', 1)",
        "rawset(math, 'floor', 1)",
        "table.insert(cjson, 1)",
        "setmetatable(_G, nil)",
        "getmetatable('').__index = {}",
        "rawset(getmetatable(_G), 'x', 1)",
        "loadstring('x = 1')()",
    ],
)
def test_a_script_leaves_nothing_for_the_next(ask, change) -> None:
    assert "Attempt to modify a readonly table" in ask("EVAL", change, 0)


def test_bytecode_is_refused(ask) -> None:
    code = ask("EVAL", "return string.dump(function() return 1 end)", 0)
    assert "only Lua source" in ask("EVAL", code, 0)
    assert ask("EVAL", "return select(2, loadstring(ARGV[1]))", 0, code).startswith(b"only Lua")


def test_a_script_that_needs_too_much_memory_writes_nothing_and_harms_no_other(ask) -> None:
    hog = "redis.call('set', KEYS[1], 1) local s = 'x' while true do s = s .. s end"
    assert "more than 64 MB of memory" in ask("EVAL", hog, 1, "k")
    assert ask("EXISTS", "k") == 0
    assert ask("EVAL", "local s = 'x' for i = 1, 23 do s = s .. s end return #s", 0) == 1 << 23


def test_a_reply_is_bounded(ask, monkeypatch) -> None:
    monkeypatch.setattr(config, "SCRIPT_REPLY_ITEMS_MAX", 1_000)
    doubled = "local t = {} for i = 1, 60 do t = {t, t} end return t"
    assert "the reply of a script has at most" in ask("EVAL", doubled, 0)
    assert ask("EVAL", "return {ok = 'a\\r\\n+b'}", 0) == b"a  +b"


# ---- cjson -------------------------------------------------------------------------------------

documents = st.recursive(
    st.none() | st.booleans() | st.integers(-(10**12), 10**12) | st.text(),
    lambda inner: (
        st.lists(inner, min_size=1, max_size=3) | st.dictionaries(st.text(), inner, max_size=3)
    ),
    max_leaves=8,
)
AGAIN = "return cjson.encode(cjson.decode(ARGV[1]))"


@given(documents, st.booleans())
def test_json_survives_a_script(document, escaped) -> None:
    assert (
        json.loads(Session()("EVAL", AGAIN, 0, json.dumps(document, ensure_ascii=escaped)))
        == document
    )


@given(documents.filter(lambda document: "None" not in repr(document)))
def test_messagepack_survives_a_script(document) -> None:
    """Lua has no nil in a table, and one empty table."""
    script = "return cjson.encode(cmsgpack.unpack(cmsgpack.pack(cmsgpack.unpack(ARGV[1]))))"
    assert json.loads(Session()("EVAL", script, 0, msgspec.msgpack.encode(document))) == document


def test_messagepack_that_is_nested_too_deeply_is_an_error(ask) -> None:
    assert "too many nested" in ask("EVAL", "return cmsgpack.unpack(ARGV[1])", 0, b"\x91" * 5_000)


def test_any_text_is_json_or_an_error_and_any_call_has_a_reply() -> None:
    fuzz(2_000, seed=1)


# ---- beside Redis ------------------------------------------------------------------------------

SCRIPTS = r"""
return {1, 2.9, -2.9, 'x', true, false, {}, {nil}, {ok = 'A'}, {err = 'B c'}, nil, 5}
return {double = 2.5}
return {map = {a = 1}}
return {set = {a = true}}
return function() end
return 1e300
return _G
return {#KEYS, #ARGV, KEYS[2], ARGV[1]}
return redis.call('set', KEYS[1], 1.5)
return {redis.call('get', KEYS[1]), redis.call('get', KEYS[2]), redis.call('type', KEYS[1])}
return redis.call('set', KEYS[1], 9007199254740991) and redis.call('incr', KEYS[1])
return redis.call('lpush', KEYS[1], 1)
return redis.pcall('lpush', KEYS[1], 1)
return {pcall(redis.call, 'lpush', KEYS[1], 1)}
redis.call('del', KEYS[1]) error('after a write')
return redis.call('exists', KEYS[1])
error({err = 'MINE oh'})
return redis.error_reply('MINE oh')
return redis.error_reply('oh')
return redis.status_reply('FINE')
return redis.call('nothing')
return redis.call('get')
return redis.call('get', {})
return redis.call('multi')
return nothing
return 1 +
return redis.sha1hex('abc')
return redis.call('zadd', KEYS[1], 1.5, 'a', 2, 'b')
return redis.call('zrange', KEYS[1], 0, -1, 'withscores')
return {redis.call('zscore', KEYS[1], 'a'), redis.call('zmpop', 1, KEYS[2], 'min')}
redis.setresp(3) return redis.call('zrange', KEYS[1], 0, -1, 'withscores')
redis.setresp(3) return {redis.call('zscore', KEYS[1], 'a'), true, false}
return redis.call('zunionstore', KEYS[2], 1, KEYS[1]) + redis.call('del', KEYS[1], KEYS[2])
redis.call('hset', KEYS[1], 'f', 'v') return redis.call('hgetall', KEYS[1])
redis.setresp(3) return redis.call('hgetall', KEYS[1])
return {redis.call('copy', KEYS[1], KEYS[2]), redis.call('ping'), redis.call('echo', 3)}
return cjson.encode({1, 'a/b\n\1', 0.1, 1e15, true, cjson.null, {}, {[3] = 1}, {a = {b = false}}})
return cjson.decode('{"a": [1.5, "\\u00e9", null]}').a[2]
return {cjson.decode('[null]')[1] == cjson.null, (pcall(cjson.decode, '{')), (pcall(cjson.encode, type))}
return {bit.band(-1, 255), bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-256, 4), bit.tohex(255, -4)}
return {bit.rol(0x80000001, 1), bit.ror(3, 1), bit.bswap(1), bit.bnot(0), bit.bxor(5, 1), bit.tobit(2^32 + 1)}
return cmsgpack.pack(0, 127, 128, -32, -33, 65536, -2^31 - 1, 2^53, 2^63, 0.5, 0.1, 1e300, 1 / 0, true, nil, type)
return cmsgpack.pack('\255', ('x'):rep(32), ('x'):rep(256), {}, {1, {2}}, {[2] = 1}, {a = false}, {[true] = 1})
local t = {} for i = 1, 16 do t[i] = i end t[1] = t return cmsgpack.pack(t)
return {cmsgpack.unpack(cmsgpack.pack(-1, -200, 2^40, '\255\0', {1, {'a'}}, true, ('x'):rep(300)))}
local t = cmsgpack.unpack(cmsgpack.pack({a = 0.1, __b__ = {c = 2}})) return {tostring(t.a), t.__b__.c}
return {select('#', cmsgpack.unpack('\192\1\192')), select('#', cmsgpack.unpack('')), #cmsgpack.unpack('\146\1\2')}
return {{cmsgpack.unpack_one('\1\2\3')}, {cmsgpack.unpack_one('\1\2\3', 2)}, {cmsgpack.unpack_limit('\1\2\3', 2)}}
return {(pcall(cmsgpack.pack)), (pcall(cmsgpack.unpack, '\146\1')), (pcall(cmsgpack.unpack, '\196\0'))}
return {(pcall(cmsgpack.unpack, '\129\192\1')), (pcall(cmsgpack.unpack_one, '\1', 2))}
return struct.pack('Bc0Lc0 >hi3I16 <fd sxc2', 2, 'id', '5', 12345, -2, -3.9, -1, 0.1, 0.1, 'a', 'xyz')
return {struct.unpack('Bc0I', struct.pack('Bc0I', 2, 'id', 7))}
return {struct.unpack('>bHi3 s x c2 <l d', struct.pack('x >bHi3 s x c2 <l d', -1, -1, -5, 'a', 'bc', -2^40, 3), 2)}
return {struct.pack('!4 b d b h', 1, 2, 3, 4), struct.size('!b d b i3 c3 T'), struct.unpack('!2 b h', 'abcd')}
return {(pcall(struct.unpack, 'I', 'abc')), (pcall(struct.unpack, 's', 'a')), (pcall(struct.unpack, 'c0', 'a'))}
return {(pcall(struct.pack, 'q', 1)), (pcall(struct.pack, 'c2', 'a')), (pcall(struct.pack, 'ii', 1))}
return {(pcall(struct.size, 's')), (pcall(struct.size, '!3')), (pcall(struct.size, 'i33'))}
""".strip().splitlines()


@needs_redis
@pytest.mark.parametrize("version", [b"2", b"3"])
def test_scripts_have_the_replies_of_redis(version, tmp_path) -> None:
    commands = [(b"HELLO", version)]
    commands += [(b"EVAL", script.encode(), b"2", b"a", b"b", b"c") for script in SCRIPTS]
    commands += [(b"EVAL_RO", b"return redis.call('del', KEYS[1])", b"1", b"a")]
    commands += [(b"EVAL", b"#!lua flags=no-writes\nredis.call('del', KEYS[1])", b"1", b"a")]
    commands += [(b"EVAL", b"return 1", count) for count in (b"-1", b"1", b"x")]
    with redis_server(tmp_path) as connect:
        theirs = connect().ask(*commands)
    node, connection = OneDict(), RedisConnection(1)
    ours = [node.serve(connection, pack_command(command)) for command in commands]
    pairs = list(zip(commands, ours, theirs, strict=True))[1:]
    assert [pair for pair in pairs if pair[1] != pair[2]] == []
