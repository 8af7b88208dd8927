"""A Flask session and a Django cache, before and after a node dies: `make web-apps WEB=/path/to/folder`.

The folder is made by `pip install --target FOLDER django flask flask-session`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from importlib import import_module

import redis

from tests.suites.servers import HOST, arguments, conclude, three_nodes

GOAL = 58
"""All but `set_many` by way of Redis, before and after: it is a transaction on several keys."""

Step = tuple[str, Callable[[], object], object]
"""A name, what an application does, and what it expects."""


def flask_visits(kind: str, client: object) -> Callable[[], object]:
    """A browser's next visit to a page that counts its visits in the session."""
    flask = import_module("flask")
    app = flask.Flask(kind)
    app.config.update({"SESSION_TYPE": kind, f"SESSION_{kind.upper()}": client})
    import_module("flask_session").Session(app)

    def page() -> str:
        flask.session["visits"] = flask.session.get("visits", 0) + 1
        return str(flask.session["visits"])

    app.add_url_rule("/", view_func=page)
    browser = app.test_client()
    return lambda: browser.get("/").text


def django_steps(kind: str) -> Iterator[Step]:
    """The methods of a Django cache."""
    cache = import_module("django.core.cache").caches[kind]
    yield "set", lambda: cache.set("a", {"cart": [1]}), None
    yield "get", lambda: cache.get("a"), {"cart": [1]}
    yield "add", lambda: (cache.add("a", 0), cache.add("n", 1)), (False, True)
    yield "incr", lambda: cache.incr("n", 5), 6
    yield "decr", lambda: cache.decr("n"), 5
    yield "touch", lambda: cache.touch("n", None), True
    yield "get_or_set", lambda: cache.get_or_set("b", "new"), "new"
    yield "get_many", lambda: cache.get_many(["b", "n", "none"]), {"b": "new", "n": 5}
    yield "set_many", lambda: cache.set_many({"x": 1, "y": 2}), []
    yield "no time to live", lambda: cache.set("b", 1, 0) or cache.get("b"), None
    yield "delete", lambda: cache.delete("a"), True
    yield "delete_many", lambda: cache.delete_many(["n", "x", "y"]), None
    yield "has_key", lambda: cache.has_key("n"), False


def outcome(act: Callable[[], object], expected: object) -> str:
    """What went wrong, or nothing."""
    try:
        found = act()
    except redis.RedisError as error:
        return repr(error)
    return "" if found == expected else f"{found!r} instead of {expected!r}"


def main() -> None:
    """The applications talk to n1, and n2 dies."""
    sys.path.append(str(arguments("a folder with django, flask and flask-session").path))
    outcomes: dict[str, str] = {}
    with three_nodes() as nodes:
        url = f"redis://{HOST}:{nodes.ports('redis')[0]}"
        address = f"{HOST}:{nodes.ports('memcached')[0]}"
        backends = "django.core.cache.backends"
        caches = {
            "redis": {"BACKEND": f"{backends}.redis.RedisCache", "LOCATION": url},
            "memcached": {"BACKEND": f"{backends}.memcached.PyMemcacheCache", "LOCATION": address},
        }
        import_module("django.conf").settings.configure(CACHES=caches)
        visits = {
            "redis": flask_visits("redis", redis.Redis.from_url(url)),
            "memcached": flask_visits("memcached", import_module("pymemcache").Client(address)),
        }
        for dead, numbers in enumerate(("12", "34")):
            if dead:
                nodes.do("fault kill n2 --yes")
            for kind, visit in visits.items():
                steps: list[Step] = [(f"visit {number}", visit, number) for number in numbers]
                for name, act, expected in (*steps, *django_steps(kind)):
                    outcomes[f"{kind}, {3 - dead} nodes, {name}"] = outcome(act, expected)
    conclude(outcomes, GOAL)


if __name__ == "__main__":
    main()
