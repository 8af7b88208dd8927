"""A lab as a story for the console: it runs each command, and its texts become captions.

Promises: the outcome of a question is measured, as it is for a learner. Never: shows a command of a
step's `setup`, or cuts a text off.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from kvctl.effects import Invocation, Parser
from kvctl.labs.cluster import started
from kvctl.labs.lab import Lab
from kvctl.labs.lesson import PASS, QUIT, Lesson, LessonState, Note
from kvctl.labs.plain import PlainLearner
from kvctl.output import escape
from kvctl.scenarios.cues import CAPTION_CELLS_MAX, CAPTION_ROWS, OUTPUT
from kvctl.wrapping import wrap

from .captions import Captions, Shot
from .stage import OUTPUT_MARGIN
from .viewer import ConsoleClosed, viewer

THINK_S = 8.0
"""The least time for which a question stands."""


def captions_of(text: str) -> Iterator[str]:
    """A text in parts that fit a caption. They end with a paragraph or a sentence, if they can."""
    for paragraph in text.split("\n"):
        caption = ""
        for sentence in re.split(r"(?<=[.!?。]) ", paragraph):
            joined = f"{caption} {sentence}".strip()
            if len(wrap(joined, CAPTION_CELLS_MAX)) <= CAPTION_ROWS:
                caption = joined
                continue
            if caption:
                yield caption
            rows = wrap(sentence, CAPTION_CELLS_MAX)
            *full, caption = (
                " ".join(rows[at : at + CAPTION_ROWS]) for at in range(0, len(rows), CAPTION_ROWS)
            )
            yield from full
        if caption:
            yield caption


class LabCaptions(Captions):
    """The captions of a demo, and also questions and waits."""

    conceal = False
    has_failed = False
    """Whether something has not gone as the file says."""

    def ask(self, situation: str, question: str, choices: Sequence[str], shot: Shot) -> None:
        """Show a question with its choices, after the end of its situation. The question stays while
        the commands run.
        """
        *earlier, last = [*captions_of(situation)] or [""]
        for caption in earlier:
            self.say(caption, shot)
        self._caption, self._command = " ".join(f"{last} {question}".split()), ""
        self._show(shot, choices=tuple(choices), seconds=THINK_S)
        *_, self._caption = captions_of(question)

    def answer(self, number: int, text: str, shot: Shot) -> None:
        """Show which choice has come true."""
        self._show(shot, claim=text, answer=number)

    def problem(self, text: str) -> None:
        """Show what has not gone as the file says."""
        self.has_failed = True
        self.claim(text, False, {})

    def result(self, output: str, *, has_failed: bool) -> None:
        """Show what the command has done. If it has failed, that is its output."""
        if has_failed and self._screen != OUTPUT:
            self.begin_command(self._command, {"screen": OUTPUT})
        if self._screen == OUTPUT:
            self.add(output, "warn" if has_failed else "plain")
        self.look({})

    def wait(self, what: str, shot: Shot) -> None:
        """Say for what the lab waits, and let it go on."""
        self._show(shot | {"awaits": ""}, waiting=what, leads=True)

    def clear(self, shot: Shot) -> None:
        """Take the caption away, because the cluster is about to change."""
        self._caption = self._command = ""
        self._show(shot | {"awaits": ""}, leads=True)

    def _show(self, shot: Shot, lines: Sequence[tuple[str, str]] = (), **more: Any) -> None:
        super()._show(shot, lines, conceal=self.conceal, **more)


class Presenter:
    """Takes a lab in place of a learner: it prints each note, and has the console show it."""

    def __init__(self, steps: int) -> None:
        self.captions = LabCaptions("Lab", shutil.get_terminal_size().columns - OUTPUT_MARGIN)
        self._steps = steps
        self._say = PlainLearner(steps).say
        self._state = LessonState()
        self._running: Note | None = None
        """The command whose result is not shown yet."""
        self._waits_for = ""

    def reply(self, timeout_s: float | None) -> str | None:
        """Go on at once, and give no answer. Give up if a condition does not come true."""
        if self._state.phase == "wait":
            viewer.sleep(timeout_s or 0)
            return None
        return {"ask": PASS, "stuck": QUIT}.get(self._state.phase, "")

    def show(self, progress: LessonState) -> None:
        """Show what is new. Raises `ConsoleClosed`."""
        if viewer.has_left:
            raise ConsoleClosed
        before, self._state = self._state, progress
        notes = progress.notes
        if progress.step == before.step:
            notes = notes[len(before.notes) :]
        else:
            self._begin_step()
        if self._running is not None:
            output = notes[0].text if notes and notes[0].kind == "output" else ""
            self._end_command(self._running, output)
        if self._waits_for and progress.phase != "wait":
            self._waits_for = ""
            self.captions.look(self._shot("overview"))
        for note in notes:
            self._show_note(note)
        if progress.phase == "wait" and progress.notes and progress.detail != self._waits_for:
            self._waits_for = progress.detail
            self.captions.wait(progress.detail, self._shot("overview"))
        elif progress.phase == "stuck":
            self._show_note(Note("problem", f"The lab gave up waiting {progress.detail}."))

    def _shot(self, default: str = "") -> Shot:
        """The screen that the step names, or else the default. Without both, the screen stays."""
        screen = self._state.screen or default
        return {"screen": screen} if screen else {}

    def _begin_step(self) -> None:
        state = self._state
        number = f"{state.step}/{self._steps} " if state.step <= self._steps else ""
        self._say(f"\n== {number}{state.title} ==")
        self.captions.scene, self.captions.conceal = number + state.title, state.conceal
        if not state.notes:  # its setup comes first
            self.captions.clear({"screen": OUTPUT} if state.secret else {})

    def _show_note(self, note: Note) -> None:
        state = self._state
        choices = [choice.text for choice in state.notes if choice.kind == "choice"]
        has_run = any(earlier.kind == "command" for earlier in state.notes)
        shot = self._shot("" if has_run else "overview")
        if note.kind == "say":
            self._say(note.text)
            if state.phase != "ask":  # else it comes with the question
                for caption in captions_of(note.text):
                    self.captions.say(caption, shot)
        elif note.kind == "ask":
            self._say("\n  ".join((note.text, *choices)))
            situation = "\n".join(said.text for said in state.notes if said.kind == "say")
            self.captions.ask(situation, note.text, choices, shot)
        elif note.kind == "command":
            self._say(f"$ {note.text}")
            self._running = note
            shot = {"screen": OUTPUT} if is_run_for_output(note.call) else shot
            self.captions.begin_command(note.text.removeprefix("kvctl "), shot)
        elif note.kind == "result" and state.outcome is not None:
            self._say(note.text)
            self.captions.answer(state.outcome, choices[state.outcome], shot)
        elif note.kind == "problem":
            self._say(f"FAILED: {note.text}")
            self.captions.problem(note.text)

    def _end_command(self, command: Note, output: str) -> None:
        self._running = None
        for line in output.splitlines():
            print(f"  {escape(line)}")
        self.captions.result(output, has_failed=bool(re.search(r"(?m)^\(exit \d+\)\Z", output)))
        call = command.call
        if call and is_run_for_output(call) and not call.only_reads and self._state.screen:
            self.captions.look(self._shot())


def is_run_for_output(call: Invocation | None) -> bool:
    """Whether the viewer needs what a command prints, more than its effect."""
    return call is None or call.only_reads or call.effect.reports or "explain" in call.options


def tell(lab: Lab, parser: Parser, home: str) -> int:
    """Play a lab, and keep its cluster until the console closes. Returns 1 if it went unforeseen."""
    presenter = Presenter(len(lab.steps))
    captions = presenter.captions
    with started(lab, parser, home) as cluster, suppress(ConsoleClosed):
        captions.say(lab.about, {"awaits": f"{lab.nodes} up"})
        Lesson(lab, cluster, presenter).run()
        captions.end(f"The lab {'did NOT go' if captions.has_failed else 'went'} as its file says.")
    return int(captions.has_failed)
