"""The tests of redis-py 8.1.0 for our commands: `make redis-py-suite REDIS_PY=/path/to/redis-py`.

`redis_py_plugin.py` chooses them. The library that they test is the one beside them.
"""

from __future__ import annotations

from pathlib import Path

from tests.suites.servers import HOST, arguments, conclude, run_pytest, server

FILES = ("tests/test_commands.py", "tests/test_pipeline.py")
GOAL = 80


def main() -> None:
    """Run them."""
    asked = arguments("the source of redis-py")
    words = ["-o", f"pythonpath={Path(__file__).parent}", "-p", "redis_py_plugin"]
    words += ["-m", "not onlycluster and not redismod and not replica", "--redis-cluster-nodes=3"]
    words += ["--tb=no"]
    with server("redis", peer=asked.peer) as port:
        words += [f"--{name}=redis://{HOST}:{port}/0" for name in ("redis-url", "redis-mod-url")]
        outcomes = run_pytest(asked.path, *(asked.only or FILES), *words)
    conclude(outcomes, GOAL)


if __name__ == "__main__":
    main()
