"""The running clusters of all brokers."""
import contextlib
import os
import shutil
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from authority import Authority
from peers import Broker, Cluster, RabbitMQCluster, WarrenCluster
from single import free_port
from waiting import wait_for

from .lavinmq import LavinMQCluster
from .nats import NATSCluster
from .plan import Setup
from .programs import Server
from .system import loop_device_disk

# The further listeners of Setup.ALL_PROTOCOLS. These distances from the AMQP port lead out of `free_port`'s range.
PORT_OFFSETS = {"mqtt": 7_000, "stomp": -7_000, "prometheus": -14_000}
FURTHER_PLUGINS = {
    Setup.SHOVEL: ["shovel"],
    Setup.ALL_PROTOCOLS: ["mqtt", "stomp", "amqp1_0", "prometheus", "consistent_hash_exchange"]}


@dataclass
class BrokerUnderTest:
    broker: str
    cluster: Cluster
    # The first node's port for AMQP over TLS.
    tls: int
    # Where a shovel delivers.
    target: Cluster | None = None
    is_warm: bool = False
    is_suspended: bool = False

    @property
    def processes(self) -> list[int]:
        nodes = self.cluster.nodes + (self.target.nodes if self.target else [])
        return [node.process.pid for node in nodes if node.process]

    def suspend(self) -> None:
        """Pauses Warren, which reclaims and scrubs its log long after a run. Other brokers recover too slowly for that.
        """
        if isinstance(self.cluster, WarrenCluster):
            self.is_suspended = True
            for process in self.processes:
                os.kill(process, signal.SIGSTOP)

    def resume(self) -> None:
        if self.is_suspended:
            self.is_suspended = False
            for process in self.processes:
                os.kill(process, signal.SIGCONT)
            await_members(self.cluster)


def await_members(cluster: Cluster) -> None:
    def sees_all(node: Broker) -> bool:
        status, members = node.ask("GET", "nodes")
        return status == 200 and all(member.get("running") for member in members)

    if isinstance(cluster, LavinMQCluster):
        wait_for(lambda: sum(node.is_leader for node in cluster.nodes) == 1, 90, "one leader")
        for node in cluster.nodes:
            node.wait_until_ready()
        return
    wait_for(lambda: all(map(sees_all, cluster.nodes)), 90, "all nodes to see each other")


def unix_group_id(node: Broker) -> int:
    """Returns the node's Unix group ID, by which the packet filter recognizes its new connections."""
    return node.peer


def listener_port(node: Broker, protocol: str) -> int:
    return node.amqp + PORT_OFFSETS[protocol]


def listener_settings(node: Broker) -> list[str]:
    return [f"{protocol}.listeners.tcp.1=127.0.0.1:{listener_port(node, protocol)}" for protocol in ("mqtt", "stomp")]


class Clusters:
    """Starts each broker's cluster when it is first needed, and keeps it for as long as the setup stays the same."""

    def __init__(self, servers: dict[str, Server], directory: Path, etcd: Path) -> None:
        self.servers, self.directory, self.etcd = servers, directory, etcd
        self.setup = Setup.PLAIN
        self.running: dict[str, BrokerUnderTest] = {}
        self.cleanups = {broker: contextlib.ExitStack() for broker in servers}
        self.certificate, self.key = Authority(directory).sign("node", "/CN=localhost")

    def get(self, broker: str, setup: Setup) -> BrokerUnderTest:
        if setup != self.setup:
            self.close()
            self.setup = setup
        if broker not in self.running:
            stack, tls = self.cleanups[broker], free_port()
            cluster = stack.enter_context(self.start(broker, "source", tls))
            target = stack.enter_context(self.start(broker, "target", free_port())) if setup == Setup.SHOVEL else None
            self.running[broker] = BrokerUnderTest(broker, cluster, tls, target)
        return self.running[broker]

    def stop(self, broker: str) -> None:
        self.running.pop(broker, None)
        self.cleanups[broker].close()

    def close(self) -> None:
        for broker in self.servers:
            self.stop(broker)

    @contextlib.contextmanager
    def start(self, broker: str, name: str, tls: int) -> Iterator[Cluster]:
        cluster_directory = self.directory / f"{broker}-{name}"
        tls_settings = [f"listeners.ssl.default=127.0.0.1:{tls}", f"ssl_options.certfile={self.certificate}",
                  f"ssl_options.keyfile={self.key}", "ssl_options.verify=verify_none"]
        with contextlib.ExitStack() as stack:
            stack.callback(shutil.rmtree, cluster_directory, ignore_errors=True)
            if broker.startswith("nats"):
                cluster = NATSCluster(cluster_directory, syncs=broker == "nats-sync")
            elif broker == "lavinmq":
                cluster = LavinMQCluster(cluster_directory, self.etcd)
            else:
                cluster = (
                    self.rabbitmq if broker == "rabbitmq" else self.warren)(cluster_directory, name, tls_settings)
            for node in cluster.nodes:
                node.command[:1] = self.servers[broker].command(unix_group_id(node))
                if self.setup == Setup.SLOW_DISKS:
                    node.command[:0] = [self.directory / "slow-disk", self.directory / "sync-delay"]
                if self.setup == Setup.OWN_DISKS:
                    stack.enter_context(loop_device_disk(node.directory / "data"))
            yield stack.enter_context(cluster)

    def warren(self, cluster_directory: Path, name: str, tls_settings: list[str]) -> Cluster:
        cluster = WarrenCluster(cluster_directory, 15 if self.setup == Setup.ZONES else 3, name=name)
        for index, node in enumerate(cluster.nodes):
            settings = [f"stream.listeners.tcp.1=127.0.0.1:{node.stream}", *(tls_settings if index == 0 else [])]
            if self.setup == Setup.ZONES:
                settings += [f"node_tags.az=zone-{index % 3}", "segment_size=8MiB"]
            if self.setup == Setup.ALL_PROTOCOLS:
                settings += listener_settings(node)
            node.command += [word for setting in settings for word in ("--set", setting)]
            node.environment = {"PATH": os.environ["PATH"]}
        return cluster

    def rabbitmq(self, cluster_directory: Path, name: str, tls_settings: list[str]) -> Cluster:
        os.environ["WARREN_RABBITMQ_SERVER"] = str(self.servers["rabbitmq"].path)
        # A default installation collects no statistics for the management plugin, but its lists need them.
        has_lists = self.setup == Setup.ALL_PROTOCOLS
        cluster = RabbitMQCluster(
            cluster_directory, 3, f"management_agent.disable_metrics_collector = {str(not has_lists).lower()}",
            "collect_statistics_interval = 5000", name=name)
        plugins = ",".join(f"rabbitmq_{one}" for one in ("management", "stream", *FURTHER_PLUGINS.get(self.setup, [])))
        for node in cluster.nodes:
            settings = [*tls_settings] if node is cluster[0] else []
            if self.setup == Setup.ALL_PROTOCOLS:
                settings += [*listener_settings(node), f"prometheus.tcp.port={listener_port(node, 'prometheus')}"]
            with (node.directory / "rabbitmq.conf").open("a") as file:
                file.writelines(line + "\n" for line in settings)
            (node.directory / "plugins").write_text(f"[{plugins}].\n")
            # The script then replaces itself with the Erlang VM, whose process ID the faults need.
            node.environment["RUNNING_UNDER_SYSTEMD"] = "true"
        return cluster
