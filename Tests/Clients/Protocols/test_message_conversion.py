"""Publishes with each protocol and consumes with each protocol.

The tables of the manual's message conversion reference say what must arrive. This file has a sample for each row.
"""
import contextlib
import decimal
import itertools
import uuid

import amqp10
import conversion_clients as clients
import manual
import pika
import proton
import pytest
from conversion_clients import DATA, SEQUENCE, VALUE, encode_section, encode_sections
from mqtt_clients import MQTTCluster
from proton import (
    byte,
    char,
    decimal32,
    decimal64,
    decimal128,
    float32,
    int32,
    short,
    symbol,
    timestamp,
    ubyte,
    uint,
    ulong,
    ushort,
)
from single import free_port

ARTICLE = "reference/message-conversion"
AMQP091, AMQP10, STOMP, MQTT, STREAM = "AMQP 0-9-1", "AMQP 1.0", "STOMP", "MQTT", "stream protocol"
CLIENTS = {
    AMQP091: clients.AMQP091Client, AMQP10: clients.AMQP10Client, STOMP: clients.STOMPClient, MQTT: clients.MQTTClient,
    STREAM: clients.StreamClient}
# A stream protocol client publishes only to streams, which an MQTT client cannot read.
PAIRS = [pair for pair in itertools.product(CLIENTS, repeat=2) if pair != (STREAM, MQTT)]
UUID = uuid.UUID("00112233-4455-6677-8899-aabbccddeeff")

# The fields that the broker adds to every delivery, and those that it attaches to make a round trip lossless.
DELIVERY = {
    "Annotation x-exchange", "Annotation x-routing-key", "Annotation x-stream-offset", "Header x-stream-offset",
    "x-stream-offset", "subscription", "destination", "ack", "redelivered", "content-length"}
ATTACHED_KEYS = {"Header x-opt-amqp-sections", "Annotation x-opt-basic-properties", "Annotation x-opt-no-delivery-mode"}


def table_column(protocol):
    return AMQP10 if protocol == STREAM else protocol


def manual_table(title):
    """Returns the rows of the table in a section of the manual. Cells lose their backticks, and "None" is None."""
    lines = [line for line in manual.sections(ARTICLE)[title].splitlines() if line.startswith("| ")]
    heads, *rows = [[cell.strip().replace("`", "") for cell in line.split("|")[1:-1]] for line in lines]
    return [{head: None if cell == "None" else cell for head, cell in zip(heads, row, strict=True)} for row in rows]


def with_types(value):
    """Pairs values with their types for a comparison, because Proton's numbers and symbols subclass Python's."""
    if isinstance(value, dict):
        return {key: with_types(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [with_types(item) for item in value]
    if isinstance(value, proton.Array):
        return "array", value.type, with_types(value.elements)
    return type(value).__name__, value


def without(keys, message):
    return {key: value for key, value in message.items() if key not in keys}


class Route:
    """A queue or a stream that is bound to `amq.topic`, with a publisher and a consumer."""

    def __init__(self, node, opened, publisher, consumer):
        self.name, is_stream = uuid.uuid4().hex, STREAM in (publisher, consumer)
        if consumer != MQTT:
            node.declare(self.name, {"x-queue-type": "stream"} if is_stream else None)
            with node.channel() as channel:
                channel.queue_bind(self.name, "amq.topic", self.name)
        self.publisher, self.consumer = (
            opened.enter_context(contextlib.closing(CLIENTS[each](node))) for each in (publisher, consumer))
        self.consumer.subscribe(self.name, is_stream)
        self.added = DELIVERY | ({"message-id"} if consumer == STOMP else set())

    def carry(self, message):
        """Returns the message as it arrives."""
        self.publisher.publish(self.name, message)
        return self.consumer.receive()

    def convert(self, message):
        """Returns the message as it arrives, without what the broker has added."""
        return without(self.added | ATTACHED_KEYS, self.carry(message))


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    port = free_port()
    cluster = MQTTCluster(tmp_path_factory.mktemp("conversion"), 1, f"stream.listeners.tcp.1=127.0.0.1:{port}")
    with cluster:
        cluster[0].stream = port
        yield cluster[0]


@pytest.fixture
def route(broker, monkeypatch):
    clients.keep_exact_types(monkeypatch)
    with contextlib.ExitStack() as opened:
        yield lambda *protocols: Route(broker, opened, *protocols)


# Properties


def text(value):
    return ("S", value), value, value, value


# For each row, the same value in AMQP 0-9-1, AMQP 1.0, STOMP and MQTT.
PROPERTIES = {
    "delivery_mode": (2, True, "true", 1),
    "priority": (7, ubyte(7), "7", None),
    "expiration": ("600000", uint(600_000), "600000", 600),
    "message_id": (UUID.urn, UUID, UUID.urn.replace(":", r"\c"), None),
    "correlation_id": ("request", "request", "request", b"request"),
    "user_id": ("guest", b"guest", "guest", None),
    "reply_to": ("replies", "/queues/replies", "replies", None),
    "content_type": ("text/plain", symbol("text/plain"), "text/plain", "text/plain"),
    "content_encoding": ("identity", symbol("identity"), "identity", None),
    "timestamp": (1_700_000_000, timestamp(1_700_000_000_000), "1700000000", None),
    "app_id": ("shop", "shop", "shop", None),
    "type": ("order", "order", "order", None),
    "cluster_id": ("east", None, None, None),
    "Header NAME": text("é"),
    "Header x-NAME": text("other"),
    "Header CC": (("A", [("S", "copy")]), ["copy"], None, None),
    "Header x-reply-to-topic": (("S", "a.b"), "a.b", "a.b", "a/b"),
    "Header x-opt-amqp-to": text("/queues/somewhere"),
    "Header x-opt-amqp-subject": text("news"),
    "Header x-opt-amqp-absolute-expiry-time": (
        ("l", 4_000_000_000_123), timestamp(4_000_000_000_123), "4000000000123", "4000000000123"),
    "Header x-opt-amqp-group-sequence": (("i", 5), uint(5), "5", "5"),
    "Header x-opt-amqp-reply-to-group-id": text("group"),
}
EXPIRY = {"expiration", "ttl", "Message Expiry Interval"}


def message_with_all_properties(protocol, known_to=None):
    """Returns a message with each property that the manual names for this protocol, and also for `known_to`."""
    index = [AMQP091, AMQP10, STOMP, MQTT].index(table_column(protocol))
    return {"body": b"body"} | {
        row[table_column(protocol)]: PROPERTIES[row[AMQP091]][index] for row in manual_table("Properties")
        if row[table_column(protocol)] and row[table_column(known_to or protocol)]}


def assert_equal(arrived, expected):
    """Compares messages. The consumer may get the remaining time to live instead of the original one."""
    for key in EXPIRY & arrived.keys() & expected.keys():
        assert 0.9 * int(expected[key]) <= int(arrived[key]) <= int(expected[key])
        arrived = {**arrived, key: type(arrived[key])(expected[key])}
    assert with_types(arrived) == with_types(expected)


@pytest.mark.parametrize(("publisher", "consumer"), PAIRS)
def test_properties_are_converted_as_documented(route, publisher, consumer):
    expected = message_with_all_properties(consumer, known_to=publisher)
    if consumer == STOMP and "reply-to" in expected:
        expected |= {"reply-to": "/reply-queue/replies", "amqp-message-id": UUID.urn}
    if consumer == AMQP091 and publisher in (STOMP, MQTT):
        expected |= {key: ("S", str(value[1])) for key, value in expected.items() if key.startswith("Header ")}
    assert_equal(route(publisher, consumer).convert(message_with_all_properties(publisher)), expected)


@pytest.mark.parametrize(("sent", "expected"), [
    (ulong(7), {"message_id": "7", "correlation_id": "7"}),
    (b"\xff", {"Header x-message-id": ("x", b"\xff"), "Header x-correlation-id": ("x", b"\xff")}),
    ("i" * 256, {"Header x-message-id": ("S", "i" * 256), "Header x-correlation-id": ("S", "i" * 256)}),
], ids=["ulong", "binary", "long"])
def test_ids_that_are_not_short_strings_are_converted_for_amqp091(route, sent, expected):
    arrived = route(AMQP10, AMQP091).convert({"message-id": sent, "correlation-id": sent, "body": b""})
    assert arrived == {**expected, "delivery_mode": 1, "body": b""}


# Types

# For each type: a sample value, its value in the other AMQP version, and its text form.
AMQP091_VALUES = {
    "V": (None, None, None), "t": (True, True, "true"), "b": (-8, -8, "-8"), "B": (200, 200, "200"),
    "s": (-300, -300, "-300"), "u": (60_000, 60_000, "60000"), "I": (-70_000, -70_000, "-70000"),
    "i": (2**31, 2**31, "2147483648"), "l": (-2**40, -2**40, "-1099511627776"), "f": (0.5, 0.5, "0.5"),
    "d": (0.1, 0.1, "0.1"), "D": ((2, 150), 1.5, None), "T": (9, 9_000, "9"), "S": ("é", "é", "é"),
    "x": (b"raw", b"raw", "raw"), "A": ([("S", "a"), ("l", 1)], ["a", 1], None),
    "F": ({"a": ("F", {"b": ("t", False)})}, {"a": {"b": False}}, None)}
AMQP10_VALUES = {
    "null": (None, None, None), "boolean": (True, True, "true"), "byte": (byte(-8), -8, "-8"),
    "ubyte": (ubyte(200), 200, "200"), "short": (short(-300), -300, "-300"),
    "ushort": (ushort(60_000), 60_000, "60000"), "int": (int32(-7), -7, "-7"), "uint": (uint(7), 7, "7"),
    "long": (-7, -7, "-7"), "ulong": (ulong(7), 7, "7"), "float": (float32(0.5), 0.5, "0.5"),
    "double": (0.1, 0.1, "0.1"), "decimal32": (decimal32(0x31323334), b"1234", "1234"),
    "decimal64": (decimal64(0x3132333435363738), b"12345678", "12345678"),
    "decimal128": (decimal128(b"0123456789abcdef"), b"0123456789abcdef", "0123456789abcdef"),
    "char": (char("é"), 233, "233"), "timestamp": (timestamp(9_123), 9, "9"), "uuid": (UUID, UUID.urn, UUID.urn),
    "binary": (b"raw", b"raw", "raw"), "string": ("é", "é", "é"), "symbol": (symbol("s"), "s", "s"),
    "list": (["a", ulong(1)], [("S", "a"), ("l", 1)], None),
    "array": (proton.Array(proton.UNDESCRIBED, proton.Data.LONG, 1, 2), [("l", 1), ("l", 2)], None),
    "map": ({symbol("a"): ulong(1)}, {"a": ("l", 1)}, None)}
COMPOUND = {"list", "array", "map"}


def amqp091_types():
    """Returns a message with two headers of each type."""
    return {"delivery_mode": 2, "body": b""} | {
        f"Header {prefix}{type_code}": (type_code, values[0])
        for type_code, values in AMQP091_VALUES.items() for prefix in ("", "x-")}


def amqp10_types():
    """Returns a message with an annotation of each type, and an application property of each simple type."""
    return {"durable": True, "body": b""} | {
        f"Annotation x-{kind}": values[0] for kind, values in AMQP10_VALUES.items()} | {
        f"Application property {kind}": values[0] for kind, values in AMQP10_VALUES.items() if kind not in COMPOUND}


def as_text(consumer, cell, names, value):
    assert cell in ("Text", None)
    return {("User property " if consumer == MQTT else "") + name: value for name in names if cell}


DURABLE = {AMQP091: {"delivery_mode": 2}, AMQP10: {"durable": True}, STOMP: {"persistent": "true"}, MQTT: {"QoS": 1}}


def documented_amqp10_types():
    """Returns each AMQP 1.0 type with the manual's row for the AMQP 0-9-1 type that it becomes."""
    rows = {row[AMQP091][-1]: row for row in manual_table("Types of AMQP 0-9-1")}
    return [(kind, rows[row[AMQP091]]) for row in manual_table("Types of AMQP 1.0") for kind in row[AMQP10].split(", ")]


def test_the_manual_has_a_row_for_each_sample():
    assert [row[AMQP091] for row in manual_table("Properties")] == list(PROPERTIES)
    assert [row[AMQP091][-1] for row in manual_table("Types of AMQP 0-9-1")] == list(AMQP091_VALUES)
    assert sorted(kind for kind, _ in documented_amqp10_types()) == sorted(AMQP10_VALUES)
    assert [row[AMQP10] for row in manual_table("Bodies")] == list(BODIES)
    attached_keys = {f"{row['Attached as']} {row['Name']}" for row in manual_table("Round trips")}
    assert attached_keys == ATTACHED_KEYS | {"Header x-opt-amqp-body"}


@pytest.mark.parametrize("consumer", [AMQP10, STOMP, MQTT, STREAM])
def test_amqp091_field_types_are_converted_as_documented(route, consumer):
    expected = {**DURABLE[table_column(consumer)], "body": b""}
    for row in manual_table("Types of AMQP 0-9-1"):
        type_code, cell = row[AMQP091][-1], row[table_column(consumer)]
        _, value, value_as_text = AMQP091_VALUES[type_code]
        if consumer in (STOMP, MQTT):
            expected |= as_text(consumer, cell, [type_code, f"x-{type_code}"], value_as_text)
            continue
        value = None if cell == "null" else type(AMQP10_VALUES[cell][0])(value)
        expected[f"Annotation x-{type_code}"] = value
        if cell in COMPOUND:
            expected.setdefault("Annotation x-opt-headers", {})[type_code] = value
        else:
            expected[f"Application property {type_code}"] = value
    assert_equal(route(AMQP091, consumer).convert(amqp091_types()), expected)


CONVERTED_PAIRS = [pair for pair in PAIRS if table_column(pair[0]) == AMQP10 != table_column(pair[1])]


@pytest.mark.parametrize(("publisher", "consumer"), CONVERTED_PAIRS)
def test_amqp10_types_are_converted_as_documented(route, publisher, consumer):
    expected = {**DURABLE[consumer], "body": b""}
    for kind, row in documented_amqp10_types():
        cell = row[consumer]
        _, value, value_as_text = AMQP10_VALUES[kind]
        names = [f"x-{kind}"] + ([] if kind in COMPOUND else [kind])
        if consumer == AMQP091:
            expected |= {f"Header {name}": (cell[-1], value) for name in names}
        else:
            expected |= as_text(consumer, cell, names, value_as_text)
    assert_equal(route(publisher, consumer).convert(amqp10_types()), expected)


# Bodies

BODIES = {
    "One data section": b"bytes", "Several data sections": [(DATA, b"by"), (DATA, b"tes")],
    "A value that is a string": [(VALUE, "bytes")], "A value that is binary": [(VALUE, b"bytes")],
    "Any other value": [(VALUE, {"a": ulong(1)})], "sequence sections": [(SEQUENCE, [1]), (SEQUENCE, ["b"])],
    "No body": []}


@pytest.mark.parametrize(("publisher", "consumer"), CONVERTED_PAIRS)
def test_bodies_are_converted_as_documented(route, publisher, consumer):
    path = route(publisher, consumer)
    for row in manual_table("Bodies"):
        sections, description = BODIES[row[AMQP10]], row["The body in other protocols"]
        if description == "The encoded sections":
            body = b"".join(encode_section(*section) for section in sections)
        else:
            body = {"Its bytes": b"bytes", "Their bytes, joined": b"bytes", "Empty": b""}[description]
        expected = {**DURABLE[consumer], "body": body}
        if cell := row["Header x-opt-amqp-body"]:
            layout = cell.split()[-1]
            expected |= (
                {"Header x-opt-amqp-body": ("S", layout)} if consumer == AMQP091
                else as_text(consumer, "Text", ["x-opt-amqp-body"], layout))
        if row["type"] and consumer != MQTT:
            expected["type"] = row["type"]
        assert path.convert({"durable": True, "body": sections}) == expected, row


# Round trips


def amqp10_messages():
    """Returns messages with everything that a plain mapping to AMQP 0-9-1 would lose."""
    full = message_with_all_properties(AMQP10) | amqp10_types() | {
        "creation-time": timestamp(1_700_000_000_123), "reply-to": "/exchanges/e/k", "Footer x-sum": b"\0\xff",
        "Application property x-not-an-annotation": ulong(2**64 - 1), "Application property " + "n" * 256: 1}
    ids = [ulong(7), "7", UUID, UUID.urn, b"\xff", "i" * 256]
    return [{**full, "body": body} for body in BODIES.values()] + [
        {"durable": True, "message-id": each, "correlation-id": each, "body": b"body"} for each in ids]


def amqp091_messages():
    """Returns messages with everything that a plain mapping to AMQP 1.0 would lose."""
    not_utf8 = clients.to_text(b"\xff\xfe")
    return [
        message_with_all_properties(AMQP091) | amqp091_types(), {"body": b"no properties"},
        {"delivery_mode": 1, "body": b""},
        {"message_id": UUID.urn[:9] + UUID.urn[9:].upper(), "timestamp": 2**63, "body": b""},
        {"type": "amqp-1.0", "body": encode_section(VALUE, "text")},
        {"Header x-exchange": ("S", "own"), "Header t": ("F", {"d": ("D", (1, 5))}), "body": b""},
        {name: not_utf8 for name in ("content_type", "correlation_id", "reply_to", "message_id", "type", "app_id")}
        | {f"Header {not_utf8}": ("t", True), "Header text": ("S", not_utf8), "body": b"\xff"}]


@pytest.mark.parametrize(("first", "second"), [
    (AMQP10, AMQP091), (STREAM, AMQP091), (AMQP091, AMQP10), (AMQP091, STREAM)])
def test_a_round_trip_loses_nothing(route, first, second):
    outbound, back = route(first, second), route(second, first)
    for message in amqp091_messages() if first == AMQP091 else amqp10_messages():
        returned = back.carry(outbound.carry(message))
        assert_equal(without(DELIVERY, returned), message)


@pytest.mark.parametrize(("publisher", "consumer"), list(itertools.product([AMQP10, STREAM], repeat=2)))
def test_the_bare_message_is_unchanged_between_amqp10_clients(route, publisher, consumer):
    path = route(publisher, consumer)
    for message in amqp10_messages():
        assert_equal(without(DELIVERY, path.carry(message)), message)
        sent = encode_sections(message)
        assert path.consumer.encoded.endswith(sent[sent.index(bytes([0, 0x53, clients.PROPERTIES])):])


def test_round_trip_through_pika_and_proton_is_lossless(broker, name):
    broker.declare(name)
    address = amqp10.queue_address(name)
    with contextlib.closing(amqp10.Client(broker.amqp)) as client, broker.channel() as channel:
        channel.confirm_delivery()
        values = {"count": ulong(7), "id": UUID, "time": timestamp(9_123), "name": symbol("s"), "letter": char("é")}
        client.publish(address, proton.Message("text", id=ulong(1), subject="s", creation_time=1.5, properties=values))
        [(_, fields, body)] = broker.take(name, 1)
        assert body == b"text"
        channel.basic_publish("", name, body, fields)
        [message] = client.take(address)
        assert with_types(message.properties) == with_types(values)
        assert (message.body, message.id, message.subject, message.creation_time) == ("text", 1, "s", 1.5)

        fields = pika.BasicProperties(type="order", cluster_id="east", headers={
            "price": decimal.Decimal("1.50"), "items": [1, {"name": "a"}], "x-raw": b"\xff"})
        channel.basic_publish("", name, b"body", fields)
        client.publish(address, *client.take(address))
        assert [delivery[1:] for delivery in broker.take(name, 1)] == [(fields, b"body")]


def test_a_value_that_the_application_changes_wins_over_its_original(route):
    sent = {"durable": True, "message-id": ulong(1), "correlation-id": ulong(2), "body": [(VALUE, "old")]}
    changed = route(AMQP10, AMQP091).carry(sent) | {"message_id": "new", "body": b"new"}
    assert_equal(route(AMQP091, AMQP10).convert(changed), sent | {"message-id": "new", "body": [(VALUE, "new")]})


@pytest.mark.parametrize(("publisher", "consumer"), list(itertools.product([AMQP091, AMQP10], repeat=2)))
def test_death_history_of_a_dead_letter_is_converted(route, broker, publisher, consumer):
    path, first = route(publisher, consumer), uuid.uuid4().hex
    broker.declare(first, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": path.name})
    with broker.channel() as channel:
        channel.queue_bind(first, "amq.topic", first)
    path.publisher.publish(first, {"expiration": "1", "ttl": uint(1), "body": b"body"})
    arrived = path.consumer.receive()
    assert arrived["body"] == b"body" and not EXPIRY & arrived.keys()
    if consumer == AMQP091:
        [(_, death)] = arrived["Header x-death"][1]
        assert death.pop("time")[0] == "T" and death == {
            "count": ("l", 1), "reason": ("S", "expired"), "queue": ("S", first), "exchange": ("S", "amq.topic"),
            "routing-keys": ("A", [("S", first)]), "original-expiration": ("S", "1")}
        return
    [death] = arrived["Annotation x-opt-deaths"].elements
    assert arrived["Annotation x-first-death-queue"] == first
    assert with_types(death.pop("first-time")) == with_types(timestamp(death.pop("last-time")))
    assert with_types(death) == with_types({
        "queue": first, "reason": symbol("expired"), "count": ulong(1), "exchange": "amq.topic", "ttl": uint(1),
        "routing-keys": proton.Array(proton.UNDESCRIBED, proton.Data.STRING, first)})
