"""Runs docs/examples/haproxy.cfg, unchanged, on the workstation of the clustering guide's cluster."""
import contextlib
import csv
import os
import queue
import signal
import socket
import ssl
import subprocess

import pika
import pytest
from machine import needs_root
from manual import DOCS, code_blocks, sections
from manual_site import WORKSTATION, Deployment
from namespaces import in_namespace
from waiting import wait_for

pytestmark = needs_root

URL = "amqps://shop:choose-another-password@localhost/shop"


class Proxy:
    def __init__(self, deployment):
        self.deployment, self.nodes = deployment, deployment.nodes
        self.namespace = deployment.machines.name(WORKSTATION)
        self.log = deployment.path(WORKSTATION, "haproxy.log")

    def statistics(self, section, field):
        """One column of HAProxy's statistics, by the name of the row. Empty until HAProxy has started."""
        with in_namespace(self.namespace), socket.socket() as stream:
            if stream.connect_ex(("127.0.0.1", 5669)) != 0:
                return {}
            stream.sendall(b"show stat\n")
            with stream.makefile() as lines:
                return {row["svname"]: row[field] for row in csv.DictReader(lines) if row["# pxname"] == section}

    def await_status(self, section, status, nodes):
        wait_for(lambda: {self.statistics(section, "status").get(f"warren-{node}") for node in nodes} == {status},
                 what=f"{status} in {section}", describe=self.log.read_text)

    def await_all_up(self):
        for section in ("ready", "alive", "amqp"):
            self.await_status(section, "UP", self.nodes)

    def await_verdicts(self):
        """Waits for three times as many checks as it takes to drop every node."""
        def count():
            return int(self.statistics("verdict", "req_tot")["FRONTEND"])

        enough = count() + 3 * 7 * len(self.nodes)
        wait_for(lambda: count() > enough)

    def connect(self):
        """Returns the node that HAProxy chose, and a connection without heartbeats, which never gives up by itself."""
        parameters = pika.URLParameters(URL + "?heartbeat=0")
        context = ssl.create_default_context(cafile=self.deployment.path(WORKSTATION, "home/ca.pem"))
        parameters.ssl_options = pika.SSLOptions(context, parameters.host)
        before = self.statistics("amqp", "stot")
        with in_namespace(self.namespace):
            connection = pika.Connection(parameters)
        after = self.statistics("amqp", "stot")
        [node] = [node for node in self.nodes if after[f"warren-{node}"] != before[f"warren-{node}"]]
        return node, connection

    @contextlib.contextmanager
    def frozen(self, *nodes):
        """The kernel still accepts the connections of these nodes."""
        processes = [int(self.deployment.path(node, "pid").read_text()) for node in nodes]
        try:
            for process in processes:
                os.kill(process, signal.SIGSTOP)
            yield
        finally:
            for process in processes:
                os.kill(process, signal.SIGCONT)

    @contextlib.contextmanager
    def cut_off(self, node):
        self.deployment.machines.cut_off(node)
        try:
            yield
        finally:
            self.deployment.machines.heal(node)


@contextlib.contextmanager
def running_proxy(directory):
    [settings] = code_blocks(sections("clustering")["Put HAProxy in front"], "ini")
    with contextlib.ExitStack() as stack:
        deployment = Deployment(directory)
        stack.callback(deployment.remove)
        deployment.set_up(settings, balancer="localhost")
        proxy = Proxy(deployment)
        (directory / "statistics.cfg").write_text("global\n    stats socket ipv4@127.0.0.1:5669\n")
        process = stack.enter_context(subprocess.Popen(
            ["ip", "netns", "exec", proxy.namespace, "/usr/sbin/haproxy", "-db", "-f", DOCS / "examples/haproxy.cfg",
             "-f", directory / "statistics.cfg"], stderr=stack.enter_context(proxy.log.open("w"))))
        stack.callback(process.kill)
        yield proxy


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with running_proxy(tmp_path_factory.mktemp("site")) as proxy:
        yield proxy


@pytest.fixture
def clients(proxy):
    """A connection to each node, by the node's number."""
    proxy.await_all_up()
    wait_for(lambda: proxy.statistics("amqp", "scur")["BACKEND"] == "0")
    clients = dict(proxy.connect() for _ in proxy.nodes)
    assert sorted(clients) == proxy.nodes
    yield clients
    for connection in clients.values():
        connection.abort()


def assert_served(connection):
    answers = queue.SimpleQueue()
    channel = connection.channel(timeout=30)
    channel.queue_declare("orders", durable=True, timeout=30)
    channel.confirm_delivery(answers.put, timeout=30)
    channel.basic_publish("", "orders", b"order")
    assert isinstance(answers.get(timeout=30).method, pika.spec.Basic.Ack)


def assert_new_clients_avoid(proxy, node):
    for other, connection in [proxy.connect() for _ in proxy.nodes]:
        with connection:
            assert other != node
            assert_served(connection)


def test_nodes_under_load_keep_their_clients(proxy, clients):
    before = proxy.statistics("amqp", "chkdown")
    proxy.deployment.shell(WORKSTATION, f"warren measure --amqp {URL} --cacert ca.pem --rate 20000 --size 1024 --for 2")
    assert proxy.statistics("amqp", "chkdown") == before, proxy.log.read_text()
    for connection in clients.values():
        assert_served(connection)


@pytest.mark.parametrize("fault, node", [("frozen", 1), ("cut_off", 2)])
def test_only_the_clients_of_a_failed_machine_are_moved(proxy, clients, fault, node):
    with getattr(proxy, fault)(node):
        wait_for(lambda: clients[node].is_closed, describe=proxy.log.read_text)
        assert_new_clients_avoid(proxy, node)
        for other in clients.keys() - {node}:
            assert_served(clients[other])
    proxy.await_all_up()


def test_nobody_is_disconnected_when_all_nodes_are_silent(proxy, clients):
    with proxy.frozen(*proxy.nodes):
        proxy.await_status("alive", "DOWN", proxy.nodes)
        proxy.await_verdicts()
    proxy.await_all_up()
    for connection in clients.values():
        assert_served(connection)


def test_a_node_that_is_not_ready_keeps_its_clients_and_gets_no_new_ones(proxy, clients):
    """The node is cut off from its peers, but not from the proxy."""
    machines = proxy.deployment.machines
    rule = f"INPUT -i eth0 ! -s {machines.address(WORKSTATION)} -j DROP"
    machines.filter(machines.name(3), f"-A {rule}")
    try:
        proxy.await_status("amqp", "NOLB", [3])
        assert_new_clients_avoid(proxy, 3)
    finally:
        machines.filter(machines.name(3), f"-D {rule}")
    proxy.await_all_up()
    assert_served(clients[3])
