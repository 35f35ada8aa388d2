"""Stores and checks what is new at feature level 15: staged transactions, reclaimed messages, MQTT offers and more.

Each queue exists twice. The state of `snapshot.NAME` is in a snapshot, and that of `log.NAME` only in log entries.
"""
import datetime
import json
import signal
import time

from stored.checks import assert_equal, await_queues, browse_payloads, open_channel, send, wait_for
from stored.protocols import mqtt, receive_messages, retain
from stored.transit import LOCAL_LEADER, NOTES, PREFIXES, commit, force_snapshot, in_background

# A log entry has at most 4,096 commands.
COMMITTED = [str(number % 10) for number in range(5000)]
# A forwarder reports the numbers that it has settled after 256 letters.
PASSING = [f"{key}{number}" for number in range(150) for key in "ab"]
QUEUES = {
    "committed": {},
    "limited": {"x-max-length": 6000, "x-overflow": "reject-publish"},
    "unfinished": {"x-consumer-disconnected-timeout": 600_000},
    "reclaimed": {},
    "taken": {},
    "letters": {"x-dead-letter-exchange": "amq.headers"},
    "a": {},
    "b": {},
    # This closes a cycle, for which a backup holds both queues.
    "c": {"x-max-length": 1, "x-overflow": "reject-publish", "x-dead-letter-exchange": "amq.fanout"},
    "offered": {"x-dead-letter-exchange": "amq.topic"},
}
STREAMS = ["stream", "clock"]
MQTT_STORE = "amq.mqtt-store"


def replica(node, queue):
    return node.get(f"warren/raft/%2F/{queue}?local=true")["nodes"][0]["replica"]


def await_snapshots(cluster, queue, index):
    """Waits until the snapshots of nodes 1 and 2 cover the index."""
    wait_for(
        lambda: all(replica(node, queue)["snapshot_index"] >= index for node in cluster.nodes[:2]),
        what=f"the snapshots of {queue}")


def fill(cluster):
    """Also writes the backup, and kills the nodes."""
    set_clocks_back(cluster)
    node, channel = cluster[0], open_channel(cluster[0])
    for prefix in PREFIXES:
        for name, arguments in QUEUES.items():
            channel.queue_declare(prefix + name, durable=True, arguments=arguments | LOCAL_LEADER)
        channel.queue_declare(prefix + "auto-delete", durable=True, auto_delete=True, arguments=LOCAL_LEADER)
        send(channel, prefix + "auto-delete", "kept")
        send(channel, prefix + "clock", "before")
        send(channel, prefix + "reclaimed", "j1", "j2", "j3")
        send(channel, prefix + "unfinished", "before")
        send(channel, prefix + "taken", "t1", "t2", "t3", "t4", "t5")
        node.require(
            "POST", f"queues/%2F/{prefix}taken/get", {"count": 3, "ackmode": "ack_requeue_false", "encoding": "auto"})
        fill_transactions(node, channel, prefix)
        fill_letters(node, channel, prefix)
        fill_offers(cluster, channel, prefix)
    between = int(time.time()) + 1
    wait_for(lambda: time.time() > between + 1, what="the next second")
    for prefix in PREFIXES:
        send(channel, prefix + "clock", "after")
    (cluster.directory / NOTES).write_text(json.dumps({"between": between}) + "\n")
    cluster.warren("backup", cluster.directory / "backup")

    # A node that cannot save its count notes that in its start history.
    counts = cluster[1].directory / "data/counts"
    saved_counts = counts.rename(cluster[1].directory / "counts")
    counts.mkdir()
    wait_for(lambda: "cannot write the file 'counts'" in cluster[1].log(), what="the failure to save a count")
    _workers = silence_third_node(cluster)
    take_snapshots(cluster, channel)
    cluster.stop()
    counts.rmdir()
    saved_counts.rename(counts)


def set_clocks_back(cluster):
    """Declares the streams while the clocks are two hours ahead, so that their logs keep that lead."""
    cluster.shut_down()
    cluster.shift_clocks(7200)
    cluster.start()
    for prefix in PREFIXES:
        for name in STREAMS:
            cluster[0].declare(prefix + name, {"x-queue-type": "stream"} | LOCAL_LEADER)
    await_queues(cluster[0])
    cluster.shut_down()
    cluster.shift_clocks(0)
    cluster.start()


def fill_transactions(node, channel, prefix):
    for queue in [prefix + "committed", prefix + "limited"]:
        send(channel, queue, "acknowledged")
        with node.channel() as transaction:
            transaction.tx_select()
            transaction.basic_ack(transaction.basic_get(queue)[0].delivery_tag)
            send(transaction, queue, *COMMITTED)
            transaction.tx_commit()
    assert not commit(node, prefix + "limited", ["refused"] * len(COMMITTED))
    assert commit(node, prefix + "stream", COMMITTED)


def reject(channel, queue, *bodies, **headers):
    for body in bodies:
        send(channel, queue, body, **headers)
        channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)


def fill_letters(node, channel, prefix):
    """The letters for `c` are blocked. The others pass them, and leave gaps in the numbers that `a` and `b` see."""
    for name in "abc":
        channel.queue_bind(prefix + name, "amq.headers", arguments={"key": name, "prefix": prefix})
    channel.queue_bind(prefix + "letters", "amq.fanout")
    send(channel, prefix + "c", "in the way")
    reject(channel, prefix + "letters", "c1", "c2", "c3", *PASSING[:-10], prefix=prefix)
    # The API does not show when the forwarder has read its floor. It then closes the gaps with the next letters.
    time.sleep(3)
    reject(channel, prefix + "letters", *PASSING[-10:], prefix=prefix)

    def is_removed():
        # An edit takes only idle letters.
        node.require("DELETE", f"queues/%2F/{prefix}letters/messages", {"state": "parked", "text": "c2"})
        return browse_payloads(node, prefix + "letters", "parked") == ["c1", "c3"]

    wait_for(is_removed, what="the removal of a blocked letter")


def fill_offers(cluster, channel, prefix):
    """One of two sessions has no room for a dead letter."""
    node, topic = cluster[0], prefix.replace(".", "/")
    for name, subscription in [("full", "#"), ("roomy", "offered")]:
        with mqtt(node, prefix + name, is_persistent=True) as device:
            device.subscribe(topic + subscription)
    send(channel, prefix + "other", "o1", "o2", "o3", exchange="amq.topic")
    reject(channel, prefix + "offered", "letter")
    wait_for(lambda: "MQTT session" in node.get(f"queues/%2F/{prefix}offered/why")["sentence"], what="the offer")
    if prefix == "snapshot.":
        covered = replica(node, MQTT_STORE)["last_index"]
        with mqtt(node, "publisher") as publisher:
            for body in [bytes(9 << 20), b""]:
                retain(publisher, "padding", body)
        await_snapshots(cluster, MQTT_STORE, covered)


class Worker:
    def __init__(self, node, queue, prefetch):
        self.channel = node.connect().channel()
        self.channel.basic_qos(prefetch_count=prefetch)
        self.deliveries = self.channel.consume(queue, inactivity_timeout=60)

    def expect(self, *bodies):
        for body in bodies:
            self.last, _, found = next(self.deliveries)
            assert_equal("the job", found, body.encode())
        return self

    def acknowledge(self, tag=None):
        self.channel.basic_ack(tag or self.last.delivery_tag)
        return self


def silence_third_node(cluster):
    """Pauses node 3 twice while its clients hold messages. The second pause interrupts their commits, and lasts."""
    node, third, queues = cluster[0], cluster[2], [prefix + "reclaimed" for prefix in PREFIXES]
    late = [Worker(third, queue, 3).expect("j1", "j2", "j3") for queue in queues]
    open_channel(node).queue_declare("used", durable=True, auto_delete=True, arguments=LOCAL_LEADER)
    node.publish("used", [b"held"])
    workers = [*late, Worker(third, "used", 1).expect("held")]
    third.process.send_signal(signal.SIGSTOP)
    workers += [Worker(node, queue, 1).expect("j1").acknowledge().expect("j2") for queue in queues]
    third.process.send_signal(signal.SIGCONT)
    for worker, queue in zip(late, queues, strict=True):
        node.publish(queue, [b"j4"])
        # This acknowledgement of `j2` comes too late, and only makes room for another job.
        worker.acknowledge(2).expect("j4")

    interrupt_commits(cluster)
    return workers + [Worker(node, queue, 1).expect("j3") for queue in queues]


def interrupt_commits(cluster):
    node, transactions = cluster[0], {prefix + "unfinished": cluster[2].connect().channel() for prefix in PREFIXES}
    for queue, transaction in transactions.items():
        transaction.tx_select()
        # A gateway has at most 32,768 commands in flight, so the commit must wait for a slow sync.
        for _ in range(60_000):
            transaction.basic_publish("", queue, b"x")
        transaction.queue_declare(queue, passive=True)
    goals = {queue: replica(node, queue)["last_index"] + 2 for queue in transactions}
    for each in cluster.nodes:
        (each.directory / "sync-delay").write_text("1000000")
    for transaction in transactions.values():
        in_background(transaction.tx_commit)
    wait_for(lambda: all(replica(node, queue)["last_index"] >= goals[queue] for queue in goals), what="the commits")
    cluster[2].process.send_signal(signal.SIGSTOP)
    for each in cluster.nodes:
        (each.directory / "sync-delay").write_text("0")
    for queue in transactions:
        send(open_channel(node), queue, "after")
        assert_equal(f"the messages of {queue}", browse_payloads(node, queue), ["before", "after"])


def take_snapshots(cluster, channel):
    node = cluster[0]
    covered = {
        name: replica(node, "snapshot." + name)["last_index"] for name in [*QUEUES, *STREAMS, "auto-delete"]
        if name != "c"}
    for name in covered:
        if name in STREAMS:
            channel.basic_publish("", "snapshot." + name, bytes(9 << 20))
        else:
            force_snapshot(node, "snapshot." + name)
    for name, index in covered.items():
        await_snapshots(cluster, "snapshot." + name, index)
        assert_equal(f"the snapshot of log.{name}", replica(node, "log." + name)["snapshot_index"], 0)


def check(cluster, is_restored):
    node, notes = cluster[0], json.loads((cluster.directory / NOTES).read_text())
    wait_for(lambda: node.ask("GET", "queues/%2F/used")[0] == 404, what="the end of the queue that lost its consumer")
    await_queues(node)
    channel = open_channel(node)
    for prefix in PREFIXES:
        check_queues(node, prefix, is_restored)
        check_streams(node, prefix, notes["between"])
        check_letters(node, channel, prefix, is_restored)
        check_offers(node, prefix, is_restored)


def expect_all(node, queue, bodies):
    """Waits until the killed clients hold nothing, and consumes the queue."""
    wait_for(lambda: not node.get(f"queues/%2F/{queue}")["messages_unacknowledged"], what=f"the messages of {queue}")
    assert_equal(f"the length of {queue}", node.depth(queue), len(bodies))
    assert_equal(f"the messages of {queue}", [body.decode() for _, _, body in node.take(queue, len(bodies))], bodies)


def check_queues(node, prefix, is_restored):
    expect_all(node, prefix + "committed", COMMITTED)
    expect_all(node, prefix + "limited", COMMITTED)
    expect_all(node, prefix + "taken", ["t4", "t5"])
    # The backup is from before the pauses.
    expect_all(node, prefix + "unfinished", ["before"] if is_restored else ["before", "after"])
    expect_all(node, prefix + "reclaimed", ["j1", "j2", "j3"] if is_restored else ["j2", "j3", "j4"])
    path = f"queues/%2F/{prefix}auto-delete"
    assert_equal(f"the replicas of {prefix}auto-delete", len(node.get(path)["members"]), 3)
    expect_all(node, prefix + "auto-delete", ["kept"])
    wait_for(lambda: node.ask("GET", path)[0] == 404, what=f"the end of {prefix}auto-delete")


def read_stream(node, stream, offset, count):
    with node.channel() as channel:
        channel.basic_qos(prefetch_count=count)
        deliveries = channel.consume(stream, arguments={"x-stream-offset": offset}, inactivity_timeout=60)
        return [(next(deliveries)[2] or b"").decode() for _ in range(count)]


def check_streams(node, prefix, between):
    assert_equal(f"{prefix}stream", read_stream(node, prefix + "stream", "first", len(COMMITTED)), COMMITTED)
    assert_equal(f"{prefix}clock", read_stream(node, prefix + "clock", "first", 2), ["before", "after"])
    # Without the lead, both messages would have later times.
    since = datetime.datetime.fromtimestamp(between, datetime.UTC)
    assert_equal(f"{prefix}clock from a time", read_stream(node, prefix + "clock", since, 1), ["after"])


def check_letters(node, channel, prefix, is_restored):
    # A restore makes blocked dead letters ready.
    if is_restored:
        expect_all(node, prefix + "letters", ["c1", "c3"])
    for body in ["in the way"] if is_restored else ["in the way", "c1", "c3"]:
        assert_equal(f"{prefix}c", wait_for(lambda: browse_payloads(node, prefix + "c"), what=f"'{body}'"), [body])
        channel.basic_get(prefix + "c", auto_ack=True)
    await_forwarding(node, prefix + "letters")
    for name in "abc":
        expect_all(node, prefix + name, [body for body in PASSING if body[0] == name])


def await_forwarding(node, queue):
    wait_for(lambda: not node.get(f"queues/%2F/{queue}")["messages_dlx"], what=f"the letters of {queue}")


def check_offers(node, prefix, is_restored):
    """The letter is offered to everyone again, and must reach only the session that lacks it."""
    if is_restored:
        expect_all(node, prefix + "offered", ["letter"])
    expected = {"full": [b"o1", b"o2", b"o3"] + [b"letter"] * (not is_restored), "roomy": [b"letter"]}
    for name, bodies in expected.items():
        with mqtt(node, prefix + name, is_persistent=True) as device:
            device.subscribe(f"end/{prefix}{name}")
            messages = receive_messages(device, len(bodies), f"end/{prefix}{name}")
        assert_equal(f"the messages of {prefix}{name}", [each.payload for each in messages], bodies)
        await_forwarding(node, prefix + "offered")
