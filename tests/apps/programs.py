"""The programs that are run, and the table that docs/internals/suites.md has of them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).parent
PINNED = {
    "py": dict(line.split("==") for line in (HERE / "requirements.txt").read_text().split()),
    "js": json.loads((HERE / "package.json").read_text())["dependencies"],
}
LANGUAGES = {"py": "Python", "js": "Node.js", "php": "PHP", "rb": "Ruby"}
WRITTEN_IN = {"redis_exporter": "Go"}
"""Programs that a function of another language starts."""


class Program(NamedTuple):
    """A use of some libraries."""

    kind: str
    language: str
    name: str
    """Of its function, in the file of its language."""
    door: str
    packages: str
    uses: str

    @property
    def row(self) -> str:
        """Its row in the docs."""
        pinned = PINNED.get(self.language, {})
        names = [
            f"{name} {pinned[name]}" if name in pinned else name for name in self.packages.split()
        ]
        language = WRITTEN_IN.get(self.packages, LANGUAGES[self.language])
        return f"| {self.kind} | {', '.join(names)} | {language} | {self.uses} |"


TABLE = """
lock     py  redis_lock       redis     redis                 `Lock`: acquire, extend, reacquire, release
lock     py  redlock          redis     pottery               `Redlock`
lock     py  list_lock        redis     python-redis-lock     `Lock`, with a waiter at another node
lock     js  redlock          redis     redlock               lock, extend, unlock
lock     js  semaphore        redis     redis-semaphore       `Mutex`, `Semaphore`
limiter  py  limits           redis     limits                fixed, moving and sliding window
limiter  py  limits           memcached limits                fixed and sliding window, on memcached
limiter  py  flask_limiter    redis     flask-limiter         all three strategies
limiter  py  flask_limiter    memcached flask-limiter         fixed and sliding window, on memcached
limiter  py  pyrate           redis     pyrate-limiter        `RedisBucket`
limiter  py  throttled        redis     throttled-py          all five algorithms
limiter  js  flexible         redis     rate-limiter-flexible with ioredis and node-redis
limiter  js  expressLimit     redis     express-rate-limit+rate-limit-redis as middleware of Express
limiter  js  asyncLimiter     redis     async-ratelimiter     a window in a sorted set
limiter  js  upstash          redis     @upstash/ratelimit    the scripts of all three algorithms, sent by ioredis
cache    py  django_cache     redis     django                `RedisCache` with `/1`
cache    py  django_cache     memcached django                `PyMemcacheCache`, `PyLibMCCache`
cache    py  django_redis     redis     django-redis          `/1`, `lock`, `delete_pattern` of 10,000 keys
cache    py  flask_caching    redis     flask-caching+cachelib `RedisCache`, `memoize`
cache    py  flask_caching    memcached flask-caching+cachelib `MemcachedCache`, `memoize`
cache    py  dogpile          redis     dogpile.cache         with `distributed_lock`
cache    js  keyv             redis     keyv+@keyv/redis      with `setMany`, `deleteMany` and `clear`
cache    js  keyvMemcache     memcached keyv+@keyv/memcache   memcached's binary protocol
session  py  flask_session    redis     flask-session         on Redis
session  py  flask_session    memcached flask-session         on memcached
session  js  expressSession   redis     express-session+connect-redis on Redis
session  php session          redis     phpredis              with `redis.session.locking_enabled`
session  php session          memcached php-memcached         binary protocol, with locks
client   py  containers       redis     walrus                lists, sets, sorted sets, `rate_limit`
client   py  binary_client    memcached pylibmc               `binary=True`, with `cas`
client   py  text_client      memcached python-memcached      with `set_multi` and `incr`
client   js  nodeRedis        redis     redis                 `multi`, `eval`, sorted sets
client   js  memjs            memcached memjs                 memcached's binary protocol
client   php client           redis     phpredis              `multi`, `eval`, sorted sets
client   rb  client           redis     redis-rb              `multi`, `eval`, sorted sets
client   rb  client           memcached Dalli                 binary protocol, with `get_multi` and `cas`
client   php allKeys          memcached php-memcached         `getAllKeys`
queue    py  celery_broker    redis     celery                broker and results: countdown, chord, `ping`
queue    py  huey             redis     huey                  `RedisHuey`, with results
pub/sub  py  channels         redis     channels-redis        `RedisPubSubChannelLayer`, with a group
pub/sub  js  socketIo         redis     socket.io+@socket.io/redis-adapter `emit` and `fetchSockets`, two servers
results  py  celery_results   memcached celery                the result backend on memcached, with a chord
metrics  py  exporter         redis     redis_exporter        hits, misses and the keys of a database
"""
PROGRAMS = [
    Program(*(word.replace("+", " ") for word in line.split(maxsplit=5)))
    for line in TABLE.strip().splitlines()
]
HEAD = "| kind | libraries | language | what is used |\n|---|---|---|---|\n"


def table() -> str:
    """The table of the docs."""
    return HEAD + "".join(f"{program.row}\n" for program in PROGRAMS)
