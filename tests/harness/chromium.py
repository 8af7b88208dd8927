"""A headless Chromium, and a tab of it that is driven by the Chrome DevTools Protocol."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import aiohttp

from tests.conftest import eventually

CHROMIUM = (
    shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
)
WAIT_S = 60


@contextmanager
def chromium(home: Path) -> Iterator[str]:
    """Run a browser, and yield the address of its DevTools."""
    flags = [
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-dev-shm-usage",
        "--no-first-run",
    ]
    flags += [
        "--remote-debugging-port=0",
        f"--user-data-dir={home}",
        "--window-size=1280,800",
        "about:blank",
    ]
    with (home / "log").open("wb") as log:
        browser = subprocess.Popen([str(CHROMIUM), *flags], stdout=log, stderr=log)
    try:
        found: list[str] = []

        def listens() -> bool:
            found[:] = re.findall(
                r"listening on ws://([^/\s]+)/", (home / "log").read_text(errors="replace")
            )
            return bool(found)

        assert eventually(listens, WAIT_S), (home / "log").read_text(errors="replace")
        yield found[0]
    finally:
        browser.terminate()
        try:
            browser.wait(10)
        except subprocess.TimeoutExpired:
            browser.kill()
            browser.wait()


class Tab:
    """A tab, and what it has requested and thrown."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._number = 0
        self.requested: list[str] = []
        self.errors: list[object] = []

    async def call(self, method: str, **params: object) -> Any:
        self._number += 1
        await self._socket.send_json({"id": self._number, "method": method, "params": params})
        while True:
            message = json.loads((await self._socket.receive(timeout=WAIT_S)).data)
            if message.get("id") == self._number:
                assert "error" not in message, message
                return message["result"]
            if message.get("method") == "Network.requestWillBeSent":
                self.requested.append(message["params"]["request"]["url"])
            elif message.get("method") in ("Runtime.exceptionThrown", "Log.entryAdded"):
                self.errors.append(message["params"])

    async def value(self, script: str) -> Any:
        """Run a script as if the user had asked for it."""
        reply = await self.call(
            "Runtime.evaluate", expression=script, returnByValue=True, userGesture=True
        )
        assert "exceptionDetails" not in reply, reply
        return reply["result"].get("value")

    async def text(self, selector: str) -> str:
        return await self.value(f"document.querySelector({selector!r})?.textContent ?? ''")

    async def until(self, selector: str, pattern: str) -> None:
        deadline = time.monotonic() + WAIT_S
        while not re.search(pattern, text := await self.text(selector)):
            assert time.monotonic() < deadline, (pattern, text, self.errors)
            await asyncio.sleep(0.05)

    async def click(self, selector: str) -> None:
        await self.value(f"document.querySelector({selector!r}).click()")

    async def press(self, *keys: str) -> None:
        for key in keys:
            for kind in ("keyDown", "keyUp"):
                await self.call("Input.dispatchKeyEvent", type=kind, key=key)


@asynccontextmanager
async def first_tab(devtools: str) -> AsyncIterator[Tab]:
    async with aiohttp.ClientSession() as web:
        async with web.get(f"http://{devtools}/json") as listing:
            target = next(t for t in await listing.json() if t["type"] == "page")
        async with web.ws_connect(target["webSocketDebuggerUrl"], max_msg_size=0) as socket:
            tab = Tab(socket)
            for domain in ("Network", "Runtime", "Log"):
                await tab.call(f"{domain}.enable")
            yield tab
