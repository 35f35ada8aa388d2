"""A shovel from a stream resumes at its position, and skips no record."""
import gzip
import socket
import struct
import time

import pytest

from amqp10 import queue_address
from peers import WarrenCluster
from shovels import LOCAL, Shovel, bodies, collect, numbered
from single import free_port
from stream_clients import store_offset, stream_client
from stream_wire import RESPONSE, entry, frame, texts
from waiting import wait_for

STREAM = {"x-queue-type": "stream"}


@pytest.fixture(scope="module")
def stream_port():
    return free_port()


@pytest.fixture(scope="module")
def shovel_node(tmp_path_factory, stream_port):
    with WarrenCluster(tmp_path_factory.mktemp("here"), 1, f"stream.listeners.tcp.1={stream_port}") as cluster:
        yield cluster[0]


@pytest.fixture
def source(request, shovel_node):
    """Returns the broker with the stream, and its URI."""
    if request.param == "local":
        return shovel_node, LOCAL
    rabbitmq = request.getfixturevalue("rabbitmq")
    return rabbitmq, rabbitmq.uri()


SOURCES = pytest.mark.parametrize("source", ["local", pytest.param("rabbitmq", marks=pytest.mark.long)], indirect=True)


def shovel_from(broker, name, uri=LOCAL, start=None, protocol="amqp091", **fields):
    """A shovel from the stream `name` to the queue `name-copy`."""
    broker.declare(f"{name}-copy")
    end = {"src_address": queue_address(name)} if protocol == "amqp10" else {"src_queue": name}
    arguments = {} if start is None else {"x-stream-offset": start}
    return Shovel(
        broker, name, uri, dest_queue=f"{name}-copy", src_protocol=protocol, src_consumer_args=arguments, **end,
        **fields)


def recreate(broker, name):
    with broker.channel() as channel:
        channel.queue_delete(name)
    broker.declare(name, STREAM)


@SOURCES
@pytest.mark.parametrize("start", ["first", "next", None])
def test_a_pause_neither_skips_nor_repeats(shovel_node, source, name, start):
    broker, uri = source
    broker.declare(name, STREAM)
    with shovel_from(shovel_node, name, uri, start) as shovel:
        for first in (0, 200):
            shovel.wait_until(state="running")
            broker.publish(name, numbered(first, first + 100))
            assert bodies(shovel_node, f"{name}-copy", 100) == numbered(first, first + 100)
            shovel.pause()
            broker.publish(name, numbered(first + 100, first + 200))
            shovel.resume()
            assert bodies(shovel_node, f"{name}-copy", 100) == numbered(first + 100, first + 200)


@SOURCES
@pytest.mark.parametrize(("start", "protocol"), [
    ("next", "amqp091"), ("last", "amqp091"), (None, "amqp091"), ("next", "amqp10"), (None, "amqp10")])
def test_start_offset_is_fixed_before_the_first_record(shovel_node, source, name, start, protocol):
    broker, uri = source
    if protocol == "amqp10" and uri != LOCAL and not broker.get("overview")["rabbitmq_version"].startswith("4"):
        pytest.skip("AMQP 1.0 needs RabbitMQ 4")
    broker.declare(name, STREAM)
    with shovel_from(shovel_node, name, uri.removesuffix("/%2F"), start, protocol) as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        for body in numbered(0, 3):
            broker.publish(name, [body])
        shovel.resume()
        assert bodies(shovel_node, f"{name}-copy", 3) == numbered(0, 3)


@pytest.mark.long
def test_start_offset_is_kept_with_a_broker_that_does_not_identify_streams(shovel_node, rabbitmq, proxy, name):
    disguise = proxy(rabbitmq.amqp)
    disguise.rewrite = lambda data: data.replace(b"RabbitMQ", b"OtherMQ!")
    rabbitmq.declare(name, STREAM)
    with shovel_from(shovel_node, name, rabbitmq.uri(port=disguise.port)) as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        rabbitmq.publish(name, numbered(0, 3))
        shovel.resume()
        shovel.wait_until(state="running")
        rabbitmq.publish(name, numbered(3, 4))
        assert bodies(shovel_node, f"{name}-copy", 4) == numbered(0, 4)


def test_shovel_moves_each_record_once_across_a_node_kill(shovel_node, name):
    sent = numbered(0, 6000)
    shovel_node.declare(name, STREAM)
    shovel_node.publish(name, sent)
    with shovel_from(shovel_node, name, start="first") as shovel:
        wait_for(lambda: shovel_node.depth(f"{name}-copy") > 500)
        shovel_node.kill()
        shovel_node.start()
        shovel_node.publish(name, [b"end"])
        assert bodies(shovel_node, f"{name}-copy", len(sent) + 1) == [*sent, b"end"]
        shovel.wait_until(guarantee="exactly-once")


@SOURCES
@pytest.mark.parametrize("length", [3, 20])
def test_a_new_stream_of_the_same_name_is_read_from_its_first_record(shovel_node, source, name, length):
    broker, uri = source
    broker.declare(name, STREAM)
    broker.publish(name, numbered(0, 10))
    with shovel_from(shovel_node, name, uri, "first") as shovel:
        assert bodies(shovel_node, f"{name}-copy", 10) == numbered(0, 10)
        shovel.pause()
        recreate(broker, name)
        broker.publish(name, numbered(100, 100 + length))
        shovel.resume()
        assert bodies(shovel_node, f"{name}-copy", length) == numbered(100, 100 + length)


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_a_queue_that_replaces_a_stream_is_consumed_without_an_offset(shovel_node, name, protocol):
    shovel_node.declare(name, STREAM)
    with shovel_from(shovel_node, name, protocol=protocol) as shovel:
        shovel.wait_until(state="running")
        shovel_node.publish(name, [b"record"])
        assert bodies(shovel_node, f"{name}-copy", 1) == [b"record"]
        shovel.pause()
        shovel_node.delete(f"queues/%2F/{name}")
        shovel_node.declare(name)
        shovel_node.publish(name, [b"job"])
        shovel.resume()
        assert bodies(shovel_node, f"{name}-copy", 1) == [b"job"]


def test_stream_is_reread_only_for_a_changed_start_offset_or_a_new_shovel(shovel_node, name):
    shovel_node.declare(name, STREAM)
    shovel_node.publish(name, numbered(0, 10))
    with shovel_from(shovel_node, name, start="first"):
        assert bodies(shovel_node, f"{name}-copy", 10) == numbered(0, 10)
        shovel_from(shovel_node, name, shovel_node.uri(), start="first")
        shovel_node.publish(name, numbered(10, 11))
        assert bodies(shovel_node, f"{name}-copy", 1) == numbered(10, 11)
        shovel_from(shovel_node, name, start=8)
        assert bodies(shovel_node, f"{name}-copy", 3) == numbered(8, 11)
    with shovel_from(shovel_node, name, start=8):
        assert bodies(shovel_node, f"{name}-copy", 3) == numbered(8, 11)


def plain_entry(body):
    return entry(b"\x00\x53\x75\xb0" + struct.pack(">I", len(body)) + body)


def compressed_entry(*messages):
    data = b"".join(plain_entry(one) for one in messages)
    packed = gzip.compress(data)
    return struct.pack(">BHII", 0x90, len(messages), len(data), len(packed)) + packed


def append_chunks(port, name, *chunks):
    """Publishes each list of entries as a chunk, and then stores an offset, which occupies an offset in RabbitMQ."""
    with stream_client(port, "/") as client:
        wait_for(lambda: client.declare_publisher(0, name) == 1)
        for number, entries in enumerate(chunks, 1):
            client.publish(0, list(enumerate(entries)))
            client.confirms(len(entries))
            store_offset(client, "reader", name, number)


@pytest.mark.long
@pytest.mark.parametrize(("start", "chunks", "moved"), [
    ("first", [[plain_entry(b"a" * 200_000)], [plain_entry(b"b")], [compressed_entry(b"x", b"y")], [plain_entry(b"c")]],
     2),
    ("first", [[plain_entry(b"a"), compressed_entry(b"x"), plain_entry(b"c")]], 1),
    ("first", [[compressed_entry(b"x", b"y")], [plain_entry(b"c")]], 0),
    ("next", [[compressed_entry(b"x", b"y")], [plain_entry(b"c")]], 0)])
def test_a_compressed_sub_batch_of_rabbitmq_stops_the_shovel(shovel_node, rabbitmq, name, start, chunks, moved):
    rabbitmq.declare(name, STREAM)
    if start == "next":
        append_chunks(rabbitmq.stream, name, [plain_entry(b"early")], [plain_entry(b"early")])
    uri = f"{rabbitmq.uri()}?stream_port={rabbitmq.stream}"
    with shovel_from(shovel_node, name, uri, start) as shovel:
        shovel.wait_until(state="running")
        append_chunks(rabbitmq.stream, name, *chunks)
        if rabbitmq.get("overview")["rabbitmq_version"] < "4":
            # This version closes the connection instead of leaving the messages out.
            shovel.wait_until(state="terminated", reason="INTERNAL_ERROR")
            return
        reason = shovel.wait_until(state="terminated", reason="set x-stream-offset to")["reason"]
        # The second subscription may add the messages from just before the start.
        before = bodies(shovel_node, f"{name}-copy", shovel_node.depth(f"{name}-copy"))
        assert len([body for body in before if body != b"early"]) == moved
        shovel_from(shovel_node, name, uri, int(reason.split()[-1]))
        assert bodies(shovel_node, f"{name}-copy", 1) == [b"c"]


@pytest.mark.long
def test_last_message_of_an_idle_stream_is_not_treated_as_a_gap(shovel_node, rabbitmq, name):
    rabbitmq.declare(name, STREAM)
    append_chunks(rabbitmq.stream, name, [plain_entry(b"old")])
    published = time.time()
    wait_for(lambda: time.time() > published + 2)
    with shovel_from(shovel_node, name, f"{rabbitmq.uri()}?stream_port={rabbitmq.stream}", "last"):
        assert bodies(shovel_node, f"{name}-copy", 1) == [b"old"]


@pytest.mark.long
def test_offset_gap_needs_the_stream_listener_only_if_the_uri_has_stream_port(shovel_node, rabbitmq, name):
    rabbitmq.declare(name, STREAM)
    sent = numbered(0, 4, 200_000)
    append_chunks(rabbitmq.stream, name, *([plain_entry(body)] for body in sent[:2]))
    with shovel_from(shovel_node, name, f"{rabbitmq.uri()}?stream_port={free_port()}", "first") as shovel:
        shovel.wait_until(state="terminated", reason="cannot be asked")
        shovel_from(shovel_node, name, f"{rabbitmq.uri()}?stream_port={rabbitmq.stream}", "first")
        collect(shovel_node, f"{name}-copy", sent[:2])
        shovel_from(shovel_node, name, rabbitmq.uri(), "first")
        append_chunks(rabbitmq.stream, name, *([plain_entry(body)] for body in sent[2:]))
        collect(shovel_node, f"{name}-copy", sent[2:])


def test_stream_listener_gets_no_password_before_it_identifies_its_cluster(shovel_node, rabbitmq, name):
    rabbitmq.declare(name, STREAM)
    append_chunks(rabbitmq.stream, name, *([plain_entry(body)] for body in numbered(0, 2, 200_000)))
    sasl_handshake = frame(0x12 | RESPONSE, struct.pack(">IH", 0, 1) + texts(["PLAIN"]))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        with shovel_from(shovel_node, name, f"{rabbitmq.uri()}?stream_port={listener.getsockname()[1]}", "first"), \
                listener.accept()[0] as peer:
            peer.settimeout(30)
            peer.sendall(sasl_handshake + frame(0x7FFF))
            received = peer.makefile("rb").read()
    assert b"Warren" in received and b"PLAIN" not in received


@pytest.mark.long
def test_offset_gap_waits_for_a_default_stream_listener_that_answered_before(shovel_node, rabbitmq, proxy, name):
    listener = proxy(rabbitmq.stream, port=5552)
    rabbitmq.declare(name, STREAM)
    append_chunks(rabbitmq.stream, name, [plain_entry(b"a")], [plain_entry(b"b")])
    with shovel_from(shovel_node, name, rabbitmq.uri(), "first") as shovel:
        assert bodies(shovel_node, f"{name}-copy", 2) == [b"a", b"b"]
        assert listener.accepted
        listener.cut()
        append_chunks(rabbitmq.stream, name, [plain_entry(b"c")])
        wait_for(lambda: "cannot be asked" in shovel.status().get("reason", "") or shovel_node.depth(f"{name}-copy"))
        assert shovel_node.depth(f"{name}-copy") == 0
        listener.restore()
        assert bodies(shovel_node, f"{name}-copy", 1) == [b"c"]


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_a_compressed_sub_batch_stops_the_shovel(shovel_node, stream_port, name, protocol):
    shovel_node.declare(name, STREAM)
    append_chunks(stream_port, name, [plain_entry(b"0"), compressed_entry(b"1", b"2"), plain_entry(b"3")])
    with shovel_from(shovel_node, name, start="first", protocol=protocol) as shovel:
        shovel.wait_until(state="terminated", reason="set x-stream-offset to 3")
        assert shovel_node.depth(f"{name}-copy") == 1
        shovel_from(shovel_node, name, start=3, protocol=protocol)
        assert bodies(shovel_node, f"{name}-copy", 2) == [b"0", b"3"]


@SOURCES
@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_idle_queue_is_not_mistaken_for_a_stream(shovel_node, source, name, kind, protocol):
    broker, uri = source
    if protocol == "amqp10" and uri != LOCAL and not broker.get("overview")["rabbitmq_version"].startswith("4"):
        pytest.skip("AMQP 1.0 needs RabbitMQ 4")
    broker.declare(name, {"x-queue-type": kind})
    # Without reconnecting, a subscription that the source refuses would end the shovel.
    with shovel_from(shovel_node, name, uri.removesuffix("/%2F"), protocol=protocol, reconnect_delay=0) as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        broker.publish(name, numbered(0, 3))
        shovel.resume()
        assert bodies(shovel_node, f"{name}-copy", 3) == numbered(0, 3)


@SOURCES
def test_stream_offset_headers_in_queue_messages_are_ignored(shovel_node, source, name):
    broker, uri = source
    broker.declare(name)
    with shovel_from(shovel_node, name, uri) as shovel:
        for first in (0, 5):
            broker.publish(name, numbered(first, first + 5), headers={"x-stream-offset": 7})
            assert set(
                collect(shovel_node, f"{name}-copy", numbered(first, first + 5))) == set(numbered(first, first + 5))
            shovel.pause()
            shovel.resume()


@pytest.mark.long
def test_equal_offsets_in_a_queue_do_not_stall_the_shovel(shovel_node, rabbitmq, name):
    rabbitmq.declare(name)
    # With this prefetch count, the shovel stores its position after every message.
    with Shovel(
            shovel_node, name, rabbitmq.uri(), src_queue=name, dest_queue=name, src_prefetch_count=65_535) as shovel:
        shovel.wait_until(detailed_state="running")
        for count in range(1, 5):
            rabbitmq.publish(name, [b"same"], headers={"x-stream-offset": 7})
            shovel.wait_until(forwarded=count)
