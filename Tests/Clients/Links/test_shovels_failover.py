"""A shovel between two clusters moves each message once and in order while nodes fail.

WARREN_SHOVEL_MESSAGES and WARREN_SHOVEL_KILLS set the size of the run. With `pytest -s`, it reports each kill.
"""
import os
import time

import pytest

from shovels import LOCAL, Shovel, bodies, numbered
from waiting import wait_for

MESSAGES = int(os.environ.get("WARREN_SHOVEL_MESSAGES", "15000"))
KILLS = int(os.environ.get("WARREN_SHOVEL_KILLS", "3"))
QUEUE = "orders"


def leader(cluster):
    """Returns the queue's leader once all replicas are online, so that the next kill leaves a majority."""
    def leader_with_all_online():
        queue = cluster[0].get(f"queues/%2F/{QUEUE}")
        return len(queue.get("online", ())) == len(cluster.nodes) and queue.get("leader")

    return cluster.named(wait_for(leader_with_all_online, 60))


def wait_for_more_than(count, broker):
    """Polls without a pause, because the shovel moves its messages very quickly."""
    deadline = time.monotonic() + 60
    with broker.channel() as channel:
        while (depth := channel.queue_declare(QUEUE, passive=True).method.message_count) <= count:
            assert time.monotonic() < deadline, "the shovel moves nothing"
    return depth


@pytest.mark.parametrize("side", ["source", pytest.param("target", marks=pytest.mark.long)])
def test_node_kills_do_not_lose_duplicate_or_reorder_messages(warren_cluster, side):
    source, target = warren_cluster(3, name="source"), warren_cluster(3, name="target")
    home, ends = (source, (LOCAL, target.uris())) if side == "source" else (target, (source.uris(), LOCAL))
    for cluster in (source, target):
        cluster[0].declare(QUEUE)
    shovel = Shovel(home[0], "moving", *ends, src_queue=QUEUE, dest_queue=QUEUE, src_prefetch_count=200)
    shovel.wait_until(state="running", guarantee="exactly-once")
    for kill in range(KILLS):
        # Each kill gets its own backlog, so that it happens while messages are in flight.
        start, stop = MESSAGES * kill // KILLS, MESSAGES * (kill + 1) // KILLS
        shovel.pause()
        source[0].publish(QUEUE, numbered(start, stop, 1024))
        runner = home.named(wait_for(lambda: shovel.status()["node"]))
        role, victim = [
            ("the shovel's node", runner), ("the source's leader", leader(source)),
            ("the target's leader", leader(target))][kill % 3]
        watcher = next(node for node in target.nodes if node is not victim)
        shovel.resume()
        depth = wait_for_more_than(start, watcher)
        victim.kill()
        killed_at = time.monotonic()
        wait_for_more_than(stop - 1, watcher)
        print(f"killed {role} at {depth} of {stop} messages; the rest took {time.monotonic() - killed_at:.1f} s")
        victim.start()
    # A duplicate of the last messages would come before this one.
    source[0].publish(QUEUE, [b"end"])
    received = bodies(target[0], QUEUE, MESSAGES + 1)
    expected = [*numbered(0, MESSAGES, 1024), b"end"]
    mismatches = [(got[:8], wanted[:8]) for got, wanted in zip(received, expected, strict=True) if got != wanted]
    assert mismatches[:3] == []
    wait_for(lambda: source[0].get(f"queues/%2F/{QUEUE}")["messages"] == 0)
    assert target[0].depth(QUEUE) == 0


@pytest.mark.parametrize("how", ["stopped", "drained"])
def test_another_node_takes_over_the_shovel_after_a_graceful_stop_or_drain(warren_cluster, how):
    cluster = warren_cluster(3)
    shovel = Shovel(cluster[0], "moving", src_queue="in", dest_queue=QUEUE)
    runner = cluster.named(shovel.wait_until(state="running")["node"])
    shovel.broker = other = next(node for node in cluster.nodes if node is not runner)
    other.publish("in", numbered(0, 1000))
    if how == "stopped":
        runner.process.terminate()
        assert runner.process.wait(60) == 0
    else:
        runner.require("POST", "maintenance/drain", {})
    other.publish("in", numbered(1000, 2000))
    assert bodies(other, QUEUE, 2000) == numbered(0, 2000)
    assert shovel.wait_until(state="running")["node"] != runner.name
