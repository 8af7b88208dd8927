"""The memcached door beside memcached."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from random import Random

import pytest

from tests.conftest import eventually
from tests.harness.fronts.memcached_server import memcached_server, needs_memcached
from tests.harness.fronts.packets import NAMES, packet, random_packet, responses
from tests.peers.conftest import SEEDS
from tests.peers.declared import STALLS_MAX, Difference, differences, is_declared, missed_deadline
from tests.suites.servers import HOST, Nodes

pytestmark = needs_memcached
TABLE = differences("docs/memcached.md")
COMMANDS = 600
LONG = "k" * 250
POOLS = {
    "key": ["a", "a", "a", "b", "b", LONG],
    "flags": ["0", "5", "4294967295"],
    "time": ["0", "0", "10000", "2592000", "2592001", "2100000000", "-1"],
    "delta": ["0", "1", "9", "100", "18446744073709551615", "18446744073709551616", "-1", "x"],
    "cas": ["CAS", "CAS", "999999999"],
}
VALUES = ["", "0", "7", "100", "-1", "x", "a b\r\nc", "18446744073709551615", " 5", "5 "]
GRAMMAR = {
    "text": """
        (set|set|add|replace|append|prepend) <key> <flags> <time> <size> [noreply]
        (set|set|add) <key> <flags> <time> <size>
        cas <key> <flags> <time> <size> <cas> [noreply]
        (get|gets) <key> [<key>] [<key>]
        (gat|gats) <time> <key>
        (incr|decr) <key> <delta>
        (incr|decr) <key> 3 [noreply]
        touch <key> (<time>|<time>|x)
        delete <key> [0|noreply|5]
        (get|delete|touch|incr|set|gat|verbosity|bogus) [<key>]
    """,
    "meta": """
        mg <key> [v] [f] [s] [k] [t] [c] [q] [Oabc] [u]
        mg <key> [v] [t|R20000] [T0|T10000|T2100000000] [N10000]
        mg <key> [N10000] (T<time>|T10000 t|R20000 t)
        ms <key> <size> [T<time>] [F<flags>] [k] [q] [Ox] [c]
        ms <key> <size> (MS|ME|MR|MA|MP|MX) [T10000] [c] [k] [s]
        ms <key> <size> C<cas> [MS|MR|MA] [c]
        md <key> [q] [k] [C<cas>] [I|I T10000]
        ma <key> [v] [t] [c] [D<delta>] [N10000|N10000 J<delta>] [MD|MI|M+|M-|MX] [C<cas>] [k]
        (mg|md|ma) <key> (v v|Tx|!|b)
        mn
    """,
}
"""`[a|b]` is one of its choices or nothing, and `(a|b)` one of them. CAS is the key's present cas."""


class Server:
    """A connection whose replies are text, with 1 for each cas and with times rounded."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection

    def _until(self, data: bytes, is_whole: Callable[[bytes], bool]) -> bytes:
        self._socket.sendall(data)
        received = b""
        while not is_whole(received):
            received += (more := self._socket.recv(1 << 16))
            assert more, f"the server has hung up after {data!r}"
        return received

    def _lines(self, text: str) -> str:
        end = b"EN kend\r\n"
        told = self._until(f"{text}\r\nmg end k\r\n".encode(), lambda got: got.endswith(end))
        return told.removesuffix(end).decode().removesuffix("\r\n").replace("\r\n", " / ")

    def lines(self, text: str, key: str) -> str:
        """The reply to a command of the text protocol."""
        if "CAS" in text:
            found = re.match(r"VALUE \S+ \d+ \d+ (\d+)", self._lines(f"gets {key}"))
            text = text.replace("CAS", found[1] if found else "999999999")
        told = re.sub(r"(VALUE \S+ \d+ \d+ | c)[1-9]\d*", r"\g<1>1", self._lines(text))
        return re.sub(r" t(\d+)", lambda found: f" t{_rounded(int(found[1]))}", told)

    def flush(self) -> None:
        """Delete all keys."""
        assert eventually(lambda: self._lines("flush_all") == "OK", 60)

    def packets(self, data: bytes) -> list:
        """The responses to a command of the binary protocol."""
        end = packet("noop", opaque=1)
        return responses(self._until(data + end, lambda got: got.endswith(b"\x81" + end[1:])))[:-1]


def _rounded(seconds: int) -> int | str:
    """Seconds left, so that a slow test changes nothing."""
    return "far" if seconds > 10_000_000 else round(seconds, -3)


def random_lines(draw: Random, protocol: str) -> Callable[[Server], tuple[str, str]]:
    """What sends a command to a server, and returns its name with the reply and what its key holds."""

    def choose(found: re.Match[str]) -> str:
        left_out = found[0].startswith("[") and draw.random() < 0.6
        return "" if left_out else draw.choice(found[0][1:-1].split("|"))

    line = re.sub(r"\[.*?\]|\(.*?\)", choose, draw.choice(GRAMMAR[protocol].strip().splitlines()))
    value, key, sized = draw.choice(VALUES), draw.choice(POOLS["key"]), "<size>" in line
    line = line.replace("<size>", str(len(value))).replace("<key>", key, 1)
    text = " ".join(re.sub("<(.*?)>", lambda found: draw.choice(POOLS[found[1]]), line).split())
    text += f"\r\n{value}" * sized
    return lambda server: (text, f"{server.lines(text, key)} / {server.lines(f'get {key}', key)}")


def random_binary(draw: Random, _: str) -> Callable[[Server], tuple[str, str]]:
    """The same for the binary protocol."""
    data, cas = random_packet(draw), draw.choice(("none", "none", "none", "right", "wrong"))
    key = data[24 + data[4] :][: int.from_bytes(data[2:4])] or b"a"

    def ask(server: Server) -> tuple[str, str]:
        number = server.packets(packet("get", key))[0].cas if cas == "right" else 0
        number = 999_999_999 if cas == "wrong" else number
        told = server.packets(data[:16] + number.to_bytes(8) + data[24:] + packet("get", key))
        if len(told) == 2 and told[0].cas:
            assert told[1].cas in (0, told[0].cas), f"{data!r} tells another cas than a get"
        shown = [
            f"{r.name} {r.status} {r.extras.hex()} {r.key!r} {r.opaque} "
            + f"c{r.cas and 1} VALUE " * (r.status == 0 or r.cas != 0)
            + f"{r.value.decode('latin-1')} / END"
            for r in told
        ]
        return f"{NAMES[data[1]]} with the {cas} cas: {data!r}", " / ".join(shown)

    return ask


@pytest.fixture
def connect(nodes: Nodes, tmp_path) -> Iterator[Callable[[], list[Server]]]:
    """Opens a connection to the door, and one to memcached. Both have no keys then."""
    with ExitStack() as stack:
        real = stack.enter_context(memcached_server(tmp_path))

        def both() -> list[Server]:
            ours = socket.create_connection((HOST, nodes.ports("memcached")[0]), 60)
            theirs = socket.socket(socket.AF_UNIX)
            theirs.settimeout(60)
            theirs.connect(real.path)
            return [Server(stack.enter_context(each)) for each in (ours, theirs)]

        both()[0].flush()
        yield both


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("protocol", ["text", "meta", "binary"])
def test_random_commands_have_the_replies_of_memcached(connect, protocol: str, seed: int) -> None:
    """And leave the same values."""
    draw, both, wrong, compared = Random(f"{seed} {protocol}"), connect(), [], 0
    flushers, sent, late = connect(), [], []
    for _ in range(COMMANDS):
        ask = (random_binary if protocol == "binary" else random_lines)(draw, protocol)
        (command, ours), (_, theirs) = map(ask, both)
        sent.append(command)
        if ours == theirs:
            compared += 1
            continue
        if missed_deadline(ours):
            late.append(ours)
        elif not is_declared(TABLE, command.split()[0], ours, theirs):
            wrong.append(f"{command!r}\n  here: {ours}\n  memcached: {theirs}\n  after {sent[:-1]}")
        sent.clear()
        for server in flushers:
            server.flush()
    print(f"{protocol}, seed {seed}: {compared} equal replies")
    assert len(late) <= STALLS_MAX, late
    assert not wrong, "\n".join(wrong).replace(LONG, "LONG")
    assert compared > COMMANDS * 0.9, "the table hides too much"


@pytest.mark.parametrize("row", TABLE, ids=lambda row: row.example[-1])
def test_each_declared_difference_is_true(connect, row: Difference) -> None:
    """In an example, ` / ` ends a line, and CAS is the cas that the key `k` has before the line."""
    ours, theirs = (
        [server.lines(line.replace(" / ", "\r\n"), "k") for line in row.example][-1]
        for server in connect()
    )
    assert row.fits(ours, theirs), (ours, theirs)
