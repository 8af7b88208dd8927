"""The gate of the native port: it keeps new connections from taking the last file descriptors.

Promises: a connection that ZeroMQ has accepted beyond `DescriptorLimit.native_ceiling` is closed at once.
Never: touches a connection below it.

ZeroMQ accepts on its own thread, has no limit on connections, and spins when no descriptor is left. So a
thread here follows the socket's monitor. While no descriptor below the ceiling is free, a socket filter makes
the kernel drop requests to connect: clients then wait in TCP, instead of being closed and dialling again
fifty times a second. Only Linux has such filters.
"""

from __future__ import annotations

import ctypes
import os
import socket
import struct
import sys
from contextlib import suppress
from threading import Thread

import zmq

from kvnode import config
from kvnode.auth.zap import FAILED_HANDSHAKES, MONITOR_EVENT, ZapHandler
from kvnode.shell.descriptors import DescriptorLimit

MONITOR_ENDPOINT = "inproc://native-port"
SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
_INSTRUCTION = struct.Struct("HBBI")
_DROP_SYN = ctypes.create_string_buffer(
    _INSTRUCTION.pack(0x30, 0, 0, 13)  # load the flags of the TCP header
    + _INSTRUCTION.pack(0x45, 0, 1, 0x02)  # unless SYN is set, skip one instruction
    + _INSTRUCTION.pack(0x06, 0, 0, 0)  # drop
    + _INSTRUCTION.pack(0x06, 0, 0, 0xFFFF_FFFF)  # keep
)
"""A classic BPF program (socket(7)). A connection inherits it, so it must let all other segments pass."""
_PROGRAM = struct.pack("HP", 4, ctypes.addressof(_DROP_SYN))


class ConnectionGate:
    """That of one ROUTER socket. Its thread ends with the socket's context."""

    def __init__(
        self,
        router: zmq.Socket[bytes],
        address: str,
        limit: DescriptorLimit,
        zap: ZapHandler | None,
    ) -> None:
        """Bind the socket. Raises `zmq.ZMQError`. zap: is told of failed handshakes, because a socket
        has only one monitor.
        """
        self._ceiling = limit.native_ceiling
        self._zap = zap
        self.closed = False
        """Whether new connections wait."""
        events = zmq.EVENT_LISTENING | zmq.EVENT_ACCEPTED
        router.monitor(MONITOR_ENDPOINT, events | FAILED_HANDSHAKES if zap else events)
        # Not by `context.socket`: `destroy` would close it from another thread than its own.
        self._monitor: zmq.Socket[bytes] = zmq.Socket(router.context, zmq.PAIR)
        self._monitor.setsockopt(zmq.RCVHWM, 0)  # else ZeroMQ's own thread might wait for room
        self._monitor.setsockopt(zmq.LINGER, 0)
        self._monitor.connect(MONITOR_ENDPOINT)
        try:
            router.bind(address)
            self._listener = socket.socket(fileno=os.dup(self._next_event()[1]))
        except BaseException:
            self._monitor.close()
            raise
        self._port = self._listener.getsockname()[1]
        Thread(target=self._run, name="gate", daemon=True).start()

    def _next_event(self) -> tuple[int, int]:
        event, value = MONITOR_EVENT.unpack(self._monitor.recv_multipart()[0])
        return event, value

    def _run(self) -> None:
        with self._monitor, self._listener, suppress(zmq.ContextTerminated):
            while True:
                ready = self._monitor.poll(config.ACCEPT_PAUSE_MS if self.closed else None)
                self._adjust()  # first, because many events may wait
                if not ready:
                    continue
                event, value = self._next_event()
                if event != zmq.EVENT_ACCEPTED and self._zap is not None:
                    self._zap.on_failed_handshake(event, value)
                elif event == zmq.EVENT_ACCEPTED and value >= self._ceiling:
                    self._cut(value)

    def _adjust(self) -> None:
        """Close or open the gate, by the lowest free descriptor."""
        try:
            lowest = os.dup(self._listener.fileno())
            os.close(lowest)
        except OSError:
            lowest = self._ceiling
        closed = lowest >= self._ceiling
        if closed != self.closed and sys.platform == "linux":
            with suppress(OSError):  # some sandboxes have no filters
                if closed:
                    self._listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, _PROGRAM)
                else:
                    self._listener.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
        self.closed = closed

    def _cut(self, descriptor: int) -> None:
        """End a connection. ZeroMQ notices, and closes it. The descriptor may lead elsewhere by now."""
        with suppress(OSError):
            link = socket.socket(fileno=descriptor)
            try:
                if link.family == self._listener.family and link.getsockname()[1] == self._port:
                    link.getpeername()  # raises for the listener itself
                    link.shutdown(socket.SHUT_RDWR)
            finally:
                link.detach()
