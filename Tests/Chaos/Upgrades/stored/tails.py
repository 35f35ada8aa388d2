"""Stores and checks what the nodes of an old cluster have when they are killed: logs of different lengths, a follower
that needs snapshots and, from feature level 12, a move without a number that has not finished."""
import signal
import time

from stored.checks import (
    assert_equal,
    await_queues,
    browse_payloads,
    fetch_bodies,
    list_messages,
    open_channel,
    pad_metadata,
    send,
    wait_for,
)
from stored.transit import LOCAL_LEADER, ONE_REPLICA, in_background

CONFIRMED = [f"c{number}" for number in range(50)]
UNCONFIRMED = [f"u{number}" for number in range(20)]
MOVING = ["m1", "m2", "m3"]


def fill(cluster):
    node, channel = cluster[0], open_channel(cluster[0])
    for name in ["behind", "tails", "moving"]:
        channel.queue_declare(name, durable=True, arguments=LOCAL_LEADER)
    open_channel(cluster[2]).queue_declare("far", durable=True, arguments=ONE_REPLICA)
    send(channel, "tails", "acknowledged", *CONFIRMED)
    send(channel, "moving", *MOVING)
    if cluster.folder.startswith("level12"):
        (cluster[2].directory / "sync-delay").write_text("1000000")
        in_background(node.ask, "POST", "queues/%2F/moving/messages/move", {"destination": "far", "all": True})
        wait_for(lambda: list_messages(node, "moving")[0].get("moving"), what="the move")
    cluster[2].kill()

    # A Raft group writes a snapshot when that frees 4 to 8 MiB of log.
    send(channel, "behind", "x" * (9 << 20), *CONFIRMED)
    channel.basic_ack(channel.basic_get("behind")[0].delivery_tag)
    pad_metadata(node)
    wait_for(lambda: node.get("warren/raft/%2F/behind")["nodes"][0]["replica"]["snapshot_index"], what="a snapshot")
    # The API does not show when the metadata's snapshot is written.
    time.sleep(5)

    channel.basic_ack(channel.basic_get("tails")[0].delivery_tag)
    channel.basic_get("tails")
    unconfirmed = node.connect().channel()
    send(unconfirmed, "tails", UNCONFIRMED[0])
    wait_for(lambda: UNCONFIRMED[0] in browse_payloads(node, "tails"), what="the publisher's session")
    cluster[1].process.send_signal(signal.SIGSTOP)
    send(unconfirmed, "tails", *UNCONFIRMED[1:])
    # The API cannot show a log without a majority.
    time.sleep(1)
    cluster.stop()
    # The old releases have no stamp, by which a node would know a copy and wait for all its peers.
    for stamp in cluster.directory.glob("node-*/data/stamp"):
        stamp.unlink()


def check(cluster, is_restored):
    assert not is_restored
    node = cluster[2]
    await_queues(node)
    channel = open_channel(node)
    wait_for(
        lambda: node.ask("POST", "queues/quorum/%2F/behind/transfer", {"node": "3"})[0] < 300
        and node.get("queues/%2F/behind").get("leader") == node.name, what="node 3 as the leader")
    assert_equal("the queue that came as a snapshot", fetch_bodies(channel, "behind"), CONFIRMED)

    wait_for(lambda: not node.get("queues/%2F/tails")["messages_unacknowledged"], what="the held message")
    bodies = fetch_bodies(channel, "tails")
    assert_equal("the queue with unequal logs", bodies, (CONFIRMED + UNCONFIRMED)[:max(len(bodies), 51)])

    def is_moved():
        node.ask("POST", "queues/%2F/moving/messages/move", {"destination": "far", "all": True})
        return not browse_payloads(node, "moving")

    wait_for(is_moved, what="the move")
    assert_equal("the moved messages", sorted(set(fetch_bodies(channel, "far"))), MOVING)
