"""Slow and failing disks and networks. They act on processes and packets, so they are the same for every broker."""
import contextlib
from collections.abc import Iterator
from pathlib import Path

from peers import Broker, Cluster
from waiting import wait_for

from .clusters import unix_group_id
from .system import background, connections, run


@contextlib.contextmanager
def slow_syncs(directory: Path, milliseconds: float) -> Iterator[None]:
    (directory / "sync-delay").write_text(str(milliseconds))
    try:
        yield
    finally:
        (directory / "sync-delay").unlink()


@contextlib.contextmanager
def packet_filter(rules: list[str]) -> Iterator[None]:
    run("iptables-restore", feed="\n".join(["*filter", *rules, "COMMIT\n"]))
    try:
        yield
    finally:
        run("iptables-restore", feed="*filter\nCOMMIT\n")


def peer_traffic_match(cluster: Cluster) -> str:
    return "-p tcp -m multiport --ports " + ",".join(str(node.peer) for node in cluster.nodes)


@contextlib.contextmanager
def slow_network(cluster: Cluster, directory: Path, milliseconds: float) -> Iterator[None]:
    log = directory / "slow-network.log"
    with background(directory / "slow-network", milliseconds, output=log):
        wait_for(lambda: "ready" in log.read_text(), 10, "the packet queue", describe=log.read_text)
        with packet_filter([f"-A INPUT {peer_traffic_match(cluster)} -j NFQUEUE"]):
            yield


def partition(cluster: Cluster, node: Broker) -> contextlib.AbstractContextManager[None]:
    """Drops packets on arrival, because a sender notices the packets that its own filter drops."""
    rules = [f"-A OUTPUT {peer_traffic_match(cluster)} --syn -m owner --gid-owner {unix_group_id(node)} -j DROP",
             f"-A INPUT -p tcp -m multiport --ports {node.peer} -j DROP"]
    for local_port, remote_port in connections(node.process.pid):
        if any(remote_port == other.peer for other in cluster.nodes):
            rules += [f"-A INPUT -p tcp --sport {a} --dport {b} -j DROP"
                      for a, b in ((local_port, remote_port), (remote_port, local_port))]
    return packet_filter(rules)


@contextlib.contextmanager
def stall_disk(node: Broker) -> Iterator[None]:
    data = node.directory / "data"
    assert data.is_mount(), "only a node's own file system may be frozen"
    try:
        run("fsfreeze", "--freeze", data)
        yield
    finally:
        run("fsfreeze", "--unfreeze", data)
