"""The publisher and the consumer on aio-pika. check.py describes their roles."""
import asyncio
import itertools
import os
import sys
import time

import aio_pika

ROLE = sys.argv[1]


async def publish(channel, number):
    message = aio_pika.Message(f"order {number}".encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
    while True:
        try:
            return await channel.default_exchange.publish(message, "orders", timeout=10)
        except Exception as error:
            print(repr(error), file=sys.stderr)
            await asyncio.sleep(0.1)
            await channel.ready()
            if ROLE != "resends":
                return None


async def main():
    url = os.environ["AMQP_URL"] + "?heartbeat=2"
    async with await aio_pika.connect_robust(url, reconnect_interval=0.2) as connection:
        channel = await connection.channel()
        if ROLE.endswith("acknowledges"):
            await channel.set_qos(prefetch_count=20)

            async def received(message):
                print(message.body.decode(), flush=True)
                if ROLE == "acknowledges":
                    await message.ack()

            await (await channel.declare_queue("orders", passive=True)).consume(received)
            await asyncio.Future()
        end = time.monotonic() + 15
        async with asyncio.TaskGroup() as publishes:
            for number in itertools.count():
                if time.monotonic() > end:
                    break
                await channel.ready()
                sending = publishes.create_task(publish(channel, number))
                if ROLE != "ignores_confirms":
                    await sending
                await asyncio.sleep(0.05)
        print(number)


asyncio.run(main())
