"""Pytest with a quick start. For most planted bugs the start takes longer than the test.

python -m tests.mutants.quick ARGUMENTS OF PYTEST
"""

import gc
import sys

PLUGINS = ("--disable-plugin-autoload", "-p", "pytest_timeout", "-p", "kvctl.testing.plugin")


class CollectGarbage:
    """Turns the garbage collector on once all modules are imported."""

    def pytest_collection_finish(self):
        gc.enable()


if __name__ == "__main__":
    gc.disable()
    import pytest

    sys.exit(pytest.main([*PLUGINS, *sys.argv[1:]], plugins=[CollectGarbage()]))
