"""What leaves on stdout, without a cluster: escapes, tables, JSON."""

from __future__ import annotations

import io
import json
import subprocess

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from kvctl import output
from kvctl.client.items import Item, Written
from kvctl.facts.rules import OK, WARN, Finding
from kvctl.output import Table, View, aligned, escape, show, to_json, utc, word
from kvctl.render import cluster as render_cluster
from kvctl.render import keys as render
from kvctl.render import node as render_node
from kvctl.render.cluster import events_view
from kvctl.render.explain import explain_view
from kvctl.render.faults import faults_view
from kvnode.protocol.messages import (
    Answer,
    ClusterReport,
    DoorView,
    Explained,
    Hinted,
    ReplicaState,
    Story,
)
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import NodeId, Version, encode_record
from tests.harness.kvctl.reports import N1, N2, N3, WALL, cluster, report

TRICKS = "\x1b]0;owned\x07\x1b[31m\x9b2J\u202egnp\u2066\u200b\u2028\x7f\r\n\t\x00"


def item(*values: bytes | None, key: bytes = b"k") -> Item:
    versions = tuple(Version(10 + i, (WALL + i) << 16, {}, value) for i, value in enumerate(values))
    return Item(key, encode_record(versions) if versions else b"")


def shown(view: View, form: str) -> str:
    stream = io.StringIO()
    output.write(view, form, stream)
    return stream.getvalue()


# ---- escaping ------------------------------------------------------------------------------


def test_what_a_terminal_would_obey_is_shown_instead() -> None:
    """Escape sequences, direction marks and invisible characters never leave as they are."""
    assert show(b"a\x1b[31mred") == "a\\x1b[31mred"
    assert show("abc\u202edef") == "abc\\u202edef"
    assert show(b"two\nlines\tand \\") == "two\\nlines\\tand \\\\"
    assert show(b"\xff\xfe") == "\\xff\\xfe"
    assert show("naïve 日本 😀") == "naïve 日本 😀"


@given(st.binary(max_size=60))
def test_shown_bytes_are_printable_and_unambiguous(raw: bytes) -> None:
    """Different bytes look different, and none of them moves the cursor."""
    text = show(raw)
    assert all(c.isprintable() for c in text), text
    back = text.encode().decode("unicode_escape") if text.isascii() else None
    if back is not None and raw.isascii():
        assert back.encode("latin-1") == raw


@given(st.text(max_size=40))
def test_json_survives_its_escaping(text: str) -> None:
    """What is escaped for the terminal's sake still decodes to the same text."""
    if any(0xD800 <= ord(c) <= 0xDFFF for c in text):
        return
    line = to_json({"t": text})
    assert json.loads(line) == {"t": text}
    assert all(c.isprintable() for c in line)


def test_tricks_in_every_place_a_name_can_stand() -> None:
    """Keys, values, node names, cluster names, event texts."""
    ring = Ring(
        cluster=TRICKS,
        cluster_id=1,
        epoch=1,
        n=1,
        q=16,
        members=(Member(NodeId(TRICKS), TRICKS, "h"),),
        owners=((0,),) * 16,
        since=(1,) * 16,
    )
    views = [
        render.get_view(item(TRICKS.encode(), b"b", key=TRICKS.encode())),
        render_cluster.status_view(ClusterReport(1, ring, (None,), NodeId(TRICKS)), {}),
        explain_view(
            TRICKS.encode(),
            [
                Explained(
                    rid=1,
                    epoch=1,
                    slot=5,
                    partition=0,
                    owners=(NodeId(TRICKS),),
                    replicas=(ReplicaState(NodeId(TRICKS), TRICKS, b"", b""),),
                )
            ],
            16,
            WALL,
        ),
    ]
    for view in views:
        for form in output.FORMATS:
            text = shown(view, form)
            bad = {c for c in text if not c.isprintable() and c not in "\n\t"}
            assert not bad, (view.command, form, bad)
    assert "\x1b" not in escape(f"no value under {TRICKS}")


# ---- tables --------------------------------------------------------------------------------


def test_columns_line_up_whatever_the_width_of_their_characters() -> None:
    """Wide characters take two cells."""
    lines = list(
        aligned(("A", "N"), [("日本", "1"), ("abcd", "22"), ("e\u0301", "3")], frozenset({"N"}))
    )
    assert lines == ["A      N", "日本   1", "abcd  22", "e\u0301      3"]


def test_a_view_in_every_format() -> None:
    """TSV has no header and all columns; a table has the narrow ones; JSON has the schema."""
    view = View(
        "x",
        {"b": 1, "a": None},
        Table(("A", "B"), (("1", "2"),), wide_from=1),
        [{"a": 1}, {"a": 2}],
    )

    assert shown(view, "tsv") == "1\t2\n"
    assert shown(view, "yaml") == "a: null\nb: 1\nschema: kvctl.x/v1\n"
    assert shown(view, "{a}!") == "1!\n2!\n"
    assert shown(view, "table") == "A\n1\n"
    assert shown(view, "wide") == "A  B\n1  2\n"
    assert json.loads(shown(view, "json")) == {"a": None, "b": 1, "schema": "kvctl.x/v1"}
    assert shown(view, "json").index('"a"') < shown(view, "json").index('"b"')
    assert [json.loads(line)["a"] for line in shown(view, "jsonl").splitlines()] == [1, 2]


def test_times_are_rfc_3339_in_utc() -> None:
    """With milliseconds; a time no calendar has is null."""
    assert utc(1_790_000_000_123) == "2026-09-21T14:13:20.123Z"
    assert utc(None) is None
    assert utc(1 << 62) is None


# ---- replies -------------------------------------------------------------------------------


def test_get_json_is_the_contract_s() -> None:
    """One value, none, and several."""
    one = render.item_json(item(b"milk"))
    assert (one["found"], one["value"], one["encoding"]) == (True, "milk", "utf-8")
    assert one["siblings"][0]["dot"] == ["000000000000000a", str(WALL << 16)]
    assert one["siblings"][0]["written_at"] == utc(WALL)
    assert one["context"].startswith("c1.")

    none = render.item_json(item())
    assert (none["found"], none["value"], none["siblings"]) == (False, None, [])

    two = render.item_json(item(b"a", b"\xff"))
    assert two["value"] is None
    assert [(s["value"], s["encoding"]) for s in two["siblings"]] == [
        ("a", "utf-8"),
        ("/w==", "base64"),
    ]


def test_a_template_with_a_field_that_there_is_not_names_those_there_are() -> None:
    """A blank would look like a value."""
    view = View("x", {}, Table((), ()), lines=[{"id": "n1", "pid": None}])
    assert output.unknown_field(view, "{id} {pid}") == ""
    assert output.unknown_field(view, "{node}") == "there is no field 'node': there are id, pid"
    assert output.unknown_field(view, "json") == ""


def test_siblings_of_equal_bytes_are_one() -> None:
    """And a tombstone beside a value is none."""
    assert render.item_json(item(b"a", b"a"))["value"] == "a"
    assert render.item_json(item(b"a", None))["value"] == "a"
    assert not render.item_json(item(None))["found"]


def test_a_story_tells_who_said_what() -> None:
    """Each answer with its node, kind, time and whether it was a digest or a value."""
    answers = (
        Answer(node=N1, kind="owner", ok=True, ms=0.1234, told="value"),
        Answer(node=N2, kind="owner", ok=True, ms=1.0, told="digest"),
    )
    told = render.story_json(
        Story(
            coordinator=N1,
            mode=1,
            epoch=1,
            partition=3,
            owners=(N1, N2),
            answers=answers,
            strict=True,
            took_ms=2.0,
            condition="best_effort",
        )
    )
    assert isinstance(told, dict)
    assert told["mode"] == "quorum"
    assert told["answers"] == [
        {"node": "n1", "kind": "owner", "ok": True, "ms": 0.123, "told": "value", "value": True},
        {"node": "n2", "kind": "owner", "ok": True, "ms": 1.0, "told": "digest", "digest": True},
    ]
    assert told["condition"] == "best_effort"


def test_a_story_tells_of_fallbacks_hints_and_repairs() -> None:
    """Who stood in for whom, and which owner is being mended."""
    answers = (
        Answer(node=N1, kind="owner", ok=True, ms=0.1, told="written"),
        Answer(node=N3, kind="fallback", ok=True, ms=2.0, told="written"),
    )
    story = Story(
        coordinator=N1,
        mode=0,
        epoch=1,
        partition=3,
        owners=(N1, N2),
        answers=answers,
        strict=False,
        took_ms=2.0,
        condition="",
        hinted=(Hinted(N2, N3),),
        repaired=(N1,),
    )
    told = render.story_json(story)
    assert isinstance(told, dict)
    assert told["hinted"] == [{"for": "n2", "on": "n3"}]
    assert told["repaired"] == ["n1"]
    assert told["answers"][1]["kind"] == "fallback"
    text = render.story_text(story)
    assert "n3  keeps a hint for n2" in text
    assert "repaired: n1" in text


def test_an_acknowledgement_says_which_owners_have_the_write_and_who_keeps_hints() -> None:
    """With two of three owners dead, w=3 is met by one owner and two hints."""
    nodes = [NodeId(f"n{i}") for i in range(7)]
    kinds = ((6, "owner", "written"), (6, "owner", "promised"), (4, "fallback", "written"))
    story = Story(
        coordinator=nodes[6],
        mode=0,
        epoch=1,
        partition=3,
        owners=(nodes[6], nodes[2], nodes[5]),
        answers=tuple(
            Answer(node=nodes[i], kind=kind, ok=True, ms=1.0, told=told) for i, kind, told in kinds
        ),
        strict=False,
        took_ms=2.0,
        condition="",
        hinted=(Hinted(nodes[2], nodes[4]), Hinted(nodes[5], nodes[3])),
        repaired=(),
    )

    view = render.written_view("put", Written(b"cart:9", 3, 3, {}, story), best_effort=False)

    assert (
        shown(view, "table")
        == "ok  acked 3 of 3 copies: n6, a hint for n2 on n4, a hint for n5 on n3\n"
    )
    prompt = msgspec.structs.replace(story, hinted=())
    text = render.receipt(Written(b"cart:9", 1, 1, {}, prompt))
    assert text == "ok  acked 1 of 3 copies: n6 (n2, n5 will follow)"
    split = msgspec.structs.replace(prompt, hinted=(Hinted("n2", "n4"), Hinted("n5", "n3")))
    text = render.receipt(Written(b"cart:9", 2, 2, {}, split))
    assert (
        text == "ok  acked 2 of 3 copies: n6, a hint for n2 on n4 (a hint for n5 on n3 will follow)"
    )
    assert view.data["held_by"] == ["n6"]
    assert view.data["hints"] == [{"for": "n2", "on": "n4"}, {"for": "n5", "on": "n3"}]


def test_a_row_of_a_scan_fits_on_the_terminal() -> None:
    """Long keys and values are cut and marked, and wide characters count as two."""
    rows = [("k" * 200, "v" * 200, "-", "1"), ("k", "\u65e5" * 100, "-", "1")]
    table = render.scan_table(rows, fit=60)
    assert (
        max(output.cells(line) for line in shown(View("scan", {}, table), "table").splitlines())
        <= 60
    )
    assert [cell[-1] for row in table.rows for cell in row[:2]] == ["…", "…", "k", "…"]
    assert render.scan_table(rows).rows == tuple(rows)


def test_a_key_in_a_suggested_command_can_be_typed() -> None:
    """Blanks, quotes and bytes that no keyboard has arrive as they are."""
    for key in (
        b"cart:1",
        b"two words",
        b"it's",
        b"\xff\x00'\\",
        "na\u00efve".encode(),
        b"\x1b[31m",
    ):
        said = subprocess.run(
            ["bash", "-c", f"printf %s {word(key)}"], capture_output=True, check=True
        )
        assert (
            said.stdout == key.replace(b"\x00", b"")[: key.index(b"\0") if b"\0" in key else None]
        )


def test_a_malformed_record_of_a_replica_is_told_as_such() -> None:
    """Explain never trusts what a node sent."""
    states = (ReplicaState(N1, "present", b"\xc1junk", b""),)
    view = explain_view(
        b"k",
        [Explained(rid=1, epoch=1, slot=1, partition=0, owners=(N1,), replicas=states)],
        16,
        WALL,
    )
    replicas = view.data["replicas"]
    assert isinstance(replicas, list)
    assert replicas[0]["state"] == "malformed"


def test_status_tells_who_uses_the_front_doors() -> None:
    """In one line for all nodes, and for each node with -o wide and -o json."""
    doors = (
        DoorView("redis", "127.0.0.1:8001", 2, 900, 40.0),
        DoorView("memcached", "x:9", 0, 0, 0),
    )
    view = render_cluster.status_view(cluster(report(N1, doors=doors), report(N2), report(N3)), {})
    assert "connected: 2 clients of redis, 40 commands/s" in view.table.below
    assert view.table.rows[0][-3:-1] == ("2", "40")
    assert view.data["nodes"][0]["doors"][0]["connections"] == 2  # type: ignore[index,call-overload]
    quiet = render_cluster.status_view(cluster(), {})
    assert quiet.table.below == ()


def test_status_json_is_the_contract_s() -> None:
    """What nobody tells is null; a node that does not answer is down."""
    data = render_cluster.status_view(cluster(report(N1), report(N2), down=(N3,)), {}).data
    assert {
        "cluster",
        "epoch",
        "epoch_agreed",
        "n",
        "q",
        "nodes",
        "needs_repair",
        "margin",
        "quorums",
        "sides",
    } <= data.keys()
    nodes = data["nodes"]
    assert isinstance(nodes, list)
    up, down = nodes[0], nodes[2]
    wanted = (
        "id address state member partitions primaries keys bytes hints_held hints_for_it p99_ms "
        "phi suspected_by"
    )
    assert set((wanted + " uptime_s faults pid").split()) <= up.keys()
    assert (up["state"], up["keys"], up["bytes"], up["p99_ms"], up["uptime_s"]) == (
        "up",
        3,
        30,
        1.5,
        5.0,
    )
    assert (down["state"], down["keys"], down["uptime_s"], down["hints_held"]) == (
        "down",
        None,
        None,
        None,
    )
    assert data["margin"] == 0.0


# ---- NDJSON --------------------------------------------------------------------------------


def test_an_empty_list_says_so() -> None:
    """A head without a row looks like a failure."""
    for view, text in (
        (faults_view("fault.ls", [], WALL), "no faults are active"),
        (events_view([]), "no events"),
        (View("scan", {}, render.scan_table(())), "no keys"),
    ):
        assert view.table.below == (text,)
        assert shown(view, "tsv") == "", "a script reads no row"


def test_views_are_json_already() -> None:
    """Nothing in a view's data needs a default encoder."""
    told = cluster(report(N1))
    for view in (
        render_cluster.status_view(told, {}),
        render_node.stats_view(report(N1)),
        render.get_view(item(b"a")),
    ):
        assert msgspec.json.decode(to_json(view.data))


def test_check_folds_passed_rules_unless_they_have_a_remark() -> None:
    found = [
        Finding("hints", OK, "no pending hints"),
        Finding("maintenance", OK, "n2 is marked", remark=True),
        Finding("members", WARN, "n3 down", "kvctl node start n3"),
    ]
    view = render_cluster.check_view(found, fold=True)
    assert view.brief is not None and view.brief.splitlines()[1:] == [
        "[WARN] members: n3 down",
        "       next: kvctl node start n3",
        "[OK] maintenance: n2 is marked",
        "1 passed check not shown: kvctl check -o wide",
    ]
    assert view.text is not None and "[OK] hints" in view.text
    assert render_cluster.check_view(found).brief is None
