"""`kvctl config`: contexts, the settings in them, and the source that each setting comes from.

Promises: `view --origin` shows the value and the source of every setting. Never: sets something
that no command reads.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line import settings
from kvctl.cli.line.command import Ctl, command, group
from kvctl.cli.line.words import Usage, form, seconds
from kvctl.client import endpoints
from kvctl.client.errors import KvError, NoSuchObject
from kvctl.credentials import key_source, load_key
from kvctl.effects import Changes, Db, Reads
from kvctl.output import suggest
from kvnode.protocol.names import name_problem

if TYPE_CHECKING:
    from kvctl.output import Object

app = group("Manage contexts, which hold a cluster's address and credentials.")


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="config")


READ: dict[str, Callable[[str], object]] = {
    "connect": endpoints.parse,
    "output": form,
    "timeout": seconds,
    "key": load_key,
}
"""What reads the value of each setting, and refuses it if it makes no sense."""
DEFAULT = "default"
"""The context that `config set` makes if none is in use."""


@command(app, Reads())
def view(
    ctl: Ctl,
    origin: Annotated[
        bool, typer.Option("--origin", help="Show where each value came from.")
    ] = False,
) -> None:
    """Show the current settings."""
    from kvctl.output import Table, View, show

    endpoints.read_config().in_use()
    entries: list[Object] = []
    for name in (each for each in settings.KEYS if each != "key"):
        setting = ctl.setting(name)
        value, source = setting.value, setting.origin
        if name == "connect" and value is None:
            try:
                found = ctl.target
                value, source = ",".join(found.addresses), found.origin
            except KvError:
                source = "default"
        entries.append({"name": name, "value": value, "origin": source})
    context = ctl.shared.use_context or settings.current_context()
    chosen_by = "flag" if ctl.shared.use_context else "config.toml"
    entries.append({"name": "context", "value": context, "origin": chosen_by})
    entries.append(_key_in_use(ctl))
    rows = tuple((e["name"], show(e["value"] or "-"), show(e["origin"])) for e in entries)
    table = Table(("NAME", "VALUE", "ORIGIN"), rows, wide_from=3)
    if not origin:
        entries = [{"name": e["name"], "value": e["value"]} for e in entries]
        table = Table(("NAME", "VALUE"), tuple(row[:2] for row in rows))
    ctl.show(View("config.view", {"settings": entries}, table, entries))


def _key_in_use(ctl: Ctl) -> Object:
    """The key file that a command would take, which depends on the cluster."""
    try:
        value, source = key_source(ctl.target.addresses, ctl.target.key)
    except KvError:
        setting = ctl.setting("key")
        value, source = setting.value, setting.origin
    return {"name": "key", "value": value, "origin": source}


@command(app, Changes(host=True, db=Db.NEEDLESS), "set")
def set_(
    ctl: Ctl,
    name: Annotated[str, typer.Argument(metavar="|".join(settings.KEYS), show_default=False)],
    value: Annotated[
        str,
        typer.Argument(
            metavar="VALUE", show_default=False, help="An empty value removes the setting."
        ),
    ],
    context: Annotated[
        str | None,
        typer.Option("--context", metavar="NAME", help="The context (default: the current one)."),
    ] = None,
) -> None:
    """Change a setting of a context. If no context is in use, this creates `default`."""
    if name not in settings.KEYS:
        raise Usage(f"there is no setting {name!r}: {', '.join(settings.KEYS)}")
    if value:
        READ[name](value)
        value = str(Path(value).expanduser().absolute()) if name == "key" else value
    current = settings.current_context()
    context = context or ctl.shared.use_context
    where = context or current or DEFAULT
    if name_problem(where):
        raise Usage(name_problem(where))
    every = settings.contexts()
    table = every.setdefault(where, {})
    if value:
        table[name] = value
    else:
        table.pop(name, None)
    settings.save(current or (where if context is None else None), every)
    ctl.shared.retargets = name in ("connect", "key") and context in (None, current)
    _show_one(ctl, "config.set", where, table)


@command(app, Changes(host=True, db=Db.NEEDLESS))
def use(
    ctl: Ctl,
    name: Annotated[str | None, typer.Argument(metavar="[NAME]", show_default=False)] = None,
    none: Annotated[bool, typer.Option("--none", help="Use no context.")] = False,
) -> None:
    """Switch to a context or a local cluster."""
    if (name is None) != none:
        raise Usage("name either a context or --none", "kvctl config view")
    every = settings.contexts()
    if name is not None and name not in every:
        from kvctl.local import cluster as local

        try:
            every[name] = {"connect": ",".join(local.load(name).addresses)}
        except NoSuchObject:
            known = ", ".join(sorted({*every, *local.names()})) or "none"
            raise NoSuchObject(
                f"there is no context or local cluster {name}; known: {known}",
                suggest("kvctl config set connect HOST:PORT --context {}", name),
            ) from None
    settings.save(name, every)
    ctl.shared.retargets = True
    _show_one(ctl, "config.use", name, every.get(name or "", {}))


@command(app, Reads())
def path(ctl: Ctl) -> None:
    """Print the directory in which kvctl keeps its files."""
    from kvctl.output import Table, View, show

    home = endpoints.home().absolute()
    places = {"config": str(settings.config_path().absolute()), "clusters": str(home / "clusters")}
    places |= {"home": str(home), "reports": str(home / "reports")}
    rows = tuple((what, show(where)) for what, where in places.items())
    ctl.show(View("config.path", places, Table(("WHAT", "PATH"), rows)))


def _show_one(ctl: Ctl, command_name: str, context: str | None, table: dict[str, str]) -> None:
    from kvctl.output import Table, View, show

    rows = tuple((show(context or "-"), name, show(value)) for name, value in sorted(table.items()))
    data: Object = {"context": context, "settings": table}
    ctl.show(View(command_name, data, Table(("CONTEXT", "NAME", "VALUE"), rows)))
