"""Actions of the console. Each one is a kvctl command: it is shown as one, and run as one.

Promises: a command that stops, cuts off or deletes something needs a confirmation, which shows the
result of its dry run; if it would cost a quorum or data, the user must type a word. Never: does
anything that `kvctl` would refuse.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
import signal
import sys
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any

import msgspec
from msgspec import Struct

from kvctl.facts.quorums import counts_text, puts_text, side_text

SECONDS_MAX = 300.0
"""How long a command may run."""

EFFECTS: dict[tuple[str, ...], str] = {
    ("fault", "kill"): "Kill {0} (SIGKILL). It stops at once and stays down until you heal it.",
    ("fault", "stop"): "Stop {0} (SIGTERM). It keeps all acknowledged writes and stays down "
    "until you heal it.",
    ("fault", "restart"): "Stop {0} and start it again.",
    ("fault", "pause"): "Pause {0} (SIGSTOP). Its process remains, but answers nothing.",
    ("fault", "wipe"): "Kill {0} and DELETE ITS DATA DIRECTORY.",
    ("fault", "partition"): "Cut the network between {0} and {1}.",
    ("fault", "delay"): "Delay every message that {0} sends by {1}.",
    ("fault", "drop"): "Drop {1} of the messages that {0} sends.",
    ("fault", "duplicate"): "Send {1} of the messages of {0} twice.",
    ("fault", "reorder"): "Deliver {1} of the messages of {0} after later ones.",
    ("fault", "corrupt"): "Damage {1} of the messages that {0} sends.",
    ("fault", "slow-disk"): "Make each commit of {0} take {1} longer.",
    ("fault", "full-disk"): "Fail the next write of {0} as on a full disk. The node then stops.",
    ("fault", "fail-fsync"): "Fail the next fsync of {0}. The node then stops.",
    ("fault", "lag"): "Make the copies of {0} stale by {1} for DynamoDB clients.",
    ("fault", "throttle"): "Let {0} admit only {1} items of DynamoDB clients a second.",
    ("fault", "skew"): "Set the clock of {0} off by {1}.",
    ("node", "stop"): "Stop {0} (SIGTERM). It keeps all acknowledged writes.",
    ("hints", "drop"): "Delete the hints for {0}. ACKNOWLEDGED WRITES MAY BE LOST.",
    ("scenario", "run"): "Run the scenario {0} on this cluster, with its load and its faults.",
    ("down",): "Stop all nodes of this cluster that `kvctl up` started.",
    ("delete",): "Delete the value of {0}.",
    ("cluster", "leave"): "Stage that {0} hands its data to other nodes and leaves. "
    "Nothing moves before a commit.",
    ("cluster", "force-remove"): "Stage the removal of {0} WITHOUT COPYING ITS DATA. "
    "Nothing moves before a commit.",
    ("cluster", "commit"): "Commit the plan {0}. Its replicas begin to move.",
    ("cluster", "cancel"): "Cancel the pending moves. Partitions that have moved stay where they "
    "are.",
}
"""The commands that need a confirmation, with their effects. The numbers stand for the words after
the command.
"""
RESULTS: dict[tuple[str, ...], str] = {
    ("fault", "kill"): "{0} was killed; {heal} heals",
    ("fault", "stop"): "{0} was stopped; {heal} heals",
    ("fault", "pause"): "{0} is paused; {heal} heals",
    ("fault", "wipe"): "{0} was killed, and its data is gone; {heal} starts it empty",
    ("fault", "restart"): "{0} runs again",
    ("fault", "partition"): "{0} is cut off from {1}; {heal} heals",
    ("hints", "drop"): "the hints for {0} were dropped",
    ("cluster", "commit"): "the plan is committed; screen 0 shows the moves",
    ("cluster", "join"): "the join of {0} is staged; screen 0 shows the plan",
    ("cluster", "leave"): "the leave of {0} is staged; screen 0 shows the plan",
    ("cluster", "throttle"): "the limit for moves is {0}",
    ("node", "add"): "a new node runs, and waits outside until it joins",
}
"""What has happened when a command has succeeded."""
ON_NODES = {("node", "stop"), *(("fault", kind) for kind in ("kill", "stop", "pause", "wipe"))}
"""Commands that take any number of nodes."""
REPORTING = ("scenario", "bench", "simulate")
"""Commands that change something, and whose output is what they are run for."""
WITHOUT_DRY_RUN = {("delete",), ("cluster", "cancel"), ("node", "add")}
DESTRUCTIVE = {("fault", "wipe"), ("hints", "drop"), ("cluster", "force-remove")}
"""Commands that cost data: the user must type a word, even if every quorum survives."""
READ_ONLY: tuple[tuple[str, ...], ...] = (
    ("status",), ("check",), ("get",), ("scan",), ("explain",), ("events",), ("wait",), ("tables",),
    ("node", "ls"), ("node", "info"), ("node", "stats"), ("node", "logs"), ("ring",),
    ("hints", "ls"), ("repair", "status"), ("fault", "ls"), ("scenario", "ls"), ("config", "view"),
    ("config", "path"), ("cluster", "plan"), ("demo",), ("why",), ("node", "can-stop"),
)  # fmt: skip
"""Commands that change nothing."""
WRONG_VALUE = ("Usage", "Invalid")
"""The errors of a command that is wrong whatever the cluster does."""
WORD_MAX = 32
"""A longer word, such as the context of a write, is cut in messages."""
CONTEXTS = ("--context", "--if-match")
"""Flags whose value says nothing to people."""
NEED_A_TERMINAL = ("dashboard", "serve")
FLAGS_WITH_VALUE = (
    "--for", "--name", "--jitter", "--seed", "--on", "--partition", "--timeout", "-w", "-r",
    "--mode", "--via", "--context", "--if-match", "--ttl", "--rack",
)  # fmt: skip
"""Flags that are followed by a value."""


class Action(Struct, frozen=True):
    """A kvctl command to run."""

    argv: tuple[str, ...]
    stdin: bytes | None = None

    @property
    def verb(self) -> tuple[str, ...]:
        """The words that name the command, such as `fault kill`."""
        words = self.words
        known = words[:2] in EFFECTS or words[:2] in READ_ONLY or words[:2] in WITHOUT_DRY_RUN
        return words[:2] if known else words[:1]

    @property
    def words(self) -> tuple[str, ...]:
        """The words of the command line without its flags."""
        found: list[str] = []
        rest = iter(self.argv)
        for word in rest:
            if word == "--":
                found += rest
            elif word in FLAGS_WITH_VALUE:
                next(rest, None)
            elif not word.startswith("-") or word[1:2].isdigit():  # `-5s` is a value
                found.append(word)
        return tuple(found)

    @property
    def line(self) -> str:
        """The command as the user would type it."""
        return "kvctl " + " ".join(shlex.quote(word) for word in self.argv)

    @property
    def short(self) -> str:
        """The command for a message: without the words that only machines read."""
        words = [
            w if len(w) <= WORD_MAX else "…" if before in CONTEXTS else f"{w[: WORD_MAX // 2]}…"
            for before, w in zip(("", *self.argv), self.argv, strict=False)
        ]
        return "kvctl " + " ".join(w if "…" in w else shlex.quote(w) for w in words)

    @property
    def read_only(self) -> bool:
        """Whether the command changes nothing."""
        return self.verb in READ_ONLY or "--dry-run" in self.argv or "--help" in self.argv

    @property
    def needs_confirmation(self) -> bool:
        """Whether the user must confirm the command first."""
        return self.verb in EFFECTS and "--dry-run" not in self.argv

    @property
    def _objects(self) -> tuple[str, ...]:
        """What the command acts on: the words after its name, or a rack. Several nodes are one."""
        racks = (f"rack {name}" for flag, name in pairwise(self.argv) if flag == "--rack")
        objects = (*racks, *self.words[2 if self.words[:2] in RESULTS else len(self.verb) :])
        if self.words[:2] in ON_NODES and len(objects) > 1:
            return (f"each of {', '.join(objects)}",)
        return objects

    @property
    def effect(self) -> str:
        """What the command will do, in one sentence."""
        rest = self._objects
        return EFFECTS[self.verb].format(*rest, *("?", "?"))

    @property
    def reports(self) -> bool:
        """Whether its output is meant to be read."""
        return self.read_only or any(word in REPORTING for word in self.words[:1])

    def result(self, output: Sequence[str], heal_key: str) -> str:
        """What has come of the command, in one line. `output` is what it printed."""
        if self.words[:2] in RESULTS and not self.read_only:
            return RESULTS[self.words[:2]].format(*self._objects, "?", "?", heal=heal_key)
        if len(output) == 1:
            return f"{self.short}: {output[0].removeprefix('ok  ')}"
        return f"done: {self.short}"

    @property
    def target(self) -> str:
        """The word that the user types to confirm: the name of what the command changes."""
        rest = self.words[len(self.verb) :]
        return rest[0] if rest else self.verb[-1]


class Preview(Struct, frozen=True):
    """The result of a dry run."""

    would: str = ""
    risks: tuple[str, ...] = ()
    breaks_quorum: bool = False
    quorums: tuple[str, ...] = ()
    """What becomes of the quorums, in the words of the dry run."""
    problem: str = ""
    """Why the command cannot be run; empty when it can."""
    wrong_value: bool = False
    """Whether that is because of a value in the command, and not because of the cluster."""


class Outcome(Struct, frozen=True):
    """The exit code and the output of a command."""

    code: int
    out: str
    error: str


class Runner:
    """Runs kvctl commands on the cluster that the console shows."""

    def __init__(self, connect: str | None = None) -> None:
        """`connect` is the value of `--connect`, or None for the default."""
        self._flags = ("--connect", connect) if connect else ()
        self._running: set[asyncio.subprocess.Process] = set()

    async def run(self, action: Action, *flags: str) -> Outcome:
        """Run a command and wait for its end."""
        argv = _with_flags(action.argv, (*flags, *self._flags))
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "kvctl",
            *argv,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,
            env=os.environ | {"NO_COLOR": "1", "COLUMNS": "75"},  # a dialog of 80 columns
        )
        self._running.add(process)
        try:
            out, err = await asyncio.wait_for(process.communicate(action.stdin or b""), SECONDS_MAX)
        except TimeoutError:
            self._interrupt(process)
            return Outcome(130, "", f"interrupted because it took longer than {SECONDS_MAX:.0f} s")
        finally:
            self._running.discard(process)
        error = err.decode("utf-8", "surrogateescape").strip()
        return Outcome(process.returncode or 0, out.decode("utf-8", "surrogateescape"), error)

    async def preview(self, action: Action) -> Preview:
        """Find out what a command would do and break."""
        if action.verb in WITHOUT_DRY_RUN:
            return Preview()
        outcome = await self.run(action, "--dry-run", "-o", "json")
        if outcome.code:
            error = _error_object(outcome)
            if error.get("error") in WRONG_VALUE:
                return Preview(problem=str(error.get("message", "")), wrong_value=True)
            return Preview(problem=error_of(outcome))
        result = msgspec.json.decode(outcome.out)
        blast = result.get("blast") or {}
        risks = tuple(map(str, result.get("risks", ())))
        breaks = bool(blast.get("lose_quorum_count")) or any("quorum" in risk for risk in risks)
        return Preview(
            would=str(result.get("would", "")),
            # The figures say how many quorums would be lost.
            risks=tuple(risk for risk in risks if not (blast and "quorum" in risk)),
            breaks_quorum=breaks,
            quorums=_quorum_texts(blast) if blast else (),
        )

    async def carry_out(self, action: Action) -> Outcome:
        """Run a command that the user has confirmed."""
        flags = (
            ("--yes",) if action.needs_confirmation and action.verb not in WITHOUT_DRY_RUN else ()
        )
        return await self.run(action, *flags, "-o", "table")

    def interrupt(self) -> None:
        """Send Ctrl-C to all running commands."""
        for process in self._running:
            self._interrupt(process)

    def _interrupt(self, process: asyncio.subprocess.Process) -> None:
        with contextlib.suppress(ProcessLookupError):
            process.send_signal(signal.SIGINT)


def _quorum_texts(blast: Mapping[str, Any]) -> tuple[str, ...]:
    """Say what becomes of the quorums, on each side if the network would be split.

    quorums        lost   one failure away   safe
    now               0                  0    256
    after this       51                154     51
    """
    after, before = blast["quorums"], blast["quorums_before"]
    sides = [
        side_text(side["nodes"], side["served"], blast["partitions"]) for side in blast["sides"]
    ]
    if len(sides) > 1:
        sides.append(puts_text([(side["nodes"], side["accepts_puts"]) for side in blast["sides"]]))
    else:
        sides = []
    if after == before:
        return (f"The quorums stay as they are: {counts_text(**after)}.", *sides)
    heads = {name: name.replace("_", " ") for name in after}
    rows = {"quorums": heads, "now": before, "after this": after}
    table = [
        f"{title:<12}" + "".join(f"{row[name]:>{len(heads[name]) + 3}}" for name in heads)
        for title, row in rows.items()
    ]
    return (*table, *sides)


def _with_flags(argv: Sequence[str], flags: Sequence[str]) -> list[str]:
    """Insert flags before a `--`, because words after it are not read as flags."""
    words = list(argv)
    at = words.index("--") if "--" in words else len(words)
    return [*words[:at], *flags, *words[at:]]


def error_of(outcome: Outcome) -> str:
    """Return the error message of a failed command."""
    error = _error_object(outcome)
    if "message" not in error:  # lines for people: what failed comes first, and then what helps
        lines = [line.strip().removeprefix("kvctl: ") for line in outcome.error.splitlines()]
        return "; ".join(filter(None, lines)) or f"exit {outcome.code}"
    hint = f" (next: {error['hint']})" if error.get("hint") else ""
    return f"{error['message']}{hint}"


def _error_object(outcome: Outcome) -> Mapping[str, Any]:
    """Return the error that a command wrote as JSON; empty if it wrote something else."""
    last = outcome.error.splitlines()[-1] if outcome.error else ""
    try:
        error = msgspec.json.decode(last)
    except msgspec.MsgspecError:
        return {}
    return error if isinstance(error, dict) else {}


def parse(text: str) -> Action | str:
    """Parse a command line with or without `kvctl`. Returns a message if it cannot be run here."""
    try:
        words = shlex.split(text)
    except ValueError as error:
        return f"{text}: {error}"
    if words[:1] == ["kvctl"]:
        words = words[1:]
    if not words:
        return "no command"
    if words[0] in NEED_A_TERMINAL:
        return f"kvctl {words[0]} needs a terminal of its own"
    if {"-f", "--follow", "--watch"} & set(words):
        return "a command that follows never ends; the console refreshes by itself"
    return Action(tuple(words))
