"""Common mistakes with data directories, node IDs and clocks lose no confirmed message and disable no node."""
import json
import os
import pathlib
import re
import shutil
import threading
import time

import pytest

from cluster_state import after, await_metadata_leader, leader, log_of, members
from data_directories import await_unused_incarnation, directory, restore_copy, stop_and_copy
from last_node import recover
from local_cluster import CLUSTER, NODES, ask, exchange, run, wait_for, warren
from machine import FAKETIME, skewed_clock_environment
from traffic import Publisher, count, declare, publish


def delete_during_one_way_partition():
    """Deletes a virtual host through a node that can send but not receive.

    Returns None if the node has lost its leader before it could send the deletion.
    """
    exchange(1, "vhosts/v", b"{}", method="PUT")
    leading = await_metadata_leader()
    cut_off, other = [node for node in NODES if node != leading]
    wait_for(lambda: exchange(cut_off, "vhosts/v")[0] == 200, what="the virtual host")
    log_offset = len(log_of(cut_off))
    run("Chaos/partition", cut_off, "--one-way", "in")
    answers = []
    client = threading.Thread(target=lambda: answers.append(exchange(cut_off, "vhosts/v", method="DELETE")[0]))
    client.start()
    wait_for(lambda: not client.is_alive() or exchange(other, "vhosts/v")[0] == 404, 30, "the deletion")
    if exchange(other, "vhosts/v")[0] != 404:
        return None
    return leading, cut_off, other, log_offset, client, answers


def test_retried_deletion_is_applied_only_once(alone):
    """The response is lost, and another client recreates the virtual host before the node retries the deletion."""
    for _ in range(5):
        if deleted := delete_during_one_way_partition():
            break
        run("Chaos/heal")
        run("Cluster/up", "--fresh")
    assert deleted, "the deaf node sent the deletion in none of five attempts"
    leading, cut_off, other, log_offset, client, answers = deleted
    assert exchange(other, "vhosts/v", b"{}", method="PUT")[0] == 201
    assert exchange(other, "permissions/v/guest", b'{"configure":".*","write":".*","read":".*"}', method="PUT")[0] < 300
    declare(other, "q", "v")
    publish(other, "q", 10, vhost="v")
    # A node resends its unanswered requests only on a new connection, so wait until the old one is lost.
    after(cut_off, log_offset, f"lost the connection to warren-{leading}@")
    run("Chaos/heal")
    client.join()
    assert answers, "the client was never answered"
    # This request is ordered after all requests that the cut-off node has resent.
    assert exchange(cut_off, "vhosts/behind", b"{}", method="PUT")[0] == 201
    assert count(other, "q", "v") == 10


def test_remounted_data_directory_is_accepted_while_its_data_is_needed(alone):
    """Node 2 starts once without its volume, and then node 1 loses its disk. Two of the three disks are intact."""
    messages = 250
    declare(1, "big")
    run("Cluster/node", 3, "stop")
    publish(1, "big", messages, size=1_000_000)
    run("Cluster/node", 2, "stop")
    moved_directory = directory(2) + ".away"
    shutil.move(directory(2), moved_directory)
    log_offset = len(log_of(1))
    run("Cluster/node", 2, "start", "--no-wait")
    run("Cluster/node", 3, "start", "--no-wait")
    after(1, log_offset, "warren-2@127.0.0.2 lost its data directory")
    run("Cluster/node", 1, "kill")
    shutil.rmtree(directory(1))
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    shutil.move(moved_directory, directory(2))
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: count(2, "big") == messages, seconds=60, what="all messages on the disks that are left")
    run("Cluster/node", 1, "start")


def test_removed_replica_does_not_count_towards_a_quorum_after_its_node_is_added_again(alone):
    """A node misses both its removal from a queue and its addition back, so it keeps running its old replica."""
    run("Cluster/up", "--fresh", "--nodes", 5)
    metadata_leader = await_metadata_leader()
    entry_node = next(node for node in NODES if node != metadata_leader)
    for queue in (f"q{number}" for number in range(50)):
        declare(entry_node, queue)
        holders = wait_for(lambda name=queue: members(name, entry_node), what="the queue's members")
        if metadata_leader not in holders:
            break
    publish(entry_node, queue, 10)
    leading = int(leader(queue))
    cut_off, other = [node for node in holders if node != leading]
    name = json.dumps({"node": next(node["name"] for node in ask("nodes", leading) if node["id"] == cut_off)}).encode()
    # Otherwise a node that reaches all others would become the metadata leader, and inform the cut-off node.
    (spare,) = set(range(1, 6)) - {metadata_leader, *holders}
    for node in holders:
        run("Chaos/partition", spare, "--from", node)
    run("Chaos/partition", cut_off, "--from", metadata_leader)
    replicas = f"queues/quorum/%2F/{queue}/replicas"
    assert exchange(leading, f"{replicas}/delete", name, "DELETE")[0] == 204
    wait_for(lambda: cut_off not in members(queue, leading), what="the queue without it")
    # This change is ordered after the queue leader's report that the replica was removed.
    assert exchange(leading, "vhosts/behind", b"{}", "PUT")[0] == 201
    assert exchange(leading, f"{replicas}/add", name)[0] == 204
    wait_for(lambda: cut_off in members(queue, leading), what="its return")
    with pytest.raises(AssertionError):
        wait_for(lambda: members(queue, leading)[cut_off] == "voter", seconds=2, what="a vote of the old copy")
    run("Cluster/node", other, "kill")
    publisher = Publisher(leading, queue, "p")
    with pytest.raises(AssertionError):
        wait_for(lambda: publisher.confirmed, seconds=2, what="a confirm by one disk")
    run("Cluster/node", other, "start")
    run("Chaos/heal")
    wait_for(lambda: set(members(queue, leading).values()) == {"voter"}, what="three whole copies")
    publisher.stop()


@pytest.mark.long
def test_node_with_a_remounted_directory_is_ready_only_once_its_replicas_vote(alone):
    """One queue has replaced the replica of the unmounted directory, while another still counts that replica."""
    def readiness():
        try:
            return exchange(2, "health/checks/ready-to-serve-clients")[1].decode()
        except OSError:
            return ""

    declare(1, "q")
    declare(1, "big")
    publish(1, "big", 200, size=1_000_000)
    run("Cluster/node", 2, "stop")
    moved_directory = directory(2) + ".away"
    shutil.move(directory(2), moved_directory)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: re.search('[12] of 2|"ok"', readiness()), seconds=60, what="the first queue on the empty disk")
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    shutil.move(moved_directory, directory(2))
    publish(1, "q", 200, size=1_000_000)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: '"ok"' in readiness(), seconds=60, what="a node that is ready")
    assert members("q", 1)[2] == "voter"


@pytest.mark.parametrize("others", [pytest.param("run", marks=pytest.mark.long), "restart"])
def test_rolled_back_data_directory_is_detected_and_refilled(alone, others):
    declare(1, "q")
    publish(1, "q", 300)
    stop_and_copy(2)
    run("Cluster/node", 2, "start")
    publish(2, "q", 300)
    if others == "restart":
        # A node saves its peers' log positions in `known-stores`, so it still knows them after a restart.
        known_stores = [pathlib.Path(directory(node)) / "known-stores" for node in (1, 3)]
        now = time.time()
        publish(2, "q", 10)
        wait_for(
            lambda: all(file.exists() and file.stat().st_mtime > now for file in known_stores), what="word of node 2")
        for node in (1, 3):
            run("Cluster/node", node, "kill")
    run("Cluster/node", 2, "kill")
    await_unused_incarnation(2)
    restore_copy(2)
    log_offset = len(log_of(2))
    # Nodes 2 and 1 would form a majority, although node 2 has lost half of the messages.
    for node in (2, 1, 3) if others == "restart" else (2,):
        run("Cluster/node", node, "start", "--no-wait")
    after(2, log_offset, "was rolled back to an older copy")
    after(2, log_offset, "node 2 has caught up on all of its")
    aside = CLUSTER / "node-2" / "data" / "set-aside-1"
    assert (aside / "store").exists() and str(aside) in log_of(2)[log_offset:]
    # The refilled node counts as a full replica.
    run("Cluster/node", 1, "kill")
    wait_for(lambda: count(2, "q") == (610 if others == "restart" else 600), what="all messages without node 1")
    publish(3, "q", 10)


@pytest.mark.long
def test_restarted_peer_detects_a_rolled_back_data_directory(alone):
    """Node 3 stops right after it has seen node 1's log advance. Node 2, which has also seen that, stays down."""
    declare(1, "q")
    stop_and_copy(1)
    run("Cluster/node", 1, "start")
    publish(1, "q", 300)
    for node in (3, 1, 2):
        run("Cluster/node", node, "stop")
    await_unused_incarnation(1)
    restore_copy(1)
    log_offset = len(log_of(1))
    for node in (3, 1):
        run("Cluster/node", node, "start", "--no-wait")
    after(1, log_offset, "was rolled back to an older copy", seconds=20)


@pytest.mark.parametrize("mistake", ["start", pytest.param("clock", marks=pytest.mark.long)])
def test_rolled_back_node_does_not_lead_before_all_peers_are_back(alone, mistake):
    """All nodes go down, and node 1 restarts from an older copy of its data directory.

    Node 1 first connects to node 2, which missed the last writes. Node 2 has either started twice since then, or knows
    node 1 by an incarnation number from a wrong clock.
    """
    if mistake == "clock" and not os.path.exists(FAKETIME):
        pytest.skip("libfaketime is not installed")
    declare(1, "q")
    publish(1, "q", 100)
    stop_and_copy(1)
    run("Cluster/node", 1, "start", env=skewed_clock_environment("+6h") if mistake == "clock" else {})
    publish(1, "q", 100)
    known_stores = pathlib.Path(directory(2)) / "known-stores"
    now = time.time()
    publish(1, "q", 10)
    wait_for(lambda: known_stores.exists() and known_stores.stat().st_mtime > now, what="word of node 1")
    run("Cluster/node", 2, "stop")
    publish(3, "q", 300)
    run("Cluster/node", 1, "kill")
    run("Cluster/node", 3, "kill")
    if mistake == "start":
        await_unused_incarnation(1)
    restore_copy(1)
    if mistake == "start":
        log_offset = len(log_of(2))
        run("Cluster/node", 2, "start", "--no-wait")
        after(2, log_offset, "unavailable because there is no leader")
        run("Cluster/node", 2, "stop")
    log_offset = len(log_of(1))
    run("Cluster/node", 2, "start", "--no-wait")
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, log_offset, "was rolled back to an older copy")
    run("Cluster/node", 3, "start", "--no-wait")
    after(1, log_offset, "node 1 has caught up on all of its")
    assert count(2, "q") == 510


@pytest.mark.parametrize("has_late_link", [False, True], ids=["together", "late-link"])
def test_rolled_back_majority_does_not_vote_until_an_operator_forces_recovery(alone, has_late_link):
    known_stores = pathlib.Path(directory(3)) / "known-stores"

    def known_positions():
        """The log positions that node 3 has recorded for the other two nodes."""
        return {line.split()[1]: int(line.split()[3]) for line in known_stores.read_text().splitlines()}

    declare(1, "q")
    publish(1, "q", 100)
    for node in (1, 2):
        stop_and_copy(node)
        run("Cluster/node", node, "start")
    started = int(time.time())
    publish(3, "q", 100)
    wait_for(lambda: known_stores.exists() and known_stores.stat().st_mtime > started, what="word of the other two")
    before = known_positions()
    assert len(before) == 2
    # A queue can commit without its third replica, so publish until both recorded positions have advanced.
    wait_for(lambda: publish(3, "q", 10) or all(known_positions()[store_id] > before[store_id] for store_id in before),
             seconds=60, what="something new on both")
    stored_count = count(3, "q")
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    for node in (1, 2):
        await_unused_incarnation(node)
    log_offsets = {node: len(log_of(node)) for node in (1, 2)}
    for node in (1, 2):
        restore_copy(node)
        run("Cluster/node", node, "start", "--no-wait")
    for node in (1, 2):
        after(node, log_offsets[node], "this node will not vote until this is resolved")
    with pytest.raises(AssertionError):
        wait_for(lambda: run("Cluster/leader", "q", check=False).stdout, seconds=3, what="a leader without an operator")
    assert "was rolled back to an older copy" in exchange(1, "health/checks/ready-to-serve-clients")[1].decode()
    # Node 3, which has all messages, starts last.
    run("Cluster/node", 3, "stop")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
        assert "will be lost" in recover("--older-copy", "--unsafe", "--yes", node=node).stdout
        log_offsets[node] = len(log_of(node))
        run("Cluster/node", node, "start", "--no-wait")
    for node in (1, 2):
        after(node, log_offsets[node], "waits for all surviving nodes")
    if has_late_link:
        run("Chaos/partition", 2, "--from", 3)
    run("Cluster/node", 3, "start", "--no-wait")
    leader("q")
    run("Chaos/heal")
    wait_for(lambda: count(1, "q") == stored_count, what="all messages")
    # After the recovery, nodes 1 and 2 form a normal majority.
    run("Cluster/up")
    wait_for(lambda: exchange(3, "health/checks/node-is-quorum-critical")[0] == 200, what="two whole copies")
    run("Cluster/node", 3, "kill")
    wait_for(lambda: run("Cluster/leader", "q", check=False).stdout[:1] in ("1", "2"), what="a leader without node 3")
    publish(1, "q", 10)


def test_node_refuses_a_data_directory_with_another_node_id(alone):
    """Two entries of the node list are swapped in one node's configuration."""
    run("Cluster/node", 1, "stop")
    file = CLUSTER / "node-1" / "warren.conf"
    text = file.read_text()
    entries = dict(re.findall(r"(nodes\.[12]) = (\S+)", text))
    swapped_entries = {"nodes.1": entries["nodes.2"], "nodes.2": entries["nodes.1"]}
    file.write_text(re.sub(r"(nodes\.[12]) = \S+", lambda line: f"{line[1]} = {swapped_entries[line[1]]}", text))
    log_offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, log_offset, "belongs to node 1, but this node is configured as node 2")
    wait_for(lambda: run("Cluster/node", 1, "pid", check=False).returncode != 0, what="the end of the process")
    file.write_text(text)
    run("Cluster/node", 1, "start")


@pytest.mark.skipif(not os.path.exists(FAKETIME), reason="libfaketime is not installed")
def test_wiped_node_with_a_slow_clock_rejoins(alone):
    declare(1, "q")
    publish(1, "q", 10)
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    log_offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait", env=skewed_clock_environment("-1h"))
    after(2, log_offset, "node 2 has caught up on all of its")
    wait_for(lambda: leader("q") is not None, what="a leader")
    assert count(2, "q") == 10


def test_wiped_first_node_of_a_grown_cluster_does_not_bootstrap_a_second_cluster(alone):
    """Node 1 loses its disk while its configuration still lists only node 1."""
    run("Cluster/up", "--fresh", "--nodes", 1)
    file = CLUSTER / "node-1" / "warren.conf"
    single = file.read_text()
    declare(1, "q")
    publish(1, "q", 20)
    run("Cluster/up", "--nodes", 3)
    assert "nodes.3" in file.read_text()
    after(1, 0, "the configuration lists none")
    for node in (2, 3):
        warren("queue", "grow", node, node=1)
    wait_for(lambda: exchange(1, "health/checks/node-is-quorum-critical")[0] == 200
             and list(members("q", 1).values()) == ["voter"] * 3, what="three whole copies")
    run("Cluster/node", 1, "kill")
    shutil.rmtree(directory(1))
    file.write_text(single)
    run("Cluster/node", 1, "start")
    assert count(1, "q") == 20
