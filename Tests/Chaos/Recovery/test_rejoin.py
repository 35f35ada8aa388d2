"""A node whose data directory is gone comes back empty, gets everything from the others, and is worth as much as before."""
import os
import shutil

import pytest

from cluster_state import after, leader, log_of
from data_directories import directory
from local_cluster import NODES, run, wait_for
from traffic import Publisher, drain, judge

TRIALS = int(os.environ.get("WARREN_CHAOS_TRIALS", "1"))


@pytest.mark.parametrize("trial", range(TRIALS))
def test_a_node_without_its_data_rejoins(alone, queue, trial):
    lost = NODES[trial % len(NODES)]
    others = [node for node in NODES if node != lost]
    publishers = [Publisher(node, queue, f"p{node}") for node in others]
    wait_for(lambda: all(len(publisher.confirmed) > 300 for publisher in publishers), what="load")
    run("Cluster/node", lost, "kill")
    before = {node: len(log_of(node)) for node in NODES}
    old = directory(lost) + ".old"
    shutil.move(directory(lost), old)
    run("Cluster/node", lost, "start")
    after(lost, before[lost], "the node rejoins")
    for node in others:
        after(node, before[node], f"warren-{lost}@127.0.0.{lost} lost its data directory")
    after(lost, before[lost], f"node {lost} has caught up on all of its")
    counts = [len(publisher.confirmed) for publisher in publishers]
    wait_for(
        lambda: all(len(publisher.confirmed) > count + 100 for publisher, count in zip(publishers, counts)),
        what="confirms after the rejoin")
    # With the rejoined node as a voter the others can do without one of themselves.
    leading = leader(queue)
    gone = leading if leading != lost else others[0]
    staying = next(node for node in others if node != gone)
    survivor = publishers[others.index(staying)]
    run("Cluster/node", gone, "kill")
    count = len(survivor.confirmed)
    wait_for(lambda: len(survivor.confirmed) > count + 100, what="confirms without another node")
    confirmed = [body for publisher in publishers for body in publisher.stop()]
    judge(confirmed, drain(queue, lost))
    run("Cluster/node", gone, "start")

    # The old directory comes back: it says why it cannot be, and ends.
    run("Cluster/node", lost, "stop")
    shutil.move(directory(lost), directory(lost) + ".new")
    shutil.move(old, directory(lost))
    offset = len(log_of(lost))
    run("Cluster/node", lost, "start", "--no-wait")
    after(lost, offset, "this data directory was replaced")
    wait_for(lambda: run("Cluster/node", lost, "pid", check=False).returncode != 0, what="the end of the old store")
    shutil.rmtree(directory(lost))
    shutil.move(directory(lost) + ".new", directory(lost))
    run("Cluster/node", lost, "start")
