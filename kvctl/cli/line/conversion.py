"""A quick conversion of plain parameters, so that `kvctl get` does not have to load pydantic.

Promises: strings, lists of them, whole numbers and flags are converted as typer does it. Parameters
of other types are left to typer. If typer changes inside, this module does nothing, and each command
takes 70 ms longer.

Typer converts every parameter through pydantic, whose import doubles the start-up time. So this module
overrides the method `process_value`. It does that on each parameter, because typer takes no subclass.
"""

from __future__ import annotations

from typing import Any

import typer

from kvctl.cli.line.help import SETTINGS


class Plain:
    """The `process_value` of one plain parameter."""

    def __init__(self, param: Any, kind: type, least: float | None, most: float | None) -> None:
        self._param = param
        self._kind = kind
        self._least = least
        self._most = most

    def __call__(self, ctx: Any, value: Any) -> Any:
        """Convert a value, and pass it through the callback. Typer reports one that is missing."""
        param = self._param
        if param.required and value in (None, (), []):
            return type(param).process_value(param, ctx, value)
        value = self._coerce(value, param, ctx)
        return value if param.callback is None else param.callback(ctx, param, value)

    def _coerce(self, value: Any, param: Any, ctx: Any) -> Any:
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
        if descriptor is None or kind not in (str, int, bool, list[str]):
            continue
        info = descriptor.parameter_info
        if info.parser is None:
            param.process_value = Plain(param, kind, info.min, info.max)
    for below in getattr(command, "commands", {}).values():
        quicken(below)
