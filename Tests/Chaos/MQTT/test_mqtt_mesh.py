"""Clean MQTT sessions on several nodes: the order of wills and retained messages, cut links and lost nodes."""
import contextlib

import amqp
import pytest
from local_cluster import NODES, OFFSET, ask, connect as connect_amqp, run, wait_for
from local_mqtt import (  # noqa: F401
    await_all_nodes, close_after_test, fresh_cluster_afterwards, mqtt_port, store_leader)
from machine import needs_root
from mqtt_wire import MQTT, PUBACK, PUBLISH, Will, connect_packet
from traffic import drain

BODIES = [b"%d" % number for number in range(100)]


@pytest.fixture
def connect(close_after_test):  # noqa: F811
    wait_for(
        lambda: all(flag["state"] == "enabled" for node in NODES for flag in ask("feature-flags", node)),
        what="the newest feature level")

    def connected(node, client_id="", **options):
        client = close_after_test(MQTT.open(mqtt_port(node)))
        client.stream.settimeout(15)
        return client.connect(client_id, **options)

    return connected


def await_unreachable(node, seen_from):
    wait_for(
        lambda: not next(each for each in ask("nodes", seen_from) if each["id"] == node)["running"],
        what=f"node {seen_from} losing node {node}")


@contextlib.contextmanager
def links_cut(node, *others):
    """Cuts the links to `others`, or else all links of the node at once."""
    try:
        if not others:
            run("Chaos/partition", node)
        for other in others:
            run("Chaos/partition", node, "--from", other)
        yield
    finally:
        run("Chaos/heal")


def publish_all(publisher, topic):
    for body in BODIES:
        assert publisher.publish(topic, body) < 0x80


@pytest.mark.parametrize("next_node", [1, 2])
def test_a_will_precedes_the_next_connections_first_message(connect, close_after_test, next_node):  # noqa: F811
    monitor = connect(3).subscribe(f"status/{next_node}/#")
    for number in range(20):
        topic = f"status/{next_node}/{number}"
        will = Will(topic, b"Offline", retain=True)
        connect(1, topic, will=will)
        # The next connection need not have a will itself.
        device = close_after_test(MQTT.open(mqtt_port(next_node)))
        device.write(connect_packet(topic, will=will if number % 2 else None))
        device.send(topic, b"Online", retain=True)
        assert monitor.payloads(2) == [b"Offline", b"Online"], topic


def test_a_new_subscriber_gets_a_retained_value_that_is_being_replaced(connect):
    """Other clients on the same event loop have the same filter, so the subscription is not announced to other nodes.
    """
    connect(1).publish("config/fleet", b"0", retain=True)
    leader = store_leader()
    publishing, subscribing = (node for node in NODES if node != leader)
    publisher = connect(publishing)
    first, second = (connect(subscribing).subscribe("config/fleet") for _ in range(2))
    others = [connect(subscribing).subscribe("config/fleet", options=0) for _ in range(8)]
    for client in (first, second, *others):
        assert client.take().payload == b"0"
    for number in range(1, 11):
        second.unsubscribe("config/fleet")
        second.kept.clear()
        value = b"%d" % number
        # The MQTT store commits this large message first. That delays storing the new value, but not its delivery.
        publisher.send("config/firmware", bytes(4 << 20), qos=0, retain=True)
        publisher.send("config/fleet", value, retain=True)
        assert first.take().payload == value
        second.subscribe("config/fleet", options=0)
        publisher.expect(PUBACK)
        while second.expect(PUBLISH).payload != value:
            pass


@pytest.mark.parametrize("fault", ["kill", pytest.param("stop", marks=pytest.mark.long)])
def test_a_restart_disconnects_no_subscriber_of_other_nodes(connect, fault):
    subscribers = [connect(2).subscribe("restart") for _ in range(4)]
    run("Cluster/node", 1, fault)
    run("Cluster/node", 1, "start")
    await_all_nodes()
    connect(1).publish("restart", b"after")
    assert [each.take().payload for each in subscribers] == [b"after"] * 4


@needs_root
def test_a_cut_link_is_bridged_by_the_third_node(connect):
    early_subscriber, publisher, same_id = connect(2).subscribe("cut/early"), connect(1), connect(1, "twin")
    with links_cut(1, 2):
        await_unreachable(2, seen_from=1)
        await_unreachable(1, seen_from=2)
        publish_all(publisher, "cut/early")
        assert early_subscriber.payloads(len(BODIES)) == BODIES
        connect(2, "twin")
        assert same_id.ending() == 0x8E
        early_subscriber.subscribe("cut/late")
        publish_all(publisher, "cut/late")
        assert early_subscriber.payloads(len(BODIES)) == BODIES
    await_all_nodes()
    publisher.publish("cut/late", b"healed")
    assert early_subscriber.take().payload == b"healed"


@pytest.mark.parametrize("restarts_publisher", [pytest.param(False, marks=pytest.mark.long), True])
def test_subscriber_that_missed_messages_during_a_pause_is_disconnected(connect, restarts_publisher):
    subscriber, publisher = connect(2).subscribe("skipped"), connect(1)
    run("Cluster/node", 2, "pause")
    try:
        await_unreachable(2, seen_from=1)
        publish_all(publisher, "skipped")
        if restarts_publisher:
            run("Cluster/node", 1, "kill")
            run("Cluster/node", 1, "start")
    finally:
        run("Cluster/node", 2, "resume")
    assert subscriber.ending() == 0x80


@pytest.mark.long
def test_subscriber_is_disconnected_if_a_paused_node_missed_its_subscription(connect):
    run("Cluster/node", 1, "pause")
    try:
        await_unreachable(1, seen_from=2)
        subscriber = connect(2).subscribe("unannounced")
    finally:
        run("Cluster/node", 1, "resume")
    assert subscriber.ending() == 0x80


@pytest.mark.long
def test_subscribers_are_disconnected_when_another_node_stays_unresponsive(connect):
    subscriber = connect(2).subscribe("silent")
    subscriber.stream.settimeout(40)
    run("Cluster/node", 1, "pause")
    try:
        assert subscriber.ending() == 0x80
        successor = connect(2).subscribe("silent")
        publish_all(connect(3), "silent")
        assert successor.payloads(len(BODIES)) == BODIES
    finally:
        run("Cluster/node", 1, "resume")


def test_will_for_an_unavailable_queue_delays_only_messages_of_the_same_client(connect):
    with contextlib.closing(connect_amqp(3)) as owner:
        channel = owner.channel()
        channel.queue_declare("wills", durable=True, arguments={"x-quorum-initial-group-size": 1})
        channel.queue_bind("wills", "amq.topic", "stuck.#")
    first = connect(1, "stuck", will=Will("stuck/state", b"Offline"))
    run("Cluster/node", 3, "stop")
    first.close()
    device = connect(2, "stuck").subscribe("commands")
    device.send("stuck/state", b"Online")
    assert connect(1, "other").publish("commands", b"reboot") == 0
    assert device.take().payload == b"reboot"
    monitor = connect(1).subscribe("other/#", options=0)
    # Publish more wills than a session can have packet identifiers in use.
    for number in range(1_100):
        connect(1, f"bystander-{number}", will=Will("other/will")).close()
    assert len(monitor.payloads(1_100)) == 1_100
    assert connect(2, "bystander-1099").publish("other/back") == 0
    assert monitor.take().topic == "other/back"
    # A client that dies while its message waits has its own will published.
    connect(1, "dying", will=Will("stuck/dying", b"Dying")).close()
    dying = connect(1, "dying", will=Will("other/dying"))
    dying.send("unheard")
    dying.close()
    assert monitor.take().topic == "other/dying"
    run("Cluster/node", 3, "start")
    assert device.expect(PUBACK).code == 0
    assert [body for body in drain("wills", 1) if body != b"Dying"] == [b"Offline", b"Online"]
    connect_amqp(1).channel().queue_delete("wills")


@needs_root
def test_wills_reach_a_queue_that_has_closed_the_session_of_their_node(alone, connect):
    """The queue's node is cut off from both others, so that the MQTT store keeps its leader.

    A new leader would forward the wills in a new session.
    """
    first = connect(1, "first", will=Will("lost/state", b"first"))
    leader = store_leader()
    remote = next(node for node in NODES if node != leader)
    with contextlib.closing(connect_amqp(remote)) as owner:
        channel = owner.channel()
        channel.queue_declare("lost", durable=True, arguments={
            "x-quorum-initial-group-size": 1, "x-consumer-disconnected-timeout": 1})
        channel.queue_bind("lost", "amq.topic", "lost.#")
        # This will opens the session.
        first.close()
        assert wait_for(lambda: channel.basic_get("lost", auto_ack=True)[2]) == b"first"
    monitor = connect(leader).subscribe("lost/#", options=0)
    with links_cut(remote):
        await_unreachable(leader, seen_from=remote)
        for body in BODIES[:3]:
            connect(leader, body.decode(), will=Will("lost/state", body)).close()
            assert monitor.take().payload == body
        device = connect(leader, "2")
        device.send("lost/state", b"Online")
    assert device.expect(PUBACK).code == 0
    await_all_nodes()
    assert drain("lost", remote) == [*BODIES[:3], b"Online"]


@needs_root
def test_an_isolated_node_confirms_nothing_that_a_new_subscriber_misses(alone, connect):
    """The node routes the message to a local queue, and does not know of any MQTT client."""
    with amqp.Connection(f"127.0.0.1:{5672 + OFFSET}") as connection:
        channel, confirmed = connection.channel(), set()
        exclusive_queue = channel.queue_declare(exclusive=True).queue
        channel.queue_bind(exclusive_queue, "amq.topic", "news")
        channel.events["basic_ack"].add(lambda tag, multiple: confirmed.update(range(1 if multiple else tag, tag + 1)))
        channel.confirm_select()
        channel.basic_publish(amqp.Message("before", delivery_mode=2), "amq.topic", "news")
        connection.drain_events(timeout=10)
        with links_cut(1, 2, 3):
            await_unreachable(1, seen_from=2)
            subscriber = connect(2).subscribe("news", options=0x21)
            blocked = []
            connection.on_blocked = blocked.append
            while not blocked:
                connection.drain_events(timeout=15)
            channel.basic_publish(amqp.Message("missed", delivery_mode=2), "amq.topic", "news")
            channel.basic_publish(amqp.Message("direct", delivery_mode=2), "", exclusive_queue)
            while 3 not in confirmed:
                connection.drain_events(timeout=15)
            assert confirmed == {1, 3}
        while 2 not in confirmed:
            connection.drain_events(timeout=15)
        assert subscriber.ending() == 0x80


@needs_root
@pytest.mark.parametrize("delivery_mode", [1, 2])
def test_isolated_node_confirms_nothing_that_a_new_mqtt_store_misses(alone, connect, delivery_mode):
    with amqp.Connection(f"127.0.0.1:{5672 + OFFSET}") as connection:
        channel, answers = connection.channel(), {}
        channel.queue_declare("audit", durable=True, auto_delete=False)
        channel.queue_bind("audit", "amq.topic", "#")
        for kind in ("basic_ack", "basic_nack"):
            channel.events[kind].add(lambda tag, multiple, kind=kind: answers.setdefault(tag, kind))
        channel.confirm_select()
        channel.basic_publish(amqp.Message("before", delivery_mode=delivery_mode), "amq.topic", "news")
        connection.drain_events(timeout=10)
        with links_cut(1, 2, 3):
            await_unreachable(1, seen_from=2)
            connect(2, "device", clean=False, session_expiry=3600).subscribe("news").disconnect()
            channel.basic_publish(amqp.Message("after SUBACK", delivery_mode=delivery_mode), "amq.topic", "news")
            # The node has read the message when it answers this.
            channel.basic_qos(0, 1, False)
        while 2 not in answers:
            connection.drain_events(timeout=30)
        assert answers[2] == "basic_nack"
        channel.basic_publish(amqp.Message("again", delivery_mode=delivery_mode), "amq.topic", "news")
        while 3 not in answers:
            connection.drain_events(timeout=30)
        assert answers[3] == "basic_ack"
    assert connect(2, "device", clean=False, session_expiry=3600).take().payload == b"again"
