"""A move survives its connections, but not a change of its server."""

from __future__ import annotations

from contextlib import closing
from itertools import count

import pytest
import redis

from kvctl.client.errors import Invalid, NoEndpoint, Refused
from kvctl.client.items import Sibling
from kvctl.migrate import primary
from kvctl.migrate.redisreads import SMALL_ELEMENTS, SteppedRead
from kvctl.migrate.redisside import RedisSide
from kvctl.migrate.server import RedisServer, parse_url
from kvctl.migrate.values import KeyValue, Unreadable
from kvnode.protocol.redis.kinds import LIST, pack_collection
from kvnode.protocol.ring import hash_slot
from tests.conftest import eventually
from tests.harness.fronts.certificates import certificate
from tools.live.procs import free_ports
from tools.live.redis_server import redis_server


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch) -> None:
    monkeypatch.setattr(primary, "RETRY_PAUSES_S", (0, 0))


def test_a_closed_connection_returns_to_its_database(start) -> None:
    url, client = start()
    client.set("a", "of database 0")
    with closing(RedisServer(url)) as server:
        side = RedisSide(server, 3, overwrite=True)
        for step, expected in (
            (lambda: side.existing([b"a"]), set()),
            (lambda: side.write([KeyValue(b"a", (Sibling(b"3", 0, 0),))]), {}),
            (lambda: side.existing([b"a"]), {b"a"}),
            (lambda: side.delete([b"a"]), {}),
            (lambda: side.denied([b"a"]), {b"a"}),
        ):
            assert client.client_kill_filter(_type="normal", skipme=True) == 1
            assert step() == expected
    assert client.get("a") == b"of database 0"


@pytest.mark.parametrize("lost", range(11))
def test_whichever_reply_is_lost_each_key_is_written_once(start, monkeypatch, lost) -> None:
    url, client = start()
    read_response, replies = redis.Connection.read_response, count()

    def breaking(connection, *args, **options):
        reply = read_response(connection, *args, **options)
        if next(replies) == lost:
            raise redis.ConnectionError("broken")
        return reply

    queue = Sibling(pack_collection([b"a", b"b"]), 0, 0, 0, LIST)
    values = [KeyValue(b"text", (Sibling(b"1", 0, 0),)), KeyValue(b"queue", (queue,))]
    with closing(RedisServer(url)) as server:
        side = RedisSide(server, 0, overwrite=True)
        monkeypatch.setattr(redis.Connection, "read_response", breaking)
        assert side.write(values) == {}
        assert next(replies) > lost
    assert (client.dbsize(), client.lrange("queue", 0, -1)) == (2, [b"a", b"b"])
    calls = client.info("commandstats")
    assert calls["cmdstat_set"]["calls"] == calls["cmdstat_rename"]["calls"] == 1


def test_a_restarted_server_is_not_read(start, tmp_path) -> None:
    with redis_server(tmp_path) as url:
        server = RedisServer(url)
        side = RedisSide(server, 0)
    with closing(server):
        with pytest.raises(NoEndpoint):
            side.denied([b"a"])
        start("--port", url.rpartition(":")[2])
        for _ in range(2):
            with pytest.raises(Invalid, match="restarted"):
                side.denied([b"a"])


def test_a_large_key_whose_slot_moves_while_it_is_read_is_left_out(start, monkeypatch) -> None:
    buses = free_ports(2)
    (url, first), (other_url, second) = (
        start("--cluster-enabled", "yes", "--cluster-port", bus) for bus in buses
    )
    first.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    second.execute_command("CLUSTER", "MEET", "127.0.0.1", url.rpartition(":")[2], buses[0])
    assert eventually(
        lambda: all(b"state:ok" in c.execute_command("CLUSTER", "INFO") for c in (first, second))
    )
    first.rpush("queue", *range(SMALL_ELEMENTS + 1))
    first_id, second_id = (c.execute_command("CLUSTER", "MYID") for c in (first, second))
    result = SteppedRead.result

    def after_the_key_has_moved(read):
        second.execute_command("CLUSTER", "SETSLOT", hash_slot(b"queue"), "IMPORTING", first_id)
        first.execute_command("CLUSTER", "SETSLOT", hash_slot(b"queue"), "MIGRATING", second_id)
        first.migrate("127.0.0.1", other_url.rpartition(":")[2], ["queue"], 0, 10_000)
        return result(read)

    monkeypatch.setattr(SteppedRead, "result", after_the_key_has_moved)
    with closing(RedisServer(url)) as server:
        (found,) = RedisSide(server, 0).read([b"queue"])
    assert isinstance(found, Unreadable) and found.key == b"queue"
    assert f"slot {hash_slot(b'queue')} has moved" in found.reason


def test_a_primary_that_announces_the_address_of_another_is_refused(start) -> None:
    buses = free_ports(2)
    (url, first), (_, second) = (
        start("--cluster-enabled", "yes", "--cluster-port", bus) for bus in buses
    )
    port = int(url.rpartition(":")[2])
    first.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
    second.execute_command("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
    second.execute_command("CLUSTER", "MEET", "127.0.0.1", port, buses[0])
    assert eventually(lambda: b"state:ok" in first.execute_command("CLUSTER", "INFO"))
    first.execute_command("ACL", "SETUSER", "few", "on", ">secret", "+@all", "-cluster|myid")
    second.execute_command("ACL", "SETUSER", "few", "on", ">secret", "+@all", "-cluster|myid")
    urls = url, url.replace("//", "//few:secret@")
    for each in urls:
        with closing(RedisServer(each)) as server:
            assert len(server.primaries) == 2

    second.config_set("cluster-announce-port", port)

    assert eventually(
        lambda: {row[2][1] for row in first.execute_command("CLUSTER", "SLOTS")} == {port}
    )
    for each in urls:
        with pytest.raises(Refused, match="primary of slots 8192-16383, but another"):
            RedisServer(each)


def test_a_certificate_may_name_the_host_of_a_cluster_that_announces_addresses(start, tmp_path):
    (port, bus), (cert, key) = free_ports(2), certificate(tmp_path, "r", subject="DNS:localhost")
    flags = (
        f"--tls-port {port} --tls-cert-file {cert} --tls-key-file {key} --tls-ca-cert-file {cert}"
    )
    flags += " --tls-auth-clients no --tls-cluster yes --cluster-enabled yes"
    _, client = start(*flags.split(), "--cluster-port", bus, "--cluster-announce-ip", "127.0.0.1")
    client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    by_address = f"rediss://127.0.0.1:{port}?ssl_ca_certs={cert}"
    with pytest.raises(NoEndpoint, match="mismatch"):
        RedisServer(by_address)
    with pytest.raises(Invalid):
        parse_url(f"rediss://127.0.0.1:{port}?ssl_check_hostname=false")
    RedisServer(f"{by_address}&ssl_check_hostname=false").close()
    with closing(RedisServer(by_address.replace("127.0.0.1", "localhost"))) as server:
        server.require_unchanged()
        client.execute_command("CLUSTER", "DELSLOTS", 7)
        with pytest.raises(Invalid, match="slots"):
            server.require_unchanged()
