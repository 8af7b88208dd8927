"""An unsupported command reaches the operator, whatever its library does with the error."""

from __future__ import annotations

import pytest
import redis

from kvnode import config
from kvnode.core.metering.unsupported import UnsupportedCommands
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.unsupported import reported_name
from kvnode.protocol.activity import ClientLabel
from tests.conftest import eventually
from tests.suites.servers import HOST, Nodes


def test_refusals_reach_the_log_check_and_info(kvctl) -> None:
    kvctl.up(1, "--fronts")
    port = Nodes(kvctl).ports("redis")[0]
    with redis.Redis(HOST, port, client_name="shop", socket_timeout=60) as door:
        door.ping()
        assert "unsupported" not in kvctl("check", "-o", "json").text
        for call in (
            lambda: door.geoadd("secret", (1, 2, "secret")),
            door.pipeline(transaction=False).geoadd("secret", (1, 2, "secret")).execute,
            door.pipeline().pfadd("secret", 1).execute,
            door.pipeline().keys("secret").execute,
            door.client_tracking_on,
            lambda: door.execute_command("secret"),
            lambda: door.eval("return redis.call('dbsize')", 0),
        ):
            with pytest.raises(redis.ResponseError):
                call()
        hiding = "redis.pcall('sort', 'secret') return redis.call('incr', 'undeclared')"
        assert door.eval(hiding, 1, "secret") == 1
        rows = door.info("errorstats")

    assert rows["errorstat_EXECABORT"] == {"count": 2}
    counts = {"GEOADD": 2, "PFADD": 1, "KEYS in a transaction": 1, "CLIENT TRACKING": 1}
    counts |= {"(unknown)": 1, "DBSIZE in a script": 1, "SORT in a script": 1}
    checked = kvctl("check", "-o", "json")
    (note,) = (each for each in checked.json["notes"] if each["rule"] == "unsupported")
    log = kvctl.home / "clusters/local/n1/log"
    assert eventually(lambda: log.read_text().count(f"shop@{HOST}") == len(counts))
    for name, count in counts.items():
        row = rows[f"errorstat_UNSUPPORTED_{name.replace(' ', '_')}"]
        assert row == {"count": count, "client": f"shop@{HOST}"}
        assert f"{name} ({count}, last from shop@{HOST})" in note["detail"]
    assert checked.code == 0 and "secret" not in f"{log.read_text()}{rows}{note}".lower()


@pytest.mark.parametrize(
    ("line", "name"),
    [
        (b"Json.Set k $ 1", "JSON.SET"),
        (b"function load code", "FUNCTION LOAD"),
        (b"CONFIG hunter2", "CONFIG (unknown)"),
        (b"my.password", "(unknown)"),
        (b"CLIENT MAINT_NOTIFICATIONS ON", ""),
        (b"GET", ""),
        (b"CLIENT", ""),
        (b"XGROUP CREATE k", ""),
    ],
)
def test_only_names_of_commands_are_reported(line: bytes, name: str) -> None:
    assert reported_name(line.split()) == name


def test_any_number_of_them_takes_few_lines_and_is_forgotten_in_an_hour() -> None:
    wall, lines = 10**12, []
    commands = UnsupportedCommands(lambda: wall, lambda *_: ClientLabel(), lines.append)
    for number in range(1_000):
        commands.note(f"FT.{number % 100}", b"client")
    assert len(lines) == len(commands.views()) == config.UNSUPPORTED_KEPT
    wall += config.UNSUPPORTED_LATELY_MS
    assert commands.views() == ()


def test_a_forwarded_script_is_reported_with_the_node_of_its_client() -> None:
    commands = UnsupportedCommands(lambda: 10**12, pytest.fail, lambda *_: None)
    commands.note("SORT in a script", "n2")
    assert commands.views()[0].client == "a client of n2"


@pytest.mark.parametrize(
    ("line", "names"),
    [
        (b"CONFIG SET save x Notify-Keyspace-Events KEA", ["CONFIG SET notify-keyspace-events"]),
        (b"SUBSCRIBE news __keyevent@0__:expired", ["SUBSCRIBE to keyspace notifications"]),
        (b"PSUBSCRIBE __key*__:secret", ["PSUBSCRIBE to keyspace notifications"]),
        (b"SUBSCRIBE __keys", []),
        (b"UNSUBSCRIBE __keyevent@0__:expired", []),
    ],
)
def test_an_attempt_to_use_keyspace_notifications_is_reported(line, names) -> None:
    reported = []
    connection = RedisConnection(1)
    connection._errors.on_unsupported = lambda name, _: reported.append(name)
    connection.receive(line + b"\r\n")
    assert reported == names
