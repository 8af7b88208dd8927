"""arq."""

import asyncio

import work
from arq import create_pool
from arq.connections import RedisSettings


async def note(context, number):
    return work.note(number)


class WorkerSettings:
    functions = (note,)
    redis_settings = RedisSettings.from_dsn(work.URL)


async def main():
    pool = await create_pool(WorkerSettings.redis_settings)
    for number in range(work.JOBS):
        assert await pool.enqueue_job("note", number)


if __name__ == "__main__":
    asyncio.run(main())
