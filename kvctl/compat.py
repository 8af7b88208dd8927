"""Deprecated names: what a release offered, and where it lives now.

Promises: each name here keeps working, and its use raises a `DeprecationWarning` that names the
replacement. Never: loses a name (`tests/releases` holds the record). Never: imports the client or
the command line, which both import this module.

The modules `errors.py`, `merge.py`, `model.py` and `aio.py` beside this one only import and warn.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping, Sequence
from typing import Any

MODULES = ("aio", "errors", "merge", "model")
OPTIONS = {
    "delete": ("if_absent", "siblings", "ttl"),
    "get_merged": ("story", "via"),
    "put_many": ("context", "if_match"),
}
"""Method of a client -> the keyword arguments that it takes without listing them."""
COMPLETION_FLAGS = ("--install-completion", "--show-completion")
"""Typer's own flags. The scripts that they write ask with `_KVCTL_COMPLETE=complete_SHELL`."""
KEY_IDS = {
    "again_fault": ("new_fault", "n"),
    "run_scenario": ("new_fault", "n"),
    "resume_repair": ("pause_repair", "P"),
}
"""Id in `keys.toml` -> the id that does its job, and the default key of that one."""


def deprecated(name: str, instead: str, *, depth: int = 1) -> None:
    """Warn about the use of a name, at the line that is `depth` calls above the caller."""
    message = f"kvctl: {name} is deprecated; use {instead}"
    warnings.warn(message, DeprecationWarning, stacklevel=2 + depth)


def deprecated_options(
    method: Callable[..., object],
    given: Mapping[str, object],
    refusal: Callable[[Callable[..., object], Mapping[str, object]], TypeError],
) -> dict[str, Any]:
    """The deprecated keyword arguments of a call. Raises the `refusal` of all other unknown ones."""
    name = method.__name__
    if unknown := {key: value for key, value in given.items() if key not in OPTIONS[name]}:
        raise refusal(method, unknown)
    for option in given:
        deprecated(f"{name}({option}=)", "get() or put() with that option", depth=2)
    return dict(given)


def _in_admin(name: str) -> Callable[..., Any]:
    def method(self: Any, *args: Any, **options: Any) -> Any:
        deprecated(f"Client.{name}", f"Client.admin.{name}()")
        return getattr(self.admin, name)(*args, **options)

    method.__name__, method.__doc__ = name, f"Deprecated: use `admin.{name}()`."
    return method


class DeprecatedMembers:
    """The members of `Client` that live in `Client.admin`."""

    ask_each = _in_admin("ask_each")
    cancel = _in_admin("cancel")
    clear_staged = _in_admin("clear_staged")
    commit = _in_admin("commit")
    dated = _in_admin("dated")
    events = _in_admin("events")
    explain = _in_admin("explain")
    plan = _in_admin("plan")
    pump = property(_in_admin("pump"))
    ring = _in_admin("ring")
    stage = _in_admin("stage")
    status = _in_admin("status")
    welcome = _in_admin("welcome")


def has_completion_flag(words: Sequence[str]) -> bool:
    """Whether one of `COMPLETION_FLAGS` is among the words before a command."""
    flags = [word for word in words if word in COMPLETION_FLAGS]
    for flag in flags:
        deprecated(flag, "kvctl completion bash|zsh|fish")
    return bool(flags)


def current_key_ids(keys: Mapping[str, str]) -> dict[str, str]:
    """A key map in which the key of each deprecated id is one more key of its replacement."""
    current = {name: key for name, key in keys.items() if name not in KEY_IDS}
    for name, (instead, default) in KEY_IDS.items():
        if name in keys:
            deprecated(f"the id {name} in keys.toml", instead)
            current[instead] = f"{current.get(instead, default)},{keys[name]}"
    return current
