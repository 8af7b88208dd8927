"""The lesson: goes through the steps of a lab with a learner, at a terminal or in the console.

Promises: a prediction is judged by what is measured after the commands have run, and only the
explanation of what happened is shown. A command before an `until` counts as done when the condition
comes true, in whatever way the learner brought that about. Never: waits without saying for what.

    setup ─► say, ask ─► a prediction ─► do: commands, until ─► which `when` holds? ─► its `then`
"""

from __future__ import annotations

import math
import re
import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Literal, Protocol, TypeAlias

from msgspec import Struct

from kvctl.client.errors import KvError
from kvctl.effects import Invocation
from kvctl.labs.cluster import LabCluster
from kvctl.labs.facts import FACTS
from kvctl.labs.lab import LETTERS, Lab, LabStep
from kvctl.labs.script import (
    UNKNOWN,
    Conditional,
    Fill,
    Invoke,
    Let,
    Lookup,
    Mark,
    Reference,
    ScriptLine,
    Sleep,
    Template,
    Until,
)
from kvctl.scenarios.abridged import abridged, short_contexts
from kvctl.scenarios.sandbox import Ran

POLL_S, GLANCE_S = 0.2, 1.0
"""How often a condition is measured: while the lab waits for it, and while it waits for the learner."""
PATIENCE_S = 60.0
"""After this time without a change the learner is told that a condition may never come true."""
SKIP, QUIT, PASS = "skip", "quit", "?"
"""What a learner says to leave out a step, to leave the lab, and to make no prediction."""

Phase: TypeAlias = Literal["busy", "ask", "task", "command", "wait", "stuck", "next", "end"]
NoteKind: TypeAlias = Literal[
    "say", "ask", "choice", "command", "output", "right", "wrong", "result", "problem"
]


class Note(Struct, frozen=True):
    """One paragraph of a step."""

    kind: NoteKind
    text: str
    call: Invocation | None = None
    """A command as it was parsed, unless it is invalid."""


class LessonState(Struct, frozen=True, kw_only=True):
    """All that the learner sees at one moment."""

    title: str = ""
    step: int = 0
    """Counted from 1. The summary comes after the last step, and has the next number."""
    notes: tuple[Note, ...] = ()
    """The paragraphs of this step so far. Later ones are appended."""
    phase: Phase = "busy"
    detail: str = ""
    """The command that is due, or what the lab waits for."""
    words: tuple[str, ...] = ()
    """That command in full."""
    screen: str = ""
    prediction: int | None = None
    outcome: int | None = None
    """The choice that has come true."""
    secret: bool = False
    """Whether the lab is doing something that the learner is to find out later."""
    conceal: bool = False
    """As in `LabStep`."""


class Learner(Protocol):
    """Whoever takes a lab."""

    def show(self, progress: LessonState) -> None:
        """Show the lesson as it is now."""

    def reply(self, timeout_s: float | None) -> str | None:
        """The next line of the learner; None if there is none in time. An empty line goes on."""


class Score(Struct):
    """How a lab went."""

    right: int = 0
    wrong: int = 0
    problems: int = 0
    """Steps that did not go as the lab foresees."""
    finished: bool = False

    @property
    def text(self) -> str:
        """The score in a sentence."""
        made = self.right + self.wrong
        return f"Right answers: {self.right} of {made}." if made else "You gave no answer."


class Interrupted(Exception):
    """The learner leaves the step (`SKIP`) or the lab (`QUIT`)."""


class Lesson:
    """One run of a lab."""

    def __init__(self, lab: Lab, cluster: LabCluster, learner: Learner, after: str = "") -> None:
        """`after` is said at the very end."""
        self._lab, self._cluster, self._learner, self._after = lab, cluster, learner, after
        self._names: dict[str, str] = {}
        self._last: Ran | None = None
        self._title, self._step, self._screen = "", 0, ""
        self._notes: list[Note] = []
        self._prediction: int | None = None
        self._outcome: int | None = None
        self._secret = self._conceal = False
        self.score = Score()

    def run(self) -> Score:
        """Go through all steps, or until the learner quits."""
        for step in self._lab.steps:
            self._begin(self._text(step.title))
            try:
                self._run_step(step)
                self._await("next")
            except Interrupted as interrupted:
                if interrupted.args[0] == QUIT:
                    return self.score
        self._begin("What to take away")
        self._note("say", self._text(self._lab.takeaway))
        self._note("result", self.score.text)
        self._note("say", self._after)
        self.score.finished = True
        self._show("end")
        return self.score

    def _begin(self, title: str) -> None:
        self._title, self._step, self._notes = title, self._step + 1, []
        self._last, self._prediction, self._screen = None, None, ""
        self._outcome = None
        self._secret = self._conceal = False

    def _run_step(self, step: LabStep) -> None:
        self._secret = step.hidden
        self._conceal = step.conceal
        for line in step.setup:
            self._show("busy", "setting the scene")
            self._perform(line)
        self._secret = False
        self._last, self._screen = None, self._text(step.screen)
        self._note("say", self._text(step.say))
        self._note("ask", self._text(step.ask))
        for letter, choice in zip(LETTERS, step.choices, strict=False):
            self._note("choice", f"{letter}) {self._text(choice.text)}")
        if step.choices:
            answers = [*LETTERS[: len(step.choices)], PASS]
            answer = self._await("ask", accepted=answers)
            self._prediction = None if answer == PASS else answers.index(answer or "")
        for line, following in zip(step.do, (*step.do[1:], None), strict=False):
            if isinstance(line, Invoke):
                self._offer(line, following if isinstance(following, Until) else None, step.hidden)
            else:
                self._perform(line)
        if step.choices:
            self._judge(step)
        self._note("say", self._text(step.then))

    # ---- lines -----------------------------------------------------------------------------

    def _perform(self, line: ScriptLine) -> None:
        """Carry out a line without the learner."""
        lookup = self._lookup()
        try:
            match line:
                case Invoke():
                    words = [word.filled(lookup) for word in line.words]
                    self._last = ran = self._cluster.run(words)
                    if ran.exit:
                        self._problem(f"The lab's own `{typed(words)}` failed: {ran.err}")
                case Conditional():
                    if not line.condition.unmet(lookup, self._phrase):
                        self._perform(line.command)
                case Let():
                    self._names[line.name] = line.value.filled(lookup)
                case Fill():
                    self._show("busy", f"writing {line.count:,} keys")
                    prefix, value = line.prefix.filled(lookup), line.value.filled(lookup)
                    self._cluster.fill(prefix, line.count, value)
                case Sleep():
                    self._sleep(line.seconds)
                case Mark():
                    self._cluster.mark()
                case Until():
                    self._wait_for(line)
        except KvError as error:
            self._problem(f"The lab could not use its cluster: {error.message}")

    def _sleep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self._show("wait", f"{math.ceil(left)} s")
            if reply := self._read(min(left, POLL_S)):
                self._try(reply)

    def _wait_for(self, until: Until) -> None:
        deadline, before = 0.0, ""
        while unmet := until.unmet(self._lookup(), self._phrase):
            if unmet != before:
                deadline, before = time.monotonic() + PATIENCE_S, unmet
            stuck = time.monotonic() > deadline
            # What a step's setup waits for may give its answer away.
            detail = f"until {unmet}" if stuck or self._notes else "for the scene to be set"
            self._show("stuck" if stuck else "wait", detail)
            reply = self._read(GLANCE_S if stuck else POLL_S)
            if reply:
                self._try(reply)
            elif reply is not None:
                deadline = time.monotonic() + PATIENCE_S

    def _offer(self, line: Invoke, until: Until | None, hidden: bool) -> None:
        """Have the learner run a command, or bring about what it is for."""
        lookup = self._lookup()
        words = tuple(word.filled(lookup) for word in line.words)
        done: Callable[[], bool] | None = None
        if until is not None and until.unmet(lookup, self._phrase):
            done = lambda: not until.unmet(self._lookup(), self._phrase)  # noqa: E731
        if hidden and done is not None and self._await("task", done=done) is None:
            return
        if self._await("command", words, done=done) is not None:
            self._last = self._run_shown(words)

    def _await(
        self,
        phase: Phase,
        words: tuple[str, ...] = (),
        accepted: Sequence[str] = ("",),
        done: Callable[[], bool] | None = None,
    ) -> str | None:
        """Wait for an accepted reply, or for these words; None if `done()` comes true first.

        Other commands are run meanwhile.
        """
        while True:
            self._show(phase, typed(words) if words else "", words)
            reply = self._read(None if done is None else GLANCE_S)
            if reply is not None:
                answer = reply.lower().removesuffix(")")
                if answer in accepted or (words and same_command(reply, words)):
                    return answer
                self._try(reply)
            if done is not None and done():
                return None

    def _read(self, timeout_s: float | None) -> str | None:
        reply = self._learner.reply(timeout_s)
        if reply is None:
            return None
        reply = reply.strip()
        if reply.lower() in (SKIP, QUIT, "q", "exit"):
            raise Interrupted(SKIP if reply.lower() == SKIP else QUIT)
        return reply

    def _try(self, reply: str) -> None:
        """Run a command of the learner's own. It is no part of the experiment."""
        if len(reply) > 2:  # anything shorter is a slip, and the prompt is shown again
            words = words_of(reply)
            if words is None:
                self._note("output", "a quote is not closed")
            else:
                self._run_shown(words, in_full=True)

    def _run_shown(self, words: Sequence[str], *, in_full: bool = False) -> Ran:
        call = None
        with suppress(KvError):  # running it says what is wrong
            call = self._cluster.parser(words)
        self._notes.append(Note("command", typed(words), call))
        self._show("busy", "running")
        ran = self._cluster.run(words)
        split = str.splitlines if in_full else abridged
        lines = [*split(ran.out), *split(ran.err)]
        # A command's advice on what to type next would compete with the lab's.
        lines = [line for line in lines if not line.lstrip().startswith("next: ")]
        self._note("output", "\n".join([*lines, *[f"(exit {ran.exit})"] * bool(ran.exit)]))
        return ran

    # ---- judging ---------------------------------------------------------------------------

    def _judge(self, step: LabStep) -> None:
        offered = [note.text for note in self._notes if note.kind == "choice"]
        lookup = self._lookup()
        unmet = [choice.when.unmet(lookup, self._phrase) for choice in step.choices]
        if all(unmet):
            return self._problem(
                f"None of the answers fits what happened. The first one needs that {unmet[0]}."
            )
        happened = self._outcome = unmet.index("")
        if self._prediction is None:
            self._note("result", f"It was {offered[happened]}")
        elif self._prediction == happened:
            self.score.right += 1
            self._note("right", f"Right: {offered[happened]}")
        else:
            self.score.wrong += 1
            self._note("wrong", f"Not quite: it was {offered[happened]}")
        if step.choices[happened].then.parts:
            return self._note("say", _prose(step.choices[happened].then, lookup))
        if any(choice.then.parts for choice in step.choices):
            return self._problem(
                "The lab did not expect this. If you changed the cluster on the way, that may be "
                "why: `kvctl events` tells what happened."
            )
        return None

    # ---- telling ---------------------------------------------------------------------------

    def _lookup(self) -> Lookup:
        """The names, and the facts of this moment."""
        measurement, names = self._cluster.observe(self._last), self._names

        def lookup(ref: Reference) -> str:
            if ref.name in names:
                return names[ref.name]
            args = [names.get(arg, arg) for arg in ref.args]
            return UNKNOWN if UNKNOWN in args else measurement.measure(ref.name, *args)

        return lookup

    def _phrase(self, ref: Reference) -> str:
        """What a name or a fact is, in words."""
        if ref.name not in FACTS:
            return ref.name
        return FACTS[ref.name].phrase.format(*(self._names.get(arg, arg) for arg in ref.args))

    def _text(self, template: Template) -> str:
        return _prose(template, self._lookup())

    def _note(self, kind: NoteKind, text: str) -> None:
        if text:
            self._notes.append(Note(kind, text))

    def _problem(self, text: str) -> None:
        self.score.problems += 1
        self._note("problem", _reflowed(text))

    def _show(self, phase: Phase, detail: str = "", words: tuple[str, ...] = ()) -> None:
        self._learner.show(
            LessonState(
                title=self._title,
                step=self._step,
                notes=tuple(self._notes),
                phase=phase,
                detail=detail,
                words=words,
                screen=self._screen,
                prediction=self._prediction,
                outcome=self._outcome,
                secret=self._secret,
                conceal=self._conceal,
            )
        )


def _prose(template: Template, lookup: Lookup) -> str:
    """A text for the learner. Its counts have separators of thousands."""

    def shown(ref: Reference) -> str:
        value = lookup(ref)
        counts = bool(ref.args) and ref.name in ("keys", "hints", "repair")
        return f"{int(value):,}" if counts and value.isdecimal() else value

    return _reflowed(template.filled(shown))


def _reflowed(text: str) -> str:
    """A text with one line for each paragraph."""
    return "\n".join(" ".join(part.split()) for part in re.split(r"\n\s*\n", text.strip()))


def words_of(line: str) -> list[str] | None:
    """The words of a typed command, without `kvctl`. None if a quote is not closed."""
    try:
        words = shlex.split(line)
    except ValueError:
        return None
    return words[1:] if words[:1] == ["kvctl"] else words


def same_command(line: str, words: Sequence[str]) -> bool:
    """Whether a typed line is this command, in full or as it is shown."""
    forms = (words, words_of(typed(words)) or ())
    return _normal(words_of(line) or ()) in map(_normal, forms)


def _normal(words: Sequence[str]) -> tuple[str, set[str]]:
    """The arguments of a command, and its options in any order, apart from `--yes`."""
    arguments, *options = re.split(r"\0(?=--?[a-z])", "\0".join(words))
    return arguments, set(options) - {"--yes", "-y"}


def typed(words: Sequence[str]) -> str:
    """A command as it is shown. A context is cut: it says nothing to people."""
    return short_contexts(shlex.join(("kvctl", *words)))
