"""Finds, copies and restores the data directories of the local cluster's nodes."""
import os
import pathlib
import re
import shutil
import struct
import time

from cluster_state import log_of
from local_cluster import CLUSTER, run, wait_for
from single import BINARY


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


def take_snapshot(node):
    """Copies a running node's directory as a volume snapshot would, for `restore_copy`: `stamp` keeps its inode."""
    run("Cluster/node", node, "pause")
    snapshot = pathlib.Path(shutil.copytree(directory(node), directory(node) + ".copy"))
    (snapshot / "stamp").unlink()
    os.link(data_path(node) / "stamp", snapshot / "stamp")
    run("Cluster/node", node, "resume")


def memory_path(path):
    """The file on tmpfs in which a node remembers its log. Its name has the CRC32C of the data directory's path."""
    checksum = 0xFFFFFFFF
    for byte in bytes(path.resolve()):
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ 0x82F63B78 * (checksum & 1)
    return pathlib.Path(os.environ.get("RUNTIME_DIRECTORY", "/dev/shm")) / f"warren-{checksum ^ 0xFFFFFFFF:x}"


def reboot(*nodes):
    """Makes the next start of these stopped nodes one after a reboot."""
    for node in nodes:
        memory_path(data_path(node)).unlink()


def work_for(node, seconds):
    """Waits until the node has counted this many seconds of work in a majority."""
    def last_counts():
        content = (data_path(node) / "counts").read_bytes()
        return {count for at in (29, 4096 + 29) for count in struct.unpack_from(f"<{content[at]}Q", content, at + 1)}

    # Counts jump after a start, so they are collected and not subtracted.
    seen = last_counts()
    goal = len(seen) + seconds
    wait_for(lambda: seen.update(last_counts()) or len(seen) >= goal, what=f"{seconds} more counts")


def vouch(node):
    return run(os.path.abspath(BINARY), "vouch", directory(node), "--yes", check=False)
