"""`kvctl watch` runs a command for each change."""

from __future__ import annotations

import subprocess
import sys

SHOW = "sh", "-c", 'echo "$KVCTL_WATCH_CHANGE|$KVCTL_WATCH_KEY|$(cat)"'


def test_each_change_reaches_the_command_as_data(three) -> None:
    key, value = "conf:$(echo a); *", "`echo b` 'c'"
    three("put", "conf:0", "old")
    words = [sys.executable, "-m", "kvctl", "watch", "--prefix", "conf:", "--", *SHOW]
    with subprocess.Popen(words, env=three.env, stdout=subprocess.PIPE, text=True) as watch:
        try:
            assert watch.stdout.readline() == "is|conf:0|old\n"
            three("put", key, value)
            assert watch.stdout.readline() == f"put|{key}|{value}\n"
            three("delete", key)
            assert watch.stdout.readline() == f"deleted|{key}|\n"
        finally:
            watch.terminate()
    assert watch.returncode == 143


def test_the_value_is_exact_and_an_absent_key_runs_nothing(three) -> None:
    three("put", "bytes", "--file", "-", stdin=b"\0\xff\n")

    assert three("watch", "bytes", "--for", "1ms", "--", "cat")[:2] == (0, b"\0\xff\n")
    assert three("watch", "absent", "--for", "1ms", "--", "echo")[:2] == (0, b"")


def test_siblings_and_failures_are_reported_and_the_rest_runs(three) -> None:
    for key, value in ("k:1", "a"), ("k:1", "b"), ("k:2", "bad"), ("k:3", "good"):
        three("put", key, value, "--siblings")

    ran = three("watch", "--prefix", "k:", "--for", "1ms", "--", "grep", "-v", "bad")

    assert (ran.code, ran.out) == (1, b"good\n")
    assert [line[:4] for line in ran.errors.splitlines()[:2]] == ["k:1:", "k:2:"]


def test_a_second_key_is_never_taken_for_a_command(three) -> None:
    for words in ("a echo", "echo --prefix a", "echo --prefix a -- true", "a echo -- b"):
        assert three("watch", "--for", "1ms", *words.split())[:2] == (2, b"")
