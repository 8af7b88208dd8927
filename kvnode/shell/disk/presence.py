"""Whether the paths of a data directory still lead to the files that the node has opened.

Promises: it names the first path that another program has deleted, moved or replaced. Never: reads a file.
One that is overwritten in place is damaged, and checksums find that.

An open file can still be written and synced when it has no name any more. Without this check a node would
go on acknowledging writes that its next start cannot find.
"""

from __future__ import annotations

import os

from kvnode.shell.descriptors import is_shortage

REMEDY = (
    "Writes that it acknowledged may be missing there. If it was moved, put it back and start the node. "
    "Otherwise start it on an empty directory, which its peers refill, or restore a backup"
)


class WatchedFiles:
    """Device and inode of each path, as they were when it was first checked."""

    def __init__(self) -> None:
        self._inodes: dict[str, tuple[int, int]] = {}
        self._named: set[str] = set()
        """Those that had a link count. A bind mount still leads to a file that has lost its last name,
        but some file systems count no links at all."""

    def loss(self, paths: list[str]) -> str:
        """What has happened to one of these paths; empty if nothing. All other paths are forgotten."""
        inodes = {}
        for path in paths:
            try:
                stat = os.stat(path)
            except OSError as error:
                return describe_loss(path, error)
            inode = inodes[path] = stat.st_dev, stat.st_ino
            if self._inodes.get(path, inode) != inode:
                return f"{path} was replaced"
            if stat.st_nlink:
                self._named.add(path)
            elif path in self._named:
                return f"{path} was deleted or replaced at the source of its mount"
        self._inodes = inodes
        self._named &= inodes.keys()
        return ""


def describe_loss(path: str, error: OSError) -> str:
    """Why a path cannot be used any more; empty if the error is not about the path."""
    if is_shortage(error):
        return ""
    if isinstance(error, FileNotFoundError):
        return f"{path} was deleted or moved"
    return f"{path} cannot be reached ({error.strerror})"
