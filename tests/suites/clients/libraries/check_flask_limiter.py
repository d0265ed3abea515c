"""Flask-Limiter with each of its strategies, all of which are scripts."""

from flask import Flask
from flask_limiter import Limiter

from harness import concurrently, connect, serve, url
from protocol import expect


def admits_ten_of_thirty(strategy):
    app = Flask(__name__)
    limiter = Limiter(lambda: strategy, app=app, default_limits=["10 per day"], storage_uri=url(), strategy=strategy)
    app.get("/")(lambda: "ok")
    statuses = concurrently(30, lambda: app.test_client().get("/").status_code)
    expect(sorted(statuses), [200] * 10 + [429] * 20)
    expect(connect().dbsize(), 1)
    # This script calls KEYS.
    limiter.reset()
    expect(connect().dbsize(), 0)
    return 31


def a_fixed_window_limits():
    return admits_ten_of_thirty("fixed-window")


def a_moving_window_limits():
    return admits_ten_of_thirty("moving-window")


def a_sliding_window_counter_limits():
    return admits_ten_of_thirty("sliding-window-counter")


serve(a_fixed_window_limits, a_moving_window_limits, a_sliding_window_counter_limits)
