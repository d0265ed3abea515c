"""Django's cache and sessions through django-redis, on database 1 as its documentation sets it up."""

from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

from harness import concurrently, connect, serve, url
from protocol import expect

CACHES = {"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url(1)}}
settings.configure(SECRET_KEY="test", CACHES=CACHES)


def values_are_cached():
    cache.set_many({"page:a": [1], "page:b": {"x": 2}, "hits": 1}, timeout=100)
    expect(cache.get_many(["page:a", "page:b", "none"]), {"page:a": [1], "page:b": {"x": 2}})
    expect(cache.add("hits", 9), False)
    expect(cache.incr("hits", 2), 3)
    expect(0 < cache.ttl("page:a") <= 100, True)
    expect(cache.delete_pattern("page:*"), 2)
    expect(cache.keys("*"), ["hits"])
    return 7


def sets_and_sorted_sets_are_cached():
    cache.sadd("a", 1, "two")
    cache.sadd("b", "two", 3)
    expect(cache.sinter("a", "b"), {"two"})
    cache.zadd("scores", {"x": 2, "y": 1.5})
    expect(cache.zrange("scores", 0, -1), ["y", "x"])
    return 5


def no_increment_is_lost():
    # Where its script fails, django-redis silently falls back to GET and SET.
    cache.set("count", 0)
    expect(sorted(concurrently(200, lambda: cache.incr("count"))), list(range(1, 201)))
    return 200


def a_lock_is_released():
    with cache.lock("lock"):
        expect(cache.lock("lock").acquire(blocking=False), False)
    expect(cache.lock("lock").locked(), False)
    return 4


def a_session_is_read_back():
    session = SessionStore()
    session["user"] = 7
    session.create()
    expect(SessionStore(session.session_key)["user"], 7)
    return 2


def database_0_is_left_alone():
    connect(0).set("other", "kept")
    cache.set("mine", 1)
    expect([connect(database).exists(":1:mine") for database in (0, 1)], [0, 1])
    cache.clear()
    expect([connect(database).keys() for database in (0, 1)], [[b"other"], []])
    return 7


serve(
    values_are_cached,
    sets_and_sorted_sets_are_cached,
    no_increment_is_lost,
    a_lock_is_released,
    a_session_is_read_back,
    database_0_is_left_alone,
)
