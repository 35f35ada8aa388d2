"""MQTT's guarantees where a queue refuses, a node stalls, a permission is missing or a client asks for too much."""
import signal

import pika
import pytest
from mqtt_clients import metric
from mqtt_wire import PINGREQ, PUBACK, PUBCOMP, PUBREC, PUBREL, V311, Will, packet
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]

NOTHING = {"configure": "^$", "write": "^$", "read": "^$"}


def bind_full_queue(site, key):
    """Binds a queue that has no room to `amq.topic`."""
    arguments = {"x-max-length": 0, "x-overflow": "reject-publish"}
    site.put(f"queues/{site.vhost}/full", {"durable": True, "arguments": arguments})
    site.cluster[0].require("POST", f"bindings/{site.vhost}/e/amq.topic/q/full", {"routing_key": key})
    publisher = site.connect()
    wait_for(lambda: publisher.publish(key) == 0x97)


def store_of(site, node=0):
    return site.cluster[node].get(f"warren/mqtt/{site.vhost.replace('/', '%2F')}")


def test_refused_publish_frees_its_packet_identifier(site):
    bind_full_queue(site, "t")
    subscriber, publisher = site.resume(1, "subscriber").subscribe("t", options=2), site.resume(0, "publisher")
    assert publisher.publish("t", b"on", qos=2, id=7) == 0x97
    site.cluster[0].delete(f"queues/{site.vhost}/full")
    assert publisher.publish("t", b"on", qos=2, id=7) == 0
    assert subscriber.payloads(2) == [b"on", b"on"]


def test_reused_packet_identifier_without_the_dup_flag_is_a_new_message(site):
    subscriber, publisher = site.resume(1, "subscriber").subscribe("t", options=2), site.resume(0, "device")
    publisher.send("t", b"before", qos=2, id=1)
    publisher.expect(PUBREC)
    publisher = site.resume(2, "device")
    assert publisher.publish("t", b"after", qos=2, id=1) == 0
    assert subscriber.payloads(2) == [b"before", b"after"]


def test_duplicate_of_a_refused_publish_is_also_refused(site):
    bind_full_queue(site, "t")
    publisher = site.resume(0, "publisher")
    body = b"\x00\x01t\x00\x05\x00x"
    publisher.write(packet(3, body, 4) + packet(3, body, 12))
    assert [publisher.expect(PUBREC).code for _ in range(2)] == [0x97, 0x97]
    publisher.answer(PUBREL, 5)
    publisher.expect(PUBCOMP)


def test_mqtt_311_publisher_is_disconnected_when_its_message_is_refused(site):
    bind_full_queue(site, "t")
    publisher = site.connect(version=V311)
    publisher.send("t")
    assert publisher.publish("other") == 0
    publisher.ending()
    assert not [each for each in publisher.kept if each.kind == PUBACK]


@pytest.mark.parametrize("has_store", [True, False])
def test_resumed_node_routes_to_subscriptions_created_while_it_was_paused(site, has_store):
    if has_store:
        site.resume(0, "earlier").subscribe("other")
    # With another subscriber, the message is not unroutable.
    site.connect(2).subscribe("t")
    publisher, paused = site.connect(2), site.cluster[2].process
    assert publisher.publish("t", b"early") == 0
    paused.send_signal(signal.SIGSTOP)
    try:
        subscriber = site.resume(0, "late").subscribe("t")
        publisher.send("t", b"after the SUBACK")
    finally:
        paused.send_signal(signal.SIGCONT)
    assert publisher.expect(PUBACK).code == 0
    assert subscriber.take().payload == b"after the SUBACK"


def test_mqtt_store_failover_does_not_bypass_the_alternate_exchange(own_site):
    site = own_site(size=3)
    site.resume(0, "device").subscribe("other").disconnect()
    leader = site.cluster.named(store_of(site)["leader"])
    survivor = next(node for node in site.cluster.nodes if node is not leader)
    survivor.declare("rest")
    site.put("policies/%2F/ae", {"pattern": "^amq.topic$", "definition": {"alternate-exchange": "amq.fanout"}})
    with survivor.channel() as channel:
        channel.queue_bind("rest", "amq.fanout")
        channel.confirm_delivery()
        for number in range(40):
            if number == 5:
                leader.process.kill()
            channel.basic_publish("amq.topic", "nobody", b"x", mandatory=True)
        assert channel.queue_declare("rest", passive=True).method.message_count == 40


def test_a_mandatory_message_without_a_subscriber_is_returned_while_a_node_is_down(own_site):
    site = own_site(size=3)
    site.resume(0, "device").subscribe("known").disconnect()
    survivor, _, lost = site.cluster.nodes
    lost.process.kill()
    with survivor.channel() as channel:
        channel.confirm_delivery()
        for number in range(100):
            channel.basic_publish("amq.topic", "known", b"x", mandatory=True)
            with pytest.raises(pika.exceptions.UnroutableError) as refusal:
                channel.basic_publish("amq.topic", "nobody", b"%d" % number, mandatory=True)
            [returned] = refusal.value.messages
            assert (returned.method.routing_key, returned.body) == ("nobody", b"%d" % number)


def test_dead_letter_without_a_subscriber_is_kept_while_a_node_is_down(own_site):
    site = own_site(size=3)
    site.resume(0, "device").subscribe("known").disconnect()
    survivor, _, lost = site.cluster.nodes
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
def test_the_search_for_retained_messages_is_bounded(site, is_persistent):
    publisher = site.connect()
    for number in range(500):
        publisher.send(f"device/{number}/status", retain=True)
    assert all(publisher.expect(PUBACK).code < 0x80 for _ in range(500))
    client = site.resume(1, "client") if is_persistent else site.connect(1)
    assert set(client.try_subscribe(*["device/+/none"] * 3000)) == {0x97}
    assert client.subscribe("device/+/none", "device/7/+").take().topic == "device/7/status"


def test_burst_for_many_sessions_is_stored_completely_and_in_order(site):
    sessions, count = 200, 900
    for number in range(sessions):
        site.resume(number % 3, f"device-{number}").subscribe("all").disconnect()
    publisher = site.connect(1)
    bodies = [b"\x00\x03all" + id.to_bytes(2) + b"\x00%d" % id for id in range(1, count + 1)]
    publisher.write(b"".join(packet(3, body, 2) for body in bodies))
    assert [publisher.expect(PUBACK).id for _ in range(count)] == list(range(1, count + 1))
    assert store_of(site)["queued_messages"] == sessions * count
    assert site.resume(2, "device-7").payloads(count) == [b"%d" % id for id in range(1, count + 1)]


def test_pings_do_not_bypass_the_mailbox_limit_of_a_slow_subscriber(own_site):
    site = own_site("mqtt.mailbox_soft_limit=10")
    subscriber, publisher = site.connect().subscribe("t", options=0), site.connect()
    for _ in range(600):
        subscriber.write(packet(PINGREQ))
        assert publisher.publish("t", bytes(65_000)) == 0
    # The sockets' buffers take a few megabytes.
    wait_for(lambda: metric(site.cluster[0], "warren_mqtt_client_dropped_messages_total") > 300)


def test_deep_filters_count_against_the_limit_of_a_session(site):
    codes = site.connect().try_subscribe(*[f"{number}" + "/a" * 255 for number in range(600)])
    # Each takes 32.5 KiB of the session's 16 MiB.
    assert codes == [1] * 504 + [0x97] * 96


def test_long_filters_count_against_the_limit_of_a_session(own_site):
    client = own_site().connect()
    codes = [client.try_subscribe(f"{number:02}".ljust(64_000, "a"))[0] for number in range(34)]
    assert codes == [1] * 32 + [0x97] * 2


@pytest.mark.parametrize("options", [{}, {"clean": False}, {"clean": False, "session_expiry": 1}])
def test_user_without_permissions_cannot_take_over_another_users_session(site, options):
    owner = site.resume(0, "device").subscribe("t")
    site.add_user(f"nobody-{site.vhost}", **NOTHING)
    stranger = site.open(1)
    assert stranger.try_connect("device", user=f"{site.vhost}:nobody-{site.vhost}", **options).code == 0x87
    assert site.connect(2).publish("t", b"kept") == 0
    assert owner.take().payload == b"kept"
    assert site.cluster[0].get(f"warren/mqtt/{site.vhost}/sessions/device")["expiry_interval"] == 3600


@pytest.mark.parametrize("is_deleted", [False, True])
def test_will_is_discarded_when_its_user_loses_permission(site, is_deleted):
    user = f"device-{site.vhost}"
    site.add_user(user)
    monitor = site.resume(0, "monitor").subscribe("wills/#")
    device = site.connect(1, "device", user=f"{site.vhost}:{user}", will=Will("wills/device"))
    if is_deleted:
        site.cluster[0].delete(f"users/{user}")
    else:
        site.put(f"permissions/{site.vhost}/{user}", NOTHING)
    assert device.ending() in (0x87, 0x98)
    wait_for(lambda: store_of(site)["sessions"] == 1)
    assert site.connect(2).publish("wills/marker") == 0
    assert monitor.take().topic == "wills/marker"


@pytest.mark.parametrize("client_id, wildcard", [("*", "+"), ("#", "#"), ("a.*", "a/+")])
def test_client_id_in_a_topic_permission_is_not_treated_as_a_wildcard(site, client_id, wildcard):
    user = f"device-{site.vhost}"
    site.add_user(user)
    own = "^devices[.]{client_id}([.]|$)"
    site.put(f"topic-permissions/{site.vhost}/{user}", {"exchange": "amq.topic", "write": own, "read": own})
    site.connect(0, "d7", user=f"{site.vhost}:{user}").subscribe("devices/d7/#")
    assert site.connect(0, client_id, user=f"{site.vhost}:{user}").try_subscribe(f"devices/{wildcard}") == [0x87]
