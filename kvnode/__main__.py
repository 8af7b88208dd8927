"""`kvnode run`: one node, from flags to exit code.

Promises: every refusal is one clear line, with exit code 1, 2 or 8. SIGTERM finishes what was
acknowledged and exits with 0. Never: shows a traceback for a problem that an operator can solve.
"""

from __future__ import annotations

import sys

if sys.platform == "win32":  # before the imports, of which some would fail
    sys.exit("kvnode: it runs on Linux and macOS. On Windows, run it inside WSL (wsl --install).")

import argparse
import logging
import resource
import signal
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from kvnode import __version__
from kvnode.auth.identities import AuthProblem
from kvnode.auth.keyfile import CurveKey
from kvnode.config import OPEN_FILES, OPEN_FILES_MIN, WEIGHT_MAX, Settings
from kvnode.config.tomlfile import TomlError, convert, read_toml
from kvnode.core.placement.founding import (
    BadBootstrap,
    found,
    is_loopback,
    parse_address,
    parse_members,
)
from kvnode.protocol.names import NotAnAddress, read_addresses, valid_name
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import NodeId
from kvnode.shell.ending import FAILED, BugReports, end_soon, tell_end
from kvnode.shell.engines import ENGINES, open_engine
from kvnode.shell.joining import ask_for_ring, may_stand_outside
from kvnode.shell.log import node_log
from kvnode.shell.security import KeyFiles, Security
from kvnode.shell.serve import CannotServe, Labels, serve
from kvnode.shell.store import DURABILITIES, Engine, StoreFailed

REFUSED, INTERRUPTED = 8, 130
DEFAULT_CLUSTER = "local"


class Stop(Exception):
    """Why the node will not start."""

    def __init__(self, why: str, code: int = FAILED) -> None:
        super().__init__(why)
        self.code = code


def command_line() -> argparse.ArgumentParser:
    """The commands and their flags. With typer a node would take half as long again to start."""
    line = argparse.ArgumentParser("kvnode", description="One node of a kvctl cluster.")
    commands = line.add_subparsers(dest="command", title="commands", required=True)
    commands.add_parser("version", help="Print the version.")
    about = "Run a node until SIGTERM."
    add = commands.add_parser("run", help=about, description=about, allow_abbrev=False).add_argument
    add("--name", required=True, help="This node's name.")
    add("--listen", required=True, help="HOST:PORT to listen on.")
    add("--data", type=Path, help="Data directory (not for --engine memory).")
    add(
        "--bootstrap",
        default="",
        help="n1=HOST:PORT,n2=...: the first members; the same text on each.",
    )
    add("--join", default="", help="HOST:PORT,...: members of the cluster that it is to join.")
    add("--cluster", default="", help="Name of the cluster (local, unless it joins one).")
    add("-n", type=int, default=3, help="Copies of each key (default: 3).")
    add("-q", type=int, default=256, help="Partitions: a power of two, 16..16384 (default: 256).")
    add(
        "--host-label",
        default="",
        help="If it joins: its host. Copies are kept on different hosts.",
    )
    add("--rack", default="", help="If it joins: its rack, as for hosts.")
    add("--weight", type=int, default=1, help="If it joins: its share of the data (default: 1).")
    add("--redis", default="", help="HOST:PORT for clients of Redis (default: none).")
    add("--memcached", default="", help="HOST:PORT for clients of memcached (default: none).")
    add("--engine", default="sqlite", help="sqlite (default), rocksdb or memory.")
    add("--durability", default="fsync", help="fsync (default), os or none.")
    add("--allow-faults", action="store_true", help="Let clients order faults inside this node.")
    add(
        "--insecure-listen",
        action=argparse.BooleanOptionalAction,
        default=False,
        help="Listen beyond loopback, without protection.",
    )
    add("--key", type=Path, help="This node's key file, of `kvctl auth new --role node`.")
    add("--identities", type=Path, help="The list of those who are let in; read again at SIGHUP.")
    add("--tls-cert", type=Path, help="With --key: the TLS certificate of the front doors (PEM).")
    add("--tls-key", type=Path, help="The key of that certificate.")
    add("--config", type=Path, help="A TOML file of settings.")
    add("--log-file", type=Path, help="Log here instead of stderr.")
    return line


def run(flags: argparse.Namespace) -> None:
    """Run a node until SIGTERM."""
    name, cluster, data = flags.name, flags.cluster, flags.data
    try:
        have_files()
        host, port = parse_address(flags.listen)
        doors_at = {"redis": flags.redis, "memcached": flags.memcached}
        doors_at = {protocol: at for protocol, at in doors_at.items() if at}
        check_flags(name, cluster or DEFAULT_CLUSTER, flags.engine, flags.durability, data)
        security = security_of(flags, host, doors_at)
        settings = read_settings(flags.config)
        labels = labels_of(flags, host)
        founding = first_ring(
            name,
            f"{host}:{port}",
            cluster,
            flags.bootstrap,
            flags.join,
            labels,
            n=flags.n,
            q=flags.q,
            key=security.key if security else None,
        )
    except (BadBootstrap, NotAnAddress) as problem:
        print(f"kvnode: {problem}", file=sys.stderr)
        raise SystemExit(2) from None
    except Stop as stop:
        print(f"kvnode: {stop}", file=sys.stderr)
        raise SystemExit(stop.code) from None
    log = node_log(name, flags.log_file)
    try:
        store = open_engine(flags.engine, data, name, flags.durability, settings)
    except StoreFailed as failed:
        give_up(log, str(failed))
    reports = data / "reports" if data is not None else None
    try:
        same_cluster(store, cluster)
        well = serve(
            NodeId(name),
            f"{host}:{port}",
            founding,
            store,
            settings,
            log,
            allow_faults=flags.allow_faults,
            labels=labels,
            reports=reports,
            doors_at=doors_at,
            security=security,
        )
    except CannotServe as problem:
        give_up(log, str(problem))
    except Exception as bug:  # noqa: BLE001 -- whatever it is: one line, and a file for the developers
        end_soon()
        give_up(
            log,
            f"{name} cannot serve because of a bug in kvnode: {BugReports(reports).write(bug)}",
        )
    finally:
        store.close()
    if not well:
        raise SystemExit(FAILED)


def same_cluster(store: Engine, cluster: str) -> None:
    """Refuse a directory of another cluster than the flags name. Raises `CannotServe`."""
    held = store.identity.ring
    if cluster and held is not None and held.cluster != cluster:
        raise CannotServe(
            f"this data directory is of cluster {held.cluster!r}, not {cluster!r}: nodes do not "
            f"change clusters. "
            "Start with an empty directory"
        )


def give_up(log: logging.Logger, why: str) -> NoReturn:
    """End the process with one line, in the log and on stderr."""
    tell_end(log, why)
    raise SystemExit(FAILED)


def check_flags(name: str, cluster: str, engine: str, durability: str, data: Path | None) -> None:
    """Refuse flags that cannot work. Raises `Stop`."""
    for what, text in (("node", name), ("cluster", cluster)):
        if not valid_name(text):
            raise Stop(f"{text!r} is no {what} name: letters, digits and ._- only, 64 at most", 2)
    if engine not in ENGINES:
        raise Stop(f"engine must be one of {', '.join(ENGINES)}, not {engine!r}", 2)
    if durability not in DURABILITIES:
        raise Stop(f"durability must be one of {', '.join(DURABILITIES)}, not {durability!r}", 2)
    if data is None and engine != "memory":
        raise Stop("--data DIR is needed", 2)


def security_of(flags: argparse.Namespace, host: str, doors_at: dict[str, str]) -> Security | None:
    """The keys of a node that listens on this host, if it has any. Raises `Stop`."""
    files = KeyFiles(flags.key, flags.identities, flags.tls_cert, flags.tls_key)
    if problem := files.usage_problem():
        raise Stop(problem, 2)
    door_hosts = {protocol: parse_address(at)[0] for protocol, at in doors_at.items()}
    if problem := files.exposure(host, door_hosts, insecure_listen=flags.insecure_listen):
        raise Stop(problem, REFUSED)
    if files.key is None:
        return None
    try:
        security = Security(files)
    except AuthProblem as refusal:
        raise Stop(str(refusal), REFUSED) from None
    signal.signal(signal.SIGHUP, lambda *_: security.reload_soon())
    return security


def labels_of(flags: argparse.Namespace, host: str) -> Labels:
    """Where a node that listens on this host stands, and how much it holds. Raises `Stop`."""
    if not 0 <= flags.weight <= WEIGHT_MAX:
        raise Stop(f"--weight must be 0..{WEIGHT_MAX}, not {flags.weight}", 2)
    return Labels(flags.host_label or ("" if is_loopback(host) else host), flags.rack, flags.weight)


def first_ring(
    name: str,
    address: str,
    cluster: str,
    bootstrap: str,
    join: str,
    labels: Labels,
    *,
    n: int,
    q: int,
    key: CurveKey | None = None,
) -> Callable[[], Ring]:
    """A function that gives an empty directory its ring, by founding a cluster or by asking one.
    Raises `Stop`.
    """
    if bootstrap and join:
        raise Stop(
            "--bootstrap founds a cluster, --join joins an existing one: give only one of them", 2
        )
    host, port = parse_address(address)
    if not join:
        if labels.rack or labels.weight != 1 or labels.host not in ("", host):
            raise Stop("--host-label, --rack and --weight are for a node that joins", 2)
        ring = found(cluster or DEFAULT_CLUSTER, founders(name, host, port, bootstrap), n, q)
        return lambda: ring
    seeds = read_addresses(join)
    if address in seeds:
        raise Stop(f"--join names this node itself, {address}: name one that is a member", 2)

    def ask() -> Ring:
        told = ask_for_ring(seeds, key=key)
        may_stand_outside(told, name, address, cluster)
        return told

    return ask


def founders(name: str, host: str, port: int, bootstrap: str) -> tuple[Member, ...]:
    """The first members: those that `bootstrap` names, or this node alone. Raises `Stop` or
    `BadBootstrap`.
    """
    members = parse_members(bootstrap or f"{name}={host}:{port}")
    me = next((m for m in members if m.id == name), None)
    if me is None:
        raise Stop(f"--bootstrap does not name this node, {name}", 2)
    if me.address != f"{host}:{port}":
        raise Stop(f"--bootstrap says {name} is at {me.address}, --listen says {host}:{port}", 2)
    return members


def have_files() -> None:
    """Ask for more open files, up to what this process may have. Raises `Stop` if they are too few."""
    least, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if least < OPEN_FILES:
        least = OPEN_FILES if most == resource.RLIM_INFINITY else min(most, OPEN_FILES)
        resource.setrlimit(resource.RLIMIT_NOFILE, (least, most))
    if least < OPEN_FILES_MIN:
        raise Stop(
            f"this process may have {least} files open, and a node needs {OPEN_FILES_MIN}: "
            f"raise the limit with `ulimit -n 1024`"
        )


def read_settings(path: Path | None) -> Settings:
    """The settings in a TOML file. Raises `Stop`."""
    if path is None:
        return Settings()
    try:
        settings = convert(read_toml(path), Settings)
    except OSError as error:
        raise Stop(f"cannot read {path}: {error.strerror}") from error
    except TomlError as error:
        raise Stop(f"{path}: {error}", 2) from error
    problems = settings.problems()
    if problems:
        raise Stop(f"{path}: {'; '.join(problems)}", 2)
    return settings


def main() -> None:
    """The entry point."""
    flags = command_line().parse_args()
    try:
        if flags.command == "run":
            run(flags)
        else:
            print(__version__)
    except KeyboardInterrupt:  # before it serves
        sys.exit(INTERRUPTED)
    sys.exit(0)


if __name__ == "__main__":
    main()
