"""The file `results.json`: the latest result of each benchmark, and where it was measured."""

from __future__ import annotations

import os
import platform
import subprocess
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import TypeVar

import msgspec

ROOT = Path(__file__).parents[1]
FILE = "bench/results.json"

T = TypeVar("T")
Samples = dict[str, dict[str, list[float]]]
"""System -> quantity -> its value in each round."""


class Result(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """One run of a benchmark."""

    version: str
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
    except (OSError, subprocess.CalledProcessError):
        return "unknown"


def machine() -> str:
    """A description of this machine."""
    return f"{platform.machine()}, {os.cpu_count()} cores, Python {platform.python_version()}"


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median with its range: `1,200 (1,150–1,310)`."""
    middle, low, high = (f"{pick(values):,.{digits}f}" for pick in (median, min, max))
    return f"{middle} ({low}–{high})" if len(values) > 1 else middle


def ratios(values: Sequence[float], baseline: Sequence[float]) -> list[float]:
    """The ratio within each round."""
    return [value / base for value, base in zip(values, baseline, strict=True)]


def in_turn(systems: Sequence[T], rounds: int) -> list[T]:
    """Each system once per round. Each round begins with another one."""
    count = len(systems)
    return [systems[(first + step) % count] for first in range(rounds) for step in range(count)]
