"""The list of identities and key files: what is taken, and how the rest is refused."""

from __future__ import annotations

import os
from pathlib import Path
from random import Random

import msgspec
import pytest

from kvctl.local.keydir import KeyDirectory
from kvnode import config
from kvnode.auth.identities import AuthProblem, parse_identities
from kvnode.auth.keyfile import CurveKey, new_secret, public_of, read_identities, read_key
from kvnode.auth.roles import Role
from tests.harness.fronts.logins import PASSWORD, PEOPLE, USERS, fuzz_identities

KEY = f"key={USERS[Role.READ]}"


def test_a_list_has_names_roles_credentials_and_comments() -> None:
    text = f"# the team\r\n\n  {PEOPLE[Role.WRITE].line}  # since May\r\nann\tread {KEY}"
    listed = parse_identities(text.encode())
    assert listed.by_key[USERS[Role.READ]].name == "ann"
    assert listed.with_password(b"write-user", PASSWORD) == PEOPLE[Role.WRITE]
    assert listed.with_password(b"write-user", b"") is None
    assert listed.with_password(b"ann", b"") is None


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("bob read", "expected NAME ROLE"),
        (f"b/ob read {KEY}", "a name has"),
        (f"bob root {KEY}", "one of read, write, admin, node"),
        (f"bob read {KEY[:-8]}", "key= must be 32 bytes"),
        ("bob read password=hunter2", "password= must be a SHA-256"),
        ("bob read hunter2", "expected key="),
        ("bob read cert=é", "cert= must be base64"),
        (f"bob node password={'0' * 64}", "a key and nothing else"),
        ("bob read cert=YXBw channels=socket.io#/chat#", "a # is inside a word"),
        ("bob read cert=YXBw tables=a#b", "a # is inside a word"),
        ("bob read cert=YXBw#hunter2 db=1", "a # is inside a word"),
        ("bob\xa0read cert=YXBw", "no-break space"),
        ("bob#2 read cert=YXBw", "a # is inside a word"),
        (f"bob admin {KEY}", "this key is already in line 1"),
        (f"ann read password={'0' * 64}", "this name is already in line 1"),
    ],
)
def test_a_wrong_line_is_named_and_not_repeated(line: str, why: str) -> None:
    with pytest.raises(AuthProblem, match=f"^line 2: .*{why}") as raised:
        parse_identities(f"ann read {KEY}\n{line}\n".encode())
    assert "hunter2" not in str(raised.value)


def test_a_comment_may_touch_a_credential() -> None:
    assert parse_identities(f"ann read {KEY}# since May".encode()).by_key[USERS[Role.READ]]


@pytest.mark.parametrize("end", [b"\n", b"\r\n", b"\r"])
def test_a_list_is_read_and_edited_with_any_line_ends(tmp_path: Path, end: bytes) -> None:
    keys = KeyDirectory(tmp_path / "keys")
    for name in "ann", "bob", "eve":
        keys.add(name, Role.READ)
    keys.list_file.write_bytes(keys.list_file.read_bytes().replace(b"\n", end))
    keys.add_password("ann")
    keys.remove("bob")
    keys.add("joe", Role.READ)
    listed = read_identities(keys.list_file).by_name
    assert list(listed) == ["ann", "eve", "joe"] and listed["ann"].password


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_list_that_an_editor_saved_with_a_bom_is_refused_for_that(encoding: str) -> None:
    with pytest.raises(AuthProblem, match="byte order mark"):
        parse_identities(f"ann read {KEY}".encode(encoding))


@pytest.mark.parametrize("seed", range(3))
def test_a_damaged_list_is_refused_or_means_what_it_says(seed: int) -> None:
    fuzz_identities(Random(seed), 500)


def key_file(path: Path, mode: int = 0o600) -> CurveKey:
    key = CurveKey(name="ann", secret=new_secret(), cluster=public_of(new_secret()))
    path.write_bytes(msgspec.json.encode(key))
    path.chmod(mode)
    return key


def test_a_key_file_of_format_1_opens_and_shows_no_secret(tmp_path: Path) -> None:
    path = tmp_path / "ann.key"
    path.touch(0o600)
    # The key pair of Alice in RFC 7748, section 6.1.
    path.write_text(
        '{"format": 1, "name": "ann", "secret": "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=", '
        f'"cluster": "{USERS[Role.NODE]}"}}'
    )
    key = read_key(path)
    assert key.public.hex().startswith("8520f0098930a754748b7ddcb43ef75a")
    assert repr(key) == "CurveKey('ann')"


@pytest.mark.parametrize("mode", [0o644, 0o604, 0o620])
def test_a_key_file_that_others_can_reach_is_refused(tmp_path: Path, mode: int) -> None:
    key_file(tmp_path / "k", mode)
    with pytest.raises(AuthProblem, match=f"mode {mode:04o} gives other users access: chmod 600"):
        read_key(tmp_path / "k")


def test_every_cut_of_a_key_file_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "k"
    key_file(path)
    whole = path.read_bytes()
    for content in [*(whole[:end] for end in range(len(whole))), b"[" * 100_000, b'{"\xff":1}']:
        path.write_bytes(content)
        with pytest.raises(AuthProblem, match="is not a key file"):
            read_key(path)


def test_a_list_that_others_can_write_or_that_is_no_small_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "open").touch()
    (tmp_path / "open").chmod(0o666)
    (tmp_path / "large").write_bytes(b"\n" * (config.AUTH_FILE_BYTES_MAX + 1))
    os.mkfifo(tmp_path / "pipe")
    whys = {
        "open": "others can add",
        "large": "larger",
        "pipe": "not a regular",
        "no": "cannot read",
    }
    for name, why in whys.items():
        with pytest.raises(AuthProblem, match=why):
            read_identities(tmp_path / name)
