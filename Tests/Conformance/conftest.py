"""Runs the suite against any AMQP 0-9-1 broker, and writes down which cases pass.

usage: pytest Tests/Conformance [--amqp HOST:PORT[,HOST:PORT...]] [--http HOST:PORT] [--table FILE]
                                [--stomp HOST:PORT[,HOST:PORT...]] [--web-stomp URL]
With --amqp, the cases for STOMP and WebSockets are skipped unless their addresses are given too.
"""
import contextlib
import json
import pathlib
import uuid

import pytest
from pika.exceptions import AMQPError

from broker import Broker, x
from local_cluster import OFFSET
from stomp_wire import Stomp, WebSocketStream, local_port

pytest.register_assert_rewrite("raw")

LOCAL_AMQP = ",".join(f"127.0.0.1:{5671 + node + OFFSET}" for node in (1, 2, 3))
LOCAL_STOMP = ",".join(f"127.0.0.1:{local_port(61612, node, OFFSET)}" for node in (1, 2, 3))
LOCAL_WEB_STOMP = f"ws://127.0.0.1:{15711 + OFFSET}/ws"


def pytest_addoption(parser):
    group = parser.getgroup("conformance")
    group.addoption("--amqp", default=LOCAL_AMQP, help="where the broker's nodes take AMQP connections")
    group.addoption("--stomp", help="the STOMP addresses of its nodes")
    group.addoption("--web-stomp", help="its URL for STOMP over WebSocket")
    group.addoption("--http", default=f"127.0.0.1:{15672 + OFFSET}", help="its management API; empty for none")
    group.addoption("--table", help="file to write the outcome of every case to")
    group.addoption("--record", action="store_true", help="record RabbitMQ's answers for test_management_answers.py")


def pytest_configure(config):
    config.addinivalue_line("markers", "differs(reason, rabbitmq, warren): what Warren means to do differently")
    config.addinivalue_line("markers", "delivery: runs with a quorum queue and with a queue without a type")
    config.addinivalue_line("markers", "quorum: a case about delivery that holds only for quorum queues")
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Table(config), "conformance-table")


def pytest_generate_tests(metafunc):
    """Cases about delivery also run with a queue that names no type, unless they are about quorum queues."""
    marker = metafunc.definition.get_closest_marker
    if marker("delivery") and "queue_type" in metafunc.fixturenames and not (marker("quorum") or marker("differs")):
        metafunc.parametrize("queue_type", ["quorum", None], ids=["quorum", "untyped"])


def pytest_runtest_setup(item):
    marker = item.get_closest_marker("differs")
    if marker:
        item.user_properties.append(("differs", [marker.args[0], repr(marker.kwargs)]))


class Table:
    """The outcome of every case, collected where the reports of all workers arrive."""

    def __init__(self, config):
        self.config, self.cases = config, {}

    def pytest_runtest_logreport(self, report):
        case = self.cases.setdefault(report.nodeid.split("Conformance/")[-1], {"outcome": "passed"})
        if report.outcome != "passed":
            case["outcome"] = report.outcome
            crash = getattr(report.longrepr, "reprcrash", None)
            case["because"] = (crash.message if crash else str(report.longrepr)).splitlines()[0][:300]
        for name, value in report.user_properties:
            case[name] = value

    def pytest_sessionfinish(self):
        if not self.config.option.table or not self.cases:
            return
        broker = Broker(self.config.option.amqp, self.config.option.http)
        outcomes = [case["outcome"] for case in self.cases.values()]
        table = {"product": broker.product, "version": broker.version,
                 **{outcome: outcomes.count(outcome) for outcome in ("passed", "failed", "skipped")},
                 "cases": dict(sorted(self.cases.items()))}
        pathlib.Path(self.config.option.table).write_text(json.dumps(table, indent=1, ensure_ascii=False) + "\n")


@pytest.fixture(scope="session")
def broker(request):
    return Broker(request.config.option.amqp, request.config.option.http)


@pytest.fixture
def http(broker):
    if not broker.http:
        pytest.skip("no management API")
    return broker.http


@pytest.fixture
def expected(request, broker):
    """What this broker does where the two differ on purpose."""
    return request.node.get_closest_marker("differs").kwargs["warren" if broker.is_warren else "rabbitmq"]


@pytest.fixture
def connect(broker):
    """Opens connections, all closed at the end."""
    opened = []

    def open_connection(node=0, **parameters):
        opened.append(broker.connect(node, **parameters))
        return opened[-1]

    yield open_connection
    for connection in opened:
        with contextlib.suppress(AMQPError):
            connection.close()


@pytest.fixture
def channel(connect):
    return connect().channel()


@pytest.fixture
def publish(broker):
    """Publishes to a routing key, from another connection, and waits for the confirms."""
    return broker.publish


@pytest.fixture
def fresh(broker):
    """Names that nothing else has; queues and exchanges of these names are deleted at the end."""
    names = []

    def fresh_name(kind="case"):
        names.append(f"{kind}-{uuid.uuid4().hex[:12]}")
        return names[-1]

    yield fresh_name
    for name in names:
        if not name.startswith("exchange-"):
            broker.remove(queue=name)
        if not name.startswith("queue-"):
            broker.remove(exchange=name)


@pytest.fixture
def name(fresh):
    return fresh()


@pytest.fixture
def queue_type():
    return "quorum"


@pytest.fixture
def queue(broker, fresh, queue_type):
    """Declares a durable queue: `queue(max_length=5)` has the argument `x-max-length`."""
    def declare(**arguments):
        name = fresh("queue")
        if queue_type:
            arguments["queue_type"] = queue_type
        elif arguments.keys() & {"delivery_limit", "dead_letter_strategy"}:
            # RabbitMQ accepts these arguments only for a quorum queue.
            arguments["queue_type"] = "quorum"
        broker.stage.queue_declare(name, durable=True, arguments=x(**arguments))
        return name

    return declare


@pytest.fixture
def exchange(broker, fresh):
    """Declares an exchange, and binds queues to it: `exchange("topic", (queue, "a.*"))`."""
    def declare(kind="direct", *bindings, arguments=None, **options):
        name = fresh("exchange")
        broker.stage.exchange_declare(name, kind, arguments=arguments, **options)
        for queue, key, *rest in bindings:
            broker.stage.queue_bind(queue, name, key, *rest)
        return name

    return declare


def address_option(request, name, local):
    """Returns the option's value. The local cluster is the default only if it is the broker under test."""
    value = request.config.getoption(name) or (local if request.config.option.amqp == LOCAL_AMQP else None)
    return value or pytest.skip(f"{name} was not given")


@pytest.fixture
def stomp_socket(request, fresh):
    """Opens STOMP connections without logging in. They are closed before `fresh` deletes the test's queues."""
    nodes = [node.rsplit(":", 1) for node in address_option(request, "--stomp", LOCAL_STOMP).split(",")]
    with contextlib.ExitStack() as opened:
        def open_connection(node=0):
            host, port = nodes[node % len(nodes)]
            return opened.enter_context(contextlib.closing(Stomp.open(int(port), host)))

        yield open_connection


@pytest.fixture
def stomp(stomp_socket):
    """Opens STOMP connections that are logged in."""
    return lambda version="1.2", node=0, **headers: stomp_socket(node).login(version, **headers)


@pytest.fixture
def web_stomp(request, fresh):
    """Opens STOMP connections over WebSocket without logging in."""
    url = address_option(request, "--web-stomp", LOCAL_WEB_STOMP)
    with contextlib.ExitStack() as opened:
        yield lambda suffix="", **options: opened.enter_context(
            contextlib.closing(Stomp(WebSocketStream(url + suffix, **options))))


@pytest.fixture
def letters(queue):
    """A queue for dead letters."""
    return queue()
