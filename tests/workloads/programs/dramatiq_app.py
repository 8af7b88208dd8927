"""Dramatiq."""

import dramatiq
import work
from dramatiq.brokers.redis import RedisBroker

dramatiq.set_broker(RedisBroker(url=work.URL))


@dramatiq.actor
def note(number):
    work.note(number)


if __name__ == "__main__":
    for number in range(work.JOBS):
        note.send(number)
