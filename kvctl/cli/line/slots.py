"""Which word of a command line is being typed: the name of a command, an option, or a value of some
argument. Pure.

    slot_of(tree, ["fault", "kill"], "n")  ─►  the argument NODE of `fault kill`, and "n" so far

Promises: it reads a line as the command line would, as far as it goes. Never: fails on a line that
makes no sense. There is no slot in such a line.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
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
    use_context: str | None = None

    @property
    def target(self) -> Target:
        """The cluster to ask for candidates. Raises `KvError`."""
        if self.pinned and not (self.connect or self.use_context):
            return self.pinned
        return resolve_target(self.connect, self.use_context)


def slot_of(tree: Any, words: Sequence[str], typed: str) -> Slot | None:
    """The slot of the word that follows these words. None if nothing can stand there."""
    command, path = tree, ""
    given: dict[str, str] = {}
    option: Any = None
    literal, place = False, 0
    for word in words:
        if option is not None:
            given[option.name] = word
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
    slot = partial(
        Slot, command, path, connect=given.get("connect"), use_context=given.get("use_context")
    )
    if option is not None:
        return slot(option, typed)
    if typed.startswith("-") and not literal:
        name, equals, value = typed.partition("=")
        option = _takes_value(command, name) if equals else None
        if option is not None:
            return slot(option, value, name + equals)
        return None if equals else slot(None, typed)
    if getattr(command, "commands", None) is not None:
        return slot(None, typed)
    places = [param for param in command.params if param.param_type_name == "argument"]
    if place >= len(places) and not (places and places[-1].nargs == -1):
        return None
    return slot(places[min(place, len(places) - 1)], typed)


def _takes_value(command: Any, word: str) -> Any:
    """The option of this name, if a value follows it."""
    for param in command.params:
        if param.param_type_name == "option" and word in param.opts and not param.is_flag:
            return param
    return None
