"""taskiq with its brokers on a list and on a stream."""

import asyncio
import os

from taskiq.receiver import Receiver
from taskiq_redis import ListQueueBroker, RedisAsyncResultBackend, RedisStreamBroker, RedisStreamClusterBroker

from harness import connect, serve, url
from protocol import expect

ROUNDS = 3
TASKS = 5


async def square(number):
    return number * number


async def run_tasks(broker):
    """Sends tasks in rounds, between which the worker waits."""
    broker = broker.with_result_backend(RedisAsyncResultBackend(url()))
    task = broker.register_task(square, "square")
    await broker.startup()
    finish = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        group.create_task(Receiver(broker, run_startup=False, max_async_tasks=TASKS).listen(finish))
        for _ in range(ROUNDS):
            sent = [await task.kiq(number) for number in range(TASKS)]
            results = [await one.wait_result(check_interval=0.02, timeout=15) for one in sent]
            expect([result.return_value for result in results], [number**2 for number in range(TASKS)])
        finish.set()
    await broker.shutdown()
    return ROUNDS * TASKS


async def tasks_run_from_a_list():
    return await run_tasks(ListQueueBroker(url(), queue_name="list"))


async def run_from_stream(broker):
    count = await run_tasks(broker)
    [group] = connect().xinfo_groups(broker.queue_name)
    expect((group["entries-read"], group["pending"], group["lag"]), (count, 0, 0))
    return count


async def tasks_run_from_a_stream():
    return await run_from_stream(RedisStreamBroker(url(), queue_name="stream"))


async def tasks_run_from_a_stream_with_the_cluster_broker():
    return await run_from_stream(RedisStreamClusterBroker(url(), queue_name="cluster-stream"))


checks = [tasks_run_from_a_list, tasks_run_from_a_stream]
# That broker needs CLUSTER SLOTS, which a standalone server rejects.
if os.environ["SERVER_MODE"] == "cluster":
    checks.append(tasks_run_from_a_stream_with_the_cluster_broker)
serve(*checks)
