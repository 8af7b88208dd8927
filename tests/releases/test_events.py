"""Events cross between this release and 0.6.0, which has only their sentences.

The folder `events` has the frozen table, and a history and a recording that 0.6.0 wrote of three nodes
that were killed, paused, wiped and flushed. The paths in the recording were made relative.
"""

from __future__ import annotations

import ast
import gzip
import json
import re
import subprocess
import sys
from functools import cache
from pathlib import Path

import msgspec
import pytest

from kvctl.client.admin.history import ClusterHistory, node_history
from kvctl.console.model.recording import Recording
from kvctl.facts.diagnosis.audit import CARRIED_OUT
from kvctl.facts.diagnosis.injected import ended_injections
from kvctl.facts.happenings import happening
from kvctl.facts.news import news_of
from kvnode.protocol import events
from kvnode.protocol import messages as m
from kvnode.protocol.eventtype import LEVELS
from kvnode.protocol.history import AskHistory
from kvnode.protocol.legacy.events import SENTENCES, upgraded, with_frozen_text
from kvnode.shell.history.archive import Archive, HistoryRead
from kvnode.sim.world.world import World
from tests.harness.events import example
from tests.ops.builds import released

HERE = Path(__file__).parent
FROZEN = list(dict(SENTENCES))
ALL_TIME = HistoryRead(AskHistory(1, 0, 1 << 50), 1 << 50)
OLD_READER = """
import sys, msgspec
from kvctl.client.admin.history import node_history
from kvctl.facts.diagnosis.audit import CARRIED_OUT
from kvctl.facts.happenings import happening
from kvctl.facts.news import news_of
from kvnode.protocol.history import HistoryRows
from kvnode.protocol.requests import EventList

reply, rows = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=tuple[EventList, HistoryRows])
assert reply.events == node_history(rows).events
sys.stdout.buffer.write(msgspec.json.encode([
    (e, happening(e).level, happening(e).kind, happening(e).about, news_of([e]),
     bool(CARRIED_OUT.search("ann sent " + e.text)))
    for e in reply.events
]))
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    build = released(tmp_path_factory.mktemp("old"), "0.6.0")
    if build is None:
        pytest.skip("needs the history of the repository")
    return build


def test_the_table_of_sentences_is_frozen():
    rows = [f"{declared.name} {declared.kind} {sentence}" for declared, sentence in SENTENCES]
    assert rows == (HERE / "events" / "sentences.txt").read_text().splitlines()


def test_the_older_kvctl_reads_each_event_as_ours_does_and_ours_reads_it_back(old):
    world, archive = World(1, nodes=1), Archive(None, 1)
    log = world.node("n1").local.events
    before = log.number
    for declared in FROZEN:
        log.add(1_000, declared(**example(declared).fields))
    sent = log.after(before)
    for event in sent:
        archive.take(event)
    reply = world.ask("n1", m.Events(world.clients.next_number(), before))
    reply = m.EventList(1, reply.events[: len(sent)])
    frames = msgspec.msgpack.encode((reply, archive.answer(ALL_TIME)))
    archive.close_file()

    output = subprocess.check_output([*old.wrap, sys.executable, "-c", OLD_READER], input=frames)

    for event, (older, level, *reading) in zip(sent, json.loads(output), strict=True):
        fact, news = happening(event), json.loads(msgspec.json.encode(news_of([event])))
        carried_out = events.type_of(event) in CARRIED_OUT
        assert reading == [fact.kind, fact.about, news, carried_out], event
        assert LEVELS.index(fact.level) >= LEVELS.index(level) or event.cause == "cluster_started"
        assert len(older) == 5 and upgraded(m.Event(*older)) == event


def templates(source: str) -> set[tuple[str, ...]]:
    """Each string of a module, as the literal texts between its values."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            found.add((node.value,))
        elif isinstance(node, ast.JoinedStr):
            parts = [str(v.value) if isinstance(v, ast.Constant) else "\0" for v in node.values]
            found.add(tuple("".join(parts).split("\0")))
    return {parts for parts in found if len("".join(parts)) > 1}


def can_write(known: set[tuple[str, ...]], sentence: str) -> bool:
    """Whether these templates make the sentence, with example values or each other in their gaps."""
    usable = [parts for parts in known if all(part in sentence for part in parts)]

    @cache
    def is_made(text: str) -> bool:
        return bool(re.fullmatch(r"(n?700\d)?", text)) or any(fits(p, text) for p in usable)

    @cache
    def fits(parts: tuple[str, ...], text: str) -> bool:
        if len(parts) == 1 or not (text.startswith(parts[0]) and text.endswith(parts[-1])):
            return parts == (text,)
        rest = text[len(parts[0]) :]
        ends = [gap.start() for gap in re.finditer(f"(?={re.escape(parts[1])})", rest)]
        return any(fits(parts[1:], rest[end:]) and is_made(rest[:end]) for end in ends)

    clauses = [match.start() for match in re.finditer("[.;] |$", sentence)]  # one may be appended
    return any(is_made(sentence[:at]) and is_made(sentence[at:]) for at in clauses)


def test_each_frozen_sentence_is_one_that_the_older_source_writes(old):
    """No short run causes all events, so the table is compared with the code that words them."""
    sources = [path.read_text() for path in old.source.rglob("*.py")]
    emits = r"event\(|warn(ings)?\b|def warning|take_events|log\.tell|AuditOutcome|class Stranger"
    # The parts that a module is handed by another one.
    imported = {("up",), ("suspect",), ("down",), ("max_pair_bytes; kvctl up --max-pair",)}
    imported |= {("done",), ("done, ", ""), ("a bug in kvnode, ", "")}
    modules = [templates(s) | imported for s in sources if re.search(f"{emits}|OVER_TIME =", s)]
    for declared in FROZEN:
        values = example(declared).fields
        if declared is events.NODE_FAILED_BY_FAULT:
            values = {"operation": "commit", "error": "disk I/O error"}
        elif "action" in values:
            values["action"] = "n7008 n7009"  # with its arguments
        text = with_frozen_text(declared(**values).event(1, 1, "n1")).text
        if declared.kind == "script":  # cut out of the client's error
            text = f"ERR {text}. It has written nothing"
        elif declared.kind == "stop":  # the logger puts the name in front
            text = text.removeprefix("n7001 ")
        assert any(can_write(known, text) for known in modules), declared
    assert not any(can_write(known, "n7001 was silent for 7002 ms") for known in modules)


def test_an_older_history_has_declared_events(tmp_path):
    packed = (HERE / "events" / "history.db.gz").read_bytes()
    (tmp_path / "history.db").write_bytes(gzip.decompress(packed))
    archive = Archive(tmp_path, 2)
    history = node_history(archive.answer(ALL_TIME))
    archive.close_file()
    by_type = {events.type_of(event): event for event in history.events}
    assert None not in by_type and len(by_type) >= 18
    dropped = by_type[events.HINTS_DROPPED]
    assert (dropped.level, dropped.fields) == ("warning", {"hints": 2, "node": "n3"})
    assert by_type[events.COMMAND_UNSUPPORTED].fields["command"].upper() == "GEOADD"
    (fault,) = ended_injections(ClusterHistory({"n1": history}))
    assert fault.kind == "slow-disk"


def recorded(path: Path) -> list[m.Event]:
    recording = Recording(path)
    return [event for index in range(len(recording)) for event in recording.read(index)[0].events]


def test_an_older_recording_has_declared_events():
    found = recorded(HERE / "events" / "console.kvrec")
    by_type = {events.type_of(event): event for event in found}
    assert None not in by_type and len(by_type) == 31
    assert by_type[events.DISK_NEW].fields == {"node": "n3", "source": "n2"}
    assert by_type[events.PROCESS_RESUMED].text == events.PROCESS_RESUMED(node="n1").text
    assert {news.about for news in news_of(found) if news.restart} == {"n2", "n3"}


def test_all_events_in_the_recordings_of_all_releases_are_recognised():
    found = [event for path in HERE.glob("stored/*/console.kvrec") for event in recorded(path)]
    assert found and all(map(events.type_of, found))
