"""Deprecated: import `Item`, `Sibling` and `Written` from `kvctl`."""

from kvctl.client.items import Item, Sibling, Written
from kvctl.compat import deprecated

__all__ = ["Item", "Sibling", "Written"]
deprecated("the module kvctl.model", "from kvctl import Item, Sibling, Written")
