"""Celery. One job in a hundred is delayed, and waits in the hash that all workers share."""

import os
import time

import work
from celery import Celery

app = Celery("jobs", broker=work.URL)
note = app.task(work.note, name="note")

if __name__ == "__main__":
    if "PAUSE_MS" in os.environ:  # A steady producer must outlast a restart of its own node.
        app.conf.task_publish_retry_policy = {"max_retries": 100, "interval_max": 1}
    for number in range(work.JOBS):
        note.apply_async((number,), countdown=None if number % 100 else 8)
        if "PAUSE_MS" in os.environ:
            time.sleep(int(os.environ["PAUSE_MS"]) / 1_000)
