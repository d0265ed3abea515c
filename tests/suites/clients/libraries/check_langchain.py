"""LangChain's cache of a model's answers, in hashes. The model is LangChain's own fake."""

from langchain_community.cache import RedisCache
from langchain_core.language_models import FakeListLLM

from harness import connect, serve
from protocol import expect


def answers_come_from_the_cache_until_it_is_cleared():
    redis = connect()
    cache = RedisCache(redis, ttl=100)
    long = "long " * 5000
    model = FakeListLLM(responses=["short", long, "new"], cache=cache)
    expect([model.invoke(prompt) for prompt in "abab"], ["short", long, "short", long])
    expect([(redis.type(key), redis.ttl(key) > 0) for key in redis.keys()], [(b"hash", True)] * 2)
    cache.clear()
    expect(model.invoke("a"), "new")
    return 6


serve(answers_come_from_the_cache_until_it_is_cleared)
