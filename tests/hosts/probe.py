"""Writes without end: `python -m tests.hosts.probe WAY...`. A way is `MODE` or `MODE@NODE`.

Each write prints a line: the way, when it began and ended by the machine's steady clock, and its
error. A way with a node gives up soon, so that it tells closely when that node serves again. One
without, or with a `+` behind it, waits as long as an application would.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import threading
import time

from kvctl import Client, KvError

PAUSE_S, PINNED_S = 0.1, 0.5


def probe(way: str) -> None:
    mode, _, node = way.removesuffix("+").partition("@")
    with Client(timeout=PINNED_S if node and not way.endswith("+") else 2.0) as client:
        for number in itertools.count():
            began, problem = time.monotonic(), ""
            try:
                client.put(f"probe:{way}:{os.getpid()}:{number}", b"x", mode=mode, via=node or None)
            except KvError as error:
                problem = repr(error)
            os.write(1, json.dumps([way, began, time.monotonic(), problem]).encode() + b"\n")
            time.sleep(PAUSE_S)


if __name__ == "__main__":
    for each in sys.argv[1:]:
        threading.Thread(target=probe, args=(each,)).start()
