"""Reads the terminal, in place of Textual's reader, which ends at the first byte that is not UTF-8.

Promises: no input ends the reader. An escape sequence that means nothing is dropped whole, and pasted
text stays text, so that neither is taken for keys such as `q`. Never: keeps more than `PASTE_BYTES_MAX`
of a paste, or `SEQUENCE_BYTES_MAX` of an unfinished sequence.
"""

from __future__ import annotations

import codecs
import os
import re
import select
import time
from collections.abc import Iterator

from textual import constants, events
from textual._xterm_parser import XTermParser
from textual.drivers.linux_driver import LinuxDriver
from textual.message import Message

PASTE_BYTES_MAX = 1_000_000
"""More than any widget takes, so a paste that is cut here is refused there."""
SEQUENCE_BYTES_MAX = 4_096
KNOWN_CHARS_MAX = 32
"""Textual knows no longer sequence."""
PASTE_SILENCE_S = 3.0
"""A paste without its end mark is over after this time."""
CELLS_MAX = 4_000
"""A report of a wider or higher terminal is ignored."""
READ_BYTES, POLL_S = 65_536, 0.05
ESC, PASTE_START, PASTE_END, FOCUS_IN = b"\x1b", b"\x1b[200~", b"\x1b[201~", "\x1b[I"
_SEQUENCE = re.compile(
    rb"""\x1b (?:
        (?P<ignored> \[M... | [\]P_^X] [^\x07\x1b]* (?:\x07|\x1b\\) )  # X10 mouse; OSC, DCS, ...
      | \[ (?!M) (?: \[[A-E] | \d+\$ | [0-?]* [ -/]* [@-~] )           # CSI; Linux console, rxvt
    )""",
    re.VERBOSE | re.DOTALL,
)
_UNFINISHED = re.compile(rb"\x1b(?:\[M.{0,2}|\[[ -?]*|[\]P_^X][^\x07\x1b]*\x1b?)?", re.DOTALL)


class InputDecoder:
    """Turns the bytes of a terminal into Textual's events."""

    def __init__(self) -> None:
        self._parser = XTermParser()
        self._decode = codecs.getincrementaldecoder("utf-8")("ignore").decode
        self._recent = ""
        """The last characters that the parser was given."""
        self._pending = b""
        self._paste: bytearray | None = None

    def feed(self, data: bytes) -> Iterator[Message]:
        """The events that these bytes complete."""
        self._pending += data
        while pending := self._pending:
            if self._paste is not None:
                text, end, self._pending = pending.partition(PASTE_END)
                if not end:  # the last bytes may be the beginning of the mark
                    text, self._pending = text[: -len(PASTE_END)], text[-len(PASTE_END) :]
                self._paste += text[: PASTE_BYTES_MAX - len(self._paste)]
                if not end:
                    return
                yield events.Paste(self._paste.decode("utf-8", "surrogateescape"))
                self._paste = None
            elif found := _SEQUENCE.match(pending):
                self._pending = pending[found.end() :]
                if found[0] == PASTE_START:
                    self._paste = bytearray()
                elif not found["ignored"]:
                    yield from self._sequence(found[0].decode())
            elif len(pending) <= SEQUENCE_BYTES_MAX and _UNFINISHED.fullmatch(pending):
                return
            else:
                text, mark, rest = pending[1:].partition(ESC)
                self._pending = mark + rest
                yield from self._parsed(self._decode(pending[:1] + text))

    def idle(self, silent_s: float) -> Iterator[Message]:
        """The events that follow from so long a silence: a lone ESC is the escape key."""
        yield from self._parser.tick()
        if self._paste is not None:
            if silent_s >= PASTE_SILENCE_S:
                yield from self.feed(PASTE_END)
        elif silent_s >= constants.ESCAPE_DELAY:
            if self._pending == ESC:
                yield from self._parsed(FOCUS_IN)[:-1]  # what the parser still holds comes first
                yield events.Key("escape", "\x1b")
            self._pending = b""

    def _sequence(self, text: str) -> list[Message]:
        """Textual types an unknown sequence as keys once the next one begins. So a known sequence
        goes before this one and after it, and only the events between the two count.
        """
        earlier = self._parsed(FOCUS_IN)[:-1]
        found = self._parsed(text)
        self._parsed(FOCUS_IN)
        return earlier + found if len(text) <= KNOWN_CHARS_MAX else earlier

    def _parsed(self, text: str) -> list[Message]:
        # Where bytes were dropped, the rest may join to a paste mark. The parser would then take no key.
        recent = self._recent + text
        self._recent = recent[-len(PASTE_START) :]
        if PASTE_START.decode() in recent:
            self._parser, self._recent = XTermParser(), ""
            return []
        try:
            found = list(self._parser.feed(text)) if text else []
        except ValueError, ArithmeticError, LookupError:  # such as a key beyond Unicode
            self._parser = XTermParser()
            return []
        return list(filter(_makes_sense, found))


def _makes_sense(event: Message) -> bool:
    if isinstance(event, events.Resize):
        return all(0 < cells <= CELLS_MAX for cells in event.size)
    if isinstance(event, events.Key):
        return not any("\ud800" <= char <= "\udfff" for char in event.character or "")
    return True


class TolerantDriver(LinuxDriver):
    """Textual's driver for terminals, with the reader above."""

    def run_input_thread(self) -> None:
        """Read the terminal until the console ends or is suspended."""
        decoder = InputDecoder()
        heard = time.monotonic()
        while not self.exit_event.is_set():
            if not select.select([self.fileno], [], [], POLL_S)[0]:
                found = decoder.idle(time.monotonic() - heard)
            elif data := self._read():
                found, heard = decoder.feed(data), time.monotonic()
            else:
                return  # the terminal is gone, and `ending.py` closes the console
            for event in found:
                self.process_message(event)

    def _read(self) -> bytes:
        try:
            return os.read(self.fileno, READ_BYTES)
        except OSError:
            return b""
