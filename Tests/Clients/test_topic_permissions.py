"""Topic permissions for exchanges that are not topic exchanges, and permissions that are withdrawn from a session."""
import pytest
from amqp10 import data
from amqp10_wire import composite
from mqtt_wire import PUBCOMP, PUBREL
from peers import quote
from stomp_wire import Stomp
from waiting import wait_for

pytest_plugins = ["mqtt_clients", "amqp10_wire"]


def restrict(site, user, pattern, exchange="amq.topic"):
    site.put(f"topic-permissions/{quote(site.vhost)}/{user}", {"exchange": exchange, "write": pattern, "read": pattern})


@pytest.mark.parametrize("key, kind", [("stomp.default_topic_exchange", "direct"), ("mqtt.exchange", "fanout")])
def test_configured_default_topic_exchange_enforces_topic_permissions_in_every_protocol(
        own_site, wire_connect, key, kind):
    site = own_site(f"{key}=amq.{kind}")
    node, prefix = site.cluster[0], "/topic" if kind == "direct" else "/exchange/amq.fanout"
    site.add_user("alice")
    restrict(site, "alice", "^alice[.]", f"amq.{kind}")

    def stomp_allows(command, topic):
        client = site.keep(Stomp.open(node.stomp)).login(login="alice", passcode="guest")
        client.send(command, destination=f"{prefix}/{topic}", id="s", receipt="r")
        return client.frame().command == "RECEIPT"

    assert [stomp_allows("SEND", topic) for topic in ("alice.a", "bob.a")] == [True, False]
    # A subscriber of a fanout exchange would get the other users' messages with any key.
    assert [stomp_allows("SUBSCRIBE", topic) for topic in ("alice.a", "bob.a")] == [kind == "direct", False]

    session = wire_connect(port=node.amqp).log_in("alice").begin()
    relay = session.sender(None)
    own, foreign = (relay.outcome(data(b"", address=f"/exchanges/amq.{kind}/{name}.a")) for name in ("alice", "bob"))
    assert own.kind != "rejected" and foreign.error.condition == "amqp:unauthorized-access"
    for role, terminus in (False, "target"), (True, "source"):
        link = session.attach(role, **{terminus: composite(terminus, address=f"/exchange/amq.{kind}/bob.a")})
        assert link.failure() == "amqp:unauthorized-access"


@pytest.fixture
def device(site):
    """Returns the options with which a new user resumes its session, and a function that withdraws `legacy/#`."""
    user = f"device-{site.vhost}"
    site.add_user(user)
    options = {"user": f"{site.vhost}:{user}", "clean": False, "session_expiry": 600}
    return options, lambda: restrict(site, user, "^own")


def test_a_withdrawn_subscription_is_removed_with_its_messages(site, device):
    (options, withdraw), publisher = device, site.connect()
    site.connect(0, "d", **options).subscribe("own/#", "legacy/#").disconnect()
    for topic in "own/1", "legacy/1", "own/2", "legacy/2", "own/3":
        assert publisher.publish(topic) == 0
    withdraw()
    # This connection ends before the second message is due, so the next connection has to discard that message.
    first = site.connect(1, "d", receive_maximum=1, **options)
    assert first.connack.is_session_present and first.message().topic == "own/1"
    first.disconnect()
    wait_for(lambda: "may no longer read 'legacy/#'" in site.cluster[1].log())
    client = site.connect(2, "d", **options)
    publisher.publish("legacy/3")
    publisher.publish("own/4")
    assert [client.take().topic for _ in range(4)] == ["own/1", "own/2", "own/3", "own/4"]
    stored = site.cluster[0].get(f"warren/mqtt/{site.vhost}/sessions/d")
    assert "legacy" not in str(stored) and stored["user"] == f"device-{site.vhost}"


def test_a_discarded_qos_2_message_frees_its_packet_identifier(site, device):
    options, withdraw = device
    client = site.connect(0, "d", **options).subscribe("legacy/#", options=2)
    site.connect().publish("legacy/1", qos=2)
    held = client.message().id
    withdraw()
    assert client.ending() == 0x87
    client = site.connect(1, "d", **options)
    assert client.expect(PUBREL).id == held
    client.answer(PUBCOMP, held)
    client.ping()
    assert not client.kept


def test_the_messages_of_a_withdrawn_shared_subscription_stay_with_its_group(site, device):
    options, withdraw = device
    site.connect(0, "d", **options).subscribe("$share/g/legacy").disconnect()
    site.resume(0, "other").subscribe("$share/g/legacy").disconnect()
    publisher = site.connect()
    assert [publisher.publish("legacy", payload) for payload in (b"1", b"2")] == [0, 0]
    withdraw()
    assert site.open(1).try_connect("d", **options).code == 0x88
    client = site.connect(1, "d", **options)
    assert site.resume(2, "other").payloads(2) == [b"1", b"2"] and client.is_silent()
