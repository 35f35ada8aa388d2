"""Nodes come into the cluster and go, and restart one after another, while clients use it: nothing is lost or refused."""
import os
import re
import shutil
import time
import urllib.request

import pytest

from cluster_state import have_three_voters, members
from local_cluster import CLUSTER, OFFSET, ask, run, wait_for, warren
from traffic import Load, drain, fill, judge

QUEUES = int(os.environ.get("WARREN_MOVE_QUEUES", "20"))
MESSAGES = int(os.environ.get("WARREN_MOVE_MESSAGES", "20000"))
ROUNDS = int(os.environ.get("WARREN_RESTART_ROUNDS", "1"))


def written(*nodes):
    """Bytes that these nodes have written to their logs since they started."""
    total = 0
    for node in nodes:
        with urllib.request.urlopen(f"http://127.0.0.1:{15671 + node + OFFSET}/metrics", timeout=5) as answer:
            value = re.search(r"^warren_log_written_bytes_total\S* (\S+)", answer.read().decode(), re.MULTILINE)
            total += float(value[1])
    return total


@pytest.mark.long
def test_a_cluster_grows_and_a_node_is_replaced(alone):
    queues = [f"move-{number}" for number in range(QUEUES)]
    there = fill(queues, MESSAGES)
    load = [Load(node, queues, b"p%d" % node) for node in (2, 3)]
    wait_for(lambda: all(len(part.gaps) > 100 for part in load), what="load")
    began, moved = time.monotonic(), -written(1, 2, 3)
    run("Cluster/up", "--nodes", 5)
    for node in (4, 5):
        warren("cluster", "join", node)
    warren("queue", "rebalance")
    moved += written(1)
    warren("cluster", "forget", 1)
    wait_for(lambda: run("Cluster/node", 1, "pid", check=False).returncode != 0, what="the end of the node that left")
    assert {node["id"] for node in ask("nodes")} == {2, 3, 4, 5}
    shutil.rmtree(CLUSTER / "node-1")
    run("Cluster/up", "--nodes", 5)
    warren("cluster", "join", 1)
    warren("queue", "rebalance")

    wait_for(lambda: have_three_voters(queues), seconds=300, what="three voters for every queue")
    moved += written(1, 2, 3, 4, 5)
    print(f"{time.monotonic() - began:.1f} s and {moved / 1e6:.0f} MB of log on all nodes for all moves")
    having = [member for queue in ask("queues") for member in queue["members"]]
    copies = sorted(having.count(node["name"]) for node in ask("nodes"))
    assert len(copies) == 5 and copies[-1] - copies[0] <= 1, copies
    for part in load:
        for queue, bodies in part.stop().items():
            there[queue] += bodies
    print(f"longest wait for a confirm {max(max(part.gaps) for part in load) * 1000:.0f} ms")
    for queue in queues:
        judge(there[queue], drain(queue, 3))


def test_a_node_that_is_down_keeps_its_copies(alone):
    """Whoever spreads the queues then, or takes another node out, does not leave them with fewer copies than before."""
    queues = ["kept-1", "kept-2"]
    there = fill(queues, 10)
    run("Cluster/up", "--nodes", 4)
    warren("cluster", "join", 4)
    run("Cluster/node", 3, "pause")
    wait_for(lambda: not next(node["running"] for node in ask("nodes") if node["id"] == 3), what="a node that is down")
    warren("queue", "rebalance")
    warren("cluster", "forget", 1)
    run("Cluster/node", 3, "resume")

    wait_for(lambda: have_three_voters(queues), seconds=60, what="three voters for every queue")
    assert [sorted(members(queue)) for queue in queues] == [[2, 3, 4]] * 2
    for queue in queues:
        judge(there[queue], drain(queue, 2))


def test_nodes_restart_one_after_another(alone):
    """Clients of the nodes that stay notice nothing but a short wait."""
    queues = [f"roll-{number}" for number in range(5)]
    there = fill(queues, 10)
    longest = []
    for _ in range(ROUNDS):
        for restarted in (1, 2, 3):
            load = [Load(node, queues, b"p%d" % time.monotonic_ns()) for node in (1, 2, 3) if node != restarted]
            wait_for(lambda: all(len(part.gaps) > 100 for part in load), what="load")
            run("Cluster/rolling-restart", restarted)
            counts = [len(part.gaps) for part in load]
            wait_for(
                lambda: all(len(part.gaps) > count + 100 for part, count in zip(load, counts)), what="confirms after it")
            for part in load:
                for queue, bodies in part.stop().items():
                    there[queue] += bodies
                longest.append(max(part.gaps) * 1000)
    print("longest waits for a confirm, in ms:", *(f"{gap:.0f}" for gap in sorted(longest)))
    for queue in queues:
        judge(there[queue], drain(queue))
