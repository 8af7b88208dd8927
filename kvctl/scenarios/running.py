"""Running a scenario, in the simulator or on a real cluster: from a file and a seed to a verdict.

Promises: the same file and seed give the same work and the same faults, and in the simulator the
same run. A run on a real cluster leaves nothing behind. Never: passes a run that missed an
expectation of the file.
"""

from __future__ import annotations

import secrets
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing

import msgspec

from kvctl.client.errors import Invalid, Refused
from kvctl.facts.conditions import SETTLE_S
from kvctl.local.cluster import Cluster
from kvctl.output import suggest
from kvctl.scenarios import load
from kvctl.scenarios.ending import look, quiet
from kvctl.scenarios.live import LiveGround
from kvctl.scenarios.machines import GuardedMachines, Machines, temporary_cluster
from kvctl.scenarios.simulating import run
from kvctl.scenarios.striking import Striker
from kvctl.scenarios.verdict import Verdict
from kvnode.protocol.faultkinds import FAULT_KINDS, WIPE
from kvnode.sim.cases.case import Case, Kind
from kvnode.sim.cases.report import CaseReport
from kvnode.sim.cases.scenario import Scenario, case_of, heals_within_ms
from kvnode.sim.judge.check import Violation
from kvnode.sim.workloads.native import Clients, Ending, conclude, read_registers
from kvnode.sim.world.clock import START, tenths

SERVES_WITHIN_S, CONVERGES_WITHIN_S = 30.0, 60.0
"""How long the cluster may take, after the last fault was undone, until all nodes serve and until
all owners hold the same."""


def run_in_sim(name: str, seed: int | None) -> Verdict:
    """Run a scenario in the simulator. Raises what `load` raises."""
    scenario = load(name)
    began = time.perf_counter()
    case = case_of(scenario, name, seed)
    return _verdict(scenario, case, run(case), "sim", time.perf_counter() - began)


def run_on_cluster(name: str, seed: int | None) -> Verdict:
    """Run a scenario on a temporary cluster. Raises what `load` raises, and `LaunchFailed`."""
    scenario = load(name)
    began = time.perf_counter()
    case = case_of(scenario, name, seed)
    with temporary_cluster(case.nodes, case.n, node_settings(case)) as (cluster, keep_because):
        report = run_live(case, cluster, Machines(cluster))
        verdict = _verdict(scenario, case, report, "cluster", time.perf_counter() - began)
        if not verdict.passed:
            keep_because.append(str(cluster.path))
            verdict = msgspec.structs.replace(verdict, left_in=str(cluster.path))
    return verdict


def run_on(cluster: Cluster, name: str, seed: int | None) -> Verdict:
    """Run a scenario on a cluster of `kvctl up`, with keys of its own.

    Raises what `load` raises, `Invalid` and `Refused`.
    """
    scenario = load(name)
    began = time.perf_counter()
    case = case_of(scenario, name, seed)
    fit(cluster, name, seed)
    prefix = f"scenario:{secrets.token_hex(4)}:"
    report = run_live(case, cluster, GuardedMachines(cluster), prefix)
    return _verdict(
        scenario,
        case,
        report,
        suggest("cluster --yes --name {}", cluster.name),
        time.perf_counter() - began,
    )


def run_watched(
    cluster: Cluster, name: str, seed: int | None, prepare: Callable[[LiveGround], None]
) -> Verdict:
    """Run a scenario on a temporary cluster that a console shows, with faults that it can see."""
    scenario = load(name)
    began = time.perf_counter()
    case = case_of(scenario, name, seed)
    report = run_live(case, cluster, GuardedMachines(cluster), prepare=prepare)
    return _verdict(scenario, case, report, "cluster", time.perf_counter() - began)


def node_settings(case: Case) -> str:
    """The configuration file of a case's temporary nodes."""
    return f"repair_interval_ms = {case.repair_interval_ms}\n"


def live_seed(name: str, seed: int | None) -> int:
    """The seed of a scenario that real nodes can run. Raises what `load` raises, and `Invalid`."""
    case = case_of(load(name), name, seed)
    _require_fixed_members(case)
    return case.seed


def _require_fixed_members(case: Case) -> None:
    """Raise `Invalid` for a case that real nodes cannot run."""
    if case.changes:
        raise Invalid(
            "the scenario adds or removes nodes, which only the simulator supports",
            "--on sim",
        )


def outline(name: str, seed: int | None) -> tuple[str, list[str]]:
    """What a run would do, as a sentence, and which parts of it cannot be undone.

    Raises what `load` raises.
    """
    scenario = load(name)
    faults = case_of(scenario, name, seed).faults
    kinds = ", ".join(
        f"{count} {kind}" for kind, count in sorted(Counter(f.kind for f in faults).items())
    )
    what = (
        f"{scenario.seconds} s of {scenario.workload.rate} operations a second with faults: "
        f"{kinds or 'none'}"
    )
    losses = {
        f"the data directory of {node} is {'deleted' if fault.kind == WIPE else 'damaged'}"
        for fault in faults
        if FAULT_KINDS[fault.kind].loses_data
        for node in fault.nodes
    }
    return what, sorted(losses)


def fit(cluster: Cluster, name: str, seed: int | None) -> None:
    """Check that a scenario can be run on this cluster. Raises `Invalid` or `Refused`."""
    spec, case = cluster.spec, case_of(load(name), name, seed)
    names = [node.name for node in spec.nodes]
    if sorted(names) != sorted(f"n{i + 1}" for i in range(case.nodes)) or spec.n != case.n:
        wanted = f"{case.nodes} nodes, n1 to n{case.nodes}, with {case.n} copies of each key"
        raise Invalid(
            f"the scenario is for {wanted}; {spec.name} has {', '.join(names)} with {spec.n}",
            "kvctl up",
        )
    if not spec.allow_faults:
        raise Refused(
            f"{spec.name} was started with --no-allow-faults",
            "kvctl down, and kvctl up --allow-faults",
        )
    idle = [name for name in names if name not in cluster.running()]
    if idle:
        raise Invalid(f"{', '.join(idle)} is not running", "kvctl up, or kvctl node start")


def run_live(
    case: Case,
    cluster: Cluster,
    machines: Machines,
    prefix: str = "",
    prepare: Callable[[LiveGround], None] = lambda ground: None,
) -> CaseReport:
    """Run a case on real processes. `prepare` may add to its timeline. Raises `Invalid`."""
    _require_fixed_members(case)
    with closing(cluster.client()) as client:
        client.admin.dated([node.name for node in cluster.spec.nodes])
        ground = LiveGround(client, case, prefix)
        clients, striker = Clients(ground, case), Striker(ground, machines, case.faults)
        prepare(ground)
        try:
            # After the end of the case its clients ask for nothing more, and every request that
            # they
            # have sent has a deadline.
            over, within_s = (
                START + tenths(case.lasts_ms),
                (case.lasts_ms + 3 * case.load.timeout_ms) / 1000 + 10,
            )
            if not ground.run_until(lambda: ground.now() > over and clients.done, within_s):
                raise AssertionError("an operation did not end by its deadline")  # noqa: TRY301 -- ends as any other
            mended = time.monotonic()
            why = striker.mend(SERVES_WITHIN_S) or quiet(ground, CONVERGES_WITHIN_S)
            healed_ms = None if why else round((time.monotonic() - mended - SETTLE_S) * 1_000)
        except BaseException:
            striker.abandon()
            raise
        broken = _wrong("heals", why)
        for node, words in striker.ended.items():
            broken += _wrong("invariants_hold", f"{node} exited unexpectedly: {words}")
        if case.load.mode == "strong":
            read_registers(ground, case, broken)
            ending = Ending({}, {}, broken)
        else:
            ending = look(ground, {op.key for op in case.ops}, broken)
        report = conclude(case, ground.clients.calls, ending, clients.outcomes, striker.counts)
        return msgspec.structs.replace(report, healed_ms=healed_ms)


def _wrong(claim: str, why: str) -> list[Violation]:
    return [Violation(claim, b"", why)] if why else []


def _verdict(scenario: Scenario, case: Case, report: CaseReport, on: str, took_s: float) -> Verdict:
    writes = sum(op.kind in (Kind.PUT, Kind.DELETE) for op in case.ops)
    return Verdict(
        scenario=case.name,
        report=report,
        nodes=case.nodes,
        keys=case.load.keys,
        took_s=took_s,
        replay=suggest("kvctl scenario run {} --seed {} --on " + on, case.name, case.seed),
        unmet=tuple(unmet(scenario, report, writes)),
        on=on.split()[0],
    )


def unmet(scenario: Scenario, report: CaseReport, writes: int) -> list[str]:
    """The expectations of the scenario that were not met."""
    wanted, judged = scenario.expect, report.judgement
    found = []
    if judged.acknowledged * 100 < wanted.acked_percent_min * writes:
        found.append(
            f"{wanted.acked_percent_min} % of {writes} writes acknowledged; {judged.acknowledged} "
            f"were"
        )
    if wanted.stale_reads_max is not None and judged.stale_reads > wanted.stale_reads_max:
        found.append(
            f"at most {wanted.stale_reads_max} stale reads; there were {judged.stale_reads}"
        )
    if wanted.max_siblings is not None and judged.max_siblings > wanted.max_siblings:
        found.append(f"at most {wanted.max_siblings} siblings; there were {judged.max_siblings}")
    within_ms = heals_within_ms(scenario)
    if within_ms is not None and (report.healed_ms is None or report.healed_ms > within_ms):
        took = (
            "it did not" if report.healed_ms is None else f"it took {report.healed_ms / 1000:.1f} s"
        )
        found.append(f"convergence within {within_ms / 1000:g} s after the last fault; {took}")
    for side in report.sides:
        told = (
            f"{side.acked} of {side.puts} puts acknowledged on the side of {','.join(side.nodes)}"
        )
        if side.acked * 100 < wanted.each_side_acked_percent_min * max(1, side.puts):
            found.append(f"{wanted.each_side_acked_percent_min} % on each side; {told}")
        most = wanted.minority_acked_max
        if most is not None and side.minor and (side.acked > most or not side.puts):
            found.append(f"at most {most} on the minority side, with at least one attempt; {told}")
    return found
