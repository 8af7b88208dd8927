"""The benchmark runner, and the figures that it generates for the manual."""

import re
import shutil
import subprocess
from importlib.util import find_spec
from itertools import product
from xml.etree import ElementTree

import pytest

from bench import __main__ as runner
from bench import headline, page, results
from bench.entries import ENTRIES, Entry
from bench.results import ROOT
from tests.ops import builds


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """A copy of the pages, with no results."""
    for folder in ("docs", "docs/internals", "bench"):
        (tmp_path / folder).mkdir()
    for path in page.PAGES:
        shutil.copy(ROOT / path, tmp_path / path)
    (tmp_path / results.FILE).write_text("{}")
    monkeypatch.setattr(page, "ROOT", tmp_path)
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    return tmp_path


def constant(values):
    runs = product(headline.OPERATIONS, headline.CONNECTIONS, ("requests/s", "p50 ms"))
    return {headline.quantity(*run): values for run in runs}


def test_the_pages_match_the_results():
    for path, content in page.generate(ROOT).items():
        assert (ROOT / path).read_text() == content, "run: python -m bench --render"


def test_every_entry_has_a_program_and_a_place_on_the_page():
    text = "".join((ROOT / path).read_text() for path in page.PAGES)
    blocks = {found[2] for found in page.BLOCK.finditer(text)}
    for name, entry in ENTRIES.items():
        assert find_spec(entry.program.split()[0]), name
        assert not entry.topic or entry.topic in blocks, name
    assert results.load(ROOT).keys() <= ENTRIES.keys()


def test_every_benchmark_target_runs_an_entry():
    rules = " ".join(re.findall(r"(?m)^(bench[a-z -]*):", (ROOT / "Makefile").read_text()))
    recipes = subprocess.check_output(["make", "-n", *rules.split(), "FOR="], cwd=ROOT, text=True)
    names = set(re.findall(r"-m bench ([a-z-]+)", recipes))
    assert "peers" in names
    assert names <= ENTRIES.keys()


def test_an_entry_without_a_result_shows_only_its_command(checkout):
    files = page.generate(checkout)
    assert page.PLOT not in files
    assert "`python -m bench width`" in files[page.PAGES[0]]
    for path in page.PAGES[:2]:
        assert "`python -m bench peers`" in files[path]
    for text in files.values():
        assert "Measured by" not in text


def test_a_result_reaches_both_pages_and_names_where_we_lose(checkout):
    etcd = constant([500, 500, 500]) | {headline.quantity("put", 1): [3000, 6000, 9000]}
    samples = {headline.OURS: constant([1000, 2000, 9000]), "etcd": etcd}
    page.publish("peers", "The method.", "The table.", samples=samples)
    page.publish("width", "Another method.", r"C:\1")
    performance, readme, _ = ((checkout / path).read_text() for path in page.PAGES)
    for text in (performance, readme):
        assert "| writes/s, 256 connections | 2,000 | 500 |" in text
    assert "faster** than mode `strong` at writes with 1 connection (3.0×).\n" in performance
    assert "Another method.\n\nC:\\1\n\nMeasured by" in performance
    assert "6,000" in ElementTree.parse(checkout / page.PLOT).getroot().itertext()
    assert results.load(checkout)["peers"].samples == samples


def test_a_difference_within_the_noise_is_not_named():
    assert not headline.losses({headline.OURS: constant([1000]), "etcd": constant([1010])})


def test_no_save_only_prints(checkout, monkeypatch, capsys):
    monkeypatch.setenv(page.NO_SAVE, "1")
    page.publish("engines", "The method.", "The table.")
    assert "The table." in capsys.readouterr().out
    assert results.load(checkout) == {}


def test_a_result_names_a_release_only_if_it_was_measured_on_its_code(checkout, monkeypatch):
    """The commits before and after a release have its version string, but not its code."""
    monkeypatch.setattr(results, "ROOT", checkout)
    (checkout / results.RELEASES).write_text("{}")
    (checkout / "kvnode").mkdir()

    def measure(source):
        (checkout / "kvnode/__init__.py").write_text(f'__version__ = "1.0"\n{source}')
        return results.Result(results.code_digest(checkout), "abc", "a machine", "", [])

    earlier, released = measure("early = True"), measure("")
    (checkout / "README.md").write_text("Pages are no code.")
    results.record_release(checkout, "1.0", checkout)
    assert "on version 1.0 (commit abc; a machine)" in page.provenance("engines", released)
    for result in (earlier, measure("late = True")):
        assert "on development commit abc (a machine)" in page.provenance("engines", result)


def test_the_digest_of_the_last_release_is_that_of_its_commit(tmp_path):
    """`make release` may have run before the last fix of that release."""
    if builds.released(tmp_path) is None:
        pytest.skip("needs the history of the repository")
    assert results.releases(ROOT)[builds.LAST_RELEASE] == results.code_digest(tmp_path)


def test_the_headline_names_the_interpreter_of_each_of_its_results(checkout, monkeypatch):
    monkeypatch.setattr(results, "interpreter", lambda: "one Python")
    page.publish("peers", "", "", samples={headline.OURS: constant([1000])})
    monkeypatch.setattr(results, "interpreter", lambda: "another Python")
    page.publish("celery", "", "", samples={headline.OURS: {headline.QUEUE: [5]}})
    for path in page.PAGES[:2]:
        text = (checkout / path).read_text()
        assert re.search(r"one Python\)\. The last row .*another Python\)\.", text)


def test_a_failed_benchmark_does_not_stop_the_default_set(checkout, monkeypatch, capfd):
    (checkout / "probe.py").write_text("import sys; print(*sys.argv[1:]); exit(int(sys.argv[1]))")
    entries = {code: Entry(f"probe {code}", "", "", default=code != "4") for code in "304"}
    monkeypatch.setattr(runner, "ENTRIES", entries)
    assert runner.main([]) == 3
    assert runner.main(["4", "--small"]) == 4
    assert capfd.readouterr().out == "3\n0\n4 --small\n"


def test_systems_take_turns_in_changing_order():
    assert "".join(results.in_turn("abc", 3)) == "abcbcacab"
    assert results.spread([1200, 9, 30]) == "30 (9–1,200)"
