"""Small applications that publish and consume payments until they are stopped. Each is named after its bug.

usage: faulty.py NAME...
"""
import itertools
import os
import sys
import threading
import time

import pika


class Application:
    def __init__(self, bug):
        self.bug = bug
        self.sent = 0
        self.charged = set()
        self.has_subscribed = False

    def run(self):
        urls = os.environ["AMQP_URL" if self.bug == "single_address" else "AMQP_URLS"].split(",")
        for url in itertools.cycle(urls):
            parameters = pika.URLParameters(url)
            parameters.client_properties = {"connection_name": self.bug}
            parameters.heartbeat = 0 if self.bug == "no_heartbeat" else 10
            try:
                with pika.BlockingConnection(parameters) as connection:
                    return self.work(connection)
            except pika.exceptions.AMQPError:
                if self.bug == "no_reconnection":
                    threading.Event().wait()
                time.sleep(0.1)

    def work(self, connection):
        channel = connection.channel()
        channel.queue_declare(self.bug, durable=True)
        if self.bug != "no_confirms":
            channel.confirm_delivery()
        if self.bug != "no_prefetch":
            channel.basic_qos(prefetch_count=10)
        if self.bug != "no_resubscription" or not self.has_subscribed:
            channel.basic_consume(self.bug, self.handle, auto_ack=self.bug == "automatic_acknowledgement")
            self.has_subscribed = True
        while self.bug != "closes_on_purpose" or self.sent < 30:
            channel.basic_publish("", "misspelt" if self.bug == "unroutable" else self.bug, str(self.sent))
            self.sent += 1
            connection.sleep(0.1)

    def handle(self, channel, method, _, payment):
        if self.bug == "not_idempotent" and payment in self.charged:
            print("charged twice:", int(payment), flush=True)
        self.charged.add(payment)
        if self.bug != "automatic_acknowledgement":
            channel.basic_ack(method.delivery_tag)


if __name__ == "__main__":
    for name in sys.argv[1:]:
        threading.Thread(target=Application(name).run).start()
