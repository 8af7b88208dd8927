"""On a terminal, `--explain` draws a request, also one that fails. A pipe gets no diagram."""

from __future__ import annotations

from kvctl.scenarios.sandbox import Sandbox


def test_a_terminal_gets_the_diagram_and_a_pipe_the_answers(three):
    terminal = Sandbox(three.home)
    put = terminal.kvctl("put", "drawn", "v", "-w", "all", "--explain")
    assert put.exit == 0 and "W=3 reached" in put.err
    got = terminal.kvctl("get", "drawn", "--explain")
    assert got.out == "v\n" and "R=2 reached" in got.err
    refused = terminal.kvctl("put", "drawn", "w", "--if-absent", "--explain")
    assert refused.exit == 7 and "reply: ERROR Conflict" in refused.err
    assert terminal.kvctl("get", "drawn", "--explain", "-o", "json").err == ""
    piped = three("get", "drawn", "--explain")
    assert b"coordinator" in piped.err and piped.err.isascii()
