"""RQ."""

import work
from redis import Redis
from rq import Queue

queue = Queue(connection=Redis.from_url(work.URL))
for number in range(work.JOBS):
    queue.enqueue(work.note, number)
assert len(queue) == work.JOBS
