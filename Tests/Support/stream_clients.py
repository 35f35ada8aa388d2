"""Publishes to and reads streams on the brokers of peers.py."""
import contextlib
import socket
import struct

import stream_wire as wire
from peers import quote
from stream_wire import StreamWire, entry, text


@contextlib.contextmanager
def stream_client(port, vhost="/"):
    with socket.create_connection(("127.0.0.1", port), timeout=60) as stream:
        client = StreamWire(stream)
        assert client.log_in(vhost=vhost) == 1
        yield client


def send(client, numbered, publisher=0):
    """Publishes each body under its publishing ID, and waits for the confirms."""
    client.publish(publisher, [(number, entry(b"\x00\x53\x75\xb0" + entry(body))) for number, body in numbered])
    client.confirms(len(numbered))


def query_tracking_value(client, key, name, stream):
    """Returns a stored offset or a publisher's sequence, or None."""
    code, content = client.request(key, text(name) + text(stream))
    return struct.unpack(">Q", content)[0] if code == 1 else None


def store_offset(client, name, stream, offset):
    client.send(wire.STORE_OFFSET, text(name) + text(stream) + struct.pack(">Q", offset))
    while query_tracking_value(client, wire.QUERY_OFFSET, name, stream) != offset:
        pass


def read(broker, stream, count, start="first", vhost="/"):
    """Returns the offsets and bodies of `count` messages of a stream or a history."""
    found = []
    with broker.channel(vhost) as channel:
        channel.basic_qos(prefetch_count=200)
        deliveries = channel.consume(stream, arguments={"x-stream-offset": start}, inactivity_timeout=30)
        while len(found) < count:
            method, properties, body = next(deliveries)
            assert method, f"only {len(found)} of {count} messages came"
            found.append((properties.headers["x-stream-offset"], body))
            channel.basic_ack(method.delivery_tag)
    return found


def tracking(warren, stream, vhost="/"):
    return warren.get(f"stream/{quote(vhost)}/{stream}/tracking")
