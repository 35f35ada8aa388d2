"""RabbitMQ's routes under /api/stream, and how Warren's own routes handle messages of the stream protocol."""
import gzip
import socket
import struct

import pytest
import stream_wire as wire
from broker import Management, bodies, is_empty, path, take, wait_for
from local_cluster import OFFSET


@pytest.fixture(autouse=True)
def only_warren(broker):
    if not broker.is_warren:
        pytest.skip("the tests need the ports of the local cluster, and Warren's own routes")


@pytest.fixture
def client(name):
    """A connection to node 2, whose publisher 7 writes to the new stream `name`. The API is that of node 1."""
    with socket.create_connection(("127.0.0.1", 5553 + OFFSET), timeout=30) as connection:
        client = wire.StreamWire(connection)
        assert (client.log_in(), client.create(name), client.declare_publisher(7, name, "writer")) == (1, 1, 1)
        yield client


def message(body):
    """An AMQP 1.0 message with one data section, and its length."""
    return wire.entry(b"\x00\x53\x75\xa0" + bytes([len(body)]) + body)


def sub_batch(*contents, compress=None):
    uncompressed = b"".join(map(message, contents))
    data = compress(uncompressed) if compress else uncompressed
    return struct.pack(">BHII", 0x90 if compress else 0x80, len(contents), len(uncompressed), len(data)) + data


def test_clients_are_listed_and_closed(http, client, name, connect, fresh):
    client.publish(7, [(1, message(b"x"))])
    client.confirms(1)
    assert client.subscribe(4, name, credit=1, properties={"name": "reader"}) == 1
    client.chunk()
    client.publish(7, [(2, message(b"x")), (3, message(b"x"))])
    client.confirms(2)
    connect()

    connections = http.get("stream/connections")
    assert {one["protocol"] for one in connections} == {"stream"}
    [connection] = [one for one in connections if one["peer_port"] == client.stream.getsockname()[1]]
    connection_path = path("stream", "connections", "/", connection["name"])
    assert http.get(connection_path)["node"] == connection["node"]
    details = {key: connection[key] for key in ("name", "node", "user", "peer_host", "peer_port")}
    common = {"queue": {"name": name, "vhost": "/"}, "connection_details": details}
    publisher = {**common, "publisher_id": 7, "reference": "writer", "published": 3, "confirmed": 3, "errored": 0}
    consumer = {
        **common, "subscription_id": 4, "credits": 0, "consumed": 1, "offset": 0, "offset_lag": 2, "active": True,
        "activity_status": "up", "properties": {"name": "reader"}}
    assert http.get(connection_path + "/publishers") == http.get(path("stream", "publishers", "/", name)) == [publisher]
    wait_for(lambda: http.get(connection_path + "/consumers") == [consumer], what="a consumer with a lag of 2")
    for suffix in ("", "/%2F"):
        assert publisher in http.get("stream/publishers" + suffix) and consumer in http.get("stream/consumers" + suffix)
    assert http.get(path("stream", "/", name, "tracking")) == {"offsets": {}, "writers": {"writer": 3}}

    user = fresh("user")
    http.put(path("users", user), {"password": "secret", "tags": "management"})
    try:
        http.put(path("permissions", "/", user), {"configure": ".*", "write": ".*", "read": ".*"})
        stranger = Management(http.address, user, "secret")
        assert [stranger.get("stream/" + kind) for kind in ("connections", "consumers", "publishers")] == [[], [], []]
        assert stranger.request("DELETE", connection_path)[0] == 404
    finally:
        http.request("DELETE", path("users", user))
    http.do("DELETE", connection_path)
    with pytest.raises(EOFError):
        client.read()
    wait_for(lambda: http.request("GET", connection_path)[0] == 404, what="the end of the connection")


def test_messages_of_the_stream_protocol_are_read_and_replayed(http, client, name, queue, channel):
    entries = [message(b"a"), sub_batch(b"b", b"c"), sub_batch(b"d", b"e", compress=gzip.compress), message(b"f")]
    client.publish(7, list(enumerate(entries, 1)))
    client.confirms(4)
    found = http.get("warren/" + path("streams", "/", name, "messages") + "?offset=2")["messages"]
    sub_batch_note = "part of a compressed sub-batch"
    assert [(one["offset"], one.get("payload") or one["unreadable"]) for one in found] == [
        (2, "c"), (3, sub_batch_note), (4, sub_batch_note), (5, "f")]

    destination = queue()
    step = http.do("POST", path("queues", "/", name, "replay"), {"since": 0, "destination": destination})
    assert (step["messages"], step["skipped"], step["left"]) == (4, 2, 0)
    assert bodies(take(channel, destination, 4)) == [b"a", b"b", b"c", b"f"] and is_empty(channel, destination)


@pytest.mark.parametrize("body, keys", [({"partitions": 2}, ["0", "1"]), ({"binding-keys": "eu, us"}, ["eu", "us"])])
def test_a_super_stream_is_declared(broker, http, name, body, keys):
    route = path("stream", "super-streams", "/", name)
    try:
        body = {**body, "arguments": {"x-max-age": "1h"}}
        assert [http.request("PUT", route, body)[0] for _ in range(2)] == [201, 204]
        bindings = http.get(path("exchanges", "/", name, "bindings", "source"))
        assert sorted((one["routing_key"], one["destination"]) for one in bindings) == [
            (key, f"{name}-{key}") for key in keys]
        partition = http.get(path("queues", "/", f"{name}-{keys[0]}"))
        assert (partition["type"], partition["arguments"]["x-max-age"]) == ("stream", "1h")
    finally:
        for key in keys:
            broker.remove(queue=f"{name}-{key}")


@pytest.mark.parametrize("body", [
    {}, {"partitions": 0}, {"partitions": 5000}, {"partitions": 2**62}, {"partitions": 1, "binding-keys": "a"},
    {"binding-keys": "a,,b"}, {"binding-keys": "a,a"}, {"binding-keys": 1}, {"partitions": 1, "arguments": 1}], ids=str)
def test_an_invalid_super_stream_is_refused(http, name, body):
    assert http.request("PUT", path("stream", "super-streams", "/", name), body)[0] == 400
    assert http.request("GET", path("exchanges", "/", name))[0] == 404
