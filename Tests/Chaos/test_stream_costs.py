"""What a stream costs stays in proportion with many streams, consumers or names, and with a small limit."""
import contextlib
import os
import socket
import struct
import sys

import pytest

from cluster_state import log_of
from data_directories import data
from local_cluster import CLUSTER, OFFSET, ask, connect, wait_for
from local_streams import segments
from stream_wire import NEXT, QUERY_OFFSET, STORE_OFFSET, StreamWire, entry, text

MIB = 1 << 20


@contextlib.contextmanager
def wire():
    with socket.create_connection(("127.0.0.1", 5552 + OFFSET), timeout=60) as stream:
        client = StreamWire(stream)
        assert client.log_in() == 1
        yield client


def append(client, count, size):
    """Publishes incompressible messages, each in a chunk of its own."""
    for number in range(count):
        client.publish(0, [(number, entry(os.urandom(size)))])
        client.confirms(1)


def fill(stream, count, size, arguments=None):
    with wire() as client:
        assert client.create(stream, {"initial-cluster-size": "1", **(arguments or {})}) == 1
        assert client.declare_publisher(0, stream) == 1
        append(client, count, size)


def test_a_small_size_limit_makes_no_more_files_than_a_large_one(alone):
    def files_made(stream, limit):
        before = set(segments(1))
        fill(stream, 300, 2_000, {"max-length-bytes": str(limit)})
        wait_for(lambda: ask(f"queues/%2F/{stream}", 1).get("first_offset", 0) >= 300 - limit // 2_000, what="the trim")
        new = wait_for(lambda: set(segments(1)) - before, what="the files")
        return max(int(path.stem.split("-")[2]) for path in new)

    assert files_made("small", 30_000) <= files_made("large", 300_000) + 3 <= 10


@pytest.mark.long
def test_many_quiet_streams_keep_no_more_log_than_one(alone):
    def log_size():
        with contextlib.suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in data(1).glob("segment-*"))
        return sys.maxsize

    fill("one", 2_400, 250_000, {"max-age": "1s"})
    wait_for(lambda: ask("queues/%2F/one", 1)["messages"] == 0, what="the retention")
    limit = log_size() + 128 * MIB
    for number in range(200):
        fill(f"many-{number}", 12, 250_000, {"max-age": "1s"})
    wait_for(lambda: log_size() <= limit, seconds=60, what=f"a log of at most {limit // MIB} MiB")


@pytest.mark.long
def test_inactive_group_members_cost_an_append_nothing(alone):
    def cpu_ticks():
        pid = (CLUSTER / "node-1" / "pid").read_text().strip()
        with open(f"/proc/{pid}/stat") as stat:
            return sum(map(int, stat.read().rpartition(")")[2].split()[11:13]))

    def cost(stream, members):
        fill(stream, 0, 0)
        with contextlib.ExitStack() as connections:
            for member in range(members):
                if member % 250 == 0:
                    client = connections.enter_context(wire())
                properties = {"single-active-consumer": "true", "name": "group"}
                assert client.subscribe(member % 250, stream, NEXT, properties=properties) == 1
            publisher = connections.enter_context(wire())
            assert publisher.declare_publisher(0, stream) == 1
            append(publisher, 200, 10)
            before = cpu_ticks()
            append(publisher, 1_000, 10)
            return cpu_ticks() - before

    few = cost("few", 2)
    assert cost("many", 2_000) <= 2 * few


@pytest.mark.long
def test_generated_names_evict_obsolete_offsets_first_and_others_with_a_log_line(alone):
    with connect(1) as connection:
        arguments = {"x-queue-type": "stream", "x-stream-initial-offset": 100, "x-initial-cluster-size": 1}
        connection.channel().queue_declare("log", durable=True, arguments=arguments)
    with wire() as client:
        def store(prefix, count, offset):
            for number in range(count):
                client.send(STORE_OFFSET, text(f"{prefix}-{number}") + text("log") + struct.pack(">Q", offset))
                if number % 1_000 == 999:
                    client.request(QUERY_OFFSET, text("nightly-0") + text("log"))
            return client.request(QUERY_OFFSET, text("nightly-0") + text("log"))

        store("nightly", 1, 100)
        assert store("obsolete", 66_000, 7) == (1, struct.pack(">Q", 100))
        assert "too many names" not in log_of(1)
        assert store("current", 66_000, 100)[0] != 1
        wait_for(lambda: "stored offsets of consumers that were written longest ago" in log_of(1), what="the log line")
