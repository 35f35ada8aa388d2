"""The connection: handshake, authentication, limits, frames that should not come, and how errors close."""
import struct
import time

import pika
import pytest
from pika.data import decode_table
from pika.exceptions import ConnectionClosedByBroker, ProbableAuthenticationError

from broker import differs
from raw import Client
from wire import HEADER, frame, long, method, short


def field(name, payload):
    return short(name) + payload


def with_capability(name):
    """Client properties that name a capability."""
    return field(b"capabilities", b"F" + long(field(name, b"t\1")))


@pytest.fixture
def client(broker):
    return Client(broker)


@pytest.fixture
def opened(client):
    """A connection with channel 1 open."""
    return client.open().open_channel()


@pytest.mark.parametrize("header", [
    b"AMQP\x00\x00\x08\x00", b"AMQP\x01\x01\x08\x00", b"HTTP/1.1", b"AMQP\x03\x01\x00\x01"],
    ids=["0-8", "0-8-old", "http", "unknown"])
def test_another_protocol_header_is_answered_with_one_that_works(client, header):
    client.send(header)
    assert client.read(8) in (HEADER, b"AMQP\x03\x01\x00\x00", b"AMQP\x00\x01\x00\x00")
    assert client.is_closed()


def test_the_server_introduces_itself(client):
    arguments = client.start()
    assert arguments[:2] == b"\0\x09"
    properties, offset = decode_table(arguments, 2)
    assert {"product", "version", "platform", "copyright", "information", "cluster_name"} <= set(properties)
    assert properties["capabilities"] == {
        "publisher_confirms": True, "exchange_exchange_bindings": True, "basic.nack": True,
        "consumer_cancel_notify": True, "connection.blocked": True, "consumer_priorities": True,
        "authentication_failure_close": True, "per_consumer_qos": True, "direct_reply_to": True}
    length, = struct.unpack_from(">I", arguments, offset)
    assert {b"PLAIN", b"AMQPLAIN"} <= set(arguments[offset + 4:offset + 4 + length].split())
    assert arguments[offset + 4 + length:] == long(b"en_US")


def test_the_server_proposes_its_limits(client):
    client.start()
    assert client.login() == (2047, 131_072, 60)


def test_login_with_amqplain(client):
    response = field(b"LOGIN", b"S" + long(b"guest")) + field(b"PASSWORD", b"S" + long(b"guest"))
    client.open(mechanism=b"AMQPLAIN", response=response).open_channel()


def test_an_unknown_mechanism_closes_the_socket(client):
    client.start()
    client.send(method(0, 10, 11, long(b"") + short(b"MAGIC") + long(b"") + short(b"en_US")))
    assert client.is_closed()


def test_a_wrong_password_is_403_for_a_client_that_understands(client):
    client.start()
    client.send(method(0, 10, 11, long(with_capability(b"authentication_failure_close")) + short(b"PLAIN")
                       + long(b"\0guest\0wrong") + short(b"en_US")))
    level, code, text = client.closed()
    assert (level, code) == ("connection", 403)
    assert text.startswith("ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN.")


def test_a_wrong_password_closes_the_socket_of_another_client(client):
    client.start()
    client.send(method(0, 10, 11, long(b"") + short(b"PLAIN") + long(b"\0guest\0wrong") + short(b"en_US")))
    assert client.is_closed()


@pytest.mark.parametrize("user, password", [("guest", ""), ("nobody", "guest"), ("", "")],
                         ids=["an-empty-password", "an-unknown-user", "nothing"])
def test_login_is_refused_with(connect, user, password):
    with pytest.raises(ProbableAuthenticationError):
        connect(credentials=pika.PlainCredentials(user, password))


def test_a_missing_virtual_host_is_530(client):
    client.start()
    client.login()
    client.tune()
    client.send(method(0, 10, 40, short(b"nowhere") + short(b"") + b"\0"))
    assert client.closed() == ("connection", 530, "NOT_ALLOWED - vhost nowhere not found")


@pytest.mark.parametrize("channels, frame_size", [(10, 8_192), (2047, 131_072)], ids=["less", "what-is-proposed"])
def test_a_client_may_settle_for(client, channels, frame_size):
    client.start()
    client.login()
    client.tune(channels, frame_size)
    client.open_vhost()
    client.open_channel()


@pytest.mark.parametrize("channels, frame_size", [(4000, 131_072), (2047, 200_000), (0, 131_072), (2047, 0)],
                         ids=["channels", "frames", "unlimited-channels", "unlimited-frames"])
def test_a_client_that_asks_for_more_is_refused_in(client, channels, frame_size):
    client.start()
    client.login()
    client.tune(channels, frame_size)
    client.send(method(0, 10, 40, short(b"/") + short(b"") + b"\0"))
    assert client.is_closed()


def test_more_channels_than_agreed_on_are_refused(client):
    client.start()
    client.login()
    client.tune(channels=2)
    client.open_vhost()
    client.open_channel(1)
    client.open_channel(2)
    client.send(method(3, 20, 10, short(b"")))
    assert client.closed() == (
        "connection", 530, "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)")


def test_a_channel_may_have_any_number(client):
    client.start()
    client.login()
    client.tune(channels=2)
    client.open_vhost()
    client.open_channel(65_535)
    client.open_channel(3000)


@pytest.mark.parametrize("excess", [0, 1], ids=["is-taken", "and-one-more-octet-is-refused"])
def test_a_payload_that_is_as_long_as_a_whole_frame_may_be(client, queue, excess):
    client.start()
    client.login()
    client.tune(frame_size=8_192)
    client.open_vhost()
    client.open_channel()
    client.confirm_select()
    client.publish("", queue(), b"x" * (8_192 + excess))
    if excess:
        assert client.closed()[:2] == ("connection", 501)
    else:
        client.expect(60, 80)


def test_a_large_message_comes_in_frames_of_the_size_agreed_on(client, queue, publish):
    client.start()
    client.login()
    client.tune(frame_size=8_192)
    client.open_vhost()
    client.open_channel()
    name = queue()
    publish(name, b"x" * 20_000)
    client.get(name)
    sizes = [len(client.frame()[2]) for _ in range(3)]
    assert sizes == [8_184, 8_184, 3_632]


def test_the_server_sends_heartbeats(client):
    client.open(heartbeat=1)
    kinds = []
    for _ in range(2):
        kinds.append(client.frame()[0])
        client.send(frame(8, 0, b""))
    assert kinds == [8, 8]


def test_a_silent_client_is_dropped(client):
    client.open(heartbeat=1)
    start = time.monotonic()
    assert client.is_closed()
    assert 1 < time.monotonic() - start < 9


def test_a_client_without_heartbeats_may_be_silent(client):
    client.open(heartbeat=0)
    time.sleep(1)
    client.open_channel()


def test_the_server_answers_a_close_and_leaves_the_socket_to_the_client(opened):
    opened.call(10, 50, struct.pack(">H", 200) + short(b"bye") + struct.pack(">HH", 0, 0), channel=0)
    opened.socket.settimeout(0.5)
    with pytest.raises(TimeoutError):
        opened.read(1)


def test_a_closed_channel_number_can_be_used_again(opened):
    opened.call(20, 40, struct.pack(">H", 200) + short(b"bye") + struct.pack(">HH", 0, 0))
    opened.open_channel()


def passive_declare(queue):
    return method(1, 50, 10, struct.pack(">H", 0) + short(queue.encode()) + b"\1" + long(b""))


def test_a_channel_closed_by_an_error_ignores_what_comes_before_close_ok(opened, name):
    opened.send(passive_declare(name), passive_declare(name), method(1, 60, 10, QOS))
    assert opened.closed()[:2] == ("channel", 404)
    opened.send(method(1, 20, 41))
    opened.open_channel()


def test_a_channel_error_names_the_method(opened, name):
    opened.send(passive_declare(name))
    assert opened.expect(20, 40)[-4:] == struct.pack(">HH", 50, 10)


QOS = struct.pack(">IHB", 0, 1, 0)
PUBLISH = method(1, 60, 40, struct.pack(">H", 0) + short(b"") + short(b"k") + b"\0")


def header(class_id):
    """A content header for a body of one byte."""
    return frame(2, 1, struct.pack(">HHQH", class_id, 0, 1, 0))


UNEXPECTED = "UNEXPECTED_FRAME - expected "
BAD = {
    "a-frame-without-its-end": (frame(1, 1, struct.pack(">HH", 60, 10) + QOS, end=b"\0"), 501, "FRAME_ERROR - type 1"),
    "a-frame-above-the-agreed-size": (frame(3, 1, b"x" * 200_000), 501, "FRAME_ERROR"),
    "an-unknown-kind-of-frame": (frame(5, 1, b"x"), 501, "FRAME_ERROR"),
    "a-body-without-a-method": (frame(3, 1, b"x"), 505, UNEXPECTED + "method frame, got non method frame instead"),
    "a-header-without-a-method": (header(60), 505, UNEXPECTED + "method frame, got non method frame instead"),
    "a-method-instead-of-a-header": (
        PUBLISH + method(1, 60, 10, QOS), 505,
        UNEXPECTED + "content header for class 60, got non content header frame instead"),
    "a-method-instead-of-a-body": (
        PUBLISH + header(60) + method(1, 60, 10, QOS), 505,
        UNEXPECTED + "content body, got non content body frame instead"),
    "a-header-of-another-class": (
        PUBLISH + header(50), 505, UNEXPECTED + "content header for class 60, got one for class 50 instead"),
    "arguments-cut-short": (method(1, 50, 10, b"\0\0\xff"), 501, "FRAME_ERROR - cannot decode"),
    "a-method-for-the-server-only": (method(1, 50, 11, short(b"q") + struct.pack(">II", 0, 0)), 503, ""),
    "a-channel-that-is-not-open": (method(7, 60, 10, QOS), 504, "CHANNEL_ERROR - expected 'channel.open'"),
    "a-channel-opened-twice": (method(1, 20, 10, short(b"")), 504, "CHANNEL_ERROR - second 'channel.open' seen"),
    "a-channel-method-on-channel-0": (method(0, 60, 10, QOS), 504, "CHANNEL_ERROR"),
    "a-connection-method-on-a-channel": (method(1, 10, 40, short(b"/") + short(b"") + b"\0"), 503, "COMMAND_INVALID"),
    "a-second-connection.open": (method(0, 10, 40, short(b"/") + short(b"") + b"\0"), 504, "CHANNEL_ERROR"),
}


@pytest.mark.parametrize("case", BAD)
def test_the_connection_is_closed_for(opened, case):
    sent, code, text = BAD[case]
    opened.send(sent)
    level, got, words = opened.closed()
    assert (level, got) == ("connection", code) and words.startswith(text), words
    opened.send(method(0, 10, 51))
    assert opened.is_closed()


@differs("every protocol error has a reply code", rabbitmq="a closed socket", warren="a reply code")
@pytest.mark.parametrize("unknown", [(50, 999), (99, 10)], ids=["method", "class"])
def test_an_unknown(opened, expected, unknown):
    opened.send(method(1, *unknown))
    try:
        assert opened.closed()[1] in (503, 540)
        seen = "a reply code"
    except (EOFError, ConnectionError):
        seen = "a closed socket"
    assert seen == expected


def test_a_declaration_without_an_answer_gets_none(opened, fresh, broker):
    name = fresh("queue")
    arguments = long(field(b"x-queue-type", b"S" + long(b"quorum")))
    declare = struct.pack(">H", 0) + short(name.encode()) + b"\x12" + arguments
    opened.send(method(1, 50, 10, declare))
    opened.call(60, 10, QOS)
    assert broker.has(name)


def test_old_clients_may_request_access(opened):
    assert opened.call(30, 10, short(b"/data") + b"\x1f") == struct.pack(">H", 1)


def test_a_client_may_renew_its_secret(client):
    client.open()
    client.call(10, 70, long(b"guest") + short(b"renewal"), channel=0)
    client.open_channel()


def test_properties_of_a_client_may_hold_anything(client):
    values = (
        b"t\1", b"b\x80", b"B\xff", b"s\x80\0", b"u\xff\xff", b"I" + b"\xff" * 4, b"i" + b"\xff" * 4,
        b"l" + b"\xff" * 8, b"f\0\0\0\0", b"d" + b"\0" * 8, b"D\2\0\0\0\1", b"S" + long(b"t"),
        b"x" + long(b"\0\xff"), b"T" + b"\0" * 8, b"V", b"A" + long(b"t\1V"), b"F" + long(field(b"k", b"V")))
    everything = b"".join(field(b"value-%d" % number, value) for number, value in enumerate(values))
    client.open(properties=everything).open_channel()


def test_many_channels_on_one_connection(connect):
    connection = connect()
    channels = [connection.channel() for _ in range(100)]
    assert [channel.queue_declare("", exclusive=True).method.message_count for channel in channels] == [0] * 100


def test_an_error_of_a_connection_comes_with_its_code(channel):
    with pytest.raises(ConnectionClosedByBroker) as closed:
        channel.basic_publish("", "k", b"x", pika.BasicProperties())
        channel.basic_recover(requeue=False)
    assert closed.value.reply_code == 540


@pytest.mark.parametrize("kind, payload", [(8, b""), (2, struct.pack(">HHQH", 60, 0, 1 << 40, 0))],
                         ids=["heartbeat", "header of a huge body"])
def test_a_frame_that_does_not_belong_on_a_channel(opened, kind, payload):
    opened.send(frame(kind, 1, payload))
    assert opened.closed()[:2] == ("connection", 505)
