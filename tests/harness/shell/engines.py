"""The storage engines as test parameters."""

from __future__ import annotations

from importlib.util import find_spec

import pytest

from kvnode.shell.engines import ENGINES

needs_rocksdict = pytest.mark.skipif(
    find_spec("rocksdict") is None, reason="needs rocksdict, which has no wheel for every Python"
)
ENGINE_CASES = [
    pytest.param(name, marks=needs_rocksdict if name == "rocksdb" else ()) for name in ENGINES
]
