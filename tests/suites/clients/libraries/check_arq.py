"""arq, whose workers take jobs from a sorted set under WATCH."""

import asyncio

from arq import Worker, create_pool
from arq.connections import RedisSettings

from harness import HOST, PORT, serve
from protocol import expect

runs = []


async def square(_context, number):
    runs.append(number)
    return number * number


async def two_workers_run_each_job_once():
    pool = await create_pool(RedisSettings(HOST, PORT))
    jobs = [await pool.enqueue_job("square", number, _job_id=f"job {number}") for number in range(20)]
    expect(await pool.enqueue_job("square", 0, _job_id="job 0"), None)
    workers = [Worker([square], redis_pool=pool, burst=True, poll_delay=0.02) for _ in range(2)]
    await asyncio.gather(*(worker.main() for worker in workers))
    expect([await job.result(timeout=20) for job in jobs], [number**2 for number in range(20)])
    expect(sorted(runs), list(range(20)))
    await pool.aclose()
    return 20


serve(two_workers_run_each_job_once)
