"""How far a merge has come, in a file under kvctl's home, so that the same command can resume it."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path

import msgspec
from msgspec import Struct, field

from kvctl.client.endpoints import NoHome, home
from kvctl.local.faultlog import write_whole


class MergeProgress(Struct, kw_only=True):
    """The state after the last finished batch."""

    entries: int = 0
    """How many of the selected entries are done."""
    restored: int = 0
    skipped: int = 0
    expired: int = 0
    failed: int = 0
    table_id: str = field(default_factory=lambda: secrets.token_hex(8))


class MergeCheckpoint:
    """The progress of one merge. Where it cannot be stored, the merge goes on without."""

    def __init__(self, merge: tuple[object, ...], warn: Callable[[str], None]) -> None:
        """`merge` has all that tells this merge from another one."""
        self._warn = warn
        self.path: Path | None = None
        self.progress = MergeProgress()
        self.resumed = False
        try:
            self.path = home() / "merges" / f"{sha256(repr(merge).encode()).hexdigest()[:32]}.json"
            if self.path.exists():
                self.resumed = True
                self.progress = msgspec.json.decode(self.path.read_bytes(), type=MergeProgress)
        except (NoHome, OSError, ValueError) as error:
            warn(f"the progress of an earlier merge cannot be read, so it starts over: {error}")

    def save(self) -> None:
        """Store the progress."""
        if self.path is None:
            return
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            write_whole(self.path, self.progress)
        except OSError as error:
            self._warn(f"the progress cannot be saved: {error}")
            self.remove()
            self.path = None

    def remove(self) -> None:
        """The next merge starts from the beginning."""
        if self.path is not None and os.path.exists(self.path):
            self.path.unlink()
