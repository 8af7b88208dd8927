"""Keys, passwords and certificates change under a running node. tests/hosts does it under load."""

from __future__ import annotations

import shutil
import socket
import ssl
import time
from contextlib import suppress
from pathlib import Path

import pytest
import zmq

from kvctl.client.errors import Conflict, Invalid
from kvctl.facts.thresholds import key_problems
from kvctl.local.keydir import KeyDirectory
from kvnode import config
from kvnode.auth.guard import Login
from kvnode.auth.identities import key_text
from kvnode.auth.keyfile import read_key
from kvnode.auth.roles import Role
from kvnode.auth.tls import HandshakeBudget, accept_tls, server_context
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver
from kvnode.shell.security import KeyFiles, Security
from tests.conftest import eventually
from tests.harness.fronts.certificates import certificate, dated, needs_openssl
from tests.harness.fronts.logins import new_guard
from tests.harness.kvctl.reports import N1, report

pytestmark = needs_openssl


@pytest.fixture
def keys(tmp_path):
    made = KeyDirectory(tmp_path / "keys")
    made.add("old", Role.NODE)
    made.add("shop", Role.WRITE, password=True)
    return made


def node_of(keys, tls=None):
    """A node that runs with a copy of the key `old`."""
    shutil.copy(keys.key_file("old"), own_file(keys))
    return Security(KeyFiles(own_file(keys), keys.list_file, *map(Path, tls or ())))


def own_file(keys):
    return keys.path.parent / "node.key"


def problems(node):
    """What `kvctl check` would say of the node."""
    return list(key_problems(report(N1, settings=node.in_force(), wall_ms=int(time.time() * 1e3))))


def test_a_node_takes_a_new_key_once_it_is_listed(keys):
    node = node_of(keys)
    new = keys.add("new", Role.NODE)
    shutil.copy(keys.key_file("new"), own_file(keys))
    keys.remove("old")
    node.reload(None)
    assert node.key.public == new.key and not problems(node)
    assert node.guard.identities.by_name.keys() == {"new", "shop"}


@pytest.mark.parametrize("fault", ["unlisted", "a client's", "another cluster's", "damaged"])
def test_a_key_that_cannot_be_taken_holds_up_no_revocation(keys, fault):
    node = node_of(keys)
    before = node.key
    source = KeyDirectory(keys.path.parent / "other") if fault == "another cluster's" else keys
    source.add("new", Role.READ if fault == "a client's" else Role.NODE)
    shutil.copy(source.key_file("new"), own_file(keys))
    if fault == "unlisted":
        keys.remove("new")
    if fault == "damaged":
        own_file(keys).write_text("{")
    keys.remove("shop")
    node.reload(None)
    ((locks_out, text),) = problems(node)
    assert node.key is before and "shop" not in node.guard.identities.by_name
    assert "the old key of this node stays in force" in text and not locks_out
    assert ("restart this node" in text) == (fault == "another cluster's")
    shutil.copy(keys.key_file("old"), own_file(keys))
    node.reload(None)
    assert not problems(node)


@pytest.mark.parametrize(
    ("days", "why"), [((-9, -1), "expired on"), ((1, 99), "is not valid before")]
)
def test_a_certificate_outside_its_dates_is_not_taken(keys, tmp_path, days, why):
    node = node_of(keys, tls := certificate(tmp_path, "doors"))
    before = node.in_force()
    dated(tmp_path, "doors", *days)
    node.reload(None)
    assert node.in_force()[:-1] == before and node.guard.counters["key_reloads_failed"] == 1
    ((locks_out, text),) = problems(node)
    assert f"{tls.cert} {why}" in text and not locks_out
    ((locks_out, text),) = problems(node_of(keys, tls))  # a start has no old one to keep
    assert f"the server certificate {why}" in text and locks_out


def test_an_expired_link_of_a_chain_counts_too(keys, tmp_path):
    node = node_of(keys, tls := certificate(tmp_path, "doors"))
    with open(tls.cert, "a") as chain:
        chain.write(Path(dated(tmp_path, "issuer", -9, -1).cert).read_text())
    node.reload(None)
    assert f"a certificate in {tls.cert} expired on" in problems(node)[0][1]


def test_certificates_of_doors_and_clients_are_warned_of_three_weeks_ahead(keys, tmp_path):
    assert not problems(node_of(keys, dated(tmp_path, "doors", -300, 22)))
    keys.add("cache", Role.READ, cert=Path(dated(tmp_path, "cache", -300, 5).cert))
    found = problems(node_of(keys, dated(tmp_path, "doors", -300, 20)))
    assert [(locks_out, text.partition(" on ")[0]) for locks_out, text in found] == [
        (False, "the server certificate expires"),
        (False, "the certificate of cache expires"),
    ]
    with pytest.raises(Invalid, match="expired on"):
        keys.add("late", Role.READ, cert=Path(dated(tmp_path, "late", -9, -1).cert))


def test_a_short_lived_certificate_is_warned_of_in_its_last_quarter(keys, tmp_path):
    keys.add("cache", Role.READ, cert=Path(dated(tmp_path, "cache", -1, 6).cert))
    assert not problems(node_of(keys, dated(tmp_path, "doors", -5, 2)))
    assert "certificate expires" in problems(node_of(keys, dated(tmp_path, "doors", -6, 1)))[0][1]


def test_changed_tls_files_are_read_without_a_signal_and_other_files_are_not(keys, tmp_path):
    node = node_of(keys, dated(tmp_path, "doors", -6, 1))
    keys.remove("shop")

    def problems_at(poll):
        node.on_turn(poll * config.CERTIFICATE_POLL_MS, None, print)
        return problems(node)

    dated(tmp_path, "doors", -9, -1)
    assert len(problems_at(1)) == 1
    assert "the last reload failed" in problems_at(2)[1][1]
    assert problems_at(3) and node.guard.counters["key_reloads_failed"] == 1
    dated(tmp_path, "doors", -1, 6)
    assert problems_at(4) and not problems_at(5)
    assert "shop" in node.guard.identities.by_name


def test_the_old_password_counts_until_it_is_dropped_also_on_open_connections(keys):
    node = node_of(keys)

    def logged_in(word):
        login = Login(node.guard, "redis", "10.0.0.9")
        return login if login.by_password(b"shop", word) else None

    keys.list_file.write_text(keys.list_file.read_text().rstrip() + "  # the web shop\n")
    old = keys.password_file("shop").read_bytes().strip()
    first = logged_in(old)
    keys.add_password("shop")
    new = keys.password_file("shop").read_bytes().strip()
    node.reload(None)
    second = logged_in(new)
    assert old != new and logged_in(old) and not first.review() and not logged_in(b"")
    with pytest.raises(Conflict, match="an old and a new password already"):
        keys.add_password("shop")
    keys.drop_old_password("shop")
    node.reload(None)
    assert (first.review(), second.review(), logged_in(old)) == (True, False, None)
    assert keys.list_file.read_text().endswith(" # the web shop\n")


def test_the_clusters_key_changes_in_three_steps_which_can_be_repeated(keys):
    def state():
        node, client = read_key(keys.key_file("old")), read_key(keys.key_file("shop"))
        assert node.trusted == client.trusted and client.cluster_secret is None
        return node.trusted

    (old,), listed = state(), keys.list_file.read_bytes()
    with pytest.raises(Conflict, match="is trust, not switch"):
        keys.rekey("switch")
    keys.rekey("trust")
    new = state()[1]
    for step, trusted, wrong in (
        ("trust", (old, new), "finish"),
        ("switch", (new, old), "trust"),
        ("finish", (new,), "switch"),
    ):
        for _ in range(2):
            assert keys.rekey(step) == {"old": True, "shop": True} and state() == trusted
        with pytest.raises(Conflict, match="the next step"):
            keys.rekey(wrong)
    assert old != new and keys.list_file.read_bytes() == listed
    assert {file.stat().st_mode & 0o777 for file in keys.path.glob("*.*")} == {0o600}
    assert not any(key_text(old) in file.read_text() for file in keys.path.iterdir())


def test_a_dialer_finds_the_key_of_its_node_and_leaves_one_that_is_trusted_no_more(keys):
    stolen = read_key(keys.key_file("old")).cluster_secret
    keys.rekey("trust")
    keys.rekey("switch")
    with zmq.Context() as context, context.socket(zmq.ROUTER) as node, new_dealer(context) as ours:
        node.curve_server, node.curve_secretkey = True, stolen
        address = f"127.0.0.1:{node.bind_to_random_port('tcp://127.0.0.1')}"
        dialer = Dialer(ours, Resolver(address), 0, read_key(keys.key_file("shop")))
        failures = ours.get_monitor_socket(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
        assert failures.poll(30_000) and not ours.poll(0, zmq.POLLOUT)
        dialer.failing(config.OTHER_KEY_S)
        assert ours.poll(30_000, zmq.POLLOUT)
        keys.rekey("finish")
        dialer.rekey(read_key(keys.key_file("shop")), 9)
        assert eventually(lambda: not ours.poll(0, zmq.POLLOUT))
        ours.disable_monitor()
        failures.close(0)


class Pair:
    """A TLS client in memory, and the door's end of its connection."""

    def __init__(self, context, guard, budget):
        self.raw, theirs = socket.socketpair()
        theirs.setblocking(False)
        self.raw.setblocking(False)
        self.door = accept_tls(context, theirs, Login(guard, "redis", "10.0.0.9"), budget)
        strict = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        strict.check_hostname, strict.verify_mode = False, ssl.CERT_NONE
        self.heard, self.said = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.client = strict.wrap_bio(self.heard, self.said)

    def step(self):
        """One step of the client, and one of the door. Whether the door has answered."""
        with suppress(BlockingIOError):
            self.heard.write(self.raw.recv(65_536))
        with suppress(ssl.SSLWantReadError):
            self.client.do_handshake()
        self.raw.sendall(self.said.read())
        with suppress(BlockingIOError):
            self.door.recv(65_536)
        with suppress(BlockingIOError):
            return bool(self.raw.recv(1, socket.MSG_PEEK))
        return False


@pytest.fixture
def context(tmp_path):
    return server_context(*map(Path, certificate(tmp_path, "doors")))


def test_handshakes_beyond_the_time_of_a_turn_wait_for_the_next(context, monkeypatch):
    monkeypatch.setattr(config, "HANDSHAKES_MS", 1e-6)
    budget = HandshakeBudget()
    waiting = [Pair(context, new_guard(), budget) for _ in range(5)]
    for left in (4, 3, 2, 1, 0):
        waiting = [pair for pair in waiting if not pair.step()]
        assert len(waiting) == left
        budget.renew()


def test_a_door_ends_tls_with_close_notify(context, monkeypatch):
    monkeypatch.setattr(config, "HANDSHAKES_MS", 1e6)
    pair = Pair(context, new_guard(), HandshakeBudget())
    pair.step(), pair.step()
    pair.door.send(b"+OK\r\n")
    pair.door.close()
    pair.heard.write(pair.raw.recv(65_536))
    pair.heard.write_eof()
    assert (pair.client.read(), pair.client.read()) == (b"+OK\r\n", b"")


@pytest.mark.parametrize(("sent", "refusals"), [(b"", 0), (b"\x16\x03", 1)])
def test_a_connection_that_sends_nothing_is_no_refused_login(context, sent, refusals):
    guard = new_guard()
    pair = Pair(context, guard, HandshakeBudget())
    pair.raw.sendall(sent)
    pair.raw.close()
    with pytest.raises(OSError):
        pair.door.recv(65_536)
    assert guard.counters.total() == refusals
