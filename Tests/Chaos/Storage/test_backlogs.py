"""A backlog increases neither memory use nor restart time, and a restarted node is sent only the entries it lacks."""
import os
import pathlib
import re
import threading

import pytest

from channels import PERSISTENT, confirming
from cluster_state import leader, peak_memory
from conftest import discard_cluster
from fault_scripts import interrupted, start
from local_cluster import NODES, ask, connect, run, wait_for
from machine import needs_root
from traffic import count, declare, publish

MIB = 1 << 20


@pytest.fixture
def limited_cluster(request, tmp_path):
    """A new cluster whose nodes have a memory limit of 128 MiB."""
    settings = tmp_path / "limit.conf"
    settings.write_text("vm_memory_high_watermark.absolute = 128MiB\n")
    run("Cluster/up", "--fresh", "--config", settings)
    yield
    discard_cluster(request)


def bytes_received(node):
    """The bytes that a node has received on its current peer links."""
    node_info = next(each for each in ask("nodes", node) if each["id"] == node)
    return sum(link["recv_bytes"] for link in node_info["cluster_links"])


def is_up_to_date(node):
    return run("Cluster/status", check=False).returncode == 0 and count(node, "q") is not None


@pytest.mark.long
def test_drained_queues_release_their_memory(limited_cluster):
    queues = [f"q{number}" for number in range(160)]
    with connect(1, blocked_connection_timeout=20) as connection:
        channel = confirming(connection)
        for queue in queues:
            channel.queue_declare(queue, durable=True)
            channel.basic_publish("", queue, bytes(1_200_000), PERSISTENT)
        for queue in queues:
            assert channel.basic_get(queue, auto_ack=True)[0]
        channel.basic_publish("", queues[0], b"not blocked", PERSISTENT)
    assert max(map(peak_memory, NODES)) < 192 * MIB


def test_former_leader_is_sent_only_the_missing_entries(alone):
    declare(1, "q")
    publish(1, "q", 100, size=MIB)
    killed_node = leader("q")
    run("Cluster/node", killed_node, "kill")
    publish(killed_node % 3 + 1, "q", 20, size=MIB)
    run("Cluster/node", killed_node, "start")
    wait_for(lambda: is_up_to_date(killed_node), what="the node")
    assert 20 * MIB < bytes_received(killed_node) < 24 * MIB


def test_sending_snapshots_of_many_queues_takes_bounded_memory_and_traffic(limited_cluster):
    queues = [f"q{number}" for number in range(20)]
    for queue in ["q", *queues]:
        declare(1, queue)
    run("Cluster/node", 3, "stop")
    with connect(1, blocked_connection_timeout=20) as connection:
        channel = confirming(connection)
        for queue in queues:
            # The purged message makes the leader take a snapshot, which refers to the second one.
            channel.basic_publish("", queue, bytes(10 * MIB), PERSISTENT)
            channel.queue_purge(queue)
            channel.basic_publish("", queue, os.urandom(15 * MIB), PERSISTENT)
    run("Cluster/node", 3, "start")
    wait_for(lambda: is_up_to_date(3), seconds=60, what="the node")
    assert bytes_received(3) < 1.2 * 25 * MIB * len(queues)
    assert max(map(peak_memory, NODES)) < 256 * MIB


def test_a_restart_replays_only_the_end_of_a_backlog(alone):
    declare(1, "q")
    publish(1, "q", 200, size=MIB)
    for node in NODES:
        run("Cluster/node", node, "kill")
    run("Cluster/up")
    publish(1, "q", 1)
    assert count(1, "q") == 201
    for node in NODES:
        io = pathlib.Path(f"/proc/{int(run('Cluster/node', node, 'pid').stdout)}/io").read_text()
        # A start scans the open segment, and the scrub begins to read the others.
        assert int(re.search(r"rchar: (\d+)", io)[1]) < 150 * MIB


@needs_root
def test_leader_moves_to_a_node_that_both_ends_of_a_cut_link_reach(alone):
    declare(1, "q")
    leader_node = leader("q")
    cut_off, middle = [node for node in NODES if node != leader_node]
    with connect(cut_off) as connection:
        channel = confirming(connection)
        run("Chaos/partition", cut_off, "--from", leader_node)
        try:
            wait_for(lambda: leader("q") == middle, what="a leader that all nodes reach")
            channel.basic_publish("", "q", b"through the middle node", PERSISTENT)
        finally:
            run("Chaos/heal")
    assert count(leader_node, "q") == 1


@needs_root
def test_a_flooded_volatile_queue_does_not_starve_a_durable_one(alone):
    run("Chaos/slow-disk", 1, "--prepare")
    declare(1, "q")
    wait_for(lambda: leader("q") == 1, what="the leader on the slow disk")
    flooding, done = threading.Event(), threading.Event()

    def flood():
        with connect(1) as connection:
            channel = connection.channel()
            queue = channel.queue_declare("", exclusive=True, arguments={"x-max-length": 5}).method.queue
            sent = 0
            while not done.is_set():
                channel.basic_publish("", queue, bytes(120_000))
                sent += 120_000
                if sent > 100 * MIB:
                    flooding.set()

    slowed, _ = start("Chaos/slow-disk", 1, "--for", 40, "--freeze", 300, "--every", 310)
    flooder = threading.Thread(target=flood)
    flooder.start()
    try:
        assert flooding.wait(30)
        for _ in range(8):
            publish(1, "q", 1)
        assert slowed.poll() is None, "the messages were confirmed only after the disk had recovered"
    finally:
        done.set()
        interrupted(slowed)
        flooder.join()
