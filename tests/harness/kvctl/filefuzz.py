"""Seeded damage to the files that kvctl and kvnode read. Each function checks one seed."""

from __future__ import annotations

from pathlib import Path
from random import Random

from kvctl.client.endpoints import ConfigFile
from kvnode.config.tomlfile import TomlError, convert, read_toml

ENCODINGS = ("utf-8", "utf-8-sig", "utf-16", "utf-16-be")
PIECES = (*(bytes([c]) for c in b"[]{}\"'\\,;.=:\t\r\n\0\xff"), b"\xef\xbb\xbf", b"[" * 3000)


def damaged(rng: Random, data: bytes) -> bytes:
    """The bytes with a few pieces cut out, put in or doubled."""
    for _ in range(rng.randint(1, 3)):
        at = rng.randint(0, len(data))
        put = rng.choice((b"", rng.choice(PIECES), rng.randbytes(2), data[at : at + 20]))
        data = data[:at] + put + data[at + rng.choice((0, 0, 1, 5, len(data))) :]
    return data


def fuzz_toml(seed: int, folder: Path) -> None:
    """A damaged config.toml is read, or refused in one line."""
    rng = Random(seed)
    text = 'context = "prod"\n[contexts.prod]\nconnect = "a:1"  # Grüße\ntimeout = 2\n'
    (folder / "f").write_bytes(damaged(rng, text.encode(rng.choice(ENCODINGS))))
    try:
        convert(read_toml(folder / "f"), ConfigFile)
    except TomlError as error:
        assert len(str(error).splitlines()) == 1, f"seed {seed}: {error}"
