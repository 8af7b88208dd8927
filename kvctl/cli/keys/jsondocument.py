"""A JSON text of any size, which is read one value at a time."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import IO

from kvctl.cli.keys import exportline
from kvctl.cli.keys.exportline import BOM, DECODER, Number, json_problem
from kvctl.client.errors import Invalid

PIECE_CHARS = 64 * 1024
"""How much of a JSON document is read at once."""
SPACE = f" \t\r\n{BOM}\x1a\x1e"
"""What may stand between records: also the end-of-file mark of DOS, and the separator of RFC 7464."""
_SPACES = re.compile(f"[{SPACE}]*")


class JsonDocument:
    """A JSON text that is read piece by piece, one value at a time."""

    def __init__(self, text: IO[str]) -> None:
        self._text = text
        self._buffer = ""
        self._at = 0
        self._line = 1
        """The number of the line in which `_at` is."""

    def _fill(self) -> bool:
        """Read at least as much again as is held. False at the end of the text."""
        piece = self._text.read(max(PIECE_CHARS, len(self._buffer) - self._at))
        self._buffer, self._at = self._buffer[self._at :] + piece, 0
        return bool(piece)

    def _move(self, to: int) -> None:
        self._line += self._buffer.count("\n", self._at, to)
        self._at = to

    def more(self) -> bool:
        """Skip white space, and say whether anything follows."""
        while True:
            spaces = _SPACES.match(self._buffer, self._at)
            assert spaces is not None
            self._move(spaces.end())
            if len(self._buffer) - self._at > 1000 or not self._fill():
                return self._at < len(self._buffer)

    def take(self, pattern: str) -> re.Match[str] | None:
        """Skip what matches this short pattern, if that comes next."""
        self.more()
        found = re.compile(pattern).match(self._buffer, self._at)
        if found:
            self._move(found.end())
        return found

    def value(self) -> tuple[int, object, str]:
        """The next value: its first line, what it is, and its text. Raises `Invalid`."""
        self.more()
        while True:
            try:
                found, end = DECODER.raw_decode(self._buffer, self._at)
            except (ValueError, RecursionError) as error:
                line, cut = self._line, False
                if isinstance(error, json.JSONDecodeError):
                    line += self._buffer.count("\n", self._at, error.pos)
                    cut = error.msg.startswith("Unterminated") or error.pos > len(error.doc) - 16
                if cut:
                    exportline.check_length(self._buffer, self._line, self._at)
                if not cut or not self._fill():
                    end_ = ", where the file ends: it may be cut off" * cut
                    raise Invalid(
                        f"line {line} is not valid JSON, {json_problem(error)}{end_}"
                    ) from None
            else:
                line, raw = self._line, self._buffer[self._at : end]
                self._move(end)
                return line, found, raw

    def items(self) -> Iterator[tuple[int, str, int]]:
        """Line, text and number of each item of an array whose bracket was just taken. Raises `Invalid`."""
        item = 0
        while not self.take(r"\]"):
            if not self.more():
                raise Invalid("the JSON array has no closing ]: the file was cut off")
            if item and not self.take(","):
                raise Invalid(f"line {self._line} is not valid JSON: a comma or ] is missing")
            if item and self.take(r"\]"):  # a comma after the last item means nothing else
                return
            line, _, raw = self.value()
            item += 1
            yield line, raw, item

    def names(self) -> Iterator[str]:
        """The names in an object whose brace was just taken. The caller takes each `value`."""
        is_first = True
        while not self.take(r"\}"):
            if not self.more():
                raise Invalid("the JSON object has no closing }: the file was cut off")
            if not is_first and not self.take(","):
                raise Invalid(f"line {self._line} is not valid JSON: a comma or }} is missing")
            if not is_first and self.take(r"\}"):
                return
            line, name, _ = self.value()
            if isinstance(name, Number) or not isinstance(name, str) or not self.take(":"):
                raise Invalid(f"line {line} is not valid JSON: a name and a colon are expected")
            is_first = False
            yield name
