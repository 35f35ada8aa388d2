"""In every protocol, slow clients and blocked publishers use bounded memory and do not delay other clients."""
import contextlib
import os
import socket
import time

import pika
import pytest
from channels import publish_and_close
from conftest import Management
from protocols import PROTOCOLS, EndedByServer, is_silent, publish
from proton import Described, symbol, ulong
from single import free_port
from waiting import wait_for

pytest_plugins = ["protocols"]
wait = Management.wait
MIB = 1 << 20
LIMIT = "vm_memory_high_watermark.absolute=256MiB"
plain_sockets = pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if not each.subprotocol], ids=lambda each: each.name)


@pytest.fixture
def start_node(node, protocol):
    def start(*settings):
        port = free_port()
        server = node(*protocol.listener(port), *settings)
        server.port = port
        return server

    return start


def declare(server, protocol, queue, key=None):
    assert server.put(f"queues/%2F/{queue}", protocol.queue)[0] == 201
    assert server.ask("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": key or queue})[0] == 201


def peak_bytes(server):
    with open(f"/proc/{server.process.pid}/status") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM"))


def resident_bytes(server):
    with open(f"/proc/{server.process.pid}/status") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("RssAnon"))


def stalled_readers(server, open_client, protocol, count, key):
    """Returns subscribers to `key` that do not read. Small receive buffers keep most of the data in the node."""
    if protocol.is_stream:
        declare(server, protocol, key)
    readers = []
    for number in range(count):
        reader = open_client(server.port).log_in()
        reader.stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        if protocol.is_mqtt:
            reader.acknowledges = True
            assert reader.wire.try_subscribe(key) == [1]
        elif protocol.is_stream:
            reader.subscribe(key)
        else:
            declare(server, protocol, f"{key}-{number}", key)
            reader.subscribe(f"{key}-{number}")
        readers.append(reader)
    return readers


def broadcast(server, key, *bodies):
    publish_and_close(server.connect(), key, bodies, exchange="amq.topic")


@plain_sockets
def test_large_body_is_stored_once_for_all_slow_receivers(start_node, open_client, protocol):
    server, body = start_node(LIMIT), os.urandom(8 * MIB)
    readers = stalled_readers(server, open_client, protocol, 30, "all")
    before = resident_bytes(server)
    broadcast(server, "all", body)
    # The first byte shows that the node has begun to send.
    for reader in readers[:1 if protocol.is_stream else None]:
        assert reader.stream.recv(1, socket.MSG_PEEK)
    wait(lambda: resident_bytes(server) - before < 120 * MIB)
    assert all(reader.receive().body == body for reader in readers[::6])


@pytest.mark.parametrize("protocol", PROTOCOLS[:1], ids=lambda each: each.name)
def test_large_body_is_shared_when_frame_max_is_small(start_node, protocol):
    server, body = start_node(LIMIT), os.urandom(12 * MIB)
    parameters = pika.ConnectionParameters("127.0.0.1", server.port, frame_max=8192, heartbeat=0)
    channels = [pika.BlockingConnection(parameters).channel() for _ in range(20)]
    for number, channel in enumerate(channels):
        declare(server, protocol, f"all-{number}", "all")
        channel.basic_consume(f"all-{number}", lambda _, *delivery: received.append(delivery[-1]))
    before, received = resident_bytes(server), []
    broadcast(server, "all", body)
    wait(lambda: sum(each["messages_unacknowledged"] for each in server.get("queues")[1]) == 20)
    wait(lambda: not channels[-1].connection.process_data_events(0.1) and received)
    wait(lambda: resident_bytes(server) - before < 120 * MIB)
    assert received == [body]


@pytest.mark.long
@plain_sockets
@pytest.mark.parametrize("size", [1000, 300_000])
def test_stalled_receivers_keep_the_node_within_its_memory_bound(start_node, open_client, protocol, size):
    """With `-s`, also prints a healthy client's rate with stalled receivers, relative to its rate without them."""
    # The clients send no heartbeats, and in AMQP 1.0 only the server can turn them off.
    server = start_node(LIMIT, "heartbeat=0")
    declare(server, protocol, "healthy")
    healthy = open_client(server.port).log_in()
    healthy.subscribe("healthy", prefetch=100)

    def rate():
        began = time.monotonic()
        for _ in range(40):
            publish(healthy, "healthy", *(b"x" + os.urandom(99) for _ in range(100)))
            for _ in range(100):
                healthy.acknowledge(healthy.receive())
        return 4000 / (time.monotonic() - began)

    alone = rate()
    stalled_readers(server, open_client, protocol, 100, "all")
    broadcast(server, "all", *(os.urandom(size) for _ in range(8_000_000 // size)))
    wait(lambda: server.get("health/checks/alarms")[0] == 200)
    print(f"\n{protocol.name}, {size} bytes: {rate() / alone:.2f} of the rate, peak {peak_bytes(server) // MIB} MiB")
    assert peak_bytes(server) < 384 * MIB


@pytest.fixture
def alarmed_node(start_node, protocol, open_client, tmp_path):
    """A node with a disk alarm. Its queue `q` holds the messages 0 to 2, which were published before the alarm."""
    same = f"data_dir={tmp_path / 'kept'}", f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}"
    server = start_node(*same)
    declare(server, protocol, "q")
    client = open_client(server.port).log_in()
    if protocol.is_mqtt:
        client.declare("q")
    publish(client, "q", b"0", b"1", b"2")
    client.stream.close()
    server.stop()
    server = start_node(*same, "disk_free_limit.absolute=1PB")
    wait(lambda: server.get("health/checks/alarms")[0] == 503)
    return server


def test_messages_from_short_connections_are_not_stored_during_an_alarm(alarmed_node, open_client):
    for _ in range(3):
        client = open_client(alarmed_node.port).log_in()
        client.send("q", b"during")
        assert is_silent(client, client.await_confirms, 0.1)
        client.stream.close()
    assert alarmed_node.get("queues/%2F/q")[1]["messages"] == 3


@plain_sockets
def test_blocked_publisher_that_disconnects_during_an_alarm_is_removed(alarmed_node, open_client):
    client = open_client(alarmed_node.port).log_in()
    assert alarmed_node.put("vhost-limits/%2F/max-connections", {"value": 1})[0] < 300
    client.send("q", b"during")
    client.stream.close()
    wait(lambda: not alarmed_node.get("connections")[1])


@pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if each.name in ("amqp10", "stomp", "mqtt")], ids=lambda each: each.name)
def test_client_with_a_blocked_publish_keeps_consuming_during_an_alarm(alarmed_node, open_client):
    client = open_client(alarmed_node.port).log_in()
    client.subscribe("q", prefetch=1)
    client.send("q", b"status")
    for body in (b"0", b"1", b"2"):
        delivery = client.receive()
        assert delivery.body == body
        client.acknowledge(delivery)


@pytest.mark.parametrize("protocol", PROTOCOLS[:1], ids=lambda each: each.name)
def test_other_channels_keep_consuming_during_an_alarm(alarmed_node):
    connection = alarmed_node.connect()
    publisher, consumer = connection.channel(), connection.channel()
    publisher.basic_publish("", "q", b"status")
    consumer.basic_qos(prefetch_count=1)
    deliveries = consumer.consume("q", inactivity_timeout=10)
    for body in (b"0", b"1", b"2"):
        method, _, received = next(deliveries)
        assert received == body
        consumer.basic_ack(method.delivery_tag)
    assert consumer.queue_declare("q", passive=True).method.message_count == 0


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.is_stream], ids=lambda each: each.name)
def test_a_stream_reader_gets_credit_during_an_alarm(alarmed_node, open_client):
    client = open_client(alarmed_node.port).log_in()
    assert client.wire.subscribe(1, "q", credit=0) == 1
    client.send("q", b"status")
    client.wire.credit(1, 10)
    assert [client.receive().body for _ in range(3)] == [b"0", b"1", b"2"]


@plain_sockets
def test_slow_senders_of_large_messages_do_not_block_other_publishers(start_node, open_client, protocol):
    server = start_node(LIMIT, "stream.frame_max=16777216")
    declare(server, protocol, "q")

    class Interrupted(Exception):
        pass

    class Throttle:
        """Sends the first 300 KB, and then raises `Interrupted`."""

        def __init__(self, stream):
            self.stream, self.left = stream, 300_000

        def __getattr__(self, name):
            return getattr(self.stream, name)

        def sendall(self, data):
            self.stream.sendall(data[:self.left])
            self.left -= len(data)
            if self.left <= 0:
                raise Interrupted

    slow = [open_client(server.port).stream for _ in range(16)]
    for stream in slow:
        with contextlib.suppress(Interrupted, EndedByServer):
            throttled = Throttle(stream)
            client = protocol.client(throttled, None) if protocol.is_mqtt else protocol.client(throttled)
            client.log_in().send("q", bytes(15 * MIB))
    healthy = open_client(server.port).log_in()
    # Stay below the 30 s after which the node admits a body even without free memory.
    healthy.stream.settimeout(15)
    publish(healthy, "q", os.urandom(8 * MIB))


@pytest.fixture
def stalled_queue(warren_cluster, protocol):
    """Returns a node with the queues `healthy` and `slow`. Its `stall` method kills the only replica of `slow`."""
    cluster = warren_cluster(3)
    first, last, port = cluster[0], cluster[2], free_port()
    first.kill()
    first.command += [part for setting in protocol.listener(port) for part in ("--set", setting)]
    first.start()
    alone = {"x-quorum-initial-group-size": 1, "x-queue-leader-locator": "client-local"}
    for node, queue in ((first, "healthy"), (last, "slow")):
        node.declare(queue, {"x-queue-type": "quorum"} | alone)
        node.require("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": queue})
    wait_for(lambda: len(first.get("exchanges/%2F/amq.topic/bindings/source")) == 2)
    first.port, first.stall = port, last.kill
    return first


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.is_amqp10], ids=lambda each: each.name)
@pytest.mark.parametrize(("size", "count"), [
    pytest.param(100, 4000, marks=pytest.mark.long), (64 << 10, 130), pytest.param(MIB, 12, marks=pytest.mark.long)])
def test_a_stalled_queue_delays_only_its_own_links(stalled_queue, open_client, size, count):
    busy, other = open_client(stalled_queue.port).log_in(), open_client(stalled_queue.port).log_in()
    for client in (busy, other):
        publish(client, "slow", b"first")
    stalled_queue.stall()
    for client, bodies in ((busy, [bytes(size)] * count), (other, [b"short"])):
        for body in bodies:
            client.send("slow", body)
        client.waiting.clear()
        client.unconfirmed.clear()
        for _ in range(3):
            publish(client, "healthy", b"x")


@pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if each.name in ("stomp", "mqtt")], ids=lambda each: each.name)
def test_stalled_queue_does_not_delay_acknowledgements(stalled_queue, open_client):
    client = open_client(stalled_queue.port).log_in()
    client.subscribe("healthy", prefetch=1)
    publish(client, "slow", b"first")
    stalled_queue.stall()
    for _ in range(132):
        client.send("slow", bytes(64 << 10))
    stalled_queue.publish("healthy", [b"0", b"1", b"2"], "amq.topic", delivery_mode=2)
    for body in (b"0", b"1", b"2"):
        delivery = client.receive()
        assert delivery.body == body
        client.acknowledge(delivery)


@pytest.mark.parametrize("protocol", PROTOCOLS[:1], ids=lambda each: each.name)
def test_stalled_queue_does_not_delay_other_channels(stalled_queue):
    connection = stalled_queue.connect()
    slow, healthy = connection.channel(), connection.channel()
    healthy.confirm_delivery()
    stalled_queue.stall()
    for _ in range(132):
        slow.basic_publish("", "slow", bytes(64 << 10))
    for _ in range(3):
        healthy.basic_publish("", "healthy", b"x")
    assert stalled_queue.depth("healthy") == 3


@pytest.mark.parametrize("protocol", PROTOCOLS[:1], ids=lambda each: each.name)
@pytest.mark.parametrize("scope", ["channel", pytest.param("connection", marks=pytest.mark.long)])
def test_stalled_queue_blocks_a_publisher_that_reopens_its_channel_or_connection_for_each_message(
        stalled_queue, open_client, scope):
    client = open_client(stalled_queue.port).log_in()
    stalled_queue.stall()
    with pytest.raises(TimeoutError):
        for _ in range(200):
            client.stream.settimeout(3)
            client.send("slow", bytes(MIB if scope == "channel" else 200_000))
            client.reopen_channel()
            if scope == "connection":
                client = open_client(stalled_queue.port).log_in()


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.name == "mqtt"], ids=lambda each: each.name)
@pytest.mark.parametrize(("limit", "count"), [(128, 30_000), pytest.param(256, 400_000, marks=pytest.mark.long)])
def test_largest_backlogs_of_clean_sessions_are_dropped_under_memory_pressure(start_node, open_client, limit, count):
    server = start_node(f"vm_memory_high_watermark.absolute={limit}MiB")
    slow = [open_client(server.port).log_in() for _ in range(30)]
    for client in slow:
        assert client.wire.try_subscribe("t") == [1]
    publisher = open_client(server.port).log_in()
    for _ in range(count // 1000):
        publish(publisher, "t", *[b"xy"] * 1000)
    assert "the node needs their memory" in server.text() and "memory alarm" not in server.text()
    assert peak_bytes(server) < limit * MIB


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.name == "mqtt"], ids=lambda each: each.name)
def test_backlog_of_a_few_large_messages_is_dropped_under_memory_pressure(start_node, open_client):
    server = start_node("vm_memory_high_watermark.absolute=128MiB")
    slow = open_client(server.port).log_in()
    slow.subscribe("unused", prefetch=1)
    assert slow.wire.try_subscribe("t") == [1]
    publish(open_client(server.port).log_in(), "t", b"never acknowledged", *(os.urandom(MIB) for _ in range(50)))
    wait(lambda: "the node needs their memory" in server.text())


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.is_amqp10], ids=lambda each: each.name)
@pytest.mark.parametrize("credit", [0, 1])
def test_stream_links_without_credit_do_not_read_ahead(start_node, open_client, credit):
    server = start_node(LIMIT)
    assert server.put("queues/%2F/log", {"durable": True, "arguments": {"x-queue-type": "stream"}})[0] == 201
    client, offset = open_client(server.port).log_in(), symbol("rabbitmq:stream-offset-spec")
    publish(client, "log", *(os.urandom(50_000) for _ in range(300)))
    session, before = client.wire.begin(), resident_bytes(server)
    for number in range(200):
        session.receiver("/queues/log", credit=credit, filter={offset: Described(offset, ulong(number))})
    # The last link reads after all the others.
    session.receiver("/queues/log", credit=1, filter={offset: Described(offset, ulong(299))})
    for _ in range(200 * credit + 1):
        session.expect("transfer", where=lambda transfer: not transfer.more)
    assert resident_bytes(server) - before < 120 * MIB


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.is_amqp10], ids=lambda each: each.name)
def test_sessions_with_closed_windows_keep_one_copy_of_a_message(start_node, open_client):
    server = start_node(LIMIT)
    assert server.put("queues/%2F/log", {"durable": True, "arguments": {"x-queue-type": "stream"}})[0] == 201
    client = open_client(server.port).log_in()
    wire, sessions = client.wire, []
    for _ in range(32):
        sessions.append(wire.begin(window=1))
        sessions[-1].receiver("/queues/log", credit=1)
    before = resident_bytes(server)
    publish(open_client(server.port).log_in(), "log", os.urandom(15_000_000))
    wire.expect("transfer")
    wait(lambda: resident_bytes(server) - before < 150 * MIB)
    assert peak_bytes(server) < 384 * MIB
