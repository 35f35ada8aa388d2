"""See check.py."""
import queue
import threading
import time

import pika
from variant import Variant


class OnPika(Variant):
    def connect(self, url):
        parameters = pika.URLParameters(f"{url}?heartbeat={self.heartbeat}")
        parameters.client_properties = {"connection_name": self.name}
        if self.bug == "missed_heartbeats" and self.role == "worker":
            channel = self.declare(pika.BlockingConnection(parameters))
            self.subscribe(channel)
            return channel.start_consuming()
        self.ended = ended = threading.Event()
        connection = pika.Connection(parameters, on_close_callback=lambda *_: ended.set())
        try:
            channel = self.declare(connection)
            if self.role == "publisher":
                return self.publish(channel)
            self.subscribe(channel)
            while not ended.wait(1):
                channel.queue_declare(self.bug, passive=True, timeout=5)
        finally:
            connection.abort(timeout=0.5)

    def declare(self, connection):
        channel = connection.channel()
        channel.queue_declare(self.failed, durable=True)
        channel.queue_declare(self.bug, durable=True, auto_delete=self.bug == "deleted", arguments=self.arguments)
        channel.queue_bind(self.bug, "amq.direct", self.bug)
        return channel

    def publish(self, channel):
        answers, replies, reply_to = queue.SimpleQueue(), queue.SimpleQueue(), None
        channel.add_on_return_callback(lambda _, returned, *message: answers.put(returned))
        if self.bug != "no_confirms":
            channel.confirm_delivery(lambda frame: answers.put(frame.method))
        if self.calls:
            reply_to = channel.queue_declare("", exclusive=True).method.queue
            channel.basic_consume(reply_to, lambda *reply: replies.put(reply), auto_ack=True)
        for number in self.numbers():
            channel.basic_publish(
                "amq.direct", self.bug, str(number), pika.BasicProperties(reply_to=reply_to),
                mandatory=self.bug != "unroutable")
            if self.bug != "no_confirms" and not isinstance(answer := answers.get(timeout=5), pika.spec.Basic.Ack):
                raise RuntimeError(answer)
            if self.calls:
                replies.get(timeout=self.reply_timeout)
            if self.unbinds(number):
                channel.queue_unbind(self.bug, "amq.direct", self.bug)
            time.sleep(0.1)

    def subscribe(self, channel):
        channel.basic_qos(prefetch_count=self.prefetch)
        for name in self.queues():
            channel.basic_consume(name, self.handle, auto_ack=self.auto_ack)

    def handle(self, channel, method, properties, body):
        number = int(body)
        time.sleep(self.seconds(number, method.redelivered))
        if self.ignores(number):
            return
        if self.fails(number, method.routing_key):
            if self.bug == "repeated":
                return self.ended.set()
            return channel.basic_reject(method.delivery_tag, requeue=self.bug != "discarded")
        if self.replies():
            channel.basic_publish("", properties.reply_to, body)
        self.finish(number)
        channel.basic_ack(method.delivery_tag)
        if self.bug == "client_error" and number == 3:
            channel.basic_ack(method.delivery_tag)


OnPika.main()
