"""One client for each protocol, which publishes and consumes messages with exact types.

A message is a dictionary. Its keys are the cells of the property table in ConversionTables.md without their
backticks, such as "priority" or "Header x-a", and "body". An AMQP 0-9-1 header is a pair of a type tag and a value.
"""
import io
import socket
import struct

import amqp10
import pika
import proton
import stream_wire
from mqtt_wire import MQTT
from proton import Described, symbol, ulong
from stomp_wire import Stomp
from stream_wire import StreamWire


def keep_exact_types(monkeypatch):
    """Makes pika and Proton hand over what they receive without decoding it in their own ways."""
    monkeypatch.setitem(pika.spec.props, pika.BasicProperties.INDEX, ExactProperties)
    monkeypatch.setattr(proton.Message, "decode", lambda message, data: setattr(message, "encoded", bytes(data)))


# AMQP 0-9-1

NUMBER_FORMATS = {
    "t": ">?", "b": ">b", "B": ">B", "s": ">h", "u": ">H", "I": ">i", "i": ">I", "l": ">q", "f": ">f", "d": ">d",
    "T": ">Q"}
# The properties in the order of their encoding, each with its type tag. None is a short string.
BASIC_PROPERTIES = {
    "content_type": None, "content_encoding": None, "headers": "F", "delivery_mode": "B", "priority": "B",
    "correlation_id": None, "reply_to": None, "expiration": None, "message_id": None, "timestamp": "T", "type": None,
    "user_id": None, "app_id": None, "cluster_id": None}


def to_bytes(text):
    return text.encode(errors="surrogateescape")


def to_text(data):
    return data.decode(errors="surrogateescape")


def encode_field(tag, value):
    if tag is None:
        return bytes([len(to_bytes(value))]) + to_bytes(value)
    if tag in NUMBER_FORMATS:
        return struct.pack(NUMBER_FORMATS[tag], value)
    if tag == "V":
        return b""
    if tag == "D":
        return struct.pack(">BI", *value)
    if tag == "S":
        value = to_bytes(value)
    elif tag == "A":
        value = b"".join(item[0].encode() + encode_field(*item) for item in value)
    elif tag == "F":
        value = b"".join(
            encode_field(None, name) + item[0].encode() + encode_field(*item) for name, item in value.items())
    return struct.pack(">I", len(value)) + value


def decode_field(tag, reader):
    if tag is None:
        return to_text(reader.read(reader.read(1)[0]))
    if tag in NUMBER_FORMATS:
        return struct.unpack(NUMBER_FORMATS[tag], reader.read(struct.calcsize(NUMBER_FORMATS[tag])))[0]
    if tag == "V":
        return None
    if tag == "D":
        return struct.unpack(">BI", reader.read(5))
    data = reader.read(decode_field("i", reader))
    if tag in "Sx":
        return to_text(data) if tag == "S" else data
    inner, items = io.BytesIO(data), []
    while inner.tell() < len(data):
        name = decode_field(None, inner) if tag == "F" else None
        kind = inner.read(1).decode()
        items.append((name, (kind, decode_field(kind, inner))))
    return dict(items) if tag == "F" else [item for _, item in items]


def items_with_prefix(prefix, message):
    """Returns the items of a message whose keys start with the prefix, without it."""
    return {key.removeprefix(prefix): value for key, value in message.items() if key.startswith(prefix)}


class ExactProperties(pika.BasicProperties):
    """Replaces pika's properties, which do not keep the types of headers."""

    def __init__(self, message=None):
        super().__init__()
        self.message = message or {}

    def encode(self):
        values = {**self.message, "headers": items_with_prefix("Header ", self.message) or None}
        flags, parts = 0, []
        for bit, (name, tag) in enumerate(BASIC_PROPERTIES.items()):
            if values.get(name) is not None:
                flags |= 0x8000 >> bit
                parts.append(encode_field(tag, values[name]))
        return [struct.pack(">H", flags), *parts]

    def decode(self, encoded, offset=0):
        reader = io.BytesIO(encoded[offset:])
        flags = decode_field("u", reader)
        for bit, (name, tag) in enumerate(BASIC_PROPERTIES.items()):
            if flags & 0x8000 >> bit:
                self.message[name] = decode_field(tag, reader)
        self.message |= {f"Header {name}": value for name, value in self.message.pop("headers", {}).items()}
        return self


class AMQP091Client:
    def __init__(self, node):
        self.connection = node.connect()
        self.channel, self.close = self.connection.channel(), self.connection.close
        self.channel.confirm_delivery()
        self.channel.basic_qos(prefetch_count=100)

    def publish(self, name, message):
        self.channel.basic_publish("amq.topic", name, message["body"], ExactProperties(message), mandatory=True)

    def subscribe(self, name, is_stream):
        arguments = {"x-stream-offset": "first"} if is_stream else {}
        self.deliveries = self.channel.consume(name, arguments=arguments, inactivity_timeout=20)

    def receive(self):
        method, properties, body = next(self.deliveries)
        assert method, "no message arrived"
        self.channel.basic_ack(method.delivery_tag)
        return {**properties.message, "body": body}


# AMQP 1.0

HEADER, ANNOTATIONS, PROPERTIES, APPLICATION_PROPERTIES, DATA, SEQUENCE, VALUE, FOOTER = 0x70, *range(0x72, 0x79)
LIST_SECTION_FIELDS = {
    HEADER: ["durable", "priority", "ttl"],
    PROPERTIES: [
        "message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
        "absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id"]}
MAP_SECTION_KEYS = {
    ANNOTATIONS: ("Annotation ", symbol), APPLICATION_PROPERTIES: ("Application property ", str),
    FOOTER: ("Footer ", symbol)}


def encode_section(code, value):
    data = proton.Data()
    data.put_object(Described(ulong(code), value))
    return bytes(data.encode())


def encode_sections(message):
    """The body is bytes for one data section, or a list of sections, each of which is a code and a value."""
    body = message["body"]
    sections = [(DATA, body)] if isinstance(body, bytes) else list(body)
    sections += [(code, [message.get(name) for name in names]) for code, names in LIST_SECTION_FIELDS.items()]
    for code, (prefix, kind) in MAP_SECTION_KEYS.items():
        if entries := items_with_prefix(prefix, message):
            sections.append((code, {kind(name): value for name, value in entries.items()}))
    return b"".join(encode_section(*section) for section in sorted(sections, key=lambda section: section[0]))


def copy_memoryviews(value):
    """Proton returns a binary value as a view of memory that it frees."""
    if isinstance(value, memoryview):
        return bytes(value)
    if isinstance(value, dict):
        return {key: copy_memoryviews(item) for key, item in value.items()}
    return [copy_memoryviews(item) for item in value] if isinstance(value, list) else value


def decode_sections(encoded):
    message, body, codes = {}, [], []
    while encoded:
        data = proton.Data()
        encoded = encoded[data.decode(encoded):]
        data.rewind()
        data.next()
        section = data.get_object()
        code, value = int(section.descriptor), copy_memoryviews(section.value)
        codes.append(code)
        if code in LIST_SECTION_FIELDS:
            message |= {
                name: item for name, item in zip(LIST_SECTION_FIELDS[code], value, strict=False) if item is not None}
        elif code in MAP_SECTION_KEYS:
            assert all(type(key) is MAP_SECTION_KEYS[code][1] for key in value), value
            message |= {MAP_SECTION_KEYS[code][0] + key: item for key, item in value.items()}
        else:
            body.append((code, value))
    assert codes == sorted(codes)
    return {**message, "body": body[0][1] if [code for code, _ in body] == [DATA] else body}


class EncodedMessage(proton.Message):
    """Proton would encode a message in its own way, and has no footer."""

    def __init__(self, encoded):
        super().__init__()
        self.encode = lambda: encoded


class AMQP10Client:
    """`encoded` has the bytes of the last message that it received."""

    def __init__(self, node):
        self.client = amqp10.Client(node.amqp)
        self.close = self.client.close

    def publish(self, name, message):
        self.client.publish(amqp10.exchange_address("amq.topic", name), EncodedMessage(encode_sections(message)))

    def subscribe(self, name, is_stream):
        options = [amqp10.source_filters({"rabbitmq:stream-offset-spec": "first"})] if is_stream else []
        self.receiver = self.client.receiver(amqp10.queue_address(name), *options)

    def receive(self):
        message, delivery = self.receiver.receive()
        self.encoded = message.encoded
        self.receiver.settle(delivery)
        return decode_sections(self.encoded)


class StreamClient:
    """`encoded` has the bytes of the last message that it received."""

    def __init__(self, node):
        self.wire = StreamWire(socket.create_connection(("127.0.0.1", node.stream), timeout=20))
        self.close, self.entries = self.wire.stream.close, []
        assert self.wire.log_in() == 1

    def publish(self, name, message):
        assert self.wire.declare_publisher(0, name) == 1
        self.wire.publish(0, [(1, stream_wire.entry(encode_sections(message)))])
        assert self.wire.confirms(1) == [1]
        assert self.wire.request(stream_wire.DELETE_PUBLISHER, b"\0")[0] == 1

    def subscribe(self, name, is_stream):
        assert is_stream and self.wire.subscribe(0, name) == 1

    def receive(self):
        self.entries = self.entries or self.wire.chunk().entries
        self.encoded = self.entries.pop(0)
        return decode_sections(self.encoded)


# STOMP and MQTT


class STOMPClient:
    def __init__(self, node):
        self.stomp = Stomp.open(node.stomp).login()
        self.close = self.stomp.close

    def publish(self, name, message):
        headers = {key: value for key, value in message.items() if key != "body"}
        self.stomp.send("SEND", headers, message["body"], destination=f"/exchange/amq.topic/{name}")

    def subscribe(self, name, is_stream):
        offset = "first" if is_stream else None
        self.stomp.subscribe(f"/amq/queue/{name}", ack="client-individual", prefetch_count=100, x_stream_offset=offset)

    def receive(self):
        frame = self.stomp.message()
        self.stomp.settle("ACK", frame)
        return {**frame.headers, "body": frame.body}


MQTT_PROPERTIES = {
    "Message Expiry Interval": "message_expiry", "Correlation Data": "correlation_data", "Content Type": "content_type",
    "Response Topic": "response_topic"}


class MQTTClient:
    def __init__(self, node):
        self.mqtt = MQTT.open(node.mqtt).connect()
        self.close = self.mqtt.close

    def publish(self, name, message):
        properties = {property_name: message[key] for key, property_name in MQTT_PROPERTIES.items() if key in message}
        pairs = list(items_with_prefix("User property ", message).items())
        assert self.mqtt.publish(name, message["body"], message.get("QoS", 1), user_properties=pairs, **properties) == 0

    def subscribe(self, name, is_stream):
        assert not is_stream
        self.mqtt.subscribe(name)

    def receive(self):
        packet = self.mqtt.take()
        message = {f"User property {name}": value for name, value in packet.properties.pop("user_properties", [])}
        keys = {property_name: key for key, property_name in MQTT_PROPERTIES.items()}
        message |= {keys[property_name]: value for property_name, value in packet.properties.items()}
        return {**message, "QoS": packet.qos, "body": packet.payload}
