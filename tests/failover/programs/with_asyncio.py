import asyncio

from manual import client
from work import attempt, numbers

with asyncio.Runner() as runner:
    for number in numbers():
        attempt(lambda n: runner.run(client.set(f"key:{n}", n)), number)
