"""Publishers cannot make a node exceed its memory limit by much, or keep an alarm raised."""
import contextlib
import pathlib

import pika
import pytest
from conftest import discard_cluster
from local_cluster import NODES, ask, connect, run, wait_for

MIB = 1 << 20
LIMIT = 256 * MIB
MAX_RESIDENT = 384 * MIB


@pytest.fixture
def limited_cluster(request, tmp_path):
    """A new cluster with the memory limit."""
    configuration = tmp_path / "limit.conf"
    configuration.write_text(f"vm_memory_high_watermark.absolute = {LIMIT}\n")
    run("Cluster/up", "--fresh", "--config", configuration)
    yield
    discard_cluster(request)


def peak_resident(node):
    """The node's peak resident memory, in bytes."""
    pid = int(run("Cluster/node", node, "pid").stdout)
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return 1024 * next(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))


def assert_bounded():
    """No node has exceeded the bound, no alarm lasts, and a publisher on another node gets its confirm."""
    peaks = [peak_resident(node) for node in NODES]
    print("peak resident MiB:", [size // MIB for size in peaks])
    assert max(peaks) <= MAX_RESIDENT
    wait_for(lambda: not any(node["mem_alarm"] for node in ask("nodes")), 45, "the end of all alarms")
    with connect(2, blocked_connection_timeout=20) as connection:
        channel = connection.channel()
        channel.queue_declare("bystander", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "bystander", b"x")


def bind_queues(channel, count):
    names = [f"q{number}" for number in range(count)]
    for name in names:
        channel.queue_declare(name, durable=True)
        channel.queue_bind(name, "amq.fanout")
    return names


def distinct_message_counts(channel, names):
    return {channel.queue_declare(name, passive=True).method.message_count for name in names}


def test_large_message_to_many_queues_takes_bounded_memory(limited_cluster):
    with connect(1, heartbeat=0) as connection:
        channel = connection.channel()
        names = bind_queues(channel, 60)
        channel.confirm_delivery()
        channel.basic_publish("amq.fanout", "", bytes(8 * MIB))
        assert distinct_message_counts(channel, names) == {1}
    assert_bounded()


@pytest.mark.long
def test_transaction_to_many_queues_takes_bounded_memory(limited_cluster):
    with connect(1, heartbeat=0) as connection:
        channel = connection.channel()
        names = bind_queues(channel, 60)
        channel.tx_select()
        for _ in range(80):
            channel.basic_publish("amq.fanout", "", bytes(100_000))
        channel.tx_commit()
        assert distinct_message_counts(channel, names) == {80}
    assert_bounded()


def test_transactions_beyond_their_memory_quota_are_refused(limited_cluster):
    first, second = (connect(1, heartbeat=0, blocked_connection_timeout=30) for _ in range(2))
    kept_channel, refused_channel = first.channel(), second.channel()
    kept_channel.queue_declare("q", durable=True)
    for channel in (kept_channel, refused_channel):
        channel.tx_select()

    def fill(channel):
        for _ in range(150):
            channel.basic_publish("", "q", bytes(MIB))
        channel.queue_declare("q", passive=True)

    fill(kept_channel)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406.*share of the memory limit"):
        fill(refused_channel)
    kept_channel.tx_commit()
    assert distinct_message_counts(kept_channel, ["q"]) == {150}
    assert_bounded()


def test_a_publisher_that_does_not_read_its_returns_is_disconnected(limited_cluster):
    connection = connect(1, heartbeat=0)
    channel = connection.channel()
    number, body = channel.channel_number, bytes(100_000)
    frames = [
        pika.frame.Method(number, pika.spec.Basic.Publish(routing_key="nowhere", mandatory=True)),
        pika.frame.Header(number, len(body), pika.spec.BasicProperties()),
        pika.frame.Body(number, body),
    ]
    message = b"".join(frame.marshal() for frame in frames)
    # pika reads whenever it writes, so the messages go to its socket directly.
    with contextlib.closing(connection._impl._transport._sock) as socket:
        socket.settimeout(50)
        with pytest.raises(ConnectionError):
            for _ in range(2 * LIMIT // len(message)):
                socket.sendall(message)
        assert_bounded()
