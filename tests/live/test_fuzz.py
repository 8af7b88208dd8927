"""The babbler on real sockets, for a moment. `make fuzz` goes on for an hour."""

from __future__ import annotations

from pathlib import Path

from tests.harness.cases import many
from tests.harness.live.fuzz import fuzz


def test_nonsense_of_a_member_and_of_a_client_harms_no_real_node(tmp_path: Path) -> None:
    """Nobody dies, no bug is reported, no key is lost or stuck, and memory stays bounded."""
    assert fuzz(tmp_path, many(4, 8), 1) == []
