"""A data directory that is restored or moved never makes replicas diverge, and destroys no confirmed message."""
import pathlib
import shutil

import pytest

from cluster_state import after, log_of
from data_directories import await_new_number, directory, keep_copy, put_back
from last_node import recover
from local_cluster import NODES, ask, exchange, http_port, run, wait_for, warren
from scraping import scrape_port, total
from traffic import count, declare, publish


def readiness(node):
    try:
        return exchange(node, "health/checks/ready-to-serve-clients")[1].decode()
    except OSError:
        return ""


def restore_without_a_witness(elections=0, block_level=False):
    """Node 2 is restored while node 3 has been down since before the copy, and node 1 is down now.

    Only node 1 still has the 20 messages that were confirmed after the copy. Nodes 2 and 3 are started.
    """
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    run("Cluster/node", 3, "stop")
    keep_copy(2)
    run("Cluster/node", 2, "start")
    for _ in range(elections):
        run("Cluster/node", 1, "kill")
        run("Cluster/node", 1, "start")
    publish(1, "q", 20)
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    await_new_number(2)
    put_back(2)
    if block_level:
        # A snapshot of the volume leaves no trace in the files. A directory without a stamp is trusted alike.
        (pathlib.Path(directory(2)) / "stamp").unlink(missing_ok=True)
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")


def test_a_restored_copy_does_not_vote_before_its_witness_returns(alone):
    restore_without_a_witness()
    wait_for(lambda: "node 1 must confirm that it is up to date" in readiness(2), what="the reason")
    after(3, 0, "unavailable because there is no leader")
    run("Cluster/node", 1, "start", "--no-wait")
    after(2, 0, "node 2 has caught up on all of its")
    # It has restarted itself, and monitors still find it by its name.
    assert pathlib.Path(f"/proc/{int(run('Cluster/node', 2, 'pid').stdout)}/comm").read_text().startswith("warren")
    assert [count(node, "q") for node in NODES] == [20, 20, 20]


@pytest.mark.parametrize("elections", [
    pytest.param(0, marks=pytest.mark.long), 1, pytest.param(3, marks=pytest.mark.long)])
def test_a_witness_sets_its_history_aside_after_a_block_level_restore(alone, elections):
    restore_without_a_witness(elections, block_level=True)
    wait_for(lambda: count(3, "q") == 0, what="a majority without the witness")
    publish(3, "q", 30, size=200)
    offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, offset, "the cluster has continued without this data directory")
    after(1, offset, "node 1 has caught up on all of its")
    aside = pathlib.Path(directory(1)) / "set-aside-1"
    assert any(b"00000019" + b"." * 92 in segment.read_bytes() for segment in aside.glob("segment-*"))
    assert "messages may exist only there" in " ".join(warren("status", check=False).stdout.split())
    assert [total(scrape_port(http_port(node))[0], "warren_set_aside_directories") for node in NODES] == [1, 0, 0]
    for stopped in NODES:
        run("Cluster/node", stopped, "stop")
        wait_for(lambda asked=stopped % 3 + 1: count(asked, "q") == 30, what=f"30 messages without node {stopped}")
        run("Cluster/node", stopped, "start")


def test_a_snapshot_loses_nothing_if_every_start_is_verified(new_cluster):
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
    await_new_number(2)
    put_back(2)
    (pathlib.Path(directory(2)) / "stamp").unlink()
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    for node in (2, 3):
        wait_for(lambda node=node: "node 1 must confirm that it is up to date" in readiness(node), what="the reason")
    run("Cluster/up")
    assert [count(node, "q") for node in NODES] == [20, 20, 20]


def test_restored_nodes_do_not_overrule_a_paused_witness(alone):
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    for node in (2, 3):
        keep_copy(node)
    run("Cluster/up")
    publish(1, "q", 20)
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    offsets = {node: len(log_of(node)) for node in (2, 3)}
    for node in (2, 3):
        await_new_number(node)
        put_back(node)
        (pathlib.Path(directory(node)) / "stamp").unlink()
    run("Cluster/node", 1, "pause")
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    with pytest.raises(AssertionError):
        wait_for(lambda: "became leader" in log_of(2)[offsets[2]:] + log_of(3)[offsets[3]:], 1.5, "an election")
    run("Cluster/node", 1, "resume")
    for node in (2, 3):
        after(node, offsets[node], "this node will not vote until this is resolved")
    assert not (pathlib.Path(directory(1)) / "set-aside-1").exists()


def test_a_witness_sets_its_last_burst_aside(alone):
    declare(1, "q")
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    run("Cluster/node", 3, "stop")
    known = pathlib.Path(directory(1)) / "known-stores"

    def record():
        return known.read_text() if known.exists() else ""

    def confirm_and_await_record(messages):
        before = record()
        publish(1, "q", messages)
        wait_for(lambda: record() != before, what="the witness's record")

    confirm_and_await_record(1)
    # The node is idle, so the copy is consistent.
    shutil.copytree(directory(2), directory(2) + ".copy")
    confirm_and_await_record(5)
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    put_back(2)
    (pathlib.Path(directory(2)) / "stamp").unlink()
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait")
    wait_for(lambda: count(3, "q") == 1, what="a majority without the witness")
    publish(3, "q", 3)
    offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, offset, "the cluster has continued without this data directory")


def move(node):
    """Moves a stopped node's directory as to another file system: by copying its files."""
    keep_copy(node)
    put_back(node)


@pytest.mark.parametrize("nodes", [pytest.param([2], marks=pytest.mark.long), NODES])
def test_directories_can_be_moved(alone, nodes):
    declare(1, "q")
    publish(1, "q", 10)
    for node in nodes:
        move(node)
    run("Cluster/up")
    after(2, 0, "all nodes have confirmed that this copied data directory is up to date")
    # From now on the directory is an original, and needs only a majority.
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    run("Cluster/node", 2, "start")
    wait_for(lambda: count(2, "q") == 10, what="the messages without node 1")
    assert not (pathlib.Path(directory(2)) / "set-aside-1").exists()


def test_a_moved_directory_does_not_wait_for_a_forgotten_node(new_cluster):
    new_cluster(5)
    declare(1, "q", arguments={"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
    publish(1, "q", 10)
    move(2)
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
    move(2)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: "warren recover --moved" in readiness(2), what="the advice")
    run("Cluster/node", 2, "stop")
    assert "Nothing was written" in recover("--moved", node=2).stdout
    recover("--moved", "--unsafe", "--yes", node=2)
    run("Cluster/node", 2, "start")
    wait_for(lambda: count(2, "q") == 10, what="the messages")


@pytest.mark.long
def test_a_backup_that_overwrites_the_files_in_place_is_detected(alone):
    keep_copy(2)
    run("Cluster/node", 2, "start")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    shutil.copytree(directory(2) + ".copy", directory(2), dirs_exist_ok=True)
    offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait")
    after(2, offset, "this data directory is a copy")
    run("Cluster/node", 2, "kill")


def test_a_backup_of_a_running_node_is_detected_when_restored_in_place(alone):
    declare(1, "q")
    stamp = pathlib.Path(directory(2)) / "stamp"
    backed_up = stamp.read_text()

    def is_renewed():
        publish(1, "q", 1)
        return stamp.read_text() != backed_up

    wait_for(is_renewed, what="a new stamp")
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    stamp.write_text(backed_up)
    offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait")
    after(2, offset, "this data directory is a copy")
    run("Cluster/node", 2, "kill")
