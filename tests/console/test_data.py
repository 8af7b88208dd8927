"""The data browser and its editor, on a real node or on a list of keys."""

from __future__ import annotations

import asyncio
import pickle
import re
import time
from random import Random

import pytest
from textual import events
from textual.widgets import TextArea

from kvctl.client.errors import Invalid
from kvctl.client.items import Sibling
from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.screens.partition import fetch_details
from kvctl.console.widgets.editor import ValueEditor
from kvnode.protocol.redis.kinds import pack_collection
from kvnode.protocol.types import HASH, pack_meta
from tests.harness.kvctl.browsing import browsing
from tests.harness.kvctl.consolefuzz import any_value
from tests.harness.kvctl.pilot import (
    awaited,
    screen_text,
    settled,
    table,
    until,
)
from tests.harness.kvctl.samples import Listing


def numbered(count):
    return Listing({b"k:%06d" % number: (b"v",) for number in range(count)})


def put_hash(kv, key):
    fields = pack_collection({b"name": b"Annabel", b"\xff": b"\0\r\n"})
    hour = int(time.time() + 3_600) * 1_000
    kv.put(key, Sibling(fields, 0, 0, hour, pack_meta(HASH, 0, 0)), mode="strong")
    return kv.get(key)


@pytest.mark.parametrize("count", [2_000, 200_000])
@awaited
async def test_a_page_costs_one_request_however_many_keys_there_are(count):
    keys = numbered(count)
    async with browsing(keys) as (app, pilot):
        assert (keys.requests, len(table(app, "keys").keys)) == (1, 256)
        await pilot.press("end")
        assert (keys.requests, len(table(app, "keys").keys)) == (2, 512)


@awaited
async def test_a_search_by_pattern_can_be_stopped_and_continued():
    keys = numbered(2_000)
    async with browsing(keys, pause_s=1) as (app, pilot):
        await pilot.press("slash", *"*77", "enter")
        await until(pilot, lambda: "of 512 match *77  searching" in screen_text(app))
        await pilot.press("escape")
        asked = keys.requests
        await asyncio.sleep(5)
        assert keys.requests == asked
        await pilot.press("m")
        await until(pilot, lambda: "20 keys of 2,000 match *77  asked" in screen_text(app))


@awaited
async def test_keys_are_listed_anew_when_the_screen_opens_also_on_one_side_of_a_split():
    keys = Listing({})
    async with browsing(keys) as (app, pilot):
        assert re.search(r"0 keys  asked \d\d:.* ago", screen_text(app))
        keys.pairs[b"cart:1"], keys.one_owner = (b"milk", b"bread"), True
        await pilot.press("1", "9")
        for text in ("not all owners answer", "cart:1", "sibling 2 of 2"):
            assert text in screen_text(app)


@awaited
async def test_a_field_is_edited_and_the_rest_of_the_hash_stays(kv):
    before = put_hash(kv, "user")
    async with browsing(kv, "keys /user") as (app, pilot):
        await pilot.press("enter")
        assert screen_text(app).count("Annabel") == 1
        await pilot.press("enter", "end", "l", "e", "ctrl+s", "escape")
        assert "name=Annabelle" in screen_text(app)
    (after,) = kv.get("user").siblings
    assert after.members == {b"name": b"Annabelle", b"\xff": b"\0\r\n"}
    assert (after.kind, after.expires_at) == ("hash", before.expires_at)


@awaited
async def test_values_of_every_type_are_opened_and_saved_unchanged(kv):
    async with browsing(kv) as (app, pilot):
        for seed in range(10):
            kv.put("any", any_value(Random(seed), kind=seed % 5), mode="strong")
            before = kv.get("any").siblings
            app.command("edit any")
            await until(pilot, lambda: isinstance(app.screen, ValueEditor))
            await pilot.press("ctrl+s")
            assert not isinstance(app.screen, ValueEditor)
            assert kv.get("any").siblings == before, seed


@awaited
async def test_a_paste_of_several_lines_and_binary_bytes_around_it_are_kept(kv):
    blob = pickle.dumps({"a": 1}) + b"\r\n\\"
    kv.put(b"blob\0\xff", Sibling(blob, 0, 0, 0, pack_meta(0, 42, 0)), mode="strong")
    async with browsing(kv, "keys /blob") as (app, pilot):
        assert "00000  80 0" in screen_text(app)
        await pilot.press("y", "e")
        app.post_message(events.Paste('{\r "b": 2\r}'))
        await pilot.press("ctrl+s", "colon")
        app.post_message(events.Paste("put a 1\nput b 2"))
        await until(pilot, lambda: "Nothing was pasted" in screen_text(app))
    (after,) = kv.get(b"blob\0\xff").siblings
    assert (after.value, after.flags) == (b'{\n "b": 2\n}' + blob, 42)


@pytest.mark.parametrize("mode", ["eventual", "strong"])
@awaited
async def test_a_concurrent_write_is_noticed_and_the_typed_text_stays(kv, mode):
    kv.put(mode, b"old", mode=mode)
    async with browsing(kv, f"key {mode}") as (app, pilot):
        await pilot.press("e", "q")
        kv.put(mode, b"theirs", mode=mode)
        await pilot.press("ctrl+s")
        assert "Not saved: the key has changed" in screen_text(app)
        await pilot.press("escape")
        assert "qold" in screen_text(app)
        await pilot.press("escape")
        assert "theirs" in screen_text(app)


@awaited
async def test_siblings_are_merged_in_the_editor(kv):
    for value in (b"milk", b"bread"):
        kv.put("cart", value, siblings=True)
    async with browsing(kv, "key cart") as (app, pilot):
        await pilot.press("M", "ctrl+s")
        assert "still has the marks" in screen_text(app)
        app.screen.query_one(TextArea).text = "milk,bread"
        await pilot.press("ctrl+s")
    assert kv.get("cart").value == b"milk,bread"


@awaited
async def test_another_database_is_chosen_and_then_everything_acts_on_it(kv):
    kv.put("a", b"zero")
    kv.database(3).put("a", b"three")
    async with browsing(kv) as (app, pilot):
        await pilot.press("D", "down", "enter")
        assert "Keys of database 3" in screen_text(app)
        await pilot.press("e", "x", "ctrl+s", "E", *"5m", "enter", "ctrl+d", "y")
        assert not kv.database(3).exists("a")
        await pilot.press("U", "y")
        await pilot.press("n", "b", "enter", *"set", "enter", "enter", "ctrl+s")
        assert len(table(app, "keys").keys) == 2
        (expire,) = app.runner.lines
    assert expire == "kvctl expire --db 3 -- a 5m"
    assert (kv.get("a").value, kv.database(3).get("a").value) == (b"zero", b"xthree")
    assert kv.database(3).get("b").siblings[0].kind == "set"


@awaited
async def test_a_read_only_console_opens_no_editor(kv):
    put_hash(kv, "shown")
    async with browsing(kv, "keys /shown", readonly=True) as (app, pilot):
        for depth in (1, 2):
            app.command("edit shown")
            await pilot.press("e", "E", "n", "M", "N", "U", "ctrl+d")
            assert len(app.screen_stack) == depth
            await pilot.press("enter")
        assert not isinstance(app.screen, ValueEditor)
        assert not app.check_action("suspend_process", ())


@awaited
async def test_markup_and_long_texts_do_no_harm_in_any_prompt(kv):
    async with browsing(kv) as (app, pilot):
        await pilot.press("2", "v")
        for text in ("[/b]\\", "a{99999999999}" + "é" * 1_500):
            pages = [f"{tab.name} /{text}" for tab in SCREEN_TABS]
            for line in (*pages, *(f"{word} {text}" for word in ("key", "item", "table", "db"))):
                app.command(line)
                await pilot.press("y")
                assert app.is_running and screen_text(app).startswith(" kvctl"), line
            await pilot.press("2", "v")


@awaited
async def test_the_page_of_a_key_follows_its_value_but_not_its_replicas(kv):
    kv.put("followed", b"first value")
    async with browsing(kv, "key followed") as (app, pilot):
        asker = app.screen.board.asker
        kv.put("followed", b"second value")
        asker.on_item(kv.get("followed"))
        await settled(pilot)
        assert "second value" in screen_text(app) and not asker.stopped.is_set()

        await pilot.press("v")
        assert asker.stopped.is_set()


def test_a_partition_that_the_cluster_no_longer_has_is_an_error_and_no_crash(kv):
    with pytest.raises(Invalid, match="no partition 16"):
        fetch_details(kv, 16)
