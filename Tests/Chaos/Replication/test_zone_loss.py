"""Clusters in three zones permanently lose a zone or a node. Run pytest with -s to see the timings."""
import json
import os
import time

import pytest

from local_cluster import CLUSTER, amqp_port, is_healthy, run, wait_for
from many_queues import PacedLoad, assert_delivered, declare_all
from placement import (
    assert_one_replica_per_zone,
    await_fault_tolerance,
    await_healing,
    await_spread_voters,
    await_zones,
    placement,
    replicas_on,
)


def declare_in_zones(nodes, count):
    """Returns the queues with their numbers of messages."""
    await_zones(nodes, 3)
    sent = {f"zoned-{number}": 0 for number in range(count)}
    declare_all(map(amqp_port, nodes), list(sent))
    wait_for(lambda: placement(2).keys() == sent.keys(), what="all queues")
    assert_one_replica_per_zone(placement(2))
    await_fault_tolerance(nodes, sent)
    return sent


def refusal(*command):
    done = run(*command, check=False)
    assert done.returncode != 0
    return " ".join(done.stderr.split())


def test_impossible_sizes_and_zone_faults_are_refused(cluster):
    assert "from 1 to 31" in refusal("Cluster/up", "--nodes", 32)
    assert "from 1 to 31" in refusal("Cluster/up", "--zones", 0)
    assert "4 zones need at least 4 nodes" in refusal("Cluster/up", "--fresh", "--zones", 4)
    assert "has no zones" in refusal("Chaos/kill-zone", 1)
    assert "at least three zones" in refusal("Chaos/failover", "--fault", "zone")
    wait_for(is_healthy, what="the same healthy cluster")


def test_eight_nodes_survive_the_loss_of_a_zone(new_cluster, tmp_path):
    nodes = new_cluster(8, zones=3)
    sent = declare_in_zones(nodes, 8)
    await_spread_voters(8, 3)
    assert sum(file.stat().st_size for file in (CLUSTER / "node-8/data").rglob("*")) < 64 << 20
    assert "the cluster has zone-1 zone-2 zone-3" in refusal("Chaos/kill-zone", 4)

    run("Chaos/failover", "--fault", "zone", "--json", tmp_path / "zone.json")
    assert json.loads((tmp_path / "zone.json").read_text())["fault"] == "zone"
    with PacedLoad([amqp_port(8)], sent, 100) as load:
        assert "Killed zone-1 (nodes 1, 4, 7)" in run("Chaos/kill-zone", 1).stdout
        load.await_confirms()
    assert "already down" in run("Chaos/kill-zone", "zone-1").stdout
    assert_delivered(amqp_port(3), sent)


def test_a_lost_node_is_replaced_and_drops_its_replicas_when_it_returns(new_cluster):
    nodes = new_cluster(4, zones=3, settings={"cluster.self_healing.after": 3_000})
    sent = declare_in_zones(nodes, 8)
    before = placement(2)
    wait_for(lambda: replicas_on(4), what="replicas on node 4")
    with PacedLoad([amqp_port(2)], sent, 100) as load:
        run("Chaos/kill-node", 4)
        await_healing(4, [1, 2, 3], before)
        run("Cluster/node", 4, "start")
        wait_for(lambda: not replicas_on(4), seconds=60, what="node 4 to drop its replicas")
        assert placement(2) == {queue: [1, 2, 3] for queue in sent}
        # Every queue now needs its replica on node 1.
        run("Chaos/kill-node", 3)
        load.await_confirms()
    assert_delivered(amqp_port(1), sent)


@pytest.mark.long
def test_fifteen_nodes_lose_a_zone_and_then_heal(new_cluster):
    queues, rate = int(os.environ.get("ZONE_QUEUES", "3000")), int(os.environ.get("ZONE_RATE", "300"))
    nodes = new_cluster(15, zones=3, settings={"cluster.self_healing.after": 20_000})
    sent = declare_in_zones(nodes, queues)
    before = placement(2)
    await_spread_voters(2, 3)
    with PacedLoad([amqp_port(node) for node in nodes[1::3]], sent, rate) as load:
        print(f"\n{queues} queues, {rate} messages/s: longest wait for a confirm {load.await_confirms()} ms")
        run("Chaos/kill-zone", 1)
        print(f"loss of zone 1: longest wait {load.await_confirms()} ms")

        began = time.monotonic()
        for action in (["start", "--no-wait"], ["wait"]):
            for node in nodes[3::3]:
                run("Cluster/node", node, *action)
        await_healing(1, nodes[1:], before)
        print(f"healed {time.monotonic() - began:.1f} s after the zone's restart without node 1: "
              f"longest wait {load.await_confirms()} ms")
        assert_one_replica_per_zone(placement(2))

        # Only the rebuilt replicas and a new voter let the cluster survive the loss of another zone.
        await_spread_voters(2, 3)
        run("Chaos/kill-zone", 3)
        print(f"loss of zone 3: longest wait {load.await_confirms()} ms")
    declare_all([amqp_port(2)], ["afterwards"])
    assert_delivered(amqp_port(4), sent)
    print(f"all {sum(sent.values())} messages were delivered once and in order")
