"""Compares `warren measure`, given only AMQP addresses, with an independent client."""
import contextlib
import datetime
import os
import signal
import socket
import subprocess
import threading
import time

import pytest
from authority import Authority
from machine import needs_root
from measuring import measuring
from namespaces import Machines, in_namespace
from peers import RabbitMQCluster, WarrenCluster
from single import free_port
from waiting import wait_for

pytestmark = needs_root


@pytest.fixture
def namespace():
    machines = Machines(1)
    try:
        with in_namespace(machines.name(1)):
            yield
    finally:
        machines.remove()


@contextlib.contextmanager
def haproxy(directory, cluster):
    """Runs HAProxy with TLS termination, and yields the options that reach it. The first node is only its backup."""
    certificate, key = Authority(directory).sign("proxy", "/CN=localhost")
    (directory / "both.pem").write_text(certificate.read_text() + key.read_text())
    port = free_port()
    servers = "".join(
        f"  server node{index} 127.0.0.1:{node.amqp}{'' if index else ' backup'}\n"
        for index, node in enumerate(cluster.nodes))
    (directory / "haproxy.cfg").write_text(
        "listen amqp\n  mode tcp\n  timeout connect 1s\n  timeout client 1m\n  timeout server 1m\n  option redispatch\n"
        f"  bind 127.0.0.1:{port} ssl crt {directory}/both.pem\n{servers}")

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", directory / "haproxy.cfg"]) as process:
        try:
            wait_for(is_listening)
            yield ["--amqp", f"amqps://guest:guest@localhost:{port}", "--cacert", directory / "ca.pem"]
        finally:
            process.kill()


class ReferencePublisher(threading.Thread):
    """Publishes to a queue with one confirm at a time, and records the time of each confirm."""

    def __init__(self, node, queue):
        super().__init__(daemon=True)
        self.node, self.queue, self.confirms, self.is_over = node, queue, [], threading.Event()
        self.start()

    def run(self):
        with self.node.channel() as channel:
            channel.confirm_delivery()
            while not self.is_over.wait(0.002):
                channel.basic_publish("", self.queue, b"witness")
                self.confirms.append(time.time())

    def await_confirms(self):
        count = len(self.confirms)
        wait_for(lambda: len(self.confirms) > count + 200, 120)

    def longest_gap_ms(self):
        self.is_over.set()
        self.join()
        return 1000 * max(later - earlier for earlier, later in zip(self.confirms, self.confirms[1:], strict=False))


@pytest.mark.parametrize("broker, fault", [
    ("warren", "pause"), ("warren", "kill"), ("haproxy", "pause"), ("rabbitmq", "pause"),
    pytest.param("haproxy", "kill", marks=pytest.mark.long), pytest.param("rabbitmq", "kill", marks=pytest.mark.long),
])
def test_measured_outage_agrees_with_an_independent_client(namespace, tmp_path, broker, fault):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context((RabbitMQCluster if broker == "rabbitmq" else WarrenCluster)(tmp_path, 3))
        options = ["--amqp", ",".join(cluster.uris())]
        if broker == "haproxy":
            options = stack.enter_context(haproxy(tmp_path, cluster))
        measurement = stack.enter_context(measuring(tmp_path, *options, "--min-outage", "5ms", "--patience", 30))
        queue = wait_for(lambda: [
            queue for queue in cluster[0].get("queues") if "backlog" not in queue["name"] and queue.get("leader")])[0]
        leader = cluster.named(queue["leader"])
        if broker == "haproxy":
            # The queue was declared through one of the proxy's active nodes, so move its leader to the backup node.
            cluster[0].require("POST", f"queues/quorum/%2F/{queue['name']}/transfer", {"node": cluster[0].name})
            leader = cluster[0]
        reference = ReferencePublisher(cluster[1], queue["name"])
        reference.await_confirms()
        began = time.time()
        del reference.confirms[:-1]
        if fault == "kill":
            leader.kill()
        else:
            os.killpg(leader.process.pid, signal.SIGSTOP)
            # The length of the pause is the fault itself.
            time.sleep(2)
            os.killpg(leader.process.pid, signal.SIGCONT)
        reference.await_confirms()
        reference_ms, ended_at = reference.longest_gap_ms(), time.time()
        status, results = measurement.finish()
    start = datetime.datetime.fromisoformat(results["began"]).timestamp()
    outages = [outage for outage in results["outages"] if began - 0.05 < start + outage["at_ms"] / 1000 < ended_at]
    measured_ms = max((outage["confirm_ms"] or 0 for outage in outages), default=0)
    print(f"{broker}, {fault}: measure {measured_ms:.1f} ms, witness {reference_ms:.1f} ms")
    assert measured_ms == pytest.approx(reference_ms, rel=0.1, abs=20)
    assert (status, results["lost"]) == (0, 0) and all(outage["cause"] is None for outage in results["outages"])
