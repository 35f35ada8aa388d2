"""Connections to the cluster under test, and further brokers, which are closed after use."""
import contextlib
import itertools
import time
import uuid

import pika
import pytest

from http_requests import JSON, json_request
from local_cluster import amqp_port, http_port
from peers import Proxy, RabbitMQCluster, WarrenCluster
from single import Node
from waiting import waiter


@pytest.fixture
def connect():
    """Opens pika connections to a node; all are closed at the end of the test."""
    opened = []

    def open_connection(node=1, **parameters):
        # A blocking connection sends no heartbeats while the test does something else.
        parameters.setdefault("heartbeat", 150)
        connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", amqp_port(node), **parameters))
        opened.append(connection)
        return connection

    yield open_connection
    for connection in opened:
        try:
            if connection.is_open:
                connection.close()
        except pika.exceptions.AMQPError:
            pass  # The broker was first: its virtual host or user is gone.


class Management:
    """The management API of a node, asked by guest."""

    def __init__(self, port):
        self.address = f"http://127.0.0.1:{port}/api/"

    def ask(self, method, path, body=None):
        """Status and JSON of an answer; None for an empty one."""
        return json_request(method, self.address + path, body, headers=JSON)

    def get(self, path):
        status, body = self.ask("GET", path)
        assert status == 200, body
        return body

    def put(self, path, body):
        return self.ask("PUT", path, body)[0]

    def delete(self, path):
        return self.ask("DELETE", path)[0]

    # Other nodes hear of a change a moment later.
    wait = staticmethod(waiter(10))


@pytest.fixture
def management():
    """Makes the management API of a node."""
    return lambda node=1: Management(http_port(node))


@pytest.fixture
def name(request):
    """A name nothing else has."""
    return f"{request.node.name.split('[')[0]}-{uuid.uuid4().hex[:8]}"


def process_until(connection, condition, seconds=10):
    """Serves the connection until the condition holds."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "it did not come"
        connection.process_data_events(time_limit=0.05)


def take(channel, queue, count, **options):
    """Consumes exactly `count` messages and returns (method, properties, body) of each."""
    taken = []
    options.setdefault("inactivity_timeout", 10)
    for method, properties, body in channel.consume(queue, **options):
        assert method is not None, f"only {len(taken)} of {count} messages came"
        taken.append((method, properties, body))
        if not options.get("auto_ack"):
            channel.basic_ack(method.delivery_tag)
        if len(taken) == count:
            break
    channel.cancel()
    return taken


@pytest.fixture
def node(tmp_path):
    """Starts nodes; all are gone at the end of the test."""
    started = []

    def start(*settings):
        started.append(Node(tmp_path, *settings))
        return started[-1]

    yield start
    for one in started:
        one.stop()


@pytest.fixture(scope="session")
def rabbitmq(tmp_path_factory):
    """One RabbitMQ node. All tests share it because it starts slowly, so each must use names of its own."""
    with RabbitMQCluster(tmp_path_factory.mktemp("rabbitmq")) as cluster:
        yield cluster[0]


@pytest.fixture
def warren_cluster(tmp_path):
    """Starts further clusters with different names: `warren_cluster(size, *settings)`."""
    numbers = itertools.count(1)
    with contextlib.ExitStack() as stack:
        def start(size=1, *settings, name=None):
            unique = f"peer{next(numbers)}"
            return stack.enter_context(WarrenCluster(tmp_path / unique, size, *settings, name=name or unique))

        yield start


@pytest.fixture
def proxy():
    """Starts proxies: `proxy(target_port)`."""
    with contextlib.ExitStack() as stack:
        yield lambda target, port=None: stack.enter_context(contextlib.closing(Proxy(target, port)))


@pytest.fixture
def api(management):
    """The management API of the first node."""
    return management(1)


@pytest.fixture(scope="module")
def warren(tmp_path_factory):
    with WarrenCluster(tmp_path_factory.mktemp("warren")) as cluster:
        yield cluster[0]
