"""MQTT's logins, permissions and limits, and the `mqtt.*` settings. test_contract.py has what all protocols share."""
import re
import ssl
import uuid

import pytest
from authority import Authority
from mqtt_clients import Paho, metric
from mqtt_wire import MQTT, PUBACK, PUBREC, V5, V31, V311, Will, connect_packet
from peers import quote
from single import free_port
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]


def login_of(mqtt_vhost, client_id):
    """Returns the user and the virtual host of a client."""
    return wait_for(lambda: [
        (each["user"], each["vhost"]) for each in mqtt_vhost.cluster[0].get("connections")
        if each.get("client_properties", {}).get("client_id") == client_id and each["state"] == "running"])[0]


# Logins

def test_mqtt_listener_is_closed_by_default(node):
    assert not [each for each in node().get("overview")[1]["listeners"] if "mqtt" in each["protocol"]]


@pytest.mark.parametrize("options, code", [
    ({"user": "nowhere:guest"}, 0x86), ({"user": "nowhere:guest", "version": V311}, 4),
    ({"authentication_method": "SCRAM-SHA-256"}, 0x8C), ({"version": V311, "clean": False}, 2), ({"version": V31}, 2),
    ({"version": 6}, 1)],
    ids=["vhost", "vhost in 3.1.1", "enhanced authentication", "session without id", "no id in 3.1", "version"])
def test_refused_connection_gets_the_matching_connack_code(mqtt_vhost, options, code):
    client = mqtt_vhost.open()
    assert client.try_connect(**options).code == code and client.ending() is None


def test_a_wrong_password_is_refused(mqtt_vhost):
    clients = {code: mqtt_vhost.open() for code in (0x86, 4)}
    # The answers are delayed, so both requests are sent first.
    for client, version in zip(clients.values(), (V5, V311), strict=True):
        client.version = version
        client.write(connect_packet("c", version, password="wrong"))
    assert [client.read().code for client in clients.values()] == list(clients)


def test_the_virtual_host_comes_from_the_user_name_the_port_or_the_setting(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.vhost=configured")
    for vhost in ("configured", "mapped", "named"):
        mqtt_vhost.put(f"vhosts/{vhost}")
        mqtt_vhost.add_user("alice", vhost)
    first = mqtt_vhost.connect(0, "a", user="alice").subscribe("t")
    mqtt_vhost.put(
        "global-parameters/mqtt_port_to_vhost_mapping", {"value": {str(mqtt_vhost.cluster[0].mqtt): "mapped"}})
    mqtt_vhost.connect(0, "b", user="alice")
    mqtt_vhost.connect(0, "c", user="named:alice")
    assert [login_of(mqtt_vhost, each)[1] for each in "abc"] == ["configured", "mapped", "named"]
    assert mqtt_vhost.open().try_connect(user="/:alice").code == 0x87
    # Neither client identifiers nor topics are shared between virtual hosts.
    assert mqtt_vhost.connect(0, "a", user="named:alice").publish("t") == 0x10
    first.ping()


@pytest.mark.parametrize("settings, user", [
    ((), "guest"), (("anonymous_login_user=device", "anonymous_login_pass=guest"), "device"),
    (("mqtt.allow_anonymous=false",), None), (("anonymous_login_user=none",), None)],
    ids=["default", "other user", "off", "no user"])
def test_anonymous_login_uses_the_configured_user_or_is_refused(start_mqtt_cluster, settings, user):
    mqtt_vhost = start_mqtt_cluster(*settings)
    mqtt_vhost.add_user("device")
    assert mqtt_vhost.open().try_connect("c", user=None).code == (0 if user else 0x86)
    assert not user or login_of(mqtt_vhost, "c") == (user, "/")


def test_a_remote_client_is_not_logged_in_as_guest(node):
    """The PROXY header carries an address that is reserved for documentation. Nothing connects to that address."""
    port = free_port()
    node(f"mqtt.listeners.tcp.1=127.0.0.1:{port}", "mqtt.proxy_protocol=true")
    for source, code in [("127.0.0.1", 0), ("192.0.2.1", 0x86)]:
        client = MQTT.open(port)
        client.write(f"PROXY TCP4 {source} 127.0.0.1 40000 1883\r\n".encode())
        assert client.try_connect(user=None).code == code
        client.close()


def test_paho_logs_in_with_a_certificate(start_mqtt_cluster, tmp_path):
    authority, port = Authority(tmp_path), free_port()
    certificate, key = authority.sign("server", "/CN=localhost")
    mqtt_vhost = start_mqtt_cluster(
        f"mqtt.listeners.ssl.1=127.0.0.1:{port}", f"ssl_options.cacertfile={tmp_path / 'ca.pem'}",
        f"ssl_options.certfile={certificate}", f"ssl_options.keyfile={key}", "ssl_options.verify=verify_peer",
        "ssl_options.fail_if_no_peer_cert=true", "ssl_cert_login_from=common_name", "mqtt.ssl_cert_login=true",
        "mqtt.ssl_cert_client_id_from=distinguished_name")
    mqtt_vhost.put("vhosts/fleet")
    mqtt_vhost.add_user("device", "fleet")
    mqtt_vhost.put("global-parameters/mqtt_default_vhosts", {"value": {"CN=device": "fleet"}})
    context = ssl.create_default_context(cafile=tmp_path / "ca.pem")
    context.load_cert_chain(*authority.sign("device", "/CN=device"))
    client = mqtt_vhost.keep(Paho("CN=device", user=None, tls=context)).connect(port).subscribe("t", 2)
    client.publish("t", b"x", 2)
    assert client.message().payload == b"x" and login_of(mqtt_vhost, "CN=device") == ("device", "fleet")
    other = mqtt_vhost.keep(MQTT(context.wrap_socket(MQTT.open(port).stream, server_hostname="localhost")))
    assert other.try_connect("CN=other", user=None).code == 0x85


# Permissions

def add_restricted_user(mqtt_vhost, exchange="amq.topic"):
    """Creates a user whose clients may use only their own topics, and returns its MQTT user name."""
    name, client_pattern = f"device-{mqtt_vhost.vhost.strip('/')}", r"^devices\.{client_id}\."
    mqtt_vhost.add_user(name)
    mqtt_vhost.put(f"topic-permissions/{quote(mqtt_vhost.vhost)}/{name}",
                   {"exchange": exchange, "write": client_pattern, "read": client_pattern})
    return f"{mqtt_vhost.vhost}:{name}"


def test_topic_permissions_can_use_the_client_id_variable(mqtt_vhost):
    user = add_restricted_user(mqtt_vhost)
    for client_id in ("one", "two"):
        client = mqtt_vhost.connect(0, client_id, user=user).subscribe(f"devices/{client_id}/#")
        assert client.publish(f"devices/{client_id}/state") == 0
    client.send("devices/one/state")
    assert client.ending() == 0x87
    for pattern in ("devices/one/#", "devices/+/state", "$share/group/devices/one/#"):
        client = mqtt_vhost.connect(1, "two", user=user)
        assert client.try_subscribe(pattern) == [0x87] and client.ending() == 0x87
    assert mqtt_vhost.open().try_connect("two", user=user, will=Will("devices/one/state")).code == 0x87
    # A client identifier is text, not a pattern.
    assert mqtt_vhost.connect(2, ".*", user=user).try_subscribe("devices/one/#") == [0x87]


@pytest.mark.parametrize("exchange", ["missing", "amq.fanout"])
def test_topic_permissions_apply_without_a_topic_exchange(start_mqtt_cluster, exchange):
    mqtt_vhost = start_mqtt_cluster(f"mqtt.exchange={exchange}", "mqtt.disconnect_on_unauthorized=false")
    user = add_restricted_user(mqtt_vhost, exchange)
    client = mqtt_vhost.connect(0, "one", user=user).subscribe("devices/one/#")
    assert (client.try_subscribe("#"), client.publish("devices/two/state")) == ([0x87], 0x87)
    assert client.publish("devices/one/state") == 0 and client.take().topic == "devices/one/state"
    assert mqtt_vhost.open().try_connect("two", user=user, will=Will("devices/one/state")).code == 0x87


def test_user_taking_over_a_session_gets_only_the_backlog_that_it_may_read(mqtt_vhost):
    user, topics = add_restricted_user(mqtt_vhost), ["devices/one/first", "secret", "devices/one/last"]
    session = {"clean": False, "session_expiry": 600}
    owner, publisher = mqtt_vhost.connect(
        0, "one", **session).subscribe("devices/one/#", "secret"), mqtt_vhost.connect()
    for topic in topics:
        assert publisher.publish(topic) == 0 and owner.message().topic == topic
    owner.unsubscribe("secret")
    owner.disconnect()
    # This connection ends before the second message is due. It must not mark the backlog as authorized for this user.
    mqtt_vhost.connect(1, "one", user=user, receive_maximum=1, **session).disconnect()
    client = mqtt_vhost.connect(2, "one", user=user, **session)
    assert [client.take().topic, client.take().topic] == [topics[0], topics[2]]


def test_refusal_keeps_the_connection_open_if_disconnect_on_unauthorized_is_off(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.disconnect_on_unauthorized=false")
    user = add_restricted_user(mqtt_vhost)
    client, watcher = mqtt_vhost.connect(0, "one", user=user), mqtt_vhost.connect().subscribe("#")
    assert client.try_subscribe("devices/two/#", "devices/one/#") == [0x87, 1]
    assert mqtt_vhost.connect(0, "old", user=user, version=V311).try_subscribe("#") == [0x80]
    assert [client.publish(f"devices/{name}/state") for name in ("two", "one")] == [0x87, 0]
    assert watcher.take().topic == "devices/one/state"


def test_permissions_written_for_rabbitmq_subscription_queue_names_are_sufficient(mqtt_vhost):
    queues = "^mqtt-subscription-oneqos[01]$"
    mqtt_vhost.add_user("narrow", configure=queues, write=queues, read=rf"{queues}|^amq\.topic$")
    for qos in range(3):
        mqtt_vhost.connect(0, "one", user=f"{mqtt_vhost.vhost}:narrow").subscribe("t", options=qos)
    assert mqtt_vhost.connect(0, "two", user=f"{mqtt_vhost.vhost}:narrow").try_subscribe("t") == [0x87]


def test_a_resumed_session_needs_the_permissions_for_its_subscriptions(mqtt_vhost):
    user = add_restricted_user(mqtt_vhost)
    mqtt_vhost.resume(0, "c").subscribe("secret").disconnect()
    mqtt_vhost.connect().publish("secret")
    client = mqtt_vhost.open(1)
    client.write(connect_packet("c", user=user, clean=False, session_expiry=3600))
    client.ending()
    assert [each.code for each in client.kept][-1:] == [0x87] and not any(each.topic for each in client.kept)


# Limits

def test_connack_announces_the_limits(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(
        "mqtt.max_session_expiry_interval_seconds=60", "mqtt.max_keepalive=600", "mqtt.receive_maximum=5",
        "mqtt.topic_alias_maximum=3", "mqtt.max_packet_size_authenticated=2000",
        "mqtt.retained_message_store=rabbit_mqtt_retained_msg_store_noop")
    connack_properties = mqtt_vhost.connect(session_expiry=61).connack.properties
    assert connack_properties.pop("assigned_client_id") and connack_properties == {
        "session_expiry": 60, "server_keep_alive": 600, "receive_maximum": 5, "topic_alias_maximum": 3,
        "maximum_packet_size": 2000, "retain_available": 0}


def test_a_client_that_exceeds_an_announced_limit_is_disconnected(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(
        "mqtt.receive_maximum=2", "mqtt.topic_alias_maximum=3", "mqtt.max_packet_size_authenticated=2000",
        "mqtt.max_packet_size_unauthenticated=200")
    large, alias_client, eager, unauthenticated = mqtt_vhost.connect(), mqtt_vhost.connect(), mqtt_vhost.connect(), \
        mqtt_vhost.open()
    large.publish("t", b"x" * 1990)
    large.send("t", b"x" * 2000)
    alias_client.publish("t", topic_alias=3)
    alias_client.send("t", topic_alias=4)
    for _ in range(2):
        eager.send("t", qos=2)
        eager.expect(PUBREC)
    eager.send("t", qos=2)
    assert [each.ending() for each in (large, alias_client, eager)] == [0x95, 0x94, 0x93]
    unauthenticated.write(connect_packet("c" * 200))
    unauthenticated.ending()
    assert all(each.code for each in unauthenticated.kept)
    wait_for(lambda: re.search(r"the limit of 200\b", mqtt_vhost.cluster.log()))


def test_keep_alive_timeout_disconnects_the_client_and_publishes_its_will(mqtt_vhost):
    watcher, client = mqtt_vhost.connect(0).subscribe("will"), mqtt_vhost.connect(1, keep_alive=1, will=Will("will"))
    assert client.ending() == 0x8D and watcher.take().payload == b"gone"


@pytest.mark.parametrize("packet, code", [
    (b"\x36\x06\0\1t\0\1\0", 0x81), (b"\x30\x04\0\1\xff\0", 0x81), (connect_packet("c"), 0x82)],
    ids=["QoS 3", "ill-formed UTF-8", "second CONNECT"])
def test_a_bad_packet_closes_only_its_connection(mqtt_vhost, packet, code):
    other, client = mqtt_vhost.connect(), mqtt_vhost.connect()
    client.write(packet)
    assert client.ending() == code
    other.ping()


def test_subscriptions_beyond_the_limit_are_refused(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_subscriptions=2")
    client = mqtt_vhost.connect()
    assert client.try_subscribe("a", "b", "c", "a") == [1, 1, 0x97, 1]
    client.unsubscribe("a")
    client.subscribe("c")
    assert mqtt_vhost.resume(0, "old", version=V311).try_subscribe("a", "b", "c") == [1, 1, 0x80]


@pytest.mark.parametrize("setting", ["max_messages=2", "max_size_bytes=2500"])
def test_retained_messages_beyond_the_limits_are_refused(start_mqtt_cluster, setting):
    client = start_mqtt_cluster(f"mqtt.retained_message_store.{setting}").connect()

    def is_refused(topic, size=1000):
        return client.publish(topic, b"x" * size, retain=True) == 0x97

    assert [is_refused(topic) for topic in "abca"] == [False, False, True, False]
    assert not is_refused("a", 0) and not is_refused("c")


@pytest.mark.parametrize("setting", ["max_queued_messages", "max_total_queued_messages"])
def test_a_full_session_refuses_messages(start_mqtt_cluster, setting):
    mqtt_vhost = start_mqtt_cluster(f"mqtt.{setting}=2")
    mqtt_vhost.resume(0, "c").subscribe("t").disconnect()
    publisher, old = mqtt_vhost.connect(), mqtt_vhost.connect(version=V311)
    assert [publisher.publish("t", b"%d" % qos, qos) for qos in (1, 2, 1, 2)] == [0, 0, 0x97, 0x97]
    # MQTT 3.1.1 has no negative acknowledgement, so the message stays unacknowledged.
    old.send("t")
    assert old.send("other") == old.expect(PUBACK).id
    subscriber = mqtt_vhost.resume(0, "c")
    assert subscriber.payloads(2) == [b"1", b"2"]
    wait_for(lambda: publisher.publish("t", b"room") == 0)
    assert subscriber.take().payload == b"room"


def test_full_session_drops_messages_with_drop_publish_overflow(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=2", "mqtt.session_overflow=drop-publish")
    mqtt_vhost.resume(0, "full").subscribe("t").disconnect()
    publisher = mqtt_vhost.connect()
    assert [publisher.publish("t", payload) for payload in (b"1", b"2")] == [0, 0]
    other = mqtt_vhost.resume(0, "other").subscribe("t")
    assert publisher.publish("t", b"3") == 0 and other.take().payload == b"3"
    subscriber = mqtt_vhost.resume(0, "full")
    assert subscriber.payloads(2) == [b"1", b"2"] and subscriber.is_silent()


def test_a_clean_session_that_falls_too_far_behind_is_disconnected(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=2")
    subscriber, publisher = mqtt_vhost.connect(receive_maximum=1).subscribe("t"), mqtt_vhost.connect()
    for _ in range(4):
        publisher.publish("t")
    assert subscriber.ending() == 0x97


# Cost

@pytest.mark.parametrize("has_store", [False, True], ids=["without a store", "with a store"])
def test_clean_sessions_write_nothing_to_any_log(start_mqtt_cluster, has_store):
    """The metric covers the metadata and the MQTT store, which share the same log files."""
    mqtt_vhost = start_mqtt_cluster(size=3)

    def written():
        return [metric(node, "warren_log_written_bytes_total") for node in mqtt_vhost.cluster.nodes]

    def use_clean_sessions():
        before, names = written(), [uuid.uuid4().hex for _ in range(30)]
        clients = [
            mqtt_vhost.connect(index % 3, name).subscribe(f"{name}/#", options=2) for index, name in enumerate(names)]
        for index, client in enumerate(clients):
            clients[index - 1].publish(names[index], qos=1 + index % 2)
            client.take()
        for client in clients:
            client.disconnect()
        return written() == before

    if has_store:
        mqtt_vhost.resume(0, "persistent").subscribe("other").disconnect()
    # Retry, because startup writes may still be in progress and a gateway attaches to the MQTT store on first use.
    wait_for(use_clean_sessions)
