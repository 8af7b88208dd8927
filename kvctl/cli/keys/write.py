"""What `kvctl put` and `kvctl delete` do, once their command line is understood.

Promises: a delete tells what it has found from its own reply, and reads nothing for that. Never:
takes a key for a pattern, or loads typer.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING

from kvctl.cli.keys.stories import explain_result
from kvctl.cli.line.running import Ctl, key_bytes
from kvctl.cli.line.words import Usage
from kvctl.client.blocking import delete_as_read
from kvctl.client.errors import KvError, include_doubt
from kvctl.output import Object, Table, View, show, suggest, tally
from kvctl.render.keys import written_view
from kvnode.protocol import causes

if TYPE_CHECKING:
    from kvctl.client.items import Written

NOTICE_GATHER_MS = 150
"""How long an owner waits for the others when a put looks for a network partition."""
CHUNK = 512
"""How many keys are deleted in one batch."""
WILDCARDS = b"*?["
"""Those of `scan --match`."""


def put_plainly(ctl: Ctl, key: str, value: str) -> None:
    """Carry out `kvctl put KEY VALUE`."""
    written = ctl.writer().put(key_bytes(key), key_bytes(value), story=True)
    show_receipt(ctl, "put", written)
    note_replaced_across_split(ctl, written)


def delete_plainly(ctl: Ctl, keys: Sequence[str]) -> None:
    """Carry out `kvctl delete KEY...`."""
    if len(keys) == 1:
        show_deleted(ctl, ctl.writer().delete(key_bytes(keys[0]), story=True))
    else:
        refuse_nodes(keys, yes=False)
        delete_all(ctl, [key_bytes(key) for key in keys], None, None)


def show_receipt(
    ctl: Ctl, name: str, written: Written, explain: bool = False, judged: bool = False
) -> None:
    """Print who has a write, and who keeps it for whom."""
    ctl.show(written_view(name, written, best_effort=judged and not written.register))
    ctl.heard(written.story)
    if explain:
        explain_result(ctl, name, written)


def note_replaced_across_split(ctl: Ctl, written: Written) -> None:
    """On a terminal, say why a put makes no sibling of a value that its coordinator could not reach."""
    story = written.story
    if story is None or written.register or not sys.stderr.isatty():
        return
    from kvctl.operate.replicas import explain_sides, see_the_same

    with suppress(KvError):  # the write has succeeded
        sides = explain_sides(ctl.client(), written.key, gather_ms=NOTICE_GATHER_MS, fallbacks=True)
        if see_the_same(sides):
            return
        from kvctl.render.explain import replaced_across_split

        if notice := replaced_across_split(sides, story.coordinator):
            ctl.note(notice)


def refuse_nodes(keys: Sequence[str], *, yes: bool) -> None:
    """Raise `Usage` for `delete node n1`, whose user means a node. With `yes` these are keys."""
    from kvctl.cli.line.aliases import NO_KEYS

    if len(keys) > 1 and not yes and NO_KEYS.get(keys[0]) == NO_KEYS["node"]:
        raise Usage(
            f"this would delete the keys {' and '.join(map(repr, keys[:2]))}, and no node",
            suggest("kvctl cluster leave {}, or --yes for the keys", keys[1]),
        )


def delete_all(
    ctl: Ctl,
    found: list[bytes] | dict[bytes, str],
    w: str | None,
    mode: str | None,
    writer: str | None = None,
    *,
    report: Callable[[int], object] | None = None,
) -> None:
    """Delete keys in batches.

    found: the keys that were typed, which may have no value; or those of a listing, with their contexts.
    Raises the first error after all of them were tried. `report` gets the number of deleted keys.
    """
    client, begun = ctl.writer(writer), time.monotonic()
    blind = isinstance(found, list)
    errors: list[tuple[str | bytes, KvError]] = []
    receipts: list[Written] = []
    keys = iter(found)
    while batch := list(islice(keys, CHUNK)):
        if isinstance(found, list):
            results = client.delete_many(batch, w=w, mode=mode, return_errors=True)
        else:
            results = delete_as_read(client, {key: found[key] for key in batch}, w)
        errors += [(k, error) for k, error in results.items() if isinstance(error, KvError)]
        receipts += [each for each in results.values() if not isinstance(each, KvError)]
    newer = sum(error.cause == causes.KEY_CHANGED for _, error in errors)
    errors = [(key, error) for key, error in errors if error.cause != causes.KEY_CHANGED]
    if newer:
        ctl.note(f"kept {tally(newer, 'key')}, written after the listing")
    if report is not None:
        report(len(receipts))
    figures: Object = {
        "deleted": len(receipts),
        "failed": len(errors),
        "took_ms": round((time.monotonic() - begun) * 1000),
    }
    table = Table(("DELETED", "FAILED", "TOOK_MS"), (tuple(map(str, figures.values())),))
    brief = f"ok  deleted {tally(figures['deleted'], 'key')}"
    is_known = all(each.found is not None for each in receipts)
    with_value = sum(bool(each.found) for each in receipts)
    figures["found"] = with_value if is_known else None
    if blind and is_known:
        brief += f"; {with_value:,} of them had a value on the nodes that answered"
    elif blind:
        brief += "; whether they had values is not known"
    ctl.show(View("delete.many", figures, table, brief=None if errors else brief))
    if blind:
        _note_pattern(ctl, receipts)
    if errors:
        key, error = errors[0]
        include_doubt(error, (other for _, other in errors))
        outcome = "may not have been" if error.applied == "maybe" else "were not"
        error.message = f"{len(errors)} keys {outcome} deleted; '{show(key)}': {error.message}"
        raise error


def show_deleted(ctl: Ctl, written: Written, explain: bool = False, judged: bool = False) -> None:
    """Print the receipt of a delete, and say so if its key was probably meant as a pattern."""
    show_receipt(ctl, "delete", written, explain, judged)
    _note_pattern(ctl, [written])


def _note_pattern(ctl: Ctl, receipts: Sequence[Written]) -> None:
    """Advise on the first key that has a wildcard, and no value that anybody knows of."""
    for written in receipts:
        if not written.found and (advice := pattern_advice(written.key)):
            ctl.note(f"'{show(written.key)}' was taken as one key, not as a pattern. {advice}")
            return


def pattern_advice(key: bytes) -> str:
    """What to type if a key was meant as a pattern; empty if it has no wildcard."""
    wildcards = bytes(byte for byte in key if byte in WILDCARDS)
    if not wildcards:
        return ""
    prefix = key.removesuffix(b"*")
    if wildcards == b"*" and prefix and prefix != key:
        command = suggest("kvctl delete --prefix {} --dry-run", prefix)
        return f"To see what its prefix would delete: {command}"
    return f"To list the keys that match: {suggest('kvctl scan --match {}', key)}"
