"""The stage a story plays on: a real cluster of its own, the real commands, claims that are
checked.

A story is written once. The stage prints it, and if a console plays it, also hands it to `captions.py`.

Promises: what is printed was run; a claim that does not hold fails the story; the cluster is gone
afterwards, also when the story breaks. Never: touches a cluster of yours (its home is temporary).
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple, Self, Unpack

from rich.console import Console, RenderableType
from rich.text import Text

from kvctl import Client
from kvctl.client.requests import GetOptions
from kvctl.scenarios.abridged import abridged, short_contexts
from kvctl.scenarios.cues import OUTPUT
from kvctl.scenarios.sandbox import Ran, Sandbox

from .captions import Captions, Shot
from .readback import read_back
from .viewer import ConsoleClosed, viewer
from .witness import Witness

PROBLEMS_SHOWN = 10
ANSWERS_WITHIN_S = 15.0
HOME = "KVCTL_DEMO_HOME"
"""Where the stage is set up, if someone wants to watch (`kvctl demo --dashboard`): an empty
directory, removed at the end."""
UNTIL_HEALED = "1d"
"""How long a fault lasts in the console, where a pause may come before the story heals it."""
OUTPUT_MARGIN = 4


class Claim(NamedTuple):
    """What a story says of the store, and whether it was seen to hold."""

    text: str
    holds: bool


class Stage:
    """A cluster and an audience."""

    def __init__(
        self,
        nodes: int = 5,
        *,
        disk_lost: bool = False,
        step: bool = False,
        flags: tuple[str, ...] = (),
        witnessed: bool = True,
        captioned: bool = False,
    ) -> None:
        """`disk_lost`: whether some story wipes a disk, which the checker must know. `step`: whether to
        wait for enter before each command. `flags` are for `kvctl up`. `witnessed`: whether other
        clients write meanwhile, for the checker. `captioned`: whether a console gets a cue for each step.
        """
        self._step = step
        self._flags = flags
        self._witnessed = witnessed
        self.last_command = ""
        """The last one that was shown in this chapter."""
        self._hurry = False
        """Whether a fault is in force that ends by itself."""
        self.claims: list[Claim] = []
        self._nodes = nodes
        self._disk_lost = disk_lost
        given = os.environ.get(HOME)
        self._sandbox = Sandbox(Path(given or tempfile.mkdtemp(prefix="kvctl-demo-")))
        self._console = Console(highlight=False)
        self._exit = ExitStack()
        self.captions = Captions("", self._console.width - OUTPUT_MARGIN) if captioned else None

    @property
    def home(self) -> Path:
        """The `KVCTL_HOME` of the story's commands."""
        return self._sandbox.home

    def __enter__(self) -> Self:
        self._exit.enter_context(self._sandbox.guarded())
        port = self._exit.enter_context(own_ports(self._nodes))
        ran = self.kvctl(
            "up",
            "--nodes",
            str(self._nodes),
            "--base-port",
            str(port),
            "--allow-flush",
            *self._flags,
            show=False,
        )
        if ran.exit:
            self._exit.close()
            raise SystemExit(f"the demo's cluster did not start: {ran.err or ran.out}")
        if not self._witnessed:
            return self
        addresses = ",".join(node["address"] for node in self.status()["nodes"])
        self.witness = Witness(addresses, self._nodes, disk_lost=self._disk_lost)
        self._exit.callback(self.witness.abandon)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._exit.close()

    # ---- telling ---------------------------------------------------------------------------

    def title(self, text: str, *, quiet: bool = False) -> None:
        """Begin a chapter. A `quiet` one gets no caption."""
        self.last_command = ""
        self._console.print()
        self._console.rule(Text(text, "bold"), align="left")
        if self.captions and not quiet:
            self.captions.title(text)

    def say(self, text: str, **shot: Unpack[Shot]) -> None:
        """Tell the audience what is about to happen, or why. In the console it is a caption, and must
        fit into three lines of 80 columns.
        """
        self._console.print(Text(text), soft_wrap=True)
        if self.captions:
            self.captions.say(text, shot)

    def note(self, text: str, tone: str = "plain") -> None:
        """Print a line that the console need not stop for. Any thread may call this."""
        self._console.print(Text(text), soft_wrap=True)
        if self.captions:
            self.captions.add(text, tone)

    def detail(self, text: str, tone: str = "plain") -> None:
        """Print figures or code. The console shows them below the earlier output."""
        self.note(text, tone)
        self.look(screen=OUTPUT)

    def look(self, **shot: Unpack[Shot]) -> None:
        """Give the viewer of a console a moment for a picture."""
        if self.captions:
            self.captions.look(shot)

    def claim(self, text: str, holds: bool, **shot: Unpack[Shot]) -> None:
        """Check something the store promises, in front of everyone."""
        self.claims.append(Claim(text, holds))
        mark = Text("  checked  ", "bold green") if holds else Text("  FAILED   ", "bold red")
        self._console.print(mark + Text(text), soft_wrap=True)
        if self.captions:
            self.captions.claim(text, bool(holds), shot)

    def claim_there(
        self, text: str, client: Client, written: dict[bytes, bytes], **options: Unpack[GetOptions]
    ) -> None:
        """Check that each acknowledged write reads back. Where one does not, say whether it is lost
        or could not be read.
        """
        found = read_back(client, written, **options)
        self.claim(f"{text}: {found.counts}", bool(written) and found.whole)
        for problem in found.problems[:PROBLEMS_SHOWN]:
            self.note(f"          {problem}")

    @property
    def score(self) -> str:
        """How many claims have held, as a sentence."""
        return f"{sum(claim.holds for claim in self.claims)} of {len(self.claims)} claims held."

    def show(self, shown: RenderableType) -> None:
        """A table, or anything else Rich can draw."""
        self._console.print(shown)
        if self.captions:
            plain = Console(width=self._console.width - OUTPUT_MARGIN, color_system=None)
            with plain.capture() as captured:
                plain.print(shown)
            self.captions.add(captured.get())
            self.look(screen=OUTPUT)

    # ---- acting ----------------------------------------------------------------------------

    def kvctl(
        self,
        *args: str,
        show: bool = True,
        linger: bool = True,
        stdin: str | None = None,
        **shot: Unpack[Shot],
    ) -> Ran:
        """Run a command as a user would, and show it with what it printed. Without `linger`, a
        console does not stop for its result.
        """
        if self.captions:
            args = without_timer(args)
        if not show:
            return self._run(*args, stdin=stdin)
        self._announce(args, shot)
        ran = self._run(*args, stdin=stdin)
        for text, style in ((ran.out, ""), (ran.err, "yellow")):
            for line in abridged(text):
                self._console.print(Text("  " + line, style), soft_wrap=True)
        if ran.exit:
            self._console.print(Text(f"  (exit {ran.exit})", "dim"))
        if self.captions and linger:
            self.captions.end_command(ran, shot)
        return ran

    def must(self, *args: str, **shot: Unpack[Shot]) -> Any:
        """Show and run a command, and return its JSON. Ends the story if it fails."""
        self._announce(args, shot)
        ran = self._run("-o", "json", "--timeout", "10s", *args)
        if ran.exit:
            raise SystemExit(f"kvctl {self.last_command} failed: {ran.err or ran.out}")
        return ran.json

    def _run(self, *args: str, stdin: str | None = None) -> Ran:
        try:
            return self._sandbox.kvctl(*args, stdin=stdin)
        except subprocess.TimeoutExpired as late:
            command = short_contexts(" ".join(args))
            raise SystemExit(f"kvctl {command} did not end within {late.timeout:g} s") from None

    def _announce(self, args: tuple[str, ...], shot: Shot) -> None:
        self.last_command = short_contexts(" ".join(args))
        self._console.print(Text(f"$ kvctl {self.last_command}", "cyan"), soft_wrap=True)
        if self.captions:
            self.captions.begin_command(self.last_command, shot)
        self._pause(args)

    @contextmanager
    def running(self, *args: str) -> Iterator[list[str]]:
        """Run a command that has no end during the `with` block. Its lines are shown as they come,
        and are added to the list.
        """
        self._console.print(Text(f"$ kvctl {' '.join(args)} &", "cyan"), soft_wrap=True)
        if self.captions:
            self.captions.add(f"$ kvctl {' '.join(args)} &", "accent")
        process = subprocess.Popen(  # noqa: S603 -- our own command
            [sys.executable, "-m", "kvctl", *args],
            env=self._sandbox.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        lines: list[str] = []

        def show() -> None:
            for line in process.stdout or ():
                lines.append(line)
                self.note("  " + "".join(abridged(line)).lstrip())

        reader = threading.Thread(target=show)
        with process:
            reader.start()
            try:
                yield lines
            finally:
                process.terminate()
                reader.join()

    def _pause(self, args: tuple[str, ...]) -> None:
        """Wait for enter, but not while a fault is in force that ends by itself: the story would find
        another cluster afterwards.
        """
        if self._step and not self._hurry:
            try:
                self._console.input("  [dim]enter goes on ...[/]")
            except EOFError:
                self._step = False
        self._hurry = "--for" in args or (self._hurry and args[:2] != ("fault", "heal"))

    def client(self) -> Client:
        """A Python client of the story's cluster."""
        return Client(",".join(node["address"] for node in self.status()["nodes"]))

    def status(self) -> Any:
        """`kvctl status` as JSON. Asks again while no node answers in time; ends the story if none
        does.
        """
        deadline = time.monotonic() + ANSWERS_WITHIN_S
        while (ran := self.kvctl("status", "-o", "json", show=False)).exit:
            if time.monotonic() > deadline:
                raise SystemExit(f"the demo's cluster does not answer: {ran.err or ran.out}")
        return ran.json

    def owners(self, key: str) -> list[str]:
        """The owners of a key, the first one first."""
        owners: list[str] = self.kvctl("explain", key, "-o", "json", show=False).json["owners"]
        return owners

    def wait(self, what: str, holds: Callable[[], bool], seconds: float = 30.0) -> bool:
        """Wait until something is so. False, and said so, when it does not come."""
        deadline = viewer.now() + seconds
        while viewer.now() < deadline:
            if viewer.has_left:
                raise ConsoleClosed
            if holds():
                return True
            viewer.sleep(0.1)
        self.note(f"(timed out after {seconds:.0f} s of waiting for {what})")
        return False

    def all_up(self) -> bool:
        """Whether every node answers, and is held to be up."""
        return all(node["state"] == "up" and node["pid"] for node in self.status()["nodes"])


def without_timer(args: tuple[str, ...]) -> tuple[str, ...]:
    """A command whose fault does not end before the story heals it."""
    if args[0] != "fault" or "--for" not in args:
        return args
    at = args.index("--for") + 1
    return (*args[:at], UNTIL_HEALED, *args[at + 1 :])


@contextmanager
def own_ports(count: int) -> Iterator[int]:
    """The first of `count` free ports in a row. The port before them is held, so that no other demo
    takes them while their nodes start, or are dead.
    """
    for base in range(17001, 60000, 20):
        with socket.socket() as held:
            try:
                held.bind(("127.0.0.1", base - 1))
                for port in range(base, base + count):
                    with socket.socket() as probe:
                        probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            yield base
            return
    raise SystemExit("no free ports")
