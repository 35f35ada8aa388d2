"""Peer discovery by DNS. Each node has its own DNS server, so the nodes can get different answers."""
import base64
import json
import os
import random
import shutil
import socket
import subprocess
import time
import urllib.request

import pytest

from nameserver import A, AAAA, SRV, NameServer, private_network, srv_record
from single import BINARY

ROUNDS = int(os.environ.get("WARREN_DISCOVERY_ROUNDS", "3"))
NAME = "warren.test"
SERVICE = "_peer._tcp.warren.test"

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip"), reason="network namespaces need root and iproute2")


class Cluster:
    """Up to four nodes, which are found through records of one kind."""

    def __init__(self, directory):
        self.directory, self.kind, self.moved, self.processes = directory, A, set(), {}
        self.servers = {node: NameServer(f"127.0.53.{node}") for node in range(1, 5)}

    def host(self, node):
        return f"fd00::{node}" if self.kind == AAAA else f"127.0.{2 if node in self.moved else 1}.{node}"

    def port(self, node):
        return 25672 + (node if self.kind == SRV else 0)

    def show(self, nodes, to=(1, 2, 3, 4)):
        """Sets which nodes the DNS servers of the nodes `to` list. With None, those servers do not answer."""
        family = socket.AF_INET6 if self.kind == AAAA else socket.AF_INET
        addresses = {node: socket.inet_pton(family, self.host(node)) for node in nodes or []}
        records = {(NAME, self.kind): list(addresses.values())}
        if self.kind == SRV:
            records = {(f"n{node}.{NAME}", A): [address] for node, address in addresses.items()}
            records[SERVICE, SRV] = [srv_record(f"n{node}.{NAME}", self.port(node)) for node in addresses]
        for node in to:
            self.servers[node].records = None if nodes is None else records

    def start(self, *nodes, settings=()):
        for node in nodes:
            if self.kind == AAAA:
                subprocess.run(["ip", "address", "replace", self.host(node), "dev", "lo", "nodad"], check=True)
            resolver = self.directory / f"{node}.resolv"
            resolver.write_text(f"nameserver 127.0.53.{node}\noptions timeout:2 attempts:1\n")
            lines = [
                f"node.name=warren-{node}", f"data_dir={self.directory}/{node}", "cluster.secret=sesame",
                "cluster.allow_unencrypted=true", f"listeners.tcp.default=127.0.0.1:{5671 + node}", "event_loops=1",
                "management.tcp.ip=127.0.0.1", f"management.tcp.port={15671 + node}",
                "cluster_formation.peer_discovery_backend=dns", "cluster_formation.target_cluster_size_hint=3",
                f"cluster_formation.dns.hostname={SERVICE if self.kind == SRV else NAME}",
                "cluster_formation.discovery_retry_interval=50", f"cluster.listen.port={self.port(node)}",
                # With SRV records the ports differ, so the nodes can listen on all interfaces.
                *([] if self.kind == SRV else [f"cluster.listen.ip={self.host(node)}"]), *settings]
            with open(self.directory / f"{node}.log", "w") as log:
                self.processes[node] = subprocess.Popen(
                    ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', resolver,
                     BINARY, "server", *(f"--set={line}" for line in lines)], stdout=log, stderr=log)

    def kill(self, *nodes):
        for node in nodes:
            self.processes[node].kill()
            self.processes.pop(node).wait()

    def log(self, node):
        return (self.directory / f"{node}.log").read_text()

    def until(self, condition, pause=0.05):
        deadline = time.monotonic() + 60
        while not condition():
            assert time.monotonic() < deadline, "\n".join(
                line for node in self.processes for line in self.log(node).splitlines() if "login refused" not in line)
            time.sleep(pause)

    def await_log(self, node, text):
        self.until(lambda: text in self.log(node))

    def api(self, node, path, method="GET"):
        """Returns None if the request fails."""
        request = urllib.request.Request(f"http://127.0.0.1:{15671 + node}/api/{path}", method=method)
        request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                return json.loads(answer.read() or b"{}")
        except OSError:
            return None

    def await_one_cluster(self):
        """Every node sees all the others running, and a change on one node reaches all of them."""
        nodes = sorted(self.processes)
        expected = [(f"warren-{node}", True) for node in nodes]
        self.until(lambda: all(
            sorted((member["name"].split("@")[0], member["running"]) for member in self.api(node, "nodes") or [])
            == expected for node in nodes))
        path = f"vhosts/{time.monotonic_ns()}"
        self.until(lambda: self.api(nodes[-1], path, "PUT") is not None)
        self.until(lambda: all(self.api(node, path) for node in nodes))


@pytest.fixture
def nodes(tmp_path):
    with private_network():
        cluster = Cluster(tmp_path)
        yield cluster
        cluster.kill(*cluster.processes)
        for server in cluster.servers.values():
            server.stop()


@pytest.mark.parametrize("seed", range(ROUNDS))
def test_three_nodes_form_one_cluster_in_any_order(nodes, seed):
    rng = random.Random(seed)
    nodes.kind = [A, SRV, AAAA][seed % 3]
    order = rng.sample([1, 2, 3], 3)
    for node in order:
        # At first, each node finds only itself, or a list that is too short, too long or wrong.
        nodes.show(rng.choice([[], [node], order[:2], [1, 2, 3, 4], [*order[1:], 4]]), to=[node])
        nodes.start(node)
        nodes.await_log(node, "peer discovery is waiting")
    nodes.show(order, to=order[:2])
    nodes.await_log(order[0], "must also find exactly warren-1, warren-2, warren-3")
    assert not list(nodes.directory.glob("*/discovery"))
    nodes.show(order)
    nodes.await_one_cluster()


def test_a_cluster_restarts_and_grows(nodes):
    nodes.show([1, 2, 3])
    nodes.start(1, 2, 3)
    nodes.await_one_cluster()

    nodes.kill(1, 2, 3)
    nodes.show(None)
    nodes.show([4], to=[3])
    nodes.start(3, 2, 1)
    nodes.await_one_cluster()

    # Node 1 loses its disk and node 4 is new. DNS shows them three nodes, of which one is a member.
    nodes.kill(1)
    shutil.rmtree(nodes.directory / "1")
    nodes.show([1, 2, 4])
    nodes.start(1, 4)
    nodes.await_one_cluster()
    assert len(nodes.api(1, "vhosts")) == 4


@pytest.mark.parametrize("moved", [{1, 2, 3}, {2, 3}], ids=["all", "two"])
def test_running_nodes_pick_up_changed_addresses_that_dns_publishes_late(nodes, moved):
    nodes.show([1, 2, 3])
    nodes.start(1, 2, 3)
    nodes.await_one_cluster()

    nodes.kill(*moved)
    nodes.moved = moved
    nodes.start(*moved)
    for node in moved:
        nodes.await_log(node, "peer discovery is complete")
    nodes.show([1, 2, 3])
    nodes.await_one_cluster()

    expected = [f"warren-{node}@{nodes.host(node)}" for node in (1, 2, 3)]
    nodes.until(lambda: all(
        sorted(member["name"] for member in nodes.api(node, "nodes") or []) == expected for node in (1, 2, 3)))
    assert [nodes.log(node).count("data directory opened") for node in (1, 2, 3)] == [1, 1, 1]


def test_a_waiting_node_stops_on_request_or_at_the_retry_limit(nodes):
    nodes.show([1, 2])
    nodes.start(1)
    nodes.start(2, settings=["cluster_formation.discovery_retry_limit=1"])
    assert nodes.processes[2].wait(30) == 1
    assert "DNS shows 2 nodes, and a new cluster needs exactly 3" in nodes.log(2)
    nodes.await_log(1, "peer discovery is waiting")
    nodes.processes[1].terminate()
    assert nodes.processes[1].wait(30) == 0


def test_node_exits_cleanly_while_it_authenticates_datagrams(nodes):
    """The thread that authenticates datagrams uses libcrypto until the process exits."""
    nodes.show([1])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        def send_and_poll():
            for _ in range(100):
                sender.sendto(bytes(100), (nodes.host(1), nodes.port(1)))
            return nodes.processes[1].poll() is not None

        for _ in range(20):
            nodes.start(1, settings=["cluster_formation.discovery_retry_limit=1"])
            nodes.until(send_and_poll, pause=0)
            assert nodes.processes[1].returncode == 1, nodes.log(1)
