"""The commands of the stream protocol, frame by frame. The contract suite covers logins, limits and listeners."""
import gzip
import socket
import struct

import pika
import pytest
import rstream
import stream_wire as wire
from local_cluster import OFFSET
from stream_wire import StreamWire, entry, offset_spec, table, text, texts


@pytest.fixture
def log_in():
    opened = []

    def open_connection(node=1):
        opened.append(StreamWire(socket.create_connection(("127.0.0.1", 5551 + node + OFFSET), timeout=30)))
        assert opened[-1].log_in() == 1
        return opened[-1]

    yield open_connection
    for each in opened:
        each.stream.close()


@pytest.fixture
def client(log_in, name, management):
    """A connection whose publisher 0 writes to the new stream `name`."""
    client = log_in()
    assert client.create(name) == 1 and client.declare_publisher(0, name) == 1
    yield client
    management().delete(f"queues/%2F/{name}")


def publish_chunk(client, *messages, publisher=0):
    """Publishes the messages as one chunk."""
    client.publish(publisher, [(number, entry(message)) for number, message in enumerate(messages)])
    assert client.confirms(len(messages)) == list(range(len(messages)))


def read(client, count):
    """Returns the offset and the message of the next `count` entries."""
    found = []
    while len(found) < count:
        chunk = client.chunk()
        found += enumerate(chunk.entries, chunk.offset)
    return found


def has_sent(client, key, name):
    """Returns whether such a frame has arrived by the end of a round trip to the stream's leader."""
    client.request(wire.STREAM_STATS, text(name))
    return any(each == key for each, _ in client.skipped)


def test_create_and_delete_return_the_same_codes_as_rabbitmq(client, log_in, name, management):
    other = log_in(2)
    assert [other.create(name), other.create(name, {"max-age": "1h"}), other.create("amq.x")] == [5, 17, 17]
    assert other.create(name + "x", {"max-length-bytes": "many"}) == 17
    assert management().put(f"queues/%2F/{name}-queue", {"durable": True}) == 201
    assert other.request(wire.DELETE, text(f"{name}-queue"))[0] == 2
    assert (other.declare_publisher(0, f"{name}-queue"), other.subscribe(0, f"{name}-queue")) == (2, 2)
    management().delete(f"queues/%2F/{name}-queue")
    assert other.subscribe(0, name) == 1
    assert [log_in(3).request(wire.DELETE, text(name))[0] for _ in range(2)] == [1, 2]
    for each in (client, other):
        assert each.expect(wire.METADATA_UPDATE)[1] == b"\0\6" + text(name)
    client.publish(0, [(7, entry(b"late"))])
    assert client.expect(wire.PUBLISH_ERROR)[1] == struct.pack(">BIQH", 0, 1, 7, 18)


def test_every_node_reports_itself_as_the_leader(client, log_in, name):
    for node in (1, 2, 3):
        other = log_in(node)
        other.send(wire.METADATA, bytes(4) + texts([name, "missing"]))
        assert other.expect(wire.METADATA | wire.RESPONSE)[1][4:] == (
            struct.pack(">IH", 1, 0) + text("localhost") + struct.pack(">II", 5551 + node + OFFSET, 2)
            + text(name) + struct.pack(">HHIH", 1, 0, 1, 0) + text("missing") + struct.pack(">HHI", 2, 0xFFFF, 0))


def test_subscription_starts_at_the_requested_offset(client, log_in, name):
    publish_chunk(client, b"a", b"b")
    publish_chunk(client, b"c", b"d")
    starts = {
        wire.FIRST: 0, wire.LAST: 2, wire.NEXT: 4, offset_spec(1): 1, offset_spec(99): 4, struct.pack(">Hq", 5, -1): 0}
    readers = {start: log_in(2) for start in starts}
    for start, reader in readers.items():
        assert reader.request(wire.RESOLVE_OFFSET, text(name) + start + table({})) == (1, offset_spec(starts[start]))
        assert (reader.subscribe(1, name, start), reader.subscribe(1, name, start)) == (1, 3)
    publish_chunk(client, b"e")
    for start, offset in starts.items():
        assert read(readers[start], 5 - offset) == list(enumerate([b"a", b"b", b"c", b"d", b"e"]))[offset:]
    assert text("committed_offset") + struct.pack(">q", 4) in client.request(wire.STREAM_STATS, text(name))[1]


def test_each_credit_allows_one_chunk(client, name):
    messages = [bytes([number]) * 300_000 for number in range(3)]
    for message in messages:
        publish_chunk(client, message)
    assert client.subscribe(5, name, credit=0) == 1
    for message in messages:
        assert not has_sent(client, wire.DELIVER, name)
        client.credit(5)
        assert client.chunk().entries == [message]
    assert [client.request(wire.UNSUBSCRIBE, b"\5")[0] for _ in range(2)] == [1, 4]
    client.credit(5)
    assert client.expect(wire.CREDIT | wire.RESPONSE)[1] == b"\0\4\5"


def test_duplicates_are_confirmed_and_not_stored(client, log_in, name):
    assert [client.declare_publisher(number, name, "ref") for number in (1, 2)] == [1, 17]
    ids = [5, 6, 6, 2, 9, 2**64 - 1, 0]
    client.publish(1, [(number, entry(b"%d" % index)) for index, number in enumerate(ids)])
    assert client.request(wire.QUERY_SEQUENCE, text("ref") + text(name)) == (1, b"\xff" * 8)
    assert client.confirms(len(ids)) == ids
    other = log_in(3)
    assert other.declare_publisher(1, name, "ref") == 1
    publish_chunk(other, b"again", publisher=1)
    publish_chunk(client, b"end")
    other.subscribe(0, name)
    assert read(other, 5) == list(enumerate([b"0", b"1", b"4", b"5", b"end"]))


def test_a_sub_batch_takes_an_offset_for_each_message(client, name):
    data = entry(b"a") + entry(b"b") + entry(b"c")
    packed = gzip.compress(data)
    good, bad = (struct.pack(">BHII", kind, 3, len(data), len(packed)) + packed for kind in (0x90, 0xF0))
    client.publish(0, [(1, good), (2, entry(b"d")), (3, bad), (4, entry(b"refused too"))])
    assert client.expect(wire.PUBLISH_ERROR)[1] == struct.pack(">BIQHQH", 0, 2, 3, 17, 4, 17)
    assert client.confirms(2) == [1, 2]
    client.subscribe(0, name)
    assert client.chunk() == (0, 0, 4, [good, b"d"])


def test_a_query_sees_the_offsets_that_were_stored_before_it(client, log_in, name):
    query = text("reader") + text(name)
    assert client.request(wire.QUERY_OFFSET, query)[0] == 19
    client.stream.sendall(b"".join(
        wire.frame(wire.STORE_OFFSET, query + struct.pack(">Q", offset)) for offset in range(2001)))
    for each in (client, log_in(2)):
        assert each.request(wire.QUERY_OFFSET, query) == (1, struct.pack(">Q", 2000))


@pytest.mark.parametrize("unfiltered, expected", [("false", [1, 3]), ("true", [1, 2, 3])])
def test_a_filter_skips_chunks(client, name, unfiltered, expected):
    for value in (text("red"), text("green"), b"\xff\xff", text("blue")):
        client.publish(0, [(0, value + entry(b"x"))], version=2)
        client.confirms(1)
    assert client.subscribe(0, name, properties={f"filter.{number}": "x" for number in range(1025)}) == 17
    client.subscribe(0, name, properties={"filter.0": "green", "filter.1": "blue", "match-unfiltered": unfiltered})
    assert [client.chunk().offset for _ in expected] == expected


def test_amqp_messages_are_converted_and_filtered(client, connect, name):
    channel = connect(2).channel()
    channel.confirm_delivery()
    for colour in ("red", "green"):
        channel.basic_publish("", name, colour.encode(), pika.BasicProperties(
            message_id="id", headers={"x-stream-filter-value": colour}))
    client.subscribe(0, name, properties={"filter.0": "green"})
    [(offset, data)] = read(client, 1)
    message = rstream.amqp_decoder(data)
    assert (offset, message.body, message.properties.message_id) == (1, b"green", b"id")


def next_consumer_update(client):
    """Returns whether the next ConsumerUpdate activates the consumer, and the function that answers it."""
    content = client.expect(wire.CONSUMER_UPDATE)[1]
    return bool(content[5]), lambda start=b"\0\0": client.send(
        wire.CONSUMER_UPDATE | wire.RESPONSE, content[:4] + b"\0\1" + start)


def test_the_next_single_active_consumer_takes_over(client, log_in, name):
    publish_chunk(client, b"a", b"b")
    first, second, group = log_in(2), log_in(3), {"single-active-consumer": "true", "name": "group"}
    assert first.subscribe(0, name, properties={"single-active-consumer": "true"}) == 17
    assert [each.subscribe(0, name, properties=group) for each in (first, second)] == [1, 1]
    is_active, answer = next_consumer_update(first)
    assert is_active and not has_sent(first, wire.DELIVER, name)
    answer()
    assert read(first, 2) == [(0, b"a"), (1, b"b")] and not has_sent(second, wire.CONSUMER_UPDATE, name)
    first.stream.close()
    is_active, answer = next_consumer_update(second)
    answer(offset_spec(1))
    assert is_active and read(second, 1) == [(1, b"b")]


def test_a_super_stream_spreads_its_partitions_over_the_consumers(log_in, name):
    first, second, partitions = log_in(1), log_in(2), [f"{name}-b", f"{name}-a"]
    creation = text(name) + texts(partitions) + texts(["x", "y"]) + table({})
    assert [each.request(wire.CREATE_SUPER_STREAM, creation)[0] for each in (first, second)] == [1, 5]
    assert second.request(wire.PARTITIONS, text(name)) == (1, texts(partitions))
    assert [second.request(wire.ROUTE, text(key) + text(name))[1] for key in "yz"] == [texts(partitions[1:]), texts([])]
    group = {"single-active-consumer": "true", "name": "group", "super-stream": name}
    first.subscribe(0, partitions[1], properties=group)
    next_consumer_update(first)[1]()
    second.subscribe(0, partitions[1], properties=group)
    is_active, answer = next_consumer_update(first)
    assert not is_active and not has_sent(second, wire.CONSUMER_UPDATE, partitions[1])
    answer()
    assert next_consumer_update(second)[0]
    assert [second.request(wire.DELETE_SUPER_STREAM, text(name))[0] for _ in range(2)] == [1, 2]
    assert second.subscribe(1, partitions[0]) == 2


@pytest.mark.parametrize("data, code", [
    (wire.frame(99), 13), (wire.frame(wire.SUBSCRIBE, b"\0\0"), 13), (bytes(4), 13), (b"\x7f\xff\xff\xff", 14),
    (wire.frame(wire.PUBLISH, struct.pack(">BIQI", 0, 1, 0, 99)), 13), (wire.frame(wire.TUNE, bytes(8)), 13)],
    ids=["unknown", "truncated", "empty", "large", "message", "late"])
def test_a_bad_frame_closes_only_its_connection(client, log_in, data, code):
    other = log_in()
    other.stream.sendall(data)
    assert struct.unpack_from(">H", other.expect(wire.CLOSE)[1], 4) == (code,)
    with pytest.raises(EOFError):
        other.read()
    publish_chunk(client, b"x")


def test_commands_before_the_login_close_the_connection(client, name):
    with socket.create_connection(("127.0.0.1", 5552 + OFFSET), timeout=30) as stream:
        stranger = StreamWire(stream)
        stranger.request(wire.PEER_PROPERTIES, table({}))
        with pytest.raises(EOFError):
            stranger.subscribe(0, name)
        assert [key for key, _ in stranger.skipped] == [wire.CLOSE]
