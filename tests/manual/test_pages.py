"""The manual names all that a user can type or be told, and describes today's product only.

`tests/test_tidy.py` checks that no link and no citation is dead.
"""

from __future__ import annotations

import re
import tomllib
from typing import Any

import msgspec

from kvctl import Client
from kvctl.facts.diagnosis.causes import RULES
from kvctl.facts.rules import HELP
from kvnode import __version__
from kvnode.config import Settings
from kvnode.fronts.redis.table import TOP as REDIS_COMMANDS
from kvnode.shell.flags import FLAGS, option
from kvnode.shell.monitoring.metrics import METRICS
from tests.harness.source import ROOT
from tests.manual.pages import (
    TUTORIAL,
    Example,
    commands,
    examples,
    flags_in,
    pages,
    read,
)

DIARY = re.compile(
    r"\b20\d\d-\d\d-\d\d\b|\b[Bb]efore,|(?<!is )(?<!are )(?<!be )\bused to\b"
    r"|\b(?:[Pp]reviously|[Ff]ormerly|[Oo]riginally|[Uu]ntil now)\b|\*Rejected"
    r"|(?<!-)\b[Ss]eeds? \d|\b(?:failed once|was tried|were tried|in an earlier run)\b"
)
"""Dates, what was so once, seeds, and stories of runs."""


def flags_of(command: Any) -> list[list[str]]:
    """The spellings of each flag that its help shows."""
    shown = [each for each in command.params if not getattr(each, "hidden", False)]
    return [[*each.opts, *each.secondary_opts] for each in shown if each.opts[0].startswith("-")]


def row_of(name: str, page: str) -> str:
    """The first row of a table whose first cell begins with this name."""
    found = re.search(rf"^\| `{re.escape(name)}[` ].*", read(page), re.MULTILINE)
    return found[0] if found else ""


def symptoms(reporter: str) -> list[tuple[str, str]]:
    """Each rule or alert of this reporter, with the anchor of the entry that has its row."""
    found = []
    for entry in read("docs/troubleshooting.md").split("\n### ")[1:]:
        anchor = re.sub(r"[^\w -]", "", entry.partition("\n")[0].lower()).replace(" ", "-")
        names = re.findall(rf"(?m)^\| {reporter} \*\*(.+?)\*\*", entry)
        found += [(name, anchor) for name in names]
    return sorted(found)


def test_every_command_has_a_row_with_all_its_flags() -> None:
    """docs/cli.md "Commands". The flags that all commands share are told once."""
    shared = {flag for flags in flags_of(commands()[""]) for flag in flags}
    missing = [*shared - flags_in(read("docs/cli.md"))]
    for words, command in commands().items():
        if not hasattr(command, "commands"):
            row = row_of(words, "docs/cli.md")
            told = flags_in(row) | shared
            missing += [words] * (not row)
            missing += [f"{words} {each[0]}" for each in flags_of(command) if not told & {*each}]
    assert not missing, f"docs/cli.md lacks {missing}"


def test_every_setting_has_a_row_with_its_default() -> None:
    """The default is written as in a TOML file."""
    for name, default in msgspec.structs.asdict(Settings()).items():
        row = row_of(name, "docs/configuration.md")
        assert row, f"docs/configuration.md lacks {name}"
        assert tomllib.loads("told = " + row.split("`")[3])["told"] == default, row


def test_every_flag_of_a_node_and_every_variable_is_told() -> None:
    """On the page of configuration."""
    page = "docs/configuration.md"
    source = "".join(path.read_text() for path in ROOT.glob("kvctl/**/*.py"))
    variables = set(re.findall(r"\"(KVCTL_[A-Z_]+)\"", source))
    assert [flag for flag in map(option, FLAGS) if not row_of(flag, page)] == []
    assert [name for name in variables if f"`{name}`" not in read(page)] == []


def test_every_rule_stands_under_one_symptom() -> None:
    """Those of check and of diagnose, and none that is gone."""
    source = "".join(path.read_text() for path in ROOT.glob("kvctl/facts/*.py"))
    rules = {*HELP, *re.findall(r"\bFinding\(\s*\"([^\"]+)\"", source)}
    assert [name for name, _ in symptoms("check")] == sorted(rules)
    assert [name for name, _ in symptoms("diagnose")] == sorted({rule.name for rule in RULES})


def test_every_alert_links_to_its_one_symptom() -> None:
    """And no entry names an alert that is gone."""
    rules = read("deploy/prometheus/alerts.yml")
    alerts = re.findall(r"alert: (\w+)", rules)
    links = re.findall(r"runbook: .*/docs/troubleshooting.html#([\w-]+)", rules)
    assert sorted(zip(alerts, links, strict=True)) == symptoms("alert")


def test_every_metric_is_told() -> None:
    """A row for each metric, and for none that is gone."""
    page = read("docs/monitoring.md")
    table = page.partition("\n## Metrics\n")[2].partition("\n| label of")[0]
    told = re.findall(r"`(\w+)`", " ".join(re.findall(r"(?m)^\| ([^|]+)", table)))
    assert sorted(told) == sorted(metric.name for metric in METRICS)


def test_the_redis_page_names_every_command_and_promises_none_that_is_missing() -> None:
    page = read("docs/redis-commands.md")
    supported = {name.upper() for name in REDIS_COMMANDS}
    assert supported <= set(re.findall(r"[A-Z][A-Z._]+", page))
    lists = " ".join(re.findall(r"As in Redis: ([^.]*)\.", page))
    assert {"GET", "HSET"} <= set(re.findall(r"`([A-Z]+)", lists)) <= supported


def test_only_the_upgrade_page_names_releases() -> None:
    """A measurement names the version that it was taken on, and an image its tag."""
    exempt = ("docs/upgrade.md", "docs/performance.md")
    release = re.compile(r"(?<![\d.:])0\.\d+\.\d+(?!\.?\d)")
    named = [page for page in pages("docs/*.md") if release.search(read(page))]
    assert [page for page in named if page not in exempt] == []


def test_every_method_of_the_client_is_told() -> None:
    """On the page of the Python client."""
    told = set(re.findall(r"\w+", " ".join(re.findall(r"`[^`\n]+`", read("docs/python.md")))))
    assert [name for name in dir(Client) if name[0] != "_" and name not in told] == []


def test_no_page_keeps_a_diary() -> None:
    """No dated entry, no "before", no seed and no past run: commits have the history."""
    every = [*pages("*.md"), *pages("docs/*.md"), *pages("docs/internals/*.md")]
    found = [
        f"{page}: {told}" for page in every for told in DIARY.findall(" ".join(read(page).split()))
    ]
    assert not found, found


def test_every_output_in_the_readme_and_the_tutorial_belongs_to_a_command() -> None:
    """Otherwise no test would compare it with the real output."""
    for page in ("README.md", TUTORIAL):
        assert sum(bool(each.output) for each in examples(page)) == read(page).count("```text") > 0


def test_output_may_differ_only_in_spacing_numbers_and_omissions() -> None:
    """Words, node names, zeros, values and the order of lines must be as shown."""
    example = Example("sh", "", output="n1  up  1.4 s  …\n…\n0 lost\n42\n")
    printed = "n1 up 12 s more\nn2 down\n0 lost\n42\n"
    assert example.matches(printed)
    for right, wrong in (("n1", "n3"), ("up", "down"), ("0 lost", "1 lost"), ("42", "41")):
        assert not example.matches(printed.replace(right, wrong))
    assert not example.matches("\n".join(reversed(printed.splitlines())))


def test_the_readme_leads_to_every_page() -> None:
    """It links to the index of the manual, which has them all."""
    assert "](docs/README.md)" in read("README.md")
    names = [page.removeprefix("docs/") for page in pages("docs/*.md")]
    assert [name for name in names if f"]({name}" not in read("docs/README.md")] == ["README.md"]


def test_the_changelog_begins_with_this_version() -> None:
    """The package, the programs and the changelog name one version."""
    assert tomllib.loads(read("pyproject.toml"))["project"]["version"] == __version__
    assert re.findall(r"(?m)^## (?!Unreleased$)(.+)", read("CHANGELOG.md"))[0] == __version__
    files = ("docs/deployment.md", "deploy/compose.yaml", "deploy/kubernetes/kustomization.yaml")
    for file in (*files, "deploy/Containerfile"):
        assert set(re.findall(r"(?:kvctl:|newTag: )(\d\S+)", read(file))) == {__version__}, file
