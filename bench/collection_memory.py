"""`python -m bench collection-memory`: a node's memory while one list grows far beyond its caches."""

from __future__ import annotations

import os

import redis

from bench.page import publish, table
from kvctl.testing import cluster

MB, JOB_BYTES, BATCH = 2**20, 1_000, 250
CACHE_MB = 4
LENGTHS = 25_000, 50_000, 100_000, 200_000
METHOD = f"""\
Resident memory of the asked node, one of three, while a list of 1 KB jobs grows. Each new part is also read.
`memtable_bytes` and `cache_bytes` are {CACHE_MB} MB, so that both are full from the first row on."""


def main() -> None:
    """Fill the list, and note the memory at each length."""
    settings = {"memtable_bytes": CACHE_MB * MB, "cache_bytes": CACHE_MB * MB}
    rows, length = [], 0
    with cluster(settings=settings) as running, redis.Redis.from_url(running.redis_url) as client:
        for goal in LENGTHS:
            while length < goal:
                jobs = [os.urandom(JOB_BYTES) for _ in range(BATCH)]
                client.rpush("jobs", *jobs)
                assert client.lrange("jobs", length, -1) == jobs
                length += BATCH
            memory = client.info("memory")["used_memory_rss"]
            rows.append([f"{length:,}", f"{length * JOB_BYTES / MB:.0f}", f"{memory / MB:.0f}"])
    publish("collection-memory", METHOD, table(("jobs", "data, MB", "memory, MB"), rows))


if __name__ == "__main__":
    main()
