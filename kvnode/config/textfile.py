"""Text files as editors and spreadsheets save them: which encoding, and whether they are text. And
the one way to open a file that is to hold data or key names.

Promises: UTF-8, UTF-16 and UTF-32 are told apart by the first bytes, with or without a byte order
mark (BOM). Never: asks the locale, or guesses a legacy code page.
"""

from __future__ import annotations

import codecs
import os
import stat
from contextlib import suppress

BOM = "\ufeff"
_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark is its first half
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_ZEROS: dict[tuple[bool, ...], str] = {
    (False, True, False, True): "utf-16-le",
    (True, False, True, False): "utf-16-be",
    (False, True, True, True): "utf-32-le",
    (True, True, True, False): "utf-32-be",
}
"""Which of the first four bytes are zero where a file begins with ASCII and has no mark."""
_BINARY = (
    (b"\x1f\x8b", "a gzip file"),
    (b"PK\x03\x04", "a zip archive or a spreadsheet (.xlsx, .ods)"),
    (b"\xd0\xcf\x11\xe0", "an Office file (.xls, .doc)"),
    (b"BZh91AY", "a bzip2 file"),
    (b"\xfd7zXZ\x00", "an xz file"),
    (b"\x28\xb5\x2f\xfd", "a zstd file"),
    (b"7z\xbc\xaf", "a 7-Zip archive"),
    (b"SQLite format 3\x00", "an SQLite database"),
    (b"REDIS00", "a Redis snapshot (RDB)"),
    (b"PAR1\x15", "a Parquet file"),
    (b"%PDF-", "a PDF"),
    (b"{\\rtf", "rich text (RTF)"),
)


def encoding_of(head: bytes) -> str:
    """The codec of a text that begins with these bytes. It leaves a BOM in the text."""
    for mark, encoding in _MARKS:
        if head.startswith(mark):
            return encoding
    return _ZEROS.get(tuple(byte == 0 for byte in head[:4]), "utf-8")


def binary_format(head: bytes) -> str:
    """The name of the binary format that begins with these bytes; empty if none is known."""
    if head[257:262] == b"ustar" and b"\x00" in head[:257]:
        return "a tar archive"
    return next((name for magic, name in _BINARY if head.startswith(magic)), "")


def private(path: str | os.PathLike[str], flags: int) -> int:
    """An `opener` for `open`: only its owner may read a file that it makes or overwrites."""
    descriptor = os.open(path, flags | os.O_CLOEXEC, 0o600)
    status = os.fstat(descriptor)
    if flags & os.O_TRUNC and stat.S_ISREG(status.st_mode) and status.st_uid == os.geteuid():
        with suppress(OSError):  # this file system has no modes
            os.fchmod(descriptor, 0o600)
    return descriptor
