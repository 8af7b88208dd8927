"""A shopping cart under one key, and the requests that named writers make of it.

Promises: the key has a random name, and every write of it expires; a read is stale exactly if it lacks
an item whose write had been acknowledged. Never: takes the name of its key from the user.

A writer remembers the items and the context of its last request. It writes those items and one more,
so a write keeps all that it replaces, and siblings merge as the union of their items (Dynamo §4.4).
"""

from __future__ import annotations

import secrets
from typing import NamedTuple

from msgspec import Struct

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvnode.protocol.requests import Story

EVENTUAL, QUORUM, STRONG = MODES = "eventual", "quorum", "strong"
PUT, GET, MERGE = "put", "get", "merge"
GOODS = ("milk", "eggs", "tea", "jam", "rice", "figs", "oil", "nuts")
TTL_S = 3_600
USED_MS_MAX = (TTL_S - 300) * 1000
ITEMS_MAX = 100


class Route(NamedTuple):
    """Who sends a request, through which node, and with which quorums."""

    writer: str
    node: str
    mode: str
    r: int
    w: int


class CartStep(Struct, frozen=True, kw_only=True):
    """One request and its outcome."""

    route: Route
    verb: str
    values: tuple[str, ...] = ()
    """What was written, or the siblings that were read."""
    story: Story | None = None
    error: KvError | None = None
    missing: tuple[str, ...] = ()
    """The acknowledged items that a read did not return."""


class Cart:
    """One key. Its methods block, and must be called one at a time."""

    def __init__(self, db: int, now_ms: int, previous: Cart | None = None) -> None:
        """A cart has the hash tag of the `previous` one, and so the same owners."""
        self.tag: str = previous.tag if previous else secrets.token_hex(6)
        self.number: int = previous.number + 1 if previous else 1
        self.key = f"play:{{{self.tag}}}:{self.number}".encode()
        self.db = db
        self._created_ms = now_ms
        self._items: dict[str, tuple[str, ...]] = {}
        self._contexts: dict[str, str] = {}
        self._acknowledged: list[str] = []
        self._added = 0
        self._succeeded: list[CartStep] = []

    def is_used_up(self, now_ms: int) -> bool:
        """Whether it is full, or so old that an expired item could soon pass for a stale read."""
        return self._added >= ITEMS_MAX or now_ms - self._created_ms > USED_MS_MAX

    def seen_by(self, writer: str) -> tuple[str, ...]:
        """The items that a writer knows of."""
        return self._items.get(writer, ())

    def basis(self, writer: str) -> tuple[CartStep | None, CartStep | None]:
        """The request on which a writer's next write builds, and another's later write, if any."""
        later = None
        for step in reversed(self._succeeded):
            if step.route.writer == writer:
                return step, later
            if later is None and step.verb != GET:
                later = step
        return None, later

    def add(self, client: Client, route: Route) -> list[CartStep]:
        """Write what the writer has seen, and one more item."""
        lap, index = divmod(self._added, len(GOODS))
        self._added += 1
        item = f"{GOODS[index]}{lap + 1}" if lap else GOODS[index]
        step = self._put(client, route, PUT, (*self.seen_by(route.writer), item))
        if step.error is None:
            self._acknowledged.append(item)
        return [step]

    def read(self, client: Client, route: Route) -> list[CartStep]:
        """Read the key. The writer's next write replaces what this returns."""
        r = None if route.mode == STRONG else route.r
        try:
            found = client.database(self.db).fetch(
                self.key, r=r, mode=route.mode, via=route.node, story=True
            )
        except KvError as error:
            return [CartStep(route=route, verb=GET, story=error.story, error=error)]
        values = tuple(sibling.value.decode(errors="replace") for sibling in found.siblings)
        items = tuple(dict.fromkeys(item for value in values for item in value.split(",")))
        self._items[route.writer] = items
        self._contexts[route.writer] = found.context if found.found else ""
        missing = tuple(item for item in self._acknowledged if item not in items)
        step = CartStep(route=route, verb=GET, values=values, story=found.story, missing=missing)
        self._succeeded.append(step)
        return [step]

    def merge(self, client: Client, route: Route) -> list[CartStep]:
        """Read the key, and replace its siblings by their union, if it has any."""
        (read,) = self.read(client, route)
        if len(read.values) < 2:
            return [read]
        return [read, self._put(client, route, MERGE, self.seen_by(route.writer))]

    def _put(self, client: Client, route: Route, verb: str, items: tuple[str, ...]) -> CartStep:
        """Replace only what the writer has seen. In mode `strong` that is a compare-and-set."""
        value, context = ",".join(items), self._contexts.get(route.writer) or None
        is_strong = route.mode == STRONG
        try:
            written = client.database(self.db).put(
                self.key,
                value.encode(),
                mode=route.mode,
                w=None if is_strong else route.w,
                context=None if is_strong else context,
                siblings=not is_strong and context is None,
                if_match=context if is_strong else None,
                if_absent=is_strong and context is None,
                ttl=TTL_S,
                via=route.node,
                story=True,
            )
        except KvError as error:
            return CartStep(route=route, verb=verb, values=(value,), story=error.story, error=error)
        self._items[route.writer] = items
        self._contexts[route.writer] = written.context
        step = CartStep(route=route, verb=verb, values=(value,), story=written.story)
        self._succeeded.append(step)
        return step
