"""Slow and failing disks and networks. They act on processes and packets, so they are the same for every broker."""
import contextlib
from collections.abc import Iterator
from pathlib import Path

from peers import Broker, Cluster
from waiting import wait_for

from .clusters import group
from .system import background, connections, run


@contextlib.contextmanager
def slow_syncs(directory: Path, milliseconds: float) -> Iterator[None]:
    (directory / "sync-delay").write_text(str(milliseconds))
    try:
        yield
    finally:
        (directory / "sync-delay").unlink()


@contextlib.contextmanager
def filtered(rules: list[str]) -> Iterator[None]:
    run("iptables-restore", feed="\n".join(["*filter", *rules, "COMMIT\n"]))
    try:
        yield
    finally:
        run("iptables-restore", feed="*filter\nCOMMIT\n")


def between_nodes(cluster: Cluster) -> str:
    return "-p tcp -m multiport --ports " + ",".join(str(node.peer) for node in cluster.nodes)


@contextlib.contextmanager
def slow_network(cluster: Cluster, directory: Path, milliseconds: float) -> Iterator[None]:
    log = directory / "slow-network.log"
    with background(directory / "slow-network", milliseconds, output=log):
        wait_for(lambda: "ready" in log.read_text(), 10, "the packet queue", describe=log.read_text)
        with filtered([f"-A INPUT {between_nodes(cluster)} -j NFQUEUE"]):
            yield


def partition(cluster: Cluster, node: Broker) -> contextlib.AbstractContextManager[None]:
    """Drops packets on arrival, because a sender notices the packets that its own filter drops."""
    rules = [f"-A OUTPUT {between_nodes(cluster)} --syn -m owner --gid-owner {group(node)} -j DROP",
             f"-A INPUT -p tcp -m multiport --ports {node.peer} -j DROP"]
    for here, there in connections(node.process.pid):
        if any(there == other.peer for other in cluster.nodes):
            rules += [f"-A INPUT -p tcp --sport {a} --dport {b} -j DROP" for a, b in ((here, there), (there, here))]
    return filtered(rules)


@contextlib.contextmanager
def stall(node: Broker) -> Iterator[None]:
    data = node.directory / "data"
    assert data.is_mount(), "only a node's own file system may be frozen"
    try:
        run("fsfreeze", "--freeze", data)
        yield
    finally:
        run("fsfreeze", "--unfreeze", data)
