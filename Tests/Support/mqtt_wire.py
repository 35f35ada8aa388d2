"""An MQTT client that sends exactly what a test tells it to, and acknowledges nothing by itself.

Properties are keyword arguments with the names in `PROPERTIES`. Before MQTT 5.0 they are left out.
"""
import collections
import contextlib
import dataclasses
import io
import itertools
import struct

from socket_client import SocketClient, open_socket

(CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ,
 PINGRESP, DISCONNECT) = range(1, 15)
# The protocol levels of MQTT 3.1, 3.1.1 and 5.0.
V31, V311, V5 = 3, 4, 5
# Subscription options, which are added to the QoS.
NO_LOCAL, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, NO_RETAINED = 4, 8, 16, 32
# The identifier and the type of each property. A number is the size of an integer.
PROPERTIES = {
    "payload_format": (0x01, 1), "message_expiry": (0x02, 4), "content_type": (0x03, "text"),
    "response_topic": (0x08, "text"), "correlation_data": (0x09, "binary"), "subscription_ids": (0x0B, "variable"),
    "session_expiry": (0x11, 4), "assigned_client_id": (0x12, "text"), "server_keep_alive": (0x13, 2),
    "authentication_method": (0x15, "text"), "will_delay": (0x18, 4), "server_reference": (0x1C, "text"),
    "reason_string": (0x1F, "text"), "receive_maximum": (0x21, 2), "topic_alias_maximum": (0x22, 2),
    "topic_alias": (0x23, 2), "retain_available": (0x25, 1), "user_properties": (0x26, "pair"),
    "maximum_packet_size": (0x27, 4)}
PROPERTY_NAMES = {identifier: name for name, (identifier, _) in PROPERTIES.items()}
# The values of these properties are lists.
REPEATABLE_PROPERTIES = ("subscription_ids", "user_properties")


def encode_varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)


def string(value):
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">H", len(data)) + data


def packet(kind, body=b"", flags=0):
    return bytes([kind << 4 | flags]) + encode_varint(len(body)) + body


def encode_properties(version, properties):
    if version != V5:
        return b""
    encoded = b""
    for name, values in properties.items():
        identifier, kind = PROPERTIES[name]
        for value in values if name in REPEATABLE_PROPERTIES else [values]:
            encoded += bytes([identifier])
            if kind == "pair":
                encoded += string(value[0]) + string(value[1])
            elif isinstance(kind, int):
                encoded += value.to_bytes(kind, "big")
            else:
                encoded += encode_varint(value) if kind == "variable" else string(value)
    return encode_varint(len(encoded)) + encoded


class Will:
    def __init__(self, topic, payload=b"gone", qos=1, retain=False, **properties):
        self.topic, self.payload, self.properties = topic, payload, properties
        self.flags = 4 | qos << 3 | retain << 5


def connect_packet(
        client_id, version=V5, clean=True, keep_alive=0, user="guest", password="guest", will=None, **properties):
    flags, payload = clean << 1, string(client_id)
    if will:
        flags |= will.flags
        payload += encode_properties(version, will.properties) + string(will.topic) + string(will.payload)
    if user is not None:
        flags |= 0xC0
        payload += string(user) + string(password)
    head = string("MQIsdp" if version == V31 else "MQTT") + struct.pack(">BBH", version, flags, keep_alive)
    return packet(CONNECT, head + encode_properties(version, properties) + payload)


def subscribe_packet(packet_id, filters, options, version=V5, **properties):
    payload = b"".join(string(each) + bytes([options]) for each in filters)
    return packet(SUBSCRIBE, struct.pack(">H", packet_id) + encode_properties(version, properties) + payload, 2)


class Reader(io.BytesIO):
    def integer(self, size):
        return int.from_bytes(self.read(size), "big")

    def variable(self):
        first = self.integer(1)
        return first if first < 128 else first & 127 | self.variable() << 7

    def binary(self):
        return self.read(self.integer(2))

    def text(self):
        return self.binary().decode()

    def pair(self):
        return self.text(), self.text()

    def properties(self):
        found, inner = {}, Reader(self.read(self.variable()))
        while identifier := inner.integer(1):
            name = PROPERTY_NAMES[identifier]
            kind = PROPERTIES[name][1]
            value = inner.integer(kind) if isinstance(kind, int) else getattr(inner, kind)()
            found[name] = [*found.get(name, []), value] if name in REPEATABLE_PROPERTIES else value
        return found


@dataclasses.dataclass
class Packet:
    """A packet from the server. The payload of a SUBACK or UNSUBACK packet is its reason codes."""

    kind: int
    id: int = 0
    code: int = 0
    is_session_present: bool = False
    topic: str = ""
    qos: int = 0
    retain: bool = False
    is_duplicate: bool = False
    properties: dict = dataclasses.field(default_factory=dict)
    payload: bytes = b""

    @classmethod
    def decode(cls, first, body, version):
        parsed, reader = cls(first >> 4), Reader(body)
        if parsed.kind == PUBLISH:
            parsed.is_duplicate, parsed.qos, parsed.retain = bool(first & 8), first >> 1 & 3, bool(first & 1)
            parsed.topic = reader.text()
        if parsed.kind == CONNACK:
            parsed.is_session_present = bool(reader.integer(1))
        if parsed.qos or PUBACK <= parsed.kind <= UNSUBACK:
            parsed.id = reader.integer(2)
        if parsed.kind not in (PUBLISH, SUBACK, UNSUBACK):
            parsed.code = reader.integer(1)
        if version == V5:
            parsed.properties = reader.properties()
        parsed.payload = reader.read()
        return parsed


class MQTT(SocketClient):
    """One connection. Packets that arrive while the test waits for another kind are kept for later."""

    def __init__(self, stream):
        super().__init__(stream)
        self.version = V5
        self.kept = collections.deque()
        self.ids = itertools.cycle(range(1, 65_536))

    @classmethod
    def open(cls, port):
        return cls(open_socket(port, timeout=30))

    def read(self):
        """Returns the next packet from the socket. A timeout leaves a partial packet in the buffer."""
        start = 2
        while self.peek_bytes(start)[-1] & 128:
            start += 1
        end = start + Reader(self.peek_bytes(start)[1:]).variable()
        packet_bytes = self.read_bytes(end)
        return Packet.decode(packet_bytes[0], packet_bytes[start:], self.version)

    def expect(self, kind):
        for found in self.kept:
            if found.kind == kind:
                self.kept.remove(found)
                return found
        while (found := self.read()).kind != kind:
            self.kept.append(found)
        return found

    def try_connect(self, client_id="", version=V5, **options):
        """Returns the CONNACK packet. The options are those of `connect_packet`."""
        self.version = version
        self.write(connect_packet(client_id, version, **options))
        self.connack = self.expect(CONNACK)
        return self.connack

    def connect(self, client_id="", **options):
        assert self.try_connect(client_id, **options).code == 0, self.connack
        return self

    def try_subscribe(self, *filters, options=1, **properties):
        """Returns the reason code for each filter."""
        self.write(subscribe_packet(next(self.ids), filters, options, self.version, **properties))
        return list(self.expect(SUBACK).payload)

    def subscribe(self, *filters, options=1, **properties):
        codes = self.try_subscribe(*filters, options=options, **properties)
        assert codes == [options & 3] * len(filters), codes
        return self

    def unsubscribe(self, *filters):
        head = struct.pack(">H", next(self.ids)) + encode_properties(self.version, {})
        self.write(packet(UNSUBSCRIBE, head + b"".join(map(string, filters)), 2))
        return list(self.expect(UNSUBACK).payload)

    def send(self, topic, payload=b"x", qos=1, retain=False, id=None, is_duplicate=False, **properties):
        """Sends a PUBLISH packet without waiting, and returns its packet identifier."""
        id = qos and (id or next(self.ids))
        head = string(topic) + (struct.pack(">H", id) if qos else b"") + encode_properties(self.version, properties)
        self.write(packet(PUBLISH, head + payload, is_duplicate << 3 | qos << 1 | retain))
        return id

    def publish(self, topic, payload=b"x", qos=1, **options):
        """Publishes at QoS 1 or 2, completes the exchange, and returns the reason code."""
        id = self.send(topic, payload, qos, **options)
        answer = self.expect(PUBACK if qos == 1 else PUBREC)
        assert answer.id == id, answer
        if qos == 2 and answer.code < 0x80:
            self.answer(PUBREL, id)
            assert self.expect(PUBCOMP).id == id
        return answer.code

    def answer(self, kind, id):
        self.write(packet(kind, struct.pack(">H", id), 2 if kind == PUBREL else 0))

    def message(self):
        """Returns the next message without acknowledging it."""
        return self.expect(PUBLISH)

    def acknowledge(self, message):
        if message.qos == 2:
            self.answer(PUBREC, message.id)
            assert self.expect(PUBREL).id == message.id
        if message.qos:
            self.answer(PUBACK if message.qos == 1 else PUBCOMP, message.id)
        return message

    def take(self):
        return self.acknowledge(self.message())

    def payloads(self, count):
        return [self.take().payload for _ in range(count)]

    def ping(self):
        """Returns when the server has read all earlier packets."""
        self.write(packet(PINGREQ))
        self.expect(PINGRESP)

    def is_silent(self, seconds=0.3):
        """Returns whether no packet has been kept, and none arrives in that time."""
        self.stream.settimeout(seconds)
        with contextlib.suppress(TimeoutError):
            self.kept.append(self.read())
        self.stream.settimeout(30)
        return not self.kept

    def ending(self):
        """Waits until the server closes the connection, and returns the code of its DISCONNECT packet, if any."""
        with contextlib.suppress(EOFError):
            while True:
                self.kept.append(self.read())
        self.close()
        return next((each.code for each in self.kept if each.kind == DISCONNECT), None)

    def disconnect(self, code=0, **properties):
        """Returns when the server has closed the connection."""
        body = bytes([code]) + encode_properties(V5, properties) if self.version == V5 else b""
        self.write(packet(DISCONNECT, body))
        assert self.ending() is None, self.kept
