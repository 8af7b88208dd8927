"""The console in a browser, by textual-serve: one process for each browser tab, on loopback only.

Promises: a request with another host name is refused, and so is a socket opened by a page of
another site. The page needs nothing from other servers. Never: listens on another interface.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware
from textual_serve.server import Server

HOST = "127.0.0.1"
PAGES = Path(__file__).parent / "browser"
"""The folder with the page that shows the terminal."""


class LocalServer(Server):
    """A textual-serve server for browsers on this machine."""

    prepare: Callable[[], None] | None = None

    async def handle_websocket(self, request: web.Request) -> web.WebSocketResponse:
        """Start the console of a new tab."""
        if self.prepare is not None:
            self.prepare()
        return await super().handle_websocket(request)

    def initialize_logging(self) -> None:
        """Log warnings only. A line for every request would hide them."""
        logging.basicConfig(level=logging.WARNING)

    async def on_startup(self, app: web.Application) -> None:
        """Print no banner: `kvctl serve` prints the address."""

    def run(self, listening: Callable[[], None]) -> None:
        """`serve`, which calls `listening` once browsers can connect."""
        self.initialize_logging()
        web.run_app(self._make_app(), host=self.host, port=self.port, print=lambda _: listening())

    async def _make_app(self) -> web.Application:
        app: web.Application = await super()._make_app()
        app.middlewares.append(self._own_pages_only)
        return app

    @property
    def own(self) -> set[str]:
        """The host names under which a browser on this machine reaches the server."""
        return {f"{host}:{self.port}" for host in (HOST, "localhost")}

    @property
    def _own_pages_only(self) -> Middleware:
        own = self.own

        @web.middleware
        async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
            origin = request.headers.get("Origin", "")
            if request.host not in own or (origin and origin.removeprefix("http://") not in own):
                raise web.HTTPForbidden(text="only pages of this server may connect")
            return await handler(request)

        return check


def serve_console(
    command: str,
    port: int,
    listening: Callable[[], None] = lambda: None,
    prepare: Callable[[], None] | None = None,
) -> None:
    """Serve until Ctrl-C. `prepare` runs first, and again before each tab. Raises `OSError` if the
    port cannot be used.
    """
    server = LocalServer(
        command, host=HOST, port=port, title="kvctl: console", templates_path=PAGES
    )
    server.prepare = prepare
    if prepare is not None:
        prepare()
    server.run(listening)
