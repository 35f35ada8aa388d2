"""Single-node behaviour that all protocols share. Tests/Chaos/Protocols covers clusters."""
import contextlib
import socket
import ssl
import struct
import time

import pika
import pytest
from authority import Authority
from conftest import Management
from protocols import PROTOCOLS, WEB_AMQP10, EndedByServer, is_silent, publish
from single import free_port
from websocket import WebSocketBadStatusException, WebSocketException

pytest_plugins = ["protocols"]
wait = Management.wait
for_websocket_protocols = pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if each.subprotocol], ids=lambda each: each.name)
for_acknowledging_protocols = pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if not each.is_stream] + [WEB_AMQP10], ids=lambda each: each.name)
for_declaring_protocols = pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if not each.is_mqtt], ids=lambda each: each.name)
# For checks that an adapter makes in the same way over TCP and over a WebSocket.
for_each_adapter = pytest.mark.parametrize("protocol", [
    pytest.param(each, id=each.name, marks=[pytest.mark.long] if each.subprotocol else []) for each in PROTOCOLS])
# For checks of the transport. All protocols share the code for WebSockets.
for_each_transport = pytest.mark.parametrize("protocol", [
    pytest.param(each, id=each.name, marks=[pytest.mark.long] if each.name in ("web-amqp", "web-stomp") else [])
    for each in PROTOCOLS])
ALICE = {"user": "alice", "password": "secret"}


@pytest.fixture
def start_node(node, protocol, open_client):
    """Starts a node with the queue `q`, which serves the test's protocol at `port`.

    MQTT clients publish to `q` through `amq.topic`, but cannot consume from it. With `backlog`, their shared
    subscription keeps its own copy of the messages that are published before they subscribe.
    """
    def start(*settings, tls=False, backlog=False):
        port = free_port()
        server = node(*protocol.listener(port, tls), *settings)
        server.port = port
        assert server.put("queues/%2F/q", protocol.queue)[0] == 201
        assert server.ask("POST", "bindings/%2F/e/amq.topic/q/q", {"routing_key": "q"})[0] == 201
        if backlog and protocol.is_mqtt:
            with contextlib.closing((client := open_client(port).log_in()).stream):
                client.declare("q")
        return server

    return start


def create_alice(server, **patterns):
    """Creates the user alice, who may do everything that `patterns` does not restrict."""
    if server.get("users/alice")[0] == 404:
        assert server.put("users/alice", {"password": "secret", "tags": ""})[0] == 201
    assert server.put("permissions/%2F/alice", {"configure": ".*", "write": ".*", "read": ".*", **patterns})[0] < 300


def ready_count(server):
    return server.get("queues/%2F/q")[1].get("messages_ready")


def connections(server):
    return server.get("connections")[1]


@for_acknowledging_protocols
def test_messages_arrive_in_order_within_the_prefetch_limit(start_node, open_client, protocol):
    server = start_node(backlog=True)
    client = open_client(server.port).log_in()
    publish(client, "q", b"", bytes(range(256)), b"x" * 300_000)
    client.subscribe("q", prefetch=2)
    first, second = client.receive(), client.receive()
    assert is_silent(client, client.receive, 0.2)
    client.acknowledge(first)
    assert [first.body, second.body, client.receive().body] == [b"", bytes(range(256)), b"x" * 300_000]
    wait(lambda: [each["protocol"] for each in connections(server)] == [protocol.listed_as])
    client.stream.close()
    successor = open_client(server.port).log_in()
    successor.subscribe("q")
    assert successor.receive()[:2] == (second.body, protocol.marks_redeliveries)


@for_each_adapter
@pytest.mark.parametrize("missing, operation", [
    ("configure", lambda client: client.declare("new")), ("write", lambda client: publish(client, "q", b"x")),
    ("read", lambda client: client.subscribe("q"))], ids=["configure", "write", "read"])
def test_an_operation_needs_its_permission(start_node, open_client, protocol, missing, operation):
    server = start_node()
    create_alice(server, **{missing: "^$"})
    client = open_client(server.port).log_in(**ALICE)
    with pytest.raises(
            EndedByServer, match=protocol.reason(f"ACCESS_REFUSED - {missing} access", "code 16", "code 0x87")):
        operation(client)
    assert server.get("queues/%2F/new")[0] == 404 and not ready_count(server)


@for_each_adapter
def test_revoked_permissions_stop_a_publisher_and_a_consumer(start_node, open_client, protocol):
    server = start_node(backlog=True)
    create_alice(server)
    publisher, consumer = open_client(server.port).log_in(**ALICE), open_client(server.port).log_in(**ALICE)
    consumer.subscribe("q", acknowledges=False)
    publish(publisher, "q", b"allowed")
    assert consumer.receive().body == b"allowed"
    create_alice(server, write="^$", read="^$")
    with pytest.raises(EndedByServer, match="cancelled|ACCESS_REFUSED|code 0x87"):
        consumer.receive()
    with pytest.raises(EndedByServer, match=protocol.reason("ACCESS_REFUSED", "cancelled", "code 0x87")):
        publish(publisher, "q", b"refused")
    owner = open_client(server.port).log_in()
    publish(owner, "q", b"secret")
    owner.subscribe("q")
    if protocol.is_stream:
        assert owner.receive().body == b"allowed"
    assert owner.receive()[:2] == (b"secret", False)


@for_each_transport
def test_a_deleted_user_is_disconnected(start_node, open_client, protocol):
    server = start_node()
    create_alice(server)
    client = open_client(server.port).log_in(**ALICE)
    assert server.ask("DELETE", "users/alice")[0] == 204
    with pytest.raises(EndedByServer, match=protocol.reason("CONNECTION_FORCED", "closed", "code 0x98")):
        client.receive()


@pytest.mark.parametrize("limit", ["vhost-limits/%2F", "user-limits/alice"], ids=["vhost", "user"])
@for_each_transport
def test_a_connection_limit_counts_open_connections(start_node, open_client, protocol, limit):
    server = start_node()
    create_alice(server)
    wait(lambda: not connections(server))
    assert server.put(f"{limit}/max-connections", {"value": 1})[0] < 300
    first = open_client(server.port).log_in(**ALICE)
    with pytest.raises(EndedByServer, match=protocol.reason("limit", "code 12", "code 0x97")):
        open_client(server.port).log_in(**ALICE)
    first.stream.close()
    wait(lambda: all(each["state"] != "running" for each in connections(server)))
    publish(open_client(server.port).log_in(**ALICE), "q", b"x")


@for_declaring_protocols
def test_the_queue_limit_applies(start_node, open_client, protocol):
    server = start_node()
    assert server.put("vhost-limits/%2F/max-queues", {"value": 2})[0] < 300
    client = open_client(server.port).log_in()
    client.declare("second")
    with pytest.raises(EndedByServer, match=protocol.reason("limit", "code 17", None)):
        client.declare("third")
    assert sorted(queue["name"] for queue in server.get("queues")[1]) == ["q", "second"]


@for_each_transport
def test_the_message_size_limit_applies(start_node, open_client, protocol):
    server = start_node("max_message_size=5000")
    client = open_client(server.port).log_in()
    # MQTT announces its limit for the whole packet, and this one has nine bytes before its payload.
    # The limit of AMQP 1.0 covers all sections, which here take 15 bytes besides the body.
    largest = 5000 - 9 * protocol.is_mqtt - 15 * protocol.is_amqp10
    publish(client, "q", b"x" * largest)
    with pytest.raises(EndedByServer, match=protocol.reason("5000", "code 17", "code 0x95")):
        publish(client, "q", b"x" * (largest + 1))
    wait(lambda: ready_count(server) == 1)


@for_each_transport
def test_slow_reader_uses_little_memory_and_does_not_delay_other_clients(start_node, open_client, protocol):
    server, count = start_node(backlog=True), 96
    # A transient message would reach an MQTT client at QoS 0.
    properties = pika.BasicProperties(delivery_mode=2 if protocol.is_mqtt else None)
    with server.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for number in range(count):
            channel.basic_publish("amq.topic", "q", b"%02d" % number + b"x" * (1 << 20), properties)

    def resident_bytes():
        with open(f"/proc/{server.process.pid}/status") as upgrade_status:
            return next(int(line.split()[1]) << 10 for line in upgrade_status if line.startswith("RssAnon"))

    before, slow, other = resident_bytes(), open_client(server.port).log_in(), open_client(server.port).log_in()
    slow.subscribe("q", acknowledges=False)
    other.declare("other")
    other.subscribe("other", acknowledges=False)
    for _ in range(200):
        publish(other, "other", b"x")
        assert other.receive().body == b"x"
    assert server.get("queues/%2F/q")[1]["messages"] >= count // 3
    assert resident_bytes() - before < (count // 2) << 20
    assert [int(slow.receive().body[:2]) for _ in range(count)] == list(range(count))


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if not each.is_amqp10], ids=lambda each: each.name)
def test_only_clients_that_miss_the_login_or_heartbeat_timeout_are_closed(start_node, open_client, protocol):
    server = start_node(protocol.login_timeout)
    without_heartbeats = open_client(server.port).log_in()
    began, anonymous, silent = time.monotonic(), open_client(server.port), open_client(server.port).log_in(heartbeat=1)
    for client in (anonymous, silent):
        with pytest.raises(EndedByServer):
            client.receive()
        assert time.monotonic() - began > 0.9
    wait(lambda: "handshake timeout" in server.text() and "missed heartbeats" in server.text())
    publish(without_heartbeats, "q", b"x")


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.is_amqp10], ids=lambda each: each.name)
def test_amqp10_clients_that_miss_the_login_or_idle_timeout_are_closed(start_node, open_client, protocol):
    """In AMQP 1.0 the server alone decides how long a client may be silent."""
    server = start_node(protocol.login_timeout, "heartbeat=1")
    began, anonymous, silent = time.monotonic(), open_client(server.port), open_client(server.port).log_in()
    for client in (anonymous, silent):
        with pytest.raises(EndedByServer):
            client.receive()
        assert time.monotonic() - began > 0.9
    wait(lambda: "handshake timeout" in server.text() and "missed heartbeats" in server.text())


@for_websocket_protocols
def test_a_client_that_never_opens_its_websocket_is_closed(start_node, protocol):
    server = start_node(protocol.login_timeout)
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as client:
        client.sendall(b"GET /ws HTTP/1.1\r\n")
        while client.recv(1000):
            pass
    wait(lambda: "handshake timeout" in server.text())


@for_each_transport
def test_client_of_the_wrong_protocol_causes_one_log_line(start_node, protocol):
    server = start_node()
    greetings = {"AMQP 0-9-1": b"AMQP\0\0\x09\x01", "STOMP": b"CONNECT\naccept-version:1.2\n\n\0"}
    name = "STOMP" if "amqp" in protocol.name else "AMQP 0-9-1"
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as client:
        client.sendall(greetings[name])
        while client.recv(1000):
            pass
    wait(lambda: not connections(server))
    [line] = wait(lambda: [line for line in server.text().splitlines() if "refused" in line or "unexpectedly" in line])
    assert ("does not speak HTTP" if protocol.subprotocol else f"seems to speak {name}") in line


# TLS

@pytest.fixture
def serve_tls(start_node, tmp_path):
    """Starts a node with a TLS listener. `context(name)` returns a client TLS context with a certificate for `name`."""
    def start(*settings):
        authority = Authority(tmp_path)
        certificate, key = authority.sign("server", "/CN=localhost")
        server = start_node(
            f"ssl_options.cacertfile={tmp_path / 'ca.pem'}", f"ssl_options.certfile={certificate}",
            f"ssl_options.keyfile={key}", *settings, tls=True)

        def context(name=None):
            tls_context = ssl.create_default_context(cafile=tmp_path / "ca.pem")
            if name:
                tls_context.load_cert_chain(*authority.sign(name, f"/CN={name}"))
            return tls_context

        server.context = context
        return server

    return start


def test_tls_carries_messages(serve_tls, open_client):
    server = serve_tls()
    client = open_client(server.port, tls=server.context()).log_in()
    client.subscribe("q")
    publish(client, "q", b"x" * 300_000)
    assert client.receive().body == b"x" * 300_000
    wait(lambda: [each["ssl"] for each in connections(server)] == [True])


def test_client_certificate_identifies_the_user(serve_tls, open_client, protocol):
    server = serve_tls(
        "ssl_options.verify=verify_peer", "ssl_options.fail_if_no_peer_cert=true", "ssl_cert_login_from=common_name",
        "auth_mechanisms.1=PLAIN", protocol.certificate_login)
    create_alice(server)
    open_client(server.port, tls=server.context("alice")).log_in(user=None)
    wait(lambda: [(each["user"], each["auth_mechanism"]) for each in connections(server)] == [("alice", "EXTERNAL")])
    with pytest.raises(EndedByServer, match="(?i)refused"):
        open_client(server.port, tls=server.context("nobody")).log_in(user=None)
    with pytest.raises((EndedByServer, OSError, WebSocketException)) as refusal:
        open_client(server.port, tls=server.context()).log_in()
    assert not isinstance(refusal.value, TimeoutError)


# The PROXY protocol. The addresses are reserved for documentation, and nothing connects to them.

def binary_proxy_header(family, source, destination):
    addresses = b"".join(socket.inet_pton(family, each) for each in (source, destination))
    payload = addresses + struct.pack(">HH", 40000, 443) + b"\x04\0\2ab"
    return b"\r\n\r\n\0\r\nQUIT\n\x21" + struct.pack(">BH", 0x11 if family == socket.AF_INET else 0x21, len(payload)) \
        + payload


PROXY_HEADERS = {
    "192.0.2.1": b"PROXY TCP4 192.0.2.1 192.0.2.9 40000 443\r\n",
    "2001:db8::1": b"PROXY TCP6 2001:db8::1 2001:db8::9 40000 443\r\n",
    "192.0.2.2": binary_proxy_header(socket.AF_INET, "192.0.2.2", "192.0.2.9"),
    "2001:db8::2": binary_proxy_header(socket.AF_INET6, "2001:db8::2", "2001:db8::9"),
}


@pytest.fixture
def behind_proxy(protocol, monkeypatch):
    """Returns the setting that enables the PROXY protocol.

    For AMQP the setting also affects the listener that `Node` polls at startup, so that poll is stubbed out.
    """
    if not protocol.prefix:
        monkeypatch.setattr("single.Node.connect", lambda _: socket.socket())
    return f"{protocol.prefix}proxy_protocol=true"


def test_proxy_header_sets_the_reported_client_address(serve_tls, open_client, behind_proxy):
    """The header comes before the TLS handshake."""
    server = serve_tls(behind_proxy)
    create_alice(server)
    for header in PROXY_HEADERS.values():
        publish(open_client(server.port, preamble=header, tls=server.context()).log_in(**ALICE), "q", b"x")
    wait(lambda: {(each["peer_host"], each["peer_port"]) for each in connections(server)} == {
        (host, 40000) for host in PROXY_HEADERS})


def test_guest_is_not_local_behind_a_proxy(start_node, open_client, behind_proxy):
    server = start_node(behind_proxy)
    with pytest.raises(EndedByServer, match="(?i)refused"):
        open_client(server.port, preamble=PROXY_HEADERS["192.0.2.1"]).log_in()


@for_each_transport
def test_a_missing_or_malformed_proxy_header_is_refused(start_node, open_client, behind_proxy):
    server = start_node(behind_proxy)
    for problem, preamble in [("missing", b""), ("malformed", b"PROXY TCP4 no address 1 2\r\n")]:
        with pytest.raises((EndedByServer, ConnectionError, WebSocketException)):
            open_client(server.port, preamble=preamble).log_in()
        wait(lambda problem=problem: server.text().count(f"the PROXY protocol header is {problem}") == 1)


# WebSockets

def upgrade_status(open_client, server, **options):
    try:
        return open_client(server.port, **options).stream.websocket.status
    except WebSocketBadStatusException as refusal:
        return refusal.status_code


@for_websocket_protocols
@pytest.mark.parametrize("allowed, statuses", [
    (None, [101, 403, 403, 403]), ("https://app.example", [403, 101, 403, 403]), ("*", [101] * 4)],
    ids=["default", "listed", "all"])
def test_origins_are_checked(start_node, open_client, protocol, allowed, statuses):
    server = start_node(*[f"{protocol.prefix}allow_origins.1={allowed}"] if allowed else [])
    origins = ["http://localhost:8000", "https://app.example", "https://app.example.evil.example", "null"]
    assert [upgrade_status(open_client, server, origin=origin) for origin in origins] == statuses
    assert upgrade_status(open_client, server, suppress_origin=True) == 101


@for_websocket_protocols
def test_websocket_path_is_configurable(start_node, open_client, protocol):
    server = start_node(f"{protocol.prefix}ws_path=/broker")
    assert [upgrade_status(open_client, server, path=path) for path in ("/broker", "/ws")] == [101, 404]
