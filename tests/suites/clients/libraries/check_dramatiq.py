"""Dramatiq, whose broker is one script that touches keys it has not declared."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

from harness import serve, url
from protocol import expect

# The script's maintenance, which is otherwise rare, runs in every call.
broker = RedisBroker(url=url(), maintenance_chance=1_000_000)
broker.add_middleware(Results(backend=RedisBackend(url=url())))
dramatiq.set_broker(broker)
failed = set()


@dramatiq.actor(store_results=True, min_backoff=10, max_backoff=20)
def square_at_second_try(number):
    if number not in failed:
        failed.add(number)
        raise ValueError("the first try fails")
    return number * number


def messages_are_retried_answered_and_acknowledged():
    messages = [square_at_second_try.send(number) for number in range(10)]
    worker = dramatiq.Worker(broker, worker_timeout=50, worker_threads=2)
    worker.start()
    results = [message.get_result(block=True, timeout=20_000) for message in messages]
    expect(results, [number**2 for number in range(10)])
    broker.join("default", timeout=20_000)
    worker.stop()
    return 20


serve(messages_are_retried_answered_and_acknowledged)
