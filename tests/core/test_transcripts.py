"""Transcripts of one node: what it is told, and what it sends and writes. They are read before the code.

`transcripts/*.txt` are kept as they are played today; after a change on purpose

    pytest tests/core/test_transcripts.py --update

writes them again, and the difference is read like code.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.harness.core.transcript import replay

TRANSCRIPTS = sorted((Path(__file__).parent / "transcripts").glob("*.txt"))


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_a_node_does_what_its_transcript_says(path: Path, request: pytest.FixtureRequest) -> None:
    """Every message, write and note, in this order."""
    told = replay(path.read_text())
    if request.config.getoption("--update"):
        path.write_text(told)
    assert told == path.read_text()
