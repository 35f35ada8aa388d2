"""The command line and the local scripts describe faults correctly, repair them, and follow membership changes."""

import json
import re
import shutil

import pytest

from local_cluster import CLUSTER, OFFSET, ask, connect, is_healthy, run, wait_for
from machine import needs_root
from single import BINARY

CAVEAT = "warren-1 cannot reach warren-2 or warren-3; they may still be serving."


def warren(*arguments, node=None):
    """Runs a command with its default addresses, or with the address of one node."""
    address = ["--node", f"127.0.0.1:{15671 + node + OFFSET}"] if node else []
    return run(BINARY, *arguments, *address, check=False)


def reachable_from(node):
    return {one["id"] for one in ask("nodes", node) if one["running"]}


def start_and_list_nodes(*arguments):
    """Runs Cluster/up, and returns the numbers of the nodes that it lists."""
    lines = run("Cluster/up", *arguments).stdout.splitlines()
    return [int(line.split()[0]) for line in lines if line[0].isdigit()]


def status_verdict():
    return run("Cluster/status", check=False).stdout.splitlines()[-1]


def await_health():
    wait_for(is_healthy, what="a healthy cluster")


@pytest.fixture
def healed_queue(queue):
    """A queue, in a cluster that is healed afterwards."""
    yield queue
    run("Chaos/heal")


@needs_root
def test_commands_prefer_the_majority(healed_queue):
    run("Chaos/partition", 1)
    # Node 1 may not have noticed the partition yet, and the others may still be electing a leader.
    assert re.search("warren-1 is down|warren-[23] cannot reach warren-1;", status_verdict())
    wait_for(lambda: "warren-1 is down" in status_verdict())
    wait_for(lambda: ask(f"queues/%2F/{healed_queue}").get("leader", "").startswith(("warren-2", "warren-3")))
    assert run("Cluster/leader", healed_queue).stdout.split()[0] in ("2", "3")
    state = warren("queue", "show", healed_queue, "--field", "state")
    assert (state.stdout, state.stderr) == ("running\n", "")
    assert json.loads(warren("queue", "why", healed_queue, "--format", "json").stdout)["cause"] != "minority"
    assert warren("queue", "purge", healed_queue).returncode == 0
    assert warren("check", "ready").returncode == 1, "a check is about the first node alone"


@needs_root
def test_partitioned_node_warns_of_its_partial_view(healed_queue):
    run("Chaos/partition", 1)
    wait_for(lambda: reachable_from(1) == {1})
    status = warren("status", node=1)
    assert status.returncode == 1 and status.stdout.splitlines()[-1] == f"Unhealthy: {CAVEAT}"
    # The table of queues is as wide as their names require.
    assert max(len(line) for line in status.stdout.splitlines() if "quorum" not in line and "vhost" not in line) <= 100
    for command in (["status"], ["cluster", "status"], ["queue", "list"], ["queue", "why", healed_queue]):
        done = warren(*command, "--format", "json", node=1)
        assert json.loads(done.stdout) and done.stderr == CAVEAT + "\n"
    assert CAVEAT in warren("top", "--once", "--interval", 0.1, node=1).stdout


@needs_root
def test_a_node_behind_one_cut_link_is_not_down(healed_queue):
    run("Chaos/partition", 1, "--from", 3)
    wait_for(lambda: reachable_from(1) == {1, 2})
    expected = "warren-3 is reachable from warren-2 but not from warren-1"
    wait_for(lambda: expected in warren("status", node=1).stdout, what="the cut link in the summary")
    wait_for(lambda: ask("warren/health", 2)["missing_links"], what="the cut link in the health of the third node")
    assert ask("warren/health", 2)["fault_tolerance"] == 0


def test_status_explains_a_node_that_restarted_without_a_majority(cluster):
    run("Cluster/down")
    run("Cluster/node", 1, "start", "--no-wait")
    wait_for(lambda: warren("check", "alive").returncode == 0, what="a node that responds")
    status = warren("status")
    assert status.returncode == 1 and "has not reached a majority" in status.stderr


@pytest.mark.parametrize("victims", [pytest.param([2], marks=pytest.mark.long), [1, 2, 3]])
def test_heal_restarts_killed_nodes(cluster, victims):
    for node in victims:
        run("Chaos/kill-node", node)
    lines = run("Chaos/heal").stdout.splitlines()
    assert [line.split(" (")[0] for line in lines] == [f"Restarted node {node}" for node in victims]
    assert all(warren("check", "ready", node=node).returncode == 0 for node in victims)


def test_heal_leaves_stopped_nodes_down(cluster):
    run("Cluster/node", 3, "stop")
    run("Cluster/node", 2, "kill")
    output = run("Chaos/heal").stdout
    assert "Restarted node 2" in output and "Node 3 is still down" in output
    run("Cluster/down")
    assert "nothing to heal" in run("Chaos/heal").stdout


@pytest.mark.parametrize("gone", [1, pytest.param(3, marks=pytest.mark.long), pytest.param(5, marks=pytest.mark.long)])
def test_scripts_follow_the_membership(alone, gone):
    rest = [node for node in range(1, 6) if node != gone]
    run("Cluster/up", "--nodes", 5)
    assert warren("queue", "declare", "q").returncode == 0
    forgotten = warren("cluster", "forget", gone).stdout
    assert f"Removed warren-{gone} from the cluster" in forgotten and "The cluster has 4 nodes" in forgotten
    assert start_and_list_nodes() == start_and_list_nodes("--nodes", 4) == rest
    await_health()
    assert run("Cluster/rolling-restart").stdout.splitlines() == [f"Restarted node {node}." for node in rest]
    wait_for(lambda: run("Chaos/kill-leader", "q", check=False).returncode == 0, what="a leader to kill")
    assert run("Chaos/heal").stdout.count("Restarted") == 1
    assert "no confirmed message was lost" in " ".join(run("Chaos/failover").stdout.split())
    assert "was removed" in run("Chaos/pause-node", gone, "--for", 1, check=False).stderr
    assert "has 4 nodes" in run("Cluster/up", "--nodes", 3, check=False).stderr
    run("Cluster/down")
    assert start_and_list_nodes("--nodes", 5) == [1, 2, 3, 4, 5]
    assert "The cluster has 5 nodes" in warren("cluster", "join", gone).stdout
    await_health()


def test_a_removal_is_noticed_after_all_nodes_were_killed(alone):
    run("Cluster/up", "--nodes", 4)
    assert warren("cluster", "forget", 2).returncode == 0
    for node in (1, 2, 3, 4):
        run("Chaos/kill-node", node, check=False)
    assert start_and_list_nodes() == [1, 3, 4]


def test_too_few_nodes_are_refused_before_any_is_started(cluster):
    run("Cluster/down")
    assert "has 3 nodes" in run("Cluster/up", "--nodes", 2, check=False).stderr
    assert all(run("Cluster/node", node, "pid", check=False).returncode != 0 for node in (1, 2, 3))


def test_a_lost_single_replica_is_not_online(alone):
    with connect(3) as connection:
        connection.channel().queue_declare("single", durable=True, arguments={"x-quorum-initial-group-size": 1})
    owner = int(run("Cluster/leader", "single").stdout.split()[0])
    observer = owner % 3 + 1
    run("Cluster/node", owner, "kill")
    shutil.rmtree(CLUSTER / f"node-{owner}/data")
    run("Cluster/node", owner, "start", "--no-wait")
    wait_for(lambda: "has lost" in ask("queues/%2F/single/why", observer)["sentence"], what="the diagnosis")
    assert owner in reachable_from(observer) and ask("queues/%2F/single", observer)["online"] == []
    assert ask("warren/health", observer)["leaderless_count"] == 1
