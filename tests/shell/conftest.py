"""The engines' tests run with the limit of SQLite before 3.32, which RHEL 8 has."""

import sqlite3

import pytest

from tests.harness.shell.sqlite import connect_with_old_limit


@pytest.fixture(autouse=True)
def few_variables(monkeypatch):
    monkeypatch.setattr(sqlite3, "connect", connect_with_old_limit)
