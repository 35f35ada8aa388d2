"""Writes and reads streams on the local cluster, and finds their files."""
import itertools
import random

from data_directories import data_path
from local_cluster import connect

STREAM_ARGUMENTS = {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500_000}


def publish(stream, count, size, replicas=3):
    """Publishes incompressible messages with confirms, and returns their bodies."""
    bodies = [random.Random(number).randbytes(size) for number in range(count)]
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(stream, durable=True, arguments={**STREAM_ARGUMENTS, "x-initial-cluster-size": replicas})
        for body in bodies:
            channel.basic_publish("", stream, body)
    return bodies


def read(stream, node, count, start="first"):
    """Returns the offsets and bodies of `count` messages."""
    found = []
    with connect(node) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=50)
        deliveries = channel.consume(stream, arguments={"x-stream-offset": start}, inactivity_timeout=30)
        for method, properties, body in itertools.islice(deliveries, count):
            assert method, f"only {len(found)} of {count} messages arrived at node {node}"
            found.append((properties.headers["x-stream-offset"], body))
            channel.basic_ack(method.delivery_tag)
    return found


def segments(node):
    """The node's segment files, by their first offset."""
    return sorted(data_path(node).glob("stream-*.seg"), key=lambda path: int(path.stem.split("-")[3]))


def stored_bytes(node):
    try:
        return sum(path.stat().st_size for path in segments(node))
    except FileNotFoundError:
        return 0
