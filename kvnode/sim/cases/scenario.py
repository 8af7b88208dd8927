"""Scenarios: a cluster, a workload, faults and expectations, as a TOML file declares them.

Promises: pure; what is wrong with a file is one sentence that names the place; the same file and
seed are the same case. Never: runs anything, or knows on what it will be run.

    about = "A node is killed again and again"
    nodes = 5                                   # n1..n5; n (3), seed (1), seconds (20), quiet (3)
    [workload]                                  # keys, clients, rate, mode, gets, puts, deletes, scans, via, ...
    rate = 50
    [[fault]]                                   # at a time, or at random ones: every = "3s..8s"
    every = "10s"
    kind = "kill"
    node = "any"                                # n2; n1,n2; any; any 2; all. Of a partition: `from` and `to`;
    for = "1s..4s"                              # of what is said to some nodes only: `peer`
    [[change]]                                  # of the cluster's shape; in the simulator
    at = "5s"
    kind = "join"                               # leave; replace, with `new`; cancel
    node = "n6"
    [expect]                                    # beside every promise there is, which always holds
    acked_percent_min = 90
    [[caption]]                                 # for the console that plays it
    at = "10s"
    text = "n2 dies"
    screen = "hints"
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

import msgspec
from msgspec import Struct, field

from kvnode import config
from kvnode.config.tomlfile import TomlError, convert, parse_toml
from kvnode.protocol.faultkinds import FAULT_KINDS, AmountUnit, FaultKind, FaultTarget
from kvnode.protocol.faults import problem_of, time_problem
from kvnode.protocol.spelling import Misspelt
from kvnode.protocol.types import MODES
from kvnode.sim.cases.case import (
    AN_OWNER,
    ANY_NODE,
    INSIDE,
    KINDS,
    RANDOM_NODE,
    RESHAPES,
    SHARES,
    Case,
    Kind,
    Load,
    PlannedFault,
    PlannedOp,
    RequestMix,
    Reshape,
    plan,
)
from kvnode.sim.world.clock import derive

_WORDS = ("kind", "mode", "via", "node", "peer", "from", "to", "part")
LASTS = "5s"
NODES_MAX, SECONDS_MAX, OPS_MAX, FAULTS_MAX = 64, 86_400, 5_000_000, 100_000
CAPTION_CHARS_MAX = 200
"""A longer caption would not fit into three lines of 80 columns."""


class ScenarioWrong(Exception):
    """The file is no valid scenario."""


class WorkloadTable(RequestMix, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """`[workload]`."""

    mixed_counts: bool = True
    """In mode `eventual`: whether R and W of one and of all are used, too. Otherwise they are
    always a majority."""
    r: int | None = None
    w: int | None = None
    """In mode `eventual`: the R of every get, and the W of every write. If only one is given, the
    other is a majority."""
    conditions: bool = True
    """In mode `strong`: whether half of the writes have a condition, which may refuse them."""
    timeout: str = "2s"


class Break(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One `[[fault]]`."""

    kind: str
    at: str | None = None
    every: str | None = None
    lasts: str | None = field(name="for", default=None)
    """`LASTS` if nothing is said."""
    node: str | None = None
    """`any` if nothing is said."""
    peer: str | None = None
    """For a fault on links: only what is sent to these nodes. To all if nothing is said."""
    side: str | None = field(name="from", default=None)
    other: str | None = field(name="to", default=None)
    """All other nodes if nothing is said. A node on neither side is a bridge."""
    one_way: bool | None = None
    amount: str | None = None
    """As on the command line: `200ms`, `-1h`, `30%`."""
    jitter: str | None = None
    """By how much a delay may differ."""
    part: str | None = None
    """What is damaged, as by `--part`."""


class WantedChange(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One `[[change]]`: what an operator wants from this time on."""

    kind: str
    at: str
    node: str = ""
    new: str = ""


class Caption(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One `[[caption]]`. It stands until the next one."""

    at: str
    text: str
    screen: str = ""
    """Empty to stay on the screen that is open."""


class Expect(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """`[expect]`: what must come true, beside every promise."""

    acked_percent_min: int = 0
    """Share of all writes."""
    each_side_acked_percent_min: int = 0
    """Share of the puts that the nodes of each side of a partition were asked for."""
    minority_acked_max: int | None = None
    """Number of puts that the nodes of the smaller side were asked for."""
    heals_within: str | None = None
    """Time from the moment all is mended until all owners hold the same."""
    stale_reads_max: int | None = None
    max_siblings: int | None = None


class Scenario(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A whole scenario file."""

    about: str
    """One line that says what happens."""
    seed: int = 1
    nodes: int = 5
    n: int = 3
    seconds: int = 20
    """Seconds of work and faults. Then everything is mended."""
    quiet: int = 3
    """How many of those seconds, at the end, are without new faults."""
    repair_interval: str = "60s"
    workload: WorkloadTable = WorkloadTable()
    fault: tuple[Break, ...] = ()
    change: tuple[WantedChange, ...] = ()
    expect: Expect = Expect()
    caption: tuple[Caption, ...] = ()


def parse(text: str, screen_problem: Callable[[str], str] = lambda screen: "") -> Scenario:
    """The scenario in a text. Raises `ScenarioWrong`.

    screen_problem: says why a caption cannot have a screen; empty if it can.
    """
    try:
        raw = _words_in_lower_case(parse_toml(text))
    except TomlError as error:
        raise ScenarioWrong(str(error)) from error
    listed, captions = _pop_tables(raw, "fault", text), _pop_tables(raw, "caption", text)
    scenario = _read(raw, Scenario, "")
    # A default gives way to what the file says.
    if "quiet" not in raw and scenario.quiet > scenario.seconds:
        scenario = msgspec.structs.replace(scenario, quiet=scenario.seconds // 2)
    if "n" not in raw and scenario.n > scenario.nodes:
        scenario = msgspec.structs.replace(scenario, n=scenario.nodes)
    faults = tuple(_read(table, Break, where) for where, table in listed.items())
    scenario = msgspec.structs.replace(scenario, fault=faults)
    if problem := _problem(scenario):
        raise ScenarioWrong(problem)
    case_of(scenario, "checked", places=list(listed))  # faults are validated where they are drawn
    return msgspec.structs.replace(
        scenario, caption=_read_captions(captions, scenario, screen_problem)
    )


def _pop_tables(raw: dict[str, Any], name: str, text: str) -> dict[str, object]:
    """Take the tables `[[name]]` out of a file, each under the words that say where it stands."""
    listed = raw.pop(name, [])
    if not isinstance(listed, list):
        raise ScenarioWrong(f"{name} must be a list of tables: write [[{name}]] above each one")
    header = re.compile(rf"\s*\[\[\s*{name}\s*\]\]")
    lines = [number for number, line in enumerate(text.split("\n"), 1) if header.match(line)]
    places = [f"{name} {place}" for place in range(1, len(listed) + 1)]
    if len(lines) == len(listed):
        places = [f"line {line}, {place}" for line, place in zip(lines, places, strict=True)]
    return dict(zip(places, listed, strict=True))


def _words_in_lower_case(raw: dict[str, Any]) -> dict[str, Any]:
    """The file with its kinds, modes and node names as they are spelt here: `Partition` can mean
    nothing but `partition`.
    """
    for part in ("workload", "fault", "change"):
        tables = raw.get(part)
        for table in tables if isinstance(tables, list) else [tables]:
            if isinstance(table, dict):
                table.update(
                    {
                        k: v.strip().lower()
                        for k, v in table.items()
                        if k in _WORDS and isinstance(v, str)
                    }
                )
    return raw


def _read[Read](raw: object, kind: type[Read], where: str) -> Read:
    """Read one table of the file. Raises `ScenarioWrong`."""
    try:
        return convert(raw, kind, where)
    except TomlError as error:
        raise ScenarioWrong(str(error)) from error


def _problem(s: Scenario) -> str:
    load = s.workload
    bounds = (
        ("nodes", s.nodes, 1, NODES_MAX),
        ("n", s.n, 1, s.nodes),
        ("seconds", s.seconds, 1, SECONDS_MAX),
        ("quiet", s.quiet, 0, s.seconds),
        ("workload.keys", load.keys, 1, 100_000),
        ("workload.clients", load.clients, 1, 1_000),
        ("workload.rate", load.rate, 1, 100_000),
        ("workload.value_bytes", load.value_bytes, 0, 9_000),
        ("seed", s.seed, 0, 1 << 62),
        ("expect.acked_percent_min", s.expect.acked_percent_min, 0, 100),
        ("expect.each_side_acked_percent_min", s.expect.each_side_acked_percent_min, 0, 100),
        (
            "workload.timeout, in ms,",
            _named("workload.timeout", load.timeout),
            1,
            config.WRITE_DEADLINE_MAX_MS,
        ),
        (
            "repair_interval, in ms,",
            _named("repair_interval", s.repair_interval),
            1_000,
            SECONDS_MAX * 1_000,
        ),
    )
    for name, value, low, high in bounds:
        if not low <= value <= high:
            return f"{name} must be {low}..{high}, not {value}"
    if s.seconds * load.rate > OPS_MAX:
        return f"seconds times workload.rate must be at most {OPS_MAX}"
    if s.expect.heals_within is not None:
        _named("expect.heals_within", s.expect.heals_within)
    if load.mode not in MODES:
        return f'workload.mode must be one of {", ".join(MODES)}, not "{load.mode}"'
    parts = (load.gets, load.puts, load.deletes, load.scans)
    if min(parts) < 0 or not sum(parts):
        return "workload.gets, puts, deletes and scans are weights: none may be negative, and one must be above 0"
    if load.via not in (ANY_NODE, RANDOM_NODE, AN_OWNER):
        return f'workload.via must be "any", "random" or "owner", not "{load.via}"'
    sided = s.expect.each_side_acked_percent_min or s.expect.minority_acked_max is not None
    if sided and load.via == AN_OWNER:
        return 'expectations of sides need workload.via = "any", or clients avoid the partition'
    if sided and {fault.kind for fault in s.fault} <= set(KINDS) - {"partition"}:
        return "expectations of sides need a partition"
    if not s.about.strip() or not _is_one_line(s.about):
        return "about must be one line that says what happens"
    return _counts_problem(s)


def _is_one_line(text: str) -> bool:
    return not any(unicodedata.category(c) in ("Cc", "Zl", "Zp") for c in text)


def _counts_problem(s: Scenario) -> str:
    for name, count in (("r", s.workload.r), ("w", s.workload.w)):
        if count is not None and s.workload.mode != "eventual":
            return f"workload.{name} is for mode eventual: mode {s.workload.mode} uses majorities"
        if count is not None and not 1 <= count <= s.n:
            return f"workload.{name} must be 1..{s.n}, the number of replicas, not {count}"
    return ""


def _read_captions(
    tables: dict[str, object], scenario: Scenario, screen_problem: Callable[[str], str]
) -> tuple[Caption, ...]:
    """The captions in the order of their times. Raises `ScenarioWrong`."""
    found: dict[int, Caption] = {}
    for where, table in tables.items():
        caption = _read(table, Caption, where)
        at_ms, text = _named(f"{where}: at", caption.at), " ".join(caption.text.split())
        if not 0 <= at_ms < scenario.seconds * 1_000:
            problem = f"at {caption.at!r} is not within the {scenario.seconds} `seconds` of the run"
        elif at_ms in found:
            problem = f"another caption has the time {caption.at!r}"
        elif not 0 < len(text) <= CAPTION_CHARS_MAX:
            problem = f"text must have 1 to {CAPTION_CHARS_MAX} characters, not {len(text)}"
        elif not _is_one_line(text + caption.screen):
            problem = "text and screen must have no control characters"
        else:
            problem = caption.screen and screen_problem(caption.screen)
        if problem:
            raise ScenarioWrong(f"{where}: {problem}")
        found[at_ms] = msgspec.structs.replace(caption, text=text)
    return tuple(found[at_ms] for at_ms in sorted(found))


def caption_ms(caption: Caption) -> int:
    """When a caption appears."""
    return _time(caption.at)


# ---- to a case ---------------------------------------------------------------------------------


def case_of(
    scenario: Scenario, name: str, seed: int | None = None, places: Sequence[str] = ()
) -> Case:
    """The case of a scenario, drawn from its seed or from `seed`. Raises `ScenarioWrong`."""
    seed = scenario.seed if seed is None else seed
    load, lasts_ms = scenario.workload, scenario.seconds * 1_000
    faults: list[PlannedFault] = []
    for place, wanted in enumerate(scenario.fault):
        rng = derive(seed, f"fault {place}")
        try:
            faults += _faults(rng, wanted, scenario)
        except ScenarioWrong as error:
            where = places[place] if places else f"fault {place + 1}"
            raise ScenarioWrong(f"{where} ({wanted.kind}): {error}") from error
    faults.sort(key=lambda fault: fault.at_ms)
    # Where a disk is lost, one copy is no promise.
    lost = any(FAULT_KINDS[fault.kind].loses_data for fault in faults) or any(
        one.kind == "replace" for one in scenario.change
    )
    if lost and load.w == 1 < scenario.n:
        raise ScenarioWrong(
            "workload.w must be above 1 if a disk is lost: it may have the only copy"
        )
    single = load.mixed_counts and not lost and load.r is None and load.w is None
    mix = {name: getattr(load, name) for name in RequestMix.__struct_fields__}
    asked = Load(**mix, timeout_ms=_time(load.timeout), single=single)
    return Case(
        name=name,
        seed=seed,
        nodes=scenario.nodes,
        n=scenario.n,
        load=asked,
        lasts_ms=lasts_ms,
        ops=_with_counts(plan(derive(seed, "operations"), asked, lasts_ms), load),
        faults=tuple(faults),
        repair_interval_ms=_time(scenario.repair_interval),
        changes=_changes(scenario),
    )


def _with_counts(ops: tuple[PlannedOp, ...], load: WorkloadTable) -> tuple[PlannedOp, ...]:
    """The operations with the R and W of the file, and without conditions if it wants none."""
    if not load.conditions:
        ops = tuple(msgspec.structs.replace(op, condition="") for op in ops)
    counts = {Kind.GET: load.r, Kind.PUT: load.w, Kind.DELETE: load.w}
    return tuple(
        msgspec.structs.replace(op, count=count) if (count := counts.get(op.kind)) else op
        for op in ops
    )


def _changes(scenario: Scenario) -> tuple[Reshape, ...]:
    """The changes of the cluster's shape, ordered by time. Raises `ScenarioWrong`."""
    first = {f"n{i}" for i in range(1, scenario.nodes + 1)}
    for place, turn in enumerate(scenario.change, 1):
        where = f"change {place} ({turn.kind})"
        if turn.kind not in RESHAPES:
            raise ScenarioWrong(f"{where}: unknown kind; use one of {', '.join(RESHAPES)}")
        has_node = turn.kind not in ("cancel", "regroup")
        if has_node != bool(turn.node) or (turn.kind == "replace") != bool(turn.new):
            raise ScenarioWrong(
                f"{where}: join and leave need `node`, replace needs `node` and `new`, and cancel "
                f"and regroup take neither"
            )
        new = turn.node if turn.kind == "join" else turn.new
        if new in first:
            raise ScenarioWrong(f"{where}: {new} is already a member; use a new name")
        if turn.kind == "leave" and len(scenario.change) == 1 and scenario.nodes <= scenario.n:
            raise ScenarioWrong(f"{where}: {scenario.nodes} nodes are too few for one to leave")
        if _named(where, turn.at) >= (scenario.seconds - scenario.quiet) * 1_000:
            raise ScenarioWrong(f"{where}: at {turn.at!r} is too late: raise `seconds`")
    found = [
        Reshape(at_ms=_time(t.at), kind=t.kind, node=t.node, new=t.new) for t in scenario.change
    ]
    return tuple(sorted(found, key=lambda change: change.at_ms))


def _faults(rng: Random, wanted: Break, scenario: Scenario) -> list[PlannedFault]:
    kind = FAULT_KINDS.get(wanted.kind)
    if kind is None:
        raise ScenarioWrong(f"unknown kind; use one of {', '.join(KINDS)}")
    if kind.not_in_scenarios:
        raise ScenarioWrong(f"a scenario cannot have this kind: {kind.not_in_scenarios}")
    if problem := _out_of_place(wanted, kind):
        raise ScenarioWrong(problem)
    if (wanted.at is None) == (wanted.every is None):
        raise ScenarioWrong('give either a time, at = "5s", or an interval, every = "3s..8s"')
    end = (scenario.seconds - scenario.quiet) * 1_000
    if wanted.at is not None:
        if _span(wanted.at)[1] >= end:
            raise ScenarioWrong(
                f"at {wanted.at!r} is too late: faults begin before {end / 1000:g}s"
            )
        return [_one(rng, wanted, scenario, _drawn(rng, wanted.at))]
    assert wanted.every is not None
    low, high = _span(wanted.every)
    if low < 1 or end // low > FAULTS_MAX:
        raise ScenarioWrong(f"every {wanted.every!r} makes more than {FAULTS_MAX:,} faults")
    found: list[PlannedFault] = []
    at_ms = rng.randint(low, high)
    while at_ms < end:
        found.append(_one(rng, wanted, scenario, at_ms))
        at_ms += rng.randint(low, high)
    return found


def _one(rng: Random, wanted: Break, scenario: Scenario, at_ms: int) -> PlannedFault:
    names = [f"n{i}" for i in range(1, scenario.nodes + 1)]
    others: tuple[str, ...] = ()
    kind = FAULT_KINDS[wanted.kind]
    if kind.target is not FaultTarget.SIDES:
        struck = _nodes(rng, wanted.node or "any", names)
        if wanted.peer is not None:
            others = _nodes(rng, wanted.peer, [name for name in names if name not in struck])
    else:
        assert wanted.side is not None
        struck = _nodes(rng, wanted.side, names)
        rest = tuple(name for name in names if name not in struck)
        others = rest if wanted.other is None else _nodes(rng, wanted.other, list(rest))
        if not others:
            raise ScenarioWrong("a partition needs two sides: leave a node out of `from`")
    fault = PlannedFault(
        at_ms=at_ms,
        lasts_ms=_drawn(rng, LASTS if wanted.lasts is None else wanted.lasts)
        if kind.has_duration
        else 1,
        kind=wanted.kind,
        nodes=struck,
        others=others,
        one_way=bool(wanted.one_way),
        amount=_amount(wanted, kind),
        jitter=_number(AmountUnit.TIME, wanted.jitter or "0ms"),
        part=wanted.part or next(iter(kind.parts), ""),
    )
    problem = time_problem(fault.lasts_ms)
    if wanted.kind in INSIDE and not problem:
        problem = problem_of(fault.as_order("x"), names)
    if problem:
        raise ScenarioWrong(problem)
    return fault


def _out_of_place(wanted: Break, kind: FaultKind) -> str:
    """Which word does not fit this kind of fault, or is missing; empty if all is well."""
    cut = kind.target is FaultTarget.SIDES
    for name, given, fits in (
        ("node", wanted.node, not cut),
        ("peer", wanted.peer, kind.target is FaultTarget.LINK),
        ("from", wanted.side, cut),
        ("to", wanted.other, cut),
        ("one_way", wanted.one_way, cut),
        ("jitter", wanted.jitter, kind.amount and kind.amount.jitter),
        ("amount", wanted.amount, kind.amount),
        ("part", wanted.part, kind.parts),
        ("for", wanted.lasts, kind.has_duration),
    ):
        if given is not None and not fits:
            return f"this kind takes no `{name}`: remove it"
    if cut and wanted.side is None:
        return 'a partition needs `from`: from = "n1,n2", or from = "any 2"'
    if kind.amount and wanted.amount is None:
        return f'this kind needs an amount ({kind.amount.about}): amount = "{kind.amount.example}"'
    if wanted.part not in (None, *kind.parts):
        return f"part must be one of {', '.join(kind.parts)}, not {wanted.part!r}"
    return ""


def _nodes(rng: Random, text: str, names: list[str]) -> tuple[str, ...]:
    if text == "all":
        return tuple(names)
    match = re.fullmatch(r"any(?: (\d{1,3}))?", text)
    if match is not None:
        count = int(match[1] or 1)
        if not 1 <= count <= len(names):
            raise ScenarioWrong(f"{text!r}: there are {len(names)} nodes to choose from")
        return tuple(sorted(rng.sample(names, count)))
    chosen = tuple(part.strip() for part in text.split(","))
    if len(set(chosen)) < len(chosen):
        raise ScenarioWrong(f"{text!r} names a node twice")
    strangers = [name for name in chosen if name not in names]
    if strangers:
        raise ScenarioWrong(
            f"{strangers[0]!r} cannot be chosen here: use {', '.join(names)}, `any`, `any 2` or `all`"
        )
    return chosen


def _amount(wanted: Break, kind: FaultKind) -> float:
    if wanted.amount is None or kind.amount is None:
        return 0
    return _number(kind.amount.unit, wanted.amount, 100 if kind.name in SHARES else 1)


def _number(unit: AmountUnit, text: str, factor: int = 1) -> float:
    """An amount, as an integer if it is whole. Raises `ScenarioWrong`."""
    try:
        number = round(unit.read(text) * factor, 9)
    except Misspelt as error:
        raise ScenarioWrong(str(error)) from error
    return int(number) if number.is_integer() else number


def heals_within_ms(scenario: Scenario) -> int | None:
    """How soon all owners must hold the same; None if the file does not say."""
    wanted = scenario.expect.heals_within
    return None if wanted is None else _time(wanted)


def _named(name: str, text: str) -> int:
    try:
        return _time(text)
    except ScenarioWrong as error:
        raise ScenarioWrong(f"{name}: {error}") from error


def _time(text: str) -> int:
    return round(_number(AmountUnit.TIME, text))


def _span(text: str) -> tuple[int, int]:
    first, _, last = text.partition("..")
    low, high = _time(first), _time(last or first)
    if high < low:
        raise ScenarioWrong(f"{text!r} must begin with the shorter duration")
    return low, high


def _drawn(rng: Random, text: str) -> int:
    return rng.randint(*_span(text))
