"""Messages, exchanges and bindings by RabbitMQ's management API, as its tools and scripts use it."""
import base64
import urllib.parse
import urllib.request

import pika
import pytest

from conftest import take

LOOK = {"ackmode": "ack_requeue_true", "count": 10, "encoding": "auto"}


@pytest.fixture
def queue(api, name):
    assert api.put(f"queues/%2F/{name}", {"durable": True}) == 201
    yield name
    api.delete(f"queues/%2F/{name}")


def publish(api, queue, payload, **more):
    body = {"routing_key": queue, "payload": payload, "payload_encoding": "string", "properties": {}, **more}
    return api.ask("POST", "exchanges/%2F/amq.default/publish", body)


def get(api, queue, **wish):
    status, messages = api.ask("POST", f"queues/%2F/{queue}/get", {**LOOK, **wish})
    assert status == 200, messages
    return messages


def test_a_message_is_published_and_looked_at(api, connect, queue):
    properties = {"delivery_mode": 2, "headers": {"n": 1}, "message_id": "m"}
    assert publish(api, queue, "hello", properties=properties) == (200, {"routed": True})
    assert publish(api, queue, base64.b64encode(b"\xff\0").decode(), payload_encoding="base64")[1]["routed"]
    assert publish(api, queue + "-2", "nobody's") == (200, {"routed": False})
    text, binary = get(api, queue)
    assert text == {
        "payload": "hello", "payload_bytes": 5, "payload_encoding": "string", "properties": properties,
        "exchange": "", "routing_key": queue, "redelivered": False, "message_count": 1}
    assert (binary["payload"], binary["payload_encoding"], binary["message_count"]) == ("/wA=", "base64", 0)
    cut = get(api, queue, count=1, truncate=2)[0]
    assert (cut["payload"], cut["payload_bytes"], cut["redelivered"]) == ("he", 5, True)
    assert get(api, queue, count=1, encoding="base64")[0]["payload"] == "aGVsbG8="
    (_, seen, first), (_, _, second) = take(connect().channel(), queue, 2)
    assert (first, second) == (b"hello", b"\xff\0")
    assert (seen.delivery_mode, seen.message_id, seen.headers["n"]) == (2, "m", 1)


def test_get_stops_at_its_size_limit_and_takes_only_what_it_returns(api, connect, queue):
    channel = connect().channel()
    channel.confirm_delivery()
    sizes = [10] * 200 + [10 << 20] * 8 + [10] * 3
    for number, size in enumerate(sizes):
        channel.basic_publish("", queue, b"x" * size, pika.BasicProperties(message_id=str(number)))
    first = get(api, queue, count=1000, ackmode="ack_requeue_false")
    assert len(first) == 207
    messages = first + get(api, queue, count=1000, ackmode="ack_requeue_false")
    assert [(int(message["properties"]["message_id"]), message["message_count"], message["redelivered"])
            for message in messages] == [(number, len(sizes) - 1 - number, False) for number in range(len(sizes))]


def test_a_look_does_not_break_an_order(api, name):
    path = f"queues/%2F/{name}"
    assert api.put(path, {"arguments": {"x-queue-type": "quorum", "x-single-active-consumer": True}}) == 201
    publish(api, name, "1")
    status, refusal = api.ask("POST", path + "/get", {**LOOK, "ackmode": "reject_requeue_true"})
    assert status == 400 and "ack_requeue_true" in refusal["reason"]
    assert [message["payload"] for message in get(api, name)] == ["1"]
    assert api.delete(path) == 204


def test_what_becomes_of_the_messages(api, connect, name):
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name + "-dead"}
    api.put(f"queues/%2F/{name}", {"arguments": arguments})
    api.put(f"queues/%2F/{name}-dead", {})
    try:
        for payload in ("1", "2", "3"):
            publish(api, name, payload)

        def payloads(queue=name, **wish):
            return [message["payload"] for message in get(api, queue, **wish)]

        assert payloads(count=2, ackmode="reject_requeue_true") == ["1", "2"]
        assert payloads(count=1, ackmode="ack_requeue_false") == ["1"]
        assert payloads(count=1, ackmode="reject_requeue_false") == ["2"]
        assert payloads() == ["3"]
        assert [body for _, _, body in take(connect().channel(), name + "-dead", 1)] == [b"2"]
    finally:
        api.delete(f"queues/%2F/{name}")
        api.delete(f"queues/%2F/{name}-dead")


def test_a_large_body_goes_both_ways(api, queue):
    payload = "x" * 1_000_000
    assert publish(api, queue, payload)[1] == {"routed": True}
    assert get(api, queue)[0]["payload"] == payload


@pytest.mark.parametrize("wish, reason", [
    ({"ackmode": "keep"}, "'ackmode' must be one of"), ({"count": "many"}, "'count' must be a number"),
    ({"encoding": "text"}, "Unsupported encoding"),
])
def test_what_cannot_be_looked_at(api, queue, wish, reason):
    status, refusal = api.ask("POST", f"queues/%2F/{queue}/get", {**LOOK, **wish})
    assert status == 400 and reason in refusal["reason"]


def test_what_cannot_be_published(api, queue):
    assert publish(api, queue, "?", payload_encoding="base64")[0] == 400
    assert publish(api, queue, "?", properties={"colour": "red"})[0] == 400
    status, refusal = publish(api, queue, "?", properties={"user_id": "somebody"})
    assert status == 400 and "user_id property set to 'somebody'" in refusal["reason"]
    body = {"routing_key": "", "payload": "", "payload_encoding": "string", "properties": {}}
    assert api.ask("POST", "exchanges/%2F/no-such/publish", body)[0] == 404
    assert api.ask("POST", "queues/no-such/q/get", LOOK)[0] == 404
    assert api.ask("POST", "queues/%2F/no-such/get", LOOK)[0] == 404


def test_a_full_queue_refuses(api, name):
    api.put(f"queues/%2F/{name}", {"arguments": {"x-max-length": 1, "x-overflow": "reject-publish"}})
    try:
        publish(api, name, "1")
        assert publish(api, name, "2")[0] == 400
        assert [message["payload"] for message in get(api, name)] == ["1"]
    finally:
        api.delete(f"queues/%2F/{name}")


def test_exchanges_and_bindings(api, connect, queue):
    exchange = f"exchanges/%2F/{queue}"
    assert api.put(exchange, {"type": "topic", "durable": True, "arguments": {}}) == 201
    assert api.put(exchange, {"type": "topic", "durable": True, "arguments": {}}) == 204
    status, refusal = api.ask("PUT", exchange, {"type": "fanout", "durable": True})
    assert status == 400 and "inequivalent arg 'type'" in refusal["reason"]
    assert api.put("exchanges/%2F/amq.mine", {"type": "topic"}) == 401
    connect().channel().exchange_declare(queue, "topic", durable=True)

    pair = f"bindings/%2F/e/{queue}/q/{queue}"
    assert api.ask("POST", pair, {"routing_key": "a/b.*", "arguments": {"x": 1}})[0] == 201
    assert api.ask("POST", pair, {})[0] == 201
    bare, full = sorted(api.get(pair), key=lambda binding: binding["routing_key"])
    assert (bare["properties_key"], full["routing_key"], full["arguments"]) == ("~", "a/b.*", {"x": 1})
    one = f"{pair}/{urllib.parse.quote(full['properties_key'], safe='')}"
    assert api.get(one) == full
    assert (api.delete(one), api.delete(one)) == (204, 404)
    assert api.get(pair) == [bare]
    assert api.ask("DELETE", f"{exchange}?if-unused=true")[0] == 400
    assert (api.delete(exchange), api.delete(exchange)) == (204, 404)


def test_a_new_binding_says_where_it_is(api, queue):
    """Terraform's provider reads the last part."""
    request = urllib.request.Request(
        f"{api.address}bindings/%2F/e/amq.topic/q/{queue}", b'{"routing_key": "a b"}', method="POST")
    request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
    with urllib.request.urlopen(request) as answer:
        key = answer.headers["Location"].split("/")[-1]
    assert api.get(f"bindings/%2F/e/amq.topic/q/{queue}/{key}")["routing_key"] == "a b"


def test_rates_can_be_taken(api, connect, queue):
    channel = connect().channel()
    channel.confirm_delivery()
    for _ in range(3):
        channel.basic_publish("", queue, b"x", pika.BasicProperties())
    take(channel, queue, 2)
    wanted = {"publish": 3, "deliver_get": 3, "ack": 2}
    # The consumer held the third when it ended.
    api.wait(lambda: wanted.items() <= api.get(f"queues/%2F/{queue}")["message_stats"].items())
    links = next(node["cluster_links"] for node in api.get("nodes") if "cluster_links" in node)
    assert len(links) == 2 and all(link["send_bytes"] > 0 for link in links)
