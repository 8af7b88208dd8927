"""One person at a terminal: what was typed last stands, whichever node took it."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvctl.client.typist import Typist

WALL = 1_790_000_000_000


def test_each_command_goes_on_where_the_last_left_off(tmp_path: Path) -> None:
    """Also where the clock was set back between them."""
    names = [
        Typist(tmp_path / "home" / "author").name(b"k", wall)
        for wall in (WALL, WALL, WALL - 60_000)
    ]
    assert len({name.author for name in names}) == 1
    assert names == sorted(set(names))


def test_commands_at_once_name_each_write_otherwise(tmp_path: Path) -> None:
    """A loop in the shell with & behind each put."""
    with ThreadPoolExecutor(8) as pool:
        names = list(pool.map(lambda _: Typist(tmp_path / "author").name(b"k", WALL), range(200)))
    assert len(set(names)) == 200
    assert len({name.author for name in names}) == 1


def test_a_write_with_a_context_stands_for_nothing_else_that_was_typed(tmp_path: Path) -> None:
    """What the context does not cover stays beside it."""
    first = Typist(tmp_path / "author").name(b"k", WALL)
    assert (
        Typist(tmp_path / "author").name(b"k", WALL, {first.author: first.number}).author
        != first.author
    )


def test_a_copy_of_the_record_is_another_author(tmp_path: Path) -> None:
    """Hosts that are made from one image do not replace each other's writes unseen."""
    first = Typist(tmp_path / "author").name(b"k", WALL)
    (tmp_path / "copy").write_bytes((tmp_path / "author").read_bytes())
    assert Typist(tmp_path / "copy").name(b"k", WALL).author != first.author


@pytest.mark.parametrize("kept", [b"", b"garbage", b"12 34", b"ffffffffffffffff", b"\xff" * 99])
def test_a_damaged_record_begins_another_author(tmp_path: Path, kept: bytes) -> None:
    """And the next command goes on from there."""
    (tmp_path / "author").write_bytes(kept)
    first, second = (Typist(tmp_path / "author").name(b"k", WALL) for _ in range(2))
    assert first.author == second.author
    assert first.number < second.number


def test_without_a_place_to_keep_anything_a_write_still_has_a_name(tmp_path: Path) -> None:
    """A home that is a file, or not there for us."""
    (tmp_path / "file").write_bytes(b"")
    assert Typist(tmp_path / "file" / "author").name(b"k", WALL).number
