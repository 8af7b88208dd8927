"""What may stand at a place of the command line, for shells and for `kvctl shell`.

Promises: whatever this machine knows is found without the network: nodes, contexts, scenarios,
formats. Keys are asked for, at most fifty, for at most half a second. Never: offers the files of the
directory where a command takes none, or prints an error.
"""

from __future__ import annotations

import os
import re
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any, TypeAlias

from kvctl.cli.commands import HOMES
from kvctl.cli.line.help import summary
from kvctl.cli.line.slots import Slot
from kvctl.cli.line.words import PROFILES
from kvctl.client.errors import KvError
from kvctl.output import FORMATS
from kvnode.protocol.types import MODES

Candidate: TypeAlias = tuple[str, str]
"""A word, and what it means."""

KEYS_MAX = 50
ASK_S = 0.5
"""How long a cluster may take to name its keys."""


def candidates(slot: Slot) -> list[Candidate] | None:
    """The words that may stand in this slot, with what is before them. None if that is a file."""
    if slot.param is None:
        found: Iterable[Candidate] = _options(slot) if slot.typed[:1] == "-" else _commands(slot)
    else:
        source = _source(slot)
        if source is files:
            return None
        found = source(slot)
    return [(slot.before + word, told) for word, told in found if word.startswith(slot.typed)]


def _commands(slot: Slot) -> Iterator[Candidate]:
    for name in slot.command.list_commands(None):
        yield name, summary(slot.command.commands[name])


def _options(slot: Slot) -> Iterator[Candidate]:
    for param in slot.command.params:
        if param.param_type_name == "option" and not param.hidden:
            yield max(param.opts, key=len), param.help or ""
    yield "--help", "Show this command, with examples."


# ---- sources -------------------------------------------------------------------------------


def files(slot: Slot) -> list[Candidate]:
    """Stands for the files of the directory. The shell itself lists them."""
    raise AssertionError(slot)


def nodes(slot: Slot) -> list[Candidate]:
    """The nodes of the cluster. Those of a local cluster are in its file."""
    from kvctl.local import cluster as local

    with suppress(KvError):
        where = slot.target
        for name in local.names():
            spec = local.load(name).spec
            if where.origin == f"cluster {name}" or {n.address for n in spec.nodes} & set(
                where.addresses
            ):
                return [(node.name, node.address) for node in spec.nodes]
        with asking(slot) as client:
            return [(member.id, member.address) for member in client.admin.ring().members]
    return []


def node_list(slot: Slot) -> list[Candidate]:
    """Nodes with commas between them, each once."""
    before, _, _ = slot.typed.rpartition(",")
    named = before.split(",")
    return [
        (f"{before},{node}" if before else node, told)
        for node, told in nodes(slot)
        if node not in named
    ]


def links(slot: Slot) -> list[Candidate]:
    """A node, or a direction between two nodes such as `n1>n2`."""
    node, arrow, _ = slot.typed.partition(">")
    there = nodes(slot)
    return [(f"{node}>{peer}", told) for peer, told in there if peer != node] if arrow else there


def keys(slot: Slot) -> list[Candidate]:
    """Keys of the cluster that begin with what was typed."""
    from kvctl.client.blocking import scan_keys

    with suppress(KvError), asking(slot) as client:
        found = scan_keys(client, os.fsencode(slot.typed), KEYS_MAX)
        return [(item.key.decode(), "") for item in found if _typeable(item.key)]
    return []


def _typeable(key: bytes) -> bool:
    try:
        return key.decode().isprintable()
    except UnicodeDecodeError:
        return False


@contextmanager
def asking(slot: Slot) -> Iterator[Any]:
    """A client for a question that may not take long."""

    if threading.current_thread() is not threading.main_thread():
        # Only the main thread gets signals. The console asks in another one, and does not wait.
        with slot.target.client(ASK_S) as client:
            yield client
        return

    def late(signum: int, frame: FrameType | None) -> None:
        raise KvError("nobody answered in time")

    before = signal.signal(signal.SIGALRM, late)
    signal.setitimer(signal.ITIMER_REAL, ASK_S)
    try:
        with slot.target.client(ASK_S) as client:
            yield client
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def contexts(slot: Slot) -> list[Candidate]:
    """The contexts of config.toml."""
    from kvctl.cli.line import settings

    return [(name, table.get("connect", "")) for name, table in settings.contexts().items()]


def clusters(slot: Slot) -> list[Candidate]:
    """The local clusters."""
    from kvctl.local import cluster as local

    return [(name, "") for name in local.names()]


def targets(slot: Slot) -> list[Candidate]:
    """The contexts that name a cluster, and the local clusters."""
    from kvctl.target import target_names

    return [(name, "") for name in target_names()]


def scenarios(slot: Slot) -> list[Candidate]:
    """The scenarios that come with kvctl."""
    from kvctl.scenarios import shipped

    return [(name, scenario.about) for name, scenario in shipped().items()]


def stories(slot: Slot) -> list[Candidate]:
    """The stories of `kvctl demo`."""
    from kvctl_demo import STORIES

    return [
        *((name, module.TITLE) for name, module in STORIES.items()),
        ("tour", "most demos, one after another"),
        ("film", "a short film of the console"),
        ("tradeoffs", "what R, W and the modes cost"),
    ]


def labs(slot: Slot) -> list[Candidate]:
    """The labs that come with kvctl."""
    from kvctl.labs import COURSE, load

    return [(name, load(name).about) for name in COURSE]


def faults(slot: Slot) -> list[Candidate]:
    """The faults of processes that are in force, and the nodes that have one."""
    from kvctl.local import cluster as local

    with suppress(KvError):
        origin = slot.target.origin
        log = local.load(origin.removeprefix("cluster ")).faults()
        found = [(fault.id, f"{fault.kind} {fault.target}") for fault in log.faults]
        return found + [(fault.target, "all faults of this node") for fault in log.faults]
    return []


def words(*choices: str) -> Callable[[Slot], list[Candidate]]:
    """A source that has always the same words."""
    return lambda slot: [(choice, "") for choice in choices]


BY_NAME: dict[str, Callable[[Slot], list[Candidate]]] = {
    "scenario run file": scenarios,
    "scenario show name": scenarios,
    "scenario run on": words("sim", "cluster"),
    "demo name": stories,
    "learn lab": labs,
    "serve lab": labs,
    "simulate profile": words(*PROFILES),
    "simulate clients": words("native", "redis"),
    "config use name": contexts,
    "config set context": contexts,
    "fault heal fault": faults,
    "help words": words(*HOMES),
    "bench op": words("get", "put", "mixed"),
    "bench workload": words("a", "b", "c", "d", "f"),
    "auth new role": words("read", "write", "admin", "node"),
    "auth rekey step": words("trust", "switch", "finish"),
    "up durability": words("fsync", "os", "none"),
}
"""By command and parameter, where the name for its value in the help text does not say enough."""
BY_METAVAR: dict[str, Callable[[Slot], list[Candidate]]] = {
    "PLACEMENT": words("spread", "groups"),
    "FORMAT": words(*FORMATS),
    "MODE": words(*MODES),
    "NODE": nodes,
    "NODE...": nodes,
    "ID": nodes,
    "OLD": nodes,
    "NEW": nodes,
    "NODE,...": node_list,
    "NODE[>PEER]": links,
    "KEY": keys,
    "KEY...": keys,
    "PREFIX": keys,
    "FROM": keys,
    "TO": keys,
    "NAME": clusters,
    "FILE": files,
    "FILE|-": files,
    "FILE.toml": files,
    "OUT": files,
}
"""By the name for a value in the help text."""


def _source(slot: Slot) -> Callable[[Slot], list[Candidate]]:
    name, metavar = slot.param.name, slot.param.metavar or ""
    metavar = metavar[1:-1] if metavar.startswith("[") else metavar
    if name in ("r", "w"):
        return words("one", "quorum", "all")
    if name == "prefix":
        return keys
    if name == "use_context":
        return targets
    by_name = BY_NAME.get(f"{slot.path} {name}")
    if by_name is not None:
        return by_name
    if metavar in BY_METAVAR:
        return BY_METAVAR[metavar]
    return words(*re.findall(r"(?<![^|])[a-z][a-z-]+(?![^|])", metavar))
