"""redis-py's lock, which scripts extend and release."""

from harness import concurrently, connect, serve
from protocol import expect

redis = connect()


def a_lock_has_one_holder_at_a_time():
    def increment():
        with redis.lock("lock", sleep=0.005, blocking_timeout=20):
            redis.set("count", int(redis.get("count") or 0) + 1)

    concurrently(80, increment)
    expect((redis.get("count"), redis.exists("lock")), (b"80", 0))
    return 80


def a_lock_is_extended_and_renewed():
    with redis.lock("lease", timeout=100) as lock:
        lock.extend(100)
        expect(100 < redis.ttl("lease") <= 200, True)
        # The client has to load the scripts again.
        redis.script_flush()
        lock.reacquire()
        expect(0 < redis.ttl("lease") <= 100, True)
    return 4


serve(a_lock_has_one_holder_at_a_time, a_lock_is_extended_and_renewed)
