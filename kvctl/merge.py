"""Deprecated: import the merge functions from `kvctl`."""

from kvctl.client.merge import Change, Merge, last_write, merged, union, union_by
from kvctl.compat import deprecated

__all__ = ["Change", "Merge", "last_write", "merged", "union", "union_by"]
deprecated("the module kvctl.merge", "from kvctl import last_write, union, union_by")
