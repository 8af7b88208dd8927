"""The job of every Python queue."""

import os
from pathlib import Path

URL, JOBS = os.environ["REDIS_URL"], int(os.environ["JOBS"])


def note(number):
    with Path(os.environ["DONE"]).open("a") as done:
        done.write(f"{number}\n")
    return number
