"""Joining: how a node with an empty directory learns of the cluster that it wants to join.

Promises: if it cannot join, one clear sentence says why. Never: serves, votes or owns anything. It
asks one question, as a client does, and keeps the ring that it is told.
"""

from __future__ import annotations

import time

import zmq

from kvnode import config
from kvnode.auth import handshake
from kvnode.auth.keyfile import CurveKey
from kvnode.auth.zap import MONITOR_EVENT
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import Hello, Welcome
from kvnode.protocol.ring import Ring


class CannotJoin(Exception):
    """Why this node cannot join that cluster."""


def ask_for_ring(
    seeds: tuple[str, ...], wait_s: float = config.JOIN_S_MAX, key: CurveKey | None = None
) -> Ring:
    """The ring that the first of these nodes to answer tells. Raises `CannotJoin`."""
    context = zmq.Context()
    prefix = encode_greeting(
        Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="", boot=0)
    )
    poller, dialers, monitors = zmq.Poller(), [], {}
    refusals = handshake.Refusals(keyed=key is not None)
    try:
        for seed in seeds:
            socket = new_dealer(context, key)
            monitors[seed] = socket.get_monitor_socket(handshake.FAILED)
            dialers.append(Dialer(socket, Resolver(seed), time.monotonic()))
            poller.register(dialers[-1].socket, zmq.POLLIN)
        deadline = time.monotonic() + wait_s
        reader: Decoder[Welcome] = Decoder(Welcome)
        other = False
        hello, ask_at = next(encode_batches(prefix, [Hello(1)])), [0.0] * len(dialers)
        while (now := time.monotonic()) < deadline and len(refusals) < len(monitors):
            for seed, monitor in monitors.items():
                while monitor.poll(0):
                    refusals.failed(seed, *MONITOR_EVENT.unpack(monitor.recv_multipart()[0]))
            for i, dialer in enumerate(dialers):
                if now >= ask_at[i]:
                    try:
                        dialer.socket.send(hello, zmq.NOBLOCK)
                        ask_at[i] = now + config.JOIN_ASK_MS / 1000
                    except zmq.Again:
                        dialer.failing(now)
            for dealer, _ in poller.poll(config.REDIAL_MS):
                read = reader.read(dealer.recv())
                other = other or (read is not None and read.greeting.version != PROTOCOL_VERSION)
                for message in read.messages if read is not None else ():
                    if isinstance(message, Welcome):
                        return message.ring
        for seed, why in refusals.items():
            raise CannotJoin(f"cannot join: the node at {seed} {why}. See --key and --identities")
        text = (
            "speaks another version of the protocol"
            if other
            else "no node of a cluster answers there"
        )
        raise CannotJoin(
            f"cannot join by way of {', '.join(seeds)}: {text}. Is the address right, and is it up?"
        )
    finally:
        context.destroy(0)


def may_stand_outside(ring: Ring, name: str, address: str, cluster: str) -> None:
    """Refuse a node whose name or address does not fit this cluster. A member whose disk is new
    fits.

    `cluster` is the expected name of the cluster, if one was given. Raises `CannotJoin`.
    """
    if cluster and ring.cluster != cluster:
        raise CannotJoin(
            f"the nodes named by --join are of cluster {ring.cluster!r}, not {cluster!r}"
        )
    if any(former.id == name for former in ring.removed):
        raise CannotJoin(
            f"{name} was removed from cluster {ring.cluster}, and a removed name never returns: "
            f"choose another"
        )
    for member in ring.members:
        if member.id == name and member.address != address:
            raise CannotJoin(
                f"{name} is a member already, at {member.address}: give this node another name"
            )
        if member.id != name and member.address == address:
            raise CannotJoin(
                f"{member.id} has the address {address} already: listen on another one"
            )
