"""Reads the console's screens as text, and compares them with the truth.

Each function yields what is false. It reads the painted cells, and never the view behind them.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime

from kvctl.console.app import Console
from tests.harness.kvctl.pilot import frames_until, rest, screen_text, typed
from tests.harness.truth.replicas import Truth

KEYS = {"overview": "1", "ring": "2", "nodes": "3", "hints": "4", "repair": "5"}
SENT_TWICE = 0.05
"""Nodes count the keys that exchanges send. This share of them may be sent by two exchanges."""
NUMBER = r"([\d,]*\d)"
NODE = r"\bn\d+\b"
MARKS = {"■": "equal", "◆": "equal", "×": "differing", "·": "unknown", "□": "with one copy"}


class Reader:
    """The screen of a console."""

    def __init__(self, app: Console) -> None:
        self._app = app
        self._lines: list[str] = []

    async def go(self, screen: str) -> None:
        """Open a screen by its key, and read it."""
        app = self._app
        if app.current_mode != screen:
            typed(app, KEYS[screen])
            await frames_until(app, lambda: app.current_mode == screen, f"{screen} does not open")
        await rest(app)
        self._lines = screen_text(app).splitlines()

    def text(self, widget: str = "") -> str:
        """All that was read, or the part of one widget with its frame. Empty if that is hidden."""
        if not widget:
            return "\n".join(self._lines)
        x, y, width, height = self._app.screen.query_one(f"#{widget}").region
        return "\n".join(line[x : x + width] for line in self._lines[y : y + height])

    def verdict(self) -> str:
        """The overview's verdict in one line, without the share of requests that succeed."""
        return re.sub(r"traffic \d+% ok ", "", " ".join(self.text("verdict").split()))

    def repair_line(self) -> str:
        """The last line of the panel Merkle repair, as it is now."""
        self._lines = screen_text(self._app).splitlines()
        inside = [line.strip("│ ") for line in self.text("merkle").splitlines() if line[0] == "│"]
        return [line for line in inside if line][-1]

    def table(self, widget: str) -> list[dict[str, str]]:
        """The rows that a table shows. A cell belongs to the heading above it."""
        _, head, *lines = (line for line in self.text(widget).splitlines() if line[0] != "╰")
        headings = list(re.finditer(r"[A-Z][A-Z0-9/]*(?: [A-Z]+)?", head))
        rows = []
        for line in lines:
            cells = list(re.finditer(r"[^\s│]+", line))
            row = {
                heading[0]: " ".join(
                    cell[0]
                    for cell in cells
                    if cell.start() < heading.end() and cell.end() > heading.start()
                )
                for heading in headings
            }
            rows.append(row | {"NODE": row["NODE"].partition(" ")[0]} if "NODE" in row else row)
        return [row for row in rows if any(row.values())]


def _number(pattern: str, text: str, otherwise: int | None = 0) -> int | None:
    """The number that stands at `#` in a pattern."""
    found = re.search(pattern.replace("#", NUMBER), text)
    return int(found[1].replace(",", "")) if found else otherwise


def _differs(what: str, shown: object, true: object) -> Iterator[str]:
    if shown != true:
        yield f"{what}: the screen has {shown!r}, the truth is {true!r}"


# ---- every screen ------------------------------------------------------------------------------


def header(reader: Reader, truth: Truth) -> Iterator[str]:
    first, second = reader.text().splitlines()[:2]
    record, running = truth.record, truth.running
    yield from _differs("nodes", _number("# nodes? ", first), len(record.members))
    yield from _differs("up", _number("# up", first), len(running))
    away = _number("# suspect", first) + _number("# down", first)
    yield from _differs("suspect or down", away, len(truth.silent))
    yield from _differs("sides", _number("# sides", first, 1), max(1, len(truth.sides)))
    copies = min(3, len(record.members))
    for quorums in re.findall(r"N\d R\d W\d", first):
        yield from _differs("quorums", quorums, f"N{copies} R{copies // 2 + 1} W{copies // 2 + 1}")
    for epoch, agreement in re.findall(r"ring (\d+) (agreed|NOT AGREED|)", first):
        yield from _differs("agreement", agreement, "agreed" if running else "")
        yield from _differs("epoch", int(epoch), truth.ring.epoch if running else int(epoch))
    hints = f"{truth.hints.total():,}{'+?' * bool(truth.silent)}" if running else "-"
    yield from _differs("hints", re.findall(r"hints (\S+)", second), [hints])
    known = [nodes for nodes in record.faults if nodes is None or nodes & running]
    yield from _differs("faults", _number("faults #", second), len(known))
    if running and "ops/s -" in second:
        yield "the requests are unknown, although nodes answer"


def _node_table(rows: list[dict[str, str]], truth: Truth) -> Iterator[str]:
    if not rows or not {row["NODE"] for row in rows} <= set(truth.record.members):
        yield f"the table does not list members: {rows}"
        return
    for row in rows:
        node = row["NODE"]
        runs = node in truth.running
        seen_by = sum(truth.reaches(other, node) for other in truth.running - {node})
        true = {
            "KEYS": f"{truth.keys_on(node):,}" if runs else "-",
            "HINTS": f"{truth.kept_on(node).total():,}" if runs else "-",
            "SEEN": f"{seen_by}/{len(truth.running - {node})}",
            "FOR IT": f"{truth.waiting[node]:,}" if truth.running else "-",
        }
        yield from _differs(f"{node} is up", row["ST"] == "UN", runs)
        for column in true.keys() & row.keys():
            yield from _differs(f"{column} of {node}", row[column], true[column])
        if "OWNS" in row and truth.running:
            share = sum(node in owners for owners in truth.owners) / truth.ring.q
            yield from _differs(f"OWNS of {node}", float(row["OWNS"][:-1]), round(100 * share, 1))


def _ring_picture(text: str, truth: Truth) -> Iterator[str]:
    if sides := re.findall(r"side \d: ([n\d,]+)", text):  # a ring for each
        shown = sorted(sorted(side.split(",")) for side in sides)
        yield from _differs("the sides", shown, sorted(map(sorted, truth.sides)))
    else:
        yield from _differs("the ring", set(re.findall(NODE, text)), set(truth.record.members))
        yield from _differs("crossed out", set(re.findall(r"×(n\d+)", text)), truth.silent)
    if truth.running and "without a quorum" in text:
        lost = truth.ring.q - truth.served
        yield from _differs("without a quorum", _number("# without a quorum", text), lost)


# ---- the overview ------------------------------------------------------------------------------


def overview(reader: Reader, truth: Truth) -> Iterator[str]:
    yield from header(reader, truth)
    yield from _verdict(reader.verdict(), truth)
    yield from _ring_picture(reader.text("circle"), truth)
    yield from _node_table(reader.table("nodes"), truth)
    yield from _handoff(reader.text("handoff"), truth)
    yield from _merkle(reader.text("merkle"), truth)
    yield from _troubles(reader.text("troubles"), truth)
    founded = datetime.fromtimestamp(truth.record.founded_s, UTC)
    for clock in re.findall(r"(?m)^. (\d\d:\d\d:\d\d) ", reader.text("events")):
        since = datetime.strptime(clock, "%H:%M:%S") - founded.replace(microsecond=0, tzinfo=None)
        if since.seconds > 12 * 3_600:
            yield f"the event at {clock} is older than the cluster"


def _verdict(text: str, truth: Truth) -> Iterator[str]:
    partitions, served = truth.record.partitions, truth.served
    can_write = any(map(truth.takes_puts, truth.sides))
    if not truth.running:
        true = "CANNOT SEE"
    elif served < partitions:
        puts = "puts in mode eventual are accepted" if can_write else "nothing can be written"
        lost = f"PARTIAL {partitions - served} of {partitions} partitions have no quorum"
        true = f"{lost if served else 'NO QUORUM no partition has a quorum'}; {puts}"
    elif len(truth.sides) > 1:
        true = "SPLIT"
        yield from _differs("some side takes puts", "no side accepts" not in text, can_write)
    else:
        true = f"{'READ-WRITE' if can_write else 'READ-ONLY'} all {partitions} partitions"
    yield from _differs("the verdict", text[: len(true)], true)


def _handoff(text: str, truth: Truth) -> Iterator[str]:
    title, _, body = text.partition("\n")
    record = truth.record
    yield from _differs("hints are said to be unknown", "unknown" in title, bool(truth.silent))
    if not truth.running:
        yield from _differs("hints are unknown", "unknown" in body, True)
        return
    unknown = sum((record.last_hints.get(node, Counter()) for node in truth.silent), Counter())
    counts = re.findall(rf"(n\d+):{NUMBER}", body)
    waiting = Counter({owner: int(count.replace(",", "")) for owner, count in counts})
    lines = re.findall(r"for (n\d+|\d+ nodes) ([^│]*)", body)
    for name, line in lines:
        owners = [name] if name.startswith("n") else [*record.members, *record.dropped]
        left, unseen, gone = (
            _number(f"# {word}", line) for word in ("waiting", "unknown", "dropped or lost")
        )
        true = (sum(each[owner] for owner in set(owners)) for each in (truth.waiting, unknown))
        yield from _differs(f"waiting and unknown for {name}", (left, unseen), tuple(true))
        waiting |= {owner: truth.waiting[owner] for owner in owners}
        if total := _number("of # delivered", line):
            parts = _number("# of", line) + left + unseen + gone
            yield from _differs(f"the parts of the hints for {name}", parts, total)
        least = sum(record.just_dropped[owner] for owner in set(owners))
        most = sum(record.dropped[owner] for owner in set(owners))
        if not least <= gone <= most:
            yield f"{gone} hints for {name} are shown as dropped or lost, of {least} to {most}"
    yield from _differs("hints that wait", +waiting, truth.waiting)


def _merkle(text: str, truth: Truth) -> Iterator[str]:
    title, _, body = text.partition("\n")
    yield from _differs("repair is paused", "paused" in title, bool(truth.paused))
    states = ["unknown"] * truth.record.partitions
    for partition, owners in enumerate(truth.owners):
        if owners <= truth.running:
            same = "equal" if len(owners) > 1 else "with one copy"
            states[partition] = "differing" if partition in truth.lacking else same
    for word in set(MARKS.values()):
        yield from _differs(f"partitions {word}", _number(f"# {word}", body), states.count(word))
    cells = "".join(re.findall(f"(?m)^. ([{''.join(MARKS)}]+) *.$", body))
    if len(cells) == len(states):
        yield from _differs("the map", [MARKS[cell] for cell in cells], states)
    lacking = set().union(*truth.lacking.values())
    for names in re.findall(r"([n\d,]+) lacks? keys", body):
        if not set(names.split(",")) <= lacking:
            yield f"{names} is said to lack keys; those that do are {sorted(lacking)}"
    if lacking and not re.search("lacks? keys|differs? ·", body):
        yield f"the panel does not name {sorted(lacking)}"
    if repaired := truth.record.just_repaired:
        whole = _number(r"repaired # keys?(?: in \d|,)", body, None)
        if whole is not None:
            if not repaired <= whole <= repaired + math.ceil(repaired * SENT_TWICE):
                yield f"{whole} keys are said to be repaired, and {repaired} have arrived"
        elif _number("# keys? repaired in the last minute", body, repaired) < repaired:
            yield f"the panel counts fewer than the {repaired} keys that were repaired"
    if "left" in body:
        yield "the panel has a time left, although nothing is being repaired"


def _troubles(text: str, truth: Truth) -> Iterator[str]:
    is_wrong = truth.silent or truth.record.faults or truth.paused or truth.hints
    if is_wrong and "nothing is wrong" in text:
        yield "nothing is said to be wrong"
    if not is_wrong and not truth.unsure and not truth.record.refusals and "DEGRADED" in text:
        yield "a healthy cluster is called degraded"
    if "delivery is starting" in text and {owner for _, owner in truth.hints} <= truth.full:
        yield "a delivery is said to start, although no owner can take its hints"
    for node in set(re.findall(r"(n\d+) is (?:down|suspected|silent)  ", text)) - truth.silent:
        yield f"{node} is said to be away"


# ---- the other screens -------------------------------------------------------------------------


def ring(reader: Reader, truth: Truth) -> Iterator[str]:
    yield from header(reader, truth)
    circle = reader.text("circle")
    yield from _ring_picture(circle, truth)
    if not truth.running:
        return
    yield from _differs(
        "quorums are lost", "without a quorum" in circle, truth.served < truth.ring.q
    )
    for count in re.findall(r"(\d+) to come", circle):
        yield from _differs(f"{count} hints to come", int(count) in truth.waiting.values(), True)
    for node, count in re.findall(r"(n\d+) +━*─* +(\d+)", reader.text("way")):
        owned = sum(node in owners for owners in truth.owners)
        yield from _differs(f"partitions of {node}", int(count), owned)


def nodes(reader: Reader, truth: Truth) -> Iterator[str]:
    yield from header(reader, truth)
    rows, title = reader.table("all"), reader.text("all").partition("\n")[0]
    yield from _differs("rows", len(rows), len(truth.record.members))
    yield from _node_table(rows, truth)
    copies = sum(map(truth.keys_on, truth.running)) if truth.running else None
    yield from _differs("copies of keys", _number("# copies of keys", title, None), copies)
    if truth.running:
        yield from _differs("the totals leave nodes out", "answer" in title, bool(truth.silent))


def hints(reader: Reader, truth: Truth) -> Iterator[str]:
    yield from header(reader, truth)
    rows = reader.table("hints") if "HOLDER" in reader.text("hints") else []
    rows = [row for row in rows if re.fullmatch(NODE, row["HOLDER"])]
    shown = {(row["HOLDER"], row["FOR"]): int(row["HINTS"].replace(",", "")) for row in rows}
    is_cut = len(rows) >= len(reader.text("hints").splitlines()) - 3 > 0
    true = {pair: n for pair, n in truth.hints.items() if pair in shown or not is_cut}
    yield from _differs("hints by holder and owner", shown, true)
    for row in rows:
        if "OWNER IS" in row:
            is_reached = truth.reaches(row["HOLDER"], row["FOR"])
            yield from _differs(
                f"{row['FOR']} is reachable", row["OWNER IS"] == "reachable", is_reached
            )


def repair(reader: Reader, truth: Truth) -> Iterator[str]:
    yield from header(reader, truth)
    line = reader.text("progress")
    yield from _differs(
        "the repair is unknown", "not known" in line and "no node" in line, not truth.running
    )
    yield from _differs(
        "partitions to go", _number("# partitions? to go", line), len(truth.lacking)
    )
    if not truth.lacking:
        yield from _differs("repair is paused", "paused" in line, bool(truth.paused))
    if "left" in line and truth.lacking:
        yield "the bar has a time left, although nothing is being repaired"


SCREENS = {each.__name__: each for each in (overview, ring, nodes, hints, repair)}
