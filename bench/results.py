"""The file `results.json`: the latest result of each benchmark, and where it was measured."""

from __future__ import annotations

import hashlib
import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median

import msgspec

ROOT = Path(__file__).parents[1]
FILE = "bench/results.json"
RELEASES = "bench/releases.json"
"""Version -> the digest of its code. `make release` adds to it."""

Samples = dict[str, dict[str, list[float]]]
"""System -> quantity -> its value in each round."""


class Result(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """One run of a benchmark."""

    code: str
    """The `code_digest` of what was measured."""
    commit: str
    machine: str
    method: str
    report: list[str]
    """Lines of Markdown."""
    samples: Samples = {}


def load(root: Path) -> dict[str, Result]:
    """The results of a checkout, by the name of their benchmark."""
    try:
        return msgspec.json.decode((root / FILE).read_bytes(), type=dict[str, Result])
    except msgspec.DecodeError as error:
        raise SystemExit(f"{FILE} is invalid: {error}") from None


def save(root: Path, name: str, result: Result) -> None:
    """Replace the result of one benchmark."""
    results = dict(sorted((load(root) | {name: result}).items()))
    (root / FILE).write_bytes(msgspec.json.format(msgspec.json.encode(results), indent=1) + b"\n")


def commit(root: Path) -> str:
    """The current commit, with `-dirty` if code has changed since."""

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=root, text=True).strip()

    try:
        changed = git("status", "--porcelain", "--", "*.py", "*.c", "*.lua")
        return git("rev-parse", "--short=8", "HEAD") + ("-dirty" if changed else "")
    except OSError, subprocess.CalledProcessError:
        return "unknown"


def code_digest(root: Path) -> str:
    """What identifies the product's source in a checkout. Tests, docs and benchmarks do not count.

    The version string cannot do that: the commits before and after a release carry it too.
    """
    digest = hashlib.sha256()
    paths = [path for package in ("kvctl", "kvnode") for path in (root / package).rglob("*")]
    for path in sorted(paths):
        if path.suffix in (".py", ".lua"):
            digest.update(path.relative_to(root).as_posix().encode() + b"\0")
            digest.update(path.read_bytes() + b"\0")
    return digest.hexdigest()[:16]


def releases(root: Path) -> dict[str, str]:
    """Version -> the digest of its code."""
    return msgspec.json.decode((root / RELEASES).read_bytes(), type=dict[str, str])


def record_release(root: Path, version: str, source: Path) -> None:
    """Note that the code in `source` is that of a release."""
    digests = releases(root) | {version: code_digest(source)}
    (root / RELEASES).write_bytes(msgspec.json.format(msgspec.json.encode(digests)) + b"\n")


def release_of(code: str) -> str | None:
    """The release whose code has this digest."""
    return next((version for version, digest in releases(ROOT).items() if digest == code), None)


def interpreter() -> str:
    """The Python that runs the benchmark, and with it the nodes and the clients.

    Distributions optimise theirs, so that it is faster than a plain build of the same version.
    """
    name = f"Python {platform.python_version()}"
    if Path(sys.executable).resolve().parent != Path("/usr/bin"):
        return name
    try:
        distribution = platform.freedesktop_os_release()["NAME"].split()[0]
    except OSError:
        distribution = "the system"
    return f"{distribution}'s {name}, `/usr/bin/python3`"


def machine() -> str:
    """A description of this machine and of the interpreter."""
    return f"{platform.machine()}, {os.cpu_count()} cores, {interpreter()}"


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median with its range: `1,200 (1,150–1,310)`."""
    middle, low, high = (f"{pick(values):,.{digits}f}" for pick in (median, min, max))
    return f"{middle} ({low}–{high})" if len(values) > 1 else middle


def ratios(values: Sequence[float], baseline: Sequence[float]) -> list[float]:
    """The ratio within each round."""
    return [value / base for value, base in zip(values, baseline, strict=True)]


def in_turn[T](systems: Sequence[T], rounds: int) -> list[T]:
    """Each system once per round. Each round begins with another one."""
    count = len(systems)
    return [systems[(first + step) % count] for first in range(rounds) for step in range(count)]
