"""Valid command lines for every command and alias of the command table."""

from __future__ import annotations

import shlex
from itertools import takewhile

from kvctl.cli.line.aliases import SAME
from kvctl.cli.line.examples import EXAMPLES
from kvctl.cli.line.parser import parse_line, shared_tree
from kvctl.client.errors import KvError


def paths(group, above=()):
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from paths(command, (*above, name))
        else:
            yield (*above, name)


def is_valid(words):
    try:
        parse_line(words)
    except KvError:
        return False
    return True


def every_line():
    """The examples of each command, and each alias with as many arguments as it takes."""
    lines = []
    for path in paths(shared_tree()):
        found = []
        for example in EXAMPLES[" ".join(path)].splitlines():
            words = shlex.split(example, comments=True)
            if words[: len(path) + 1] == ["kvctl", *path]:
                found.append(
                    list(takewhile(lambda w: w not in ("|", ">", ">>", "<", "&&", "||"), words[1:]))
                )
        assert found, path
        lines += found
    for alias in SAME:
        found = list(filter(is_valid, ([alias], [alias, "cart:1"], [alias, "cart:1", "5"])))
        assert found, alias
        lines += found
    return lines
