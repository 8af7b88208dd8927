"""A connection that breaks while nobody reads from it ends itself, and nothing else."""

from __future__ import annotations

import subprocess
import sys

PEER = """
import sys
from kvctl.client.links import Links
from kvnode.protocol.messages import Get, Hello
links = Links()
links.send({sys.argv[1]: [Hello(1)]}, 0.0)
for turn in range(2_000):
    links.send({sys.argv[1]: [Get(turn, bytes(900), 0, 0, 100)] * 10}, 0.0)
    links.look(0.0)
print("sent", flush=True)
sys.stdin.read()
"""
NODE = f"""
import signal, subprocess, sys, time
from kvnode.core.placement.founding import found, parse_members
from kvnode.shell.transport import Transport
transport = Transport("n1", 1, "127.0.0.1:0")
transport.join_ring(found("lines", parse_members("n1=127.0.0.1:1"), 1, 16))
command = [sys.executable, "-c", {PEER!r}, transport.router.last_endpoint.decode().removeprefix("tcp://")]
for _ in range(2):
    peers = [subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) for _ in range(4)]
    assert all(peer.stdout.readline() == b"sent\\n" for peer in peers)
    time.sleep(0.3)  # the node takes what it takes, and stops reading
    for peer in peers:
        peer.send_signal(signal.SIGSTOP)
    time.sleep(1.5)
    for peer in peers:
        peer.kill()
        peer.wait()
    time.sleep(1.5)
    while transport.router.poll(100):
        transport.receive()
print("alive")
"""


def test_a_node_outlives_peers_that_die_while_it_does_not_read() -> None:
    """They had sent more than it takes at once, were paused, and killed. The whole process went
    with them.
    """
    node = subprocess.run(
        [sys.executable, "-c", NODE], capture_output=True, text=True, timeout=60, check=False
    )
    assert (node.returncode, node.stdout) == (0, "alive\n"), node.stderr
