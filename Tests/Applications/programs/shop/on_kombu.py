"""The publisher and the consumer on kombu. check.py describes their roles."""
import itertools
import os
import sys
import time

import kombu
from kombu.mixins import ConsumerMixin

ROLE = sys.argv[1]
connection = kombu.Connection(
    os.environ["AMQP_URLS"].split(","), heartbeat=10, transport_options={"confirm_publish": ROLE != "ignores_confirms"})


class Worker(ConsumerMixin):
    def __init__(self):
        self.connection = connection

    def get_consumers(self, Consumer, channel):
        return [Consumer([kombu.Queue("orders", no_declare=True)], on_message=self.received, prefetch_count=20)]

    def received(self, message):
        print(message.decode(), flush=True)
        if ROLE == "acknowledges":
            message.ack()


if ROLE.endswith("acknowledges"):
    Worker().run()
end, producer = time.monotonic() + 15, None
for number in itertools.count():
    if time.monotonic() > end:
        break
    if not producer:
        connection = connection.clone().ensure_connection(interval_start=0.1, interval_step=0)
        producer = connection.Producer()
        if ROLE == "ignores_confirms":
            producer.channel.confirm_select()
    try:
        producer.publish(f"order {number}", routing_key="orders", retry=ROLE == "resends", confirm_timeout=5)
    except connection.connection_errors + connection.channel_errors as error:
        print(repr(error), file=sys.stderr)
        connection.collect()
        producer = None
    time.sleep(0.05)
print(number)
