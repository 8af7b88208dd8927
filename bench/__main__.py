"""Run benchmarks, save their results, and regenerate docs/performance.md and the README's figures."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Sequence

from bench import page
from bench.entries import ENTRIES
from bench.results import ROOT


def run(name: str, arguments: Sequence[str], *, save: bool) -> int:
    """Run one benchmark in a process of its own. Returns its exit code."""
    print(f"{name}: {ENTRIES[name].title}", file=sys.stderr)
    began = time.monotonic()
    environment = os.environ | {page.NO_SAVE: "" if save else "1", "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, "-m", *ENTRIES[name].program.split(), *arguments]
    with subprocess.Popen(command, cwd=ROOT, env=environment) as process:
        try:
            code = process.wait()
        except KeyboardInterrupt:
            process.wait()  # It got the Ctrl-C too, and has servers to stop.
            sys.exit(130)
    outcome = "failed" if code else "finished"
    print(f"{name} {outcome} after {time.monotonic() - began:.0f} s", file=sys.stderr)
    return code


def main(argv: Sequence[str]) -> int:
    """Run what the command line asks for. A failed benchmark does not stop the next one."""
    parser = argparse.ArgumentParser("python -m bench", description=__doc__)
    parser.add_argument("--list", action="store_true", help="list the benchmarks")
    parser.add_argument("--render", action="store_true", help="only regenerate the pages")
    parser.add_argument("--no-save", action="store_true", help="only print the results")
    parser.add_argument("name", nargs="?", help="one benchmark, instead of the default set")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, help="passed on to that benchmark")
    options = parser.parse_args(argv)
    if options.name and options.name not in ENTRIES:
        parser.error(f"unknown benchmark {options.name!r}; choose from {', '.join(ENTRIES)}")
    if options.list:
        for name, entry in ENTRIES.items():
            print(f"{name:14} {'default' if entry.default else '':8} {entry.title}")
        return 0
    if options.render:
        page.write(ROOT)
        return 0
    defaults = [name for name, entry in ENTRIES.items() if entry.default]
    names = [options.name] if options.name else defaults
    codes = [run(name, options.arguments, save=not options.no_save) for name in names]
    return next(filter(None, codes), 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
