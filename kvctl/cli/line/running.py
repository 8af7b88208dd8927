"""The running command: its shared options, its client, and how it prints and asks.

Promises: a command connects only when it needs the cluster. Never: asks a question if nobody can
answer it, or loads typer. `kvctl get KEY` does without, and starts in half the time.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from kvctl import output
from kvctl.cli.line.settings import Setting, read_setting
from kvctl.cli.line.words import Usage, form, seconds, writer_name
from kvctl.client.endpoints import NoHome, home
from kvctl.client.errors import Refused
from kvctl.target import Target, resolve_target
from kvnode.config import DATABASES

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvctl.output import Stream, View
    from kvnode.protocol.requests import ClusterReport, Story

T = TypeVar("T")


class Kept:
    """The client that all commands of `kvctl shell` use, so that none of them has to connect."""

    def __init__(self) -> None:
        self._client: Client | None = None
        self._made_for: tuple[Target, str, float] | None = None

    def client(self, target: Target, timeout_s: float) -> Client:
        """The client for this target and this deadline. It is made anew if they are others."""
        wanted = (target, target.reachable(), timeout_s)
        if self._client is None or self._made_for != wanted:
            self.close()
            self._client = target.client(timeout_s)
            self._made_for = wanted
        return self._client

    def close(self) -> None:
        """Close the connections."""
        if self._client is not None:
            self._client.close()
            self._client = None


class Shared:
    """The shared options as they were given.

    An option after the command wins over one before it.
    """

    def __init__(self) -> None:
        self.output: str | None = None
        self.connect: str | None = None
        self.use_context: str | None = None
        self.target: Target | None = None
        """The cluster and credential, once they have been resolved."""
        self.retargets = False
        """Whether the command has selected another cluster or credential for later commands."""
        self.timeout: str | None = None
        self.db: int | None = None
        self.coordinator = ""
        """The node that answered for the last request about a key, as far as it was told."""
        self.header: bool | None = None
        self.kept: Kept | None = None
        """The client to use, in `kvctl shell`."""

    def take(
        self,
        output: str | None,
        as_json: bool,
        connect: str | None,
        timeout: str | None,
        header: bool | None = None,
        db: str | None = None,
        use_context: str | None = None,
    ) -> None:
        """Take the options of one place in the command line. Raises `Usage`."""
        if as_json and output not in (None, "json"):
            raise Usage(f"--json and -o {output} contradict each other")
        given = "json" if as_json else output
        self.output = form(given) if given else self.output
        if connect is not None and use_context is not None:
            raise Usage("--connect and --use-context cannot be used together")
        if connect is not None or use_context is not None:
            self.connect = connect
            self.use_context = use_context
            self.target = None
        self.timeout = timeout if timeout is not None else self.timeout
        self.header = header if header is not None else self.header
        if db is not None:
            if db not in map(str, range(DATABASES)):
                raise Usage(f"--db is a number from 0 to {DATABASES - 1}, not {db!r}")
            self.db = int(db)


class Ctl:
    """The running command: its shared options, its client, and its output."""

    def __init__(self, shared: Shared) -> None:
        self.shared = shared
        self._client: Client | None = None
        self._shown = False
        self.after_dashes = 0
        """How many words of the command line follow `--`."""
        output.DATABASE.set(shared.db or 0)

    @property
    def form_given(self) -> str | None:
        """The format that a flag, the environment or the context asks for. None if none does."""
        return self._read("output", form)

    @property
    def form(self) -> str:
        """The format to use. By default it is a table on a terminal, and TSV elsewhere."""
        return self.form_given or ("table" if sys.stdout.isatty() else "tsv")

    @property
    def piped_by_default(self) -> bool:
        """Whether stdout is no terminal, and neither a format nor a header was asked for. Some
        commands have an output of their own for that.
        """
        return self.form_given is None and not self.shared.header and not sys.stdout.isatty()

    @property
    def wants_story(self) -> bool:
        """Whether the format has a place for the story of a request."""
        return self.form not in output.TABULAR

    @property
    def asks_story(self) -> bool:
        """Whether to ask for the story: the format has a place for it, or the shell names who
        answered.
        """
        return self.shared.kept is not None or self.wants_story

    @property
    def connect(self) -> str | None:
        """The value of `--connect`, if it was given."""
        return self.shared.connect

    @property
    def target(self) -> Target:
        """The cluster, credential and database. The first use fixes them. Raises `KvError`."""
        if self.shared.target is None:
            self.shared.target = resolve_target(self.connect, self.shared.use_context)
        return self.shared.target.in_database(self.shared.db or 0)

    def prefix(self, text: str) -> bytes:
        """A prefix of keys. Warns if it looks like a pattern."""
        if "*" in text:
            self.note(
                f"'{text}' was taken as a prefix. For wildcards, use kvctl scan --match PATTERN"
            )
        return key_bytes(text)

    def setting(self, name: str) -> Setting:
        """A setting, and the source that it comes from."""
        return read_setting(name, getattr(self.shared, name, None), self.shared.use_context)

    @property
    def timeout_s(self) -> float:
        """How long a request may take."""
        found = self._read("timeout", seconds)
        return 2.0 if found is None else found

    def _read(self, name: str, read: Callable[[str], T]) -> T | None:
        """The value of a setting. An error names its source, unless that is the command line."""
        setting = self.setting(name)
        try:
            return read(setting.value) if setting.value else None
        except Usage as error:
            if setting.origin == "env":
                error.message = f"KVCTL_{name.upper()}: {error.message}"
            elif setting.origin != "flag":
                error.message = f"config.toml, {setting.origin}, {name}: {error.message}"
            raise

    def client(self, connect: str | None = None) -> Client:
        """The client.

        The first call connects it, to `connect` if that is given. Raises `NoEndpoint`.
        """
        if self._client is None:
            target, db = resolve_target(connect) if connect else self.target, self.shared.db or 0
            if self.shared.kept is not None:
                return self.shared.kept.client(target.in_database(0), self.timeout_s).database(db)
            self._client = target.in_database(db).client(self.timeout_s)
        return self._client

    def endpoints(self) -> str:
        """Where the cluster is, as `HOST:PORT,...`.

        Raises `NoEndpoint` if none is known, or at once if it is a local one that is stopped.
        """
        return self.target.reachable()

    def look(self, *, roots: bool = False) -> ClusterReport:
        """The report of the whole cluster, whichever side of a split each node is on."""
        from kvctl.operate.look import look

        return look(self.client(), roots=roots)

    def writer(self, name: str | None = None) -> Client:
        """The client for writes that a person types: each covers what this person wrote before.

        Each `name` is another person. Raises `Usage` for one that is not valid.
        """
        from kvctl.client.typist import Typist

        file = "author" if name is None else f"authors/{writer_name(name)}"
        client = self.client()
        with suppress(NoHome):
            client.admin.write_as(Typist(home() / file))
        return client

    def close(self) -> None:
        """Close the connections, except those that the shell keeps."""
        if self._client is not None:
            self._client.close()

    # ---- to the user -----------------------------------------------------------------------

    def show(self, view: View, *, continued: bool = False) -> None:
        """Print data on stdout. Raises `Usage` for a template with a field that there is not.

        continued: these rows go on a list that grows, whose columns are named only once.
        """
        problem = output.unknown_field(view, self.form)
        if problem:
            raise Usage(problem)
        header = False if continued and self._shown else self.shared.header
        self._shown = True
        output.write(view, self.form, sys.stdout, header=header)

    def show_stream(self, rows: Stream[Any]) -> None:
        """Print any number of rows on stdout, without holding them all. Raises `Usage` as `show`."""
        problem = output.write_stream(rows, self.form, sys.stdout, header=self.shared.header)
        if problem:
            raise Usage(problem)

    def note(self, text: str) -> None:
        """Print anything else on stderr."""
        print(output.lines_of(text), file=sys.stderr)

    def heard(self, story: Story | None) -> None:
        """Take note of who has coordinated a request."""
        if story is not None:
            self.shared.coordinator = story.coordinator

    def confirm(self, what: str, *, yes: bool) -> None:
        """Ask before something is destroyed.

        Raises `Refused` if the answer is no, or if nobody can be asked.
        """
        if yes:
            return
        if not (sys.stdin.isatty() and sys.stderr.isatty()):
            raise Refused(
                f"{what}. This needs --yes, because there is no terminal to confirm it",
                "add --yes, or preview it with --dry-run",
            )
        print(f"{output.escape(what)}. Go on? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise Refused("nothing was done")


def key_bytes(text: str) -> bytes:
    """A key of the command line, as the bytes that were typed."""
    return os.fsencode(text)
