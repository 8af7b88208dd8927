"""The stage a story plays on: a real cluster of its own, the real commands, claims that are
checked.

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
from kvctl.scenarios.sandbox import Ran, Sandbox

from .readback import read_back
from .witness import Witness

PROBLEMS_SHOWN = 10
ANSWERS_WITHIN_S = 15.0
HOME = "KVCTL_DEMO_HOME"
"""Where the stage is set up, if someone wants to watch (`kvctl demo --dashboard`): an empty
directory, removed at the end."""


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
    ) -> None:
        """`disk_lost`: whether some story wipes a disk, which the checker must know. `step`: whether to
        wait for enter before each command. `flags` are for `kvctl up`. `witnessed`: whether other
        clients write meanwhile, for the checker.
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

    def title(self, text: str) -> None:
        """Begin a chapter."""
        self.last_command = ""
        self._console.print()
        self._console.rule(Text(text, "bold"), align="left")

    def say(self, text: str) -> None:
        """Tell the audience what is about to happen, or why."""
        self._console.print(Text(text), soft_wrap=True)

    def claim(self, text: str, holds: bool) -> None:
        """Check something the store promises, in front of everyone."""
        self.claims.append(Claim(text, holds))
        mark = Text("  checked  ", "bold green") if holds else Text("  FAILED   ", "bold red")
        self._console.print(mark + Text(text), soft_wrap=True)

    def claim_there(
        self, text: str, client: Client, written: dict[bytes, bytes], **options: Unpack[GetOptions]
    ) -> None:
        """Check that each acknowledged write reads back. Where one does not, say whether it is lost
        or could not be read.
        """
        found = read_back(client, written, **options)
        self.claim(f"{text}: {found.counts}", bool(written) and found.whole)
        for problem in found.problems[:PROBLEMS_SHOWN]:
            self.say(f"          {problem}")

    @property
    def score(self) -> str:
        """How many claims have held, as a sentence."""
        return f"{sum(claim.holds for claim in self.claims)} of {len(self.claims)} claims held."

    def show(self, shown: RenderableType) -> None:
        """A table, or anything else Rich can draw."""
        self._console.print(shown)

    # ---- acting ----------------------------------------------------------------------------

    def kvctl(self, *args: str, show: bool = True, stdin: str | None = None) -> Ran:
        """Run a command as a user would, and show it with what it printed."""
        if show:
            self._announce(args)
        ran = self._sandbox.kvctl(*args, stdin=stdin)
        if show:
            for text, style in ((ran.out, ""), (ran.err, "yellow")):
                for line in abridged(text):
                    self._console.print(Text("  " + line, style), soft_wrap=True)
            if ran.exit:
                self._console.print(Text(f"  (exit {ran.exit})", "dim"))
        return ran

    def must(self, *args: str) -> Any:
        """Show and run a command, and return its JSON. Ends the story if it fails."""
        self._announce(args)
        ran = self._sandbox.kvctl("-o", "json", "--timeout", "10s", *args)
        if ran.exit:
            raise SystemExit(f"kvctl {self.last_command} failed: {ran.err or ran.out}")
        return ran.json

    def _announce(self, args: tuple[str, ...]) -> None:
        self.last_command = short_contexts(" ".join(args))
        self._console.print(Text(f"$ kvctl {self.last_command}", "cyan"), soft_wrap=True)
        self._pause(args)

    @contextmanager
    def running(self, *args: str) -> Iterator[list[str]]:
        """Run a command that has no end during the `with` block. Its lines are shown as they come,
        and are added to the list.
        """
        self._console.print(Text(f"$ kvctl {' '.join(args)} &", "cyan"), soft_wrap=True)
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
                self.say("  " + "".join(abridged(line)).lstrip())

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
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if holds():
                return True
            time.sleep(0.1)
        self.say(f"(timed out after {seconds:.0f} s of waiting for {what})")
        return False

    def all_up(self) -> bool:
        """Whether every node answers, and is held to be up."""
        return all(node["state"] == "up" and node["pid"] for node in self.status()["nodes"])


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
