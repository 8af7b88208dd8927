"""Queues, schedulers and locks, each with its workers in this process. The argument names one."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

from redis import Redis
from work import JOBS, URL

done = []


def note(number):
    done.append(number)
    return number


async def all_done(count=JOBS):
    while len(done) < count:
        await asyncio.sleep(0.05)


async def taskiq():
    from taskiq.api import run_receiver_task
    from taskiq_redis import ListQueueBroker, RedisAsyncResultBackend

    broker = ListQueueBroker(URL).with_result_backend(RedisAsyncResultBackend(URL))
    task = broker.register_task(lambda number: note(number), "note")
    await broker.startup()
    sent = [await task.kiq(number) for number in range(JOBS)]
    worker = asyncio.create_task(run_receiver_task(broker))
    assert [(await each.wait_result()).return_value for each in sent] == list(range(JOBS))
    worker.cancel()


async def faststream():
    from faststream.redis import RedisBroker, StreamSub

    broker = RedisBroker(URL)

    @broker.subscriber(channel="channel")
    @broker.subscriber(list="list")
    @broker.subscriber(stream=StreamSub("stream", last_id="0"))
    async def handle(number: int):
        note(number)

    await broker.start()
    for number in range(JOBS):
        way = ("list", "stream", "channel")[3 * number // JOBS]
        await broker.publish(number, **{way: way})
    await all_done()
    await broker.stop()


async def saq():
    from saq import Queue, Worker

    async def job(context, *, number):
        return note(number)

    queue = Queue.from_url(URL)
    for number in range(1, JOBS):
        await queue.enqueue("job", number=number)
    worker = Worker(queue, [("job", job)])
    running = asyncio.create_task(worker.start())
    assert await queue.apply("job", number=0) == 0
    await all_done()
    await worker.stop()
    await running


async def apscheduler():
    from apscheduler.schedulers.background import BackgroundScheduler

    scheduler = BackgroundScheduler(job_defaults={"misfire_grace_time": None})
    scheduler.add_jobstore("redis", connection_pool=Redis.from_url(URL).connection_pool)
    scheduler.start(paused=True)
    for number in range(JOBS):
        scheduler.add_job(note, args=[number])
    scheduler.resume()
    await all_done()
    assert not scheduler.get_jobs()
    scheduler.shutdown()


async def redbeat():
    from celery import Celery
    from celery.beat import EmbeddedService
    from celery.contrib.testing.worker import start_worker
    from celery.schedules import schedule
    from redbeat import RedBeatSchedulerEntry

    app = Celery(broker=URL)
    app.conf.update(beat_scheduler="redbeat.RedBeatScheduler", redbeat_redis_url=URL)
    app.task(note, name="note")
    for number in range(JOBS):
        entry = RedBeatSchedulerEntry(f"job{number}", "note", schedule(3_600), [number], app=app)
        entry.save().reschedule(datetime.now(UTC) - timedelta(hours=2))
    beat = EmbeddedService(app, thread=True, scheduler_cls=app.conf.beat_scheduler)
    with start_worker(app, perform_ping_check=False):
        beat.start()
        await all_done()
        beat.stop()


async def portalocker():
    from portalocker import RedisLock

    def count(_):
        with (
            Redis.from_url(URL, decode_responses=True) as client,
            RedisLock("count", client, timeout=600),
        ):
            number = int(client.get("count") or 0)
            client.set("count", note(number) + 1)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(count, range(JOBS)))


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
    assert sorted(done) == list(range(JOBS)), done
