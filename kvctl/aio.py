"""Deprecated: import `AsyncClient` from `kvctl`."""

from kvctl.client.aio import AsyncClient
from kvctl.compat import deprecated

__all__ = ["AsyncClient"]
deprecated("the module kvctl.aio", "from kvctl import AsyncClient")
