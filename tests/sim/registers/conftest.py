"""Fixtures of the exhaustive models."""

import gc

import pytest


@pytest.fixture
def without_garbage_collection():
    """States have no cycles, and the collector would walk them again and again."""
    was_enabled = gc.isenabled()
    gc.disable()
    yield
    if was_enabled:
        gc.enable()
