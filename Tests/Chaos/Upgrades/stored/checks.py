"""Shared helpers for this folder: assertions, and access to the messages of the default virtual host."""
import pika

from waiting import waiter

wait_for = waiter(120)


def assert_equal(what, found, expected):
    assert found == expected, f"{what}: found {str(found)[:500]}, expected {str(expected)[:500]}"


def open_channel(node, vhost="/"):
    channel = node.connect(vhost).channel()
    channel.confirm_delivery()
    return channel


def await_queues(node):
    wait_for(lambda: all(queue["state"] == "running" for queue in node.get("queues")), what="the queues")


def ready_count(node, queue):
    return node.get(f"queues/%2F/{queue}").get("messages_ready")


def list_messages(node, queue, state="ready"):
    return node.get(f"queues/%2F/{queue}/messages?state={state}")["messages"]


def browse_payloads(node, queue, state="ready"):
    return [message["payload"] for message in list_messages(node, queue, state)]


def send(channel, key, *bodies, exchange="", priority=None, **headers):
    """A message's group or job key is the first letter of its body."""
    for body in bodies:
        channel.basic_publish(exchange, key, body, pika.BasicProperties(
            delivery_mode=2, priority=priority, headers={"key": body[0], **headers}))


def fetch_bodies(channel, queue, acknowledges=True):
    """Fetches and returns the bodies that the queue can deliver now."""
    bodies = []
    for method, _, body in iter(lambda: channel.basic_get(queue), (None, None, None)):
        bodies.append(body.decode())
        if acknowledges:
            channel.basic_ack(method.delivery_tag)
    return bodies


def read_log(node, queue, last):
    """Returns the offsets and bodies of a stream or a queue's history, up to the body `last`."""
    found = []
    with node.channel() as channel:
        channel.basic_qos(prefetch_count=1000)
        deliveries = channel.consume(queue, arguments={"x-stream-offset": "first"}, inactivity_timeout=120)
        while not found or found[-1][1] != last:
            method, properties, body = next(deliveries)
            assert method, f"{queue} ends after {len(found)} messages"
            found.append((properties.headers["x-stream-offset"], body))
    return found


def expect_stream(node, stream, bodies):
    """Checks the stream's offsets and bodies. Publishes one more message to mark the end of the stream."""
    node.publish(stream, [b"the end"])
    found, expected = read_log(node, stream, b"the end"), list(enumerate([*bodies, b"the end"]))
    assert_equal(f"the length of {stream}", len(found), len(expected))
    assert_equal(
        f"the offsets that differ in {stream}", [a[0] for a, b in zip(found, expected, strict=True) if a != b], [])


def pad_metadata(node):
    """Makes the metadata group write a snapshot. A Raft group writes one when doing so frees 4 to 8 MiB of log."""
    for n in range(160):
        node.put("global-parameters/padding", {"value": f"{n:03}" + "x" * 60_000})
    node.delete("global-parameters/padding")
