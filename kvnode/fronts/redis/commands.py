"""A command's row in the table (`fronts/redis/table.py`), and the replies to COMMAND and HELP.

Promises: an unknown command, or a wrong number of arguments, gets Redis' error. Never: says what a
command does; `keyed.py` and `connection.py` do.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import SYNTAX, Unordered, wrong_number
from kvnode.fronts.common.asking import Known, Request
from kvnode.fronts.redis.table import PARENTS as PARENTS
from kvnode.fronts.redis.table import SPECS as SPECS
from kvnode.fronts.redis.table import TOP as TOP
from kvnode.fronts.redis.table import Spec as Spec
from kvnode.protocol.redis.patterns import matches

BAD_KEYS = Problem("ERR Invalid arguments specified for command")
SHOWN_BYTES = 128
"""How much of an unknown command Redis repeats in its error."""


def look_up(command: Sequence[bytes]) -> Spec | Problem:
    """The row of a command, or Redis' error for one that is unknown or has the wrong length."""
    name = command[0].decode("latin-1").lower()
    spec = SPECS.get(name) if "|" not in name else None
    if spec is None:
        return unknown_command(command)
    if name in PARENTS and len(command) > 1:
        word = command[1].decode("latin-1")
        spec = SPECS.get(f"{name}|{word.lower()}")
        if spec is None:
            shown = word[:SHOWN_BYTES]
            return Problem(f"ERR unknown subcommand '{shown}'. Try {name.upper()} HELP.")
    if not spec.counts(command):
        return wrong_number(spec.name)
    return spec


def unknown_command(command: Sequence[bytes]) -> Problem:
    """Redis' error for a command that it does not have."""
    shown = ""
    for arg in command[1:]:
        if len(shown) >= SHOWN_BYTES:
            break
        shown += f"'{arg.decode('latin-1')[: SHOWN_BYTES - len(shown)]}' "
    name = command[0].decode("latin-1")[:SHOWN_BYTES]
    return Problem(f"ERR unknown command '{name}', with args beginning with: {shown}")


def help_of(parent: str) -> Reply:
    """The reply to HELP behind a command with subcommands."""
    lines = [f"{parent.upper()} <subcommand> [<arg> ...]. Subcommands are:"]
    for name, spec in SPECS.items():
        if name.startswith(f"{parent}|"):
            lines += [name.partition("|")[2].upper(), f"    {spec.summary}."]
    return tuple(map(Simple, lines))


# ---- COMMAND -----------------------------------------------------------------------------------


def count(args: Sequence[bytes]) -> Request:
    """COMMAND COUNT."""
    return Known(len(TOP))


def info(args: Sequence[bytes]) -> Request:
    """COMMAND and COMMAND INFO."""
    return Known(tuple(map(_told, args)) if args else _all())


def docs(args: Sequence[bytes]) -> Request:
    """COMMAND DOCS."""
    chosen = [name.decode("latin-1").lower() for name in args] or list(TOP)
    return Known(Pairs(tuple((n.encode(), _docs(SPECS[n])) for n in chosen if n in SPECS)))


def names(args: Sequence[bytes]) -> Request:
    """COMMAND LIST."""
    match [word.lower() for word in args]:
        case []:
            return Known(tuple(name.encode() for name in SPECS))
        case [b"filterby", b"pattern", pattern]:
            return Known(tuple(n.encode() for n in SPECS if matches(pattern, n.encode())))
        case [b"filterby", b"module", _]:
            return Known(())
        case _:
            return Known(SYNTAX)


def getkeys(args: Sequence[bytes]) -> Request:
    """COMMAND GETKEYS."""
    return Known(_keys(args))


def _all() -> Reply:
    return tuple(map(_facts, TOP.values()))


def _told(name: bytes) -> Reply:
    spec = SPECS.get(name.decode("latin-1").lower())
    return None if spec is None else _facts(spec)


def _facts(spec: Spec) -> Reply:
    """What client libraries read: name, arity, flags and keys, and four lists that may be empty."""
    flags, none = Unordered(tuple(map(Simple, spec.flags))), Unordered(())
    inner = tuple(_facts(sub) for name, sub in SPECS.items() if name.startswith(f"{spec.name}|"))
    place = (spec.first, spec.last, spec.step)
    return (spec.name.encode(), spec.arity, flags, *place, none, none, none, inner or none)


def _docs(spec: Spec) -> Reply:
    return Pairs(((b"summary", spec.summary.encode()), (b"group", spec.group.encode())))


def _keys(command: Sequence[bytes]) -> Reply:
    """The reply to COMMAND GETKEYS."""
    spec = look_up(command)
    if isinstance(spec, Problem):
        known = command[0].decode("latin-1").lower() in SPECS
        reason = "Invalid number of arguments specified for command"
        return Problem(f"ERR {reason if known else 'Invalid command specified'}")
    if not spec.has_keys:
        return Problem("ERR The command has no key arguments")
    keys = spec.keys(command)
    count = command[spec.numkeys] if spec.numkeys else b""
    miscounted = spec.numkeys and count.lstrip(b"0") != b"%d" % (len(keys) - bool(spec.first))
    if miscounted or not keys:
        return () if spec.group == "scripting" else BAD_KEYS
    return tuple(keys)
