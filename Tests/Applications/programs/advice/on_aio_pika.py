"""See check.py."""
import asyncio
import time

import aio_pika
from variant import Variant


class OnAioPika(Variant):
    def connect(self, url):
        # asyncio.run() would wait for the thread of a long job.
        self.loop = getattr(self, "loop", None) or asyncio.new_event_loop()
        self.loop.run_until_complete(self.serve(f"{url}?heartbeat={self.heartbeat}"))

    async def serve(self, url):
        connection = await aio_pika.connect(url, timeout=4, client_properties={"connection_name": self.name})
        async with connection:
            confirms = self.bug != "no_confirms"
            channel = await connection.channel(
                publisher_confirms=confirms, on_return_raises=confirms and self.bug != "unroutable")
            await channel.declare_queue(self.failed, durable=True)
            queue = await channel.declare_queue(
                self.bug, durable=True, auto_delete=self.bug == "deleted", arguments=self.arguments)
            await queue.bind("amq.direct", self.bug)
            await (self.publish(channel, queue) if self.role == "publisher" else self.work(channel))

    async def publish(self, channel, queue):
        exchange, replies, reply_to = await channel.get_exchange("amq.direct"), asyncio.Queue(), None
        if self.calls:
            reply_queue = await channel.declare_queue(exclusive=True)
            await reply_queue.consume(replies.put, no_ack=True)
            reply_to = reply_queue.name
        for number in self.numbers():
            await exchange.publish(aio_pika.Message(b"%d" % number, reply_to=reply_to), self.bug, timeout=5)
            if self.calls:
                await asyncio.wait_for(replies.get(), self.reply_timeout)
            if self.unbinds(number):
                await queue.unbind(exchange, self.bug)
            await asyncio.sleep(0.1)

    async def work(self, channel):
        messages = asyncio.Queue()
        channel.close_callbacks.add(lambda *_: messages.put_nowait(None))
        await channel.set_qos(prefetch_count=self.prefetch)
        for name in self.queues():
            await (await channel.get_queue(name)).consume(messages.put, no_ack=self.auto_ack)
        while message := await messages.get():
            number = int(message.body)
            if self.ignores(number):
                continue
            if self.bug == "repeated" and self.fails(number, message.routing_key):
                return
            try:
                async with message.process(requeue=self.bug != "discarded"):
                    await self.handle(channel, message, number)
            except ValueError:
                pass

    async def handle(self, channel, message, number):
        seconds = self.seconds(number, message.redelivered)
        time.sleep(seconds) if self.bug == "missed_heartbeats" else await asyncio.to_thread(time.sleep, seconds)
        if self.fails(number, message.routing_key):
            raise ValueError(number)
        if self.replies():
            await channel.default_exchange.publish(aio_pika.Message(message.body), message.reply_to, mandatory=False)
        self.finish(number)
        if self.bug == "client_error" and number == 3:
            # message.ack() would raise instead.
            await message.channel.basic_ack(message.delivery_tag)


OnAioPika.main()
