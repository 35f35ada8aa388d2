"""Topic permissions for exchanges that are not topic exchanges, and permissions that are withdrawn from a session."""
import pytest
from amqp10 import data_message
from amqp10_wire import composite
from mqtt_wire import PUBCOMP, PUBREL
from peers import quote
from stomp_wire import Stomp
from waiting import wait_for

pytest_plugins = ["mqtt_clients", "amqp10_wire"]


def restrict(mqtt_vhost, user, pattern, exchange="amq.topic"):
    mqtt_vhost.put(f"topic-permissions/{quote(mqtt_vhost.vhost)}/{user}",
                   {"exchange": exchange, "write": pattern, "read": pattern})


@pytest.mark.parametrize("key, kind", [("stomp.default_topic_exchange", "direct"), ("mqtt.exchange", "fanout")])
def test_configured_default_topic_exchange_enforces_topic_permissions_in_every_protocol(
        start_mqtt_cluster, wire_connect, key, kind):
    mqtt_vhost = start_mqtt_cluster(f"{key}=amq.{kind}")
    node, prefix = mqtt_vhost.cluster[0], "/topic" if kind == "direct" else "/exchange/amq.fanout"
    mqtt_vhost.add_user("alice")
    restrict(mqtt_vhost, "alice", "^alice[.]", f"amq.{kind}")

    def stomp_allows(command, topic):
        client = mqtt_vhost.keep(Stomp.open(node.stomp)).login(login="alice", passcode="guest")
        client.send(command, destination=f"{prefix}/{topic}", id="s", receipt="r")
        return client.frame().command == "RECEIPT"

    assert [stomp_allows("SEND", topic) for topic in ("alice.a", "bob.a")] == [True, False]
    # A subscriber of a fanout exchange would get the other users' messages with any key.
    assert [stomp_allows("SUBSCRIBE", topic) for topic in ("alice.a", "bob.a")] == [kind == "direct", False]

    session = wire_connect(port=node.amqp).log_in("alice").begin()
    relay = session.sender(None)
    own, foreign = (
        relay.outcome(data_message(b"", address=f"/exchanges/amq.{kind}/{name}.a")) for name in ("alice", "bob"))
    assert own.kind != "rejected" and foreign.error.condition == "amqp:unauthorized-access"
    for role, terminus in (False, "target"), (True, "source"):
        link = session.attach(role, **{terminus: composite(terminus, address=f"/exchange/amq.{kind}/bob.a")})
        assert link.failure() == "amqp:unauthorized-access"


@pytest.fixture
def device(mqtt_vhost):
    """Returns the options with which a new user resumes its session, and a function that withdraws `legacy/#`."""
    user = f"device-{mqtt_vhost.vhost}"
    mqtt_vhost.add_user(user)
    options = {"user": f"{mqtt_vhost.vhost}:{user}", "clean": False, "session_expiry": 600}
    return options, lambda: restrict(mqtt_vhost, user, "^own")


def test_a_withdrawn_subscription_is_removed_with_its_messages(mqtt_vhost, device):
    (options, withdraw), publisher = device, mqtt_vhost.connect()
    mqtt_vhost.connect(0, "d", **options).subscribe("own/#", "legacy/#").disconnect()
    for topic in "own/1", "legacy/1", "own/2", "legacy/2", "own/3":
        assert publisher.publish(topic) == 0
    withdraw()
    # This connection ends before the second message is due, so the next connection has to discard that message.
    first = mqtt_vhost.connect(1, "d", receive_maximum=1, **options)
    assert first.connack.is_session_present and first.message().topic == "own/1"
    first.disconnect()
    wait_for(lambda: "may no longer read 'legacy/#'" in mqtt_vhost.cluster[1].log())
    client = mqtt_vhost.connect(2, "d", **options)
    publisher.publish("legacy/3")
    publisher.publish("own/4")
    assert [client.take().topic for _ in range(4)] == ["own/1", "own/2", "own/3", "own/4"]
    stored_session = mqtt_vhost.cluster[0].get(f"warren/mqtt/{mqtt_vhost.vhost}/sessions/d")
    assert "legacy" not in str(stored_session) and stored_session["user"] == f"device-{mqtt_vhost.vhost}"


def test_a_discarded_qos_2_message_frees_its_packet_identifier(mqtt_vhost, device):
    options, withdraw = device
    client = mqtt_vhost.connect(0, "d", **options).subscribe("legacy/#", options=2)
    mqtt_vhost.connect().publish("legacy/1", qos=2)
    unacked_id = client.message().id
    withdraw()
    assert client.ending() == 0x87
    client = mqtt_vhost.connect(1, "d", **options)
    assert client.expect(PUBREL).id == unacked_id
    client.answer(PUBCOMP, unacked_id)
    client.ping()
    assert not client.kept


def test_the_messages_of_a_withdrawn_shared_subscription_stay_with_its_group(mqtt_vhost, device):
    options, withdraw = device
    mqtt_vhost.connect(0, "d", **options).subscribe("$share/g/legacy").disconnect()
    mqtt_vhost.resume(0, "other").subscribe("$share/g/legacy").disconnect()
    publisher = mqtt_vhost.connect()
    assert [publisher.publish("legacy", payload) for payload in (b"1", b"2")] == [0, 0]
    withdraw()
    assert mqtt_vhost.open(1).try_connect("d", **options).code == 0x88
    client = mqtt_vhost.connect(1, "d", **options)
    assert mqtt_vhost.resume(2, "other").payloads(2) == [b"1", b"2"] and client.is_silent()
