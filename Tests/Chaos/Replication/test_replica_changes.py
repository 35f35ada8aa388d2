"""Commands and status count a replica only once it has the data, and new replicas avoid unsuitable nodes."""
import json
import shutil

import pytest

from cluster_state import alarmed, have_three_voters, members
from data_directories import data_path
from local_cluster import ask, exchange, http_port, run, wait_for, warren
from placement import await_healing, placement
from scraping import scrape_port, total
from traffic import count, declare, fill, publish

ONE_REPLICA = {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}
# A long timeout keeps nodes from being suspected on a busy machine. A kill is still noticed at once.
LONG_TIMEOUT = {"cluster.failure_timeout": 20_000}


def await_feature_flags():
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")


def await_down(node):
    wait_for(lambda: not next(each["running"] for each in ask("nodes", 1) if each["id"] == node), what="the absence")


def node_ids(names):
    return sorted(int(name.split("@")[0].removeprefix("warren-")) for name in names)


def test_the_disk_may_be_wiped_once_add_member_has_returned(alone):
    await_feature_flags()
    declare(3, "thin", arguments=ONE_REPLICA)
    publish(3, "thin", 200, size=200_000)
    run("Chaos/delay", 3, "--by", 50)
    for node in (1, 2):
        warren("queue", "add-member", "thin", node, node=1)
    run("Cluster/node", 3, "kill")
    shutil.rmtree(data_path(3))
    wait_for(lambda: count(1, "thin") == 200, what="all messages")


def test_a_replica_without_the_data_is_not_online(new_cluster):
    new_cluster(5, settings=LONG_TIMEOUT)
    await_feature_flags()
    declare(1, "thin", arguments=ONE_REPLICA)
    for node in (4, 5):
        run("Cluster/node", node, "pause")
    for node in (4, 5):
        assert exchange(1, "queues/quorum/%2F/thin/replicas/add", json.dumps({"node": str(node)}).encode())[0] < 300
    queue = ask("queues/%2F/thin", 1)
    assert [node_ids(queue.get(key, [])) for key in ("online", "joining", "members")] == [[1], [4, 5], [1, 4, 5]]
    assert total(scrape_port(http_port(1))[0], "warren_queues_without_fault_tolerance") == 1
    for node in (4, 5):
        run("Cluster/node", node, "resume")
    wait_for(lambda: ask("warren/moves", 1)["count"] == 0, what="the copies")
    assert node_ids(ask("queues/%2F/thin", 1)["online"]) == [1, 4, 5] and have_three_voters(["thin"], 1)


def test_a_command_does_not_wait_for_a_stopped_node(alone):
    await_feature_flags()
    declare(1, "thin", arguments=ONE_REPLICA)
    run("Cluster/node", 3, "stop")
    await_down(3)
    for command in (("add-member", "thin", 3), ("grow", 3)):
        done = warren("queue", *command, node=1, timeout=60, check=False)
        assert done.returncode == 1 and "is down" in done.stderr, command
    assert warren("queue", "add-member", "thin", 2, "--no-wait", node=1, timeout=60).stderr == ""
    run("Cluster/node", 3, "start")
    wait_for(lambda: have_three_voters(["thin"], 1), what="the copies")


def test_new_replicas_avoid_a_node_with_an_alarm(new_cluster):
    new_cluster(4, settings=LONG_TIMEOUT)
    await_feature_flags()
    run("Cluster/node", 4, "stop")
    run("Cluster/node", 4, "start", "--no-wait", env={"WARREN_DISK_FREE_LIMIT_ABSOLUTE": "1PB"})
    wait_for(lambda: all(map(alarmed, (1, 2, 3))), what="the alarm")
    for number in range(6):
        declare(1 + number % 3, f"q{number}")
    warren("queue", "rebalance", node=1)
    assert list(placement(1).values()) == [[1, 2, 3]] * 6


def test_a_zone_with_most_voters_is_reported(new_cluster):
    for node in new_cluster(5):
        run("Cluster/node", node, "stop")
        run("Cluster/node", node, "start", env={"WARREN_NODE_TAGS_AZ": f"zone-{max(node, 3)}"})
    wait_for(lambda: ask("warren/health", 1).get("metadata_critical_zones") == ["zone-3"], what="the warning")
    assert "zone-3 would stop the whole cluster" in " ".join(warren("status", check=False).stdout.split())
    assert total(scrape_port(http_port(1))[0], "warren_metadata_critical_zones") == 1


def test_forget_keeps_the_replica_count_while_another_node_is_down(new_cluster):
    new_cluster(4, settings=LONG_TIMEOUT)
    await_feature_flags()
    queues = [f"q{number}" for number in range(8)]
    fill(queues, 8)
    run("Cluster/node", 3, "stop")
    await_down(3)
    # The command is sent to the node that is being removed, which exits.
    assert "Too few" not in warren("cluster", "forget", 4, node=4, timeout=100).stdout
    run("Cluster/node", 3, "start")
    wait_for(lambda: all(members(queue, 1) == dict.fromkeys((1, 2, 3), "voter") for queue in queues), what="the copies")


def test_forget_names_a_queue_that_needs_the_dead_node(alone):
    declare(3, "thin", arguments=ONE_REPLICA)
    run("Cluster/node", 3, "kill")
    await_down(3)
    done = warren("cluster", "forget", 3, "--timeout", 20, node=1, check=False)
    assert done.returncode != 0 and "no quorum to move queue 'thin'" in done.stderr, done.stderr


@pytest.mark.long
def test_self_healing_replaces_two_lost_nodes_in_turn(new_cluster):
    new_cluster(5, settings={"cluster.self_healing.after": 3_000})
    fill([f"q{number}" for number in range(8)], 8)
    for lost in (5, 4):
        before = placement(1)
        run("Cluster/node", lost, "kill")
        await_healing(lost, list(range(1, lost)), before)
    assert list(placement(1).values()) == [[1, 2, 3]] * 8
