"""The lesson, on a cluster whose facts the test sets. `tests/live/test_labs.py` has real ones."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from kvctl.cli.line.parser import parse_line
from kvctl.labs import lesson
from kvctl.labs.lab import parse
from kvctl.labs.lesson import Lesson, LessonState, Score, same_command
from kvctl.scenarios.sandbox import Ran
from tests.harness.kvctl.learners import Scripted

LAB = parse("""
about = "A read"
[[step]]
title = "Read"
setup = ["let first = {owner k 1}"]
ask = "Can k be read without {first}?"
do = ["kvctl fault kill {first}", "until {state first} == down", "kvctl get k -r 2 --via n3"]
[[step.choice]]
text = "Yes"
when = "{exit} == 0"
then = "Two owners are left."
[[step.choice]]
text = "It is gone"
when = "{exit} == 5"
""")


class Pretend:
    """A cluster in which a get ends with a given code."""

    def __init__(self, get_exit: int = 0, owner: str = "n2") -> None:
        self.facts = {"owner": owner, "state": "up"}
        self.get_exit = get_exit
        self.parser = parse_line
        self.ran: list[list[str]] = []

    def run(self, words: Sequence[str]) -> Ran:
        self.ran.append(list(words))
        if words[0] == "fault":
            self.facts["state"] = "down"
        return Ran(self.get_exit if words[0] == "get" else 0, "printed", "")

    def observe(self, last: Ran | None) -> Pretend:
        self.facts["exit"] = "unknown" if last is None else str(last.exit)
        return self

    def measure(self, name: str, *args: str) -> str:
        return self.facts[name]


def taken(cluster: Pretend, decide: Callable[[LessonState], str | None]) -> tuple[Score, str]:
    """The score and the transcript of the lab."""
    learner = Scripted(decide)
    return Lesson(LAB, cluster, learner).run(), learner.transcript


def answering(letter: str) -> Callable[[LessonState], str]:
    """A learner who gives this answer, and presses Enter otherwise."""
    return lambda now: letter if now.phase == "ask" else ""


def test_the_cluster_decides_which_answer_is_right() -> None:
    """The same answer to the same file is right on one cluster and wrong on another, and the
    explanation of what did not happen is not shown.
    """
    score, text = taken(Pretend(0), answering("a"))
    assert score == Score(right=1, finished=True)
    assert "Right: a) Yes\nTwo owners are left." in text
    score, text = taken(Pretend(5), answering("A"))
    assert score == Score(wrong=1, problems=1, finished=True)
    assert "Not quite: it was b) It is gone\nThe lab did not expect this." in text
    assert "Two owners are left." not in text


def test_a_count_has_separators_in_a_text_and_none_in_a_condition() -> None:
    """20,000 keys are more than 1000."""
    lab = parse("""
about = "A count"
[[step]]
title = "Count"
ask = "Are {keys all} keys many?"
[[step.choice]]
text = "Yes"
when = "{keys all} > 1000"
[[step.choice]]
text = "No"
when = "{keys all} <= 1000"
""")
    cluster, learner = Pretend(), Scripted(answering("a"))
    cluster.facts["keys"] = "20000"
    assert Lesson(lab, cluster, learner).run().right == 1
    assert "Are 20,000 keys many?" in learner.transcript


def test_an_outcome_that_no_choice_describes_is_not_scored() -> None:
    """The learner is told what was measured."""
    score, text = taken(Pretend(6), answering("a"))
    assert score == Score(problems=1, finished=True)
    assert "the exit code is 0 (now: 6)" in text


def test_a_command_counts_as_done_when_its_effect_is_there() -> None:
    """The learner kills the node in another way. A command of their own changes no outcome."""
    cluster, replies = Pretend(0), iter(["", "z", "a", "fault stop n2", "status", "", "", ""])
    score, _ = taken(cluster, lambda _: next(replies))
    assert score.right == 1
    assert [words[:2] for words in cluster.ran] == [["fault", "stop"], ["status"], ["get", "k"]]


def test_a_measured_value_stays_one_word_of_a_command() -> None:
    """Whatever it holds."""
    cluster = Pretend(owner="n2 --yes; {exit}")
    taken(cluster, answering("?"))
    assert cluster.ran[0] == ["fault", "kill", "n2 --yes; {exit}"]


def test_a_learner_can_leave_a_wait_that_never_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    """The lesson says what it waits for."""
    monkeypatch.setattr(lesson, "PATIENCE_S", -1.0)
    cluster, seen = Pretend(), []
    cluster.run = lambda words: Ran(0, "", "")

    class Impatient(Scripted):
        def reply(self, timeout_s: float | None) -> str | None:
            seen.append(self._now.detail)
            return {"ask": "a", "stuck": "skip"}.get(self._now.phase, "")

    assert Lesson(LAB, cluster, Impatient(answering("a"))).run() == Score(finished=True)
    assert seen[-1] == "until n2 is down (now: up)"
    assert taken(Pretend(), lambda _: "quit")[0] == Score()


def test_a_typed_command_is_the_one_that_is_due_in_any_order_of_its_options() -> None:
    """Also with a context as it is shown."""
    due = ["put", "k", "a b", "-w", "2", "--context", "c1." + "x" * 60, "--yes"]
    assert same_command("put k 'a b' --context c1.xxxxxx… -w 2", due)
    assert same_command(lesson.typed(due), due)
    assert not same_command("put k 'a b' --context c1.xxxxxx… -w 1", due)
    assert not same_command("put k 'a b", due)
