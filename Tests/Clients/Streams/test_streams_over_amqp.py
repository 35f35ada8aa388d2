"""Messages of stream protocol publishers, as an AMQP 0-9-1 consumer gets them."""
import gzip
import socket
import struct

import pika
import pytest
import rstream
from local_cluster import OFFSET
from stream_wire import StreamWire, entry, text


@pytest.fixture
def publish(name, management):
    """Publishes entries as one chunk of the new stream `name`."""
    client = StreamWire(socket.create_connection(("127.0.0.1", 5552 + OFFSET), timeout=30))
    assert client.log_in() == client.create(name) == client.declare_publisher(0, name) == 1

    def store(*entries, version=1):
        client.publish(0, list(enumerate(entries)), version)
        client.confirms(len(entries))

    yield store
    client.stream.close()
    management().delete(f"queues/%2F/{name}")


@pytest.fixture
def read_stream(connect, name):
    """Returns the offset, the body and the properties of the first deliveries, which come one at a time."""
    def consume(count, offset="first", **arguments):
        channel = connect(2).channel()
        channel.basic_qos(prefetch_count=1)
        deliveries = channel.consume(name, arguments={"x-stream-offset": offset, **arguments}, inactivity_timeout=20)
        found = []
        for _ in range(count):
            method, properties, body = next(deliveries)
            assert (method.exchange, method.routing_key) == ("", name)
            channel.basic_ack(method.delivery_tag)
            found.append((properties.headers["x-stream-offset"], body, properties))
        return found

    return consume


def lz4(data):
    """A frame with one stored block. Like those of most clients, it has no content size."""
    return bytes.fromhex("04224d18604082") + struct.pack("<I", len(data) | 1 << 31) + data + bytes(4)


PLAIN, GZIP, LZ4 = (0x80, bytes), (0x90, gzip.compress), (0xB0, lz4)


def sub_batch(*messages, codec=PLAIN):
    data = b"".join(map(entry, messages))
    kind, compress = codec
    packed = compress(data)
    return struct.pack(">BHII", kind, len(messages), len(data), len(packed)) + packed


def test_sections_become_properties_and_other_bytes_become_the_body(publish, read_stream):
    message = rstream.AMQPMessage(
        body=b"body", properties=rstream.Properties(message_id="id"), application_properties={"count": 7})
    publish(entry(bytes(message)), entry(b"not AMQP"))
    (_, body, properties), (_, raw, _) = read_stream(2)
    assert (body, properties.message_id, properties.headers["count"], raw) == (b"body", "id", 7, b"not AMQP")


@pytest.mark.parametrize("start", [0, 1, 4])
def test_plain_and_lz4_sub_batches_are_unpacked(publish, read_stream, management, name, start):
    publish(
        sub_batch(b"0", b"1", b"2"), sub_batch(b"3", b"4", b"5", codec=LZ4), entry(b"6"), sub_batch(b"7", codec=LZ4))
    wanted = [(offset, b"%d" % offset) for offset in range(start, 8)]
    assert [message[:2] for message in read_stream(len(wanted), start)] == wanted
    shown = management().get(f"warren/streams/%2F/{name}/messages?offset={start}")["messages"]
    assert [(message["offset"], message["payload"].encode()) for message in shown] == wanted


@pytest.mark.parametrize("codec, acknowledges", [(GZIP, True), ((0xB0, bytes), False)], ids=["gzip", "damaged"])
def test_a_sub_batch_that_cannot_be_unpacked_ends_the_subscription(
    publish, read_stream, connect, name, codec, acknowledges):
    publish(entry(b"0"), sub_batch(b"1", b"2", codec=codec), entry(b"3"))
    channel = connect(2).channel()
    channel.basic_qos(prefetch_count=10)
    deliveries = channel.consume(name, arguments={"x-stream-offset": "first"}, inactivity_timeout=20)
    method, _, body = next(deliveries)
    assert body == b"0"
    if acknowledges:
        channel.basic_ack(method.delivery_tag)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="offsets 1 to 2 .* set x-stream-offset to 3"):
        next(deliveries)
    assert read_stream(1, 3)[0][:2] == (3, b"3")


def test_a_filter_skips_chunks(publish, read_stream):
    for colour in ("red", "green", "red", "green"):
        publish(text(colour) + entry(colour.encode()), version=2)
    assert [message[:2] for message in read_stream(2, **{"x-stream-filter": "green"})] == [(1, b"green"), (3, b"green")]
