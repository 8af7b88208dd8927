"""How unreachable ports, times, sizes and nodes are shown to people."""

import io
import socket
import time
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl import output
from kvctl.cli.line.words import Usage, byte_count, moment_ms, seconds
from kvctl.facts.diagnosis.wording import clock
from kvctl.facts.durations import span, took
from kvctl.operate.ports import port_notes
from kvnode.protocol.reports import DoorView
from kvnode.protocol.ring import Member


def test_a_client_port_that_accepts_no_connection_is_a_note():
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        door = DoorView("redis", f"0.0.0.0:{port.getsockname()[1]}", 0, 0, 0)
        ring = SimpleNamespace(members=[Member("n1", "127.0.0.1:1", "")])
        cluster = SimpleNamespace(ring=ring, reports=[SimpleNamespace(doors=[door])])
        (note,) = port_notes(cluster)
        assert note.state == "NOTE" and "redis port of n1" in note.detail
        assert f"advertises {door.address}" in note.detail
        port.listen()
        assert port_notes(cluster) == []


@given(st.integers(0, 10**11))
def test_printed_times_and_sizes_can_be_typed_back(number):
    for text in span(number), took(number), f"{number:,} ms":
        assert seconds(text) == pytest.approx(number / 1000, rel=0.05, abs=1)
    assert byte_count(output.size(number)) == pytest.approx(number, rel=0.05)
    assert byte_count(f"{number:,} bytes") == number
    now_ms = int(time.time()) * 1000
    then_ms = now_ms - number // 1000 * 1000
    assert moment_ms(f"{clock(then_ms, now_ms)} UTC") == moment_ms(output.utc(then_ms)) == then_ms


@given(st.text("0129smhd.,: ZB-", max_size=12))
def test_any_other_word_is_a_usage_error(text):
    for read in seconds, byte_count, moment_ms:
        try:
            assert isinstance(read(text), int | float)
        except Usage as error:
            assert text.strip() in error.message


@pytest.mark.parametrize("text", ["1m30", "30s1m", "1s1s", "1,5s", "0,500s", "s", ""])
def test_no_unit_is_guessed(text):
    with pytest.raises(Usage):
        seconds(text)


@pytest.mark.parametrize(("form", "order"), [("table", "n1 n2 n10"), ("tsv", "n1 n10 n2")])
def test_nodes_are_sorted_for_people_only(form, order):
    view = output.View("x", {}, output.Table(("NODE",), (("n1",), ("n10",), ("n2",))))
    output.write(view, form, stream := io.StringIO(), header=False)
    assert stream.getvalue().split() == order.split()
