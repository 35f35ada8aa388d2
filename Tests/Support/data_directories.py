"""Finds, copies and restores the data directories of the local cluster's nodes."""
import re
import shutil
import time

from cluster_state import log_of
from local_cluster import CLUSTER, run, wait_for


def data_path(node):
    return CLUSTER / f"node-{node}" / "data"


def directory(node):
    return str(data_path(node))


def await_unused_incarnation(node):
    """Waits until the clock has passed the node's last incarnation number.

    A start takes the current second as its incarnation, or the previous number plus one if that is higher. A restored
    directory could otherwise reuse a number, and peers would mistake the new process for the previous one.
    """
    last = int(re.findall(r"incarnation=inc(\d+)", log_of(node))[-1])
    wait_for(lambda: int(time.time()) > last, what="a number that no start has had")


def stop_and_copy(node):
    """Stops a node and copies its data directory, for `restore_copy`."""
    run("Cluster/node", node, "stop")
    shutil.copytree(directory(node), directory(node) + ".copy")


def restore_copy(node):
    """Replaces the data directory of a stopped node with its copy."""
    shutil.rmtree(directory(node))
    shutil.move(directory(node) + ".copy", directory(node))
