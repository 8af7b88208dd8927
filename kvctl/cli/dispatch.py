"""Runs a command line: from its words to the exit code.

Promises: every failure is told once, on stderr. A plain `get`, `put` or `delete` never loads typer.
Never: raises an exception. `kvctl shell` runs many lines with it, one after the other.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

from kvctl.cli.commands import wants_json
from kvctl.cli.line.descriptors import BROKEN_PIPE
from kvctl.cli.line.failures import BUG, bug, of_system, tell
from kvctl.cli.line.running import Ctl, Shared
from kvctl.cli.line.signals import ending
from kvctl.client.errors import KvError

INTERRUPTED = 130


def run(argv: list[str], tree: Any = None, shared: Shared | None = None) -> int:
    """Run a command line, and return its exit code.

    `kvctl shell` has made the tree of all commands already, and hands on the options that it was
    started with.
    """
    as_json = wants_json(argv)
    shared = shared or Shared()
    try:
        if is_plain(argv):
            return run_plain(argv[0], argv[1:], shared)
        from kvctl.cli.line.tree import invoke

        code = invoke(argv, shared, tree)
    except KvError as error:
        if error.hint and "--name" not in argv:
            error.hint = fitting(error.hint, shared)
        tell(error, as_json=as_json)
        return error.exit
    except KeyboardInterrupt:
        return ending.exit or INTERRUPTED
    except OSError as error:
        tell(of_system(error), as_json=as_json)
        return ending.exit or 1
    except Exception as error:  # noqa: BLE001 -- whatever it is, it is a bug to be reported
        reported = bug(error, argv)
        if not ending.exit:  # else a library has probably made another error of the interrupt
            tell(reported, as_json=as_json)
        return ending.exit or BUG
    return ending.exit or code  # typer may have caught the interrupt


def fitting(advice: str, shared: Shared) -> str:
    """Advice as it fits the cluster of this command, which may run on other machines."""
    from kvctl.facts.advice import elsewhere, is_local

    if is_local(advice):
        from kvctl.cli.nodes.localcluster import local_cluster

        with suppress(KvError, OSError):
            addresses = Ctl(shared).target.addresses
            here = all(at.startswith(("127.", "localhost:", "[::1]")) for at in addresses)
            if not (here and advice.startswith("kvctl up")) and local_cluster(Ctl(shared)) is None:
                return elsewhere(advice)
    return advice


def is_plain(argv: list[str]) -> bool:
    """Whether this is `get KEY...`, `put KEY VALUE` or `delete KEY...` without any option.

    That needs no parser, and loading typer would take a third of its time.
    """
    if len(argv) < 2 or any(word[:1] == "-" for word in argv):
        return False
    return argv[0] in ("get", "delete") or (argv[0] == "put" and len(argv) == 3)


def run_plain(name: str, words: list[str], shared: Shared) -> int:
    """Carry out a command line that `is_plain`."""
    ctl = Ctl(shared)
    try:
        if name == "get":
            from kvctl.cli.keys.get import show_values

            show_values(ctl, words)
        else:
            from kvctl.cli.keys.write import delete_plainly, put_plainly

            if name == "put":
                put_plainly(ctl, *words)
            else:
                delete_plainly(ctl, words)
        sys.stdout.flush()
    except BrokenPipeError:
        return BROKEN_PIPE
    finally:
        ctl.close()
    return 0
