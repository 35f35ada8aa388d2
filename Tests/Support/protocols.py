"""One client interface for every protocol, so that the contract tests are written once.

To add a protocol, write a client class with the methods of `AMQPClient`, and add a line to `PROTOCOLS`.
"""
import collections
import contextlib
import dataclasses
import functools
import struct

import amqp10_wire
import mqtt_wire
import pytest
import rstream
import stream_wire
from local_cluster import OFFSET
from socket_client import SocketClient, open_socket
from stomp_wire import Stomp, WebSocketStream, encode, local_port
from stream_wire import StreamWire, entry
from wire import HEADER, frame, long, method, short

TIMEOUT = 30
Delivery = collections.namedtuple("Delivery", "body is_redelivered handle")


class EndedByServer(Exception):
    """The server has refused a request, or ended a subscription or the connection. The text is its reason, if any."""


class AMQPClient(SocketClient):
    """AMQP 0-9-1 on one confirming channel. A method that waits raises `EndedByServer` or `TimeoutError`."""

    def __init__(self, stream):
        super().__init__(stream)
        self.deliveries = collections.deque()
        self.sent, self.confirmed = 0, set()

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        """Without a user, the client asks to be identified by its certificate."""
        capabilities = b"".join(
            short(name) + b"t\1" for name in (b"consumer_cancel_notify", b"authentication_failure_close"))
        login = short(b"PLAIN") + long(f"\0{user}\0{password}".encode()) if user else short(b"EXTERNAL") + long(b"")
        self.stream.sendall(HEADER)
        self._expect(10, 10)
        self._call(0, 10, 11, long(short(b"capabilities") + b"F" + long(capabilities)) + login + short(b"en_US"), 30)
        self.stream.sendall(method(0, 10, 31, struct.pack(">HIH", 1, 131_072, heartbeat)))
        self._call(0, 10, 40, short(vhost.encode()) + b"\0\0")
        self._call(1, 20, 10, b"\0")
        self._call(1, 85, 10, b"\0")
        return self

    def reopen_channel(self):
        self._call(1, 20, 40, struct.pack(">HBHH", 200, 0, 0, 0))
        self._call(1, 20, 10, b"\0")

    def declare(self, queue):
        """Creates a durable queue of the default type."""
        self._call(1, 50, 10, b"\0\0" + short(queue.encode()) + b"\2" + long(b""))

    def send(self, queue, body):
        """Publishes a persistent message without waiting."""
        parts = (frame(3, 1, body[start:start + 131_000]) for start in range(0, len(body), 131_000))
        self.stream.sendall(
            method(1, 60, 40, b"\0\0\0" + short(queue.encode()) + b"\0")
            + frame(2, 1, struct.pack(">HHQHB", 60, 0, len(body), 0x1000, 2)) + b"".join(parts))
        self.sent += 1

    def await_confirms(self):
        while len(self.confirmed) < self.sent:
            self._read_method()

    def subscribe(self, queue, prefetch=0, acknowledges=True):
        self._call(1, 60, 10, struct.pack(">IHB", 0, prefetch, 0))
        self._call(1, 60, 20, b"\0\0" + short(queue.encode()) + b"\0" + (b"\0" if acknowledges else b"\2") + long(b""))

    def receive(self):
        while not self.deliveries:
            self._read_method()
        return self.deliveries.popleft()

    def acknowledge(self, delivery):
        self.stream.sendall(method(1, 60, 80, struct.pack(">QB", delivery.handle, 0)))

    def _call(self, channel, class_id, method_id, arguments, answer=None):
        self.stream.sendall(method(channel, class_id, method_id, arguments))
        self._expect(class_id, answer or method_id + 1)

    def _expect(self, *wanted):
        while self._read_method() != wanted:
            pass

    def _closed_error(self):
        return EndedByServer("")

    def _read_payload(self):
        while True:
            kind, _, size = struct.unpack(">BHI", self.read_bytes(7))
            payload = self.read_bytes(size + 1)[:-1]
            if kind != 8:
                return payload

    def _read_method(self):
        payload = self._read_payload()
        name, arguments = struct.unpack(">HH", payload[:4]), payload[4:]
        if name in ((10, 50), (20, 40)):
            raise EndedByServer(arguments[3:3 + arguments[2]].decode())
        if name in ((60, 30), (60, 120)):
            raise EndedByServer(
                "the server cancelled the consumer" if name == (60, 30) else "the server refused a message")
        if name == (60, 80):
            tag, multiple = struct.unpack(">QB", arguments)
            self.confirmed.update(range(1 if multiple else tag, tag + 1))
        if name == (60, 60):
            tag, redelivered = struct.unpack_from(">QB", arguments, 1 + arguments[0])
            [size], body = struct.unpack_from(">Q", self._read_payload(), 4), b""
            while len(body) < size:
                body += self._read_payload()
            self.deliveries.append(Delivery(body, bool(redelivered), tag))
        return name


class AMQP10Client:
    """AMQP 1.0 on one session. A message waits in the client until its link has credit."""

    # A durable header, and the beginning of a data section.
    MESSAGE_PREFIX = b"\0\x53\x70\xc0\x02\x01\x41\0\x53\x75\xb0"
    # `EndedByServer` uses the AMQP 0-9-1 names of these error conditions, so that the tests need only one pattern.
    REPLY_NAMES = {"amqp:unauthorized-access": "ACCESS_REFUSED", "amqp:connection:forced": "CONNECTION_FORCED"}

    def __init__(self, stream):
        self.stream, self.wire = stream, amqp10_wire.Wire(stream)
        self.deliveries, self.waiting, self.unconfirmed = collections.deque(), collections.deque(), set()
        # The links are listed by the server's handle, with the delivery count that each sender may reach.
        self.senders, self.links, self.delivery_limits, self.partial = {}, {}, {}, None

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        """An AMQP 1.0 client cannot choose the server's idle timeout, so `heartbeat` is ignored."""
        login = ("PLAIN", f"\0{user}\0{password}".encode()) if user else ("EXTERNAL", b"")
        try:
            if code := self.wire.authenticate(*login):
                raise EndedByServer(f"refused with SASL code {code}")
            self.wire.open(hostname=f"vhost:{vhost}", properties={amqp10_wire.symbol("product"): "contract"})
        except EOFError:
            raise EndedByServer("") from None
        self.session = self.wire.sessions[0] = amqp10_wire.Session(self.wire, 0, 100_000)
        self.session.send("begin", next_outgoing_id=0, incoming_window=100_000, outgoing_window=100_000)
        self.session.next_incoming_id = self._expect("begin").next_outgoing_id
        return self

    def declare(self, queue):
        """Uses an address of version 1, which declares its queue."""
        link = self._attach(amqp10_wire.RECEIVER, "source", f"/queue/{queue}")
        self.session.send("detach", handle=link.handle, closed=True)
        self._expect("detach")

    def send(self, queue, body):
        if queue not in self.senders:
            self.senders[queue] = self._attach(amqp10_wire.SENDER, "target", f"/queues/{queue}")
        self.waiting.append((self.senders[queue], self.MESSAGE_PREFIX + long(body)))
        self._send_waiting()

    def await_confirms(self):
        while self.waiting or self.unconfirmed:
            self._read_frame()

    def subscribe(self, queue, prefetch=0, acknowledges=True):
        """Each acknowledgement renews one credit, so that the credit works as a prefetch limit."""
        mode = amqp10_wire.UNSETTLED if acknowledges else amqp10_wire.SETTLED
        link = self._attach(amqp10_wire.RECEIVER, "source", f"/queues/{queue}", snd_settle_mode=mode)
        self._grant(link, prefetch or 1_000_000)

    def receive(self):
        while not self.deliveries:
            self._read_frame()
        return self.deliveries.popleft()

    def acknowledge(self, delivery):
        link, delivery_id = delivery.handle
        self.session.settle(delivery_id)
        self._grant(link, 1)

    def _grant(self, link, more):
        self.delivery_limits[link] += more
        link.grant(self.delivery_limits[link] - link.delivery_count)

    def _attach(self, role, terminus, address, **fields):
        handle, self.session.next_handle = self.session.next_handle, self.session.next_handle + 1
        self.session.send(
            "attach", name=f"link-{handle}", handle=handle, role=role, initial_delivery_count=0,
            **{terminus: amqp10_wire.composite(terminus, address=address)}, **fields)
        attached = self._expect("attach")
        if getattr(attached, terminus) is None:
            self._expect("detach")
        link = self.links[attached.handle] = amqp10_wire.Link(self.session, handle, attached)
        self.delivery_limits[link] = link.delivery_count
        return link

    def _send_waiting(self):
        while self.waiting and self.waiting[0][0].delivery_count < self.delivery_limits[self.waiting[0][0]]:
            link, payload = self.waiting.popleft()
            for start in range(0, len(payload), 100_000):
                part, more = payload[start:start + 100_000], start + 100_000 < len(payload)
                if start:
                    link.transfer(part, more=more)
                else:
                    self.unconfirmed.add(link.start(part, more=more))

    def _expect(self, kind):
        while (received := self._read_frame()).kind != kind:
            pass
        return received

    def _read_frame(self):
        try:
            received = self.wire.read()
        except EOFError:
            raise EndedByServer("") from None
        state = getattr(received, "state", None)
        if error := getattr(state or received, "error", None):
            raise EndedByServer(f"{self.REPLY_NAMES.get(error.condition, error.condition)} - {error.description}")
        if received.kind == "disposition":
            assert state.kind == "accepted"
            self.unconfirmed.difference_update(range(received.first, (received.last or received.first) + 1))
        if received.kind == "flow" and received.handle is not None and self.links[received.handle].attached.role:
            self.delivery_limits[self.links[received.handle]] = received.delivery_count + received.link_credit
            self._send_waiting()
        if received.kind == "transfer":
            self._take_transfer(received)
        return received

    def _take_transfer(self, transfer):
        delivery_id, parts = self.partial = self.partial or (transfer.delivery_id, [])
        parts.append(transfer.payload)
        if not transfer.more:
            link, message, self.partial = self.links[transfer.handle], amqp10_wire.Message(), None
            link.delivery_count += 1
            message.decode(b"".join(parts))
            body = bytes(message.body or b"")
            self.deliveries.append(Delivery(body, not message.first_acquirer, (link, delivery_id)))


class STOMPClient:
    """STOMP 1.2 with a receipt for every SEND."""

    def __init__(self, stream):
        self.stream, self.wire = stream, Stomp(stream)
        self.deliveries = collections.deque()
        self.sent, self.unconfirmed = 0, set()

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        self.wire.send(
            "CONNECT", accept_version="1.2", login=user, passcode=user and password, host=vhost,
            heart_beat=f"{heartbeat * 1000},0")
        assert self._read_frame().command == "CONNECTED"
        return self

    def declare(self, queue):
        self._request("SUBSCRIBE", destination=f"/queue/{queue}", id="declare", ack="client")
        self._request("UNSUBSCRIBE", id="declare")

    def send(self, queue, body):
        self._send("SEND", body, destination=f"/amq/queue/{queue}", persistent="true", content_length=len(body))

    def await_confirms(self):
        while self.unconfirmed:
            self._read_frame()

    def subscribe(self, queue, prefetch=0, acknowledges=True):
        self._request(
            "SUBSCRIBE", destination=f"/amq/queue/{queue}", id=queue, prefetch_count=prefetch or None,
            ack="client-individual" if acknowledges else "auto")

    def receive(self):
        while not self.deliveries:
            self._read_frame()
        return self.deliveries.popleft()

    def acknowledge(self, delivery):
        self.wire.send("ACK", id=delivery.handle)

    def _send(self, command, body=b"", **headers):
        self.sent += 1
        self.unconfirmed.add(str(self.sent))
        self.wire.write(encode(command, body=body, receipt=self.sent, **headers))

    def _request(self, command, **headers):
        self._send(command, **headers)
        self.await_confirms()

    def _read_frame(self):
        try:
            received = self.wire.frame()
        except EOFError:
            raise EndedByServer("") from None
        if received.command == "ERROR":
            raise EndedByServer(f"{received['message']}: {received.body.decode()}")
        if received.command == "RECEIPT":
            self.unconfirmed.remove(received["receipt-id"])
        if received.command == "MESSAGE":
            self.deliveries.append(
                Delivery(received.body, received["redelivered"] == "true", received.headers.get("ack")))
        return received


class StreamClient:
    """The stream protocol. Its refusals have no text, so `EndedByServer` names their code."""

    def __init__(self, stream):
        self.stream, self.wire = stream, StreamWire(stream)
        self.deliveries, self.publishers = collections.deque(), {}
        self.sent, self.confirmed, self.subscriptions = 0, 0, 0

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        self._call(self.wire.log_in, user, password, vhost, heartbeat)
        return self

    def declare(self, queue):
        self._call(self.wire.create, queue)

    def send(self, queue, body):
        if queue not in self.publishers:
            self._call(self.wire.declare_publisher, len(self.publishers), queue)
            self.publishers[queue] = len(self.publishers)
        self.sent += 1
        self.wire.publish(self.publishers[queue], [(self.sent, entry(body))])

    def await_confirms(self):
        while self.confirmed < self.sent:
            self._read_frame()

    def subscribe(self, queue, prefetch=0, acknowledges=True):
        """Reads from the first offset. A stream has no acknowledgements, and the credit is never exhausted."""
        self.subscriptions += 1
        self._call(self.wire.subscribe, self.subscriptions, queue, stream_wire.FIRST, 65_535)

    def receive(self):
        while not self.deliveries:
            self._read_frame()
        return self.deliveries.popleft()

    def acknowledge(self, delivery):
        pass

    def _call(self, request, *arguments):
        try:
            code = request(*arguments)
        except EOFError:
            raise EndedByServer("closed") from None
        if code != 1:
            raise EndedByServer(f"refused with code {code}")

    def _read_frame(self):
        try:
            key, content = self.wire.skipped.pop(0) if self.wire.skipped else self.wire.read()
        except EOFError:
            raise EndedByServer("closed") from None
        if key == stream_wire.METADATA_UPDATE:
            raise EndedByServer("cancelled by a MetadataUpdate")
        if key == stream_wire.PUBLISH_ERROR:
            raise EndedByServer(f"refused with code {content[-1]}")
        if key == stream_wire.CONFIRM:
            self.confirmed += len(content[5:]) // 8
        if key == stream_wire.DELIVER:
            for message in stream_wire.chunk(content).entries:
                # Only a message that was published over another protocol has AMQP 1.0 sections.
                body = rstream.amqp_decoder(message).body if message.startswith(b"\0\x53") else message
                self.deliveries.append(Delivery(body, False, None))


class MQTTClient:
    """MQTT 5.0 at QoS 1. A queue is a shared subscription to its topic. `EndedByServer` names the reason code."""

    def __init__(self, stream, open_stream):
        self.wire, self.open_stream = mqtt_wire.MQTT(stream), open_stream
        self.deliveries, self.unconfirmed = collections.deque(), set()

    @property
    def stream(self):
        return self.wire.stream

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        self.login = {"user": user and f"{vhost}:{user}", "password": password, "keep_alive": heartbeat}
        self._connect(self.wire)
        return self

    def declare(self, queue):
        """Leaves an offline session in the shared subscription, which then keeps messages without a consumer."""
        with contextlib.closing(mqtt_wire.MQTT(self.open_stream())) as wire:
            self._connect(wire, f"keeper-{queue}", session_expiry=3600)
            self._check(*wire.try_subscribe(f"$share/contract/{queue}"))
            wire.disconnect()

    def send(self, queue, body):
        self.unconfirmed.add(self.wire.send(queue, body))

    def await_confirms(self):
        while self.unconfirmed:
            self._read_packet()

    def subscribe(self, queue, prefetch=0, acknowledges=True):
        """Only a CONNECT packet can set a prefetch limit, so the client connects again for one."""
        if prefetch:
            self.wire.disconnect()
            self.wire = mqtt_wire.MQTT(self.open_stream())
            self._connect(self.wire, receive_maximum=prefetch)
        self.acknowledges = acknowledges
        self._check(*self.wire.try_subscribe(f"$share/contract/{queue}"))

    def receive(self):
        while not self.deliveries:
            self._read_packet()
        if not self.acknowledges:
            self.acknowledge(self.deliveries[0])
            self.wire.ping()
        return self.deliveries.popleft()

    def acknowledge(self, delivery):
        self.wire.answer(mqtt_wire.PUBACK, delivery.handle)

    def _connect(self, wire, client_id="", **properties):
        try:
            self._check(wire.try_connect(client_id, **self.login, **properties).code)
        except EOFError:
            raise EndedByServer("closed") from None

    @staticmethod
    def _check(code):
        if code >= 0x80:
            raise EndedByServer(f"refused with code 0x{code:02X}")

    def _read_packet(self):
        try:
            received = self.wire.kept.popleft() if self.wire.kept else self.wire.read()
        except EOFError:
            raise EndedByServer("closed") from None
        self._check(received.code)
        if received.kind == mqtt_wire.PUBACK:
            self.unconfirmed.remove(received.id)
        if received.kind == mqtt_wire.PUBLISH:
            self.deliveries.append(Delivery(received.payload, received.is_duplicate, received.id))


@dataclasses.dataclass(frozen=True)
class Protocol:
    name: str
    client: type
    # The `protocol` of its connections in the HTTP API.
    listed_as: str
    # The port of node N in the local cluster is this plus N.
    base_port: int
    # The prefix of its configuration keys.
    prefix: str
    # Settings that turn on logins by certificate and a login timeout of one second.
    certificate_login: str
    login_timeout: str
    subprotocol: str | None = None

    @property
    def is_stream(self):
        return self.client is StreamClient

    @property
    def is_mqtt(self):
        return self.client is MQTTClient

    @property
    def is_amqp10(self):
        return self.client is AMQP10Client

    @property
    def marks_redeliveries(self):
        """Whether a message says that another consumer had it. MQTT's DUP flag refers only to the same session."""
        return not self.is_stream and not self.is_mqtt

    @property
    def queue(self):
        """The HTTP API's declaration of a queue that the protocol can use."""
        return {"durable": True, "arguments": {"x-queue-type": "stream"} if self.is_stream else {}}

    def reason(self, text, of_streams, of_mqtt):
        """Returns the refusal pattern for this protocol. The stream protocol and MQTT have their own."""
        return of_streams if self.is_stream else of_mqtt if self.is_mqtt else text

    def listener(self, port, tls=False):
        """Returns the settings for a listener on the loopback address."""
        kind = "ssl" if tls else "tcp"
        if self.subprotocol:
            return [f"{self.prefix}{kind}.ip=127.0.0.1", f"{self.prefix}{kind}.port={port}"]
        return [f"{self.prefix}listeners.{kind}.1=127.0.0.1:{port}"]

    def open(self, port, **options):
        """Returns a client that has not logged in. The options are those of `open_stream`."""
        open_stream = functools.partial(self.open_stream, port, **options)
        return MQTTClient(open_stream(), open_stream) if self.is_mqtt else self.client(open_stream())

    def open_stream(self, port, tls=None, preamble=b"", path="/ws", **websocket_options):
        """`tls` is an SSL context, and `preamble` is sent before all else."""
        stream = open_socket(port, TIMEOUT)
        try:
            stream.sendall(preamble)
            if tls:
                stream = tls.wrap_socket(stream, server_hostname="localhost")
            if self.subprotocol:
                return WebSocketStream(
                    f"ws://127.0.0.1:{port}{path}", socket=stream, subprotocols=[self.subprotocol],
                    skip_utf8_validation=True, **websocket_options)
        except BaseException:
            stream.close()
            raise
        return stream

    def local_port(self, node):
        return local_port(self.base_port, node, OFFSET)


AMQP_LOGIN = ("auth_mechanisms.2=EXTERNAL", "handshake_timeout=1000")
STOMP_LOGIN = ("stomp.ssl_cert_login=true", "stomp.login_timeout=1000")
MQTT_LOGIN = ("mqtt.ssl_cert_login=true", "mqtt.login_timeout=1000")
PROTOCOLS = [
    Protocol("amqp", AMQPClient, "AMQP 0-9-1", 5671, "", *AMQP_LOGIN),
    Protocol("web-amqp", AMQPClient, "Web AMQP 0-9-1", 15720, "web_amqp.", *AMQP_LOGIN, "amqp"),
    Protocol("amqp10", AMQP10Client, "AMQP 1-0", 5671, "", *AMQP_LOGIN),
    Protocol("stomp", STOMPClient, "STOMP 1.2", 61612, "stomp.", *STOMP_LOGIN),
    Protocol("web-stomp", STOMPClient, "Web STOMP 1.2", 15710, "web_stomp.", *STOMP_LOGIN, "v12.stomp"),
    Protocol("stream", StreamClient, "stream", 5551, "stream.", "stream.ssl_cert_login=true", "handshake_timeout=1000"),
    Protocol("mqtt", MQTTClient, "MQTT 5-0", 1882, "mqtt.", *MQTT_LOGIN),
    Protocol("web-mqtt", MQTTClient, "Web MQTT 5-0", 15700, "web_mqtt.", *MQTT_LOGIN, "mqtt"),
]
# PROTOCOLS already covers this listener and this adapter separately, so only one test uses their combination.
WEB_AMQP10 = Protocol("web-amqp10", AMQP10Client, "Web AMQP 1-0", 15720, "web_amqp.", *AMQP_LOGIN, "amqp")


def publish(client, queue, *bodies):
    for body in bodies:
        client.send(queue, body)
    client.await_confirms()


def is_silent(client, wait, seconds=0.5):
    """Returns whether `wait`, a method of the client, gets no answer in that time."""
    client.stream.settimeout(seconds)
    try:
        wait()
    except TimeoutError:
        return True
    finally:
        client.stream.settimeout(TIMEOUT)
    return False


@pytest.fixture(params=PROTOCOLS, ids=lambda protocol: protocol.name)
def protocol(request):
    """Runs a test once for each protocol."""
    return request.param


@pytest.fixture
def open_client(protocol):
    """Opens connections of the test's protocol to a port, and closes them afterwards."""
    opened = []

    def open_connection(port, **options):
        opened.append(protocol.open(port, **options))
        return opened[-1]

    yield open_connection
    for client in opened:
        client.stream.close()
