"""Caches with large values. The argument names one."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import website
from work import JOBS, URL


def langchain():
    from langchain_classic.embeddings import CacheBackedEmbeddings
    from langchain_community.chat_message_histories import RedisChatMessageHistory
    from langchain_community.storage import RedisStore
    from langchain_core.embeddings import FakeEmbeddings

    texts = [f"text {number}" for number in range(JOBS)]
    history = RedisChatMessageHistory("ann", url=URL, ttl=600)
    for text in texts:
        history.add_user_message(text)
    assert [message.content for message in history.messages] == texts
    random_vectors = FakeEmbeddings(size=1_536)
    cached = CacheBackedEmbeddings.from_bytes_store(random_vectors, RedisStore(redis_url=URL))
    assert cached.embed_documents(texts) == cached.embed_documents(texts)


def litellm():
    for name in ("MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "AUTOROUTER_PRESETS"):
        os.environ[f"LITELLM_LOCAL_{name}"] = "True"  # or it downloads them
    import litellm

    litellm.cache = litellm.Cache(type="redis", url=URL)
    model = {"model": "openai/local", "api_base": website.start(), "api_key": "none"}
    for text in [f"text {number}" for number in range(JOBS)] * 2:
        litellm.completion(messages=[{"role": "user", "content": text}], **model)
        assert litellm.embedding(input=[text], **model).data[0]["embedding"] == website.VECTOR
    assert len(website.served) == 2 * JOBS


def requests_cache():
    from redis import Redis
    from requests_cache import CachedSession

    site = website.start()
    session = CachedSession(backend="redis", connection=Redis.from_url(URL), expire_after=600)
    for number in [*range(JOBS)] * 2:
        assert session.get(f"{site}/{number}").json() == website.ANSWER
    assert len(website.served) == JOBS
    session.cache.clear()
    assert not session.get(f"{site}/0").from_cache


def cacheops():
    import django
    from django.conf import settings
    from django.core.management import call_command
    from django.db import connection

    settings.configure(
        DEBUG=True,
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHEOPS_REDIS=URL,
        CACHEOPS={"auth.user": {"ops": "all", "timeout": 600}},
    )
    django.setup()
    call_command("migrate", verbosity=0)
    from django.contrib.auth.models import User

    for number in range(JOBS):
        User.objects.create(username=f"user{number}")
        assert len(User.objects.all()) == number + 1
    queries = len(connection.queries)
    assert (len(User.objects.all()), len(connection.queries)) == (JOBS, queries)


def cashews():
    from cashews import cache

    cache.setup(URL, suppress=False)
    computed = []

    @cache(ttl="10m", key="square:{number}", tags=["squares"], lock=True)
    async def square(number):
        computed.append(number)
        return number**2

    async def main():
        for number in [*range(JOBS)] * 2:
            assert await square(number) == number**2
        await cache.delete_tags("squares")
        await square(1)

    asyncio.run(main())
    assert computed == [*range(JOBS), 1]


def ccache():
    root, folder = Path(sys.prefix, "workloads/ccache/usr"), Path(os.environ["DONE"]).parent
    os.environ |= {
        "LD_LIBRARY_PATH": ":".join(map(str, root.glob("lib/*-linux-*"))),
        "CCACHE_DIR": str(folder / "ccache"),
        "CCACHE_REMOTE_STORAGE": URL,
        "CCACHE_REMOTE_ONLY": "1",
    }
    for number in range(JOBS):
        (folder / f"{number}.c").write_text(f'char text[] = "{os.urandom(20_000).hex()}";')
    for number in [*range(JOBS)] * 2:
        subprocess.run([root / "bin/ccache", "cc", "-c", f"{number}.c"], cwd=folder, check=True)
    lines = subprocess.check_output([root / "bin/ccache", "--print-stats"], text=True).splitlines()
    counts = dict(map(str.split, lines))
    assert int(counts["direct_cache_hit"]) + int(counts["preprocessed_cache_hit"]) == JOBS, counts


if __name__ == "__main__":
    globals()[sys.argv[1]]()
