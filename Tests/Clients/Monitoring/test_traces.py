"""Messages that somebody follows through the cluster, and copies of all others."""
import json
import subprocess
import urllib.parse

import pika
import pytest

from conftest import take
from local_cluster import NODES, http_port
from single import BINARY

WAY = {"received", "appended", "stored", "committed", "confirmed", "delivered", "acknowledged"}


def tell(*arguments):
    """The command-line tool, asking the first node."""
    return subprocess.run(
        [BINARY, *arguments, "--node", f"http://127.0.0.1:{http_port(1)}"], capture_output=True, text=True)


def noted(api, trace):
    """What all nodes remember of a message; nothing while one is silent."""
    answer = api.get(f"warren/traces?name={trace}")
    return answer["traces"][0]["steps"] if answer["traces"] and not answer["silent_nodes"] else []


@pytest.fixture
def traced(management):
    """The steps of a message, once it has been everywhere, as every node tells them."""
    def steps(trace, way=frozenset(WAY), members=len(NODES)):
        def found():
            steps = noted(management(2), trace)
            stored = {step["member"] for step in steps if step["step"] == "stored"}
            return {step["step"] for step in steps} >= way and len(stored) >= members and steps

        return management().wait(found)

    return steps


@pytest.mark.parametrize("node", NODES)
def test_a_message_with_the_header_is_followed(connect, name, traced, node):
    """From a publisher on any node, by the leader, to a consumer on another."""
    publisher, consumer = connect(node).channel(), connect(node % 3 + 1).channel()
    connect(1).channel().queue_declare(name, durable=True)
    publisher.confirm_delivery()
    publisher.basic_publish("", name, b"before")
    publisher.basic_publish("", name, b"this", pika.BasicProperties(headers={"x-trace": name}))
    assert [body for _, _, body in take(consumer, name, 2)] == [b"before", b"this"]
    steps = traced(name)
    order = [step["step"] for step in steps]
    assert order.count("appended") == order.count("confirmed") == 1 and order[0] == "received"
    assert {step["queue"] for step in steps if "queue" in step} == {name}
    indices = {step["index"] for step in steps if "index" in step}
    assert len(indices) == 1, "it is appended to and committed in the same entry"
    done = tell("trace", name, "--format", "json")
    assert [step["step"] for step in json.loads(done.stdout)[0]["steps"]] == order
    lines = tell("trace", name).stdout.splitlines()
    assert len(lines) == len(steps) + 1 and "T" in lines[1] and all(" ms " in line for line in lines[2:])


def test_one_message_in_so_many_is_followed(connect, management, name, traced):
    channel = connect().channel()
    channel.queue_declare(name, durable=True)
    channel.confirm_delivery()
    management().put("global-parameters/trace_every", {"value": 3})
    try:
        def marked():
            for _ in range(6):
                channel.basic_publish("", name, b"", pika.BasicProperties(headers={"mine": 1}))
            headers = [properties.headers for _, properties, _ in take(channel, name, 6)]
            return len([one for one in headers if "x-trace" in one]) == 2 and headers

        headers = management().wait(marked)
        assert all(one["mine"] == 1 for one in headers)
        traced(next(one["x-trace"] for one in headers if "x-trace" in one))
    finally:
        management().delete("global-parameters/trace_every")


def test_what_a_consumer_does_not_want_is_told(connect, management, name):
    channel = connect().channel()
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": name}))
    channel.basic_publish("", "no-" + name, b"", pika.BasicProperties(headers={"x-trace": "no-" + name}))
    first = next(channel.consume(name, inactivity_timeout=10))[0]
    channel.basic_nack(first.delivery_tag)
    again = next(channel.consume(name, inactivity_timeout=10))[0]
    channel.basic_reject(again.delivery_tag, requeue=False)

    def steps(trace):
        return [step["step"] for step in noted(management(3), trace)]

    told = management().wait(lambda: {"returned", "rejected"} <= set(found := steps(name)) and found)
    assert told.count("delivered") == 2
    management().wait(lambda: steps("no-" + name) == ["unrouted"])


@pytest.mark.parametrize("node", NODES)
def test_the_first_message_of_a_new_queue_is_followed(connect, name, traced, node):
    """Its publisher's node may not know who leads the queue."""
    connect(1).channel().queue_declare(name, durable=True)
    channel = connect(node).channel()
    channel.confirm_delivery()
    channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": name}))
    steps = [step["step"] for step in traced(name, way={"received", "appended", "committed", "confirmed"})]
    assert steps.count("appended") == 1


def test_a_message_of_a_transaction_is_followed(connect, name, traced):
    """What is rolled back was not done."""
    channel = connect(2).channel()
    channel.queue_declare(name, durable=True)
    channel.tx_select()
    for trace in ("gone-" + name, name):
        channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": trace}))
        channel.tx_commit() if trace == name else channel.tx_rollback()
    traced(name, way=WAY - {"delivered", "acknowledged"})
    assert [step["step"] for step in traced("gone-" + name, way={"received"}, members=0)] == ["received"]
    delivery = next(channel.consume(name, inactivity_timeout=10))[0]
    channel.basic_ack(delivery.delivery_tag)
    channel.tx_rollback()
    channel.basic_reject(delivery.delivery_tag, requeue=False)
    channel.tx_commit()
    assert "acknowledged" not in {step["step"] for step in traced(name, way={"delivered", "rejected"})}


def test_a_refused_message_is_told(connect, name, traced):
    channel = connect().channel()
    channel.queue_declare(name, durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.confirm_delivery()
    with pytest.raises(pika.exceptions.NackError):
        while True:
            channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": name}))
    traced(name, way={"confirmed", "refused"})


def test_a_dead_letter_is_followed(connect, name, traced):
    channel = connect().channel()
    channel.queue_declare("end-" + name, durable=True)
    channel.queue_declare(name, durable=True, arguments={
        "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "end-" + name})
    channel.confirm_delivery()
    channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": name}))
    channel.basic_reject(next(channel.consume(name, inactivity_timeout=10))[0].delivery_tag, requeue=False)
    take(connect().channel(), "end-" + name, 1)
    steps = traced(name, way=WAY | {"rejected", "dead_lettered"})
    queues = [step["queue"] for step in steps if step["step"] in ("appended", "dead_lettered", "acknowledged")]
    assert queues == [name, name, "end-" + name, "end-" + name]
    channel.queue_delete("end-" + name)


@pytest.mark.parametrize("value, searched", [
    ("\U0001f407" * 64, "\U0001f407" * 64), (4711, "4711"), (1.5, "1.5")], ids=["long", "integer", "float"])
def test_the_name_of_a_trace(connect, name, traced, value, searched):
    """A number, or a string, of which 64 bytes count."""
    channel = connect(3).channel()
    connect(1).channel().queue_declare(name, durable=True)
    channel.confirm_delivery()
    channel.basic_publish("", name, b"", pika.BasicProperties(headers={"x-trace": value}))
    traced(urllib.parse.quote(searched), way={"received", "confirmed"}, members=0)


def test_nothing_is_remembered_of_others(name):
    done = tell("trace", name)
    assert done.returncode == 1 and done.stdout == "" and name in done.stderr


@pytest.mark.parametrize("parameter, value", [
    ("trace_every", "often"), ("trace_every", -1), ("trace_every", 1.5), ("trace_vhosts", "/"), ("trace_vhosts", [1])])
def test_a_parameter_that_says_nothing_is_refused(management, parameter, value):
    assert management().put(f"global-parameters/{parameter}", {"value": value}) == 400


def test_all_messages_of_a_virtual_host_are_copied(management, name):
    """RabbitMQ's firehose: `rabbitmqctl trace_on`."""
    api = management()
    api.put(f"vhosts/{name}", {"tracing": True})
    try:
        assert api.get(f"vhosts/{name}")["tracing"] is True
        connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", http_port(1) - 10_000, name))
        channel = connection.channel()
        channel.queue_declare("copies", exclusive=True)
        channel.queue_bind("copies", "amq.rabbitmq.trace", "#")
        channel.queue_declare("q", durable=True)

        def copied():
            channel.basic_publish("amq.direct", "nowhere", b"")
            return channel.basic_get("copies", auto_ack=True)[0]

        api.wait(copied)
        channel.queue_purge("copies")
        channel.basic_publish("", "q", b"body", pika.BasicProperties(content_type="text/plain", headers={"a": 1}))
        take(channel, "q", 1)
        copies = take(channel, "copies", 2, auto_ack=True)
        assert [method.routing_key for method, _, _ in copies] == ["publish.", "deliver.q"]
        for _, properties, body in copies:
            headers = properties.headers
            assert body == b"body" and headers["routing_keys"] == ["q"] and headers["exchange_name"] == ""
            assert headers["properties"] == {"content_type": "text/plain", "headers": {"a": 1}}
            assert headers["user"] == "guest" and headers["vhost"] == name and headers["node"]
        assert copies[0][1].headers["routed_queues"] == ["q"] and copies[1][1].headers["redelivered"] == 0
        # The event's name is longer than a routing key can be, and ends between two characters.
        longest = "é" * 127
        channel.queue_declare(longest, durable=True)
        channel.basic_publish("", longest, b"")
        take(channel, longest, 1)
        copies = take(channel, "copies", 2, auto_ack=True)
        assert copies[1][0].routing_key == "deliver." + "é" * 123
        connection.close()
    finally:
        api.delete(f"vhosts/{name}")
