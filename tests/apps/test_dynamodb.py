"""Clients of DynamoDB on three nodes. In the second run of each, other clients keep counting, and the
program's own node is killed between a write and its reply.
"""

from __future__ import annotations

import os
import secrets
import select
import socket
import socketserver
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from unittest.mock import patch

import pytest

from tests.apps.dynamodb_apps import PROGRAMS, resource
from tests.conftest import eventually
from tests.harness.cases import some
from tests.suites.servers import HOST, run
from tests.tables.shapes import definition, index
from tools.live.aws import client_environment


@pytest.fixture
def ports(nodes):
    """The doors, that of n2 first."""
    first, second, third = nodes.ports("dynamodb")
    with patch.dict(os.environ, client_environment(f"http://{HOST}:{first}"), clear=True):
        yield second, first, third


@contextmanager
def balancer(ports, loses_reply=lambda request: False):
    """An endpoint whose connections lead to the first of these doors that listens."""

    def relay(client, node):
        request = b""
        while True:
            source = select.select([client, node], [], [])[0][0]
            data = source.recv(1 << 16)
            if not data or (source is node and loses_reply(request)):
                return
            request = request + data if source is client else b""
            (node if source is client else client).sendall(data)

    def serve(client, *_):
        for port in ports:
            with socket.socket() as node, suppress(ConnectionError):
                if node.connect_ex((HOST, port)):
                    continue
                node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                relay(client, node)
            break

    with socketserver.ThreadingTCPServer((HOST, 0), serve) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"http://{HOST}:{server.server_address[1]}"
        finally:
            server.shutdown()


def counter_table(endpoint):
    name = f"count-{secrets.token_hex(4)}"
    return resource(endpoint).create_table(**definition(name, "pk:S", index("byCount", "pk:S n:N")))


def add_one(client, name):
    add = {"UpdateExpression": "ADD n :n", "ExpressionAttributeValues": {":n": 1}}
    new = client.update_item(TableName=name, Key={"pk": "hot"}, ReturnValues="UPDATED_NEW", **add)
    return new["Attributes"]["n"]


def assert_counted(table, numbers):
    assert numbers and sorted(numbers) == list(range(1, len(numbers) + 1))
    last = [{"pk": "hot", "n": len(numbers)}]
    assert table.scan(ConsistentRead=True)["Items"] == last
    assert eventually(lambda: table.scan(IndexName="byCount")["Items"] == last)


@contextmanager
def load(ports):
    """Three clients count in one indexed item. None may meet an error, or a number twice."""
    stop, numbers = threading.Event(), []

    def count():
        while not stop.wait(0.1):
            numbers.append(add_one(table.meta.client, table.name))

    with balancer(ports) as endpoint, ThreadPoolExecutor(3) as pool:
        table = counter_table(endpoint)
        running = [pool.submit(count) for _ in range(3)]
        try:
            assert eventually(lambda: numbers)
            yield
        finally:
            stop.set()
        for each in running:
            each.result()
        assert_counted(table, numbers)


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_runs(ports, program):
    program(f"http://{HOST}:{ports[0]}", f"app-{secrets.token_hex(4)}")


@pytest.mark.parametrize("program", some(PROGRAMS, next(iter(PROGRAMS))))
def test_a_program_runs_while_its_node_is_killed_under_load(nodes, ports, program):
    killed = threading.Lock()

    def kills(request):
        if due := f".{PROGRAMS[program]}\r".encode() in request and killed.acquire(blocking=False):
            nodes.do("fault kill n2 --yes")
        return due

    try:
        with load(ports), balancer(ports, kills) as endpoint:
            program(endpoint, f"app-{secrets.token_hex(4)}")
    finally:
        nodes.do("fault restart n2")
    assert killed.locked()


def test_fifty_clients_at_three_nodes_count_in_one_indexed_item(ports):
    clients = [resource(f"http://{HOST}:{port}").meta.client for port in ports]
    table = counter_table(f"http://{HOST}:{ports[0]}")
    with ThreadPoolExecutor(50) as pool:
        assert_counted(table, list(pool.map(add_one, clients * 200, [table.name] * 600)))


def test_the_demo_keeps_its_claims(ports, tmp_path):
    code, output = run([sys.executable, "-m", "kvctl", "demo", "dynamodb"], tmp_path, 110)
    assert code == 0 and "9 of 9 claims held" in output, output
