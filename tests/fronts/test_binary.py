"""memcached's binary protocol, and what becomes of a value that is too large in any of the three."""

from __future__ import annotations

from random import Random

import pytest

from kvnode import config
from kvnode.auth.roles import MEMCACHED, Role
from kvnode.core.functions import Problem
from kvnode.fronts.common.asking import Run
from kvnode.fronts.memcached.binary import OPCODES
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.memcached.packets import Packets, ResponseStatus
from kvnode.protocol import causes
from tests.harness.fronts.logins import memcached_as, needed
from tests.harness.fronts.one_dict import OneDict
from tests.harness.fronts.packets import (
    HEADER,
    NAMES,
    Response,
    count,
    fuzz_packets,
    packet,
    responses,
    store,
)


def ask(node: OneDict, *packets: bytes) -> list[Response]:
    """What a new client gets that sends these to a node whose pairs have 100 bytes."""
    return responses(node.serve(MemcachedConnection(1, limit=100), b"".join(packets)))


def test_a_value_comes_back_with_its_flags_and_the_cas_that_its_write_told() -> None:
    node = OneDict()
    stored, found = ask(node, store("set", b"milk", b"1.5", 7), packet("getk", b"milk", opaque=9))

    assert found == Response("getk", 0, b"\0\0\0\7", b"milk", b"1.5", 9, stored.cas)
    assert node.serve(MemcachedConnection(2), b"get milk\r\n").startswith(b"VALUE milk 7 3")
    twice = ask(node, *[store("set", b"milk", b"2", cas=stored.cas)] * 2)
    assert [response.status for response in twice] == [ResponseStatus.OK, ResponseStatus.EXISTS]


def test_quiet_commands_tell_only_values_and_errors() -> None:
    writes = store("setq", b"a", b"1"), count("incrq", b"a", 4), store("addq", b"a", b"2")
    told = ask(OneDict(), *writes, packet("getq", b"b"), packet("getq", b"a"), packet("noop"))
    assert [(r.name, r.status) for r in told] == [
        ("addq", ResponseStatus.EXISTS),
        ("getq", 0),
        ("noop", 0),
    ]
    assert told[1].value == b"5"


@pytest.mark.parametrize(
    ("problem", "status"),
    [("CLUSTERDOWN no majority", 0x86), ("UNSURE it may have been carried out", 0x84)],
)
def test_an_error_of_the_node_is_told_also_for_a_quiet_command(problem: str, status: int) -> None:
    for request in (packet("getq", b"a"), store("setq", b"a", b"1"), count("incr", b"a", 1)):
        connection = MemcachedConnection(1)
        connection.receive(request)
        connection.answer(connection.take().questions[0][0], Problem(problem))
        (told,) = responses(connection.take().output)
        assert (told.status, told.value) == (status, problem.encode())


def test_a_key_of_mode_eventual_can_be_set() -> None:
    connection = MemcachedConnection(1)
    connection.receive(store("set", b"a", b"1"))
    connection.answer(connection.take().questions[0][0], Problem.of(causes.EVENTUAL_KEY()))
    assert connection.take().questions == [(1, Run(b"a", b"mc:set", (b"1", b"0", b"0", b"")))]


@pytest.mark.parametrize(
    ("data", "statuses"),
    [
        (packet("get"), [ResponseStatus.INVALID]),
        (packet("get", b"k" * 251), [ResponseStatus.INVALID]),
        (packet("set", b"k", b"v"), [ResponseStatus.INVALID]),
        (HEADER.pack(0x80, 0, 5, 0, 0, 0, 4, 0, 0), [ResponseStatus.UNKNOWN_COMMAND]),
        (packet("noop") + b"\x81" + bytes(23), [ResponseStatus.OK]),
        (packet("quit"), [ResponseStatus.OK]),
        (packet("quitq"), []),
    ],
)
def test_quit_and_what_is_no_command_end_the_connection(data: bytes, statuses: list[int]) -> None:
    connection = MemcachedConnection(1)
    connection.receive(data + store("set", b"behind", b"1"))
    due = connection.take()
    assert [response.status for response in responses(due.output)] == statuses
    assert (due.closes, due.questions) == (True, [])


def test_a_value_that_no_node_may_store_is_not_kept() -> None:
    packets = Packets()
    (announced,) = packets.feed(HEADER.pack(0x80, 1, 1, 8, 0, 0, 3_000_009, 0, 0) + bytes(9))
    assert len(announced.value) > config.PAIR_BYTES_CEILING
    for _ in range(3):
        assert packets.feed(bytes(1_000_000)) == []
        assert not packets._buffer
    assert [each.opaque for each in packets.feed(packet("noop", opaque=5))] == [5]


@pytest.mark.parametrize("size", [100, config.PAIR_BYTES_CEILING + 1])
@pytest.mark.parametrize(
    ("command", "deletes"),
    [
        (b"set k 0 0 %d", True),
        (b"ms k %d c", True),
        (b"replace k 0 0 %d", False),
        (b"append k 0 0 %d", False),
        (b"cas k 0 0 %d 1", False),
        (b"ms k %d C1", False),
        ("set", True),
        ("setq", True),
        ("replace", False),
    ],
)
def test_only_a_plain_set_that_is_too_large_deletes_the_old_value(command, deletes, size) -> None:
    """Its client may ignore the error, and must not read the value that it meant to replace."""
    node, value = OneDict(), bytes(size)
    assert ask(node, store("set", b"k", bytes(99)))[0].status == ResponseStatus.OK
    text = isinstance(command, bytes)
    data = command % size + b"\r\n" + value + b"\r\n" if text else store(command, b"k", value)

    told = node.serve(MemcachedConnection(1, limit=100), data)

    assert b"may have 100 bytes (max_pair_bytes; kvctl up --max-pair)" in told
    assert told.startswith(b"SERVER_ERROR object too large") or responses(told)[0].status == 3
    assert ask(node, packet("get", b"k"))[0].status == (
        ResponseStatus.NOT_FOUND if deletes else ResponseStatus.OK
    )


@pytest.mark.parametrize("role", [Role.READ, Role.WRITE, Role.ADMIN])
def test_a_command_needs_the_role_of_the_classic_one(role: Role) -> None:
    asked = [(NAMES[code], opcode, b"k" * bool(opcode.keyed)) for code, opcode in OPCODES.items()]
    for name, opcode, key in [*asked, ("stat", OPCODES[0x10], b" reset")]:
        connection = memcached_as(role)
        connection.receive(packet(name, key, extras=bytes(opcode.extras[0])))
        due = connection.take()
        refused = [told.status for told in responses(due.output)] == [ResponseStatus.DENIED]
        action = "stats|reset" if key == b" reset" else opcode.name
        assert refused == (needed((MEMCACHED, action)) > role), name
        assert not (refused and due.questions)


def test_damaged_packets_give_whole_responses_however_they_are_split() -> None:
    fuzz_packets(Random(1), 500)
