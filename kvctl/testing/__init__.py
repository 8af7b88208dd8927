"""A temporary cluster of real nodes, for the tests of an application (docs/python.md).

with cluster(nodes=3) as c:
    c.kill("n2")
    c.client().put("k", b"v")

temporary.py   the cluster, its addresses and its faults. Read this first
emptying.py    deletes all keys, scripts and tables
plugin.py      the pytest fixture `kv_cluster`
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kvctl.testing.temporary import NodeAddresses, TemporaryCluster, cluster

__all__ = ["NodeAddresses", "TemporaryCluster", "cluster"]


def __getattr__(name: str) -> Any:
    """Import a name when it is first used, because every run of pytest loads this package."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module("kvctl.testing.temporary"), name)
