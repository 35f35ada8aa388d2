"""A node that is killed while it receives a snapshot has lost no data, so it can still vote."""
import os
import re
import signal
import subprocess

import pytest

from channels import PERSISTENT, confirming
from cluster_state import leader, log_of
from leader_faults import pid_of
from local_cluster import CLUSTER, connect, run, wait_for
from machine import needs_root
from single import ROOT

MARKER = b"a message that the snapshot refers to"
MIB = 1 << 20


def has_partial_snapshot(node):
    return any(MARKER in segment.read_bytes() for segment in (CLUSTER / f"node-{node}" / "data").glob("segment-*"))


def vote_on_a_full_disk(node, voted_for):
    """Starts the node on a full disk, where it must truncate the partial transfer and persist a vote. Then kills it."""
    with subprocess.Popen([ROOT / "Chaos/fill-disk", str(node), "--for", "120"], stdout=subprocess.PIPE) as filling:
        try:
            assert b"is full" in filling.stdout.readline()
            log_offset = len(log_of(voted_for))
            run("Cluster/node", node, "start", "--no-wait")
            # Polling the API could miss the leader: it steps down after a second, because its only follower cannot
            # write.
            wait_for(lambda: re.search("queue=q .*became leader", log_of(voted_for)[log_offset:]),
                     seconds=60, what="a leader of the queue")
            run("Cluster/node", node, "kill")
        finally:
            filling.send_signal(signal.SIGINT)
            filling.communicate(timeout=20)


def interrupt_first_transfer(disk, bodies):
    """Kills node 3 once it has a part of a snapshot. Returns the leader, or None if the transfer had already ended."""
    if disk == "full":
        run("Chaos/fill-disk", 3, "--for", 1)
    run("Cluster/node", 3, "kill")
    with connect(1) as connection:
        channel = confirming(connection)
        channel.queue_declare("q", durable=True)
        # Publish enough for a snapshot, so that the other nodes no longer have the start of the log.
        for _ in range(24):
            channel.basic_publish("", "q", os.urandom(MIB), PERSISTENT)
        channel.queue_purge("q")
        for body in bodies:
            channel.basic_publish("", "q", body, PERSISTENT)
    old_leader = leader("q")

    run("Cluster/node", 3, "start", "--no-wait")
    # A script could take longer than the transfer.
    process = pid_of(3)

    def is_stopped_in_the_transfer():
        os.kill(process, signal.SIGSTOP)
        if has_partial_snapshot(3):
            return True
        os.kill(process, signal.SIGCONT)
        return False

    wait_for(is_stopped_in_the_transfer, seconds=60, what="a part of the snapshot")
    run("Cluster/node", 3, "kill")
    return None if "snapshot installed" in log_of(3) else old_leader


@pytest.mark.parametrize("disk", [
    pytest.param("free", marks=pytest.mark.long), pytest.param("full", marks=needs_root)])
def test_node_still_votes_after_an_interrupted_first_snapshot_transfer(alone, disk):
    bodies = [MARKER + b" %d " % number + os.urandom(MIB) for number in range(100)]
    for _ in range(5):
        if old_leader := interrupt_first_transfer(disk, bodies):
            break
        run("Cluster/up", "--fresh")
    assert old_leader, "each of five transfers ended before the node could be stopped"
    run("Cluster/node", old_leader, "kill")
    if disk == "full":
        vote_on_a_full_disk(3, voted_for=3 - old_leader)
    run("Cluster/node", 3, "start", "--no-wait")

    wait_for(lambda: "snapshot installed" in log_of(3), seconds=60, what="a leader that sends the snapshot again")
    with connect(3 - old_leader) as connection:
        channel = connection.channel()
        assert [channel.basic_get("q", auto_ack=True)[2] == body for body in bodies] == [True] * len(bodies)
