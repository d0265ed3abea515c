"""The layer of Django Channels: sorted sets that scripts fill and BZPOPMIN drains."""

import asyncio

from channels_redis.core import RedisChannelLayer

from harness import connect, serve, url
from protocol import expect


async def messages_reach_a_channel_and_a_group():
    sender, *layers = (RedisChannelLayer([url()]) for _ in range(3))
    receivers = {await layer.new_channel(): layer for layer in layers}
    for channel, layer in receivers.items():
        await sender.send(channel, {"type": "hello"})
        expect(await layer.receive(channel), {"type": "hello"})
        await layer.group_add("chat", channel)
    for number in range(10):
        message = {"type": "chat", "bytes": bytes([0, 255, number])}
        waiting = asyncio.gather(*(layer.receive(channel) for channel, layer in receivers.items()))
        await sender.group_send("chat", message)
        expect(await asyncio.wait_for(waiting, 20), [message] * 2)
    # This script calls KEYS.
    for layer in [*layers, sender]:
        await layer.flush()
    expect(connect().keys(), [])
    return 22


serve(messages_reach_a_channel_and_a_group)
