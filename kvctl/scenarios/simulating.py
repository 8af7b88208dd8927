"""Simulating many seeds: each seed becomes a case, and each case a verdict, on all cores.

Promises: the verdicts come in the order of the seeds, and do not depend on the number of processes.
The processes end with this one, however it ends. Never: shares anything between two runs.
"""

from __future__ import annotations

import gc
import multiprocessing
import os
import signal
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec import Struct

from kvctl.local.processes import end_with_parent
from kvctl.output import suggest
from kvctl.scenarios.schedule import ScheduledTools
from kvctl.scenarios.tools import SimTools
from kvctl.scenarios.verdict import Verdict
from kvnode.protocol.ring import SPREAD
from kvnode.sim.cases.case import NATIVE, Case, keep
from kvnode.sim.cases.report import CaseReport
from kvnode.sim.cases.shrink import numbers, shrink, spans
from kvnode.sim.presets import draw
from kvnode.sim.runner import run_case
from kvnode.sim.world.timeline import Tell

SIMULATED_GARBAGE = 200_000
"""New objects of a run after which Python looks for circles among them."""


class Wanted(Struct, frozen=True, kw_only=True):
    """What to simulate, whatever the seed is."""

    nodes: int = 5
    minutes: int = 10
    seconds: int | None = None
    """The length of a run, in place of `minutes`."""
    profile: str = "rough"
    mode: str = "eventual"
    clients: str = NATIVE
    rate: int = 20
    reshape: bool = False
    """Whether nodes join, leave and are replaced, even if the profile does not say so."""
    placement: str = SPREAD
    faults: str | None = None
    """The positions of the faults to keep. None for all faults."""
    ops: str | None = None

    def case(self, seed: int) -> Case:
        """The case of a seed."""
        whole = draw(
            seed,
            self.profile,
            nodes=self.nodes,
            minutes=self.minutes,
            mode=self.mode,
            rate=self.rate,
            reshape=self.reshape,
            clients=self.clients,
            seconds=self.seconds,
            placement=self.placement,
        )
        faults = set(range(len(whole.faults))) if self.faults is None else numbers(self.faults)
        ops = {op.number for op in whole.ops} if self.ops is None else numbers(self.ops)
        return keep(whole, faults, ops)

    def replay(self, seed: int, faults: str | None = None, ops: str | None = None) -> str:
        """The command that runs this seed again."""
        length = f"--seconds {self.seconds}" if self.seconds else f"--minutes {self.minutes}"
        words = [
            suggest("kvctl simulate --seed {} --nodes {}", seed, self.nodes),
            length,
            f"--profile {self.profile} --mode {self.mode} --rate {self.rate}",
        ]
        words += [f"--clients {self.clients}"] if self.clients != NATIVE else []
        words += ["--reshape"] if self.reshape else []
        words += [f"--placement {self.placement}"] if self.placement != SPREAD else []
        faults, ops = (
            faults if faults is not None else self.faults,
            ops if ops is not None else self.ops,
        )
        words += [f"--faults '{faults}'"] if faults is not None else []
        words += [f"--ops '{ops}'"] if ops is not None else []
        return " ".join(words)


ENDS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def run(case: Case, tell: Tell | None = None) -> CaseReport:
    """Run a case of any clients."""
    if case.backup_service:
        with TemporaryDirectory(prefix="kvctl-simulate-") as folder:
            return run_case(case, ScheduledTools(Path(folder)), tell)
    return run_case(case, SimTools(scripts=case.mixed), tell)


def run_one(seed: int, wanted: Wanted) -> Verdict:
    """Simulate one seed in this process."""
    began = time.perf_counter()
    case = wanted.case(seed)
    report = run(case)
    return Verdict(
        scenario=wanted.profile,
        report=report,
        nodes=case.nodes,
        keys=case.load.keys if wanted.clients == NATIVE else len({op.key for op in case.ops}),
        took_s=time.perf_counter() - began,
        replay=wanted.replay(seed),
    )


def run_all(seeds: Iterable[int], wanted: Wanted, jobs: int) -> Iterator[Verdict]:
    """Simulate all seeds, and yield their verdicts in order."""
    return on_all_cores(partial(run_one, wanted=wanted), list(seeds), jobs)


def on_all_cores[Input, Result](
    simulate: Callable[[Input], Result], inputs: Sequence[Input], jobs: int
) -> Iterator[Result]:
    """Run one simulation for each input in so many processes, and yield the results in order."""
    if jobs == 1 or len(inputs) == 1:
        yield from (_run_next(simulate, each) for each in inputs)
        return
    with ProcessPoolExecutor(
        min(jobs, len(inputs)),
        mp_context=multiprocessing.get_context("fork"),
        initializer=_begin,
        initargs=(os.getpid(),),
    ) as pool:
        try:
            # A worker that has just been forked would take a signal for its parent, with a traceback.
            signal.pthread_sigmask(signal.SIG_BLOCK, ENDS)
            verdicts = deque(pool.submit(_run_next, simulate, each) for each in inputs)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDS)
            while verdicts:
                yield verdicts.popleft().result()
        except BaseException:
            # Nobody wants the other verdicts any more, and a seed may take minutes. They are not
            # cancelled: the pool would complain of that, when it finds its workers dead.
            for worker in multiprocessing.active_children():
                worker.kill()
            raise


def _run_next[Input, Result](simulate: Callable[[Input], Result], given: Input) -> Result:
    """Run a simulation, and give back the memory of its world, which is one large circle.

    A run makes many objects and few circles among them. To look for those meanwhile, as often as Python
    does by itself, would cost a tenth of it.
    """
    usual = gc.get_threshold()
    gc.set_threshold(SIMULATED_GARBAGE, *usual[1:])
    try:
        return simulate(given)
    finally:
        gc.set_threshold(*usual)
        gc.collect()


def _begin(parent: int) -> None:
    """Make this process a worker. What it has inherited is no garbage."""
    _obey(parent)
    gc.freeze()


def _obey(parent: int) -> None:
    """Let the parent process decide when this worker ends. Ctrl-C reaches both of them."""
    end_with_parent(parent)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGALRM):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDS)


def shrunk(seed: int, wanted: Wanted) -> str:
    """Find the smallest case that still fails, and describe it."""
    case = wanted.case(seed)
    claims = run(case).claims
    small = shrink(case, lambda some: bool(run(some).claims & claims))
    places = (
        sorted(numbers(wanted.faults))
        if wanted.faults is not None
        else list(range(len(case.faults)))
    )
    faults = [places[place] for place in small.faults]
    lines = [f"after {small.runs} runs: {len(small.faults)} faults, {len(small.ops)} operations"]
    lines += [
        f"  {f.at_ms:>8} ms  {f.kind} {','.join(f.nodes)} for {f.lasts_ms} ms"
        for f in small.case.faults
    ]
    lines.append(f"  again: {wanted.replay(seed, spans(faults), spans(small.ops))}")
    return "\n".join(lines)
