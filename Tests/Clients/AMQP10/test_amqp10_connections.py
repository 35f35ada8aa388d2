"""AMQP 1.0 connections: logins, transports, idle timeouts, permissions, alarms and protocol errors."""
import struct

import pytest
from amqp10 import data_message, exchange_address, with_symbol_keys
from amqp10_wire import (
    AMQP_HEADER,
    RECEIVER,
    SASL_HEADER,
    SENDER,
    Wire,
    bodies,
    composite,
    encode,
    frame,
)
from authority import Authority
from conftest import Management
from proton import ConnectionException, SSLDomain
from proton.utils import ConnectionClosed, LinkDetached
from single import free_port
from stomp_wire import WebSocketStream
from wire import long, short

pytest_plugins = ["amqp10", "amqp10_wire"]
wait = Management.wait
FULL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture
def user(management, name):
    """Creates a user with the password `secret`, or changes its permissions, and returns the options for a login."""
    api = management()

    def grant(**patterns):
        if api.ask("GET", f"users/{name}")[0] == 404:
            assert api.put(f"users/{name}", {"password": "secret", "tags": ""}) == 201
        assert api.put(f"permissions/%2F/{name}", {**FULL_PERMISSIONS, **patterns}) < 300
        return {"user": name, "password": "secret"}

    yield grant
    api.delete(f"users/{name}")


# Logins

def test_server_announces_its_mechanisms_capabilities_and_limits(wire_connect):
    wire = wire_connect().log_in()
    assert {"PLAIN", "AMQPLAIN", "ANONYMOUS"} == set(wire.mechanisms)
    assert {"ANONYMOUS-RELAY", "LINK_PAIR_V1_0", "DELAYED_DELIVERY"} <= set(wire.opened.offered_capabilities)
    properties = wire.opened.properties
    assert properties["product"] == "RabbitMQ" and int(properties["version"].split(".")[0]) >= 4 and properties["node"]
    assert (wire.opened.max_frame_size, wire.opened.idle_time_out) == (131_072, 30_000)
    wire.send("close")
    assert wire.expect("close").error is None


@pytest.mark.parametrize("options", [
    {}, {"user": None, "allowed_mechs": "ANONYMOUS"}, {"user": None, "sasl_enabled": False}],
    ids=["plain", "anonymous", "without-sasl"])
def test_proton_logs_in(proton_connect, new_queue, options):
    client, queue = proton_connect(**options), new_queue()
    client.publish(queue.address, data_message(b"hello", user_id=b"guest"))
    assert client.take(queue.address)[0].body == b"hello"


def test_amqplain_logs_in(wire_connect):
    wire = wire_connect()
    response = b"".join(short(key) + b"S" + long(b"guest") for key in (b"LOGIN", b"PASSWORD"))
    assert wire.authenticate("AMQPLAIN", response) == 0
    wire.open().begin()


def test_bad_credentials_fail_the_login(wire_connect, proton_connect):
    for mechanism, response in [
        ("PLAIN", b"\0guest\0wrong"), ("PLAIN", b"\0nobody\0guest"), ("PLAIN", b"guest"), ("EXTERNAL", b""),
        ("CRAM-MD5", b"guest"),
    ]:
        wire = wire_connect()
        assert wire.authenticate(mechanism, response) == 1, mechanism
        wire.await_end_of_stream()
    with pytest.raises(ConnectionException, match="unauthorized-access"):
        proton_connect(password="wrong")


@pytest.mark.parametrize("key", ["anonymous_login_user", "amqp1_0.default_user"])
def test_anonymous_logins_can_be_turned_off(node, wire_connect, key):
    server = node(f"{key}=none")
    anonymous, without_sasl = wire_connect(port=server.amqp), wire_connect(port=server.amqp)
    assert anonymous.authenticate("ANONYMOUS", b"") == 1 and "ANONYMOUS" not in anonymous.mechanisms
    without_sasl.stream.sendall(AMQP_HEADER)
    assert without_sasl.read_bytes(8) == SASL_HEADER
    without_sasl.await_end_of_stream()


def test_the_host_name_selects_the_virtual_host(proton_connect, management, name):
    api = management()
    assert api.put(f"vhosts/{name}", {}) == 201
    try:
        assert api.put(f"permissions/{name}/guest", FULL_PERMISSIONS) < 300
        assert api.put(f"queues/{name}/{name}", {"durable": True}) == 201
        client = proton_connect(vhost=name)
        client.publish(f"/queues/{name}", b"inside")
        with pytest.raises(LinkDetached, match="not-found"):
            proton_connect(virtual_host=name).receiver(f"/queues/{name}")
    finally:
        api.delete(f"vhosts/{name}")
    with pytest.raises(ConnectionClosed, match="amqp:connection:forced"):
        client.wait(lambda: False)


def test_refused_virtual_host_closes_the_connection_with_a_reason(wire_connect, user, management):
    login = user()
    assert management().delete(f"permissions/%2F/{login['user']}") == 204
    for fields in {"hostname": "vhost:missing"}, login:
        wire = wire_connect().log_in(properties=with_symbol_keys({"product": "test"}), **fields)
        assert wire.opened.properties["amqp:connection-establishment-failed"] is True
        error = wire.expect("close").error
        assert error.condition in ("amqp:not-found", "amqp:not-allowed", "amqp:unauthorized-access")
        assert "vhost" in error.description or "virtual host" in error.description
    # RabbitMQ's Python client sends no properties, and would reconnect for ever after open and close.
    with pytest.raises(EOFError):
        wire_connect().log_in(hostname="vhost:missing")


# Transports

def test_tls_carries_messages_and_a_client_certificate_identifies_the_user(node, proton_connect, tmp_path):
    authority, port = Authority(tmp_path), free_port()
    certificate, key = authority.sign("server", "/CN=localhost")
    server = node(
        f"listeners.ssl.1=127.0.0.1:{port}", f"ssl_options.cacertfile={tmp_path / 'ca.pem'}",
        f"ssl_options.certfile={certificate}", f"ssl_options.keyfile={key}", "ssl_options.verify=verify_peer",
        "ssl_options.fail_if_no_peer_cert=false", "ssl_cert_login_from=common_name", "auth_mechanisms.1=PLAIN",
        "auth_mechanisms.2=EXTERNAL")
    assert server.put("users/alice", {"password": "secret", "tags": ""})[0] == 201
    assert server.put("permissions/%2F/alice", FULL_PERMISSIONS)[0] < 300

    def connect(subject=None, **options):
        domain = SSLDomain(SSLDomain.MODE_CLIENT)
        domain.set_trusted_ca_db(str(tmp_path / "ca.pem"))
        domain.set_peer_authentication(SSLDomain.VERIFY_PEER)
        if subject:
            domain.set_credentials(*map(str, authority.sign(subject, f"/CN={subject}")), None)
        return proton_connect(port=port, scheme="amqps", ssl_domain=domain, **options)

    connect("alice", user=None, allowed_mechs="EXTERNAL").publish("q", data_message(b"x" * 300_000, user_id=b"alice"))
    assert connect().take("q")[0].body == b"x" * 300_000
    with pytest.raises(ConnectionException, match="unauthorized-access"):
        connect("nobody", user=None, allowed_mechs="EXTERNAL")


def test_a_websocket_carries_messages(node):
    port = free_port()
    node("web_amqp.tcp.ip=127.0.0.1", f"web_amqp.tcp.port={port}")
    stream = WebSocketStream(f"ws://127.0.0.1:{port}/ws", subprotocols=["amqp"])
    try:
        session = Wire(stream).log_in().begin()
        session.sender("q").publish(b"small", b"x" * 100_000)
        assert bodies(session.receiver("q").drain()) == [b"small", b"x" * 100_000]
        assert set(stream.opcodes) == {2}
    finally:
        stream.close()


def test_pipelined_handshake_can_be_sent_byte_by_byte(wire_connect, new_queue):
    wire = wire_connect()
    init = composite("sasl_init", mechanism="PLAIN", initial_response=b"\0guest\0guest")
    performatives = [
        composite("open", container_id="test"),
        composite("begin", next_outgoing_id=0, incoming_window=10, outgoing_window=10),
        composite(
            "attach", name="out", handle=0, role=SENDER, source=composite("source"),
            target=composite("target", address=new_queue().address), initial_delivery_count=0)]
    frames = b"".join(frame(encode(performative)) for performative in performatives)
    for byte in SASL_HEADER + frame(encode(init), kind=1) + AMQP_HEADER + frames:
        wire.stream.sendall(bytes([byte]))
    assert wire.read_bytes(8) == SASL_HEADER and wire.expect("sasl_outcome").code == 0
    assert wire.read_bytes(8) == AMQP_HEADER and wire.expect("flow", handle=0).link_credit > 0


def test_idle_timeouts_apply_in_both_directions(node, wire_connect, proton_connect):
    server = node("heartbeat=3")
    silent = wire_connect(port=server.amqp).log_in(idle_time_out=1000)
    # Proton sends empty frames while it waits, and closes the connection if the server sends none.
    heartbeating = proton_connect(port=server.amqp, heartbeat=3)
    assert heartbeating.receiver("q").is_silent(4)
    assert silent.opened.idle_time_out == 1500
    assert silent.expect("close").error.condition == "amqp:resource-limit-exceeded"
    assert silent.heartbeats > 0
    heartbeating.publish("q", b"alive")


# Permissions

def test_a_missing_permission_refuses_only_the_link(proton_connect, new_queue, user, name, management):
    forbidden, allowed_queue = new_queue(), new_queue()
    allowed_queue.bind("amq.direct", allowed_queue.name)
    client = proton_connect(**user(configure="^$", write=r"^amq\.direct$", read=f"^{allowed_queue.name}$"))
    for attach, address in [
        (client.receiver, forbidden.address), (client.sender, forbidden.address),
        (client.sender, exchange_address("amq.fanout")), (client.receiver, name),
    ]:
        with pytest.raises(LinkDetached, match="unauthorized-access"):
            attach(address)
    with pytest.raises(LinkDetached, match="unauthorized-access"):
        client.receiver(None, dynamic=True).receive()
    assert management().ask("GET", f"queues/%2F/{name}")[0] == 404
    client.publish(exchange_address("amq.direct", allowed_queue.name), b"allowed")
    assert client.take(allowed_queue.address)[0].body == b"allowed"


def refusal_error(link, message):
    """Returns the condition with which the server rejects the message or detaches its link."""
    delivery_id, wire = link.send(message), link.session.wire
    while (answer := wire.read()).kind not in ("disposition", "detach"):
        pass
    assert answer.kind == "detach" or answer.first == delivery_id
    return (answer if answer.kind == "detach" else answer.state).error.condition


def test_permissions_are_checked_for_each_relayed_message(wire_connect, new_queue, user, management):
    queue, login = new_queue(), user(write=r"^amq\.topic$")
    queue.bind("amq.topic", f"{queue.name}.*")
    topics = {"exchange": "amq.topic", "write": "public$", "read": ".*"}
    assert management().put(f"topic-permissions/%2F/{login['user']}", topics) < 300
    public, secret = (exchange_address("amq.topic", f"{queue.name}.{key}") for key in ("public", "secret"))
    session = wire_connect().log_in(**login).begin()
    for address in queue.address, secret:
        assert refusal_error(
            session.sender(None), data_message(b"forbidden", address=address)) == "amqp:unauthorized-access"
    forged = data_message(b"forged", address=public, user_id=b"guest")
    assert refusal_error(session.sender(None), forged) in ("amqp:unauthorized-access", "amqp:precondition-failed")
    session.sender(None).publish(data_message(b"allowed", address=public))
    assert bodies(session.receiver(queue.address).drain()) == [b"allowed"]


def test_revoked_permissions_stop_attached_links(wire_connect, new_queue, user):
    queue, login = new_queue(), user()
    sender = wire_connect().log_in(**login).begin().sender(queue.address)
    receiver = wire_connect().log_in(**login).begin().receiver(queue.address, credit=1)
    sender.publish(b"allowed")
    assert receiver.receive().body == b"allowed"
    user(write="^$", read="^$")
    assert receiver.failure() == "amqp:unauthorized-access"
    assert refusal_error(sender, b"refused") == "amqp:unauthorized-access"
    queue.await_counts(ready=1)


# Alarms

def test_alarm_withholds_publisher_credit_but_does_not_stop_consumers(warren_cluster, wire_connect):
    cluster = warren_cluster(3)
    cluster[0].declare("q")
    session = wire_connect(port=cluster[0].amqp).log_in().begin()
    early_link = session.sender("/queues/q")
    early_link.publish(b"before")
    cluster[2].kill()
    cluster[2].command += ["--set", "disk_free_limit.absolute=1PB"]
    cluster[2].start()
    early_link.expect("flow", link_credit=0)
    late_link = session.attach(SENDER, target=composite("target", address="/queues/q"))
    receiver = session.receiver("/queues/q", credit=10)
    delivery = receiver.receive()
    session.settle(delivery.delivery_id)
    assert delivery.body == b"before"
    wait(lambda: cluster[0].get("queues/%2F/q").get("messages") == 0)
    assert session.wire.is_silent("flow", handle=late_link.attached.handle, where=lambda flow: flow.link_credit)

    cluster[2].kill()
    for sender in early_link, late_link:
        sender.expect("flow", where=lambda flow: flow.link_credit)
        sender.publish(b"after")
        assert receiver.receive().body == b"after"


# Protocol errors

BEGIN = encode(composite("begin", next_outgoing_id=0, incoming_window=10, outgoing_window=10))
NULL_BODY = b"\0\x53\x77\x40"
BAD_FRAMES = {
    "size-below-the-header": struct.pack(">IBBH", 4, 2, 0, 0),
    "size-above-the-limit": struct.pack(">IBBH", 1 << 30, 2, 0, 0),
    "data-offset-in-the-header": struct.pack(">IBBH", 8, 1, 0, 0),
    "data-offset-beyond-the-end": struct.pack(">IBBH", 8, 9, 0, 0),
    "sasl-frame": frame(BEGIN, 1, kind=1),
    "no-performative": frame(b"\xa1\3abc"),
    "truncated-performative": frame(BEGIN[:-3], 1),
    "missing-field": frame(encode(composite("begin")), 1),
    "channel-above-the-limit": frame(BEGIN, 60_000),
    "channel-in-use": frame(BEGIN, 0),
    "channel-without-a-session": frame(encode(composite("detach", handle=0)), 5),
    "second-open": frame(encode(composite("open", container_id="again"))),
}


@pytest.mark.parametrize("octets", BAD_FRAMES.values(), ids=BAD_FRAMES)
def test_a_bad_frame_closes_only_its_connection(wire_connect, wire_session, octets):
    other = wire_connect().log_in()
    wire_session.wire.stream.sendall(octets)
    error = wire_session.wire.expect("close").error
    assert error.condition.startswith("amqp:") and error.condition != "amqp:internal-error" and error.description
    other.begin()


def test_an_unknown_protocol_version_is_answered_with_a_supported_header(wire_connect):
    wire = wire_connect()
    wire.stream.sendall(b"AMQP\3\1\1\0")
    assert wire.read_bytes(8) in (SASL_HEADER, b"AMQP\0\0\x09\x01")
    wire.await_end_of_stream()


@pytest.mark.parametrize("condition, offend", [
    ("unattached-handle", lambda session: session.flow(handle=9, delivery_count=0, link_credit=1)),
    ("unattached-handle", lambda session: session.send("transfer", handle=9, delivery_id=0, delivery_tag=b"0")),
    ("handle-in-use", lambda session: session.send(
        "attach", name="twice", handle=0, role=RECEIVER, source=composite("source", address="/queues/any"))),
], ids=["flow", "transfer", "attach"])
def test_a_bad_handle_ends_only_its_session(wire_session, new_queue, condition, offend):
    queue, other = new_queue(), wire_session.wire.begin()
    other.sender(queue.address).publish(b"held")
    wire_session.receiver(queue.address, credit=1).receive()
    offend(wire_session)
    assert wire_session.expect("end").error.condition == f"amqp:session:{condition}"
    # A disposition that the client sent before it received the `end` must be ignored.
    wire_session.settle(0)
    wire_session.send("end")
    assert other.receiver(queue.address, credit=1).receive().body == b"held"


def test_session_and_link_limits_are_enforced(node, wire_connect):
    wire = wire_connect(port=node("session_max_per_connection=2", "link_max_per_session=2").amqp).log_in()
    full, other = wire.begin(), wire.begin()
    assert (wire.opened.channel_max, full.begun.handle_max) == (1, 1)
    full.receiver("q")
    full.receiver("q")
    full.send("attach", name="third", handle=2, role=RECEIVER, source=composite("source", address="q"))
    assert full.expect("end").error
    full.send("end")
    other.sender("q").publish(b"other sessions go on")
    wire.stream.sendall(frame(BEGIN, 2))
    assert wire.expect("close").error


def test_late_frames_of_a_failed_link_are_ignored(wire_session, new_queue):
    queue = new_queue()
    receiver = wire_session.receiver("/queues/missing")
    assert receiver.attached.source is None and receiver.failure(answers=False) == "amqp:not-found"
    sender = wire_session.attach(SENDER, target=composite("target", address="/queues/missing"))
    assert sender.attached.target is None and sender.failure(answers=False) == "amqp:not-found"
    receiver.grant(5, echo=True)
    sender.send(b"late")
    for link in receiver, sender:
        wire_session.send("detach", handle=link.handle, closed=True)
    # The handles are free again.
    wire_session.next_handle = 0
    wire_session.sender(queue.address).publish(b"next")
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"next"]
    assert "detach" not in [kept.kind for kept in wire_session.wire.kept]


def compound(constructor, count, content):
    return constructor + struct.pack(">II", len(content) + 4, count) + content


def test_described_user_id_cannot_impersonate_another_user(wire_session, new_queue):
    queue = new_queue()
    sender = wire_session.sender(queue.address)
    for user_id in b"\xa0\5admin", b"\0\x53\1\xa0\5admin":
        payload = b"\0\x53\x73" + compound(b"\xd0", 2, b"\x40" + user_id) + NULL_BODY
        assert wire_session.disposition(sender.start(payload)).state.kind == "rejected"
    assert wire_session.receiver(queue.address).drain() == []


def test_nested_array_descriptors_are_rejected_with_a_decode_error(wire_session):
    # Each level would double the message ID if every element of an array had its own copy of the descriptor.
    value = b"\xb0" + long(b"x" * 100_000)
    for _ in range(14):
        value = compound(b"\xf0", 2, b"\0" + value + b"\x40")
    wire_session.receiver("/management", credit=1, name="pair")
    requests = wire_session.sender("/management", name="pair")
    request = requests.start(b"\0\x53\x73" + compound(b"\xd0", 1, value) + NULL_BODY)
    assert wire_session.disposition(request).state.error.condition == "amqp:decode-error"


def test_message_with_a_repeated_annotation_does_not_stall_its_link(wire_session, new_queue):
    pair = b"\xa3\7x-trace" + compound(b"\xf0", 256, b"\0\x40" * 30 + b"\x40")
    sender = wire_session.sender(new_queue().address)
    payload = b"\0\x53\x72" + compound(b"\xd1", 2000, pair * 1000) + NULL_BODY
    assert wire_session.disposition(sender.start(payload)).settled
    sender.publish(b"next")


@pytest.mark.parametrize("payload", [b"\xff\xff", b"\0\x53\x75\xa0\x09short", b"\0\x53\x75\xa0\0\0\x53\x70\x45"],
                         ids=["no-section", "truncated", "header-after-body"])
def test_a_malformed_message_is_rejected(wire_session, new_queue, payload):
    queue = new_queue()
    sender = wire_session.sender(queue.address)
    assert wire_session.disposition(sender.start(payload)).state.error.condition == "amqp:decode-error"
    sender.publish(b"next")
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"next"]
