"""Connections, consumers and messages are labelled by protocol in the API, the metrics and the command line."""
import json
import queue
import subprocess

import pytest
import stomp

from api_users import get
from conftest import Management
from scraping import scrape_port, total
from single import BINARY, free_port


class Frames(stomp.ConnectionListener):
    def __init__(self):
        self.messages, self.receipts = queue.Queue(), queue.Queue()
        self.on_message, self.on_receipt = self.messages.put, self.receipts.put


@pytest.fixture
def broker(node):
    ports = free_port(), free_port()
    started = node(
        f"stomp.listeners.tcp.1=127.0.0.1:{ports[0]}", "web_stomp.tcp.ip=127.0.0.1", f"web_stomp.tcp.port={ports[1]}")
    started.stomp, started.web_stomp = ports
    return started


@pytest.fixture(params=["STOMP 1.2", "Web STOMP 1.2"])
def client(request, broker):
    """A stomp.py client that has sent 3 messages to `work` and acknowledged 5, of which 2 came over AMQP."""
    channel = broker.connect().channel()
    channel.confirm_delivery()
    channel.queue_declare("work", durable=True)
    for _ in range(2):
        channel.basic_publish("", "work", b"x" * 500)
    if request.param.startswith("Web"):
        connection = stomp.WSStompConnection([("127.0.0.1", broker.web_stomp)], ws_path="/ws", vhost="/")
    else:
        connection = stomp.Connection12([("127.0.0.1", broker.stomp)], vhost="/")
    frames = Frames()
    connection.set_listener("frames", frames)
    connection.connect("guest", "guest", wait=True)
    for number in range(3):
        connection.send("/amq/queue/work", "ten bytes.", receipt=f"sent-{number}")
        frames.receipts.get(timeout=10)
    connection.subscribe("/amq/queue/work", "mine", "client-individual")
    for number in range(5):
        connection.ack(frames.messages.get(timeout=10).headers["ack"], receipt=f"acked-{number}")
        frames.receipts.get(timeout=10)
    connection.protocol = request.param
    yield connection
    if connection.is_connected():
        connection.disconnect()
    channel.connection.close()


def test_api_reports_the_protocol_of_connections_channels_and_consumers(broker, client):
    connections = {one["protocol"]: one for one in get(broker, "connections")}
    assert set(connections) == {"AMQP 0-9-1", client.protocol}
    name = connections[client.protocol]["name"]
    connection = get(broker, "connections", name)
    assert (connection["user"], connection["vhost"], connection["state"]) == ("guest", "/", "running")
    assert connection["recv_oct"] > 0 and connection["send_oct"] > 1000
    channel, = get(broker, "connections", name, "channels")
    assert channel["protocol"] == client.protocol
    assert [channel["message_stats"][key] for key in ("publish", "confirm", "deliver", "ack")] == [3, 3, 5, 5]
    consumer, = get(broker, "consumers", "/")
    assert (consumer["protocol"], consumer["channel_details"]["connection_name"]) == (client.protocol, name)
    for owner in (get(broker, "channels", channel["name"]), get(broker, "queues", "/", "work")):
        assert [one["consumer_tag"] for one in owner["consumer_details"]] == [consumer["consumer_tag"]]
    assert get(broker, "overview")["message_stats"]["publish"] == 5


def test_the_api_counts_by_protocol(broker, client):
    amqp, _, protocol_row = get(broker, "warren", "protocols")
    assert [(one["protocol"], one["connections"], one["consumers"]) for one in (amqp, protocol_row)] == [
        ("amqp091", 1, 0), ("stomp", 1, 1)]
    assert [(one["message_stats"]["publish"], one["message_stats"]["deliver"]) for one in (amqp, protocol_row)] == [
        (2, 0), (3, 5)]

    # A rate starts at the node's first sample, which may already include the messages above.
    def has_rates():
        client.send("/amq/queue/work", "more")
        protocol_row = get(broker, "warren", "protocols")[-1]
        return protocol_row["publish_rate"] > 0 and protocol_row["deliver_rate"] > 0

    Management.wait(has_rates)
    assert get(broker, "warren", "protocols")[0]["deliver_rate"] == 0


def test_the_metrics_count_by_protocol(broker, client):
    def both(metric, **labels):
        samples, _ = scrape_port(broker.http)
        return [total(samples, metric, protocol=protocol, **labels) for protocol in ("amqp091", "stomp")]

    assert both("warren_connections") == [1, 1]
    assert both("rabbitmq_global_publishers") == [1, 1]
    assert both("rabbitmq_global_consumers") == [0, 1]
    assert both("rabbitmq_message_size_bytes_sum") == [1000, 30]
    client.disconnect()
    Management.wait(lambda: both("warren_connections") == [1, 0])
    # Counters keep the messages of closed connections.
    assert both("rabbitmq_global_messages_received_total") == [2, 3]
    assert both("rabbitmq_global_messages_acknowledged_total", queue_type="rabbit_quorum_queue") == [0, 5]


def test_command_line_shows_the_protocol(broker, client):
    def run(*arguments):
        command = [BINARY, "connection", *arguments, "--node", f"http://127.0.0.1:{broker.http}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout

    for listing in ("list", "channels", "consumers"):
        assert client.protocol in run(listing)
    assert "{" not in run("consumers")
    assert run("protocols").splitlines()[-1].split()[:3] == ["stomp", "1", "1"]
    run("close", next(one["name"] for one in json.loads(run("list", "--format", "json")) if "STOMP" in one["protocol"]))
    Management.wait(lambda: client.protocol not in run("list"))


def reported_protocols(started):
    samples, _ = scrape_port(started.http)
    labels = {dict(labels).get("protocol") for name, labels in samples if "auth_attempts" not in name} - {None}
    assert labels == {one["protocol"] for one in get(started, "warren", "protocols")}
    return labels


def test_a_protocol_with_a_listener_is_reported(broker):
    assert reported_protocols(broker) == {"amqp091", "amqp10", "stomp"}


def test_a_protocol_without_a_listener_is_not_reported(node):
    started = node()
    message = {"routing_key": "nowhere", "payload": "", "properties": {}}
    assert started.ask("POST", "exchanges/%2F/amq.direct/publish", message) == (200, {"routed": False})
    assert reported_protocols(started) == {"amqp091", "amqp10"}
    assert total(scrape_port(started.http)[0], "rabbitmq_global_messages_received_total", protocol="amqp091") == 1


def test_unroutable_dead_letters_do_not_reduce_the_routed_count(node):
    started = node()
    channel = started.connect().channel()
    arguments = {"x-message-ttl": 1, "x-dead-letter-exchange": "amq.direct"}
    for name in ("first", "second"):
        channel.queue_declare(name, durable=True, arguments=arguments)
        channel.queue_bind(name, "amq.fanout")
    channel.basic_publish("amq.fanout", "", b"")
    Management.wait(lambda: get(started, "overview")["message_stats"]["drop_unroutable"] == 2)
    samples, _ = scrape_port(started.http)
    counts = [total(samples, f"rabbitmq_global_messages_{key}_total") for key in ("routed", "unroutable_dropped")]
    assert counts == [1, 2]
