"""RQ: queues are lists, jobs hashes, registries sorted sets, results streams."""

import threading
from datetime import timedelta

from rq import Queue, Retry, Worker

from harness import connect, serve
from protocol import expect

redis = connect()


def work(*queues, **options):
    Worker(queues, connection=redis).work(**options)


def jobs_run_after_those_that_they_depend_on():
    queue = Queue("sums", connection=redis)
    first = queue.enqueue("operator.add", 1, 2)
    second = queue.enqueue("operator.add", 3, 4, depends_on=first)
    expect(second.get_status(), "deferred")
    work(queue, burst=True)
    expect([job.return_value(refresh=True) for job in (first, second)], [3, 7])
    expect((queue.count, queue.finished_job_registry.count), (0, 2))
    return 2


def a_failed_job_is_retried_and_requeued():
    queue = Queue("failures", connection=redis)
    job = queue.enqueue("operator.truediv", 1, 0, retry=Retry(max=1))
    work(queue, burst=True)
    expect("ZeroDivisionError" in job.latest_result().exc_string, True)
    queue.failed_job_registry.requeue(job.id)
    expect(queue.job_ids, [job.id])
    return 2


def a_waiting_worker_gets_a_job_and_a_waiting_client_its_result():
    high, low = Queue("high", connection=redis), Queue("low", connection=redis)
    results = []

    def ask():
        results.append(low.enqueue("operator.neg", 5).latest_result(timeout=20).return_value)

    # A worker waits by BLMOVE on one queue, and by BLPOP on several.
    for queues in ([low], [high, low]):
        client = threading.Timer(0.3, ask)
        client.start()
        work(*queues, max_jobs=1, max_idle_time=20)
        client.join()
    expect(results, [-5, -5])
    return 2


def a_scheduled_job_runs_and_a_queue_is_emptied():
    queue = Queue("scheduled", connection=redis)
    job = queue.enqueue_in(timedelta(seconds=-1), "operator.neg", 1)
    work(queue, burst=True, with_scheduler=True)
    expect(job.return_value(refresh=True), -1)
    queue.enqueue("operator.neg", 2, job_id="once", unique=True)
    expect((queue.empty(), queue.fetch_job("once")), (1, None))
    return 2


serve(
    jobs_run_after_those_that_they_depend_on,
    a_failed_job_is_retried_and_requeued,
    a_waiting_worker_gets_a_job_and_a_waiting_client_its_result,
    a_scheduled_job_runs_and_a_queue_is_emptied,
)
