"""Queues with the manual's hash tags, each with its worker in this process. The argument names one."""

import asyncio
import os
import sys

from work import JOBS, URL, note


def celery():
    from celery import Celery

    app = Celery(broker=URL)
    app.conf.broker_transport_options = {"global_keyprefix": "{jobs}"}
    task = app.task(note, name="note")
    for number in range(JOBS):
        task.delay(number)
    app.worker_main(["worker", "--pool", "solo"])


def dramatiq():
    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=URL, namespace="{jobs}")
    task = actor(note, broker=broker)
    for number in range(JOBS):
        task.send(number)
    Worker(broker).start()
    broker.join(task.queue_name)


def rq():
    os.environ["RQ_KEY_PREFIX"] = "{jobs}"
    from redis import Redis
    from rq import Queue, SimpleWorker

    queue = Queue(connection=Redis.from_url(URL))
    for number in range(JOBS):
        queue.enqueue(note, number)
    SimpleWorker([queue], connection=queue.connection).work()


async def saq():
    from saq import Queue, Worker

    async def job(_, number):
        note(number)

    queue = Queue.from_url(URL, name="{jobs}")
    for number in range(JOBS):
        await queue.enqueue("job", number=number)
    await Worker(queue, [("job", job)]).start()


if coroutine := globals()[sys.argv[1]]():
    asyncio.run(coroutine)
