"""Clusters on simulated machines with host names, in several network layouts.

When one machine fails, the clients of the other machines continue, and no confirmed message is lost.
"""
import json
import os
import shutil
import subprocess

import pytest

from authority import Authority
from local_cluster import NODES, OFFSET, connect, exchange, wait_for
from namespaces import IPv6OnlyMachines, Machines, MachinesWithRouter, MachinesWithTwoAddresses, in_namespace
from single import BINARY
from traffic import Load, drain, judge

QUEUE = "orders"

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip") or not shutil.which("iptables"),
    reason="network namespaces are for root only, and need Debian's packages iproute2 and iptables")


class Cluster:
    """One node on each machine. The ports are those of the local cluster, so that its helpers work here too."""

    def __init__(self, machines, directory, *settings):
        self.machines, self.directory, self.processes = machines, directory, {}
        for node in NODES:
            lines = [
                f"node.name = warren-{node}", f"data_dir = {directory}/data-{node}", "cluster.secret = sesame",
                f"listeners.tcp.default = 127.0.0.1:{5671 + node + OFFSET}", "management.tcp.ip = 127.0.0.1",
                f"management.tcp.port = {15671 + node + OFFSET}", "event_loops = 1", *settings]
            lines += [
                f"cluster_formation.classic_config.nodes.{other} = warren-{other}@host-{other}" for other in NODES]
            (directory / f"{node}.conf").write_text("\n".join(lines) + "\n")
            self.start(node)

    def start(self, node):
        with open(self.directory / f"{node}.log", "a") as log:
            self.processes[node] = subprocess.Popen(
                ["ip", "netns", "exec", self.machines.name(node), BINARY, "server", "--config",
                 str(self.directory / f"{node}.conf")], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, node):
        self.processes[node].kill()
        self.processes[node].wait()

    def on_machine(self, node):
        """A context in which this thread opens its connections in the network namespace of the node's machine."""
        return in_namespace(self.machines.name(node))

    def is_healthy(self):
        """Whether every node is ready, is not quorum-critical, and has recent heartbeats from all other nodes."""
        try:
            for node in NODES:
                with self.on_machine(node):
                    for check in ("ready-to-serve-clients", "node-is-quorum-critical"):
                        if exchange(node, f"health/checks/{check}")[0] != 200:
                            return False
            with self.on_machine(1):
                status, answer = exchange(1, "nodes")
        except OSError:
            return False
        if status != 200:
            return False
        links = [node.get("cluster_links") or [] for node in json.loads(answer)]
        return all(len(one) == len(NODES) - 1 for one in links) and all(
            link["silence_microseconds"] < 1_000_000 for one in links for link in one)

    def await_healthy(self):
        wait_for(self.is_healthy, seconds=30, what="a whole cluster")


class Client(Load):
    """A publisher that connects to a node from that node's machine."""

    def __init__(self, cluster, node, prefix):
        self.cluster = cluster
        super().__init__(node, [QUEUE], prefix)

    def run(self):
        with self.cluster.on_machine(self.node):
            super().run()


@pytest.fixture
def start(tmp_path):
    """Yields a function that starts a cluster on machines of the given `Machines` class."""
    created = []

    def start(kind, *settings):
        created.append(kind(len(NODES)))
        created.append(Cluster(created[0], tmp_path, *settings))
        return created[1]

    yield start
    for cluster in created[1:]:
        for node in NODES:
            cluster.kill(node)
            print(f"node {node}:", *(tmp_path / f"{node}.log").read_text().splitlines()[-30:], sep="\n")
    for machines in created[:1]:
        machines.remove()


def publish_during(cluster, victim, fault, repair):
    """Publishes through the other two nodes during a fault of `victim`, and returns the confirmed bodies."""
    clients = [Client(cluster, node, b"%d%d" % (victim, node)) for node in NODES if node != victim]

    def wait_for_confirms(what):
        counts = [len(client.gaps) for client in clients]
        wait_for(
            lambda: all(len(client.gaps) > count + 20 for client, count in zip(clients, counts, strict=True)),
            what=f"confirms {what}")

    wait_for_confirms("before the fault")
    fault()
    wait_for_confirms("without the node")
    repair()
    cluster.await_healthy()
    wait_for_confirms("with all nodes")
    return [body for client in clients for body in client.stop()[QUEUE]]


def check_survives_faults(cluster):
    """Kills one node, cuts off another, and restarts the third with a new address. Checks that nothing is lost."""
    cluster.await_healthy()
    with cluster.on_machine(1):
        connection = connect(1)
    connection.channel().queue_declare(QUEUE, durable=True)
    connection.close()
    confirmed = publish_during(cluster, 1, lambda: cluster.kill(1), lambda: cluster.start(1))
    confirmed += publish_during(
        cluster, 3, lambda: cluster.machines.cut_off(3), lambda: cluster.machines.heal(3))

    def restart_with_new_address():
        cluster.machines.move(2)
        cluster.start(2)

    confirmed += publish_during(cluster, 2, lambda: cluster.kill(2), restart_with_new_address)
    with cluster.on_machine(2):
        judge(confirmed, drain(QUEUE, 2))


@pytest.mark.parametrize("kind", [
    pytest.param(Machines, marks=pytest.mark.long), IPv6OnlyMachines, MachinesWithTwoAddresses,
    pytest.param(MachinesWithRouter, marks=pytest.mark.long)])
def test_cluster_with_host_names_survives_node_faults(start, kind):
    check_survives_faults(start(kind))


def test_cluster_with_tls_survives_node_faults(start, tmp_path):
    authority = Authority(tmp_path)
    certificate, key = authority.sign("node", "/CN=node")
    check_survives_faults(start(
        Machines, f"cluster.ssl_options.cacertfile = {tmp_path / 'ca.pem'}",
        f"cluster.ssl_options.certfile = {certificate}", f"cluster.ssl_options.keyfile = {key}"))


def test_peer_connections_dropped_by_a_firewall_are_replaced(start):
    """Simulates a firewall that has lost its state: it drops the packets of existing connections, and allows new ones.
    """
    cluster = start(Machines)
    cluster.await_healthy()
    with cluster.on_machine(1):
        connection = connect(1)
    connection.channel().queue_declare(QUEUE, durable=True)
    connection.close()
    client = Client(cluster, 2, b"2")
    wait_for(lambda: len(client.gaps) > 20, what="confirms")
    old = {node: cluster.machines.peer_connections(node) for node in NODES}
    cluster.machines.drop_peer_connections()
    # The nodes reconnect within two seconds, so polling could miss the outage. Wait for new connections instead.
    wait_for(lambda: all(cluster.machines.peer_connections(node) - old[node] for node in NODES), what="new connections")
    cluster.await_healthy()
    count = len(client.gaps)
    wait_for(lambda: len(client.gaps) > count + 20, what="confirms over new connections")
    confirmed = client.stop()[QUEUE]
    with cluster.on_machine(2):
        judge(confirmed, drain(QUEUE, 2))
