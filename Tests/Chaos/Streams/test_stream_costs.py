"""The resource use of streams stays bounded with many streams, consumers or names, and with a small size limit."""
import contextlib
import os
import pathlib
import re
import socket
import struct
import sys

import pytest

from cluster_state import log_of
from data_directories import data_path
from local_cluster import CLUSTER, NODES, OFFSET, ask, connect, run, wait_for
from local_streams import segments, stored_bytes
from stream_segments import written_end
from stream_wire import NEXT, QUERY_OFFSET, STORE_OFFSET, StreamWire, entry, text

MIB = 1 << 20


@contextlib.contextmanager
def stream_client(node=1):
    with socket.create_connection(("127.0.0.1", 5551 + node + OFFSET), timeout=60) as stream:
        client = StreamWire(stream)
        assert client.log_in() == 1
        yield client


def append(client, count, size):
    """Publishes incompressible messages, each in a chunk of its own."""
    for number in range(count):
        client.publish(0, [(number, entry(os.urandom(size)))])
        client.confirms(1)


def fill(stream, count, size, arguments=None):
    with stream_client() as client:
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


def test_a_busy_stream_is_written_once_and_survives_the_kill_of_all_nodes(alone):
    def written(node):
        """Returns the node's total bytes written, which is 0 on a tmpfs, and the bytes in its stream files."""
        pid = (CLUSTER / f"node-{node}" / "pid").read_text().strip()
        total = re.search(r"^write_bytes: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)
        return int(total[1]), stored_bytes(node)

    def publish_8_mib():
        with stream_client() as client:
            wait_for(lambda: client.declare_publisher(0, "busy") == 1, seconds=60, what="a leader")
            for _ in range(16):
                batch = [os.urandom(1_024) for _ in range(512)]
                client.publish(0, list(enumerate(map(entry, batch), start=len(messages))))
                client.confirms(len(batch))
                messages.extend(batch)

    def read_all(node):
        found = []
        with stream_client(node) as client:
            wait_for(lambda: client.subscribe(0, "busy", credit=10) == 1, seconds=60, what="a leader")
            while len(found) < len(messages):
                found += client.chunk().entries
                client.credit(0)
        return found

    wait_for(lambda: all(flag["state"] == "enabled" for node in NODES for flag in ask("feature-flags", node)),
             seconds=60, what="all features")
    fill("busy", 0, 0, {"initial-cluster-size": "3"})
    # A node copies the start of a stream, and whatever arrives while it lags, so one cheap round per node is enough.
    messages, costs, waiting = [], [], set(NODES)
    while waiting:
        assert len(messages) < 100_000, costs
        before = {node: written(node) for node in waiting}
        publish_8_mib()
        wait_for(lambda: all(written_end(segments(node)) == len(messages) for node in NODES), seconds=60, what="files")
        for node, earlier in before.items():
            total, copied = ((now - then) / (8 * MIB) for now, then in zip(written(node), earlier, strict=True))
            costs.append((node, total, copied))
            if total <= 1.15 and copied <= 0.05:
                waiting.remove(node)

    publish_8_mib()
    for node in NODES:
        run("Cluster/node", node, "kill")
    run("Cluster/up")
    assert [node for node in NODES if read_all(node) != messages] == []


@pytest.mark.long
def test_many_idle_streams_keep_no_more_log_than_one(alone):
    def log_size():
        with contextlib.suppress(FileNotFoundError):
            return sum(path.stat().st_size for path in data_path(1).glob("segment-*"))
        return sys.maxsize

    fill("one", 2_400, 250_000, {"max-age": "1s"})
    wait_for(lambda: ask("queues/%2F/one", 1)["messages"] == 0, what="the retention")
    limit = log_size() + 128 * MIB
    for number in range(200):
        fill(f"many-{number}", 12, 250_000, {"max-age": "1s"})
    wait_for(lambda: log_size() <= limit, seconds=60, what=f"a log of at most {limit // MIB} MiB")


@pytest.mark.long
def test_inactive_group_members_do_not_slow_down_appends(alone):
    def cpu_ticks():
        pid = (CLUSTER / "node-1" / "pid").read_text().strip()
        with open(f"/proc/{pid}/stat") as stat:
            return sum(map(int, stat.read().rpartition(")")[2].split()[11:13]))

    def cost(stream, members):
        fill(stream, 0, 0)
        with contextlib.ExitStack() as connections:
            for member in range(members):
                if member % 250 == 0:
                    client = connections.enter_context(stream_client())
                properties = {"single-active-consumer": "true", "name": "group"}
                assert client.subscribe(member % 250, stream, NEXT, properties=properties) == 1
            publisher = connections.enter_context(stream_client())
            assert publisher.declare_publisher(0, stream) == 1
            append(publisher, 200, 10)
            before = cpu_ticks()
            append(publisher, 1_000, 10)
            return cpu_ticks() - before

    few = cost("few", 2)
    assert cost("many", 2_000) <= 2 * few


@pytest.mark.long
def test_too_many_consumer_names_evict_obsolete_offsets_first_and_log_other_evictions(alone):
    with connect(1) as connection:
        arguments = {"x-queue-type": "stream", "x-stream-initial-offset": 100, "x-initial-cluster-size": 1}
        connection.channel().queue_declare("log", durable=True, arguments=arguments)
    with stream_client() as client:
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
