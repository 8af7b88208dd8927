"""`put` and `delete` without options: their short path, and what a delete says of its key."""

import subprocess
import sys

import msgspec
import pytest

from kvctl.cli.dispatch import is_plain
from kvctl.cli.keys.write import pattern_advice
from kvctl.client.items import Written
from kvctl.render.keys import written_view
from kvnode.protocol import messages


@pytest.mark.parametrize(
    ("key", "command"),
    [
        (b"cart:*", "kvctl delete --prefix cart: --dry-run"),
        (b"*", "kvctl scan --match '*'"),
        (b"*:1", "kvctl scan --match '*:1'"),
        (b"a*b*", "kvctl scan --match 'a*b*'"),
        (b"a?:*", "kvctl scan --match 'a?:*'"),
        (b"cart:[12]", "kvctl scan --match 'cart:[12]'"),
        (b"cart:1", ""),
    ],
)
def test_only_a_final_star_after_a_text_suggests_a_prefix(key, command):
    assert pattern_advice(key).partition(": ")[2] == command


def test_a_reply_without_the_field_leaves_open_what_a_delete_found():
    short = msgspec.msgpack.encode([22, 1, 1, 2, 2, 7, 9, {}, None, b"", False, b""])
    reply = msgspec.msgpack.decode(short, type=messages.Written)
    view = written_view("delete", Written(b"k", 2, 2, {}, found=reply.found), best_effort=False)
    assert view.data["found"] is None and "not known" in view.brief


def test_only_lines_without_options_take_the_short_path():
    assert all(is_plain(line.split()) for line in ("get a b", "put a b", "delete a", "delete a b"))
    others = ("put a", "put a -", "put a b c", "put a -5", "delete", "delete --prefix a", "incr a")
    assert not any(is_plain(line.split()) for line in others)


def test_the_short_path_loads_no_parser():
    program = (
        "import sys, kvctl.cli.dispatch, kvctl.cli.keys.write; sys.exit('typer' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
