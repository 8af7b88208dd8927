"""A quick conversion of plain parameters, so that `kvctl get` does not have to load pydantic.

Promises: strings, lists of them, whole numbers and flags are converted as typer does it. Parameters
of other types are left to typer. If typer changes inside, this module does nothing, and each command
takes 70 ms longer.

Typer 0.29 converts every parameter through a pydantic adapter, which it makes on first use and
keeps in `_runtime_param`. This module puts a few lines of its own there first, which halves the
start-up time.
"""

from __future__ import annotations

from typing import Any

import typer

from kvctl.cli.line.help import SETTINGS


class Plain:
    """A conversion with the methods that typer calls."""

    def __init__(self, kind: type, least: float | None, most: float | None) -> None:
        self._kind = kind
        self._least = least
        self._most = most

    def coerce(self, value: Any, param: Any, ctx: Any) -> Any:
        """Convert a word of the command line. Raises the usage error of typer."""
        if self._kind == list[str]:
            return () if value is None else list(value)
        if value is None or self._kind is str or isinstance(value, bool):
            return value
        try:
            number = int(value)
        except ValueError:
            raise typer.BadParameter(
                f"{value!r} is not a whole number", ctx=ctx, param=param
            ) from None
        if (self._least is not None and number < self._least) or (
            self._most is not None and number > self._most
        ):
            low = "any" if self._least is None else f"{self._least}"
            high = "any" if self._most is None else f"{self._most}"
            raise typer.BadParameter(f"{number} is not in {low}..{high}", ctx=ctx, param=param)
        return number


def quicken(command: Any) -> None:
    """Set the conversion of a command's plain parameters, and of those of its subcommands."""
    # Typer makes the help option on first use and keeps it. Make it now, to set its conversion.
    for param in (*command.params, command.get_help_option(typer.Context(command, **SETTINGS))):
        descriptor = getattr(param, "type_descriptor", None)
        kind = getattr(descriptor, "annotation", None)
        if (
            descriptor is None
            or kind not in (str, int, bool, list[str])
            or getattr(param, "_runtime_param", 0) is not None
        ):
            continue
        info = descriptor.parameter_info
        if info.parser is None:
            param._runtime_param = Plain(kind, info.min, info.max)
    for below in getattr(command, "commands", {}).values():
        quicken(below)
