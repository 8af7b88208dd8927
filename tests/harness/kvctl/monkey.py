"""Random keys, pastes and resizes in the console, while another client changes the data.

The check knows only what a user sees. Before a key is delivered, it notes whether that key saves or
confirms, and what the dialog names. Each change of the stored data must use up one such consent.
The screen `play` asks for none, and may only write expiring values to keys of its own.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections import Counter
from random import Random
from typing import NamedTuple

from msgspec.structs import replace
from textual import events
from textual.widgets import Input, Static, TextArea

from kvctl.client.items import Sibling
from kvctl.console import periods
from kvctl.console.elementtable import ElementTable
from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.model.sample import Sample
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.screens.evidence import EvidencePage
from kvctl.console.screens.play import Play
from kvctl.console.widgets.dialogs import Confirm, Form
from kvctl.console.widgets.editor import ValueEditor
from kvctl.console.widgets.tones import cut_middle
from kvctl.operate.editing import KINDS, pack_members, without_escapes
from kvctl.operate.parts import fetch_without_pages
from kvctl.output import show
from kvnode.protocol.types import pack_meta
from tests.harness.kvctl.collections import TYPES, fill
from tests.harness.kvctl.consolefuzz import any_bytes
from tests.harness.kvctl.histories import HistoryAsker, diagnosed
from tests.harness.kvctl.pilot import CALM, DRAINING, KILLED, SPLIT, settled, typed, view_of

FIELDS = (b"name", b"role", b"visits", b"[/b]", b"\xff")
NAMES = {
    b"app:cart": "string",
    b"app:hash": "hash",
    b"hash": "hash",
    b"list": "list",
    b"long:" * 30: "string",
    b"set[1]": "set",
    b"zset\0": "zset",
}
LARGE, LARGE_COUNT = b"big", 1_000
"""A collection that the console reads in windows. Five seeds in a row cover all types."""
PAGES = (
    *(tab.name for tab in SCREEN_TABS),
    *("gossip", "vnodes", "databases", "largest", "node n1", "item none a", "help"),
    *("compare", "evidence"),
)
TEXT = (*'019aefHLnqUxy {}[]"\\é宽', "enter", "tab")
ELEMENT_MOVES = ("", "pagedown", "g", "G", "slash 7 enter", "J 9 9 enter")
ELEMENT_WRITES = ("ctrl+d", "ctrl+d y", "ctrl+d y", "e down end left 1 ctrl+s", "n", "U y", "U y")
PASTES = ("line\n" * 60, '{"a": [1, {"b": 2}]}', "宽\t" * 200, "7", "")
SIZES = ((120, 36), (80, 24), (40, 12), (20, 6))
ENDS = ("quit", "suspend_process")


class Consent(NamedTuple):
    """What a dialog named when the user saved or confirmed, and the text that was typed in it."""

    subject: str
    text: str | None = None
    of_one_element: bool = False
    """Whether it is an undo that has promised to leave all other elements as they are."""


def consent_of(app, key):
    screen, focused = app.screen, app.focused

    def shown(selector):
        return str(screen.query_one(selector).content)

    if isinstance(screen, ValueEditor) and key == "ctrl+s":
        return Consent(f"Save {shown('.subject')}", screen.query_one(TextArea).text)
    button = focused.id if focused else None
    if isinstance(screen, Confirm) and (key == "y" or (key, button) == ("enter", "do")):
        texts = " ".join(str(each.content) for each in screen.query(Static))
        return Consent(shown(".means").removesuffix("."), None, "stays as it is now" in texts)
    if (
        isinstance(screen, Form)
        and key == "enter"
        and button != "cancel"
        and screen.query("#field-to")
    ):
        return Consent(f"Rename {shown('.means')}", screen.query_one(Input).value)
    return None


def named(name):
    return cut_middle(show(name), 100)


def rows_of(values):
    if values and values[0].kind == "stream":
        return Counter(values[0].shown)
    members = values[0].members if values else []
    return Counter(members.items() if isinstance(members, dict) else ((each,) for each in members))


def spells(text, value):
    if isinstance(value, tuple):
        return [part.encode() for pair in json.loads(text).items() for part in pair] == list(value)
    if isinstance(value, float):
        return float(text) == value
    return text.encode() == value or without_escapes(text) == value


def allows(consent, key, old, new):
    """Whether a consent covers this change of a key."""
    subject, name = consent.subject, named(key)
    if subject.startswith("Rename "):
        return (subject == f"Rename {name}" and not new) or (not old and spells(consent.text, key))
    if subject.startswith("Undo: "):
        return subject.endswith(f" {name}")
    if subject == f"Delete the key {name}":
        return not new
    if subject == f"Save {name}":
        return len(new) == 1 and (new[0].kind != "string" or spells(consent.text, new[0].value))
    part = re.fullmatch(rf"(?:Save|Delete) (?:a new \w+|\w+ (.*)) of {re.escape(name)}", subject)
    if part is None:
        return False
    gone, added = rows_of(old) - rows_of(new), rows_of(new) - rows_of(old)
    if gone.total() > 1 or added.total() != (consent.text is not None):
        return False
    touched = [*gone, *(row for row in added if len(row) == 2)]
    return all(named(row[0]) == part[1] for row in touched) and all(
        spells(consent.text, row[-1]) for row in added
    )


class Monkey:
    """One seed."""

    def __init__(self, seed, kv, redis, app, pilot):
        self.rng, self.kv, self.app, self.pilot = Random(seed), kv, app, pilot
        self.seed = seed
        self.redis = redis
        self.added = 0
        """How many elements the other client has added to the large collection."""
        self.steps_on_windows = 0
        self.consents = []
        self.play_writes = 0
        """The keys for writes that were pressed on the screen `play`, and have not written."""
        self.writes = Counter()
        self.databases = {0}
        self.last_change = {}
        self.editor = None
        """The editor that the next key must find, because no key has closed it."""
        self._forward, app._turns._forward = app._turns._forward, self._deliver
        app.asker.ask = self._ask

    async def _deliver(self, event):
        key, screen = getattr(event, "key", "paste"), self.app.screen
        assert self.editor in (None, screen), "typing has left the editor"
        stays = key not in ("escape", "ctrl+s") and not self.app.writes.busy
        self.editor = screen if isinstance(screen, ValueEditor) and stays else None
        if consent := consent_of(self.app, key):
            self.consents.append(consent)
        self.play_writes += isinstance(screen, Play) and key in ("a", "b", "m")
        await self._forward(event)

    def _data(self):
        self.databases.add(self.app.state.db)
        scans = (self.kv.database(db).scan() for db in self.databases)
        return {(item.db, item.key): self._values(item) for scan in scans for item in scan}

    def _values(self, item):
        """The siblings of a key. That of a stream has its entries in place of a description."""
        if not item.is_description:
            return item.siblings
        entries = self.kv.database(item.db).elements(item.key)
        return (replace(item.siblings[0], value=[(at, tuple(fields)) for at, fields in entries]),)

    async def _ask(self, question):
        await asyncio.sleep(self.rng.choice((0, 0, 0, 0.3)))
        if getattr(question, "func", question).__module__ == periods.__name__:
            return await HistoryAsker(self.app.view.at_ms).ask(question)  # the views are recorded
        before = self._data()
        try:
            return question(self.kv.database(self.app.state.db))
        finally:
            after = self._data()
            pairs = {key: (before.get(key, ()), after.get(key, ())) for key in before | after}
            if changed := {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}:
                is_play = getattr(question, "func", question).__module__ == Play.__module__
                (self._check_play if is_play else self._check)(changed)

    def _check_play(self, changed):
        (((_, key), (_, values)),) = changed.items()
        assert re.fullmatch(rb"play:\{[0-9a-f]{12}\}:\d+", key) and self.play_writes
        assert values and all(value.expires_at for value in values)
        self.play_writes -= 1
        self.writes["of play"] += 1

    def _check(self, changed):
        for consent in reversed(self.consents):
            if all(allows(consent, key, *pair) for (_, key), pair in changed.items()):
                break
        else:
            raise AssertionError(f"{changed} matches none of {self.consents}")
        self.consents.remove(consent)
        self.writes[consent.subject.split()[0]] += 1
        if consent.subject.startswith("Undo"):
            for key, (old, new) in changed.items():
                earlier, written = self.last_change[key]
                if consent.of_one_element:
                    assert rows_of(new) - rows_of(old) == rows_of(earlier) - rows_of(written)
                    assert rows_of(old) - rows_of(new) == rows_of(written) - rows_of(earlier)
                else:
                    assert old == written and {v.value for v in new} == {v.value for v in earlier}
        self.writes["of the large one"] += (0, LARGE) in changed
        self.last_change = changed

    def move_large_collection(self):
        """Create it, or add some elements and remove the oldest."""
        kind = TYPES[self.seed % len(TYPES)]
        count = self.rng.randint(1, 6)
        if self.redis.type(LARGE).decode() != kind:
            if self.redis.exists(LARGE):
                return
            count = LARGE_COUNT
        elif kind == "list":
            self.redis.lpop(LARGE, count)
            self.redis.lpush(LARGE, *[b"twin"] * self.rng.randint(1, 2))
        elif kind == "zset":
            self.redis.zpopmin(LARGE, count)
        elif kind == "stream":
            self.redis.xtrim(LARGE, LARGE_COUNT, approximate=False)
        fill(self.redis, LARGE, kind, range(self.added, self.added + count))
        self.added += count

    def write_as_another_client(self, key):
        rng, kind = self.rng, NAMES[key]
        if kind == "string":
            beside = not self.kv.fetch(key).register and rng.random() < 0.3
            self.kv.put(key, rng.choice((b'{"a":1}', any_bytes(rng))), siblings=beside)
            return
        names = rng.choices(FIELDS, k=rng.randint(1, 6))
        members = {
            "hash": {name: rng.choice((b"1", b"1", b"2")) for name in names},
            "zset": {name: rng.choice((1.0, 1.0, 2.0)) for name in names},
        }.get(kind, names)
        value = Sibling(pack_members(members, kind), 0, 0, 0, pack_meta(KINDS[kind], 0, 0))
        self.kv.put(key, value, mode="strong")

    def _keys(self):
        """Any key that is bound now, Textual's own included, or one that leads towards a write."""
        rng, screen = self.rng, self.app.screen
        bound = [
            key
            for key, active in sorted(screen.active_bindings.items())
            if not active.binding.action.endswith(ENDS)
            and not active.binding.action.startswith("go(")
        ]
        if isinstance(screen, ValueEditor):
            useful = (
                *rng.sample(TEXT, 3),
                "ctrl+z",
                "ctrl+y",
                "f4",
                "1 ctrl+s",
                "ctrl+s",
                "escape escape",
            )
        elif isinstance(screen, Confirm):
            useful = ("y", "y", "y escape")
        elif isinstance(self.app.focused, Input):
            useful = (rng.choice(TEXT), "k enter", "enter", "escape")
        elif getattr(self.app.focused, "id", "") == "elements":
            useful = (f"{rng.choice(ELEMENT_MOVES)} {rng.choice(ELEMENT_WRITES)}",)
        elif getattr(screen, "NAME", "") in ("key", "keys"):
            useful = ("down", "enter", "down enter", "ctrl+d", "e H", "n", "N", "U")
        elif isinstance(screen, Play):
            useful = ("a", "b", "a b g m", "c", "c c a", "r w", "right", "n", "I", "v")
        elif getattr(screen, "NAME", "") == "overview":
            useful = ("K", "I", "W", "right", "i", "enter", "down", "escape")
        else:
            useful = ("enter", "down", "escape")
        if rng.random() < 0.55:
            return rng.choice(useful).split() or ["space"]
        return rng.choices(bound, k=rng.choice((1, 1, 3)))

    async def _step(self):
        rng, app = self.rng, self.app
        self.steps_on_windows += any(table.window for table in app.screen.query(ElementTable))
        chance = rng.random()
        if chance < 0.12:
            key = rng.choice(list(NAMES))
            if chance < 0.02:
                self.kv.delete(key)
            else:
                self.write_as_another_client(key)
            self.move_large_collection()
            if hasattr(app.asker, "on_item"):
                app.asker.on_item(fetch_without_pages(self.kv, key))
            app.feed.show(diagnosed(view_of(rng.choice((CALM, SPLIT, KILLED, DRAINING)))))
        elif chance < 0.15:
            await self.pilot.resize_terminal(*rng.choice(SIZES))
        elif chance < 0.22:
            app.post_message(events.Paste(rng.choice((*PASTES, os.fsdecode(any_bytes(rng))))))
        else:
            typed(app, *self._keys())
        await settled(self.pilot)
        if not app.writes.busy:
            self.consents.clear()

    async def _visit(self, line, steps, pauses_s=()):
        while len(self.app.screen_stack) > 1 or isinstance(self.app.focused, Input):
            await self.pilot.press("escape")
        if line == "evidence":
            diagnosis = diagnosed(self.app.view).diagnosis
            self.app.push_screen(EvidencePage(self.app, diagnosis, diagnosis.notes[0]))
        else:
            self.app.command(line)
        await settled(self.pilot)
        for _ in range(steps):
            if pauses_s:
                await asyncio.sleep(self.rng.choice(pauses_s))  # slow replies arrive meanwhile
                await settled(self.pilot)
            await self._step()

    def _show_real_cluster(self):
        """The writers of `play` go by the ring on the screen."""
        status = self.kv.admin.status()
        sample = Sample(at_ms=self.app.view.at_ms, asked=status.asked, reports=status.reports)
        self.app.feed.show(advance(ClusterView(), sample, status.ring))

    async def run(self):
        """Visit the data, and a sixth of the other pages: six seeds in a row cover all."""
        self.app.exit = lambda *_, **__: None  # the palette and the prompt can quit
        try:
            for key in NAMES:
                self.write_as_another_client(key)
            await self._visit("keys", 40)
            for key in self.rng.sample(list(NAMES), 2):
                await self._visit(f"key {key.decode()}", 25)
            for _ in range(5):
                self.move_large_collection()
                await self._visit(f"key {LARGE.decode()}", 5, pauses_s=(0, 1, 1, 1))
            for page in PAGES[self.seed % 6 :: 6]:
                await self._visit(page, 8)
            await self._visit("overview", 6)
            self._show_real_cluster()
            await self._visit("play", 12, pauses_s=(0, 0.5))
            await self.app.writes.finished()
        finally:
            del self.app.exit
