"""The Sentinel port answers as a Redis Sentinel does, and reaches no key."""

import socket
import subprocess
from contextlib import ExitStack

import hiredis
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kvnode import config
from kvnode.auth.guard import Login
from kvnode.auth.roles import Role
from kvnode.auth.scopes import Scope
from kvnode.config import Settings
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.sentinel.commands import CHANGES, ROWS, SHARED, Sentinel
from kvnode.fronts.redis.sentinel.connection import GuardedSentinel, SentinelConnection
from kvnode.fronts.redis.table import SPECS
from kvnode.protocol.liveness import Named, SentinelView
from tests.conftest import eventually
from tests.harness.cases import later, many
from tests.harness.fronts.logins import PASSWORD, new_guard, say
from tests.harness.fronts.redis_server import needs_redis, pack_command
from tools.live.procs import free_ports
from tools.live.redis_server import redis_server

VIEW = SentinelView(
    me="n2",
    address="10.0.0.2:11001",
    cluster_id=7,
    named=Named("n1", "10.0.0.1:8001", 3),
    in_doubt=False,
    others={"n1": "10.0.0.1:11001"},
    quorum=2,
    in_contact=2,
)
WHERE = b"SENTINEL get-master-addr-by-name mymaster"


def connection(kind=SentinelConnection, **changed):
    return kind(1, Sentinel("mymaster", lambda: replace(VIEW, **changed)))


def test_it_tells_the_address_of_the_named_node():
    assert say(connection(), WHERE) == b"*2\r\n$8\r\n10.0.0.1\r\n$4\r\n8001\r\n"
    assert (
        say(connection(named=Named("n1", "[::1]:1", 1)), WHERE) == b"*2\r\n$3\r\n::1\r\n$1\r\n1\r\n"
    )


@pytest.mark.parametrize(
    "line", [WHERE, b"SENTINEL MASTERS", b"SENTINEL MASTER mymaster", b"HELLO 3", b"PING"]
)
def test_while_it_names_nobody_a_lookup_or_a_handshake_ends_the_connection(line):
    client = connection(named=None)
    client.receive(b"ROLE\r\n%b\r\nROLE\r\n" % line)
    due = client.take()
    assert due.closes and due.output == say(connection(), b"ROLE")


def test_while_it_names_nobody_an_operator_can_still_ask_why():
    client = connection(named=None, in_contact=1)
    assert say(client, b"SENTINEL CKQUORUM mymaster").startswith(b"-NOQUORUM")
    assert b"sentinel_masters:0" in say(client, b"INFO")
    assert not client.take().closes


def test_a_question_that_was_held_ends_the_connection_if_nobody_is_named_then():
    views = [replace(VIEW, in_doubt=True)]
    client = SentinelConnection(1, Sentinel("mymaster", lambda: views[-1]))
    assert say(client, WHERE) == b"" and not client.take().closes

    views.append(replace(VIEW, named=None))
    client.go_on()

    due = client.take()
    assert due.closes and not due.output


def test_the_redis_port_has_role_and_no_sentinel():
    assert say(RedisConnection(1), b"ROLE") == b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"
    assert say(RedisConnection(1), b"SENTINEL MASTERS").startswith(b"-ERR unknown command")


@pytest.mark.parametrize("word", CHANGES)
def test_a_change_is_refused_with_its_reason(word):
    reply = say(connection(), b"SENTINEL %b mymaster" % word.encode())
    assert reply.startswith(b"-ERR SENTINEL %b is not supported: " % word.upper().encode())


def test_no_command_of_the_redis_port_reaches_the_node():
    for name, spec in SPECS.items():
        words = name.encode().split(b"|")
        client = connection()
        client.receive_alone(pack_command([*words, *[b"1"] * (abs(spec.arity) - len(words))]))
        due = client.take()
        assert not due.questions and client.lone is None
        assert name in SHARED or name in ROWS or due.output.startswith(b"-ERR "), name


WORDS = sorted(
    {word.encode() for name in (*ROWS, *SHARED, "get", "multi") for word in name.split("|")}
)


@settings(max_examples=many(60, 2_000), deadline=None)
@given(
    st.lists(
        st.lists(st.sampled_from([*WORDS, b"mymaster", b"3"]) | st.binary(), min_size=1, max_size=4)
    )
)
def test_whatever_is_sent_gets_a_reply_at_once(commands):
    client = connection()
    for command in commands:
        client.receive(pack_command(command))
        due = client.take()
        assert not due.questions and client.idle
        if due.closes:
            break
        assert due.output


def test_a_connection_has_only_so_many_subscriptions():
    client = connection()
    channels = [b"%d" % number for number in range(config.SENTINEL_TOPICS_MAX)]
    assert b"-ERR" not in say(client, b"SUBSCRIBE " + b" ".join(channels), b"SUBSCRIBE 1")
    assert say(client, b"PSUBSCRIBE *").startswith(b"-ERR")
    assert say(client, b"RESET", b"PING") == b"+RESET\r\n+PONG\r\n"


def test_a_client_that_closes_its_side_gets_the_reply_that_was_held():
    client = connection(in_doubt=True)
    assert say(client, b"PING", WHERE, b"PING") == b"+PONG\r\n"
    client.end()
    due = client.take()
    assert due.output.endswith(b"8001\r\n+PONG\r\n") and due.closes


@pytest.mark.parametrize("scope", [None, Scope(databases=frozenset({3}))])
def test_every_identity_may_ask_and_a_stranger_may_not(scope):
    client = connection(GuardedSentinel)
    client.login = Login(new_guard(), "sentinel", "10.0.0.9")
    for line in (WHERE, b"ROLE", b"INFO", b"SUBSCRIBE +sdown", b"HELLO 3"):
        assert say(client, line).startswith(b"-NOAUTH")
    assert say(client, b"AUTH %b-user %b" % (str(Role.READ).encode(), PASSWORD)) == b"+OK\r\n"
    client.login.identity = replace(client.login.identity, scope=scope)
    assert b"8001" in say(client, WHERE) and b"master0:" in say(client, b"INFO")
    assert say(client, b"GET k").startswith(b"-ERR unknown command")
    assert b"psubscribe" in say(client, b"PSUBSCRIBE *")
    assert say(client, b"RESET", WHERE).startswith(b"+RESET\r\n-NOAUTH")


@pytest.mark.parametrize("name", ["", "my master", "a,b", "x" * 65, "a\n"])
def test_a_name_that_would_break_a_message_is_refused(name):
    (problem,) = Settings(sentinel_master=name).problems()
    assert problem.startswith("sentinel_master")


def shape(data):
    """The types and the field names of a reply, and its errors. RESP3 marks maps by the first bytes."""

    def of(reply):
        if isinstance(reply, dict):
            return [(name, type(value)) for name, value in reply.items()]
        if isinstance(reply, list):
            return reply[::2] if len(reply) > 8 else list(map(of, reply))
        return str(reply) if isinstance(reply, hiredis.ReplyError) else type(reply)

    reader = hiredis.Reader()
    reader.feed(data)
    return data[:1], of(reader.gets())


@needs_redis
@pytest.mark.parametrize("version", later(2, 3))
def test_replies_have_the_form_of_a_real_sentinel_s(version, tmp_path):
    questions = ["master", "sentinels", "replicas", "slaves", "ckquorum", "get-master-addr-by-name"]
    lines = [
        f"HELLO {version}",
        *(f"SENTINEL {word} {name}" for word in questions for name in ("mymaster", "other", "")),
        *("SENTINEL MASTERS", "SENTINEL MYID", "SENTINEL", "SENTINEL nothing", "ROLE", "PING"),
        *("INFO sentinel", "CLIENT SETNAME a", "SUBSCRIBE +sdown", "PSUBSCRIBE *", "PING", "ROLE"),
    ]
    with ExitStack() as stack:
        watched = stack.enter_context(redis_server(tmp_path)).rpartition(":")[2]
        for port in free_ports(2):
            file = tmp_path / f"{port}.conf"
            file.write_text(
                f"bind 127.0.0.1\nport {port}\nsentinel monitor mymaster 127.0.0.1 {watched} 1\n"
            )
            process = subprocess.Popen(["redis-server", file, "--sentinel"], stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            assert any(b"+monitor" in line for line in process.stdout)
        real = stack.enter_context(socket.create_connection(("127.0.0.1", port), 30))

        def ask(line):
            real.sendall(line.encode() + b"\r\n")
            return real.recv(1 << 16)

        assert eventually(lambda: b"OK 2 usable" in ask("SENTINEL CKQUORUM mymaster"))
        assert eventually(lambda: b"disconnected" not in ask("SENTINEL SENTINELS mymaster"))
        client = connection()
        for line in lines:
            assert shape(say(client, line.encode())) == shape(ask(line)), line
