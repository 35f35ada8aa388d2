"""Publishes to queues of the local cluster, reads them back, and checks that nothing is lost."""
import threading
import time

import pika

from channels import PERSISTENT, confirming, publish_and_close
from local_cluster import connect, wait_for

# Seconds between the messages of a background load. Without a pause, the load would occupy a whole processor.
PUBLISH_INTERVAL = 0.01


class Publisher(threading.Thread):
    """Publishes with confirms, one at a time, until it is stopped or its connection breaks."""

    padding = b""

    def __init__(self, node, queue, mark, pause=0):
        super().__init__(daemon=True)
        self.node, self.queue, self.mark, self.pause = node, queue, mark, pause
        self.confirmed, self.sent, self.stopped = [], 0, threading.Event()
        self.start()

    def run(self):
        try:
            channel = confirming(connect(self.node))
            while not self.stopped.wait(self.pause):
                body = f"{self.mark}-{self.sent}".encode()
                self.sent += 1
                channel.basic_publish("", self.queue, body + self.padding, PERSISTENT)
                self.confirmed.append(body)
            channel.connection.close()
        except (pika.exceptions.AMQPError, OSError):
            pass

    def stop(self):
        self.stopped.set()
        self.join(30)
        assert not self.is_alive()
        return self.confirmed


def drain(queue, node=1, **parameters):
    """Consumes all messages of the queue, and returns their bodies in order."""
    connection = connect(node, **parameters)
    channel = connection.channel()
    expected = channel.queue_declare(queue, passive=True).method.message_count
    channel.basic_qos(prefetch_count=200)
    bodies = []
    if expected:
        for method, _, body in channel.consume(queue, inactivity_timeout=10):
            assert method is not None, f"{len(bodies)} of {expected} messages came"
            bodies.append(body)
            channel.basic_ack(method.delivery_tag)
            if len(bodies) == expected:
                break
        channel.cancel()
    connection.close()
    return bodies


def judge(confirmed, bodies):
    """Asserts that no confirmed message is missing, none is duplicated, and each publisher's messages are in order.

    A body has the form MARK-NUMBER, where the mark identifies the publisher.
    """
    assert len(bodies) == len(set(bodies)), "a message is there twice"
    missing = set(confirmed) - set(bodies)
    assert not missing, f"{len(missing)} confirmed messages are lost"
    marks = {body.split(b"-")[0] for body in bodies}
    for mark in marks:
        numbers = [int(body.split(b"-")[1]) for body in bodies if body.startswith(mark + b"-")]
        assert numbers == sorted(numbers)


def short(bodies):
    """Returns the bodies without their padding."""
    return [b"-".join(body.split(b"-")[:2]) for body in bodies]


class Load(threading.Thread):
    """Publishes to all queues in turn over one connection. `gaps` has the wait for each confirm, in seconds."""

    def __init__(self, node, queues, mark):
        super().__init__(daemon=True)
        self.node, self.queues, self.mark = node, queues, mark
        self.confirmed = {queue: [] for queue in queues}
        self.gaps, self.error, self.stopped = [], None, threading.Event()
        self.start()

    def run(self):
        try:
            channel = confirming(connect(self.node))
            number = 0
            while not self.stopped.wait(PUBLISH_INTERVAL):
                queue = self.queues[number % len(self.queues)]
                body = b"%s-%d" % (self.mark, number)
                began = time.monotonic()
                channel.basic_publish("", queue, body, PERSISTENT)
                self.gaps.append(time.monotonic() - began)
                self.confirmed[queue].append(body)
                number += 1
            channel.connection.close()
        except (pika.exceptions.AMQPError, OSError) as error:
            self.error = error

    def stop(self):
        self.stopped.set()
        self.join(30)
        assert not self.is_alive() and self.error is None, f"node {self.node}: {self.error!r}"
        return self.confirmed


def fill(queues, messages):
    """Publishes without confirms, waits until all messages are stored, and returns the bodies by queue."""
    connection = connect(1)
    channel = connection.channel()
    bodies = {queue: [] for queue in queues}
    for queue in queues:
        channel.queue_declare(queue, durable=True)
    for number in range(messages):
        queue = queues[number % len(queues)]
        bodies[queue].append(b"f-%d" % number)
        channel.basic_publish("", queue, b"f-%d" % number, PERSISTENT)
    wait_for(
        lambda: sum(channel.queue_declare(queue, passive=True).method.message_count for queue in queues) == messages,
        seconds=120, what="all messages in their queues")
    connection.close()
    return bodies


def declare(node, queue, vhost="/", arguments=None):
    connection = connect(node, virtual_host=vhost)
    connection.channel().queue_declare(queue, durable=True, arguments=arguments)
    connection.close()


def publish(node, queue, count, size=100, vhost="/"):
    """Publishes with confirms. Each body starts with the message's number."""
    bodies = ((b"%08d" % number).ljust(size, b".") for number in range(count))
    publish_and_close(connect(node, virtual_host=vhost), queue, bodies)


def count(node, queue, vhost="/"):
    """Returns the number of ready messages, or None while the node or the queue is unavailable."""
    try:
        connection = connect(node, virtual_host=vhost, blocked_connection_timeout=5, socket_timeout=5)
        found = connection.channel().queue_declare(queue, passive=True).method.message_count
        connection.close()
        return found
    except (pika.exceptions.AMQPError, OSError):
        return None
