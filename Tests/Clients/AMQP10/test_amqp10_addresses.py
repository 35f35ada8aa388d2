"""AMQP 1.0 addresses: queues and exchanges, the anonymous relay, dynamic nodes, direct replies and management."""
import itertools

import pika
import pytest
import rabbitmq_amqp_python_client as rabbitmq
from amqp10 import data_message, exchange_address, queue_address, with_symbol_keys
from amqp10_wire import RECEIVER, SENDER, SETTLED, bodies, composite, encode, frame
from conftest import Management, process_until, take
from local_cluster import amqp_port
from proton import Delivery, Message
from proton.utils import LinkDetached, SyncRequestResponse
from rabbitmq_amqp_python_client.qpid.proton.utils import SendException

pytest_plugins = ["amqp10", "amqp10_wire"]


@pytest.fixture
def new_name(management, name):
    """A name whose queue and exchange are deleted after the test."""
    yield name
    management().delete(f"queues/%2F/{name}")
    management().delete(f"exchanges/%2F/{name}")


def queue_exists(api, queue):
    return api.ask("GET", f"queues/%2F/{queue}")[0] == 200


# Targets and sources

@pytest.mark.parametrize("target, subject, exchange, key", [
    ("/queues/{q}", "ignored", "", "{q}"),
    ("/exchanges/amq.direct/{q}", "ignored", "amq.direct", "{q}"),
    ("/exchanges/amq%2Edirect/a%2Fb%20%C3%A9", None, "amq.direct", "a/b é"),
    ("/exchanges/amq.direct", "ignored", "amq.direct", ""),
    ("/exchange/amq.direct/{q}", None, "amq.direct", "{q}"),
    ("/exchange/amq.direct", "{q}", "amq.direct", "{q}"),
    ("/topic/{q}", None, "amq.topic", "{q}"),
    ("/amq/queue/{q}", None, "", "{q}"),
    ("/queue/{q}", None, "", "{q}"),
    ("/queue", "{q}", "", "{q}"),
    ("{q}", None, "", "{q}"),
    ("queue://{q}", None, "", "{q}"),
    ("topic://{q}", None, "amq.topic", "{q}"),
    ("amqp://broker.example/queues/{q}", None, "", "{q}"),
])
def test_a_target_address_selects_the_exchange_and_the_key(proton_connect, new_queue, target, subject, exchange, key):
    client, queue = proton_connect(), new_queue()
    target, subject, key = (text and text.format(q=queue.name) for text in (target, subject, key))
    if exchange:
        queue.bind(exchange, key)
    client.publish(target, data_message(b"routed", subject=subject))
    assert client.take(queue.address)[0].annotations == {"x-exchange": exchange, "x-routing-key": key}


@pytest.mark.parametrize(
    "source", ["/queues/{}", "/amq/queue/{}", "/queue/{}", "{}", "queue://{}", "amqp://broker.example/queues/{}"])
def test_source_address_selects_an_existing_queue_regardless_of_its_arguments(proton_connect, new_queue, source):
    client, queue = proton_connect(), new_queue(max_length=5)
    client.publish(queue.address, b"found")
    assert client.take(source.format(queue.name))[0].body == b"found"


@pytest.mark.parametrize("source", ["/topic/{}.*", "topic://{}.*", "/exchange/amq.topic/{}.*"])
def test_a_version_1_exchange_source_subscribes_to_a_pattern(proton_connect, name, source):
    client = proton_connect()
    receiver = client.receiver(source.format(name))
    client.publish(exchange_address("amq.topic", f"{name}.news"), b"news")
    assert receiver.take()[0].body == b"news"


@pytest.mark.parametrize("address", ["/queue/{}", "{}"])
@pytest.mark.parametrize("role", ["sender", "receiver"])
def test_a_plain_name_declares_a_missing_durable_queue(proton_connect, management, new_name, role, address):
    getattr(proton_connect(), role)(address.format(new_name)).close()
    queue = management().get(f"queues/%2F/{new_name}")
    assert queue["durable"] and not queue["auto_delete"] and not queue["exclusive"]


def test_topic_capability_makes_a_plain_name_a_routing_key(wire_session, management, name):
    receivers = [
        wire_session.receiver(None, source=composite("source", address=name, capabilities="topic")) for _ in range(2)]
    wire_session.sender(None, target=composite("target", address=name, capabilities="topic")).publish(b"news")
    assert [bodies(receiver.drain()) for receiver in receivers] == [[b"news"]] * 2
    assert not queue_exists(management(), name)


def test_version_1_addresses_can_be_turned_off(node, proton_connect):
    server = node("deprecated_features.permit.amqp_address_v1=false")
    client = proton_connect(port=server.amqp)
    for attach, address in itertools.product((client.sender, client.receiver), ("q", "/queue/q", "/topic/key")):
        with pytest.raises(LinkDetached, match="invalid-field"):
            attach(address)
    assert server.get("queues")[1] == []


def test_invalid_address_detaches_only_its_own_link(proton_connect, connect, management, new_name):
    client = proton_connect()
    other = connect().channel()
    other.exchange_declare(new_name, internal=True)
    exclusive = other.queue_declare("", exclusive=True).method.queue
    for attach, address, condition in [
        (client.sender, f"/queues/{new_name}", "not-found"), (client.receiver, f"/queues/{new_name}", "not-found"),
        (client.receiver, f"/amq/queue/{new_name}", "not-found"), (client.sender, "/exchanges/missing/k", "not-found"),
        (client.sender, f"/exchanges/{new_name}", "unauthorized-access"),
        (client.receiver, queue_address(exclusive), "resource-locked"),
        (client.sender, "/exchanges/amq.default/q", "invalid-field"), (client.sender, "/queues/", "invalid-field"),
        (client.sender, "/queues/%zz", "invalid-field"), (client.receiver, "/exchanges/amq.direct/k", "invalid-field"),
        (client.sender, "q" * 300, "invalid-field"), (client.sender, "queues/x", "invalid-field"),
    ]:
        with pytest.raises(LinkDetached, match=condition):
            attach(address)
    assert not queue_exists(management(), new_name)
    client.sender("/exchanges/amq.direct")


def test_the_anonymous_relay_routes_each_message_by_its_address(wire_session, new_queue):
    one, two = new_queue(), new_queue()
    two.bind("amq.direct", two.name)
    one.bind("amq.direct", one.name)
    relay = wire_session.sender(None)
    for address, condition in [
        (None, "amqp:precondition-failed"), ("/exchanges/a/b/c", "amqp:precondition-failed"),
        ("/exchanges/missing", "amqp:not-found"),
    ]:
        assert relay.outcome(data_message(b"bad", address=address)).error.condition == condition
    assert relay.outcome(data_message(b"bad", address="/queues/missing")).kind == "released"
    routed_address = exchange_address("amq.direct", two.name)
    relay.publish(
        data_message(b"1", address=one.address), data_message(b"2", address=routed_address),
        data_message(b"cc", {"x-cc": [one.name]}, address=routed_address))
    assert bodies(wire_session.receiver(one.address).drain()) == [b"1", b"cc"]
    assert bodies(wire_session.receiver(two.address).drain()) == [b"2", b"cc"]
    # A presettled message has no outcome, so only a detach can report its error.
    relay.send(data_message(b"bad", address="/exchanges/missing"), settled=True)
    assert relay.failure() == "amqp:not-found"


def test_a_headers_exchange_routes_by_application_properties(wire_session, new_queue):
    queue = new_queue()
    queue.bind("amq.headers", "", {"x-match": "all", "queue": queue.name, "size": 3})
    sender = wire_session.sender("/exchanges/amq.headers")
    outcomes = [
        sender.outcome(data_message(b"x", properties={"queue": queue.name, "size": size})).kind for size in (3, 4)]
    assert outcomes == ["accepted", "released"]


# Dynamic nodes and direct replies

@pytest.mark.parametrize("capabilities", [None, "temporary-queue"])
@pytest.mark.parametrize("terminus", ["source", "target"])
def test_a_dynamic_queue_is_deleted_with_its_link(wire_session, management, terminus, capabilities):
    fields = {terminus: composite(terminus, dynamic=True, capabilities=capabilities, expiry_policy="link-detach")}
    owner = wire_session.attach(RECEIVER if terminus == "source" else SENDER, **fields)
    address = getattr(owner.attached, terminus).address
    if terminus == "source":
        sender, receiver = wire_session.sender(address), owner
    else:
        owner.expect("flow")
        sender, receiver = owner, wire_session.receiver(address)
    sender.publish(b"temporary")
    assert bodies(receiver.drain()) == [b"temporary"]
    api, queue = management(), address.removeprefix("/queues/")
    assert api.get(f"queues/%2F/{queue}")["exclusive"]
    owner.detach()
    api.wait(lambda: not queue_exists(api, queue))


@pytest.mark.parametrize("ending", ["detach", "end"])
def test_dynamic_queue_is_deleted_if_its_link_ends_before_the_attach_completes(wire_connect, node, ending):
    server = node()
    session = wire_connect(port=server.amqp).log_in().begin()
    attach = composite("attach", name="brief", handle=0, role=RECEIVER, source=composite("source", dynamic=True))
    end = composite("detach", handle=0, closed=True) if ending == "detach" else composite("end")
    session.wire.stream.sendall(frame(encode(attach)) + frame(encode(end)))
    session.expect(ending)
    # This queue is declared after the dynamic one.
    session.wire.begin().sender("later")
    Management.wait(lambda: [queue["name"] for queue in server.get("queues")[1]] == ["later"])


def test_proton_request_client_gets_a_reply_from_another_node(proton_connect, new_queue):
    queue, server = new_queue(), proton_connect(2)
    client = SyncRequestResponse(proton_connect(1), queue.address)
    client.sender.send(Message("ping", reply_to=client.reply_to, correlation_id="1"))
    [request] = server.take(queue.address)
    server.publish(None, Message("pong", address=request.reply_to, correlation_id=request.correlation_id))
    client.connection.wait(lambda: client.response)
    assert (client.response.body, client.response.correlation_id) == ("pong", "1")


def direct_reply_receiver(session):
    source = composite(
        "source", dynamic=True, expiry_policy="link-detach", timeout=0, capabilities="rabbitmq:volatile-queue")
    receiver = session.attach(RECEIVER, source=source, snd_settle_mode=SETTLED)
    receiver.grant(10, echo=True)
    receiver.expect("flow")
    assert receiver.attached.source.address.startswith("/queues/amq.rabbitmq.reply-to.")
    return receiver, receiver.attached.source.address


@pytest.mark.parametrize("responder_node", [1, 2])
def test_direct_replies_reach_the_requester(wire_session, proton_connect, connect, new_queue, responder_node):
    queue, (replies, address) = new_queue(), direct_reply_receiver(wire_session)
    wire_session.sender(queue.address).publish(*[data_message(b"request", reply_to=address, correlation_id="7")] * 2)
    responder = proton_connect(responder_node)
    [request] = responder.take(queue.address)
    responder.publish(request.reply_to, b"by a link")
    responder.publish(None, data_message(b"by the relay", address=request.reply_to))
    channel = connect(responder_node).channel()
    [(_, properties, _)] = take(channel, queue.name, 1)
    channel.basic_publish("", properties.reply_to, b"by 0-9-1", pika.BasicProperties(correlation_id="7"))
    received = [replies.receive() for _ in range(3)]
    assert bodies(received) == [b"by a link", b"by the relay", b"by 0-9-1"]
    assert all(reply.settled for reply in received) and received[2].message.correlation_id == "7"


def test_a_direct_reply_reaches_an_amqp_091_requester(proton_connect, connect, new_queue):
    queue, connection, replies = new_queue(), connect(1), []
    channel = connection.channel()
    channel.basic_consume("amq.rabbitmq.reply-to", lambda *reply: replies.append(reply[3]), auto_ack=True)
    channel.basic_publish("", queue.name, b"request", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
    responder = proton_connect(2)
    responder.publish(responder.take(queue.address)[0].reply_to, b"reply")
    process_until(connection, lambda: replies)
    assert replies == [b"reply"]


# The management link

@pytest.fixture
def environment():
    """RabbitMQ's own client, connected to node 1."""
    environment = rabbitmq.Environment(uri=f"amqp://guest:guest@127.0.0.1:{amqp_port(1)}/")
    connection = environment.connection()
    connection.dial()
    yield connection
    environment.close()


def test_rabbitmq_client_manages_queues_exchanges_and_bindings(environment, management, new_name):
    manager, api = environment.management(), management()
    manager.declare_exchange(rabbitmq.ExchangeSpecification(new_name, exchange_type=rabbitmq.ExchangeType.topic))
    manager.declare_queue(rabbitmq.QuorumQueueSpecification(new_name, max_len=7))
    binding = manager.bind(rabbitmq.ExchangeToQueueBindingSpecification(new_name, new_name, "a/b;c=*.#"))
    assert api.get(f"exchanges/%2F/{new_name}")["type"] == "topic"
    assert api.get(f"queues/%2F/{new_name}")["arguments"] == {"x-queue-type": "quorum", "x-max-length": 7}

    publisher = environment.publisher(exchange_address(new_name, "a/b;c=*.d"))
    for _ in range(3):
        assert publisher.publish(rabbitmq.Message(body=b"x")).remote_state == rabbitmq.OutcomeState.ACCEPTED
    info = manager.queue_info(new_name)
    assert (info.name, info.message_count, info.consumer_count) == (new_name, 3, 0) and info.leader in info.members
    assert manager.purge_queue(new_name) == 3
    manager.unbind(binding)
    with pytest.raises(SendException, match=str(int(Delivery.RELEASED))):
        publisher.publish(rabbitmq.Message(body=b"x"))

    with pytest.raises(rabbitmq.ValidationCodeException):
        manager.declare_queue(rabbitmq.QuorumQueueSpecification(new_name, max_len=8))
    manager.delete_queue(new_name)
    manager.delete_exchange(new_name)
    assert not queue_exists(api, new_name) and api.ask("GET", f"exchanges/%2F/{new_name}")[0] == 404


def management_link(session):
    """Attaches the pair of links, and returns a function that sends a request and returns its status and body."""
    fields = {
        "name": "management", "snd_settle_mode": SETTLED, "properties": with_symbol_keys({"paired": True}),
        "source": composite("source", address="/management"), "target": composite("target", address="/management")}
    sender, receiver, ids = session.attach(SENDER, **fields), session.attach(RECEIVER, **fields), itertools.count()
    sender.expect("flow")

    def request(method, path, body=None):
        message = Message(body, id=f"request-{next(ids)}", address=path, subject=method, reply_to="$me")
        receiver.grant(1)
        sender.start(message.encode() + (b"\0\x53\x77\x40" if body is None else b""), settled=True)
        response = receiver.receive()
        assert response.message.correlation_id == message.id
        return int(response.message.subject), response.body

    return request


def test_management_responses_carry_http_status_codes(wire_session, new_name):
    request, queue, exchange = management_link(wire_session), f"/queues/{new_name}", f"/exchanges/{new_name}"
    quorum = {"arguments": {"x-queue-type": "quorum"}}
    for method, path, body, status in [
        ("GET", queue, None, 404), ("DELETE", f"{queue}/messages", None, 404),
        ("PUT", queue, {"arguments": {"x-max-length": "many"}}, 400), ("PUT", "/queues/amq.reserved", quorum, 403),
        ("PUT", queue, quorum, 201), ("PUT", queue, quorum, 200), ("GET", queue, None, 200),
        ("PUT", queue, {"arguments": {"x-queue-type": "stream"}}, 409),
        ("PUT", exchange, {"type": "unknown"}, 400), ("PUT", "/exchanges/amq.reserved", {}, 403),
        ("PUT", exchange, {}, 204), ("PUT", exchange, {}, 204), ("PUT", exchange, {"type": "fanout"}, 409),
        ("POST", "/bindings", {"source": "missing", "destination_queue": new_name, "binding_key": "", "arguments": {}},
         404),
        ("DELETE", "/exchanges/amq.direct", None, 403), ("DELETE", exchange, None, 204),
        ("DELETE", exchange, None, 204), ("DELETE", queue, None, 200), ("DELETE", queue, None, 200),
        ("PUT", queue, "not a map", 400), ("POST", "/bindings", {}, 400),
    ]:
        assert request(method, path, body)[0] == status, (method, path, body)
    assert request("GET", "/unknown")[0] in (400, 404)


def test_a_binding_with_arguments_is_deleted_by_its_location(wire_session, new_queue):
    request, queue = management_link(wire_session), new_queue()
    binding = {"source": "amq.headers", "destination_queue": queue.name, "binding_key": "a b"}
    for arguments in {"n": 1}, {"n": 2}:
        assert request("POST", "/bindings", {**binding, "arguments": arguments})[0] == 204

    def listed():
        status, bindings = request("GET", f"/bindings?src=amq.headers&dstq={queue.name}&key=a%20b")
        assert status == 200
        return {each["arguments"]["n"]: each["location"] for each in bindings}

    assert request("DELETE", listed()[1])[0] == 204
    assert list(listed()) == [2]


def test_exclusive_queue_declared_over_the_management_link_belongs_to_its_connection(
        wire_connect, management, new_name):
    owner, other = (wire_connect().log_in().begin() for _ in range(2))
    status, queue = management_link(owner)("PUT", f"/queues/{new_name}", {"exclusive": True, "durable": False})
    assert (status, queue["name"], queue["vhost"], queue["exclusive"]) == (201, new_name, "/", True)
    assert management_link(other)("DELETE", f"/queues/{new_name}")[0] == 400
    owner.wire.stream.close()
    management().wait(lambda: not queue_exists(management(), new_name))


def test_management_requests_need_permissions(wire_connect, management, new_queue, new_name):
    api, queue = management(), new_queue()
    assert api.put(f"users/{new_name}", {"password": "secret", "tags": ""}) == 201
    try:
        assert api.put(f"permissions/%2F/{new_name}", {"configure": "^$", "write": "^$", "read": "^$"}) < 300
        request = management_link(wire_connect().log_in(new_name, "secret").begin())
        for method, path, body in [
            ("PUT", f"/queues/{new_name}", {}), ("PUT", f"/exchanges/{new_name}", {}), ("DELETE", queue.address, None),
            ("DELETE", f"{queue.address}/messages", None),
            ("POST", "/bindings", {"source": "amq.direct", "destination_queue": queue.name, "binding_key": ""}),
        ]:
            assert request(method, path, body)[0] == 403, (method, path)
    finally:
        api.delete(f"users/{new_name}")
    assert queue_exists(api, queue.name) and not queue_exists(api, new_name)
