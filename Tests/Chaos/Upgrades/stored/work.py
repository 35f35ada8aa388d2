"""Stores and checks what is new at feature level 12: work queues, zones, export files and more.

Each queue exists twice. The state of `snapshot.NAME` is in a snapshot, and that of `log.NAME` only in log entries.
"""
import random
import time

import pika
from proton.reactor import DurableSubscription, Selector

import amqp10
from mqtt_clients import Paho, properties
from stored.checks import (
    await_queues, browse_payloads, assert_equal, expect_stream, open_channel, pad_metadata, read_log, ready_count, send,
    fetch_bodies, wait_for)
from stored.protocols import YEARS, amqp10_client, mqtt, receive_messages, retain, typed_message

# In milliseconds. The check takes place one day after the recording.
WEEKS = 21 * 24 * 3600 * 1000
# The data repeats at a distance beyond LZ4's window, so a stream cannot compress it, but xz can.
POOL = random.Random(12).randbytes(1 << 18)
EVENTS = [b"%05d" % n + POOL[n % 8 << 15:][:1 << 15] for n in range(480)]
QUEUES = {
    "groups": {"x-group-by": "header:key", "x-delivery-limit": 0},
    "rate": {"x-delivery-rate": 1, "x-delivery-rate-interval": WEEKS},
    "group-rate": {"x-group-by": "header:key", "x-group-delivery-rate": 1, "x-delivery-rate-interval": WEEKS},
    "paused": {"x-max-unacknowledged": 2},
    "unique": {"x-message-deduplication": True, "x-deduplication-header": "key", "x-cache-ttl": WEEKS},
    "replaced": {"x-message-deduplication": True, "x-deduplication-header": "key", "x-deduplication-action": "replace"},
    "blocked": {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-strategy": "at-least-once"},
    "imported": {},
}
IMPORT = {"id": 7, "first": 0, "messages": [{"payload": "one"}]}
HEADERS = {"n": 5, "list": [True, "ü"]}


def fill(cluster):
    node, channel = cluster[0], open_channel(cluster[0])
    # The padding forces snapshots: a Raft group writes one when that frees 4 to 8 MiB of log.
    fill_queues(cluster, channel, "snapshot.")
    for name in QUEUES:
        channel.basic_publish("", "snapshot." + name, bytes(9 << 20), pika.BasicProperties(headers={"padding": 1}))
        node.require("DELETE", f"queues/%2F/snapshot.{name}/messages", {"filter": "padding = 1"})
    fill_mqtt(node, "snapshot/")
    with mqtt(node, "publisher") as publisher:
        for body in [bytes(1 << 20)] * 10 + [b""]:
            retain(publisher, "padding", body)
    pad_metadata(node)

    node.declare("shared", {"x-queue-type": "stream"})
    for body in EVENTS:
        channel.basic_publish("", "shared", body)
    wait_for(lambda: all(any(each.directory.glob("data/*.shared")) for each in cluster.nodes), what="hard links")
    fill_queues(cluster, channel, "log.")
    fill_mqtt(node, "log/")

    node.put("policies/%2F/history", {
        "pattern": "^untyped$", "apply-to": "queues", "definition": {"history-max-bytes": 10**9}})
    channel.queue_declare("untyped", durable=True)
    send(channel, "untyped", "done", "low", priority=1)
    channel.basic_get("untyped", auto_ack=True)
    read_log(node, "untyped", b"done")

    channel.queue_declare("exported", durable=True)
    with amqp10_client(node) as client:
        client.publish("/queues/exported", typed_message())
        topic = amqp10.CallbackLinkOption(lambda link: link.source.capabilities.put_symbol("topic"))
        client.create_receiver(
            "orders", name="large", credit=0, options=[topic, DurableSubscription(), Selector("amount > 1000")])
    channel.basic_publish("", "exported", bytes(range(256)), pika.BasicProperties(message_id="m", headers=HEADERS))
    cluster.warren("queue", "export", "exported", cluster.directory / "export.jsonl")

    node.declare("source", {"x-queue-type": "stream"})
    channel.queue_declare("copy", durable=True)
    send(channel, "source", "before")
    node.put("parameters/shovel/%2F/copy", {"value": {
        "src-uri": "amqp://", "src-queue": "source", "src-consumer-args": {"x-stream-offset": "first"},
        "dest-uri": "amqp://", "dest-queue": "copy"}})
    wait_for(lambda: ready_count(node, "copy") == 1, what="the shovel")
    # The API does not show when a shovel has stored its position.
    time.sleep(12)
    node.put("shovels/%2F/copy/pause")
    wait_for(lambda: not node.get("queues/%2F/source")["consumers"], what="the pause")
    send(channel, "source", "while paused")


def fill_queues(cluster, channel, prefix):
    node = cluster[0]
    for name, arguments in QUEUES.items():
        channel.queue_declare(prefix + name, durable=True, arguments=arguments)
    send(channel, prefix + "groups", "a1", "a2", "b1", "b2", "c1", "a3")
    channel.basic_nack(channel.basic_get(prefix + "groups")[0].delivery_tag)
    for name in ["rate", "group-rate", "unique"]:
        send(channel, prefix + name, "a1", "a2", "b1")
        assert channel.basic_get(prefix + name, auto_ack=True)[2] == b"a1"
    send(channel, prefix + "paused", "a1", "a2", "a3")
    node.put(f"queues/%2F/{prefix}paused/pause", {"until": int(time.time() * 1000) + WEEKS} if prefix == "log." else {})
    send(channel, prefix + "replaced", "a1", "b1", "c1", "e1", "a2")
    send(channel, prefix + "replaced", "d1", **{"x-delay": WEEKS})
    send(channel, prefix + "replaced", "c", **{"x-cancel": True})
    send(channel, prefix + "blocked", "dead", "moved", "removed", "stays")
    channel.basic_reject(channel.basic_get(prefix + "blocked")[0].delivery_tag, requeue=False)
    wait_for(lambda: browse_payloads(node, prefix + "blocked", "parked") == ["dead"], what="the blocked letter")
    # Two bodies contain this text.
    cluster.warren("queue", "move", prefix + "blocked", "--to", prefix + "imported", "--text", "moved")
    node.require("POST", f"queues/%2F/{prefix}imported/messages/import", IMPORT)


def fill_mqtt(node, prefix):
    for name in ["one", "two"]:
        with mqtt(node, prefix + name, is_persistent=True) as device:
            device.subscribe(prefix + "firmware", qos=2)
    with mqtt(node, "publisher") as publisher:
        retain(publisher, prefix + "firmware", POOL)
    dying = Paho(prefix + "dying").client
    dying.will_set(prefix + "will", b"gone", 1, True, properties("WILLMESSAGE", WillDelayInterval=3600))
    dying.connect(
        "127.0.0.1", node.mqtt, clean_start=False, properties=properties("CONNECT", SessionExpiryInterval=YEARS))
    wait_for(lambda: dying.loop() == 0 and dying.is_connected(), what="the client with a will")
    dying.socket().close()


def check(cluster, is_restored):
    node = cluster[0]
    await_queues(node)
    zones = [each.get("zone") for each in sorted(node.get("nodes"), key=lambda each: each["name"])]
    assert_equal("the zones", zones, ["zone-1", "zone-2", "zone-3"])
    expect_stream(node, "shared", EVENTS)
    channel = open_channel(node)
    for kind in ["snapshot", "log"]:
        check_queues(cluster, channel, kind + ".", is_restored)
        check_mqtt(node, kind + "/", is_restored)

    send(channel, "untyped", "high", priority=9)
    assert_equal("the queue with classic defaults", fetch_bodies(channel, "untyped"), ["low", "high"])
    assert_equal("the history", [body for _, body in read_log(node, "untyped", b"high")], [b"done", b"low", b"high"])

    channel.queue_declare("from-file", durable=True)
    cluster.warren("queue", "import", "from-file", cluster.directory / "export.jsonl")
    with amqp10_client(node) as client:
        [first], sent = client.take("/queues/from-file"), typed_message()
    assert_equal(
        "the exported AMQP 1.0 message", (first.body, first.id, repr(dict(first.properties))),
        (sent.body, sent.id, repr(sent.properties)))
    _, second, body = channel.basic_get("from-file")
    assert_equal(
        "the other exported message", (body, second.message_id, second.headers), (bytes(range(256)), "m", HEADERS))

    for amount in [5, 2500]:
        channel.basic_publish("amq.topic", "orders", str(amount), pika.BasicProperties(headers={"amount": amount}))
    subscriptions = [queue["name"] for queue in node.get("queues") if queue["name"].startswith("jms-durable:")]
    assert_equal(
        "the subscription with a selector", [fetch_bodies(channel, name) for name in subscriptions], [["2500"]])
    node.put("shovels/%2F/copy/resume")
    wait_for(lambda: "while paused" in browse_payloads(node, "copy"), what="the shovel")
    assert_equal("the shovel's copies", fetch_bodies(channel, "copy"), ["before", "while paused"])
    if not is_restored:
        wait_for(lambda: browse_payloads(node, "snapshot.way") == browse_payloads(node, "log.way") == ["dead"],
                 what="blocked letters")


def check_queues(cluster, channel, prefix, is_restored):
    node = cluster[0]

    def expect_deliveries(name, *expected, **options):
        assert_equal(
            f"the deliveries of {prefix}{name}", fetch_bodies(channel, prefix + name, **options), list(expected))

    for name, arguments in QUEUES.items():
        channel.queue_declare(prefix + name, durable=True, arguments=arguments)
    # A restore makes parked messages ready, and forgets what has been delivered or imported.
    if is_restored:
        expect_deliveries("groups", "a1", "b1", "c1", acknowledges=False)
        expect_deliveries("rate", "a2")
        expect_deliveries("group-rate", "a2", "b1")
        expect_deliveries("blocked", "dead", "stays")
    else:
        assert_equal(
            f"the parked message of {prefix}groups", browse_payloads(node, prefix + "groups", "parked"), ["a1"])
        expect_deliveries("groups", "b1", "c1", acknowledges=False)
        node.require("POST", f"queues/%2F/{prefix}groups/dead-letters/requeue")
        expect_deliveries("groups", "a1", "a2", "a3")
        expect_deliveries("rate")
        expect_deliveries("group-rate", "b1")
        channel.queue_declare(prefix + "way", durable=True)
        channel.queue_bind(prefix + "way", "amq.direct", prefix + "blocked")
        expect_deliveries("blocked", "stays")
        node.require("POST", f"queues/%2F/{prefix}imported/messages/import", IMPORT)
        send(channel, prefix + "unique", "a3")
    assert_equal(
        f"what the groups and rates of {prefix}* hold back",
        [browse_payloads(node, prefix + name) for name in ["groups", "rate", "group-rate"]],
        [["a2", "b2", "a3"], ["b1"], []] if is_restored else [["b2"], ["a2", "b1"], ["a2"]])
    expect_deliveries("imported", "moved", "removed", "one")
    expect_deliveries("paused")
    node.put(f"queues/%2F/{prefix}paused/resume")
    expect_deliveries("paused", "a1", "a2", acknowledges=False)
    send(channel, prefix + "unique", "b2", "c1")
    expect_deliveries("unique", "b1", "c1")
    assert_equal(f"the delayed job of {prefix}replaced", browse_payloads(node, prefix + "replaced", "delayed"), ["d1"])
    send(channel, prefix + "replaced", "d", **{"x-cancel": True})
    send(channel, prefix + "replaced", "b2")
    assert_equal(f"the cancelled job of {prefix}replaced", browse_payloads(node, prefix + "replaced", "delayed"), [])
    # A backup of 0.3.0 stores a replacement message in publish order, not at the position of the message it replaced.
    is_misplaced = is_restored and cluster.folder == "619b314f-work"
    expect_deliveries("replaced", *(["b2", "e1", "a2"] if is_misplaced else ["a2", "b2", "e1"]))


def check_mqtt(node, prefix, is_restored):
    # A backup has no wills.
    expected = [POOL] if is_restored else [POOL, b"gone"]
    with mqtt(node, "watcher") as watcher:
        messages = receive_messages(watcher.subscribe(prefix + "#", qos=2), len(expected), prefix + "end")
    assert_equal(f"the retained messages of {prefix}", sorted(each.payload for each in messages), sorted(expected))
    for name in ["one", "two"]:
        with mqtt(node, prefix + name, is_persistent=True) as device:
            messages = receive_messages(device.subscribe(prefix + name, qos=2), 1, prefix + name)
        assert_equal(f"the messages of {prefix}{name}", [each.payload for each in messages], [POOL])
