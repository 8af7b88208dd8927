"""Which word of a command line is being typed: the name of a command, an option, or a value of some
argument. Pure.

    slot_of(tree, ["fault", "kill"], "n")  ─►  the argument NODE of `fault kill`, and "n" so far

Promises: it reads a line as the command line would, as far as it goes. Never: fails on a line that
makes no sense. There is no slot in such a line.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from kvctl.target import Target, resolve_target


class Slot(NamedTuple):
    """The place of the word that is being typed."""

    command: Any
    path: str
    """The command, such as `fault kill`. Empty for `kvctl` itself."""
    param: Any
    """The argument or the option whose value is being typed. None for a command or an option."""
    typed: str
    """What there is of the word."""
    before: str = ""
    """What stands before it without a blank, such as `--mode=`."""
    connect: str | None = None
    """The value of `--connect`, if it was given."""
    pinned: Target | None = None
    """The target of the console or shell in which the line is typed."""

    @property
    def target(self) -> Target:
        """The cluster to ask for candidates. Raises `KvError`."""
        return self.pinned if self.pinned and not self.connect else resolve_target(self.connect)


def slot_of(tree: Any, words: Sequence[str], typed: str) -> Slot | None:
    """The slot of the word that follows these words. None if nothing can stand there."""
    command, path, connect = tree, "", None
    option: Any = None
    literal, place = False, 0
    for word in words:
        if option is not None:
            connect = word if option.name == "connect" else connect
            option = None
        elif word == "--" and not literal:
            literal = True
        elif word.startswith("-") and word != "-" and not literal:
            option = _takes_value(command, word)
        elif getattr(command, "commands", None) is None:
            place += 1
        elif word in command.commands:
            command, path = command.commands[word], f"{path} {word}".strip()
        else:
            return None
    if option is not None:
        return Slot(command, path, option, typed, connect=connect)
    if typed.startswith("-") and not literal:
        name, equals, value = typed.partition("=")
        option = _takes_value(command, name) if equals else None
        if option is not None:
            return Slot(command, path, option, value, name + equals, connect)
        return None if equals else Slot(command, path, None, typed, connect=connect)
    if getattr(command, "commands", None) is not None:
        return Slot(command, path, None, typed, connect=connect)
    places = [param for param in command.params if param.param_type_name == "argument"]
    if place >= len(places) and not (places and places[-1].nargs == -1):
        return None
    return Slot(command, path, places[min(place, len(places) - 1)], typed, connect=connect)


def _takes_value(command: Any, word: str) -> Any:
    """The option of this name, if a value follows it."""
    for param in command.params:
        if param.param_type_name == "option" and word in param.opts and not param.is_flag:
            return param
    return None
