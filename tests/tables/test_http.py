"""The HTTP of the door, and its signatures as botocore makes them. No test here has a socket."""

from __future__ import annotations

import time
from collections import Counter
from random import Random
from zlib import crc32

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from kvnode.auth.guard import Guard, Login
from kvnode.auth.identities import Identities, Principal, access_secret
from kvnode.auth.roles import Role
from kvnode.fronts.dynamodb.connection import TARGETS, HttpConnection, HttpDoor
from kvnode.fronts.protocols import COMMAND_ROLES
from tests.tables import fuzz

HEAD = b"POST / HTTP/1.1\r\nX-Amz-Target: DynamoDB_20120810.PutItem\r\n"
PUT = HEAD + b"Content-Length: 2\r\n\r\n{}"
CHUNKS = b"Transfer-Encoding: chunked\r\n\r\n2;name=value\r\n{}\r\n0\r\n"
CLUSTER, NEW, OLD = b"c" * 32, b"n" * 32, b"o" * 32


def told(data, connection=None, later_s=0):
    connection = connection or HttpConnection(1, HttpDoor(b"n1"))
    connection.receive(data)
    return connection.errand(int(time.time() + later_s) * 1_000, paused=False)


def test_pipelined_requests_are_carried_out_one_after_the_other():
    connection = HttpConnection(1, HttpDoor(b"n1"))
    chunked = (
        HEAD
        + b"Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n[\r\n1\r\n]\r\n0\r\n\r\n"
    )
    assert [request.body for request in told(PUT + chunked, connection).messages] == [b"{}"]
    connection.respond(200, b"first")
    second = told(b"", connection)
    assert [request.body for request in second.messages] == [b"[]"] and not second.closes
    assert b"x-amz-crc32: %d\r\n" % crc32(b"first") in second.output
    connection.respond(200, b"second")
    assert told(b"", connection).closes


@pytest.mark.parametrize(
    ("data", "status", "cause"),
    [
        (PUT.replace(b"X-", b"Origin: null\r\nX-"), 400, b"web pages"),
        (PUT.replace(b"X-Amz-Target", b"Content-Type"), 400, b"X-Amz-Target"),
        (PUT.replace(b"POST", b"OPTIONS"), 400, b"a POST"),
        (PUT.replace(b"POST", b"GET"), 400, b"a POST"),
        (PUT.replace(b"PutItem", b"ExecuteStatement"), 400, b"ExecuteStatement (PartiQL)"),
        (
            PUT.replace(b"_20120810.PutItem", b"Streams_20120810.GetRecords"),
            400,
            b"GetRecords (Streams)",
        ),
        (HEAD + b"Content-Length: 16777217\r\n\r\n", 413, b"16777216 bytes"),
        (HEAD + b"A: " + b"a" * 20_000, 431, b"16384 bytes"),
        (HEAD + b"A: " + b"a" * 20_000 + b"\r\n\r\n", 431, b"16384 bytes"),
        (b"*1\r\n$4\r\nPING\r\n", 400, b"no HTTP"),
        (HEAD + b"Host: a\r\nHost: b\r\n\r\n", 400, b"one Host"),
        (HEAD + b"Transfer-Encoding: gzip, chunked\r\n\r\n", 400, b"other than chunked"),
        (HEAD + b"Content-Length: 2\r\n" + CHUNKS + b"\r\n", 400, b"no HTTP"),
        (HEAD + b"Content-Length: 2\r\nContent-Length: 3\r\n\r\n{}", 400, b"no HTTP"),
        (HEAD + b"A : b\r\n\r\n", 400, b"no HTTP"),
    ],
    ids=range(15),
)
def test_what_the_head_rules_out_never_reaches_the_node(data, status, cause):
    errand = told(data)
    assert not errand.messages and b"access-control" not in errand.output.lower()
    assert errand.output.startswith(b"HTTP/1.1 %d" % status) and cause in errand.output


def test_a_body_without_memory_is_throttled_and_the_next_request_passes():
    connection = HttpConnection(1, HttpDoor(b"n1"))
    told(HEAD + b"Content-Length: 60000\r\n\r\n" + bytes(50_000), connection)
    assert connection.unfinished_bytes == 50_000
    connection.discard_unfinished()
    assert b"ThrottlingException" in told(bytes(10_000), connection).output
    assert connection.unfinished_bytes == 0
    assert told(PUT, connection).messages


def test_any_bytes_get_a_response_or_wait_for_more():
    for seed in range(1_000):
        fuzz.mutated_http(Random(seed))


def keyed(role=Role.ADMIN):
    connection = HttpConnection(1, HttpDoor(b"n1", CLUSTER))
    listed = (
        Principal("app", role, password=NEW, old_password=OLD),
        Principal("n1", Role.NODE, b"k"),
    )
    connection.login = Login(
        Guard(Identities(listed), Counter(), COMMAND_ROLES), "dynamodb", "127.0.0.1"
    )
    return connection


def signed(operation="PutItem", name="app", password=NEW, cluster=CLUSTER, path="/", more=()):
    headers = {"Host": "127.0.0.1:1", "X-Amz-Target": f"DynamoDB_20120810.{operation}", "A": "b  c"}
    request = AWSRequest("POST", f"http://127.0.0.1:1{path}", headers, b"{}")
    for header in more:
        request.headers.add_header(*header)
    secret = access_secret(cluster, name.encode(), password)
    SigV4Auth(Credentials(name, secret), "dynamodb", "anywhere").add_auth(request)
    head = "".join(f"{name}: {value}\r\n" for name, value in request.headers.items())
    return f"POST {path} HTTP/1.1\r\n{head}Content-Length: 2\r\n\r\n{{}}".encode()


def test_each_role_may_do_just_its_operations():
    read, write, admin = (
        {name for name in TARGETS.values() if told(signed(name), keyed(role)).messages}
        for role in (Role.READ, Role.WRITE, Role.ADMIN)
    )
    assert admin == fuzz.requests().keys()
    assert read == {
        n for n in admin if any(w in n for w in ("Get", "Query", "Scan", "Describe", "List"))
    }
    assert write == read | {name for name in admin if "Item" in name}


def test_each_request_needs_its_own_right_signature():
    connection = keyed()
    assert told(signed(password=OLD), connection).messages
    connection.respond(200, b"")
    for data, later_s, cause in (
        (PUT, 0, b"MissingAuthenticationToken"),
        (signed().replace(b";x-amz-target", b""), 0, b"IncompleteSignature"),
        (signed().replace(b"{}", b"[]"), 0, b"does not match"),
        (signed().replace(b"PutItem", b"DeleteTable"), 0, b"does not match"),
        (signed(password=b""), 0, b"does not match"),
        (signed(name="n1", password=b""), 0, b"UnrecognizedClient"),
        (signed(name="nobody", password=b""), 0, b"UnrecognizedClient"),
        (signed(cluster=b""), 0, b"does not match"),
        (signed(), 1_000, b"expired"),
        (signed(), -1_100, b"expired"),
    ):
        errand = told(data, connection, later_s)
        assert not errand.messages and cause in errand.output


def test_the_body_of_an_unsigned_request_is_not_kept():
    assert (
        b"MissingAuthenticationToken"
        in told(HEAD + b"Content-Length: 9999999\r\n\r\n", keyed()).output
    )


@pytest.mark.parametrize(
    "shape",
    [
        {"path": "//a/./b/../c%20d/"},
        {"path": "/?b=2&a-b&a=1"},
        {"more": [("A", "again")]},
        {"more": [("Date", "botocore fills it in")]},
        {"more": [("Connection", "Upgrade"), ("Upgrade", "h2c")]},
    ],
)
def test_every_form_that_botocore_signs_passes(shape):
    assert told(signed(**shape), keyed()).messages


@pytest.mark.parametrize(
    "body", [PUT[len(HEAD) :], b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"]
)
def test_an_offer_of_http2_is_declined_wherever_the_bytes_are_cut(body):
    data = (HEAD + b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n" + body) * 2
    for cut in range(len(data)):
        connection = HttpConnection(1, HttpDoor(b"n1"))
        connection.receive(data[:cut])
        for rest in (data[cut:], b""):
            assert [request.body for request in told(rest, connection).messages] == [b"{}"]
            connection.respond(200, b"")
        assert connection.idle


def test_the_health_check_needs_no_signature_and_a_response_has_the_date():
    connection = keyed()
    connection.receive(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    output = connection.errand(10**12, paused=False).output
    assert output.startswith(b"HTTP/1.1 200") and output.endswith(b"healthy: x ")
    assert b"\r\nDate: Sun, 09 Sep 2001 01:46:40 GMT\r\n" in output


def test_trailers_and_blanks_after_a_value_change_nothing():
    data = HEAD.replace(b"Item", b"Item \t") + CHUNKS + b"X-Amz-Target: other\r\n\r\n"
    assert [request.operation for request in told(b"\r\n" + data).messages] == ["PutItem"]


def test_a_target_may_name_the_host():
    assert told(signed().replace(b"POST /", b"POST http://127.0.0.1:1/"), keyed()).messages


@pytest.mark.parametrize(("path", "status"), [(b"/", b"200"), (b"/other", b"400")])
def test_a_response_to_head_has_no_body(path, status):
    output = told(b"HEAD %b HTTP/1.1\r\n\r\n" % path).output
    assert output[9:12] == status and output.endswith(b"GMT\r\n\r\n")


def test_continue_follows_the_earlier_responses_and_is_not_sent_to_http_10():
    asking = HEAD + b"Expect: 100-Continue\r\nContent-Length: 2\r\n\r\n"
    assert not told(asking.replace(b"1.1", b"1.0")).output
    connection = HttpConnection(1, HttpDoor(b"n1"))
    assert not told(PUT + asking, connection).output
    connection.respond(200, b"first")
    assert told(b"", connection).output.endswith(b"firstHTTP/1.1 100 Continue\r\n\r\n")


@pytest.mark.parametrize(("body", "stays"), [(b"", True), (CHUNKS, False)])
def test_http_10_is_kept_alive_on_request_but_not_after_chunks(body, stays):
    errand = told(b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n" + body + b"\r\n" + PUT)
    assert (b"Connection: keep-alive" in errand.output) == bool(errand.messages) == stays
    assert errand.closes != stays
