"""Which two of three nodes serve after restarts and reboots, and which wait because a disk may have been restored."""
import os
import shutil
import subprocess

import pytest

from cluster_state import after, log_of
from data_directories import (await_unused_incarnation, data_path, directory, memory_path, reboot, restore_copy,
                              take_snapshot, vouch, work_for)
from http_requests import http_request
from local_cluster import NODES, exchange, http_port, run, wait_for, warren
from single import BINARY
from traffic import count, declare, publish

# Longer than the counts that make a peer a witness.
LONG_ABSENCE = 6


@pytest.fixture
def ten_messages(alone):
    declare(1, "q")
    publish(1, "q", 10)


def each(action, *nodes):
    for node in nodes:
        run("Cluster/node", node, action, *["--no-wait"] * (action == "start"))


def readiness(node):
    try:
        return exchange(node, "health/checks/ready-to-serve-clients")[1].decode()
    except OSError:
        return ""


def serve(*nodes):
    """Starts nodes, which must get ready without the others."""
    each("start", *nodes)
    each("wait", *nodes)
    assert [count(node, "q") for node in nodes] == [10] * len(nodes)


def assert_node_2_waits_for_node_1(reason):
    offsets = {node: len(log_of(node)) for node in (2, 3)}
    each("start", 2, 3)
    after(2, offsets[2], "node 1 must confirm that it is up to date")
    after(3, offsets[3], "unavailable because there is no leader")
    assert reason in readiness(2)
    assert "became leader" not in log_of(2)[offsets[2]:] + log_of(3)[offsets[3]:]


def assert_nothing_is_lost():
    run("Cluster/up")
    assert [count(node, "q") for node in NODES] == [110] * 3
    assert not (data_path(1) / "set-aside-1").exists()


def test_any_majority_serves_after_processes_have_ended(ten_messages):
    each("stop", 3)
    each("kill", 1, 2)
    serve(2, 3)
    each("kill", 2, 3)
    serve(1, 3)


def test_the_last_two_nodes_serve_after_reboots(ten_messages):
    each("kill", 3)
    work_for(2, LONG_ABSENCE)
    each("kill", 2)
    reboot(2)
    serve(2)
    for action in ("stop", "kill"):
        each(action, 1, 2)
        reboot(1, 2)
        serve(1, 2)


@pytest.mark.parametrize("survivors", [(2, 3), pytest.param((1, 3), marks=pytest.mark.long)])
def test_any_two_nodes_serve_after_a_power_failure_within_two_seconds(ten_messages, survivors):
    each("kill", 3)
    work_for(2, 2)
    each("kill", 1, 2)
    reboot(*NODES)
    serve(*survivors)


@pytest.mark.parametrize("departure, reboots, is_copy", [
    ("stop", False, False), ("stop", True, False), ("kill", True, False), ("kill", True, True),
    pytest.param("kill", False, False, marks=pytest.mark.long),
    pytest.param("stop", False, True, marks=pytest.mark.long)])
def test_a_restored_node_waits_for_the_node_that_has_its_later_writes(ten_messages, departure, reboots, is_copy):
    each(departure, 3)
    if departure == "kill" and reboots and not is_copy:
        work_for(2, LONG_ABSENCE)
    take_snapshot(2)
    publish(1, "q", 100)
    each("kill", 1, 2)
    await_unused_incarnation(2)
    if is_copy:
        shutil.rmtree(directory(2))
        subprocess.run(["cp", "-a", directory(2) + ".copy", directory(2)], check=True)
    else:
        restore_copy(2)
    if reboots:
        reboot(2)
    assert_node_2_waits_for_node_1(
        "was rolled back" if not reboots else "is a copy" if is_copy else "cannot tell its restart from the restore")
    assert_nothing_is_lost()


def test_a_wait_is_explained_everywhere_and_ends_when_the_operator_vouches(ten_messages):
    assert "no running node waits" in vouch(2).stderr
    each("stop", 3)
    publish(1, "q", 100)
    each("kill", 1, 2)
    reboot(2)
    assert_node_2_waits_for_node_1("cannot tell its restart from the restore")
    for command in (["check", "ready"], ["status"]):
        done = warren(*command, check=False)
        assert done.returncode == 1 and "node 1 must confirm" in " ".join((done.stdout + done.stderr).split())
    assert "these nodes do not vote until all nodes are back" in readiness(3)
    metrics = http_request(None, f"http://127.0.0.1:{http_port(2)}/metrics")[1].decode()
    awaited = [line for line in metrics.splitlines() if line.startswith("warren_peer_awaited") and line.endswith(" 1")]
    assert len(awaited) == 1 and 'reason="no_witness"' in awaited[0]
    declined = subprocess.run([BINARY, "vouch", directory(2)], input="no\n", capture_output=True, text=True)
    assert declined.returncode == 1 and "can lose" in " ".join(declined.stdout.split())
    assert "must confirm" in readiness(2)
    process = run("Cluster/node", 2, "pid").stdout
    assert vouch(2).returncode == 0
    each("wait", 2, 3)
    assert count(3, "q") == 110 and run("Cluster/node", 2, "pid").stdout == process
    assert_nothing_is_lost()


def test_a_proved_rollback_is_not_forgotten_in_a_reboot(ten_messages):
    # Node 3 would be a witness for this snapshot.
    each("kill", 3)
    take_snapshot(2)
    publish(1, "q", 100)
    each("kill", 2)
    await_unused_incarnation(2)
    restore_copy(2)
    reboot(2)
    offset = len(log_of(2))
    each("start", 2)
    after(2, offset, "this node will not vote until this is resolved")
    assert "known to be an older copy" in vouch(2).stderr
    each("kill", 1, 2)
    reboot(2)
    assert_node_2_waits_for_node_1("was rolled back")
    assert "known to be an older copy" in vouch(2).stderr
    assert_nothing_is_lost()


def test_memory_that_is_not_on_tmpfs_is_no_witness(ten_messages):
    each("stop", 3)
    each("kill", 1, 2)
    # A link could lead to a disk, which a snapshot would roll back with the data.
    shutil.move(memory_path(data_path(2)), directory(2) + ".memory")
    os.symlink(directory(2) + ".memory", memory_path(data_path(2)))
    try:
        assert_node_2_waits_for_node_1("cannot tell its restart from the restore")
        assert "every restart of this node counts as a reboot" in log_of(2)
    finally:
        reboot(2)


def test_a_single_node_starts_after_a_reboot_but_not_from_before_the_cluster_grew(new_cluster):
    new_cluster(1)
    declare(1, "q")
    publish(1, "q", 10)
    each("kill", 1)
    reboot(1)
    serve(1)
    take_snapshot(1)
    run("Cluster/up", "--nodes", 3)
    each("kill", *NODES)
    await_unused_incarnation(1)
    restore_copy(1)
    reboot(1)
    each("start", 1)
    wait_for(lambda: "nodes 2, 3 must confirm" in readiness(1), what="the reason")
