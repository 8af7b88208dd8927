"""One seed: act, wait until the cluster is at rest, and compare the console with the truth.

The console is the real one, with its own polls, in this process. It has `PATIENCE_S` to catch up.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter

from kvctl.cli.programs.dashboard import live_console
from kvctl.target import named_target
from tests.conftest import Kvctl
from tests.harness.truth.checklines import false_lines
from tests.harness.truth.operator import Operator
from tests.harness.truth.replicas import Truth, look
from tests.harness.truth.screens import SCREENS, Reader
from tests.harness.truth.timeleft import Shown, check_times

SIZES = ((120, 36), (80, 24), (160, 48))
REST_S, PATIENCE_S = 120.0, 20.0
PAUSE_S = 0.5
LOOK_AGAIN_S = 5.0
"""While the console disagrees, the truth is read again so often: it may have changed."""


def _only_exchanges_bring_copies(truth: Truth) -> bool:
    """Whether no hint, refill or write that waits in a socket can bring any, and repair has not begun."""
    record = truth.record
    has_hints = any(record.last_hints.values())
    return not (has_hints or record.is_disturbed or truth.held or truth.lacking or truth.paused)


class Run:
    """An operator and a console on one cluster."""

    def __init__(self, kvctl: Kvctl, seed: int) -> None:
        self._kvctl, self._seed = kvctl, seed
        self._operator = Operator(kvctl, seed)
        self._app = live_console(named_target("local"), readonly=False)
        self._reader = Reader(self._app)
        self.counts: Counter[str] = Counter()
        """The steps by their kinds, and the times left that were judged."""

    async def run(self, steps: int) -> None:
        """Raises `AssertionError` with what is false, and the screen that says it."""
        try:
            async with self._app.run_test(size=SIZES[self._seed % len(SIZES)]):
                truth = await self._compare(await self._rest())
                for number in range(1, steps + 1):
                    began_s = time.monotonic()
                    done = await asyncio.to_thread(self._operator.step, truth)
                    print(f"seed {self._seed}, step {number}: {done}", end="", flush=True)
                    self.counts[done.split()[0]] += 1
                    before, truth = truth, await self._rest()
                    if done.startswith("heal") and _only_exchanges_bring_copies(before):
                        truth.record.just_repaired = truth.arrived
                        self.counts["repaired copies"] += truth.arrived
                    truth = await self._compare(truth)
                    print(f" ({time.monotonic() - began_s:.0f} s)")
        finally:
            self._operator.close()

    async def _look(self, keys: list[bytes] | None = None) -> Truth:
        operator, deadline = self._operator, time.monotonic() + REST_S
        keys = operator.record.keys if keys is None else keys
        arguments = self._kvctl.home, operator.client, operator.record, keys
        while (truth := await asyncio.to_thread(look, *arguments)) is None:
            assert time.monotonic() < deadline, "the nodes do not answer with one ring"
            await asyncio.sleep(PAUSE_S)
        return truth

    async def _rest(self) -> Truth:
        """Wait until nothing heals any more, and judge the times left that were shown meanwhile."""
        await self._reader.go("overview")
        truth, deadline = await self._look(), time.monotonic() + REST_S
        if not truth.healing:
            return truth
        is_free = not (truth.silent or truth.paused or truth.full or truth.record.cut_off)
        samples, behind = [], [key for key in truth.copies if truth.repairers(key)]
        ended_s = time.monotonic()
        while truth.healing:
            assert time.monotonic() < deadline, f"the cluster does not heal {truth.healing}"
            if behind:
                samples.append(Shown(time.monotonic(), self._reader.repair_line(), len(behind)))
            await asyncio.sleep(2 * PAUSE_S if len(truth.healing) > 10 else PAUSE_S)
            truth = await self._look(truth.healing)
            if behind:
                ended_s = time.monotonic()
            behind = [key for key in truth.copies if truth.repairers(key)]
        if is_free:
            self.counts["times left"] += check_times(samples, ended_s)
        return await self._look()

    async def _compare(self, truth: Truth) -> Truth:
        """Wait until each screen and `kvctl check` are true. Returns the latest truth."""
        for subject in (*SCREENS, "check"):
            deadline = time.monotonic() + PATIENCE_S
            look_at = time.monotonic() + LOOK_AGAIN_S
            while falsehoods := await self._falsehoods(subject, truth):
                shown = self._reader.text() if subject in SCREENS else ""
                assert time.monotonic() < deadline, "\n".join((*falsehoods, shown))
                await asyncio.sleep(PAUSE_S)
                if time.monotonic() > look_at:
                    truth, look_at = await self._look(), time.monotonic() + LOOK_AGAIN_S
        record = truth.record
        record.last_hints |= {node: truth.kept_on(node) for node in truth.running}
        record.last_copies |= {node: truth.copies_on(node) for node in truth.running}
        record.is_disturbed &= bool(truth.silent or truth.paused)
        record.is_disturbed |= bool(truth.lacking) and not record.cut_off
        return truth

    async def _falsehoods(self, subject: str, truth: Truth) -> list[str]:
        if subject in SCREENS:
            await self._reader.go(subject)
            return list(SCREENS[subject](self._reader, truth))
        return await asyncio.to_thread(self._check, truth)

    def _check(self, truth: Truth) -> list[str]:
        ran = self._kvctl("check", "-o", "json")
        if not ran.out:
            return [f"check has failed: {ran.errors}"] if truth.running else []
        return list(false_lines(ran.json["rules"], truth, self._operator.client))
