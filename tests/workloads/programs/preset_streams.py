"""Stream brokers whose workers share a consumer group, one at each node. The argument names one."""

import asyncio
import os
import sys

from redis import Redis
from work import JOBS, URL

URLS = os.environ["NODE_URLS"].split()
done = {url: [] for url in URLS}


async def all_acknowledged(stream):
    client = Redis.from_url(URL)
    while sum(map(len, done.values())) < JOBS or client.xinfo_groups(stream)[0]["pending"]:
        await asyncio.sleep(0.1)


async def taskiq():
    from taskiq.api import run_receiver_task
    from taskiq_redis import RedisAsyncResultBackend, RedisStreamBroker

    async def start(url):
        broker = RedisStreamBroker(url).with_result_backend(RedisAsyncResultBackend(url))

        @broker.task("note")
        async def note(number):
            done[url].append(number)
            return number

        await broker.startup()
        workers.append(asyncio.create_task(run_receiver_task(broker)))
        return note

    workers = []
    tasks = [await start(url) for url in URLS]
    sent = [await tasks[number % len(tasks)].kiq(number) for number in range(JOBS)]
    assert [(await each.wait_result()).return_value for each in sent] == list(range(JOBS))
    await all_acknowledged("taskiq")
    for worker in workers:
        worker.cancel()


async def faststream():
    from faststream.redis import RedisBroker, StreamSub

    async def start(url):
        broker = RedisBroker(url)

        @broker.subscriber(stream=StreamSub("jobs", group="workers", consumer=url))
        async def note(number: int):
            done[url].append(number)

        await broker.start()
        return broker

    brokers = [await start(url) for url in URLS]
    for number in range(JOBS):
        await brokers[number % len(brokers)].publish(number, stream="jobs")
    await all_acknowledged("jobs")
    for broker in brokers:
        await broker.stop()


asyncio.run({"taskiq": taskiq, "faststream": faststream}[sys.argv[1]]())
assert sorted(number for own in done.values() for number in own) == list(range(JOBS)), done
