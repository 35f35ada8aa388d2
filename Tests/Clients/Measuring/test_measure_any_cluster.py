"""Compares `warren measure`, given only AMQP addresses, with an independent client and with known causes."""
import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import time

import pytest
from authority import Authority
from machine import needs_root
from measuring import ReferencePublisher, measuring
from namespaces import Machines, in_namespace
from peers import RabbitMQCluster, WarrenCluster
from single import BINARY, free_port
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


def measured_queue(cluster):
    return wait_for(lambda: [
        queue for queue in cluster[0].get("queues")
        if re.fullmatch(r"warren\.measure\.\w+", queue["name"]) and queue.get("leader")])[0]


def outages_ms(directory, broker, fault):
    """Returns the figure of `measure` that is closest to the independent client's, and that client's."""
    directory.mkdir()
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context((RabbitMQCluster if broker == "rabbitmq" else WarrenCluster)(directory, 3))
        options = ["--amqp", ",".join(cluster.uris())]
        if broker == "haproxy":
            options = stack.enter_context(haproxy(directory, cluster))
        measurement = stack.enter_context(measuring(directory, *options, "--min-outage", "5ms", "--patience", 30))
        queue = measured_queue(cluster)
        leader = cluster.named(queue["leader"])
        if broker == "haproxy":
            # The queue was declared through one of the proxy's active nodes, so move its leader to the backup node.
            cluster[0].require("POST", f"queues/quorum/%2F/{queue['name']}/transfer", {"node": cluster[0].name})
            leader = cluster[0]
        reference = ReferencePublisher(cluster[2 if leader is cluster[1] else 1].connect, queue["name"])
        reference.begin()
        if fault == "kill":
            leader.kill()
        else:
            os.killpg(leader.process.pid, signal.SIGSTOP)
            # The length of the pause is the fault itself.
            time.sleep(2)
            os.killpg(leader.process.pid, signal.SIGCONT)
        reference_ms = reference.longest_gap_ms()
        status, results = measurement.finish()
    low, high = reference.longest_outage_ms(results, "confirm_ms")
    print(f"{broker}, {fault}: measure {low:.1f} to {high:.1f} ms, witness {reference_ms:.1f} ms")
    assert (status, results["lost"]) == (0, 0) and all(outage["cause"] is None for outage in results["outages"])
    return min(max(low, reference_ms), high), reference_ms


@pytest.mark.parametrize("broker, fault", [
    ("warren", "pause"), ("warren", "kill"), ("haproxy", "pause"), ("rabbitmq", "pause"),
    pytest.param("haproxy", "kill", marks=pytest.mark.long), pytest.param("rabbitmq", "kill", marks=pytest.mark.long),
])
def test_measured_outage_agrees_with_an_independent_client(namespace, tmp_path, broker, fault):
    # A busy machine holds up either client now and then. An error of `measure` would show in every trial.
    trials = (outages_ms(tmp_path / f"trial-{number}", broker, fault) for number in range(3))
    assert any(measured == pytest.approx(reference, rel=0.1, abs=20) for measured, reference in trials)


BROKERS = pytest.mark.parametrize(
    "broker", [WarrenCluster, pytest.param(RabbitMQCluster, marks=pytest.mark.long)], ids=["warren", "rabbitmq"])


@BROKERS
def test_messages_that_a_policy_removes_are_not_lost_and_stay_out_of_its_dead_letter_queue(tmp_path, broker):
    with broker(tmp_path) as cluster:
        node = cluster[0]
        node.declare("dead")
        definition = {"message-ttl": 500, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"}
        node.put("policies/%2F/all", {"pattern": "^(?!dead)", "apply-to": "queues", "definition": definition})
        with measuring(tmp_path, "--amqp", node.uri(), "--for", 3) as measurement:
            status, results = measurement.finish(interrupts=False)
        assert (status, results["lost"], node.depth("dead")) == (0, 0, 0), measurement.output
    assert results["removed_by_policy"]["expired"] > 500 and "A policy removed" in measurement.output


@BROKERS
def test_a_purge_is_a_loss(tmp_path, broker):
    with broker(tmp_path) as cluster, measuring(tmp_path, "--amqp", cluster[0].uri()) as measurement:
        with cluster[0].channel() as channel:
            purged = channel.queue_purge(measured_queue(cluster)["name"] + ".backlog").method.message_count
        status, results = measurement.finish()
    assert (status, results["lost"], results["unchecked"]) == (1, purged, 0) and purged > 900


# Other tests that write to the same disk would move the alarm.
@pytest.mark.long
@BROKERS
def test_a_disk_alarm_is_named_and_loses_nothing(tmp_path, broker):
    limit = shutil.disk_usage(tmp_path).free - (300 << 20)
    with (broker(tmp_path, 1, f"disk_free_limit.absolute={limit}") as cluster,
          measuring(tmp_path, "--amqp", cluster[0].uri(), "--patience", 1, "--drain-timeout", 3) as measurement):
        with open(tmp_path / "ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, 600 << 20)
        wait_for(lambda: any(connection.get("state") == "blocked" for connection in cluster[0].get("connections")), 60)
        status, results = measurement.finish()
    (tmp_path / "ballast").unlink()
    assert (status, results["lost"]) == (1, 0) and re.search(r"did not recover.*blocked.*disk", results["verdict"])


@pytest.mark.long
@pytest.mark.parametrize("broker", [WarrenCluster, RabbitMQCluster], ids=["warren", "rabbitmq"])
def test_a_node_that_stays_frozen_causes_no_loss(tmp_path, broker):
    with broker(tmp_path, 3) as cluster, measuring(tmp_path, "--amqp", ",".join(cluster.uris())) as measurement:
        os.killpg(cluster[1].process.pid, signal.SIGSTOP)
        measurement.await_line("ended by --patience")
        status, results = measurement.finish()
    assert (status, results["lost"], results["unchecked"]) == (0, 0, 0), measurement.output


@pytest.mark.parametrize("command", ["measure --for 1", "bench --seconds 1"])
def test_a_closed_port_is_explained_in_plain_words(command):
    done = subprocess.run(
        [BINARY, *command.split(), "--amqp", f"127.0.0.1:{free_port()}"], capture_output=True, text=True, check=False)
    assert done.returncode != 0 and done.stderr.endswith("cannot connect: connection refused\n")
