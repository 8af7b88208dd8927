"""Output that waits in chunks. What many subscribers wait for is kept once.

Promises: equal chunks share their memory, and count once. Never: keeps a chunk that nobody waits for.
"""

from __future__ import annotations

from collections import deque

from kvnode import config


class SharedChunks:
    """The chunks of all connections of a node."""

    def __init__(self) -> None:
        self._chunks: dict[bytes, tuple[bytes, int]] = {}
        """Content -> the one object that has it, and the number of references to that."""
        self.size = 0
        """The bytes of memory that chunks and references take."""

    def acquire(self, content: bytes) -> bytes:
        """The shared chunk with this content."""
        chunk, references = self._chunks.get(content, (content, 0))
        self._chunks[chunk] = chunk, references + 1
        self.size += config.CHUNK_REFERENCE_BYTES
        if not references:
            self.size += len(chunk) + config.CHUNK_OVERHEAD_BYTES
        return chunk

    def release(self, chunk: bytes) -> None:
        """One connection needs a chunk no more."""
        _, references = self._chunks.pop(chunk)
        self.size -= config.CHUNK_REFERENCE_BYTES
        if references > 1:
            self._chunks[chunk] = chunk, references - 1
        else:
            self.size -= len(chunk) + config.CHUNK_OVERHEAD_BYTES


class ChunkQueue:
    """The output of one connection that is not in its own buffer yet."""

    def __init__(self, shared: SharedChunks) -> None:
        self._shared = shared
        self._chunks: deque[bytes] = deque()
        self.size = 0
        """Its bytes, shared or not."""

    def extend(self, output: bytes) -> None:
        """Add output at the end."""
        for start in range(0, len(output), config.CHUNK_BYTES):
            self._chunks.append(self._shared.acquire(output[start : start + config.CHUNK_BYTES]))
        self.size += len(output)

    def move_to(self, buffer: bytearray) -> None:
        """Fill a connection's buffer to the size of a chunk."""
        while self._chunks and len(buffer) < config.CHUNK_BYTES:
            buffer += self._pop()

    def clear(self) -> None:
        """Drop all output."""
        while self._chunks:
            self._pop()

    def _pop(self) -> bytes:
        chunk = self._chunks.popleft()
        self._shared.release(chunk)
        self.size -= len(chunk)
        return chunk
