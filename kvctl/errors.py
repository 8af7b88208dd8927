"""Deprecated: import the errors from `kvctl`."""

from kvctl.client.errors import (
    Conflict,
    Indeterminate,
    Invalid,
    KvError,
    NoEndpoint,
    Overloaded,
    Refused,
    Unavailable,
    error_of,
)
from kvctl.client.items import NotFound
from kvctl.compat import deprecated

__all__ = [
    "Conflict", "Indeterminate", "Invalid", "KvError", "NoEndpoint", "NotFound", "Overloaded",
    "Refused", "Unavailable", "error_of",
]  # fmt: skip
deprecated("the module kvctl.errors", "from kvctl import KvError, ...")
