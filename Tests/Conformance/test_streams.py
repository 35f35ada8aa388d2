"""Streams over AMQP 0-9-1 and STOMP, and the history of a quorum queue."""
import datetime
import decimal
import time

import pika
import pytest

from broker import Consumer, differs, get, outcome, path, refused, take, wait_for, x
from channels import numbered


@pytest.fixture
def stream(broker, fresh):
    """Declares a stream through the first node, which leads it."""
    def declare(**arguments):
        name = fresh("queue")
        broker.stage.queue_declare(name, durable=True, arguments=x(queue_type="stream", **arguments))
        return name

    return declare


@pytest.fixture
def start_consumer(connect):
    """Starts a consumer on its own connection."""
    def consume(name, offset="first", node=0, prefetch=1_000, **arguments):
        channel = connect(node).channel()
        channel.basic_qos(prefetch_count=prefetch)
        if offset is not None:
            arguments["stream_offset"] = offset
        return Consumer(channel, name, arguments=x(**arguments))

    return consume


@pytest.fixture
def set_policy(http):
    created_paths = []

    def apply(queue, definition, scope="queues"):
        created_paths.append(path("policies", "/", queue))
        http.put(created_paths[-1], {"pattern": f"^{queue}$", "definition": definition, "apply-to": scope})

    yield apply
    for policy_path in created_paths:
        http.request("DELETE", policy_path)


@pytest.fixture
def warren(broker):
    if not broker.is_warren:
        pytest.skip("only Warren does this")


def offsets(messages):
    return [message.headers["x-stream-offset"] for message in messages]


# Declaring

@pytest.mark.parametrize("properties", [{"durable": False}, {"exclusive": True}, {"auto_delete": True}, {"queue": ""}])
def test_stream_must_be_durable_and_named(channel, name, properties):
    declaration = {"queue": name, "durable": True, **properties}
    assert outcome(channel.queue_declare, **declaration, arguments=x(queue_type="stream")) == 406


@pytest.mark.parametrize("argument, value", [
    ("overflow", "drop-head"), ("message-ttl", 1), ("expires", 1_000), ("max-length", 1), ("dead-letter-exchange", "e"),
    ("max-priority", 1), ("single-active-consumer", True), ("delivery-limit", 1)])
def test_arguments_of_other_types_are_refused(channel, name, argument, value):
    with refused(406, f"invalid arg 'x-{argument}' for queue '{name}' in vhost '/' of queue type rabbit_stream_queue"):
        channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream", f"x-{argument}": value})


@pytest.mark.parametrize("argument, value", [
    ("max-age", "7"), ("max-age", "0s"), ("max-age", "1w"), ("max-age", 7), ("max-length-bytes", -1),
    ("stream-max-segment-size-bytes", 3_000_000_001), ("stream-filter-size-bytes", 15),
    ("stream-filter-size-bytes", 256), ("initial-cluster-size", 0), ("queue-leader-locator", "nearest")])
def test_invalid_values_are_refused(channel, name, argument, value):
    with refused(406):
        channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream", f"x-{argument}": value})


@pytest.mark.parametrize("argument, value", [
    ("max_age", "7D"), ("max_length_bytes", 10**9), ("stream_max_segment_size_bytes", 10**6),
    ("stream_filter_size_bytes", 32), ("initial_cluster_size", 1), ("queue_leader_locator", "balanced")])
def test_a_redeclaration_compares_the_arguments(channel, stream, argument, value):
    name = stream(**{argument: value})
    channel.queue_declare(name, durable=True, arguments=x(queue_type="stream", unheard_of=1, **{argument: value}))
    with refused(406, "inequivalent arg"):
        channel.queue_declare(name, durable=True, arguments=x(queue_type="stream"))


def test_untyped_queue_cannot_be_redeclared_as_a_stream(channel, name):
    channel.queue_declare(name, durable=True)
    with refused(406, "inequivalent arg 'x-queue-type'"):
        channel.queue_declare(name, durable=True, arguments=x(queue_type="stream"))


def test_a_virtual_host_can_make_streams_its_default(http, connect, fresh):
    vhost = fresh("exchange")
    http.put(path("vhosts", vhost), {"default_queue_type": "stream"})
    try:
        http.put(path("permissions", vhost, "guest"), {"configure": ".*", "write": ".*", "read": ".*"})
        channel = connect(virtual_host=vhost).channel()
        channel.queue_declare("log", durable=True)
        assert channel.basic_get(channel.queue_declare("", exclusive=True).method.queue)[0] is None
        assert outcome(channel.basic_get, "log") == 540
    finally:
        http.do("DELETE", path("vhosts", vhost))


def test_policy_sets_the_initial_cluster_size_of_a_stream(warren, http, channel, name, set_policy):
    set_policy(name, {"initial-cluster-size": 2}, "streams")
    channel.queue_declare(name, durable=True, arguments=x(queue_type="stream", initial_cluster_size=1))
    assert len(wait_for(lambda: http.get(path("queues", "/", name)).get("members"))) == 2


@pytest.mark.parametrize("method", ["basic_get", "queue_purge"])
def test_get_and_purge_are_refused_on_a_stream(channel, stream, method):
    with refused(540, "not supported by stream"):
        getattr(channel, method)(stream())
    assert not channel.connection.is_open


@differs("if-unused and if-empty protect a stream", rabbitmq="ok", warren=406)
@pytest.mark.parametrize("condition", ["if_empty", "if_unused"])
def test_deleting_a_stream_that_has_a_message_and_a_consumer(
    channel, stream, publish, start_consumer, condition, expected):
    name = stream()
    publish(name, b"0")
    start_consumer(name, node=1).wait(1)
    assert outcome(channel.queue_delete, name, **{condition: True}) == expected


def test_a_stream_is_deleted_once_it_meets_the_conditions(warren, http, channel, stream, publish, start_consumer):
    used, filled = stream(), stream()
    publish(filled, b"0")
    consumer = start_consumer(used, node=2)
    assert http.request("DELETE", path("queues", "/", used) + "?if-unused=true")[0] == 400
    assert http.request("DELETE", path("queues", "/", filled) + "?if-empty=true")[0] == 400
    consumer.channel.close()
    channel.queue_delete(used, if_unused=True, if_empty=True)
    channel.queue_delete(filled, if_unused=True)
    assert [http.request("GET", path("queues", "/", name))[0] for name in (used, filled)] == [404, 404]


def test_deleting_cancels_consumers(channel, stream, publish, start_consumer):
    name = stream()
    publish(name, b"0")
    consumer = start_consumer(name, node=1)
    consumer.wait(1)
    assert channel.queue_delete(name).method.message_count == 0
    wait_for(lambda: consumer.cancelled, connection=consumer.channel.connection)


# Consuming

def test_a_consumer_needs_a_prefetch_count_and_acknowledgements(connect, stream):
    name = stream()
    with refused(406, "consumer prefetch count is not set for stream"):
        Consumer(connect().channel(), name, auto_ack=True)
    channel = connect().channel()
    channel.basic_qos(prefetch_count=1)
    with refused(540):
        Consumer(channel, name, auto_ack=True)


@pytest.mark.parametrize("arguments", [{"offset": "5"}, {"offset": "soon"}, {"priority": 1}])
def test_invalid_consumer_arguments_are_refused(stream, start_consumer, arguments):
    with refused(406):
        start_consumer(stream(), **arguments)


@pytest.mark.parametrize("offset, first", [
    ("first", 0), ("last", 2), ("next", 3), (None, 3), (1, 1), (-1, 0), (4, 4), ("1h", 0),
    (datetime.datetime(2001, 1, 1), 0)])
def test_a_consumer_starts_at_its_offset(stream, publish, start_consumer, offset, first):
    name = stream()
    publish(name, *numbered(0, 3))
    consumer = start_consumer(name, offset)
    publish(name, *numbered(3, 5))
    assert offsets(consumer.wait(5 - first)) == list(range(first, 5)) and consumer.bodies == numbered(first, 5)


def test_a_timestamp_skips_older_messages(stream, publish, start_consumer):
    name = stream()
    publish(name, b"old")
    # A timestamp has whole seconds.
    second = int(time.time()) + 1
    wait_for(lambda: time.time() > second + 0.05)
    publish(name, b"new")
    assert start_consumer(name, datetime.datetime.fromtimestamp(second, datetime.UTC)).wait(1)[0].body == b"new"


def test_delivery_keeps_its_exchange_routing_key_and_properties(stream, exchange, publish, start_consumer):
    name = stream()
    source = exchange("fanout", (name, ""))
    publish("key", b"body", exchange=source, message_id="m", headers={"colour": "red", "x-stream-offset": 99})
    message, = start_consumer(name).wait(1)
    assert (message.exchange, message.key, message.redelivered, message.body) == (source, "key", False, b"body")
    assert message.properties.message_id == "m" and message.headers["colour"] == "red" and offsets([message]) == [0]


def test_headers_of_every_type_are_preserved(warren, stream, publish, start_consumer):
    name = stream()
    headers = {"price": decimal.Decimal("1.5"), "table": {"list": [1, 2]}}
    publish(name, b"", headers=headers)
    assert start_consumer(name).wait(1)[0].headers == {**headers, "x-stream-offset": 0}


def test_properties_larger_than_frame_max_are_delivered_in_the_body(warren, connect, stream, publish):
    name = stream()
    publish(name, b"before")
    publish(name, b"large", headers={"padding": "p" * 20_000})
    publish(name, b"after")
    channel = connect(frame_max=8_192).channel()
    channel.basic_qos(prefetch_count=10)
    before, large, after = Consumer(channel, name, arguments=x(stream_offset="first")).wait(3)
    assert (before.body, after.body) == (b"before", b"after") and offsets([before, large, after]) == [0, 1, 2]
    assert large.properties.type == "amqp-1.0" and large.body.endswith(b"large") and b"p" * 20_000 in large.body


def test_every_ack_nack_or_reject_grants_credit_without_redelivery(stream, publish, start_consumer):
    name = stream()
    publish(name, *numbered(0, 6))
    consumer = start_consumer(name, prefetch=2)
    first, second = consumer.wait(2)
    assert len(consumer.rest()) == 2
    consumer.channel.basic_nack(first.tag, requeue=True)
    consumer.channel.basic_reject(second.tag, requeue=False)
    consumer.ack(consumer.wait(4)[3], multiple=True)
    assert offsets(consumer.wait(6)) == list(range(6)) == offsets(start_consumer(name).wait(6))


def test_a_cancelled_consumer_gets_nothing_more(stream, publish, start_consumer):
    name = stream()
    publish(name, *numbered(0, 2))
    consumer = start_consumer(name, prefetch=1)
    message, = consumer.wait(1)
    consumer.channel.basic_cancel(consumer.tag)
    consumer.ack(message)
    assert len(consumer.rest()) == 1 and consumer.channel.is_open


def test_a_revoked_permission_cancels_the_consumer(warren, http, connect, fresh, stream):
    name, user = stream(), fresh("exchange")
    http.put(path("users", user), {"password": "secret", "tags": ""})
    try:
        http.put(path("permissions", "/", user), {"configure": "", "write": "", "read": ".*"})
        channel = connect(credentials=pika.PlainCredentials(user, "secret")).channel()
        channel.basic_qos(prefetch_count=1)
        consumer = Consumer(channel, name)
        http.put(path("permissions", "/", user), {"configure": "", "write": "", "read": ""})
        wait_for(lambda: consumer.cancelled, connection=channel.connection)
        channel.connection.close()
    finally:
        http.do("DELETE", path("users", user))


@pytest.mark.parametrize("arguments, wanted", [
    ({"stream_filter": "red"}, [0, 3]), ({"stream_filter": ["red", "blue"]}, [0, 1, 3]),
    ({"stream_filter": "red", "stream_match_unfiltered": True}, [0, 2, 3])])
def test_a_filter_selects_messages(stream, publish, start_consumer, arguments, wanted):
    name = stream()
    for value in ["red", "blue", None, "red"]:
        publish(name, b"", headers=value and x(stream_filter_value=value))
    assert offsets(start_consumer(name, **arguments).wait(len(wanted))) == wanted


def test_an_empty_filter_value_counts_as_none(stream, publish, start_consumer):
    name = stream()
    for value in ["", "blue", "red"]:
        publish(name, b"", headers=x(stream_filter_value=value))
    assert offsets(start_consumer(name, stream_filter="red", stream_match_unfiltered=True).wait(2)) == [0, 2]


def test_a_slow_reader_and_a_narrow_filter_miss_nothing(warren, channel, stream, publish, start_consumer):
    name = stream()
    slow = start_consumer(name, prefetch=65_535)
    for _ in range(6_000):
        channel.basic_publish("", name, bytes(4_000))
    channel.confirm_delivery()
    channel.basic_publish("", name, b"end", pika.BasicProperties(headers=x(stream_filter_value="end")))
    assert offsets(start_consumer(name, stream_filter="end").wait(1)) == [6_000]
    assert offsets(slow.wait(6_001, seconds=60)) == list(range(6_001))


def test_a_follower_serves_consumers(stream, publish, start_consumer):
    name = stream()
    publish(name, *numbered(0, 2))
    consumer = start_consumer(name, node=1)
    publish(name, *numbered(2, 4))
    assert offsets(consumer.wait(4)) == list(range(4))


@differs("a node without a replica serves a stream's consumers", rabbitmq=406, warren="ok")
def test_a_node_without_a_replica_serves_consumers(stream, publish, start_consumer, expected):
    name = stream(initial_cluster_size=1)
    publish(name, b"0")
    assert outcome(start_consumer, name, node=1) == expected
    if expected == "ok":
        consumer = start_consumer(name, node=1)
        publish(name, b"1")
        assert offsets(consumer.wait(2)) == [0, 1]


def test_the_initial_offset_numbers_the_first_message(warren, channel, stream, publish, start_consumer):
    name = stream(stream_initial_offset=1_000)
    waiting = start_consumer(name, "next")
    publish(name, b"")
    assert offsets(waiting.wait(1)) == [1_000] == offsets(start_consumer(name).wait(1))
    with refused(406, "inequivalent arg 'x-stream-initial-offset'"):
        channel.queue_declare(name, durable=True, arguments=x(queue_type="stream", stream_initial_offset=5))


@pytest.mark.parametrize("headers, wanted", [
    ({"x-stream-offset": "first"}, ["0", "1", "2"]), ({"x-stream-offset": "offset=1"}, ["1", "2"]),
    ({"x-stream-offset": "timestamp=1", "x-stream-filter": "a,c"}, ["0", "2"])])
def test_stomp_declares_and_reads_a_stream(stomp, fresh, headers, wanted):
    destination, declaration = f"/queue/{fresh('queue')}", x(queue_type="stream", max_age="1h")
    client = stomp()
    for value in "abc":
        client.publish(destination, b"", **declaration, **x(stream_filter_value=value))
    client.subscribe(destination, ack="client", **{"prefetch-count": "10"}, **declaration, **headers)
    assert [message["x-stream-offset"] for message in client.messages(len(wanted))] == wanted


# Retention

def test_old_messages_are_removed_within_seconds(warren, broker, stream, publish, start_consumer, set_policy):
    name = stream(max_age="1Y")
    publish(name, *numbered(0, 3))
    assert broker.count(name) == 3
    set_policy(name, {"max-age": "1s"}, "streams")
    wait_for(lambda: broker.count(name) == 0)
    consumer = start_consumer(name, node=1)
    publish(name, b"3")
    assert offsets(consumer.wait(1)) == [3]


def test_stream_is_truncated_to_max_length_bytes_within_seconds(warren, broker, stream, publish, start_consumer):
    name = stream(max_length_bytes=50_000)
    publish(name, *[bytes(10_000)] * 20)
    wait_for(lambda: broker.count(name) <= 5)
    kept_count = broker.count(name)
    assert kept_count >= 4 and offsets(start_consumer(name).wait(kept_count)) == list(range(20 - kept_count, 20))


# The history of a quorum queue

@differs("a quorum queue can keep a history", rabbitmq=False, warren=True)
def test_queue_history_contains_the_acknowledged_messages(
    broker, channel, fresh, publish, start_consumer, set_policy, expected):
    if not expected:
        pytest.skip("RabbitMQ refuses the policy")
    name = fresh("queue")
    set_policy(name, {"history-max-age": "1h"})
    channel.queue_declare(name, durable=True, arguments=x(queue_type="quorum"))
    publish(name, b"first", b"rejected", b"second", b"waiting")
    first, rejected, second = (get(channel, name) for _ in range(3))
    history = start_consumer(name, node=1)
    channel.basic_ack(second.tag)
    history.wait(1)
    channel.basic_reject(rejected.tag, requeue=False)
    channel.basic_ack(first.tag)
    assert offsets(history.wait(2)) == [0, 1] and history.bodies == [b"second", b"first"]
    assert broker.count(name) == 1 and take(channel, name, 1)[0].body == b"waiting"


def test_queue_history_survives_a_temporary_replacement_of_its_policy(
    warren, channel, fresh, publish, start_consumer, set_policy):
    name = fresh("queue")
    set_policy(name, {"history-max-age": "1h"})
    channel.queue_declare(name, durable=True, arguments=x(queue_type="quorum"))
    publish(name, b"kept")
    channel.basic_ack(get(channel, name).tag)
    assert start_consumer(name, node=1).wait(1)[0].body == b"kept"
    set_policy(name, {"max-length": 100})
    # The passive declare returns only after the leader has applied everything that it proposed earlier.
    channel.queue_declare(name, passive=True)
    set_policy(name, {"history-max-age": "1h"})
    assert start_consumer(name, node=2).wait(1)[0].body == b"kept"


def test_a_queue_without_a_history_refuses_the_offset(broker, queue, publish, start_consumer):
    name = queue()
    publish(name, b"live")
    with refused(406, "invalid arg 'x-stream-offset'"):
        start_consumer(name)
    assert broker.count(name) == 1


@pytest.mark.parametrize("has_history", [False, True])
def test_a_queue_refuses_a_filter_without_an_offset(warren, queue, start_consumer, set_policy, has_history):
    name = queue()
    if has_history:
        set_policy(name, {"history-max-age": "1h"})
    with refused(406, "invalid arg 'x-stream-filter'"):
        start_consumer(name, offset=None, stream_filter="red")


def test_a_queue_refuses_the_offset_of_a_stomp_subscription(warren, broker, stomp, queue, publish):
    name, client = queue(), stomp()
    publish(name, b"live")
    client.send("SUBSCRIBE", destination=f"/amq/queue/{name}", id="s", **x(stream_offset="first"))
    assert b"x-stream-offset" in client.error().body
    assert broker.count(name) == 1
