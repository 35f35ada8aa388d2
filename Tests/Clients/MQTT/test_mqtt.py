"""MQTT's messages, sessions and wills in a cluster. Most tests connect their clients to different nodes.

A test shows that a message was not delivered by sending a later one on the same path, which then arrives first.
"""
import time

import pytest
from mqtt_wire import (
    DISCONNECT,
    NO_LOCAL,
    NO_RETAINED,
    PUBCOMP,
    PUBREC,
    PUBREL,
    RETAIN_AS_PUBLISHED,
    RETAINED_IF_NEW,
    SUBACK,
    V5,
    V31,
    V311,
    Will,
    packet,
    subscribe_packet,
)
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]
both_session_types = pytest.mark.parametrize("expiry", [0, 3600], ids=["clean", "persistent"])


# Messages

@pytest.mark.parametrize("transport", ["tcp", "websockets"])
@pytest.mark.parametrize("version, listed_as", [(V31, "MQTT 3-1"), (V311, "MQTT 3-1-1"), (V5, "MQTT 5-0")])
def test_paho_sends_and_receives_at_every_qos(mqtt_vhost, version, listed_as, transport):
    subscriber = mqtt_vhost.paho(0, client_id="subscriber", version=version, transport=transport).subscribe("a/+", 2)
    publisher = mqtt_vhost.paho(1, client_id="publisher", version=version, transport=transport)
    for qos, payload in enumerate([b"", bytes(range(256)), b"x" * 100_000]):
        publisher.publish("a/b", payload, qos)
        message = subscriber.message()
        assert (message.topic, message.qos, message.payload) == ("a/b", qos, payload)
    name = "Web " * (transport == "websockets") + listed_as
    wait_for(lambda: {
        (each["protocol"], each["client_properties"].get("client_id"))
        for each in mqtt_vhost.cluster[2].get("connections")
        if each.get("vhost") == mqtt_vhost.vhost} == {(name, "publisher"), (name, "subscriber")})


@both_session_types
def test_a_message_arrives_at_the_lower_of_both_qos_levels(mqtt_vhost, expiry):
    subscribers = [
        mqtt_vhost.connect(qos, f"s{qos}", session_expiry=expiry).subscribe("t", options=qos) for qos in range(3)]
    publisher = mqtt_vhost.connect()
    for published in range(3):
        publisher.send("t", qos=published)
        assert [each.take().qos for each in subscribers] == [min(published, granted) for granted in range(3)]


@both_session_types
def test_topic_filters_match_as_mqtt_specifies(mqtt_vhost, expiry):
    """A dot is an ordinary character, and a wildcard at the start does not match a topic that begins with `$`."""
    topics = ["a", "a/b", "a.b", "/a", "a/b/c", "a/v1.2", "$own/a", "long/" + "x" * 600]
    matches = {
        "a/#": ["a", "a/b", "a/b/c", "a/v1.2"], "+/+": ["a/b", "/a", "a/v1.2", topics[-1]], "+": ["a", "a.b"],
        "a.b": ["a.b"], "a/b": ["a/b"], "$own/#": ["$own/a"], "#": [each for each in topics if each != "$own/a"]}
    subscribers = {
        each: mqtt_vhost.connect(number % 3, f"s{number}", session_expiry=expiry).subscribe(each, "the/last/one")
        for number, each in enumerate(matches)}
    publisher = mqtt_vhost.connect()
    for topic in [*topics, "the/last/one"]:
        publisher.publish(topic)
    for each, subscriber in subscribers.items():
        assert [subscriber.take().topic for _ in range(len(matches[each]) + 1)] == [*matches[each], "the/last/one"]


@both_session_types
def test_overlapping_subscriptions_get_one_copy(mqtt_vhost, expiry):
    client = mqtt_vhost.connect(0, "c", session_expiry=expiry).subscribe("a/#", options=1, subscription_ids=[7])
    client.subscribe("a/+", options=2, subscription_ids=[300])
    publisher = mqtt_vhost.connect(1)
    publisher.publish("a/b", qos=2)
    message = client.take()
    assert (message.qos, sorted(message.properties["subscription_ids"])) == (2, [7, 300])
    assert client.unsubscribe("a/+", "unknown") == [0, 0x11]
    publisher.publish("a/b", qos=2)
    message = client.take()
    assert (message.qos, message.properties["subscription_ids"]) == (1, [7])


@both_session_types
def test_no_local_withholds_a_clients_own_messages(mqtt_vhost, expiry):
    client = mqtt_vhost.connect(0, "c", session_expiry=expiry).subscribe("t", options=1 | NO_LOCAL)
    client.publish("t", b"own")
    mqtt_vhost.connect(1).publish("t", b"other")
    assert client.take().payload == b"other"


def test_publisher_gets_no_matching_subscribers_in_the_puback(mqtt_vhost):
    publisher = mqtt_vhost.connect(0)
    assert publisher.publish("t") == 0x10
    mqtt_vhost.connect(1).subscribe("t")
    assert publisher.publish("t") == 0


def test_paho_request_and_response_keep_their_properties(mqtt_vhost):
    service, caller = mqtt_vhost.paho(0).subscribe("service"), mqtt_vhost.paho(1).subscribe("replies/v1.0")
    pairs = [("b", "1"), ("a", "2"), ("b", "3")]
    caller.publish(
        "service", b"ping", ResponseTopic="replies/v1.0", CorrelationData=b"\0\xff", ContentType="text/plain",
        PayloadFormatIndicator=1, UserProperty=pairs)
    request = service.message().properties
    assert (request.ContentType, request.PayloadFormatIndicator, request.UserProperty) == ("text/plain", 1, pairs)
    service.publish(request.ResponseTopic, b"pong", CorrelationData=request.CorrelationData)
    response = caller.message()
    assert (response.payload, response.properties.CorrelationData) == (b"pong", b"\0\xff")


def test_topic_aliases_work_in_both_directions(mqtt_vhost):
    subscriber, publisher = mqtt_vhost.connect(0, topic_alias_maximum=1).subscribe("#"), mqtt_vhost.connect(1)
    for topic, alias in [("a", 16), ("", 16), ("b", 16), ("", 16)]:
        publisher.publish(topic, topic_alias=alias)
    received = [subscriber.take() for _ in range(4)]
    assert [(each.topic, each.properties.get("topic_alias")) for each in received] == [
        ("a", 1), ("", 1), ("b", None), ("b", None)]
    successor = mqtt_vhost.connect(1)
    successor.send("", topic_alias=16)
    assert successor.ending() == 0x82


@both_session_types
def test_the_clients_receive_maximum_is_respected(mqtt_vhost, expiry):
    subscriber = mqtt_vhost.connect(0, "c", session_expiry=expiry, receive_maximum=2).subscribe("t")
    publisher = mqtt_vhost.connect(1)
    for payload in (b"1", b"2", b"3"):
        publisher.publish("t", payload)
    first, _ = subscriber.message(), subscriber.message()
    assert subscriber.is_silent()
    subscriber.acknowledge(first)
    assert subscriber.message().payload == b"3"


@both_session_types
def test_a_message_that_is_too_large_for_a_client_is_skipped(mqtt_vhost, expiry):
    subscriber = mqtt_vhost.connect(0, "c", session_expiry=expiry, maximum_packet_size=200).subscribe("t")
    publisher = mqtt_vhost.connect(1)
    publisher.publish("t", b"x" * 200)
    publisher.publish("t", b"small")
    assert subscriber.take().payload == b"small"


# Retained messages

def retained_payloads(mqtt_vhost, node, pattern, expiry=0):
    """Returns the retained payloads that a new subscription gets, by topic. Live messages do not overtake them."""
    client, found = mqtt_vhost.connect(node, session_expiry=expiry).subscribe(pattern, "end"), {}
    client.publish("end")
    while (message := client.take()).topic != "end":
        assert message.retain
        found[message.topic] = message.payload
    client.disconnect(session_expiry=0)
    return found


@both_session_types
def test_retained_messages_match_wildcards_on_every_node(mqtt_vhost, expiry):
    publisher = mqtt_vhost.connect(0)
    for topic, payload in [("a/1", b"old"), ("a/1", b"new"), ("a/2.x", b"2"), ("a/3", b"3"), ("b/1", b"b")]:
        publisher.publish(topic, payload, retain=True)
    publisher.publish("a/3", b"", retain=True)
    assert retained_payloads(mqtt_vhost, 1, "a/#", expiry) == {"a/1": b"new", "a/2.x": b"2"}
    assert retained_payloads(mqtt_vhost, 2, "+/1", expiry) == {"a/1": b"new", "b/1": b"b"}


@both_session_types
def test_subscription_retain_options_are_applied(mqtt_vhost, expiry):
    publisher, client = mqtt_vhost.connect(0), mqtt_vhost.connect(1, "c", session_expiry=expiry)
    publisher.publish("t", b"kept", retain=True)
    assert client.subscribe("t", options=1 | RETAINED_IF_NEW).take().payload == b"kept"
    assert client.subscribe("t").take().payload == b"kept"
    for options, retain in [(RETAINED_IF_NEW, False), (NO_RETAINED | RETAIN_AS_PUBLISHED, True)]:
        client.subscribe("t", options=1 | options)
        publisher.publish("t", b"%d" % options, retain=True)
        message = client.take()
        assert (message.payload, message.retain) == (b"%d" % options, retain)


def test_messages_expire_in_sessions_and_as_retained_messages(mqtt_vhost):
    mqtt_vhost.resume(0, "c").subscribe("t").disconnect()
    publisher = mqtt_vhost.connect(1)
    publisher.publish("t", b"short", message_expiry=1)
    publisher.publish("t", b"long", message_expiry=1000)
    publisher.publish("clock", retain=True, message_expiry=2)
    wait_for(lambda: not retained_payloads(mqtt_vhost, 2, "clock"))
    message = mqtt_vhost.resume(2, "c").take()
    assert message.payload == b"long" and 800 < message.properties["message_expiry"] < 1000


# Shared subscriptions

def test_each_shared_subscription_gets_each_message_once(mqtt_vhost):
    members = [mqtt_vhost.connect(node, receive_maximum=5).subscribe("$share/workers/jobs/#") for node in range(3)]
    audit, publisher = mqtt_vhost.connect(1).subscribe("$share/audit/jobs/+"), mqtt_vhost.connect(2)
    payloads = [b"%02d" % number for number in range(15)]
    for payload in payloads:
        publisher.publish("jobs/new", payload)
    assert sorted(member.message().payload for member in members for _ in range(5)) == payloads
    assert audit.payloads(15) == payloads


def test_shared_subscription_redelivers_unacknowledged_messages_of_a_lost_member(mqtt_vhost):
    lost_subscriber = mqtt_vhost.connect(0).subscribe("$share/workers/jobs")
    mqtt_vhost.connect(1).publish("jobs", b"job")
    lost_subscriber.message()
    other = mqtt_vhost.connect(2).subscribe("$share/workers/jobs")
    lost_subscriber.close()
    assert other.take().payload == b"job"


# Sessions

@pytest.mark.parametrize("version", [V311, V5])
def test_a_session_resumes_on_another_node_with_its_packet_ids(mqtt_vhost, version):
    first, publisher = mqtt_vhost.resume(0, "c", version=version).subscribe("t", options=2), mqtt_vhost.connect(1)
    assert not first.connack.is_session_present
    for payload, qos in [(b"done", 1), (b"received", 2), (b"one", 1), (b"two", 2)]:
        publisher.publish("t", payload, qos)
    first.take()
    received, one, two = first.message(), first.message(), first.message()
    first.answer(PUBREC, received.id)
    first.expect(PUBREL)
    first.disconnect()
    publisher.send("t", b"not queued", qos=0)
    publisher.publish("t", b"later")
    second = mqtt_vhost.resume(2, "c", version=version)
    assert second.connack.is_session_present and second.expect(PUBREL).id == received.id
    again = [second.message() for _ in range(3)]
    assert [(each.payload, each.id, each.is_duplicate) for each in again[:2]] == [
        (b"one", one.id, True), (b"two", two.id, True)]
    assert again[2].payload == b"later"


@both_session_types
def test_a_qos_2_message_that_is_repeated_on_another_node_arrives_once(mqtt_vhost, expiry):
    subscriber, first = mqtt_vhost.connect(2, "s", session_expiry=expiry).subscribe("t"), mqtt_vhost.resume(0, "p")
    first.send("t", b"once", qos=2, id=9)
    first.expect(PUBREC)
    first.close()
    second = mqtt_vhost.resume(1, "p")
    assert second.publish("t", b"once", qos=2, id=9, is_duplicate=True) == 0
    second.answer(PUBREL, 9)
    assert second.expect(PUBCOMP).id == 9
    second.publish("t", b"same id", qos=2, id=9)
    assert subscriber.payloads(2) == [b"once", b"same id"]


@both_session_types
@pytest.mark.parametrize("node", [0, 1], ids=["same node", "other node"])
def test_second_connection_takes_over_the_client_id(mqtt_vhost, expiry, node):
    first = mqtt_vhost.connect(0, "c", session_expiry=expiry).subscribe("t")
    second = mqtt_vhost.connect(node, "c", clean=False, session_expiry=expiry)
    assert first.ending() == 0x8E
    assert second.connack.is_session_present == bool(expiry)
    second.ping()


@both_session_types
def test_a_clean_start_discards_the_session(mqtt_vhost, expiry):
    mqtt_vhost.resume(0, "c").subscribe("t").disconnect()
    publisher = mqtt_vhost.connect(0)
    publisher.publish("t")
    client = mqtt_vhost.connect(1, "c", session_expiry=expiry)
    assert not client.connack.is_session_present
    publisher.publish("t")
    client.subscribe("end").publish("end")
    assert client.take().topic == "end"


def test_session_expiry_publishes_a_delayed_will(mqtt_vhost):
    watcher = mqtt_vhost.connect(0).subscribe("will")
    client = mqtt_vhost.resume(1, "c", session_expiry=1, will=Will("will", will_delay=3600))
    began = time.monotonic()
    client.close()
    assert watcher.take().payload == b"gone" and time.monotonic() - began > 0.9
    assert not mqtt_vhost.resume(2, "c").connack.is_session_present


def test_a_restart_of_the_cluster_keeps_sessions_and_retained_messages(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    subscriber, publisher = mqtt_vhost.resume(0, "c").subscribe("t"), mqtt_vhost.connect(1)
    publisher.publish("t", b"sent")
    sent = subscriber.message()
    subscriber.disconnect()
    publisher.publish("t", b"queued")
    publisher.publish("state/1", b"on", retain=True)
    mqtt_vhost.cluster.stop()
    mqtt_vhost.cluster.start()
    subscriber = mqtt_vhost.resume(2, "c")
    assert subscriber.connack.is_session_present
    mqtt_vhost.connect(0).publish("t", b"new")
    assert subscriber.take().id == sent.id and subscriber.payloads(2) == [b"queued", b"new"]
    assert retained_payloads(mqtt_vhost, 1, "state/+") == {"state/1": b"on"}


# Wills

@pytest.mark.parametrize("version", [V311, V5])
def test_a_will_is_published_unless_the_client_disconnects(mqtt_vhost, version):
    watcher = mqtt_vhost.connect(0).subscribe("will/#", options=2)
    mqtt_vhost.connect(1, "polite", version=version, will=Will("will/polite", qos=2)).disconnect()
    mqtt_vhost.connect(1, "lost", version=version, will=Will("will/lost", qos=2, retain=True)).close()
    will = watcher.take()
    assert (will.topic, will.payload, will.qos) == ("will/lost", b"gone", 2)
    assert wait_for(lambda: retained_payloads(mqtt_vhost, 2, "will/#")) == {"will/lost": b"gone"}


@pytest.mark.parametrize("node", [1, 2], ids=["same node", "other node"])
@pytest.mark.parametrize("code, expected", [(0, [b"later"]), (0x04, [b"gone", b"later"])], ids=["normal", "with will"])
def test_pipelined_disconnect_takes_effect_although_the_client_has_reconnected(mqtt_vhost, node, code, expected):
    watcher = mqtt_vhost.resume(0, "watcher").subscribe("will")
    old = mqtt_vhost.resume(1, "c", will=Will("will"))
    # Each subscription waits for a commit, so the new connection arrives before the last of them is executed.
    old.write(b"".join(subscribe_packet(n, [f"t/{n}"], 1) for n in range(1, 501)) + packet(DISCONNECT, bytes([code])))
    old.expect(SUBACK)
    mqtt_vhost.resume(node, "c", will=Will("will", b"later")).close()
    assert watcher.payloads(len(expected)) == expected


def test_disconnect_with_will_reason_code_publishes_the_will(mqtt_vhost):
    watcher = mqtt_vhost.resume(0, "watcher").subscribe("will")
    mqtt_vhost.connect(1, will=Will("will", content_type="text/plain")).disconnect(0x04)
    assert watcher.take().properties == {"content_type": "text/plain"}


def test_a_will_waits_for_its_delay(mqtt_vhost):
    watcher, client = mqtt_vhost.connect(
        0).subscribe("will"), mqtt_vhost.resume(1, "c", will=Will("will", will_delay=1))
    began = time.monotonic()
    client.close()
    assert watcher.take().payload == b"gone" and time.monotonic() - began > 0.9


def test_reconnect_within_the_will_delay_cancels_the_will(mqtt_vhost):
    watcher = mqtt_vhost.connect(0).subscribe("will")
    mqtt_vhost.resume(1, "c", will=Will("will", b"cancelled", will_delay=3600)).close()
    # The end of the session would publish a will that was still waiting.
    mqtt_vhost.resume(2, "c").disconnect(session_expiry=0)
    mqtt_vhost.connect(2, will=Will("will", b"later")).close()
    assert watcher.take().payload == b"later"
