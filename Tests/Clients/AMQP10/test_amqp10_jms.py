"""JMS behaviour, tested with the frames that Qpid JMS sends."""
import contextlib
import urllib.parse
import uuid

import pika
import pytest
from amqp10 import data_message, with_symbol_keys
from amqp10_wire import AMQP_HEADER, RECEIVER, RELEASED, SENDER, UNSETTLED, bodies, composite, encode
from local_cluster import OFFSET
from mqtt_wire import MQTT
from proton import UNDESCRIBED, Array, Data, Described, byte, int32, symbol, ulong
from stomp_wire import Stomp, local_port

pytest_plugins = ["amqp10", "amqp10_wire"]
QUEUE, TOPIC, TEMPORARY_QUEUE, TEMPORARY_TOPIC = 0, 1, 2, 3
CAPABILITIES = {QUEUE: "queue", TOPIC: "topic", TEMPORARY_TOPIC: "temporary-topic"}
DELIVERY_FAILED = composite("modified", delivery_failed=True)
SELECTOR, NO_LOCAL = ulong(0x468C00000004), ulong(0x468C00000003)


def symbol_array(*names):
    return Array(UNDESCRIBED, Data.SYMBOL, *map(symbol, names))


class Client:
    """A JMS connection with one session. Without a client ID, its shared subscriptions are global."""

    def __init__(self, wire, client_id, user, product="QpidJMS"):
        self.wire, self.client_id = wire, client_id
        assert wire.authenticate(response=f"\0{user}\0{user}".encode()) == 0
        wire.exchange_headers(AMQP_HEADER)
        wire.send(
            "open", container_id=client_id or f"ID:{uuid.uuid4()}", properties=with_symbol_keys({"product": product}))
        assert "SHARED-SUBS" in wire.expect("open").offered_capabilities
        self.session = wire.begin()
        self.relay = self.session.sender(None)

    def producer(self, address, kind):
        return self.session.attach(SENDER, target=composite("target", address=address, capabilities=CAPABILITIES[kind]))

    def send(self, address, body, kind=TOPIC, state=None, annotations=None, **fields):
        """Sends as a `JMSContext` does, and returns the outcome."""
        message = data_message(body, {"x-opt-jms-dest": byte(kind), **(annotations or {})}, address=address, **fields)
        return self.relay.outcome(message, state=state)

    def publish(self, address, *numbers):
        for number in numbers:
            assert self.send(address, b"%d" % number, properties={"n": int32(number)}).kind == "accepted"

    def consumer(
            self, address, kind=TOPIC, selector=None, no_local=False, durable=None, shared=None, browse=False, count=1):
        """`durable` and `shared` are the name of the subscription, and `count` numbers its consumers."""
        filters = {"jms-selector": Described(SELECTOR, selector)} if selector is not None else {}
        if no_local:
            filters["no-local"] = Described(NO_LOCAL, "NoLocalFilter{}")
        source = composite(
            "source", address=address, filter=with_symbol_keys(filters) or None, default_outcome=DELIVERY_FAILED,
            durable=2 if durable else 0, expiry_policy="never" if durable else "link-detach",
            distribution_mode="copy" if durable or browse else None)
        is_global = bool(shared) and not self.client_id
        source.value[-1] = symbol_array(CAPABILITIES[kind], *["shared"] * bool(shared), *["global"] * is_global)
        name = durable or shared
        if shared:
            suffix = "-".join(["global"] * is_global + ["volatile"] * (not durable))
            suffix += str(count) if count > 1 or not durable else ""
            name += f"|{suffix}" if suffix else ""
        return self.session.attach(RECEIVER, name, source=source, snd_settle_mode=UNSETTLED)

    def unsubscribe(self, name):
        """Returns the condition of the server's error, or None."""
        link = self.session.attach(
            RECEIVER, name if self.client_id else f"{name}|global", source=None,
            desired_capabilities=None if self.client_id else symbol_array("shared", "global"))
        if not link.attached.source:
            return link.failure()
        self.session.send("detach", handle=link.handle, closed=True)
        error = link.expect("detach").error
        return error and error.condition

    def transaction(self):
        """Returns the state for a transaction's transfers, and a function that commits it and returns the outcome."""
        link = self.session.sender(None, target=composite("coordinator", capabilities="amqp:local-transactions"))

        def request(kind, **fields):
            return self.session.disposition(link.start(encode(Described(ulong(0x77), composite(kind, **fields))))).state

        txn_id = request("declare").txn_id
        return composite("transactional_state", txn_id=txn_id), lambda: request("discharge", txn_id=txn_id, fail=False)


def drain_bodies(link):
    """Returns the bodies of all messages that a consumer can get, and accepts them."""
    assert link.attached.source, link.expect("detach")
    deliveries = link.drain()
    for delivery in deliveries:
        link.session.settle(delivery.delivery_id)
    return bodies(deliveries)


def close_durable_consumer(link):
    """Closes a consumer of a durable subscription, which only detaches its link."""
    link.session.send("detach", handle=link.handle, closed=False)
    answer = link.expect("detach")
    assert not answer.closed and answer.error is None


def refusal_error(link):
    assert not (link.attached.source if link.attached.role == SENDER else link.attached.target)
    return link.failure()


def matching_queue_names(api, name):
    return [queue["name"] for queue in api.get("queues/%2F") if name in queue["name"]]


@pytest.fixture
def jms(wire_connect, management, name):
    """Returns a factory of `Client`s. Afterwards, deletes the queues whose names contain the test's name."""
    yield lambda client_id=None, node=1, user="guest", **more: Client(wire_connect(node), client_id, user, **more)
    for queue in matching_queue_names(management(), name):
        management().delete(f"queues/%2F/{urllib.parse.quote(queue, safe='')}")


# Producers

@pytest.mark.parametrize("is_transacted", [False, True], ids=["plain", "transacted"])
@pytest.mark.parametrize("address, kind, source", [
    ("{}", QUEUE, "/queues/{}"), ("queue://{}", QUEUE, "/queues/{}"), ("/queue/{}", QUEUE, "/queues/{}"),
    ("{}", TOPIC, "/topic/{}"), ("topic://{}", TOPIC, "/topic/{}"), ("/exchanges/amq.topic/{}", TOPIC, "/topic/{}"),
])
def test_anonymous_relay_and_named_producer_reach_the_same_destination(jms, name, address, kind, source, is_transacted):
    client, address, source = jms(), address.format(name), source.format(name)
    subscriber = client.session.receiver(source) if kind == TOPIC else None
    state, commit = client.transaction() if is_transacted else (None, None)
    # The second message is in flight while the first one waits for its queue.
    sent = [
        client.relay.send(data_message(body, {"x-opt-jms-dest": byte(kind)}, address=address), state=state)
        for body in (b"1", b"2")]
    outcomes = [client.session.disposition(delivery_id).state for delivery_id in sent]
    outcomes.append(client.producer(address, kind).outcome(b"3", state=state))
    assert [(outcome.outcome if is_transacted else outcome).kind for outcome in outcomes] == ["accepted"] * 3
    assert not is_transacted or commit().kind == "accepted"
    assert drain_bodies(subscriber or client.session.receiver(source)) == [b"1", b"2", b"3"]


def test_queue_and_topic_with_the_same_name_are_different_destinations(jms, name):
    client = jms()
    queue, topic = client.consumer(name, QUEUE), client.consumer(name)
    for body, kind in (b"q1", QUEUE), (b"t1", TOPIC), (b"q2", QUEUE):
        assert client.send(name, body, kind).kind == "accepted"
    assert (drain_bodies(queue), drain_bodies(topic)) == ([b"q1", b"q2"], [b"t1"])


def test_relay_rejects_a_jms_message_for_a_missing_queue_and_releases_other_messages(jms, management, name):
    client = jms()
    assert client.send(f"/queues/{name}", b"x", QUEUE).error.condition == "amqp:not-found"
    assert client.relay.outcome(data_message(b"x", address=name)).kind == "released"
    assert matching_queue_names(management(), name) == []


@pytest.mark.parametrize(("product", "kind"), [("QpidJMS", TOPIC), ("another client", QUEUE)])
def test_relay_honours_the_jms_destination_annotation_only_for_jms_clients(jms, name, product, kind):
    client = jms(product=product)
    consumers = {each: client.consumer(name, each) for each in (QUEUE, TOPIC)}
    assert client.send(name, b"x", annotations={"x-routing-key": "former"}).kind == "accepted"
    assert drain_bodies(consumers[kind]) == [b"x"]


def test_a_reply_to_a_deleted_temporary_queue_does_not_fail_its_transaction(jms, name):
    client, address = jms(), f"/queues/amq.gen-{name}"
    assert client.send(address, b"reply", TEMPORARY_QUEUE).kind == "released"
    state, commit = client.transaction()
    assert client.send(address, b"reply", TEMPORARY_QUEUE, state=state).outcome.kind == "accepted"
    assert commit().kind == "accepted"


def test_a_topic_without_subscribers_accepts_messages(jms, name):
    client = jms()
    assert client.producer(name, TOPIC).outcome(b"x").kind == "accepted"
    sent = [
        client.relay.send(data_message(b"x", annotations, address=f"/topic/{name}"))
        for annotations in ({"x-opt-jms-dest": byte(TOPIC)}, None)]
    assert [client.session.disposition(delivery_id).state.kind for delivery_id in sent] == ["accepted", "released"]


def test_a_delayed_message_to_a_topic_waits_in_each_subscription(jms, name):
    client = jms(name)
    subscribers = [client.consumer(name), client.consumer(name, durable="d")]
    client.send(name, b"much later", annotations={"x-opt-delivery-delay": 600_000})
    client.send(name, b"later", annotations={"x-opt-delivery-delay": 200})
    for subscriber in subscribers:
        subscriber.grant(1)
        assert subscriber.receive().body == b"later" and subscriber.drain() == []


def test_temporary_topic_delivers_to_all_its_subscribers(jms):
    owner, other = jms(), jms(node=2)
    target = composite("target", dynamic=True, capabilities="temporary-topic")
    first, second = (owner.session.attach(SENDER, target=target).attached.target.address for _ in range(2))
    subscribers = [owner.consumer(address, TEMPORARY_TOPIC) for address in (first, first, second)]
    assert other.send(first, b"1", TEMPORARY_TOPIC).kind == "accepted"
    other.producer(first, TEMPORARY_TOPIC).publish(b"2")
    assert [drain_bodies(subscriber) for subscriber in subscribers] == [[b"1", b"2"], [b"1", b"2"], []]


# Selectors

def test_each_subscription_gets_the_messages_that_match_its_selector(jms, name):
    client, expected = jms(name), {
        "n = 2": [b"2"], "n between 2 and 3": [b"2", b"3"], "missing <> 1": [], " ": [b"1", b"2", b"3"],
        "JMSDeliveryMode = 'PERSISTENT' AND n / 2 = 0": [b"1"]}
    subscribers = {selector: client.consumer(name, selector=selector) for selector in expected}
    assert all(list(link.attached.source.filter) == ["jms-selector"] for link in subscribers.values())
    jms(node=2).publish(name, 1, 2, 3)
    assert {selector: drain_bodies(link) for selector, link in subscribers.items()} == expected


def test_message_excluded_by_a_selector_is_not_stored(jms, management, name):
    client = jms(name)
    close_durable_consumer(client.consumer(name, selector="n > 2", durable="d"))
    client.publish(name, 1, 2, 3)
    assert bodies(client.consumer(f"/queues/jms-durable:{name}:d", QUEUE, browse=True).drain()) == [b"3"]


def test_selectors_apply_to_the_messages_of_every_protocol(jms, connect, new_queue, name):
    subscriber = jms().consumer(name, selector="colour = 'red' OR JMSCorrelationID = 'wanted'")
    channel = connect(2).channel()
    channel.confirm_delivery()
    expiring = new_queue(message_ttl=0, dead_letter_exchange="amq.topic", dead_letter_routing_key=name)
    with contextlib.closing(MQTT.open(1883 + OFFSET).connect()) as mqtt, \
            contextlib.closing(Stomp.open(local_port(61612, 1, OFFSET))) as stomp:
        stomp.login()
        for colour in "red", "blue", "red":
            channel.basic_publish("amq.topic", name, f"amqp {colour}", pika.BasicProperties(headers={"colour": colour}))
            mqtt.publish(name, f"mqtt {colour}".encode(), user_properties=[("colour", colour)])
            stomp.publish(f"/topic/{name}", f"stomp {colour}".encode(), colour=colour)
    assert drain_bodies(subscriber) == [b"amqp red", b"mqtt red", b"stomp red"] * 2
    for identifier in "unwanted", "wanted":
        channel.basic_publish("", expiring.name, identifier, pika.BasicProperties(correlation_id=identifier))
    subscriber.grant(1)
    assert subscriber.receive().body == b"wanted"


def test_selector_applies_to_messages_replayed_by_a_recent_history_exchange(jms, management, name, request):
    client, topic = jms(), f"/exchanges/{name}/key"
    assert management().put(f"exchanges/%2F/{name}", {"type": "x-recent-history"}) == 201
    request.addfinalizer(lambda: management().delete(f"exchanges/%2F/{name}"))
    client.publish(topic, 1, 2, 3)
    management().wait(lambda: len(drain_bodies(client.consumer(topic))) == 3)
    assert drain_bodies(client.consumer(topic, selector="n <> 2")) == [b"1", b"3"]


def test_no_local_excludes_messages_published_by_the_same_client(jms, name):
    client, other = jms(name), jms()
    subscriber = client.consumer(name, no_local=True)
    close_durable_consumer(client.consumer(name, no_local=True, durable="d"))
    client.publish(name, 1)
    other.publish(name, 2)
    again = jms(name, node=2)
    again.publish(name, 3)
    assert drain_bodies(subscriber) == [b"2", b"3"]
    assert drain_bodies(again.consumer(name, no_local=True, durable="d")) == [b"2"]


def test_a_browser_applies_its_selector(jms, new_queue):
    client, queue = jms(), new_queue()
    client.publish(queue.address, 1, 2, 3)
    assert bodies(client.consumer(queue.address, QUEUE, selector="n <> 2", browse=True).drain()) == [b"1", b"3"]


@pytest.mark.parametrize("queue_type", ["quorum", "stream"])
def test_a_filter_that_cannot_be_applied_is_refused(jms, new_queue, name, queue_type):
    client, queue = jms(), new_queue(queue_type=queue_type)
    for options in {"selector": "n = 2"}, {"no_local": True}:
        assert refusal_error(client.consumer(queue.address, QUEUE, **options)) == "amqp:not-implemented"
    for selector in "n = ", "JMSRedelivered", 5:
        assert refusal_error(client.consumer(name, selector=selector)) == "amqp:invalid-field"
    for descriptor, value in (symbol("amqp:sql-filter"), "n = 2"), (ulong(0x468C00000001), "a.*"):
        link = client.session.receiver(f"/topic/{name}", filter=with_symbol_keys({"f": Described(descriptor, value)}))
        assert refusal_error(link) == "amqp:not-implemented"


# Durable and shared subscriptions

def test_a_durable_subscription_collects_messages_until_it_is_deleted(jms, management, name):
    client = jms(name)
    subscriber = client.consumer(name, durable="d")
    assert refusal_error(jms(name, node=2).consumer(name, durable="d")) == "amqp:resource-locked"
    assert jms(name).unsubscribe("d") == "amqp:resource-locked"
    close_durable_consumer(subscriber)
    client.publish(name, 1, 2)
    assert drain_bodies(jms(name + "-other").consumer(name, durable="d")) == []
    later = jms(name, node=3)
    subscriber = later.consumer(name, durable="d")
    assert drain_bodies(subscriber) == [b"1", b"2"]
    close_durable_consumer(subscriber)
    assert later.unsubscribe("d") is None
    assert matching_queue_names(management(3), name) == [f"jms-durable:{name}-other:d"]
    assert later.unsubscribe("d") == "amqp:not-found"


@pytest.mark.parametrize("change", [{"selector": "n > 1"}, {"address": "{}.new"}, {"no_local": True}], ids=str)
def test_a_changed_durable_subscription_starts_empty(jms, name, change):
    client, publisher = jms(name), jms()
    close_durable_consumer(client.consumer(name, selector="n > 0", durable="d"))
    publisher.publish(name, 5)
    wanted = {"address": "{}", "selector": "n > 0", **change}
    topic = wanted.pop("address").format(name)
    subscriber = client.consumer(topic, durable="d", **wanted)
    if topic != name:
        publisher.publish(name, 6)
    publisher.publish(topic, 1, 2)
    assert drain_bodies(subscriber) == ([b"2"] if "selector" in change else [b"1", b"2"])


@pytest.mark.parametrize("is_durable", [False, True], ids=["volatile", "durable"])
@pytest.mark.parametrize("is_global", [False, True], ids=["client", "global"])
def test_the_consumers_of_a_shared_subscription_share_its_messages(jms, management, name, is_global, is_durable):
    clients = [jms(None if is_global else "client", node) for node in (1, 2)]
    options = {"shared": name, "durable": name if is_durable else None}
    first, second = (
        client.consumer(name, selector="n > 0", count=count, **options) for count, client in enumerate(clients, 1))
    assert refusal_error(clients[0].consumer(name, selector="n > 1", count=3, **options)) == "amqp:resource-locked"
    clients[0].publish(name, 0, 1, 2, 3)
    first.grant(1)
    clients[0].session.settle((delivery := first.receive()).delivery_id)
    assert (delivery.body, drain_bodies(second)) == (b"1", [b"2", b"3"])
    (close_durable_consumer if is_durable else type(first).detach)(first)
    assert not is_durable or clients[0].unsubscribe(name) == "amqp:resource-locked"
    (close_durable_consumer if is_durable else type(second).detach)(second)
    assert not is_durable or clients[1].unsubscribe(name) is None
    management().wait(lambda: not matching_queue_names(management(), name))


def test_subscription_does_not_replace_another_subscription_type_or_an_ordinary_queue(jms, management, name):
    client = jms(name)
    close_durable_consumer(client.consumer(name, durable="d"))
    assert management().put(f"queues/%2F/jms-durable:{name}:q", {"durable": True}) == 201
    client.publish(name, 1)
    assert refusal_error(client.consumer(name, durable="d", shared="d")) == "amqp:precondition-failed"
    assert refusal_error(client.consumer(name, durable="q")) == client.unsubscribe("q") == "amqp:precondition-failed"
    assert drain_bodies(client.consumer(name, durable="d")) == [b"1"]


def test_subscriptions_and_the_relay_check_permissions(jms, management, name, request):
    api = management()
    api.put(f"users/{name}", {"password": name, "tags": ""})
    request.addfinalizer(lambda: api.delete(f"users/{name}"))
    api.put(f"permissions/%2F/{name}", {"configure": ":mine$", "write": ".*", "read": ".*"})
    api.put(f"topic-permissions/%2F/{name}", {"exchange": "amq.topic", "write": ".*", "read": f"^{name}$"})
    client = jms(name, user=name)
    close_durable_consumer(client.consumer(name, durable="mine"))
    client.publish(name, 1)
    for address, subscription in (name, "other"), ("forbidden", "mine"):
        assert refusal_error(client.consumer(address, durable=subscription)) == "amqp:unauthorized-access"
    assert client.send(name, b"x", QUEUE).error.condition == "amqp:unauthorized-access"
    assert drain_bodies(client.consumer(name, durable="mine")) == [b"1"]
    assert matching_queue_names(api, name) == [f"jms-durable:{name}:mine"]


def test_subscriptions_and_the_relay_respect_the_queue_limit(node, wire_connect):
    server = node()
    server.put("vhost-limits/%2F/max-queues", {"value": 0})
    client = Client(wire_connect(port=server.amqp), "client", "guest")
    for options in {}, {"durable": "d"}, {"shared": "s"}:
        link = client.consumer("topic", **options)
        assert "queue limit" in link.expect("detach").error.description
    assert "queue limit" in client.send("queue", b"x", QUEUE).error.description


# JMSRedelivered, which is true if the delivery count is above 0

ENDINGS = {
    "crash": (lambda link, ids: link.session.wire.stream.close(), 1),
    "failed": (lambda link, ids: link.session.settle(ids[0], ids[-1], DELIVERY_FAILED), 1),
    "released": (lambda link, ids: link.session.settle(ids[0], ids[-1], RELEASED), 0),
    # Qpid JMS leaves the messages that it has only prefetched unsettled when a consumer is closed.
    "closed": (lambda link, ids: link.detach(), 0),
}


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
@pytest.mark.parametrize("ending", ENDINGS)
def test_delivery_count_includes_every_delivery_that_may_have_been_processed(jms, new_queue, queue_type, ending):
    client, queue, (end, count) = jms(), new_queue(queue_type=queue_type), ENDINGS[ending]
    client.publish(queue.address, *range(5))
    consumer = client.consumer(queue.address, QUEUE)
    end(consumer, [delivery.delivery_id for delivery in consumer.drain()])
    successor = jms(node=2).consumer(queue.address, QUEUE)
    successor.grant(5)
    assert [successor.receive().message.delivery_count for _ in range(5)] == [count] * 5


def test_delivery_count_includes_deliveries_before_a_node_failure(node, wire_connect):
    server = node()
    client = Client(wire_connect(port=server.amqp), "client", "guest")
    consumer = client.consumer("topic", durable="d")
    client.publish("topic", *range(5))
    assert len(consumer.drain()) == 5
    server.stop()
    successor = Client(wire_connect(port=node().amqp), "client", "guest").consumer("topic", durable="d")
    successor.grant(5)
    assert [successor.receive().message.delivery_count for _ in range(5)] == [1] * 5
