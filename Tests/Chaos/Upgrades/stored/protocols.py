"""Stores and checks what is new at feature level 11: streams, histories, MQTT, AMQP 1.0 messages and links."""
import contextlib
import random
import struct
import uuid

import proton

import amqp10
import stream_wire
from mqtt_clients import TIMEOUT, Paho, accepts_mqtt, properties
from socket_client import open_socket
from stored.checks import assert_equal, await_queues, expect_stream, open_channel, read_log, ready_count, wait_for

YEARS = 10 * 365 * 24 * 3600
EVENTS = [f"event {n} ".encode() * 40 if n % 3 else random.Random(n).randbytes(400) for n in range(300)]
NUMBERED_BODIES = [f"numbered {n}".encode() for n in range(1, 51)]
ACKNOWLEDGED_BODIES = [f"job {n}".encode() for n in range(10)]
FOR_DEVICE = [("plant/a.b/1", b"first", 1), ("plant/2", b"second", 2), ("plant/3", b"third", 1)]
RETAINED_BY_TOPIC = {"state/door": b"open", "state/with.dot": bytes(range(256))}
UNITS = [("unit", "bar"), ("unit", "psi")]


@contextlib.contextmanager
def stream_client(node):
    with contextlib.closing(stream_wire.StreamWire(open_socket(node.stream, 60))) as client:
        assert_equal("the login", client.log_in(), 1)
        yield client


def stored_number(client, query, reference):
    code, answer = client.request(query, stream_wire.text(reference) + stream_wire.text("numbered"))
    return struct.unpack(">Q", answer)[0] if code == 1 else None


def mqtt(node, name, is_persistent=False):
    """A connected client for a `with` block."""
    wait_for(lambda: accepts_mqtt(node.mqtt), what="MQTT")
    client = Paho(name)
    if is_persistent:
        client.options = {"clean_start": False, "properties": properties("CONNECT", SessionExpiryInterval=YEARS)}
    return contextlib.closing(client.connect(node.mqtt))


def retain(publisher, topic, body, **values):
    publisher.client.publish(topic, body, 1, True, properties("PUBLISH", **values)).wait_for_publish(TIMEOUT)


def receive_messages(client, count, topic):
    """Returns at least `count` messages, and any further ones that precede an end marker published to `topic`."""
    messages = [client.message() for _ in range(count)]
    client.publish(topic, b"the end", qos=2)
    while (message := client.message()).payload != b"the end":
        messages.append(message)
    return messages


def typed_message():
    return proton.Message(
        body={"list": [1, "two", proton.symbol("three")], "id": uuid.UUID(int=7)}, id=uuid.UUID(int=1), subject="s",
        durable=True, group_id="g", group_sequence=3, correlation_id=proton.ulong(9), creation_time=1766400000.125,
        properties={"short": proton.short(-2), "when": proton.timestamp(5)},
        annotations={proton.symbol("x-opt-mine"): "kept"})


def amqp10_client(node):
    return contextlib.closing(amqp10.Client(node.amqp))


def fill(cluster):
    node, channel = cluster[0], open_channel(cluster[0])
    fill_streams(node, channel)
    with mqtt(node, "device", is_persistent=True) as device:
        device.subscribe("plant/#", qos=2)
    with mqtt(node, "publisher") as publisher:
        for topic, body, qos in FOR_DEVICE:
            publisher.publish(topic, body, qos, UserProperty=UNITS, ContentType="text/plain")
        for topic, body in [*RETAINED_BY_TOPIC.items(), ("state/gone", b"x"), ("state/gone", b"")]:
            retain(publisher, topic, body, UserProperty=UNITS, ContentType="text/plain")

    channel.queue_declare("typed", durable=True)
    with amqp10_client(node) as client:
        client.publish("/queues/typed", typed_message())
        receiver = client.create_receiver("/queues/typed", credit=0)
        receiver.receive()
        delivery = receiver.fetcher.unsettled[0]
        delivery.local.failed, delivery.local.annotations = True, {proton.symbol("x-opt-reason"): "later"}
        receiver.settle(proton.Delivery.MODIFIED)
    fill_links(node, channel)


def fill_streams(node, channel):
    node.declare("events", {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 20000})
    for body in EVENTS:
        channel.basic_publish("", "events", body)

    node.declare("numbered", {"x-queue-type": "stream"})
    with stream_client(node) as client:
        client.declare_publisher(0, "numbered", "writer")
        client.publish(0, [
            (number, stream_wire.entry(b"\0\x53\x75\xa0" + bytes([len(body)]) + body))
            for number, body in enumerate(NUMBERED_BODIES, 1)])
        client.confirms(len(NUMBERED_BODIES))
        client.send(
            stream_wire.STORE_OFFSET, stream_wire.text("reader") + stream_wire.text("numbered") + struct.pack(">Q", 17))
        wait_for(lambda: stored_number(client, stream_wire.QUERY_OFFSET, "reader") == 17, what="the stored offset")

    node.put(
        "policies/%2F/history", {"pattern": "^jobs$", "apply-to": "queues", "definition": {"history-max-bytes": 10**9}})
    channel.queue_declare("jobs", durable=True)
    for body in [*ACKNOWLEDGED_BODIES, b"waiting"]:
        channel.basic_publish("", "jobs", body)
    for _ in ACKNOWLEDGED_BODIES:
        channel.basic_ack(channel.basic_get("jobs")[0].delivery_tag)
    read_log(node, "jobs", ACKNOWLEDGED_BODIES[-1])


def fill_links(node, channel):
    node.add_vhost("far")
    far = open_channel(node, "far")
    far.exchange_declare("news", "fanout", durable=True)
    for name in ["from", "to", "paused.from", "news"]:
        channel.queue_declare(name, durable=True)
    for name, source in [("running", "from"), ("paused", "paused.from")]:
        node.put(f"parameters/shovel/%2F/{name}", {
            "value": {"src-uri": "amqp://", "src-queue": source, "dest-uri": "amqp://", "dest-queue": "to"}})
    node.put("shovels/%2F/paused/pause")
    channel.basic_publish("", "from", b"moved before")
    wait_for(lambda: ready_count(node, "to") == 1, what="the shovel")
    channel.basic_publish("", "paused.from", b"stays")
    channel.exchange_declare("news", "fanout", durable=True)
    channel.queue_bind("news", "news")
    node.put("parameters/federation-upstream/%2F/far", {"value": {"uri": "amqp:///far"}})
    node.put("policies/%2F/federate", {
        "pattern": "^news$", "apply-to": "exchanges", "definition": {"federation-upstream": "far"}})
    wait_for(lambda: any(each["source"] == "news" for each in node.get("bindings/far")), what="the federation link")
    far.basic_publish("news", "", b"federated before")
    wait_for(lambda: ready_count(node, "news") == 1, what="the federated message")


def check(cluster, is_restored):
    node = cluster[0]
    await_queues(node)
    with stream_client(node) as client:
        assert_equal("the publisher's sequence", stored_number(client, stream_wire.QUERY_SEQUENCE, "writer"), 50)
        assert_equal("the stored offset", stored_number(client, stream_wire.QUERY_OFFSET, "reader"), 17)
    expect_stream(node, "events", EVENTS)
    expect_stream(node, "numbered", NUMBERED_BODIES)
    assert_equal("the waiting job", ready_count(node, "jobs"), 1)
    # A backup of 0.2.0 has no histories.
    if not is_restored:
        node.take("jobs", 1)
        assert_equal(
            "the history", [body for _, body in read_log(node, "jobs", b"waiting")], [*ACKNOWLEDGED_BODIES, b"waiting"])
    check_mqtt(node)
    check_amqp10(node, is_restored)

    # A restore pauses all links.
    if not is_restored:
        node.publish("from", [b"moved afterwards"])
        node.publish("", [b"federated afterwards"], exchange="news", vhost="far")
        wait_for(lambda: ready_count(node, "to") >= 2 and ready_count(node, "news") >= 2,
                 what="the shovel and the federation link")
    links = [each["name"] for each in node.get("parameters") if each["component"] in ("shovel", "federation-upstream")]
    assert_equal("the links", sorted(links), ["far", "paused", "running"])
    counts = [ready_count(node, name) for name in ["to", "news", "paused.from"]]
    assert_equal("the links' queues", counts, [1, 1, 1] if is_restored else [2, 2, 1])


def check_mqtt(node):
    with mqtt(node, "device", is_persistent=True) as device:
        assert_equal("the MQTT session", device.found_session, True)
        device.publish("plant/4", b"new")
        messages = receive_messages(device, len(FOR_DEVICE) + 1, "plant/end")
    assert_equal(
        "the session's messages", sorted((each.topic, each.payload, each.qos) for each in messages),
        sorted([*FOR_DEVICE, ("plant/4", b"new", 1)]))
    with mqtt(node, "watcher") as watcher:
        messages = receive_messages(watcher.subscribe("state/#", qos=2), len(RETAINED_BY_TOPIC), "state/end")
    assert_equal("the retained messages", sorted((each.topic, each.payload) for each in messages),
                 sorted(RETAINED_BY_TOPIC.items()))
    assert_equal(
        "their properties", [each.properties.UserProperty for each in messages], [UNITS] * len(RETAINED_BY_TOPIC))


def check_amqp10(node, is_restored):
    with amqp10_client(node) as client:
        [found], sent = client.take("/queues/typed"), typed_message()
    for field in ["body", "id", "subject", "group_id", "group_sequence", "correlation_id", "creation_time"]:
        assert_equal(f"the AMQP 1.0 message's {field}", getattr(found, field), getattr(sent, field))
    assert_equal("its application properties", repr(dict(found.properties)), repr(dict(sent.properties)))
    assert_equal("its annotation", found.annotations.get("x-opt-mine"), "kept")
    if not is_restored:
        assert_equal("the annotation that a consumer added", found.annotations.get("x-opt-reason"), "later")
        assert_equal("its delivery count", found.delivery_count, 1)
