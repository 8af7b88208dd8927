"""What the Python programs share. `manual` is the block of docs/failover.md."""

import itertools
import os
import time
from pathlib import Path


def note(name, number):
    with Path(name).open("a") as file:
        file.write(f"{number}\n")


def numbers():
    """One after the other, until the test says that it has enough."""
    for number in itertools.count():
        if os.path.exists("enough"):
            return
        yield number
        time.sleep(0.05)


def attempt(act, number):
    try:
        act(number)
    except Exception as error:  # noqa: BLE001 -- the application goes on with its next request
        print(number, repr(error), flush=True)
    else:
        note("accepted", number)
