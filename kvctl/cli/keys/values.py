"""The commands about keys that read or write whole values: get, put, delete, exists, cp, explain.

Promises: stdout has the data and nothing else. On a terminal, characters that it would obey are
escaped. Never: chooses between siblings. `get.py` and `write.py` have what needs no typer.
"""

from __future__ import annotations

import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.get import Reading, show_values, undecided
from kvctl.cli.keys.options import (
    As,
    Context,
    Explain,
    IfMatch,
    InTable,
    KeyArg,
    KeyMode,
    Keys,
    R,
    SortKey,
    Via,
    W,
)
from kvctl.cli.keys.stories import explain_failure
from kvctl.cli.keys.tables import show_item
from kvctl.cli.keys.why import copies_of
from kvctl.cli.keys.write import (
    delete_all,
    note_replaced_across_split,
    refuse_nodes,
    show_deleted,
    show_receipt,
)
from kvctl.cli.line.command import Ctl, DryRun, Yes, command, key_bytes
from kvctl.cli.line.consent import would
from kvctl.cli.line.words import Usage, count, key_mode, some_seconds
from kvctl.client.blocking import get_many_in_detail, scan_keys
from kvctl.client.errors import Conflict, Invalid, KvError
from kvctl.client.items import Item, NotFound
from kvctl.effects import Changes, Db, Destroys, Parameters, Reads
from kvnode.config import PAIR_BYTES_CEILING
from kvnode.protocol.limits import PAIR_SETTING
from kvnode.protocol.requests import NO_VALUES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvctl.output import Object

VALUE_BYTES_READ = 64 * 1024 * 1024
"""How many bytes are read as one value. A node takes far less, and its refusal names both sizes."""


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, Reads(db=Db.OBEYED))(get)
    command(app, Changes(host=lambda given: given["file"] is not None, db=Db.OBEYED))(put)
    effect = Destroys(
        question=delete_question, loses_data=lambda given: given["prefix"] is not None, db=Db.OBEYED
    )
    command(app, effect)(delete)
    command(app, Reads(db=Db.OBEYED))(exists)
    command(app, Changes(db=Db.OBEYED))(cp)
    command(app, Reads(db=Db.OBEYED))(explain)


def get(
    ctl: Ctl,
    keys: Keys,
    r: R = None,
    mode: KeyMode = None,
    siblings: Annotated[
        bool, typer.Option("--siblings", help="Print each sibling on its own line.")
    ] = False,
    raw: Annotated[
        bool, typer.Option("--raw", help="Print the exact bytes, without a newline.")
    ] = False,
    via: Via = None,
    explain: Explain = False,
    table: InTable = None,
) -> None:
    """Print the value of one or more keys.

    Siblings are concurrent writes to one key. Exits with 5 if a key does not exist, and with 7 if
    it has siblings and --siblings is not given, or if a large collection keeps changing.
    """
    how = Reading(count(r, "r"), key_mode(mode), siblings, raw, via, explain)
    if table is None:
        return show_values(ctl, keys, how)
    if how != Reading(raw=raw):
        raise Usage("--table reads in mode strong: it goes with --raw, and no other flag of get")
    return show_item(ctl, table, keys, raw=raw)


def put(
    ctl: Ctl,
    key: KeyArg,
    value: Annotated[
        str | None,
        typer.Argument(metavar="VALUE|-", show_default=False, help="The value, or - for stdin."),
    ] = None,
    file: Annotated[
        str | None,
        typer.Option(
            "--file", "-f", metavar="FILE", help="Take the value from a file; - is stdin."
        ),
    ] = None,
    w: W = None,
    mode: KeyMode = None,
    context: Context = None,
    if_absent: Annotated[
        bool,
        typer.Option("--if-absent", help="Only if the key has no value. Makes the key strong."),
    ] = False,
    if_match: IfMatch = None,
    siblings: Annotated[
        bool, typer.Option("--siblings", help="Add the value as a sibling of the existing ones.")
    ] = False,
    ttl: Annotated[
        str | None, typer.Option(metavar="TIME", help="Time to live, such as 60s, 5m or 1h.")
    ] = None,
    via: Via = None,
    explain: Explain = False,
    as_: As = None,
) -> None:
    """Write a value.

    Put -- before a VALUE that begins with a dash. Without --context, the write replaces the
    versions that the coordinating node has, and all earlier writes of the same writer, even on the
    other side of a network partition. Each KVCTL_HOME is one writer, and --as names others.
    """
    mode, w, lifetime = key_mode(mode), count(w, "w"), some_seconds(ttl)
    refuse_contradiction(context=context, if_absent=if_absent, if_match=if_match, siblings=siblings)
    try:
        written = ctl.writer(as_).put(
            key_bytes(key),
            given_value(value, file),
            w=w,
            mode=mode,
            context=context,
            if_absent=if_absent,
            if_match=if_match,
            siblings=siblings,
            ttl=lifetime,
            via=via,
            story=True,
        )
    except KvError as error:
        if explain:
            explain_failure(ctl, "put", key_bytes(key), error)
        raise
    show_receipt(ctl, "put", written, explain, judged=if_absent or if_match is not None)
    if not (context or if_match or siblings):
        note_replaced_across_split(ctl, written)


def refuse_contradiction(**options: str | bool | None) -> None:
    """Raise `Usage` if the command line says in two ways what a write replaces."""
    given = [f"--{name.replace('_', '-')}" for name, value in options.items() if value]
    if len(given) > 1:
        raise Usage(f"{' and '.join(given)} cannot be used together")


def given_value(value: str | None, file: str | None) -> bytes:
    """The value of a put: a word of the command line, stdin or a file.

    Raises `Usage` unless there is exactly one, and `Invalid` if it is too long.
    """
    if (value is None) == (file is None):
        raise Usage("put takes a VALUE, - for stdin, or --file FILE", "kvctl put KEY VALUE")
    if file is not None and file != "-":
        with Path(file).open("rb") as source:
            raw = source.read(VALUE_BYTES_READ + 1)
    elif "-" in (value, file):
        raw = sys.stdin.buffer.read(VALUE_BYTES_READ + 1)
    else:
        raw = key_bytes(value or "")
    if len(raw) > VALUE_BYTES_READ:
        raise Invalid(
            f"the value is larger than {VALUE_BYTES_READ} bytes; a key and its value have at most "
            f"{PAIR_BYTES_CEILING} ({PAIR_SETTING})"
        )
    return raw


def delete(
    ctl: Ctl,
    keys: Annotated[
        list[str] | None, typer.Argument(metavar="[KEY...]", show_default=False)
    ] = None,
    prefix: Annotated[
        str | None, typer.Option(metavar="P", help="Delete every key that begins with P.")
    ] = None,
    w: W = None,
    mode: KeyMode = None,
    context: Context = None,
    if_match: IfMatch = None,
    via: Via = None,
    explain: Explain = False,
    yes: Yes = False,
    dry_run: DryRun = False,
    as_: As = None,
) -> None:
    """Delete keys.

    Without --context, this needs a majority of the key's replicas, or --mode eventual. It says whether it found a
    value, and exits with 0 either way. A key is never a pattern.
    """
    mode, w = key_mode(mode), count(w, "w")
    refuse_contradiction(context=context, if_match=if_match)
    if bool(keys) == (prefix is not None):
        raise Usage("delete takes keys, or --prefix P", "kvctl delete KEY")
    if keys and dry_run:
        from kvctl.output import tally

        refuse_nodes(keys, yes=yes)
        what = f"delete {tally(len(keys), 'key')} (the dry run has not looked for values)"
        return would(ctl, "delete", what, ())
    if prefix is not None or not keys or len(keys) > 1:
        if context or if_match or via or explain:
            raise Usage("--context, --if-match, --via and --explain need a single key")
        if prefix is not None:
            if mode is not None:
                raise Usage(
                    "--mode cannot limit --prefix, which deletes the keys of every mode",
                    "leave --mode out",
                )
            return delete_prefix(ctl, prefix, w, as_, yes=yes, dry_run=dry_run)
        refuse_nodes(keys or (), yes=yes)
        return delete_all(ctl, [key_bytes(key) for key in keys or ()], w, mode, as_)
    try:
        written = ctl.writer(as_).delete(
            key_bytes(keys[0]),
            w=w,
            mode=mode,
            context=context,
            if_match=if_match,
            via=via,
            story=True,
        )
    except KvError as error:
        if explain:
            explain_failure(ctl, "delete", key_bytes(keys[0]), error)
        raise
    return show_deleted(ctl, written, explain, judged=if_match is not None)


def delete_question(given: Parameters) -> str:
    """What the console asks before a delete."""
    if given["prefix"] is not None:
        return f"Delete EVERY key that begins with '{given['prefix']}'."
    return f"Delete the value of {', '.join(given['keys'] or ())}."


def delete_prefix(
    ctl: Ctl, prefix: str, w: str | None, writer: str | None, *, yes: bool, dry_run: bool
) -> None:
    """Delete what the keys with a prefix hold when they are listed. Later writes stay."""
    from kvctl.operate.deletions import report_deletion
    from kvctl.output import Table, View, show, tally

    start = ctl.prefix(prefix)
    found = {item.key: item.context for item in scan_keys(ctl.client(), start, thorough=True)}
    verb = "begins" if len(found) == 1 else "begin"
    what = f"delete {tally(len(found), 'key')} that {verb} with '{show(prefix)}'"
    if dry_run:
        data: Object = {"dry_run": True, "would": what, "risks": [], "keys": len(found)}
        return ctl.show(View("delete.many", data, Table(("WOULD",), ((what,),))))
    if not found:
        return delete_all(ctl, found, w, None)
    ctl.confirm(what, yes=yes)
    report = partial(report_deletion, ctl.client(), start, len(found))
    if not report():
        ctl.note("no node has recorded this deletion in its audit log")
    return delete_all(ctl, found, w, None, writer, report=report)


def exists(ctl: Ctl, keys: Keys, r: R = None, mode: KeyMode = None) -> None:
    """Check whether keys exist. Exits with 5 if one does not."""
    from kvctl.output import Table, View, key_fields, show

    found = dict(each(ctl, keys, count(r, "r"), key_mode(mode)))
    lines = [{**key_fields(key), "exists": there} for key, there in found.items()]
    rows = tuple((show(key), "yes" if there else "no") for key, there in found.items())
    there = sum(found.values())
    data: Object = {"items": lines, "count": there}
    ctl.show(View("exists", data, Table(("KEY", "EXISTS"), rows), lines=lines))
    if there < len(found):
        raise typer.Exit(NotFound.exit)


def each(
    ctl: Ctl, keys: list[str], r: str | None, mode: str | None
) -> Iterable[tuple[bytes, bool]]:
    """Whether each of these keys has a value. Raises the error of the first that cannot be read."""
    from kvctl.operate.parts import is_no_single_value

    found = get_many_in_detail(ctl.client(), map(key_bytes, keys), NO_VALUES, r=r, mode=mode)
    for key, item in found.items():
        if isinstance(item, KvError) and not is_no_single_value(item):
            raise item
        assert isinstance(key, bytes)
        yield key, isinstance(item, KvError) or item.found


def cp(
    ctl: Ctl,
    source: Annotated[str, typer.Argument(metavar="FROM", show_default=False)],
    target: Annotated[str, typer.Argument(metavar="TO", show_default=False)],
    if_absent: Annotated[
        bool, typer.Option("--if-absent", help="Only if TO has no value.")
    ] = False,
    w: W = None,
    mode: Annotated[
        str | None,
        typer.Option(
            metavar="MODE",
            help="eventual, quorum or strong, for both keys.",
            show_default="that of FROM",
        ),
    ] = None,
) -> None:
    """Copy a value to another key. The copy has the same type, TTL and flags."""
    from kvctl.cli.keys.progressbar import progress_bar
    from kvctl.operate.copying import CopiedValue, CopyOptions, write_copy
    from kvctl.operate.parts import is_no_single_value, read_parts

    client, mode = ctl.writer(), key_mode(mode)
    key = key_bytes(target)
    options = CopyOptions(mode, count(w, "w"), if_absent, story=True, exact=if_absent)
    try:
        item, _ = to_change(ctl, source, mode)
    except KvError as error:
        if not is_no_single_value(error):
            raise
        if key == key_bytes(source):  # the copy would undo all writes since it was read
            raise Invalid("FROM and TO are the same key") from None
        with progress_bar("copied"):
            parts = read_parts(client, key_bytes(source), one_moment=True)
            if parts is None:
                raise Conflict("the key was replaced while it was read", "copy it again") from None
            with closing(parts):
                written = write_copy(client, key, CopiedValue(parts), options)
    else:
        values = only_value(ctl, item).siblings
        strong = mode is None and item.register
        if key == item.key and not if_absent:
            options = options._replace(if_match=item.context)
        written = write_copy(client, key, CopiedValue(values, strong), options)
    show_receipt(ctl, "put", written, judged=if_absent)


def to_change(ctl: Ctl, key: str, mode: str | None) -> tuple[Item, str]:
    """Read a key that is to be written again, and say in which mode. Without a `mode` it is the one
    that the key was written in.
    """
    item = ctl.client().fetch(key_bytes(key), mode=mode or "eventual")
    if mode is None and item.register:
        mode = "strong"  # only this mode reads what a condition can be judged by
        item = ctl.client().fetch(item.key, mode=mode)
    return item, mode or "eventual"


def only_value(ctl: Ctl, item: Item) -> Item:
    """The item, if it has exactly one value. Raises `NotFound` or `Conflict`."""
    from kvctl.output import show

    if not item.found:
        raise NotFound(f"no value under '{show(item.key)}'", item)
    if len(item.siblings) > 1:
        raise undecided(item, listed=not ctl.wants_story)
    return item


def explain(
    ctl: Ctl,
    key: Annotated[str | None, typer.Argument(metavar="[KEY]", show_default=False)] = None,
    partition: Annotated[
        int | None,
        typer.Option(
            "--partition",
            metavar="P",
            help="Draw the Merkle trees of a partition, and show whether its replicas differ.",
        ),
    ] = None,
    sort_key: SortKey = None,
    table: InTable = None,
) -> None:
    """Show what each replica of a key holds. It also shows what a read would return."""
    from kvctl.local.dotlog import remember_dots
    from kvctl.render.explain import combined, dots_of, explain_view

    if (key is None) == (partition is None):
        raise Invalid("explain takes a key, or --partition P", "kvctl explain KEY")
    if partition is not None:
        return explain_partition(ctl, partition)
    assert key is not None
    raw, sides = copies_of(ctl, key, sort_key, table)
    earlier = remember_dots(ctl.client().db, raw, dots_of(combined(sides)))
    now_ms = time.time_ns() // 1_000_000
    ctl.show(explain_view(raw, sides, ctl.client().admin.ring().q, now_ms, earlier))
    return None


def explain_partition(ctl: Ctl, partition: int) -> None:
    """Show what each owner holds of a partition.

    If that differs, say why, and what will end it. Draw the hash trees of its last exchange.
    """
    import shutil

    from kvctl.render.repair import NO_EVENTS, partition_view
    from kvnode.protocol.requests import EventList, Events

    told = ctl.look(roots=True)
    if not 0 <= partition < told.ring.q:
        raise Invalid(f"partition must be 0..{told.ring.q - 1}, not {partition}")
    reported = {report.id for report in told.reports if report is not None}
    answers = ctl.client().admin.ask_each(
        lambda rid, _: Events(rid, NO_EVENTS, traces_of=partition),
        reported.intersection(told.ring.owner_ids(partition)),
    )
    traces = [
        t for answer in answers.values() if isinstance(answer, EventList) for t in answer.traces
    ]
    ctl.show(partition_view(told, partition, traces, shutil.get_terminal_size().columns - 1))
