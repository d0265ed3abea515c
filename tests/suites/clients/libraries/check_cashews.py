"""cashews, which hides the server's errors: a lock that it cannot release simply stays."""

from cashews import cache

from harness import serve, url
from protocol import expect


async def results_are_cached_by_tag_and_a_lock_is_released():
    cache.setup(url())
    calls = []

    @cache(ttl="1h", tags=["squares"])
    async def square(number):
        calls.append(number)
        return number * number

    expect([await square(3), await square(3), calls], [9, 9, [3]])
    await cache.delete_tags("squares")
    expect([await square(3), calls], [9, [3, 3]])
    async with cache.lock("lock", expire=100):
        expect(await cache.is_locked("lock"), True)
    expect(await cache.is_locked("lock"), False)
    await cache.close()
    return 8


serve(results_are_cached_by_tag_and_a_lock_is_released)
