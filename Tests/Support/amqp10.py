"""AMQP 1.0 connections with Qpid Proton's blocking client. Set PN_TRACE_FRM=1 to see their frames.

Test modules load this file as a pytest plugin. amqp10_wire.py sends the frames that Proton cannot send.
"""
import contextlib
import urllib.parse
import uuid

import pytest
from proton import Delivery, Described, Message, ProtonException, Timeout, symbol
from proton.reactor import Filter, LinkOption
from proton.utils import BlockingConnection

from local_cluster import OFFSET

TIMEOUT = 20


def queue_address(queue):
    return f"/queues/{urllib.parse.quote(queue, safe='')}"


def exchange_address(exchange, key=None):
    parts = [exchange] if key is None else [exchange, key]
    return "/exchanges/" + "/".join(urllib.parse.quote(part, safe="") for part in parts)


def with_symbol_keys(mapping):
    """Returns the mapping with symbols as keys, as annotations and link properties need them."""
    return {symbol(key): value for key, value in mapping.items()}


def data_message(body, annotations=None, **fields):
    """Returns a durable message whose body is one data section."""
    return Message(
        body, inferred=True, annotations=annotations and with_symbol_keys(annotations), **{"durable": True, **fields})


def source_filters(mapping):
    """Returns the link option for source filters. Each filter is named after its descriptor."""
    return Filter({symbol(name): Described(symbol(name), value) for name, value in mapping.items()})


class CallbackLinkOption(LinkOption):
    """A link option that calls a function with the link before it is attached."""

    def __init__(self, function):
        self.function = function

    def apply(self, link):
        self.function(link)


def link_properties(mapping):
    return CallbackLinkOption(lambda link: setattr(link, "properties", with_symbol_keys(mapping)))


class Receiver:
    """A receiving link that has only the credit that the test grants."""

    def __init__(self, client, blocking):
        self.client, self.blocking, self.link = client, blocking, blocking.link
        self.incoming = blocking.fetcher.incoming

    def grant(self, credit):
        self.link.flow(credit)
        self.client.flush()

    def receive(self):
        """Returns the next message and its delivery, and grants one credit if the link has none."""
        if not self.incoming and not self.link.credit:
            self.link.flow(1)
        self.client.wait(lambda: self.incoming, msg="waiting for a message")
        message, delivery = self.incoming.popleft()
        # Proton returns a view of memory that it frees with the message.
        if isinstance(message.body, memoryview):
            message.body = bytes(message.body)
        return message, delivery

    def take(self, count=1):
        """Receives and accepts `count` messages, and returns them."""
        self.link.flow(max(0, count - len(self.incoming) - self.link.credit))
        messages = []
        for _ in range(count):
            message, delivery = self.receive()
            delivery.update(Delivery.ACCEPTED)
            delivery.settle()
            messages.append(message)
        self.client.flush()
        return messages

    def drain(self, credit=1000):
        """Receives and accepts all messages that the queue has now, up to `credit`, and returns them."""
        self.link.drain(credit)
        self.client.wait(lambda: not self.link.draining() and not self.link.queued, msg="draining")
        self.link.drain_mode = False
        return self.take(len(self.incoming))

    def settle(self, delivery, outcome=Delivery.ACCEPTED, failed=False, undeliverable=False, annotations=None):
        """The last three arguments are the fields of the outcome `MODIFIED`."""
        delivery.local.failed, delivery.local.undeliverable = failed, undeliverable
        if annotations:
            delivery.local.annotations = with_symbol_keys(annotations)
        delivery.update(outcome)
        delivery.settle()
        self.client.flush()

    def is_silent(self, seconds=0.3):
        """Returns whether no message arrives in that time."""
        with contextlib.suppress(Timeout):
            self.client.wait(lambda: self.incoming, timeout=seconds)
        return not self.incoming

    def close(self):
        self.blocking.close()


class Client(BlockingConnection):
    """A connection with one session. A link that the server detaches raises `proton.utils.LinkDetached`."""

    def __init__(self, port, user="guest", password="guest", vhost=None, scheme="amqp", host="127.0.0.1", **options):
        if user:
            options = {"user": user, "password": password, "allowed_mechs": "PLAIN", **options}
        if vhost:
            options["virtual_host"] = f"vhost:{vhost}"
        self.links = 0
        super().__init__(f"{scheme}://{host}:{port}", timeout=TIMEOUT, **options)

    def sender(self, address, *options):
        """Returns a `proton.utils.BlockingSender`. The address None is the anonymous relay."""
        return self.create_sender(address, name=self._link_name(), options=list(options))

    def receiver(self, address, *options, dynamic=False):
        blocking = self.create_receiver(address, name=self._link_name(), dynamic=dynamic, options=list(options))
        return Receiver(self, blocking)

    def publish(self, address, *messages):
        """Sends the messages on a new link and checks that all are accepted. Bytes become a data section."""
        sender = self.sender(address)
        deliveries = [sender.link.send(data_message(one) if isinstance(one, bytes) else one) for one in messages]
        self.wait(lambda: all(delivery.settled for delivery in deliveries), msg="waiting for outcomes")
        assert [delivery.remote_state for delivery in deliveries] == [Delivery.ACCEPTED] * len(messages)
        for delivery in deliveries:
            delivery.settle()
        sender.close()

    def take(self, address, count=1):
        """Receives and accepts `count` messages on a new link, and returns them."""
        receiver = self.receiver(address)
        messages = receiver.take(count)
        receiver.close()
        return messages

    def flush(self):
        """Writes the frames that are pending. Proton does I/O only while the client waits."""
        self.wait(lambda: self.conn.transport.pending() <= 0, msg="writing")

    def _link_name(self):
        self.links += 1
        return f"link-{self.links}"


@pytest.fixture
def proton_connect():
    """Opens a `Client` to a node of the cluster, or to `port`. All are closed at the end of the test."""
    opened = []

    def open_connection(node=1, port=None, **options):
        opened.append(Client(port or 5671 + node + OFFSET, **options))
        return opened[-1]

    yield open_connection
    for client in opened:
        with contextlib.suppress(ProtonException):
            client.close()


class Queue:
    """A durable queue of the cluster, which is a quorum queue unless the arguments say otherwise."""

    def __init__(self, api, arguments):
        self.api, self.name = api, f"amqp10-{uuid.uuid4().hex[:12]}"
        self.address, self.path = queue_address(self.name), f"queues/%2F/{self.name}"
        assert api.put(self.path, {"durable": True, "arguments": {"x-queue-type": "quorum", **arguments}}) == 201

    def bind(self, exchange, key, arguments=None):
        binding = {"routing_key": key, "arguments": arguments or {}}
        assert self.api.ask("POST", f"bindings/%2F/e/{exchange}/q/{self.name}", binding)[0] == 201

    def await_counts(self, ready, unacknowledged=0):
        def has_counts():
            queue = self.api.get(self.path)
            return (queue.get("messages_ready"), queue.get("messages_unacknowledged")) == (ready, unacknowledged)

        self.api.wait(has_counts)

    def delete(self):
        self.api.delete(self.path)


@pytest.fixture
def new_queue(management):
    """Declares a `Queue` for the test. The keyword `max_length` stands for the argument `x-max-length`."""
    with contextlib.ExitStack() as stack:
        def declare(**arguments):
            queue = Queue(management(), {"x-" + key.replace("_", "-"): value for key, value in arguments.items()})
            stack.callback(queue.delete)
            return queue

        yield declare
