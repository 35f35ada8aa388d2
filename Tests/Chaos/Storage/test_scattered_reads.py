"""Consuming a backlog out of log order reads little more from the log than is delivered."""
import pathlib
import random
import re

import pika
import pytest

from conftest import discard_cluster
from local_cluster import NODES, connect, run
from traffic import declare, publish

SIZE = 1024


@pytest.fixture(scope="module")
def small_caches(request, tmp_path_factory):
    """A new cluster with a memory limit of 128 MiB and one shard, so that all queues share one cache of 32 MiB."""
    settings = tmp_path_factory.mktemp("scattered") / "limit.conf"
    settings.write_text("vm_memory_high_watermark.absolute = 128MiB\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("WARREN_SHARDS", "1")
        run("Cluster/up", "--fresh", "--config", settings)
    yield
    discard_cluster(request)


def bytes_read():
    """The bytes that the log readers of all nodes have read. Sockets, compaction and scrubbing use other threads."""
    total = 0
    for node in NODES:
        for thread in pathlib.Path(f"/proc/{int(run('Cluster/node', node, 'pid').stdout)}/task").iterdir():
            if (thread / "comm").read_text().strip() == "log reader":
                total += int(re.search(r"rchar: (\d+)", (thread / "io").read_text())[1])
    return total


def body(number):
    return b"%08d" % number + random.Random(number).randbytes(SIZE - 8)


def fill(queue, kind, keys):
    """Publishes a message for each key. Transactions make the log entries large."""
    with connect(1) as connection:
        channel = connection.channel()
        channel.tx_select()
        for number, key in enumerate(keys):
            ordering = {"priority": key} if kind == "priorities" else {"headers": {"key": str(key)}}
            channel.basic_publish("", queue, body(number), pika.BasicProperties(delivery_mode=2, **ordering))
            if number % 1000 == 999:
                channel.tx_commit()
        channel.tx_commit()


def drain(queue, count):
    """Checks each body, and returns the messages' numbers in the order of delivery."""
    numbers = []
    with connect(1) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=500)
        for method, _, received in channel.consume(queue, inactivity_timeout=30):
            assert method, f"the drain stopped after {len(numbers)} messages"
            numbers.append(int(received[:8]))
            assert received == body(numbers[-1])
            channel.basic_ack(method.delivery_tag)
            if len(numbers) == count:
                break
    return numbers


@pytest.mark.parametrize("count", [10_000, pytest.param(100_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("kind", ["priorities", "groups"])
def test_a_drain_reads_at_most_two_bytes_per_delivered_byte(small_caches, kind, count):
    queue = f"{kind}-{count}"
    keys = random.Random(1).choices(range(32 if kind == "priorities" else 1000), k=count)
    declare(1, queue, arguments={"x-group-by": "header:key"} if kind == "groups" else {"x-queue-type": "quorum"})
    fill(queue, kind, keys)
    # Newer messages push the backlog out of the cache.
    declare(1, "newer")
    publish(1, "newer", 33, size=1 << 20)

    before = bytes_read()
    numbers = drain(queue, count)
    ratio = (bytes_read() - before) / (count * SIZE)
    print(f"{kind}: {ratio:.2f} bytes read per delivered byte")

    assert numbers != sorted(numbers)
    assert sorted(numbers, key=keys.__getitem__) == sorted(range(count), key=keys.__getitem__)
    assert 0.9 < ratio <= 2
    with connect(1) as connection:
        for name in (queue, "newer"):
            connection.channel().queue_delete(name)
