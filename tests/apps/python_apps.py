"""Python libraries as their docs show them. Each function checks its results, and calls `middle` once.

Limits are for a day or longer and locks for minutes, so that no stall of the machine ends one.
"""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import NamedTuple

import pytest
import redis

from tests.conftest import eventually
from tools.live.procs import free_ports

PAGE = "x" * 20_000
"""Larger than a pair may be by default."""
STRATEGIES = {
    "redis": ("fixed-window", "moving-window", "sliding-window-counter"),
    "memcached": ("fixed-window", "sliding-window-counter"),
}


class Site(NamedTuple):
    """Where a program runs."""

    door: str
    host: str
    port: int
    key: str
    """A name that no other run uses."""
    middle: Callable[[], None]
    other_port: int = 0
    """That of another node, which is not killed either."""

    @property
    def other(self) -> Site:
        return self._replace(port=self.other_port)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        return f"{self.door}://{self.address}"

    def redis(self, **options) -> redis.Redis:
        return redis.Redis(self.host, self.port, **options)


def allows_three(site: Site, limiters: dict[str, Callable[[], bool]]) -> None:
    """Each limiter lets two calls pass before the middle, and one more after it."""
    told = {name: [hit(), hit()] for name, hit in limiters.items()}
    site.middle()
    for name, hit in limiters.items():
        assert [*told[name], hit(), hit(), hit()] == [True] * 3 + [False] * 2, name


# ---- locks -------------------------------------------------------------------------------------


def redis_lock(site: Site) -> None:
    client = site.redis()
    with client.lock(site.key, timeout=300) as lock:
        assert lock.extend(300) and client.ttl(site.key) > 300
        site.middle()
        assert not client.lock(site.key).acquire(blocking=False)
        assert lock.reacquire() and lock.owned() and client.ttl(site.key) <= 300
    with client.lock(site.key, blocking=False) as lock:
        client.set(site.key, "somebody else's")
        with pytest.raises(redis.exceptions.LockNotOwnedError):
            lock.release()
        client.delete(site.key)
        assert lock.acquire()


def redlock(site: Site) -> None:
    from pottery import Redlock

    first, second = (
        Redlock(key=site.key, masters={site.redis()}, auto_release_time=300) for _ in "ab"
    )
    with first:
        site.middle()
        assert first.locked() and not second.acquire(blocking=False)
        first.extend()
    assert second.acquire(blocking=False)
    second.release()


def list_lock(site: Site) -> None:
    from redis_lock import Lock

    first, second = (
        Lock(at.redis(socket_timeout=None), site.key, expire=300) for at in (site, site.other)
    )
    assert first.acquire(blocking=False) and not second.acquire(blocking=False)
    with ThreadPoolExecutor() as pool:
        acquired = pool.submit(second.acquire, timeout=60)
        assert eventually(lambda: site.other.redis().info("clients")["blocked_clients"])
        site.middle()
        first.extend(600)
        assert not acquired.done()
        first.release()
        assert acquired.result(30)


# ---- limiters ----------------------------------------------------------------------------------


def limits(site: Site) -> None:
    import limits as library

    storage, rate = library.storage.storage_from_string(site.url), library.parse("3 per 10 days")
    made = {name: library.strategies.STRATEGIES[name](storage) for name in STRATEGIES[site.door]}
    allows_three(site, {name: lambda n=name: made[n].hit(rate, site.key, n) for name in made})
    for name, limiter in made.items():
        assert limiter.get_window_stats(rate, site.key, name).remaining == 0
        limiter.clear(rate, site.key, name)
        assert limiter.hit(rate, site.key, name)


def flask_limiter(site: Site) -> None:
    from flask import Flask
    from flask_limiter import Limiter

    def visits(strategy: str) -> Callable[[], bool]:
        app = Flask(strategy)
        limiter = Limiter(
            lambda: site.key + strategy, app=app, storage_uri=site.url, strategy=strategy
        )
        app.route("/")(limiter.limit("3 per 10 days")(lambda: "page"))
        return lambda: {200: True, 429: False}[app.test_client().get("/").status_code]

    allows_three(site, {name: visits(name) for name in STRATEGIES[site.door]})


def pyrate(site: Site) -> None:
    from pyrate_limiter import Duration, Limiter, Rate, RedisBucket

    with Limiter(RedisBucket.init([Rate(3, Duration.DAY)], site.redis(), site.key)) as limiter:
        allows_three(site, {"bucket": lambda: limiter.try_acquire("item", blocking=False)})


def throttled(site: Site) -> None:
    from throttled import Throttled, rate_limiter, store

    quota, shared = (
        rate_limiter.per_duration(timedelta(days=10_000), 3, 3),
        store.RedisStore(site.url),
    )
    names = ("fixed_window", "sliding_window", "token_bucket", "leaking_bucket", "gcra")
    made = {name: Throttled(using=name, quota=quota, store=shared) for name in names}
    allows_three(site, {name: lambda n=name: not made[n].limit(site.key).limited for name in made})


# ---- caches ------------------------------------------------------------------------------------


def django_caches(site: Site, backends: dict[str, str]) -> list:
    """Caches by their backends and locations, through all methods that Django documents."""
    from django.conf import settings
    from django.core.cache import CacheHandler

    if not settings.configured:
        settings.configure()
    entries = {
        name: {"BACKEND": name, "LOCATION": at, "KEY_PREFIX": name} for name, at in backends.items()
    }
    caches = CacheHandler(entries).all()
    caches[0].clear()
    for cache in caches:
        cache.set("page", PAGE)
        assert not cache.set_many({"a": 1, "b": {"cart": [2]}, "c": 3})
        assert (cache.add("a", 0), cache.add("n", 1), cache.incr("n", 5)) == (False, True, 6)
    site.middle()
    for cache in caches:
        assert (cache.get("page"), cache.decr("n"), cache.touch("n", 600)) == (PAGE, 5, True)
        assert cache.get_many(["a", "b", "none"]) == {"a": 1, "b": {"cart": [2]}}
        assert (cache.get_or_set("new", "made"), cache.delete("new")) == ("made", True)
        cache.delete_many(["a", "b"])
        assert (cache.has_key("a"), cache.has_key("c")) == (False, True)
    caches[0].clear()
    assert caches[0].get("c") is None
    return caches


def django_cache(site: Site) -> None:
    own = "django.core.cache.backends"
    if site.door == "memcached":
        names = ("PyMemcacheCache", "PyLibMCCache")
        django_caches(site, {f"{own}.memcached.{name}": site.address for name in names})
        return
    site.redis().set(site.key, "of database 0")
    django_caches(site, {f"{own}.redis.RedisCache": f"{site.url}/1"})
    assert site.redis().get(site.key) == b"of database 0"


def django_redis(site: Site) -> None:
    (cache,) = django_caches(site, {"django_redis.cache.RedisCache": f"{site.url}/1"})
    cache.set_many({"foo_1": 1, "foo_2": 2, "bar": 3}, 600)
    assert 0 < cache.ttl("bar") <= 600 and cache.persist("bar") and cache.ttl("bar") is None
    assert (cache.delete_pattern("foo_*"), cache.keys("*")) == (2, ["bar"])
    with cache.lock("somekey"):
        assert cache.sadd("tags", "a", "b") == 2
    assert cache.smembers("tags") == {"a", "b"} and cache.keys("somekey") == []


def flask_caching(site: Site) -> None:
    from flask import Flask
    from flask_caching import Cache

    app, calls = Flask(site.key), []
    places = {"CACHE_REDIS_URL": site.url, "CACHE_MEMCACHED_SERVERS": [site.address]}
    cache = Cache(
        app,
        config={"CACHE_TYPE": f"{site.door.title()}Cache", "CACHE_KEY_PREFIX": site.key} | places,
    )

    @cache.memoize(600)
    def page(number: int) -> str:
        calls.append(number)
        return PAGE

    with app.app_context():
        assert page(1) == page(1) == PAGE and cache.set_many({"a": 1, "b": 2})
        site.middle()
        assert (page(1), calls, list(cache.get_many("a", "b"))) == (PAGE, [1], [1, 2])
        cache.delete_memoized(page)
        assert (page(1), calls) == (PAGE, [1, 1])
        assert cache.clear() and cache.get("a") is None


def dogpile(site: Site) -> None:
    from dogpile.cache import make_region

    options = {"url": site.url, "distributed_lock": True, "thread_local_lock": False}
    region = make_region().configure("dogpile.cache.redis", arguments=options)
    made = region.get_or_create(site.key, time.time_ns)
    site.middle()
    assert region.get_or_create(site.key, time.time_ns) == made
    region.delete(site.key)
    assert region.get_or_create_multi([site.key, "other"], lambda *keys: keys)[0] == site.key


# ---- sessions and clients ----------------------------------------------------------------------


def flask_session(site: Site) -> None:
    import flask
    import pymemcache
    from flask_session import Session

    client = site.redis() if site.door == "redis" else pymemcache.Client(site.address)
    app = flask.Flask(site.key)
    app.config.update({"SESSION_TYPE": site.door, f"SESSION_{site.door.upper()}": client})
    Session(app)

    @app.route("/")
    def page() -> str:
        flask.session["visits"] = flask.session.get("visits", 0) + 1
        return str(flask.session["visits"])

    browser = app.test_client()
    assert [browser.get("/").text for _ in "12"] == ["1", "2"]
    site.middle()
    assert [browser.get("/").text for _ in "34"] == ["3", "4"]


def containers(site: Site) -> None:
    from walrus import Database

    db = Database(site.host, site.port)
    recent, tags, board = db.List(f"{site.key}l"), db.Set(f"{site.key}s"), db.ZSet(f"{site.key}z")
    recent.extend(["a", "b", "c"])
    tags.add("red", "green")
    board.add({"ann": 3, "bob": 1.5})
    limit = db.rate_limit(site.key, limit=3, per=86_400)
    allows_three(site, {"list": lambda: not limit.limit("ann")})
    assert (recent.popleft(), list(recent), tags.members()) == (
        b"a",
        [b"b", b"c"],
        {b"red", b"green"},
    )
    assert (board.incr("bob", 2), board.rank("ann")) == (3.5, 0)


def memcached_client(site: Site, client) -> None:
    key = site.key
    assert client.set(key, PAGE) and not client.set_multi({"a": 1, "b": [2]}, key_prefix=key)
    site.middle()
    assert client.get_multi(["a", "b", "none"], key_prefix=key) == {"a": 1, "b": [2]}
    assert (client.get(key), client.incr(f"{key}a", 4), bool(client.add(key, 0))) == (
        PAGE,
        5,
        False,
    )
    assert client.delete(key) and client.get(key) is None


def binary_client(site: Site) -> None:
    import pylibmc

    client = pylibmc.Client([site.address], binary=True, behaviors={"cas": True})
    memcached_client(site, client)
    _, token = client.gets(f"{site.key}b")
    assert [client.cas(f"{site.key}b", n, token) for n in (1, 2)] == [True, False]


def text_client(site: Site) -> None:
    import memcache

    memcached_client(site, memcache.Client([site.address], socket_timeout=60))


# ---- queues and pub/sub: the consumer is at another node ----------------------------------------


def celery_broker(site: Site) -> None:
    """The worker is a thread. Its mailbox and the results use pub/sub."""
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    def application(url: str) -> Celery:
        app = Celery(site.key, broker=url, backend=url, set_as_current=False)
        app.conf.task_default_queue = app.conf.control_exchange = site.key
        app.conf.worker_prefetch_multiplier = 0

        @app.task(name="total", shared=False)
        def total(numbers: list[int]) -> int:
            return sum(numbers)

        return app

    producer, worker = application(f"{site.url}/9"), application(f"{site.other.url}/9")
    total = producer.tasks["total"]
    with start_worker(worker, perform_ping_check=False, shutdown_timeout=60):
        assert total.delay([1, 2]).get(60) == 3
        delayed = total.apply_async(([3, 4],), countdown=1)
        site.middle()
        assert delayed.get(60) == 7
        assert chord([total.s([n, n]) for n in range(4)], app=producer)(total.s()).get(60) == 12
        assert producer.control.ping(timeout=60, limit=1)


def huey(site: Site) -> None:
    from huey import RedisHuey

    producer, consumer = (RedisHuey(site.key, url=at.url) for at in (site, site.other))
    double, _ = (each.task(name="double")(lambda n: 2 * n) for each in (producer, consumer))

    def work() -> None:
        for _ in range(60):
            if task := consumer.dequeue():  # waits in BRPOP for a second
                consumer.execute(task)
                return

    with ThreadPoolExecutor() as pool:
        pool.submit(work)
        assert double(1).get(blocking=True, timeout=60) == 2
        worker = pool.submit(work)
        site.middle()
        result = double(2)
        worker.result()
        assert result.get() == 4


def channels(site: Site) -> None:
    from channels_redis.pubsub import RedisPubSubChannelLayer

    def subscribed() -> bool:
        return bool(site.redis().pubsub_channels(f"{site.key}*room"))

    async def run() -> None:
        sender, receiver = (
            RedisPubSubChannelLayer([at.url], site.key) for at in (site, site.other)
        )
        channel = await receiver.new_channel()
        await receiver.group_add("room", channel)
        for text in ("before", "after"):
            assert await asyncio.to_thread(eventually, subscribed)
            await sender.group_send("room", {"type": "chat", "text": text})
            assert (await asyncio.wait_for(receiver.receive(channel), 60))["text"] == text
            if text == "before":
                await asyncio.to_thread(site.middle)
        await sender.flush()
        await receiver.flush()

    asyncio.run(run())


# ---- results and metrics -----------------------------------------------------------------------


def celery_results(site: Site) -> None:
    """The broker is in memory, and the worker a thread."""
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    app = Celery(site.key, broker="memory://", backend=f"cache+{site.url}/")
    app.conf.broker_transport_options = {"polling_interval": 0.01}
    app.conf.worker_prefetch_multiplier = 0  # at its limit, the worker would pause for 2 s

    @app.task(name="total", shared=False)
    def total(numbers: list[int]) -> int:
        return sum(numbers)

    with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
        first = total.delay([1, 2])
        assert first.get(60, interval=0.01) == 3
        site.middle()
        assert app.AsyncResult(first.id).result == 3
        assert chord(total.s([n, n]) for n in range(4))(total.s()).get(60, interval=0.01) == 12
        first.forget()
        assert app.AsyncResult(first.id).state == "PENDING"


def exporter(site: Site) -> None:
    if (program := shutil.which("prometheus-redis-exporter")) is None:
        pytest.skip("prometheus-redis-exporter is not installed")
    address = f"{site.host}:{free_ports(1)[0]}"
    client = redis.Redis(site.host, site.port, db=7)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def scrape() -> dict[str, str]:
        try:
            with opener.open(f"http://{address}/metrics", timeout=60) as page:
                return dict(line.rsplit(" ", 1) for line in page.read().decode().splitlines())
        except OSError:
            return {}

    def check(*wanted: int) -> None:
        """The keys are counted now and then, so their figures may lag."""
        names = ["up", "keyspace_hits_total", "keyspace_misses_total"]
        names += ['db_keys{db="db7"}', 'db_keys_expiring{db="db7"}']
        figures = {f"redis_{name}": str(n) for name, n in zip(names, wanted, strict=True)}
        assert eventually(lambda: figures.items() <= scrape().items()), (figures, scrape())

    words = [program, "-redis.addr", site.url, "-web.listen-address", address]
    with subprocess.Popen(words) as process:
        try:
            assert client.flushdb() and client.config_resetstat()
            assert client.set("a", 1) and client.set("b", 2, ex=86_400) and client.hset("h", "f", 3)
            assert client.mget("a", "b", "none") == [b"1", b"2", None]
            check(1, 2, 1, 3, 1)
            site.middle()
            assert (client.delete("b"), client.get("b"), client.hget("h", "f")) == (1, None, b"3")
            check(1, 3, 2, 2, 0)
        finally:
            process.kill()
