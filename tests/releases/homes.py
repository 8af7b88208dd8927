"""The home of a local cluster as an archive, and back on ports that are free here."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import msgspec

from kvctl.local.spec import DOOR_PORTS
from kvnode.config import Settings
from kvnode.core.topology.heldring import BEFORE, RING
from kvnode.core.values.store import Aside
from kvnode.protocol.ring import Ring
from kvnode.shell.engines import open_engine
from kvnode.shell.store import Engine
from tests.harness.shell.store import wait
from tools.live.procs import free_ports

NODES = ("n1", "n2", "n3", "n4")
LEFT_OUT = re.compile(
    r"log|log\.\d+|stderr|pid\.json|LOG.*|LOCK|lock|.*\.lock|.*-shm|.*\.toml|reports"
)
"""Files that describe the process or the machine that wrote them."""


def pack(home: Path, archive: Path) -> None:
    """Pack the home of a cluster whose nodes have ended."""
    spec = home / "clusters" / "local" / "cluster.json"
    spec.write_text(spec.read_text().replace(f"{home}/settings.toml", ""))
    with tarfile.open(archive, "w:xz") as packed:
        for path in sorted(path for path in home.rglob("*") if path.is_file()):
            if not LEFT_OUT.fullmatch(path.name):
                entry = tarfile.TarInfo(str(path.relative_to(home)))
                entry.size = path.stat().st_size
                with path.open("rb") as content:
                    packed.addfile(entry, content)


def unpack(
    archive: Path, home: Path, addresses: list[str], inspect: Callable[[str, Engine], None]
) -> list[int]:
    """Unpack a home whose nodes had these addresses, and return their new ports.

    `inspect` gets each node's name and its open engine, which the archive's name tells.
    """
    with tarfile.open(archive) as packed:
        packed.extractall(home)
    folder, name = home / "clusters" / "local", archive.name.partition(".")[0]
    ports = free_ports(len(NODES), in_a_row=True, beside=DOOR_PORTS)
    moved = {
        old.encode(): b"127.0.0.1:%d" % port for old, port in zip(addresses, ports, strict=True)
    }
    (folder / "cluster.json").write_bytes(replaced((folder / "cluster.json").read_bytes(), moved))
    for node in NODES:
        with closing(
            open_engine(name, folder / node / "data", node, "fsync", Settings())
        ) as engine:
            inspect(node, engine)
            readdress(engine, moved)
    return ports


def readdress(engine: Engine, addresses: dict[bytes, bytes]) -> None:
    """Put other addresses into the rings of a directory: its ports may be taken here."""
    first = replaced(msgspec.msgpack.encode(engine.identity.ring), addresses)
    engine.save_ring(msgspec.msgpack.decode(first, type=Ring))
    facts = {name: replaced(engine.fact(name), addresses) for name in (RING, BEFORE)}
    engine.submit(1, {}, Aside({}, facts))
    wait(engine, 1)


def replaced(data: bytes, addresses: dict[bytes, bytes]) -> bytes:
    """The data with each address replaced by one of the same length."""
    for old, new in addresses.items():
        assert len(old) == len(new)
        data = data.replace(old, new.replace(b":", b"\0"))
    for new in addresses.values():
        data = data.replace(new.replace(b":", b"\0"), new)
    return data
