"""Notifications to a service manager, by the protocol of sd_notify(3).

Promises: without `NOTIFY_SOCKET` it does nothing. Never: waits, or fails the node.
"""

from __future__ import annotations

import logging
import os
import socket

LOG = logging.getLogger("kvnode")


def notify_ready(status: str) -> None:
    """Say that the start has succeeded. `systemctl status` shows the text."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if not path:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as link:
            link.setblocking(False)
            address = "\0" + path[1:] if path.startswith("@") else path
            link.sendto(f"READY=1\nSTATUS={status}".encode(), address)
    except OSError as error:
        LOG.warning(
            "cannot notify the service manager at %s: %s", path, error, extra={"kind": "start"}
        )
