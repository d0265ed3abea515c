"""Celery's producer (`produce`) and worker (`work`). README.md in the parent directory describes their input."""

import logging
import os
import sys
import time

from celery import Celery, signals

journal = os.open(os.environ["JOURNAL"], os.O_WRONLY | os.O_APPEND)

if "SENTINEL_PORTS" in os.environ:
    app = Celery(broker=";".join(f"sentinel://127.0.0.1:{port}" for port in os.environ["SENTINEL_PORTS"].split(",")))
    app.conf.broker_transport_options = {"master_name": "mymaster", "min_other_sentinels": 1}
else:
    app = Celery(broker=f"redis://127.0.0.1:{os.environ['SERVER_PORT']}")


def record(line):
    os.write(journal, line.replace("\n", " ").encode() + b"\n")


@app.task(name="job", ignore_result=True)
def job(number):
    record(f"ran {number}")


class Errors(logging.Handler):
    """The worker reports a lost connection only in its log."""

    def emit(self, entry):
        if entry.levelno >= logging.ERROR or entry.exc_info:
            record(f"error {entry.getMessage()}")


@signals.after_setup_logger.connect
def record_errors(logger, **_):
    logger.addHandler(Errors())


def enqueue(number):
    while True:
        try:
            job.delay(number)
            return record(f"acknowledged {number} {time.time()}")
        except Exception as error:
            record(f"error {error!r}")
            time.sleep(0.02)


if sys.argv[1] == "work":
    app.worker_main(["worker", "--pool=solo", "--without-mingle", "--without-gossip"])
else:
    for line in sys.stdin:
        first, end, rate = map(int, line.split())
        start = time.monotonic()
        for number in range(first, end):
            time.sleep(max(0, start + (number - first) / rate - time.monotonic()))
            enqueue(number)
