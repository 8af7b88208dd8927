"""Plants bugs in copies of the source and runs their catchers, each in a process of its own.

Promises: works in a temporary copy, and ends whatever it started, by its own process group; the
failure of a test or seed means something only if the unmutated copy passes it. Never: changes the tree.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import psutil

from tests.mutants.listing import (
    Ended,
    Fate,
    Mutant,
    Result,
    Wrong,
    fate_of,
    is_seeds,
    planted,
)

ROOT = Path(__file__).parents[2]
LEFT_OUT = shutil.ignore_patterns("__pycache__", ".*", "*.egg-info", "build")
BASELINE_S = 1_800
BASELINE_TESTS = 40
"""So many tests share a process."""
TELLS = ("-x", "-q", "-rfE", "--tb=no", "-p", "no:cacheprovider")

Tell = Callable[[Result], None]


class Bench:
    """A temporary folder with a copy of the source in it."""

    def __init__(self, home: Path, root: Path = ROOT) -> None:
        self._home = home
        self._running: set[subprocess.Popen[str]] = set()
        self._stopped = False
        self.base = home / "base"
        shutil.copytree(root, self.base, ignore=LEFT_OUT)
        told = self.run_code(
            "import kvnode, kvctl, tests; print(kvnode.__file__, kvctl.__file__, tests.__file__)"
        )
        if any(not path.startswith(str(self.base)) for path in told.split()):
            raise Wrong(f"not the copy in {self.base} would be tested, but {told}")

    def run_code(self, code: str) -> str:
        """What a piece of code prints in the copy."""
        done = subprocess.run(
            [sys.executable, "-c", code],
            cwd=self.base,
            env=_environment(self.base),
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        return done.stdout if not done.returncode else done.stderr

    # ---- the unmutated tree ----------------------------------------------------------------

    def compile(self) -> None:
        """Write the bytecode of the source and the tests, which each copy then shares."""
        for words in (
            ("compileall", "-q", "kvctl", "kvnode", "bench", "tools"),
            ("tests.mutants.quick", "--co"),
        ):
            subprocess.run(
                [sys.executable, "-m", *words],
                cwd=self.base,
                env=_environment(self.base),
                capture_output=True,
                check=False,
            )

    def baseline(self, catchers: Sequence[str], jobs: int) -> list[str]:
        """What fails though nothing is planted."""
        tests = sorted(catcher for catcher in catchers if not is_seeds(catcher))
        groups = [
            (*tests[at : at + BASELINE_TESTS],) for at in range(0, len(tests), BASELINE_TESTS)
        ]
        groups += [(catcher,) for catcher in filter(is_seeds, catchers)]
        with self._workers(jobs) as pool:
            return [wrong for wrong in pool.map(self._sound, groups) if wrong]

    def _sound(self, group: tuple[str, ...]) -> str:
        with _scratch(self._home) as scratch:
            ended = self._catch(group, self.base, scratch, BASELINE_S)
        if ended.code == 0:
            return ""
        return (
            f"{' '.join(group) if len(group) < 3 else 'the tests'}: exit "
            f"{ended.code}\n{ended.said[-2_000:]}"
        )

    # ---- the mutants -----------------------------------------------------------------------

    def try_all(
        self, mutants: Sequence[Mutant], jobs: int, tell: Tell, catchers: Sequence[str] = ()
    ) -> list[Result]:
        """What becomes of each, in their order. `catchers`: in place of the mutants' own, all of
        them.
        """
        with self._workers(jobs) as pool:
            running = {
                pool.submit(self.try_one, mutant, catchers): mutant.name for mutant in mutants
            }
            results: dict[str, Result] = {}
            for done in as_completed(running):
                results[running[done]] = done.result()
                tell(results[running[done]])
        shutil.rmtree(self._home / "copies", ignore_errors=True)
        return [results[mutant.name] for mutant in mutants]

    def try_one(self, mutant: Mutant, catchers: Sequence[str] = ()) -> Result:
        """Plant one bug, and have its catchers look for it, until one fails."""
        began = time.monotonic()
        with self._copy(mutant.file) as copy, _scratch(self._home) as scratch:
            try:
                _plant(mutant, copy)
            except (Wrong, OSError) as error:
                return _result(mutant, "stale", "", str(error), 0.0)
            fate: Fate = "survived"
            by = how = ""
            for catcher in catchers or mutant.caught_by:
                left = mutant.deadline_s - (time.monotonic() - began)
                ended = self._catch((catcher,), copy, scratch, left)
                fate, by, how = fate_of(mutant, catcher, ended)
                if fate != "survived":
                    break
        return _result(mutant, fate, by, how, time.monotonic() - began)

    @contextlib.contextmanager
    def _copy(self, file: str) -> Iterator[Path]:
        """This thread's copy of the source. Afterwards it has the sound text of this file again."""
        copy = self._home / "copies" / str(threading.get_ident())
        if not copy.exists():
            hidden = shutil.ignore_patterns(".*")
            shutil.copytree(self.base, copy, ignore=hidden, copy_function=os.link)
        try:
            yield copy
        finally:
            _end_strays(copy)
            if (self.base / file).exists():
                _replace_text(copy / file, (self.base / file).read_text())

    # ---- processes -------------------------------------------------------------------------

    @contextlib.contextmanager
    def _workers(self, jobs: int) -> Iterator[ThreadPoolExecutor]:
        """Threads that wait for processes; whoever interrupts us does not wait for either."""
        with ThreadPoolExecutor(jobs) as pool:
            try:
                yield pool
            except BaseException:
                self._stopped = True
                for running in tuple(self._running):
                    _end(running)
                pool.shutdown(wait=False, cancel_futures=True)
                raise

    def _catch(self, catchers: Sequence[str], copy: Path, scratch: Path, seconds: float) -> Ended:
        """Run some tests, or one run of seeds, in a copy; stop them when their time is up."""
        if is_seeds(catchers[0]):
            command = [sys.executable, "-m", "tests.mutants.seeds", *catchers[0].split()]
        else:
            limits = ("--timeout", str(max(1, int(seconds))), "--basetemp", str(scratch / "t"))
            command = [sys.executable, "-m", "tests.mutants.quick", *TELLS, *limits, *catchers]
        if self._stopped:
            return Ended(None, "")
        running = subprocess.Popen(
            command,
            cwd=copy,
            env=_environment(copy),
            text=True,
            start_new_session=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._running.add(running)
        try:
            said, _ = running.communicate(timeout=max(1.0, seconds + 5))
        except subprocess.TimeoutExpired:
            _end(running)
            running.communicate()
            return Ended(None, "")
        finally:
            self._running.discard(running)
        return Ended(running.returncode, said)


def _result(mutant: Mutant, fate: Fate, by: str, how: str, seconds: float) -> Result:
    return Result(
        name=mutant.name,
        breaks=mutant.breaks,
        file=mutant.file,
        fate=fate,
        by=by,
        how=how,
        seconds=round(seconds, 1),
    )


def _plant(mutant: Mutant, copy: Path) -> None:
    path = copy / mutant.file
    _replace_text(path, planted(mutant, path.read_text()))


def _replace_text(path: Path, text: str) -> None:
    mode = path.stat().st_mode
    path.unlink()  # it is a hard link to the sound file
    path.write_text(text)
    path.chmod(mode)
    # Compiled code is told from its source by size and second: of a bug of the same length it might
    # be the old.
    for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
        compiled.unlink()


@contextlib.contextmanager
def _scratch(home: Path) -> Iterator[Path]:
    scratch = Path(tempfile.mkdtemp(dir=home))
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _end_strays(copy: Path) -> None:
    """End what still runs from this copy. To leave processes behind may be the bug."""
    for process in psutil.process_iter(["environ"]):
        if (process.info["environ"] or {}).get("PYTHONPATH") == str(copy):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()


def _environment(copy: Path) -> dict[str, str]:
    """The copy before everything that is installed; lines as long as they are; all cases of a test."""
    asked = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("KVSIM_", "PYTEST_", "PYTHONDONTWRITEBYTECODE"))
    }
    every_case = {"TEST_ALL": "1", "HYPOTHESIS_PROFILE": "unshrunk"}
    return asked | every_case | {"PYTHONPATH": str(copy), "COLUMNS": "400", "PYTHONHASHSEED": "0"}


def _end(running: subprocess.Popen[str]) -> None:
    """End a process and what it started: they are a session of their own."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(running.pid, signal.SIGKILL)
