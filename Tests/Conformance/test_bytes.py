"""Routing keys, properties and headers are bytes: the consumer gets what the publisher sent, on every path."""
import struct

import pytest
from broker import differs, outcome, path, wait_for
from raw import BASIC, Client
from wire import long, method, short

# A binary UUID, as client libraries for C, Go or Ruby send it.
UUID = bytes.fromhex("8f01c328e9000dff0a9f00fe80bfc0c1")
LATIN = "café".encode("latin-1")
TEXTS = {"content_type": 15, "content_encoding": 14, "correlation_id": 10, "reply_to": 9, "message_id": 7, "type": 5,
         "app_id": 3, "cluster_id": 2}
SIZES = {b"t": 1, b"b": 1, b"B": 1, b"s": 2, b"u": 2, b"I": 4, b"i": 4, b"l": 8, b"L": 8, b"f": 4, b"d": 8, b"D": 5,
         b"T": 8, b"V": 0}
VALUES = {
    b"t\1", b"b\x80", b"B\xff", b"s\x80\0", b"u\xff\xff", b"I" + b"\xff" * 4, b"i" + b"\xff" * 4, b"l" + b"\xff" * 8,
    b"f\x3f\xc0\0\0", b"d\x3f\xf8" + b"\0" * 6, b"D\2\0\0\0\1", b"S" + long(LATIN), b"x" + long(b"\0\xff"),
    b"T" + b"\0" * 8, b"V", b"A" + long(b"t\1Vl" + b"\1" * 8), b"F" + long(short(LATIN) + b"t\1")}


def parse_field_table(table):
    """Returns the names and values of a field table, as bytes."""
    found = {}
    while table:
        end = 1 + table[0]
        name, kind = table[1:end], table[end:end + 1]
        size = SIZES.get(kind)
        if size is None:
            size = 4 + struct.unpack(">I", table[end + 1:end + 5])[0]
        found[name], table = table[end:end + 1 + size], table[end + 1 + size:]
    return found


def parse_header(header):
    """Returns the short-string properties of a content header by flag bit, and its headers."""
    flags, rest = struct.unpack(">H", header[12:14])[0], header[14:]
    texts, headers = {}, {}
    for bit in range(15, 1, -1):
        if not flags & 1 << bit:
            continue
        size = {13: 4, 12: 1, 11: 1, 6: 8}.get(bit, 1)
        if bit == 13:
            size += struct.unpack(">I", rest[:4])[0]
            headers = parse_field_table(rest[4:size])
        elif size == 1 and bit not in (12, 11):
            size += rest[0]
            texts[bit] = rest[1:size]
        rest = rest[size:]
    assert not rest
    return texts, headers


def properties(headers=None, **texts):
    """Returns the property flags and the property list, as keyword arguments for `publish`."""
    flags, written = 0, b""
    values = {TEXTS[name]: short(value) for name, value in texts.items()}
    if headers is not None:
        values[13] = long(b"".join(short(name) + value for name, value in headers.items()))
    for bit in sorted(values, reverse=True):
        flags, written = flags | 1 << bit, written + values[bit]
    return {"flags": flags, "properties": written}


ALL_TEXTS = dict.fromkeys(TEXTS, UUID)
SENT = {bit: UUID for bit in TEXTS.values()}


@pytest.fixture
def client(broker):
    client = Client(broker).open().open_channel()
    client.confirm_select()
    yield client
    client.socket.close()


@pytest.fixture
def new_reader(broker):
    """Opens clients with a frame_max of 8,192 bytes."""
    def open_reader():
        client = Client(broker)
        client.start()
        client.login()
        client.tune(frame_size=8_192)
        client.open_vhost()
        opened.append(client.open_channel())
        return client

    opened = []
    yield open_reader
    for client in opened:
        client.socket.close()


def message(client):
    """Returns the method ID, the routing key and the content header of the next message."""
    _, _, number, arguments = client.next()
    # deliver: tag, number, redelivered; get-ok: number, redelivered; return: code, text
    start = {60: 1 + arguments[0] + 9, 71: 9, 50: 3 + arguments[2]}[number]
    key = start + 1 + arguments[start]
    kind, _, header = client.frame()
    assert kind == 2
    return number, arguments[key + 1:key + 1 + arguments[key]], header


def get(client, queue, auto_ack=True):
    def found():
        client.send(method(1, BASIC, 70, struct.pack(">H", 0) + short(queue.encode()) + bytes([auto_ack])))
        payload = client.frame()[2]
        if payload[:4] == struct.pack(">HH", BASIC, 72):
            return None
        start = 13
        key = start + 1 + payload[start]
        header = client.frame()[2]
        if struct.unpack(">Q", header[4:12])[0]:
            client.frame()
        return payload[key + 1:key + 1 + payload[key]], header, struct.unpack(">Q", payload[4:12])[0]

    return wait_for(found, what=f"a message in {queue}")


def test_non_utf8_properties_survive_deliveries_and_gets(client, queue):
    name = queue()
    client.publish("", name, b"x", **properties(**ALL_TEXTS))
    client.confirms(1)
    _, header, tag = get(client, name, auto_ack=False)
    assert parse_header(header) == (SENT, {})
    client.send(method(1, BASIC, 90, struct.pack(">QB", tag, 1)))
    client.consume(name)
    _, _, header = message(client)
    assert parse_header(header)[0] == SENT and b"x-acquired-count" in parse_header(header)[1]


def test_non_utf8_routing_key_survives_a_topic_exchange_and_a_return(client, queue, exchange):
    name = queue()
    topic = exchange("topic", (name, "a.*"))
    client.publish(topic, b"b." + LATIN, b"", mandatory=True, **properties(**ALL_TEXTS))
    client.publish(topic, b"a." + LATIN, b"x", mandatory=True, **properties(**ALL_TEXTS))
    number, key, header = message(client)
    assert (number, key, parse_header(header)) == (50, b"b." + LATIN, (SENT, {}))
    client.confirms(2)
    assert get(client, name)[0] == b"a." + LATIN


def test_dead_letter_keeps_its_non_utf8_key_properties_and_headers(client, queue, exchange):
    dead_queue = queue()
    name = queue(dead_letter_exchange=exchange("topic", (dead_queue, "#")))
    topic = exchange("topic", (name, "#"))
    headers = {LATIN: b"S" + long(b"1"), "cafè".encode("latin-1"): b"S" + long(b"2")}
    headers |= {b"h%d" % number: value for number, value in enumerate(sorted(VALUES))}
    client.publish(topic, LATIN, b"x", **properties(headers, **ALL_TEXTS))
    client.confirms(1)
    tag = get(client, name, auto_ack=False)[2]
    client.send(method(1, BASIC, 90, struct.pack(">QB", tag, 0)))
    key, header, _ = get(client, dead_queue)
    texts, found = parse_header(header)
    assert (key, texts) == (LATIN, SENT)
    assert {name: value for name, value in found.items() if not name.startswith(b"x-")} == headers
    assert b"S" + long(LATIN) in found[b"x-death"]


def test_non_utf8_cc_keys_are_routed(client, queue, exchange):
    name = queue()
    topic = exchange("topic", (name, "b.*"))
    headers = {b"CC": b"A" + long(b"S" + long(b"b." + LATIN))}
    client.publish(topic, b"a", b"x", **properties(headers))
    client.confirms(1)
    assert parse_header(get(client, name)[1])[1] == headers


def test_headers_binding_matches_non_utf8_values_exactly(client, queue):
    name = queue()
    arguments = short(b"x-match") + b"S" + long(b"all") + short(b"place") + b"S" + long(LATIN)
    client.call(50, 20, struct.pack(">H", 0) + short(name.encode()) + short(b"amq.headers") + b"\0\0" + long(arguments))
    for place in (b"caf\xe8", LATIN):
        client.publish("amq.headers", b"", b"x", **properties({b"place": b"S" + long(place)}))
    client.confirms(2)
    assert parse_header(get(client, name)[1])[1] == {b"place": b"S" + long(LATIN)}


def test_non_utf8_queue_name_closes_the_connection(broker):
    client = Client(broker).open().open_channel()
    client.send(method(1, 50, 10, struct.pack(">H", 0) + short(LATIN) + b"\0" + long(b"")))
    assert client.closed()[:2] == ("connection", 501)


@pytest.mark.parametrize("bit", [8, 4], ids=["expiration", "user_id"])
def test_non_utf8_expiration_or_user_id_closes_the_channel(broker, queue, bit):
    client = Client(broker).open().open_channel()
    client.publish("", queue(), b"x", flags=1 << bit, properties=short(UUID))
    assert client.closed()[:2] == ("channel", 406)


@differs("messages with non-UTF-8 properties can be fetched over HTTP", rabbitmq=500, warren=200)
def test_getting_a_message_with_non_utf8_properties_over_http(http, client, queue, expected):
    name = queue()
    client.publish("", name, b"x", **properties({LATIN: b"t\1"}, correlation_id=b"a" + LATIN))
    client.confirms(1)
    get_request = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
    status, shown = http.request("POST", f"queues/{path('/', name)}/get", get_request)
    assert status == expected
    if status == 200:
        assert shown[0]["properties"] == {"correlation_id": "acaf\ufffd", "headers": {"caf\ufffd": True}}


@differs("no frame exceeds the client's frame_max", rabbitmq=[{}, {7: b"2"}], warren=[{7: b"2"}, {7: b"3"}])
def test_client_with_a_small_frame_max_skips_a_message_with_larger_headers(client, new_reader, queue, expected):
    name = queue()
    large = {b"trace": b"S" + long(b"t" * 9_000)}
    client.publish("", name, b"", **properties(large))
    client.publish("", name, b"", **properties(message_id=b"2"))
    client.publish("", name, b"", **properties(message_id=b"3"))
    client.confirms(3)
    small = new_reader()
    assert parse_header(get(small, name)[1])[0] == expected[0]
    small.call(BASIC, 10, struct.pack(">IHB", 0, 1, 0))
    small.consume(name)
    _, _, header = message(small)
    assert parse_header(header)[0] == expected[1]
    small.socket.close()
    if expected[0]:
        assert parse_header(get(client, name)[1])[1].items() >= large.items()


@differs("no frame exceeds the client's frame_max", rabbitmq=False, warren=True)
def test_headers_added_by_the_broker_are_trimmed_to_fit_frame_max(client, new_reader, queue, expected):
    dead_queue = queue()
    name = queue(dead_letter_exchange="", dead_letter_routing_key=dead_queue)
    sent = {b"trace": b"S" + long(b"t" * 8_100)}
    client.publish("", name, b"", **properties(sent))
    client.confirms(1)
    small = new_reader()
    tag = get(small, name, auto_ack=False)[2]
    small.send(method(1, BASIC, 90, struct.pack(">QB", tag, 0)))
    header = get(small, dead_queue)[1]
    assert (len(header) <= 8_184) == expected
    assert parse_header(header)[1].items() >= sent.items()


def declare(client, name):
    """Declares a queue, and returns the name in `queue.declare-ok`."""
    answer = client.call(50, 10, struct.pack(">H", 0) + short(name.encode()) + b"\2" + long(b""))
    return answer[1:1 + answer[0]].decode()


@pytest.mark.parametrize("ends", ["\n", "\r\n", "\r"])
def test_line_breaks_are_stripped_from_names(broker, channel, client, fresh, ends):
    queue, exchange = fresh("queue"), fresh("exchange")
    declare(client, queue + ends)
    channel.exchange_declare(exchange + ends, "fanout")
    channel.queue_bind(queue + ends, exchange + ends)
    broker.publish("", b"x", exchange=exchange, mandatory=True)
    assert wait_for(lambda: channel.basic_get(queue, auto_ack=True)[2]) == b"x"
    channel.queue_delete(queue + ends)
    assert not broker.has(queue)


@differs("line breaks in names are ignored everywhere", rabbitmq="", warren="\n")
def test_declare_ok_echoes_a_name_with_a_line_break(client, fresh, expected):
    name = fresh("queue")
    assert declare(client, name + "\n") == name + expected


@differs("line breaks in names are ignored everywhere", rabbitmq=404, warren="ok")
def test_get_accepts_a_queue_name_with_a_line_break(client, channel, fresh, expected):
    name = fresh("queue")
    declare(client, name + "\n")
    assert outcome(channel.basic_get, name + "\n") == expected


@differs("line breaks in names are ignored everywhere", rabbitmq=False, warren=True)
def test_publish_accepts_a_queue_name_with_a_line_break(broker, client, fresh, expected):
    name = fresh("queue")
    declare(client, name + "\n")
    assert broker.routes(name + "\n") == expected


def test_management_api_strips_line_breaks_from_names(http, broker, fresh):
    name = fresh("queue")
    http.put(f"queues/{path('/', name + chr(10))}", {"durable": True})
    assert broker.has(name)
