"""A pytest plugin that notes the columns which `tests/kvctl/cli/test_formats.py` of a release sees.

That test runs every command. `record.py` runs the release's own copy of it, with this file as a plugin.
"""

from __future__ import annotations

import os
from typing import Any

import pytest


@pytest.fixture(autouse=True)
def note_columns(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Append the header of the command under test to the file that `COLUMNS_FILE` names."""
    again = request.module.Runner.again

    def noting(runner: Any, line: str, form: str | None, header: bool | None = None) -> list[str]:
        lines = again(runner, line, form, header)
        if form == "tsv" and header:
            with open(os.environ["COLUMNS_FILE"], "a") as file:
                print(request.node.callspec.params["command"], lines[0], sep="\t", file=file)
        return lines

    monkeypatch.setattr(request.module.Runner, "again", noting)
