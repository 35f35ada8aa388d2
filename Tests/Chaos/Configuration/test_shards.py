"""Nodes with several shards: their number can change at a restart and differ between nodes, and nothing is lost."""
import json
import pathlib

import pytest

from cluster_state import peer_connection_addresses
from fault_scripts import KINDS
from local_cluster import CLUSTER, NODES, ask, is_healthy, run, wait_for
from traffic import Load, drain, fill, judge

QUEUES = [f"sharded-{number}" for number in range(8)]


def shard_threads(node):
    pid = (CLUSTER / f"node-{node}/pid").read_text().strip()
    names = [path.read_text().strip() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/comm")]
    return sorted(name for name in names if name.startswith("shard "))


def under_load(nodes, prefix, published, action):
    """Runs `action` while clients publish through these nodes, and adds the confirmed bodies to `expected`."""
    load = [Load(node, QUEUES, b"%s%d" % (prefix, node)) for node in nodes]
    wait_for(lambda: all(len(client.gaps) > 50 for client in load), what="load")
    action()
    counts = [len(client.gaps) for client in load]
    wait_for(lambda: all(len(client.gaps) > count + 50 for client, count in zip(load, counts, strict=True)))
    for client in load:
        for queue, bodies in client.stop().items():
            published[queue] += bodies


def test_changing_the_shard_count_node_by_node_loses_nothing(alone):
    published = fill(QUEUES, 400)
    for step, (node, shards) in enumerate([(1, 4), (2, 4), (3, 4), (2, 3), (1, 1)]):
        def restart(node=node, shards=shards):
            # After a crash, the next start has to distribute the log over a different number of shards.
            run("Cluster/node", node, "kill" if shards == 3 else "stop")
            run("Cluster/node", node, "start", env={"WARREN_SHARDS": str(shards)})
            wait_for(is_healthy, seconds=60, what="a healthy cluster")

        under_load([other for other in NODES if other != node], b"s%d" % step, published, restart)
        assert shard_threads(node) == [f"shard {number}" for number in range(1, shards + 1) if shards > 1]
        if node == 2:
            # One heartbeat connection, one main connection, and one for each shard if the shard counts are equal.
            expected = 6 if shards == 4 else 2
            wait_for(lambda expected=expected: len(peer_connection_addresses(1, 2)) == expected,
                     what=f"{expected} connections")
    for node in NODES:
        def listed(node=node):
            return {queue["name"]: queue["messages"] for queue in ask("queues/%2F", node)}

        wait_for(lambda: listed() == {queue: len(published[queue]) for queue in QUEUES}, what="the queues' lengths")
    for queue in QUEUES:
        judge(published[queue], drain(queue))


@pytest.mark.long
def test_a_storm_with_four_shards_passes(sharded, tmp_path):
    report = tmp_path / "storm.json"
    done = run("Chaos/storm", "--for", 15, "--seed", 2, "--faults", KINDS, "--json", report, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    counts = json.loads(report.read_text())
    assert counts["ok"] and counts["faults"] >= 2 and counts["confirmed"] > 1000
    assert all(len(shard_threads(node)) == 4 for node in NODES)
