"""Which queues get the defaults of a quorum queue, and which get those of RabbitMQ's classic queues."""
import pika
import pytest

from single import Node
from waiting import wait_for

QUORUM = {"x-queue-type": "quorum"}


@pytest.fixture
def start(tmp_path_factory):
    nodes = []

    def start_node(*settings):
        node = Node(tmp_path_factory.mktemp("node"), *settings)
        nodes.append(node)
        wait_for(lambda: all(flag["state"] == "enabled" for flag in node.get("feature-flags")[1]))
        return node

    yield start_node
    for node in nodes:
        node.stop()


def kind_of_defaults(channel, queue):
    """Returns `quorum` if a message of higher priority overtakes an earlier one, and otherwise `classic`."""
    channel.basic_publish("", queue, b"classic", pika.BasicProperties(priority=1))
    channel.basic_publish("", queue, b"quorum", pika.BasicProperties(priority=9))
    return [channel.basic_get(queue, auto_ack=True)[2] for _ in range(2)][0].decode()


def test_the_nodes_consumer_timeout_applies_only_to_quorum_queues(start):
    connection = start("consumer_timeout=300").connect()
    channel = connection.channel()
    channel.basic_qos(prefetch_count=1)
    delivered, cancelled = set(), set()
    channel.add_on_cancel_callback(lambda frame: cancelled.add(frame.method.consumer_tag))
    queues = {
        "untyped": {}, "exclusive": {}, "classic": {"x-queue-type": "classic"}, "stream": {"x-queue-type": "stream"},
        "quorum": QUORUM, "limited": {"x-delivery-limit": 5}, "own-timeout": {"x-consumer-timeout": 1_500}}
    for name, arguments in queues.items():
        channel.queue_declare(name, durable=True, exclusive=name == "exclusive", arguments=arguments)
        channel.basic_consume(name, lambda _, method, *__: delivered.add(method.consumer_tag), consumer_tag=name)
        channel.basic_publish("", name, b"long task")
        wait_for(lambda name=name: connection.process_data_events(0.05) or name in delivered)
    # The last delivery has the longest timeout.
    wait_for(lambda: connection.process_data_events(0.05) or "own-timeout" in cancelled)
    assert cancelled == {"quorum", "limited", "own-timeout"}


def test_explicit_quorum_queues_get_quorum_defaults_and_definitions_preserve_them(start):
    source, target = start(), start("default_queue_type=quorum")
    channel = source.connect().channel()
    channel.queue_declare("untyped", durable=True)
    channel.queue_declare("sized", durable=True, arguments={"x-quorum-initial-group-size": 1})
    for arguments in ({}, QUORUM, {}):
        channel.queue_declare("redeclared", durable=True, arguments=arguments)
    exported_by_0_2 = {"name": "restored", "vhost": "/", "type": "quorum", "durable": True, "arguments": {}}
    assert source.ask("POST", "definitions", {"queues": [exported_by_0_2]})[0] == 204
    assert source.put("vhosts/%2F", {"default_queue_type": "quorum"})[0] == 204
    channel.queue_declare("by-vhost", durable=True)
    expected = {"untyped": "classic", **dict.fromkeys(["sized", "redeclared", "restored", "by-vhost"], "quorum")}
    assert {name: kind_of_defaults(channel, name) for name in expected} == expected

    queues = source.get("definitions")[1]["queues"]
    assert target.ask("POST", "definitions", {"queues": queues})[0] == 204
    assert target.get("definitions")[1]["queues"] == queues
    channel = target.connect().channel()
    channel.queue_declare("by-node", durable=True)
    expected["by-node"] = "quorum"
    assert {name: kind_of_defaults(channel, name) for name in expected} == expected


def test_writing_a_virtual_host_back_unchanged_keeps_its_default_queue_type(start):
    node = start()
    before = node.get("definitions")[1]
    assert node.put("vhosts/%2F", node.get("vhosts/%2F")[1])[0] == 204
    assert node.get("definitions")[1] == before
    channel = node.connect().channel()
    channel.queue_declare("untyped", durable=True)
    assert kind_of_defaults(channel, "untyped") == "classic" and node.get("queues/%2F/untyped")[1]["classic_defaults"]


def test_queue_warns_about_the_settings_that_it_ignores(start):
    node = start("consumer_timeout=2000")
    for name, scope, definition in [
            ("durable", "quorum_queues", {"delivery-limit": 5}), ("temporary", "classic_queues", {"max-length": 10})]:
        assert node.put(f"policies/%2F/{name}", {"pattern": "", "apply-to": scope, "definition": definition})[0] == 201
    channel = node.connect().channel()
    channel.queue_declare("untyped", durable=True)
    channel.queue_declare("quorum", durable=True, arguments=QUORUM)
    policy, timeout = node.get("queues/%2F/untyped")[1]["warnings"]
    assert "'durable'" in policy and "'temporary'" in policy and "consumer_timeout" in timeout
    assert "warnings" not in node.get("queues/%2F/quorum")[1]
