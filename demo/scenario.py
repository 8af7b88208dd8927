"""A scenario file as a story for the console: its load and faults on temporary nodes, with its captions.

Promises: the run is judged as one without the console is. Never: waits for the viewer once the load has
begun, because the times of the file would no longer hold.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from kvctl.local import cluster as local
from kvctl.scenarios import Scenario, load
from kvctl.scenarios.cues import Cue
from kvctl.scenarios.live import LiveGround
from kvctl.scenarios.running import node_settings, run_watched
from kvctl.scenarios.sandbox import inside
from kvctl.scenarios.verdict import Verdict
from kvnode.sim.cases.scenario import caption_ms, case_of
from kvnode.sim.world.clock import START, tenths

from .stage import Stage
from .viewer import ConsoleClosed, viewer

CHECKING = (
    "The load has ended. All faults are healed, and the checker compares the replies with the data."
)


def timed_cues(scenario: Scenario) -> list[tuple[int, Cue]]:
    """A cue for each caption and for each second, with its time in milliseconds."""
    captions = {caption_ms(caption): caption for caption in scenario.caption}
    end_ms = scenario.seconds * 1_000
    cue, cues = Cue(scene="", caption=scenario.about, timed=True), []
    for at_ms in sorted({*range(0, end_ms, 1_000), *captions}):
        if caption := captions.get(at_ms):
            cue = replace(cue, caption=caption.text, screen=caption.screen or cue.screen)
        cues.append((at_ms, replace(cue, scene=f"{at_ms // 1_000}s of {scenario.seconds}s")))
    return [*cues, (end_ms, Cue(scene="Checking", caption=CHECKING, timed=True))]


def _summary(verdict: Verdict) -> str:
    counts = verdict.judgement
    outcome = "passed" if verdict.passed else "FAILED, and its output says why"
    return (
        f"The scenario {outcome}. Of {counts.operations:,} requests, {counts.stale_reads:,} were stale "
        f"reads, {counts.failed + counts.indeterminate:,} failed, and {counts.lost:,} acknowledged "
        "writes are lost."
    )


def play(name: str, seed: int | None, report: Callable[[Verdict], None]) -> int:
    """Play a scenario, and keep its cluster until the console closes. Returns the exit code."""
    scenario = load(name)
    case, code = case_of(scenario, name, seed), 0

    def schedule(ground: LiveGround) -> None:
        for at_ms, cue in timed_cues(scenario):
            ground.timeline.at(START + tenths(at_ms), viewer.show, cue)

    with tempfile.TemporaryDirectory(prefix="kvctl-") as folder:
        settings = Path(folder, "settings.toml")
        settings.write_text(node_settings(case))
        flags = ("--no-fronts", "-n", str(case.n), "--config", str(settings))
        stage = Stage(case.nodes, flags=flags, witnessed=False)
        with stage, inside(stage.home), suppress(ConsoleClosed):
            viewer.show(Cue(scene="Scenario", caption=scenario.about, awaits=f"{case.nodes} up"))
            verdict = run_watched(local.load("local"), name, seed, schedule)
            code = 0 if verdict.passed else 1
            report(verdict)
            viewer.show(Cue(scene="The end", caption=_summary(verdict), awaits=".", last=True))
    return code
