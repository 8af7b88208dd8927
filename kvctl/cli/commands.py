"""The table of commands, and what a command line says before a parser has read it.

Promises: `kvctl get KEY` can load this module, because it needs no other one. Never: loads a command.
"""

from __future__ import annotations

import os

GROUPS = {
    "Data": {
        "get": "keys.values", "put": "keys.values", "delete": "keys.values",
        "exists": "keys.values", "scan": "keys.scan", "incr": "keys.change", "ttl": "keys.change",
        "expire": "keys.change", "edit": "keys.change", "cp": "keys.values", "watch": "keys.watch",
        "lock": "keys.lock", "convert": "keys.convert",
        "tables": "keys.tables", "backup": "keys.backup",
        "export": "keys.transfer", "import": "keys.transfer", "salvage": "keys.salvage",
        "shell": "programs.shell",
    },
    "Inspect": {
        "status": "nodes.status", "check": "nodes.status", "diagnose": "nodes.status",
        "explain": "keys.values", "why": "keys.why", "activity": "programs.activity",
        "queues": "programs.queues",
        "node": "nodes.node", "ring": "nodes.ring", "hints": "nodes.hints",
        "repair": "nodes.repair", "events": "nodes.events", "dashboard": "programs.dashboard",
        "serve": "programs.serve", "report": "programs.report",
    },
    "Fault injection": {"fault": "nodes.fault"},
    "Scale": {"cluster": "nodes.cluster", "autoscale": "nodes.autoscale"},
    "Set up": {
        "up": "nodes.up", "down": "nodes.up", "wait": "nodes.status", "config": "line.config",
        "auth": "nodes.auth", "cache": "nodes.cache",
        "completion": "line.completion", "help": "line.about", "version": "line.about",
    },
    "Learn": {"learn": "programs.learn"},
    "Test and measure": {
        "demo": "programs.demo", "scenario": "programs.scenario", "simulate": "programs.simulate",
        "bench": "programs.bench", "load": "programs.load",
    },
}  # fmt: skip
"""The module of this package that has each command, in the order and the groups of the help text.
A module adds its commands with `register(app)`."""
HOMES = {name: module for group in GROUPS.values() for name, module in group.items()}
MODULES = tuple(dict.fromkeys(HOMES.values()))
"""All of these modules, in the order of the help text."""
WITH_VALUE = ("-o", "--output", "--connect", "--use-context", "--timeout", "--db")


def needed(argv: list[str]) -> set[str]:
    """The modules that a command line needs: one, or all of them for help and completion.

    Reading and compiling the others would cost `kvctl get` a third of its time.
    """
    at = place_of_command(argv)
    home = None if at is None else HOMES.get(argv[at])
    return set(MODULES) if home is None else {home}


def place_of_command(argv: list[str]) -> int | None:
    """Which word of a command line is the command. None if there is none."""
    words = iter(enumerate(argv))
    for i, word in words:
        if word in WITH_VALUE:
            next(words, None)
        elif not word.startswith("-"):
            return i
    return None


def wants_json(argv: list[str]) -> bool:
    """Whether errors should be JSON.

    This has to be known even if the command line cannot be understood.
    """
    form = os.environ.get("KVCTL_OUTPUT", "")
    for i, word in enumerate(argv):
        if word == "--":
            break
        if word == "--json":
            form = "json"
        elif word in ("-o", "--output") and i + 1 < len(argv):
            form = argv[i + 1]
        elif word.startswith(("-o", "--output=")):
            form = word.removeprefix("--output=").removeprefix("-o").removeprefix("=")
    return form in ("json", "jsonl")
