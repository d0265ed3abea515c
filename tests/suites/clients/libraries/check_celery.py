"""Celery with its broker on database 0 and its results on database 1, and a worker process."""

import os
import subprocess
import sys

from celery import Celery, chord

from cluster import tie_to_this_process
from harness import serve, url
from protocol import expect

app = Celery(broker=url(0), backend=url(1))


@app.task(name="add")
def add(x, y):
    return x + y


@app.task(name="total")
def total(numbers):
    return sum(numbers)


def a_chain_runs():
    expect((add.s(1, 2) | add.s(4)).delay().get(timeout=30), 7)
    return 2


def a_chord_runs():
    expect(chord(add.s(number, number) for number in range(20))(total.s()).get(timeout=20), 380)
    return 21


def the_worker_answers_a_broadcast():
    expect(app.control.ping(["worker@test"], timeout=10), [{"worker@test": {"ok": "pong"}}])
    return 1


if "IS_WORKER" in os.environ:
    app.worker_main(["worker", "--pool=solo", "--hostname=worker@test", "--without-mingle"])
else:
    worker = subprocess.Popen(
        [sys.executable, *sys.argv],
        env=os.environ | {"IS_WORKER": "1"},
        stdout=sys.stderr,
        preexec_fn=tie_to_this_process,
    )
    serve(a_chain_runs, a_chord_runs, the_worker_answers_a_broadcast)
    worker.kill()
    worker.wait()
