"""What the list of keys and the page of a key do to a key: create, edit, expire, delete.

Promises: each acts on the database that the key was read from. Values go through
`kvctl/operate/editing.py`, and the rest is a kvctl command. Never: passes a value as an argument.
"""

from __future__ import annotations

import os

from kvctl.client.errors import Conflict, KvError
from kvctl.client.items import Item
from kvctl.console.actions import Action
from kvctl.console.keymap import Key
from kvctl.console.page import Page
from kvctl.console.text.values import ttl_of
from kvctl.console.widgets.dialogs import Form
from kvctl.console.widgets.editor import EDITOR_BYTES_MAX, ValueEditor
from kvctl.operate.editing import COLLECTIONS, KINDS, FieldDraft, ValueDraft
from kvctl.output import show

KEY_ACTS = (
    Key(id="edit_key", keys="e", action="edit", label="Edit", about="edit the value", show=True),
    Key(
        id="expire_key",
        keys="E",
        action="expire",
        label="TTL",
        about="set when the key expires, or keep it for ever",
        show=True,
    ),
    Key(
        id="delete_key",
        keys="ctrl+d",
        action="delete",
        label="Delete",
        about="delete the key, after a confirmation",
        show=True,
    ),
)
CHANGED = "the key has changed since you opened it. Copy your text, press esc, and edit it again."


def key_command(page: Page, db: int, words: tuple[str, ...], key: bytes, *after: str) -> Action:
    """A command about a key of this database."""
    where = ("--db", str(db)) if db or page.board.state.db else ()
    return Action((*words, *where, "--", os.fsdecode(key), *after))


async def edit_key(
    page: Page, db: int, key: bytes, mode: str | None = None, new_kind: str = "string"
) -> None:
    """Read a key anew, and open the editor on it."""
    try:
        item = await page.board.asker.ask(lambda kv: kv.database(db).fetch(key, mode=mode))
    except KvError as error:
        page.board.say(f"{show(key)} cannot be read: {error.message}", "bad")
    else:
        await open_editor(page, ValueDraft(item, mode, new_kind))


async def open_editor(page: Page, draft: ValueDraft, field: str = "") -> None:
    """Let the user change a draft, and save it."""
    board, item = page.board, draft.item
    command = key_command(page, item.db, ("edit",), item.key)
    if board.state.readonly:
        return board.say("nothing is done, because this is a read-only console", "warn")
    if len(draft.content) > EDITOR_BYTES_MAX:
        return board.say(f"this is too large to edit here; run {command.line} in a shell", "warn")

    async def save(content: bytes) -> None:
        draft.packed(content)  # a conflict after this is one with another writer
        try:
            written = await board.asker.ask(lambda kv: draft.save(kv.database(item.db), content))
        except Conflict:
            raise Conflict(CHANGED) from None
        if written is None:
            return board.say("unchanged: nothing was written", "dim")
        board.add_event(f"$ {command.short}")
        return board.say(f"saved {show(item.key)}", "good")

    merging = len(item.siblings) > 1
    content = draft.content.removesuffix(b"\n") if merging else draft.content
    subject = f"{field:.20} of " * bool(field) + f"{show(item.key):.30}"
    title = f"{'Edit' if item.found else 'Create'} {subject} on {board.place(item.db)}"
    if page.is_active:  # the user may have gone elsewhere while the key was read
        await page.app.push_screen_wait(ValueEditor(title, _note(draft), content, save))
    return None


def _note(draft: ValueDraft) -> str:
    if len(draft.item.siblings) > 1:
        return "Merge the siblings: leave one value, and remove the marks."
    kept = "The type, the TTL and the flags stay." if draft.item.found else "The key is new."
    if draft.kind in COLLECTIONS and not isinstance(draft, FieldDraft):
        return f"A {draft.kind} is edited as JSON. {kept}"
    return kept


async def create_key(page: Page) -> None:
    """Ask for a name and a type, and open the editor."""
    db = page.board.state.db
    fields = [
        ("key", "", "its name"),
        ("type", "string", ", ".join(KINDS)),
        ("mode", "", "eventual, quorum or strong. Redis clients need strong"),
    ]
    form = await page.app.push_screen_wait(Form(f"New key on {page.board.place()}", fields))
    if not form or not form["key"]:
        return
    kind = form["type"].strip().lower()
    if kind not in KINDS:
        page.board.say(f"the type is one of {', '.join(KINDS)}; not {kind!r}", "bad")
        return
    mode = form["mode"].strip() or ("strong" if kind in COLLECTIONS else None)
    await edit_key(page, db, form["key"].encode(), mode, kind)


async def expire_key(page: Page, item: Item) -> None:
    """Ask for a time to live, and set it."""
    left = ttl_of(item.expires_at, page.board.now_ms())[0] if item.expires_at else "never"
    title = f"TTL of {show(item.key):.30} on {page.board.place(item.db)}"
    fields = [("expires", "", f"in 90s, 5m, 2h or 7d, or never. Now: {left}")]
    form = await page.app.push_screen_wait(Form(title, fields, "Set"))
    if form and (after := form["expires"].strip()):
        await page.board.act(key_command(page, item.db, ("expire",), item.key, after)).wait()


async def delete_key(page: Page, item: Item) -> None:
    """Delete the versions on the screen, and none that were written since."""
    flags = ("--mode", "strong", "--if-match") if item.register else ("--context",)
    words = ("delete", *flags, item.context)
    await page.board.act(key_command(page, item.db, words, item.key)).wait()
