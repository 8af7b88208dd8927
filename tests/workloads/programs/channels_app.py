"""The core layer of Django Channels: each of a group's 1,000 members gets its messages.

They are spread over ten servers. A message names all members at its server, and is one element.
"""

import asyncio
import os

from channels_redis.core import RedisChannelLayer


async def main():
    sender = RedisChannelLayer([os.environ["OTHER_URL"]])
    servers = [RedisChannelLayer([os.environ["REDIS_URL"]]) for _ in range(10)]
    members = {await layer.new_channel(): layer for layer in servers for _ in range(100)}
    for member, layer in members.items():
        await layer.group_add("room", member)
    for number in range(3):
        message = {"type": "chat", "number": number}
        await sender.group_send("room", message)
        for member, layer in members.items():
            assert await asyncio.wait_for(layer.receive(member), 60) == message


asyncio.run(main())
