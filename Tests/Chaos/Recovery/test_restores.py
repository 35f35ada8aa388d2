"""A data directory that is restored or moved never makes replicas diverge, and destroys no confirmed message."""
import pathlib
import shutil

import pytest

from cluster_state import after, log_of
from data_directories import (await_unused_incarnation, data_path, directory, memory_path, reboot, restore_copy,
                              stop_and_copy, vouch)
from last_node import recover
from local_cluster import NODES, ask, exchange, http_port, run, wait_for, warren
from scraping import scrape_port, total
from traffic import count, declare, publish


def readiness(node):
    try:
        return exchange(node, "health/checks/ready-to-serve-clients")[1].decode()
    except OSError:
        return ""


def restore_while_peers_are_down(elections=0, block_level=False):
    """Node 2 is restored while node 3 has been down since before the copy, and node 1 is down now.

    Only node 1 still has the 20 messages that were confirmed after the copy. Nodes 2 and 3 are started.
    """
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    run("Cluster/node", 3, "stop")
    stop_and_copy(2)
    run("Cluster/node", 2, "start")
    for _ in range(elections):
        run("Cluster/node", 1, "kill")
        run("Cluster/node", 1, "start")
    publish(1, "q", 20)
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    await_unused_incarnation(2)
    restore_copy(2)
    if block_level:
        # Simulate a volume snapshot: without the file `stamp`, the node cannot detect that its directory is a copy.
        (pathlib.Path(directory(2)) / "stamp").unlink(missing_ok=True)
        reboot(2)
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")


def vouch_wrongly(node):
    wait_for(lambda: "warren vouch" in readiness(node), what="the advice")
    assert vouch(node).returncode == 0


def test_restored_node_does_not_vote_until_the_up_to_date_peer_returns(alone):
    restore_while_peers_are_down()
    wait_for(lambda: "node 1 must confirm that it is up to date" in readiness(2), what="the reason")
    after(3, 0, "unavailable because there is no leader")
    run("Cluster/node", 1, "start", "--no-wait")
    after(2, 0, "node 2 has caught up on all of its")
    # The node has re-executed itself, and must keep its process name for monitoring tools.
    assert pathlib.Path(f"/proc/{int(run('Cluster/node', 2, 'pid').stdout)}/comm").read_text().startswith("warren")
    assert [count(node, "q") for node in NODES] == [20, 20, 20]


@pytest.mark.parametrize("elections", [
    pytest.param(0, marks=pytest.mark.long), 1, pytest.param(3, marks=pytest.mark.long)])
def test_up_to_date_node_sets_its_data_aside_if_a_majority_continued_from_a_volume_snapshot(alone, elections):
    restore_while_peers_are_down(elections, block_level=True)
    vouch_wrongly(2)
    wait_for(lambda: count(3, "q") == 0, what="a majority without the witness")
    publish(3, "q", 30, size=200)
    log_offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, log_offset, "the cluster has continued without this data directory")
    after(1, log_offset, "node 1 has caught up on all of its")
    set_aside = pathlib.Path(directory(1)) / "set-aside-1"
    assert any(b"00000019" + b"." * 92 in segment.read_bytes() for segment in set_aside.glob("segment-*"))
    assert "messages may exist only there" in " ".join(warren("status", check=False).stdout.split())
    assert [total(scrape_port(http_port(node))[0], "warren_set_aside_directories") for node in NODES] == [1, 0, 0]
    for stopped in NODES:
        run("Cluster/node", stopped, "stop")
        wait_for(lambda asked=stopped % 3 + 1: count(asked, "q") == 30, what=f"30 messages without node {stopped}")
        run("Cluster/node", stopped, "start")


def test_volume_snapshot_restore_loses_nothing_with_verify_every_start(new_cluster):
    new_cluster(3, settings={"cluster.verify_every_start": "true"})
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    run("Cluster/node", 3, "stop")
    run("Cluster/node", 2, "pause")
    shutil.copytree(directory(2), directory(2) + ".copy")
    run("Cluster/node", 2, "resume")
    publish(1, "q", 20)
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    await_unused_incarnation(2)
    restore_copy(2)
    (pathlib.Path(directory(2)) / "stamp").unlink()
    reboot(2)
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    for node in (2, 3):
        wait_for(lambda node=node: "node 1 must confirm that it is up to date" in readiness(node), what="the reason")
    run("Cluster/up")
    assert [count(node, "q") for node in NODES] == [20, 20, 20]


def test_restored_majority_elects_no_leader_while_the_up_to_date_node_is_paused(alone):
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    # The machines are restored with their memory, so only the paused node can object.
    memories = {}
    for node in (2, 3):
        stop_and_copy(node)
        memories[node] = memory_path(data_path(node)).read_bytes()
    run("Cluster/up")
    publish(1, "q", 20)
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    log_offsets = {node: len(log_of(node)) for node in (2, 3)}
    for node in (2, 3):
        await_unused_incarnation(node)
        restore_copy(node)
        (pathlib.Path(directory(node)) / "stamp").unlink()
        memory_path(data_path(node)).write_bytes(memories[node])
    run("Cluster/node", 1, "pause")
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    with pytest.raises(AssertionError):
        wait_for(lambda: "became leader" in log_of(2)[log_offsets[2]:] + log_of(3)[log_offsets[3]:], 1.5, "an election")
    run("Cluster/node", 1, "resume")
    for node in (2, 3):
        after(node, log_offsets[node], "this node will not vote until this is resolved")
    assert not (pathlib.Path(directory(1)) / "set-aside-1").exists()


def test_up_to_date_node_detects_a_rollback_of_only_the_last_few_writes(alone):
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    run("Cluster/node", 3, "stop")
    known_stores = pathlib.Path(directory(1)) / "known-stores"

    def known_positions():
        return known_stores.read_text() if known_stores.exists() else ""

    def publish_and_await_positions(messages):
        before = known_positions()
        publish(1, "q", messages)
        wait_for(lambda: known_positions() != before, what="the witness's record")

    publish_and_await_positions(1)
    # The node is idle, so the copy is consistent.
    shutil.copytree(directory(2), directory(2) + ".copy")
    publish_and_await_positions(5)
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    restore_copy(2)
    (pathlib.Path(directory(2)) / "stamp").unlink()
    reboot(2)
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    vouch_wrongly(2)
    wait_for(lambda: count(3, "q") == 1, what="a majority without the witness")
    publish(3, "q", 3)
    log_offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, log_offset, "the cluster has continued without this data directory")


def move_directory(node):
    """Stops a node, and replaces its directory with a copy, as a move to another file system does."""
    stop_and_copy(node)
    restore_copy(node)


@pytest.mark.parametrize("nodes", [pytest.param([2], marks=pytest.mark.long), NODES])
def test_directories_can_be_moved(alone, nodes):
    declare(1, "q")
    publish(1, "q", 10)
    for node in nodes:
        move_directory(node)
    run("Cluster/up")
    after(2, 0, "the other nodes have confirmed that this data directory is up to date")
    # The verified directory no longer counts as a copy, so its node needs only a majority to start.
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    run("Cluster/node", 2, "start")
    wait_for(lambda: count(2, "q") == 10, what="the messages without node 1")
    assert not (pathlib.Path(directory(2)) / "set-aside-1").exists()


def test_a_moved_directory_does_not_wait_for_a_forgotten_node(new_cluster):
    new_cluster(5)
    declare(1, "q", arguments={"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
    publish(1, "q", 10)
    move_directory(2)
    run("Cluster/node", 4, "kill")
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: "node 4 must confirm" in readiness(2), what="the reason")
    warren("cluster", "forget", 4, node=1, timeout=100)
    run("Cluster/node", 2, "wait")
    assert count(2, "q") == 10


@pytest.mark.long
def test_an_operator_can_accept_a_move_while_a_node_is_down(alone):
    declare(1, "q")
    run("Cluster/node", 1, "stop")
    publish(2, "q", 10)
    move_directory(2)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: "node 1 must confirm" in readiness(2), what="the reason")
    run("Cluster/node", 2, "stop")
    assert "Nothing was written" in recover("--moved", node=2).stdout
    recover("--moved", "--unsafe", "--yes", node=2)
    run("Cluster/node", 2, "start")
    wait_for(lambda: count(2, "q") == 10, what="the messages")


@pytest.mark.long
def test_a_backup_that_overwrites_the_files_in_place_is_detected(alone):
    stop_and_copy(2)
    run("Cluster/node", 2, "start")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    shutil.copytree(directory(2) + ".copy", directory(2), dirs_exist_ok=True)
    reboot(2)
    log_offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait")
    after(2, log_offset, "this data directory is a copy")
    run("Cluster/node", 2, "kill")


def test_a_backup_of_a_running_node_is_detected_when_restored_in_place(alone):
    declare(1, "q")
    # The file `stamp` lets a node detect that its directory is a copy. A running node renews it.
    stamp_file = pathlib.Path(directory(2)) / "stamp"
    backed_up = stamp_file.read_text()

    def is_renewed():
        publish(1, "q", 1)
        return stamp_file.read_text() != backed_up

    wait_for(is_renewed, what="a new stamp")
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    stamp_file.write_text(backed_up)
    log_offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait")
    after(2, log_offset, "this data directory is a copy")
    run("Cluster/node", 2, "kill")
