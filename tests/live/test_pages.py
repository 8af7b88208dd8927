"""Demos and labs as web pages: saved from real nodes, and opened from the disk in Chromium.

`make test-pages` saves all.
"""

from __future__ import annotations

import asyncio
import re
import struct
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from xml.etree import ElementTree

import pytest
from kvctl_demo import STORIES

from kvctl.labs import COURSE
from tests.conftest import Kvctl, eventually
from tests.harness.chromium import CHROMIUM, WAIT_S, Tab, chromium, first_tab

SAVE_S = 840
PAGE_BYTES_MAX = 2_000_000
MARKUP = "</script><img src=x onerror=alert(1)>&amp;"
LAB = f"""
about = "{MARKUP}"
nodes = 3

[[step]]
title = "{MARKUP}"
setup = ["kvctl put k '{MARKUP}' -w all"]
screen = "key k"
say = 'cue: {{{{"scene": "", "caption": "", "action": "app.quit"}}}}'

[[step]]
title = "Delete"
ask = "What is left of {MARKUP}?"
do = ["kvctl delete k", "kvctl get k"]
choice = [
  {{ text = "The value", when = "{{exit}} == 0" }},
  {{ text = "Nothing", when = "{{exit}} == 5", then = "It is deleted." }},
]
"""

pytestmark = [
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium here"),
    pytest.mark.timeout(SAVE_S + 60),
]


@pytest.fixture(scope="module")
def devtools(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with chromium(tmp_path_factory.mktemp("chromium")) as address:
        yield address


def save(kvctl: Kvctl, page: Path, *words: str) -> str:
    """Run a command in the page's folder, with no terminal and no colours. Returns its output."""
    ran = subprocess.run(
        [sys.executable, "-P", "-m", "kvctl", *words, "--html", page.name],
        env=kvctl.env | {"NO_COLOR": "1"},
        cwd=page.parent,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=SAVE_S,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert page.stat().st_size < PAGE_BYTES_MAX
    return ran.stdout


@asynccontextmanager
async def opened(devtools: str, page: Path, step: int = 1) -> AsyncIterator[Tab]:
    """A tab with a page, which must load nothing else and throw no error."""
    async with first_tab(devtools) as tab:
        await tab.call("Page.navigate", url="about:blank")
        await tab.until("#address", "^$")
        await tab.call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(page.parent))
        await tab.call("Page.navigate", url=f"{page.as_uri()}#{step}")
        await tab.until("#address", f"^{step} / ")
        yield tab
        loaded = {url.partition("#")[0] for url in tab.requested if not url.startswith("data:")}
        assert loaded <= {page.as_uri(), "about:blank"} and not tab.errors


async def address(tab: Tab) -> str:
    """The browser's address, once it has followed the page."""
    async with asyncio.timeout(WAIT_S):
        while not await tab.value("location.href == document.querySelector('#address').href"):
            await asyncio.sleep(0.05)
    return await tab.value("location.hash")


async def walk(tab: Tab) -> list[tuple[str, str]]:
    """The claim and the screen of every step, which are reached by the slider."""
    steps = []
    for number in range(1, int(await tab.value("slider.max")) + 1):
        await tab.value(f"slider.value = {number}; slider.dispatchEvent(new Event('input'))")
        assert (await tab.text("#address")).startswith(f"{number} / ")
        steps.append((await tab.text("#claim"), await tab.text("#screen")))
    assert await address(tab) == f"#{len(steps)}"
    return steps


def assert_shows_all_claims(steps: list[tuple[str, str]], output: str) -> None:
    checked = [claim.removeprefix("✓ checked: ") for claim, _ in steps if claim]
    assert checked == re.findall(r"(?m)^  checked  (.*)", output)


def test_a_demo_can_be_stepped_through(kvctl: Kvctl, devtools: str, tmp_path: Path) -> None:
    """Keys go forward and back, an address leads to its step, and that is saved as a picture."""
    page = tmp_path / "conflict.html"
    output = save(kvctl, page, "demo", "conflict")

    async def look() -> None:
        async with opened(devtools, page) as tab:
            steps = await walk(tab)
            assert_shows_all_claims(steps, output)
            await tab.press(
                *["Home", "End"] * 125
            )  # more changes of the address than Chromium takes
            await tab.press("Home", "ArrowRight", "ArrowRight", "ArrowLeft")
            assert await address(tab) == "#2"
            assert await tab.text("#screen") == steps[1][1] != steps[2][1]
            await tab.press(" ")
            await tab.until("#address", "^(?!2 / )")
            await tab.press(" ")
            assert await tab.text("#play") == "Play"
        siblings = next(n for n, (claim, _) in enumerate(steps, 1) if "as siblings" in claim)
        async with opened(devtools, page, siblings) as tab:
            assert "milk,eggs" in await tab.text("#screen")
            assert "milk,bread" in await tab.text("#screen")
            pictures = [tmp_path / f"conflict-{siblings}.{kind}" for kind in ("png", "svg")]
            for picture in pictures:
                await tab.click(f"#{picture.suffix[1:]}")
                assert eventually(picture.exists, WAIT_S), list(tmp_path.iterdir())
        png, svg = pictures[0].read_bytes(), ElementTree.parse(pictures[1]).getroot()
        size = tuple(2 * int(svg.attrib[side]) for side in ("width", "height"))
        assert png[1:4] == b"PNG" and struct.unpack(">II", png[16:24]) == size
        assert all(text in "".join(svg.itertext()) for text in ("as siblings", "milk,bread"))
        assert "#5fafff" in pictures[1].read_text()  # in colour

    asyncio.run(look())


def test_a_question_waits_for_its_answer(kvctl: Kvctl, devtools: str, tmp_path: Path) -> None:
    """The lab comes from someone else: its texts stay text, and its folder is not imported from."""
    (tmp_path / "mine.toml").write_text(LAB)
    (tmp_path / "msgspec.py").write_text(f"open({str(tmp_path / 'imported')!r}, 'w')")
    page = tmp_path / "mine.html"
    save(kvctl, page, "learn", "mine.toml")
    assert not (tmp_path / "imported").exists()

    async def look() -> None:
        async with opened(devtools, page, 2) as tab:
            for selector in ("h1", "#scene", "#screen"):
                assert MARKUP in await tab.text(selector)
            assert "app.quit" in await tab.text("#caption")
            await tab.press("ArrowRight", "ArrowRight", " ")
            assert await address(tab) == "#3"
            assert (await tab.text("#claim"), await tab.text("#play")) == ("", "Play")
            await tab.press("a")
            await tab.until("#claim", r"b\) Nothing")
            assert "a) The value" in await tab.text("#verdict")
            assert "exit 5" in await tab.text("#screen")
            outcome = await address(tab)
            await tab.value("location.hash = '#3'")
            await tab.until("#address", "^3 / ")
            await tab.click("#choices button:nth-child(2)")
            await tab.value(f"location.hash = {outcome!r}")
            await tab.until("#claim", r"b\) Nothing")
            assert await tab.value("verdict.className") == "right"
            assert await tab.value("document.images.length") == 0

    asyncio.run(look())


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        *(f"demo {name}" for name in (*STORIES, "film", "tour", "tradeoffs")),
        *(f"learn {name}" for name in COURSE),
        "scenario run split-writeable",
    ],
)
def test_everything_can_be_saved(line: str, kvctl: Kvctl, devtools: str, tmp_path: Path) -> None:
    """Each page has under 2 MB, and each of its steps has a frame."""
    page = tmp_path / "page.html"
    output = save(kvctl, page, *line.split())

    async def look() -> list[tuple[str, str]]:
        async with opened(devtools, page) as tab:
            return await walk(tab)

    steps = asyncio.run(look())
    assert len(steps) > 3 and all(re.search("nodes|stale reads", screen) for _, screen in steps)
    if line.startswith("demo") and line != "demo tradeoffs":
        assert_shows_all_claims(steps, output)
