"""MQTT's guarantees where a queue refuses, a node stalls, a permission is missing or a client asks for too much."""
import signal

import pika
import pytest
from mqtt_clients import metric
from mqtt_wire import PINGREQ, PUBACK, PUBCOMP, PUBREC, PUBREL, V311, Will, packet
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]

NO_PERMISSIONS = {"configure": "^$", "write": "^$", "read": "^$"}


def bind_full_queue(mqtt_vhost, key):
    """Binds a queue that has no room to `amq.topic`."""
    arguments = {"x-max-length": 0, "x-overflow": "reject-publish"}
    mqtt_vhost.put(f"queues/{mqtt_vhost.vhost}/full", {"durable": True, "arguments": arguments})
    mqtt_vhost.cluster[0].require("POST", f"bindings/{mqtt_vhost.vhost}/e/amq.topic/q/full", {"routing_key": key})
    publisher = mqtt_vhost.connect()
    wait_for(lambda: publisher.publish(key) == 0x97)


def mqtt_store_status(mqtt_vhost, node=0):
    return mqtt_vhost.cluster[node].get(f"warren/mqtt/{mqtt_vhost.vhost.replace('/', '%2F')}")


def test_refused_publish_frees_its_packet_identifier(mqtt_vhost):
    bind_full_queue(mqtt_vhost, "t")
    subscriber, publisher = mqtt_vhost.resume(
        1, "subscriber").subscribe("t", options=2), mqtt_vhost.resume(0, "publisher")
    assert publisher.publish("t", b"on", qos=2, id=7) == 0x97
    mqtt_vhost.cluster[0].delete(f"queues/{mqtt_vhost.vhost}/full")
    assert publisher.publish("t", b"on", qos=2, id=7) == 0
    assert subscriber.payloads(2) == [b"on", b"on"]


def test_reused_packet_identifier_without_the_dup_flag_is_a_new_message(mqtt_vhost):
    subscriber, publisher = mqtt_vhost.resume(1, "subscriber").subscribe("t", options=2), mqtt_vhost.resume(0, "device")
    publisher.send("t", b"before", qos=2, id=1)
    publisher.expect(PUBREC)
    publisher = mqtt_vhost.resume(2, "device")
    assert publisher.publish("t", b"after", qos=2, id=1) == 0
    assert subscriber.payloads(2) == [b"before", b"after"]


def test_duplicate_of_a_refused_publish_is_also_refused(mqtt_vhost):
    bind_full_queue(mqtt_vhost, "t")
    publisher = mqtt_vhost.resume(0, "publisher")
    body = b"\x00\x01t\x00\x05\x00x"
    publisher.write(packet(3, body, 4) + packet(3, body, 12))
    assert [publisher.expect(PUBREC).code for _ in range(2)] == [0x97, 0x97]
    publisher.answer(PUBREL, 5)
    publisher.expect(PUBCOMP)


def test_mqtt_311_publisher_is_disconnected_before_a_message_passes_a_refused_one(mqtt_vhost):
    bind_full_queue(mqtt_vhost, "t")
    publisher = mqtt_vhost.connect(0, "sensor", version=V311)
    publisher.send("t", b"refused")
    wait_for(lambda: "(client 'sensor'; further refusals" in mqtt_vhost.cluster[0].log())
    # The queue now has room, but the client will resend the first message, so the second must not pass it.
    mqtt_vhost.cluster[0].delete(f"queues/{mqtt_vhost.vhost}/full")
    mqtt_vhost.put(f"queues/{mqtt_vhost.vhost}/full", {"durable": True})
    mqtt_vhost.cluster[0].require("POST", f"bindings/{mqtt_vhost.vhost}/e/amq.topic/q/full", {"routing_key": "t"})
    publisher.send("t", b"later")
    # The client keeps its connection for a while, and its other topics are not held up.
    assert publisher.publish("other") == 0
    publisher.ending()
    assert not [each for each in publisher.kept if each.kind == PUBACK]
    assert mqtt_vhost.cluster[0].depth("full", mqtt_vhost.vhost) == 0


@pytest.mark.parametrize("has_store", [True, False])
def test_resumed_node_routes_to_subscriptions_created_while_it_was_paused(mqtt_vhost, has_store):
    if has_store:
        mqtt_vhost.resume(0, "earlier").subscribe("other")
    # With another subscriber, the message is not unroutable.
    mqtt_vhost.connect(2).subscribe("t")
    publisher, paused_process = mqtt_vhost.connect(2), mqtt_vhost.cluster[2].process
    assert publisher.publish("t", b"early") == 0
    paused_process.send_signal(signal.SIGSTOP)
    try:
        subscriber = mqtt_vhost.resume(0, "late").subscribe("t")
        publisher.send("t", b"after the SUBACK")
    finally:
        paused_process.send_signal(signal.SIGCONT)
    assert publisher.expect(PUBACK).code == 0
    assert subscriber.take().payload == b"after the SUBACK"


def test_mqtt_store_failover_does_not_bypass_the_alternate_exchange(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    mqtt_vhost.resume(0, "device").subscribe("other").disconnect()
    leader = mqtt_vhost.cluster.named(mqtt_store_status(mqtt_vhost)["leader"])
    survivor = next(node for node in mqtt_vhost.cluster.nodes if node is not leader)
    survivor.declare("rest")
    mqtt_vhost.put("policies/%2F/ae", {"pattern": "^amq.topic$", "definition": {"alternate-exchange": "amq.fanout"}})
    with survivor.channel() as channel:
        channel.queue_bind("rest", "amq.fanout")
        channel.confirm_delivery()
        for number in range(40):
            if number == 5:
                leader.process.kill()
            channel.basic_publish("amq.topic", "nobody", b"x", mandatory=True)
        assert channel.queue_declare("rest", passive=True).method.message_count == 40


def test_a_mandatory_message_without_a_subscriber_is_returned_while_a_node_is_down(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    mqtt_vhost.resume(0, "device").subscribe("known").disconnect()
    survivor, _, lost = mqtt_vhost.cluster.nodes
    lost.process.kill()
    with survivor.channel() as channel:
        channel.confirm_delivery()
        for number in range(100):
            channel.basic_publish("amq.topic", "known", b"x", mandatory=True)
            with pytest.raises(pika.exceptions.UnroutableError) as refusal:
                channel.basic_publish("amq.topic", "nobody", b"%d" % number, mandatory=True)
            [returned] = refusal.value.messages
            assert (returned.method.routing_key, returned.body) == ("nobody", b"%d" % number)


def test_dead_letter_without_a_subscriber_is_kept_while_a_node_is_down(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    mqtt_vhost.resume(0, "device").subscribe("known").disconnect()
    survivor, _, lost = mqtt_vhost.cluster.nodes
    survivor.declare("jobs", {
        "x-message-ttl": 1, "x-dead-letter-exchange": "amq.topic", "x-dead-letter-strategy": "at-least-once",
        "x-overflow": "reject-publish"})
    survivor.declare("rescue")
    lost.process.kill()
    wait_for(lambda: not all(node["running"] for node in survivor.get("nodes")))
    bodies = [b"%d" % number for number in range(20)]
    survivor.publish("jobs", bodies, delivery_mode=2)
    wait_for(lambda: "dead letter" in survivor.get("queues/%2F/jobs/why")["sentence"].replace("-", " "))
    survivor.require("POST", "bindings/%2F/e/amq.topic/q/rescue", {"routing_key": "jobs"})
    wait_for(lambda: survivor.depth("rescue") == len(bodies))


@pytest.mark.parametrize("is_persistent", [True, False])
def test_the_search_for_retained_messages_is_bounded(mqtt_vhost, is_persistent):
    publisher = mqtt_vhost.connect()
    for number in range(500):
        publisher.send(f"device/{number}/status", retain=True)
    assert all(publisher.expect(PUBACK).code < 0x80 for _ in range(500))
    client = mqtt_vhost.resume(1, "client") if is_persistent else mqtt_vhost.connect(1)
    assert set(client.try_subscribe(*["device/+/none"] * 3000)) == {0x97}
    assert client.subscribe("device/+/none", "device/7/+").take().topic == "device/7/status"


def test_burst_for_many_sessions_is_stored_completely_and_in_order(mqtt_vhost):
    sessions, count = 200, 900
    for number in range(sessions):
        mqtt_vhost.resume(number % 3, f"device-{number}").subscribe("all").disconnect()
    publisher = mqtt_vhost.connect(1)
    bodies = [b"\x00\x03all" + id.to_bytes(2) + b"\x00%d" % id for id in range(1, count + 1)]
    publisher.write(b"".join(packet(3, body, 2) for body in bodies))
    assert [publisher.expect(PUBACK).id for _ in range(count)] == list(range(1, count + 1))
    assert mqtt_store_status(mqtt_vhost)["queued_messages"] == sessions * count
    assert mqtt_vhost.resume(2, "device-7").payloads(count) == [b"%d" % id for id in range(1, count + 1)]


def test_pings_do_not_bypass_the_mailbox_limit_of_a_slow_subscriber(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.mailbox_soft_limit=10")
    subscriber, publisher = mqtt_vhost.connect().subscribe("t", options=0), mqtt_vhost.connect()
    for _ in range(600):
        subscriber.write(packet(PINGREQ))
        assert publisher.publish("t", bytes(65_000)) == 0
    # The sockets' buffers take a few megabytes.
    wait_for(lambda: metric(mqtt_vhost.cluster[0], "warren_mqtt_client_dropped_messages_total") > 300)


def test_deep_filters_count_against_the_limit_of_a_session(mqtt_vhost):
    codes = mqtt_vhost.connect().try_subscribe(*[f"{number}" + "/a" * 255 for number in range(600)])
    # Each takes 32.5 KiB of the session's 16 MiB.
    assert codes == [1] * 504 + [0x97] * 96


def test_long_filters_count_against_the_limit_of_a_session(start_mqtt_cluster):
    client = start_mqtt_cluster().connect()
    codes = [client.try_subscribe(f"{number:02}".ljust(64_000, "a"))[0] for number in range(34)]
    assert codes == [1] * 32 + [0x97] * 2


@pytest.mark.parametrize("options", [{}, {"clean": False}, {"clean": False, "session_expiry": 1}])
def test_user_without_permissions_cannot_take_over_another_users_session(mqtt_vhost, options):
    owner = mqtt_vhost.resume(0, "device").subscribe("t")
    mqtt_vhost.add_user(f"nobody-{mqtt_vhost.vhost}", **NO_PERMISSIONS)
    stranger = mqtt_vhost.open(1)
    assert stranger.try_connect("device", user=f"{mqtt_vhost.vhost}:nobody-{mqtt_vhost.vhost}", **options).code == 0x87
    assert mqtt_vhost.connect(2).publish("t", b"kept") == 0
    assert owner.take().payload == b"kept"
    assert mqtt_vhost.cluster[0].get(f"warren/mqtt/{mqtt_vhost.vhost}/sessions/device")["expiry_interval"] == 3600


@pytest.mark.parametrize("is_deleted", [False, True])
def test_will_is_discarded_when_its_user_loses_permission(mqtt_vhost, is_deleted):
    user = f"device-{mqtt_vhost.vhost}"
    mqtt_vhost.add_user(user)
    monitor = mqtt_vhost.resume(0, "monitor").subscribe("wills/#")
    device = mqtt_vhost.connect(1, "device", user=f"{mqtt_vhost.vhost}:{user}", will=Will("wills/device"))
    if is_deleted:
        mqtt_vhost.cluster[0].delete(f"users/{user}")
    else:
        mqtt_vhost.put(f"permissions/{mqtt_vhost.vhost}/{user}", NO_PERMISSIONS)
    assert device.ending() in (0x87, 0x98)
    wait_for(lambda: mqtt_store_status(mqtt_vhost)["sessions"] == 1)
    assert mqtt_vhost.connect(2).publish("wills/marker") == 0
    assert monitor.take().topic == "wills/marker"


@pytest.mark.parametrize("client_id, wildcard", [("*", "+"), ("#", "#"), ("a.*", "a/+")])
def test_client_id_in_a_topic_permission_is_not_treated_as_a_wildcard(mqtt_vhost, client_id, wildcard):
    user = f"device-{mqtt_vhost.vhost}"
    mqtt_vhost.add_user(user)
    client_pattern = "^devices[.]{client_id}([.]|$)"
    mqtt_vhost.put(f"topic-permissions/{mqtt_vhost.vhost}/{user}",
                   {"exchange": "amq.topic", "write": client_pattern, "read": client_pattern})
    mqtt_vhost.connect(0, "d7", user=f"{mqtt_vhost.vhost}:{user}").subscribe("devices/d7/#")
    assert mqtt_vhost.connect(
        0, client_id, user=f"{mqtt_vhost.vhost}:{user}").try_subscribe(f"devices/{wildcard}") == [0x87]
