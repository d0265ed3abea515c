"""huey with its queue in a list and in a sorted set. A script takes due tasks off the schedule."""

from huey import PriorityRedisHuey, RedisHuey

from harness import serve, url
from protocol import expect


def run_tasks(huey):
    @huey.task()
    def add(x, y):
        return x + y

    results = [add(1, 2), add.schedule((3, 4), delay=0.5)]
    consumer = huey.create_consumer(workers=2, periodic=False)
    consumer.start()
    expect([result(blocking=True, timeout=20, max_delay=0.05) for result in results], [3, 7])
    expect((huey.pending_count(), huey.scheduled_count(), huey.result_count()), (0, 0, 0))
    consumer.stop()
    return 2


def tasks_run_now_and_later():
    return run_tasks(RedisHuey("plain", url=url()))


def tasks_run_from_a_priority_queue():
    return run_tasks(PriorityRedisHuey("priority", url=url()))


serve(tasks_run_now_and_later, tasks_run_from_a_priority_queue)
