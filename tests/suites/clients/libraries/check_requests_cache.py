"""requests-cache: responses as strings, redirects in a hash."""

from requests_cache import CachedSession, RedisCache

from harness import connect, serve, website
from protocol import expect

cache = RedisCache(connection=connect())


def a_page_is_fetched_once_until_it_is_deleted():
    with website(str.upper) as (site, requested), CachedSession(backend=cache, expire_after=100) as session:
        expect([session.get(f"{site}/{name}").text for name in "abab"], ["/A", "/B", "/A", "/B"])
        expect(cache.urls(), [f"{site}/a", f"{site}/b"])
        cache.delete(urls=[f"{site}/a"])
        expect([session.get(f"{site}/{name}").from_cache for name in "ab"], [False, True])
        expect(requested, ["/a", "/b", "/a"])
    return 8


def redirects_are_stored_and_cleared():
    redirects = {f"from {number}": f"to {number}" for number in range(300)}
    cache.redirects.update(redirects)
    expect(dict(cache.redirects.items()), redirects)
    cache.clear()
    expect((len(cache.redirects), len(cache.responses)), (0, 0))
    return 304


serve(a_page_is_fetched_once_until_it_is_deleted, redirects_are_stored_and_cleared)
