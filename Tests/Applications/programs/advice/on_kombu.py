"""See check.py."""
import time

import kombu
from kombu.mixins import ConsumerMixin
from variant import Variant


class OnKombu(Variant):
    def connect(self, _):
        options = {"confirm_publish": self.bug != "no_confirms", "client_properties": {"connection_name": self.name}}
        connection = kombu.Connection(";".join(self.urls), heartbeat=self.heartbeat, transport_options=options)
        self.declared = {
            self.failed: kombu.Queue(self.failed, durable=True),
            self.bug: kombu.Queue(
                self.bug, kombu.Exchange("amq.direct", no_declare=True), self.bug, durable=True,
                auto_delete=self.bug == "deleted", queue_arguments=self.arguments)}
        if self.role == "publisher":
            with connection:
                return self.publish(connection)
        worker = ConsumerMixin()
        worker.connection, worker.get_consumers = connection, self.consumers
        list(worker.consume()) if self.bug == "no_reconnection" else worker.run()

    def publish(self, connection):
        returned, replies, reply_to = [], [], None
        for queue in self.declared.values():
            queue(connection.default_channel).declare()
        producer = connection.Producer(on_return=lambda error, *_: returned.append(error))
        if self.calls:
            reply_to = connection.default_channel.queue_declare(exclusive=True).queue
            reply_queue = kombu.Queue(reply_to, no_declare=True)
            connection.Consumer(reply_queue, on_message=replies.append, no_ack=True).consume()
        for number in self.numbers():
            producer.publish(
                str(number), self.bug, exchange="amq.direct", reply_to=reply_to, mandatory=self.bug != "unroutable",
                retry=self.bug not in ("no_reconnection", "not_resent"), confirm_timeout=5)
            if returned:
                raise returned[0]
            while self.calls and not replies:
                try:
                    connection.drain_events(timeout=5)
                except TimeoutError:
                    if self.reply_timeout:
                        raise
                    connection.heartbeat_check()
            replies.clear()
            if self.unbinds(number):
                producer.channel.queue_unbind(self.bug, "amq.direct", self.bug)
            connection.heartbeat_check()
            time.sleep(0.1)

    def consumers(self, Consumer, _):
        queues = [self.declared[name] for name in self.queues()]
        return [Consumer(queues, on_message=self.handle, no_ack=self.auto_ack, prefetch_count=self.prefetch)]

    def handle(self, message):
        number = int(message.body)
        end = time.monotonic() + self.seconds(number, message.delivery_info["redelivered"])
        while (rest := end - time.monotonic()) > 0:
            time.sleep(min(rest, 1))
            if rest > 1 and self.bug != "missed_heartbeats":
                message.channel.connection.send_heartbeat()
        if self.ignores(number):
            return
        if self.fails(number, message.delivery_info["routing_key"]):
            if self.bug == "repeated":
                raise ValueError(number)
            return message.reject() if self.bug == "discarded" else message.requeue()
        if self.replies():
            kombu.Producer(message.channel).publish(message.body, message.properties["reply_to"])
        self.finish(number)
        message.ack()
        if self.bug == "client_error" and number == 3:
            # message.ack() would raise instead.
            message.channel.basic_ack(message.delivery_tag)


OnKombu.main()
