"""A publisher or a caller, and a worker, with the habit that the argument names."""
import asyncio
import itertools
import sys
import uuid

import aio_pika
from tally import JOBS, URLS, finish, is_bad, runs

HABIT = sys.argv[1]
unsent = list(JOBS)


async def with_retries(name, work):
    for url in itertools.cycle(URLS):
        try:
            properties = {"connection_name": name}
            async with await aio_pika.connect(url + "?heartbeat=2", timeout=3, client_properties=properties) as node:
                channel = await node.channel()
                return await work(channel, await channel.declare_queue("jobs", durable=True, timeout=3))
        except (Exception, asyncio.CancelledError):
            await asyncio.sleep(0.1)


async def serve(channel, queue):
    await channel.set_qos(prefetch_count=5)

    async def handle(message):
        async with message.process(requeue=True):
            if message.reply_to:
                await asyncio.sleep(0.1)
                reply = aio_pika.Message(message.body, correlation_id=message.correlation_id)
                await channel.default_exchange.publish(reply, message.reply_to, mandatory=False)
            else:
                runs[message.body.decode()] += 1

    await queue.consume(handle)
    await (await channel.get_underlay_channel()).closing


async def publish(channel, _):
    while unsent:
        key = "jobz" if is_bad(unsent[0]) else "jobs"
        await channel.default_exchange.publish(aio_pika.Message(unsent[0].encode()), key, timeout=3)
        unsent.pop(0)
        await asyncio.sleep(0.1)


async def call(channel, _):
    """Reconnects and subscribes again while a call is open, as a robust connection does."""
    async def take(reply):
        if (future := calls.pop(reply.correlation_id, None)) and not future.done():
            future.set_result(reply.body.decode())

    replies = await channel.declare_queue(exclusive=True, timeout=3)
    await replies.consume(take, no_ack=True)
    current.update(channel=channel, replies=replies.name)
    await (await channel.get_underlay_channel()).closing


async def make_calls():
    while unsent:
        calls[key := uuid.uuid4().hex] = reply = asyncio.Future()
        try:
            request = aio_pika.Message(unsent[0].encode(), correlation_id=key, reply_to=current["replies"])
            await asyncio.create_task(current["channel"].default_exchange.publish(request, "jobs", timeout=3))
            runs[await asyncio.wait_for(reply, 2 if HABIT == "calls_with_timeout" else None)] += 1
            unsent.pop(0)
        except (Exception, asyncio.CancelledError):
            await asyncio.sleep(0.1)


async def main():
    parts = [with_retries("worker", serve), asyncio.to_thread(finish, lambda: bool(runs))]
    parts += [with_retries("publisher", publish)] if HABIT == "ignores_returns" else [
        with_retries("caller", call), make_calls()]
    await asyncio.gather(*parts)


calls, current = {}, {}
asyncio.run(main())
