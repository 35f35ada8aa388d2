"""The broker under test as a client sees it, and what most cases do to it."""
import base64
import contextlib
import json
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

import pika
import pytest
from pika.exceptions import AMQPError, ChannelClosedByBroker, ConnectionClosedByBroker, NackError, UnroutableError

from waiting import waiter

CLOSED = (ChannelClosedByBroker, ConnectionClosedByBroker)
wait_for = waiter(15, pause=0.02)


def differs(reason, *, rabbitmq, warren):
    """Marks a case in which Warren means to do something else; the fixture `expected` is what this broker does."""
    return pytest.mark.differs(reason, rabbitmq=rabbitmq, warren=warren)


class Broker:
    """The broker under test, and a connection of its own that sets the stage and clears it."""

    def __init__(self, amqp, http):
        self.nodes = [(host, int(port)) for host, port in (node.rsplit(":", 1) for node in amqp.split(","))]
        self.http = Management(http) if http else None
        self.connection = self.connect()
        properties = self.connection._impl.server_properties
        self.product, self.version = properties["product"], properties["version"]
        self.is_warren = self.product == "Warren"

    def connect(self, node=0, **parameters):
        host, port = self.nodes[node % len(self.nodes)]
        parameters = {"heartbeat": 0, "blocked_connection_timeout": 30, "socket_timeout": 20, **parameters}
        return pika.BlockingConnection(pika.ConnectionParameters(host, port, **parameters))

    @property
    def stage(self):
        """A channel with confirms, opened anew after an error."""
        if not self.connection.is_open:
            self.connection = self.connect()
        if getattr(self, "channel", None) is None or not self.channel.is_open:
            self.channel = self.connection.channel()
            self.channel.confirm_delivery()
        return self.channel

    def publish(self, key, *bodies, exchange="", mandatory=False, **properties):
        """Publishes messages and returns when all are confirmed."""
        for body in bodies:
            self.stage.basic_publish(exchange, key, body, pika.BasicProperties(**properties), mandatory=mandatory)

    def count(self, queue):
        """How many messages are ready."""
        return self.stage.queue_declare(queue, passive=True).method.message_count

    def has(self, queue):
        """Whether the queue exists."""
        try:
            self.stage.queue_declare(queue, passive=True)
        except ChannelClosedByBroker as error:
            assert error.reply_code == 404, error
            return False
        return True

    def routes(self, queue):
        """Whether the queue exists, without touching it: each time there is one more message in it."""
        try:
            self.publish(queue, b"", mandatory=True)
        except UnroutableError:
            return False
        except NackError:
            pass  # it is being deleted
        return True

    def remove(self, queue=None, exchange=None):
        """Deletes what a case has left."""
        with contextlib.suppress(AMQPError):
            self.stage.queue_delete(queue) if queue else self.stage.exchange_delete(exchange)


class Management:
    """The HTTP API."""

    def __init__(self, address, user="guest", password="guest"):
        self.address = address
        self.authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    def request(self, method, path, body=None):
        """Status and decoded body; a name in the path comes quoted: see `path`."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            f"http://{self.address}/api/{path}", method=method, data=data,
            headers={"Authorization": self.authorization, "Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                status, text = answer.status, answer.read()
        except urllib.error.HTTPError as error:
            status, text = error.code, error.read()
        try:
            return status, json.loads(text)
        except ValueError:
            return status, text.decode(errors="replace")

    def do(self, method, path, body=None):
        """The answer to a request that has to succeed."""
        status, answer = self.request(method, path, body)
        assert status < 300, f"{method} {path}: {status} {answer}"
        return answer

    def get(self, path):
        return self.do("GET", path)

    def put(self, path, body=None):
        return self.do("PUT", path, {} if body is None else body)


def path(*parts):
    """A path of the HTTP API: names may hold slashes."""
    return "/".join(urllib.parse.quote(part, safe="") for part in parts)


def x(**arguments):
    """Queue arguments: `x(max_length=5)` is `{"x-max-length": 5}`."""
    return {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}


@contextlib.contextmanager
def refused(code, text=""):
    """The broker closes the channel, or the connection, with this reply code and a text that holds this."""
    with pytest.raises(CLOSED) as closed:
        yield
    assert closed.value.reply_code == code, closed.value
    assert text in closed.value.reply_text, closed.value


def outcome(call, *arguments, **options):
    """`"ok"`, or the reply code that the call is refused with."""
    try:
        call(*arguments, **options)
    except CLOSED as error:
        return error.reply_code
    return "ok"


def closing(channel):
    """Raises what the broker closes the channel or its connection with, after a method that has no answer."""
    deadline = time.monotonic() + 10
    while channel.is_open and time.monotonic() < deadline:
        channel.connection.process_data_events(time_limit=0.02)
    if channel._closing_reason:
        raise channel._closing_reason


class Message:
    """A message as it was delivered."""

    def __init__(self, method, properties, body):
        self.method, self.properties, self.body = method, properties, body
        self.tag, self.redelivered = method.delivery_tag, method.redelivered
        self.exchange, self.key = method.exchange, method.routing_key
        self.headers = properties.headers or {}
        self.deaths = self.headers.get("x-death", [])

    def __repr__(self):
        return f"<{self.body[:40]!r} {self.headers}>"


def get(channel, queue, seconds=15, auto_ack=False):
    """The next message of a queue, which may be on its way there."""
    def found():
        method, properties, body = channel.basic_get(queue, auto_ack=auto_ack)
        return method and Message(method, properties, body)

    return wait_for(found, seconds, what=f"a message in {queue}")


def take(channel, queue, count):
    """That many messages, which are then gone."""
    return [get(channel, queue, auto_ack=True) for _ in range(count)]


def bodies(messages):
    return [message.body for message in messages]


def is_empty(channel, queue):
    return channel.basic_get(queue)[0] is None


class Consumer:
    """A consumer that keeps what it gets."""

    def __init__(self, channel, queue, **options):
        self.channel, self.messages, self.cancelled = channel, [], False
        channel.add_on_cancel_callback(self._cancelled)
        self.tag = channel.basic_consume(queue, self._received, **options)

    def _received(self, _channel, method, properties, body):
        self.messages.append(Message(method, properties, body))

    def _cancelled(self, frame):
        self.cancelled = self.cancelled or frame.method.consumer_tag == self.tag

    @property
    def bodies(self):
        return bodies(self.messages)

    def wait(self, count, seconds=15):
        """The messages, once there are so many."""
        wait_for(lambda: len(self.messages) >= count, seconds, connection=self.channel.connection,
                 what=f"{count} messages instead of {self.bodies[:20]}")
        return self.messages

    def rest(self, seconds=0.25):
        """The messages there are when none has come for a while: to show that no more come."""
        count = -1
        while count != len(self.messages):
            count = len(self.messages)
            self.channel.connection.sleep(seconds)
        return self.messages

    def ack(self, message, **options):
        self.channel.basic_ack(message.tag, **options)


def in_background(call, *arguments):
    """Runs what blocks until the case does something else; `join` gives the result."""
    result = []
    thread = threading.Thread(target=lambda: result.append(call(*arguments)), daemon=True)
    thread.start()

    def join(seconds=15):
        thread.join(seconds)
        return result[0]

    return join


def numbers(count, start=0):
    return [b"%d" % number for number in range(start, start + count)]
