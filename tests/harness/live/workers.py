"""Redis clients in threads, which go on through errors and never retry."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random
from threading import Event

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.suites.servers import HOST


def door(port):
    return redis.Redis(HOST, port, socket_timeout=60, retry=Retry(NoBackoff(), 0))


@contextmanager
def clients(ports, operation):
    """One client at each port repeats an operation. Yields their replies, and their errors."""
    replies, errors, over = [], [], Event()

    def repeat(number):
        with door(ports[number]) as client:
            rng = Random(number)
            while not over.is_set():
                try:
                    replies.append(operation(client, rng))
                except redis.RedisError as error:
                    errors.append(error)
                    over.wait(0.2)

    with ThreadPoolExecutor(len(ports)) as pool:
        running = [pool.submit(repeat, number) for number in range(len(ports))]
        try:
            yield replies, errors
        finally:
            over.set()
        for each in running:
            each.result()
