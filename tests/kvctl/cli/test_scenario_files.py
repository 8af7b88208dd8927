"""Captions, R and W in scenario files, and the scenarios of `kvctl demo tradeoffs`. No node runs."""

from __future__ import annotations

import os
from random import Random

import pytest
from kvctl_demo.scenario import timed_cues

from kvctl.cli.programs.tradeoffs import measure, tradeoffs_page, tradeoffs_view
from kvctl.client.errors import Invalid
from kvctl.scenarios import built_in_text, load
from kvctl.scenarios.cues import SCREENS, cue_in, screen_problem
from kvctl.scenarios.tradeoffs import CELLS, Measured, claims
from kvnode.protocol.types import DEFAULT
from kvnode.sim.cases.case import Kind
from kvnode.sim.cases.scenario import ScenarioWrong, case_of, parse
from tests.conftest import Kvctl

HEAD = 'about = "x"\nseconds = 4\n'


def caption(at: str = "1s", text: str = "a", screen: str = "") -> str:
    return f'[[caption]]\nat = "{at}"\ntext = "{text}"\nscreen = "{screen}"\n'


def test_a_caption_stands_from_its_time_until_the_next_one() -> None:
    """Its screen stays until another caption names one. Before the first one, `about` is shown."""
    text = HEAD + caption("2.5s", "later") + caption("1s", "first", "key k0")
    cues = [(at, cue.caption, cue.screen) for at, cue in timed_cues(parse(text, screen_problem))]
    assert cues[:-1] == [
        (0, "x", "overview"),
        (1_000, "first", "key k0"),
        (2_000, "first", "key k0"),
        (2_500, "later", "key k0"),
        (3_000, "later", "key k0"),
    ]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (caption(screen="fault kill n1"), "line 3, caption 1: there is no screen `fault`"),
        (caption(screen="hint"), "did you mean `hints`"),
        (caption(screen="ring /k"), "write `ring` alone"),
        (caption(screen="node add"), "there is no screen `node`"),
        (caption(screen="key"), "write the key too"),
        (caption(text="\\u001b[2J"), "no control characters"),
        (caption(text="a" * 201), "1 to 200 characters"),
        (caption(at="4s"), "not within the 4 `seconds`"),
        (caption(at="soon"), "line 3, caption 1: at"),
        (caption() + caption(), "line 7, caption 2: another caption"),
        ('[[caption]]\nat = "1s"\ntxt = "a"', "line 3, caption 1.*`text`"),
        ('[caption]\nat = "1s"', r"write \[\[caption\]\]"),
        ("[workload]\nr = 4", "workload.r must be 1..3"),
        ('[workload]\nw = 1\nmode = "strong"', "workload.w is for mode eventual"),
        ('[workload]\nw = 1\n[[fault]]\nat = "0s"\nkind = "wipe"', "workload.w must be above 1"),
    ],
)
def test_a_mistake_names_its_line_or_key(text: str, problem: str, tmp_path) -> None:
    (file := tmp_path / "mine.toml").write_text(HEAD + text)
    with pytest.raises(Invalid, match=problem):
        load(str(file))


def test_whatever_a_caption_says_it_is_refused_or_becomes_a_cue_of_a_screen() -> None:
    rng = Random(1)
    pieces = ("key", "ring", " ", "/", "fault", "\\n", "\\u2028", "\\u0085", "[b]", "cue: ", "é")
    accepted = 0
    for _ in range(int(os.environ.get("CAPTION_CASES", "300"))):
        text, screen = ("".join(rng.choices(pieces, k=rng.randrange(4))) for _ in range(2))
        try:
            scenario = parse(HEAD + caption("0s", text, screen), screen_problem)
        except ScenarioWrong:
            continue
        accepted += 1
        cue = timed_cues(scenario)[0][1]
        assert [cue_in(line) for line in cue.line.splitlines()] == [cue]
        assert cue.screen in SCREENS or cue.screen.startswith("key ")
    assert accepted > 20


def test_r_and_w_hold_for_every_request() -> None:
    for lines, r, w in (("r = 1\nw = 3", 1, 3), ("w = 1", DEFAULT, 1)):
        ops = case_of(parse(f"{HEAD}[workload]\n{lines}"), "x").ops
        assert {op.count for op in ops if op.kind is Kind.GET} == {r}
        assert {op.count for op in ops if op.kind in (Kind.PUT, Kind.DELETE)} == {w}


def test_show_prints_a_file_that_is_the_scenario(kvctl: Kvctl) -> None:
    for name in ("split-writeable", "tradeoffs-strong-split"):
        assert parse(kvctl("scenario", "show", name).text, screen_problem) == load(name)
    assert kvctl("scenario", "show", "../../pyproject").code == 5
    assert all(load(name) == parse(built_in_text(name)) for name in CELLS)


@pytest.mark.parametrize("flags", [("--on", "sim"), ("--on", "cluster", "--name", "local")])
def test_the_console_plays_only_on_temporary_real_nodes(kvctl: Kvctl, flags) -> None:
    ran = kvctl("scenario", "run", "split-writeable", "--dashboard", *flags)
    assert ran.code == 2 and "temporary real nodes" in ran.errors


def test_on_slow_links_r_and_w_of_one_read_stale_values_and_two_do_not() -> None:
    one, two = measure("tradeoffs-r1w1-slow"), measure("tradeoffs-r2w2-slow")
    assert one.stale_reads > 0 == two.stale_reads and one.passed and two.passed
    assert min(one.requests, two.requests) > 990 and 2 * one.get_ms < two.get_ms


def test_random_clients_lose_the_requests_that_they_send_to_a_dead_node() -> None:
    """One of five nodes is dead for nine tenths of the time."""
    assert measure("tradeoffs-r1w1-dead").failed_share == pytest.approx(0.9 / 5, abs=0.02)


def test_results_that_do_not_show_a_sentence_fail_its_claim() -> None:
    for result in (Measured(100, 0, 50, 0, 1, 1, True), Measured(100, 50, 50, 5, 1, 1, False)):
        results = dict.fromkeys(CELLS, result)
        text = tradeoffs_view(results, claims(results)).text
        assert "FAILED" in text and "checked" in text
        assert max(map(len, text.splitlines())) <= 80
        assert tradeoffs_page(results, claims(results)).count("FAILED") == text.count("FAILED")
