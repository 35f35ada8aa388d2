"""Publishing: returns, confirms, properties, sizes and what is refused."""
import datetime
import decimal

import pika
import pytest
from pika.data import LongLong
from pika.exceptions import NackError

from broker import bodies, closing, get, is_empty, refused, take, wait_for
from raw import Client


def test_mandatory_message_without_a_queue_comes_back(channel, name):
    returned = []
    channel.add_on_return_callback(lambda *arguments: returned.append(arguments[1:]))
    channel.basic_publish("amq.direct", name, b"body", pika.BasicProperties(message_id="7"), mandatory=True)
    method, properties, body = wait_for(lambda: returned, connection=channel.connection)[0]
    assert (method.reply_code, method.reply_text, method.exchange, method.routing_key) == (
        312, "NO_ROUTE", "amq.direct", name)
    assert (properties.message_id, body) == ("7", b"body")


def test_mandatory_message_with_a_queue_stays(channel, queue):
    name = queue()
    channel.confirm_delivery()
    channel.basic_publish("", name, b"x", mandatory=True)
    assert get(channel, name).body == b"x"


def test_message_without_a_queue_is_dropped_and_confirmed(channel, name):
    channel.confirm_delivery()
    channel.basic_publish("", name, b"dropped")
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"routed")
    assert bodies(take(channel, name, 1)) == [b"routed"]
    assert is_empty(channel, name)


def test_return_comes_before_its_confirm(broker, name):
    client = Client(broker).open().open_channel()
    client.confirm_select()
    client.publish("", name, b"x", mandatory=True)
    assert client.next()[1:3] == (60, 50)
    assert client.next()[1:3] == (60, 80)


def test_immediate_is_540(broker, queue):
    client = Client(broker).open().open_channel()
    client.publish("", queue(), b"x", immediate=True)
    assert client.closed() == ("connection", 540, "NOT_IMPLEMENTED - immediate=true")


def test_publish_to_a_missing_exchange_is_404(channel, name):
    with refused(404, f"NOT_FOUND - no exchange '{name}' in vhost '/'"):
        channel.basic_publish(name, "k", b"x")
        closing(channel)


def test_confirms_count_from_one_and_cover_everything(broker, queue):
    client = Client(broker).open().open_channel()
    client.confirm_select()
    name = queue()
    for _ in range(100):
        client.publish("", name, b"x")
    assert client.confirms(100) == (set(range(1, 101)), set())
    wait_for(lambda: broker.count(name) == 100)


def test_confirm_select_twice_goes_on_counting(broker, queue):
    client = Client(broker).open().open_channel()
    name = queue()
    client.confirm_select()
    client.publish("", name, b"x")
    assert client.confirms(1) == ({1}, set())
    client.confirm_select()
    client.publish("", name, b"x")
    assert client.confirms(1) == ({2}, set())


def test_a_message_to_three_queues_is_confirmed_once(broker, queue, exchange):
    client = Client(broker).open().open_channel()
    client.confirm_select()
    fanout = exchange("fanout", (queue(), ""), (queue(), ""), (queue(), ""))
    client.publish(fanout, "", b"x")
    client.publish(fanout, "", b"y")
    assert client.confirms(2) == ({1, 2}, set())


def test_a_full_queue_that_rejects_publishes_nacks(channel, queue):
    name = queue(max_length=1, overflow="reject-publish")
    channel.confirm_delivery()
    with pytest.raises(NackError):
        for number in range(50):
            channel.basic_publish("", name, b"%d" % number)
    assert get(channel, name).body == b"0"


def test_nack_of_one_queue_is_the_answer_for_all(channel, queue, exchange):
    full, other = queue(max_length=0, overflow="reject-publish"), queue()
    fanout = exchange("fanout", (full, ""), (other, ""))
    channel.confirm_delivery()
    with pytest.raises(NackError):
        for number in range(50):
            channel.basic_publish(fanout, "", b"%d" % number)
    assert get(channel, other).body == b"0"


def test_confirm_after_tx_is_406(channel):
    channel.tx_select()
    with refused(406, "PRECONDITION_FAILED - cannot switch from tx to confirm mode"):
        channel.confirm_delivery()


def test_properties_arrive_as_they_were_sent(channel, queue, publish):
    sent = dict(
        content_type="text/plain", content_encoding="gzip", delivery_mode=2, priority=3, correlation_id="c",
        reply_to="r", expiration="60000", message_id="m", timestamp=1_700_000_000, type="t", user_id="guest",
        app_id="a", cluster_id="cl", headers={"h": 1})
    name = queue()
    publish(name, b"x", **sent)
    received = get(channel, name).properties
    assert {field: getattr(received, field) for field in sent} == sent


def test_a_message_without_properties_gets_none(channel, queue, publish):
    name = queue()
    publish(name, b"x")
    assert vars(get(channel, name).properties) == vars(pika.BasicProperties())


@pytest.mark.parametrize("mode", [1, 2])
def test_delivery_mode_is_kept(channel, queue, publish, mode):
    name = queue()
    publish(name, b"x", delivery_mode=mode)
    assert get(channel, name).properties.delivery_mode == mode


@pytest.mark.parametrize("value", [
    True, False, 0, -(2**31), LongLong(2**62), 1.5, decimal.Decimal("-12.34"), "text", "", "grün 漢字", b"\x00\xff",
    None, datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.timezone.utc), [], [1, "two", [3.0, None]], {},
    {"deep": {"er": [{"est": True}]}}, "x" * 10_000], ids=lambda value: f"{type(value).__name__}-{str(value)[:20]}")
def test_header_value_is_kept(channel, queue, publish, value):
    name = queue()
    publish(name, b"x", headers={"value": value})
    received = get(channel, name).headers["value"]
    assert received == value and type(received) in (type(value), int, LongLong)


@pytest.mark.parametrize("kind, payload", [
    (b"b", b"\x85"), (b"B", b"\x85"), (b"s", b"\x85\x01"), (b"u", b"\x85\x01"), (b"I", b"\x85\x01\x02\x03"),
    (b"i", b"\x85\x01\x02\x03"), (b"l", b"\x85" + b"\x01" * 7), (b"f", b"\x40\x49\x0f\xdb"),
    (b"d", b"\x40" + b"\x09" * 7), (b"T", b"\x00" * 4 + b"\x65" * 4), (b"D", b"\x02\x00\x00\x01\x00"),
    (b"t", b"\x01"), (b"V", b"")],
    ids=["int8", "uint8", "int16", "uint16", "int32", "uint32", "int64", "float", "double", "timestamp", "decimal",
         "bool", "void"])
def test_header_keeps_its_type_on_the_wire(broker, queue, kind, payload):
    field = b"\x05value" + kind + payload
    client = Client(broker).open().open_channel()
    client.confirm_select()
    name = queue()
    client.publish("", name, b"x", flags=0x2000, properties=len(field).to_bytes(4, "big") + field)
    assert client.confirms(1) == ({1}, set())
    assert field in client.get(name)


@pytest.mark.parametrize("size", [0, 1, 8_184, 131_064, 131_065, 262_144, 1_000_000, 5_000_000])
def test_body_of_size(channel, queue, publish, size):
    name = queue()
    body = (bytes(range(251)) * (size // 251 + 1))[:size]
    publish(name, body)
    assert get(channel, name).body == body


def test_a_message_above_sixteen_megabytes_is_406(channel, queue):
    with refused(406, "message size 16777217 is larger than configured max size 16777216"):
        channel.basic_publish("", queue(), bytes(2**24 + 1))
        closing(channel)


def test_user_id_of_somebody_else_is_406(channel, queue):
    with refused(406, "PRECONDITION_FAILED - user_id property set to 'other' but authenticated user was 'guest'"):
        channel.basic_publish("", queue(), b"x", pika.BasicProperties(user_id="other"))
        closing(channel)


@pytest.mark.parametrize("expiration", ["soon", "-1", "1.5", "", " 1", "1s", str(2**40)], ids=repr)
def test_an_expiration_must_be_a_number(channel, queue, expiration):
    with refused(406, f"PRECONDITION_FAILED - invalid expiration '{expiration}': "):
        channel.basic_publish("", queue(), b"x", pika.BasicProperties(expiration=expiration))
        closing(channel)


def test_messages_keep_their_order(channel, queue, connect):
    name = queue()
    publisher = connect().channel()
    for number in range(500):
        publisher.basic_publish("", name, b"%d" % number)
    consumer_bodies = bodies(take(channel, name, 500))
    assert consumer_bodies == [b"%d" % number for number in range(500)]


def test_an_error_of_a_publish_leaves_earlier_ones(channel, queue, name):
    target = queue()
    channel.basic_publish("", target, b"kept")
    with refused(404):
        channel.basic_publish(name, "", b"x")
        channel.basic_publish("", target, b"after the error")
        closing(channel)
    other = channel.connection.channel()
    assert get(other, target, auto_ack=True).body == b"kept" and is_empty(other, target)
