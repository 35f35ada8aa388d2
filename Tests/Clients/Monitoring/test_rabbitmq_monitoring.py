"""The series and lists that monitoring tools expect of RabbitMQ."""
import socket
import subprocess
import urllib.error
import urllib.parse

import pytest

from scraping import scrape_port, total
from single import BINARY, Node, free_port
from waiting import wait_for

METRICS_PORT = free_port()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """A node with one client, which has published three messages and acknowledged one."""
    node = Node(
        tmp_path_factory.mktemp("node"), "prometheus.return_per_object_metrics=true", "prometheus.tcp.ip=127.0.0.1",
        f"prometheus.tcp.port={METRICS_PORT}")
    try:
        channel = node.connect().channel()
        channel.confirm_delivery()
        for name in ("orders.eu", "orders-eu", "mail"):
            channel.queue_declare(name, durable=True)
        channel.queue_bind("mail", "amq.topic")
        for _ in range(3):
            channel.basic_publish("", "orders.eu", b"order")
        channel.basic_ack(channel.basic_get("orders.eu")[0].delivery_tag)
        yield node
    finally:
        node.stop()


def detailed_metrics(node, query):
    return scrape_port(node.http, f"metrics/detailed?{query}")[0]


def test_return_per_object_metrics_adds_per_object_series(node):
    wait_for(lambda: total(scrape_port(METRICS_PORT)[0], "rabbitmq_queue_messages", queue="orders.eu") == 2)
    with pytest.raises(urllib.error.HTTPError, match="401"):
        scrape_port(node.http)


@pytest.mark.parametrize("value, names", [
    ("%5Eorders", {"orders.eu", "orders-eu"}), ("orders.eu", {"orders.eu"}), ("(", set()), ("orders", set()),
    ("ders.e", {"orders.eu", "orders-eu"}), ("s%5C.eu", {"orders.eu"})])
def test_a_queue_is_selected_by_name_or_pattern(node, value, names):
    samples = detailed_metrics(node, f"family=queue_coarse_metrics&queue={value}")
    assert {dict(labels).get("queue") for _, labels in samples} - {None} == names


FAMILIES = {
    "queue_delivery_metrics": ("detailed_queue_messages_acked_total", 1),
    "queue_exchange_metrics": ("detailed_queue_exchange_messages_published_total", 3),
    "channel_queue_exchange_metrics": ("detailed_queue_messages_published_total", 3),
    "channel_exchange_metrics": ("detailed_channel_messages_confirmed_total", 3),
    "channel_queue_metrics": ("detailed_channel_get_ack_total", 1),
    "channel_metrics": ("detailed_channel_messages_unacked", 0),
    "connection_metrics": ("detailed_connection_channels", 1),
    "connection_coarse_metrics": ("detailed_connection_incoming_bytes_total", None),
    "connection_churn_metrics": ("detailed_queues_created_total", 3),
    "node_coarse_metrics": ("detailed_process_open_fds", None),
    "node_metrics": ("detailed_resident_memory_limit_bytes", None),
    "node_persister_metrics": ("detailed_io_sync_ops_total", None),
    "auth_attempt_metrics": ("detailed_auth_attempts_total", None),
    "vhost_status": ("cluster_vhost_status", 1),
    "exchange_names": ("cluster_exchange_name", None),
    "exchange_bindings": ("cluster_exchange_bindings", 1),
}


@pytest.mark.parametrize("family", FAMILIES)
def test_each_detailed_metrics_family_serves_its_series(node, family):
    series, expected = FAMILIES[family]

    def is_served(*families):
        samples = detailed_metrics(node, "&".join(f"family={each}" for each in families))
        values = [value for (name, _), value in samples.items() if name == f"rabbitmq_{series}"]
        return values and (sum(values) > 0 if expected is None else sum(values) == expected)

    wait_for(lambda: is_served(family))
    assert is_served(*FAMILIES, "queue_metrics", "queue_consumer_count")


def test_unknown_metrics_family_is_logged_once_and_refused_if_it_is_alone(node):
    with pytest.raises(urllib.error.HTTPError, match="400"):
        detailed_metrics(node, "family=exchange_metrics")
    samples = detailed_metrics(node, "family=exchange_metrics&family=other_metrics&family=node_metrics")
    assert total(samples, "rabbitmq_detailed_process_max_fds") > 0
    wait_for(lambda: "other_metrics" in node.text())
    assert node.text().count("exchange_metrics") == 1


def test_queues_are_listed_by_the_user_who_declared_them(node):
    assert {queue["name"] for queue in node.get("users/guest/queues")[1]} == {"mail", "orders-eu", "orders.eu"}
    assert node.get("users/other/queues")[1] == []


def test_only_the_command_line_can_change_a_protected_user(node):
    assert node.put("users/monitor", {"password": "secret", "tags": "monitoring,protected"})[0] == 201
    assert node.put("users/monitor", {"password": "other", "tags": ""})[0] == 400
    assert node.ask("DELETE", "users/monitor")[0] == 400
    node.ask("POST", "users/bulk-delete", {"users": ["monitor"]})
    assert "protected" in node.get("users/monitor")[1]["tags"]
    wait_for(lambda: "bulk-delete has skipped" in node.text())
    subprocess.run([BINARY, "user", "delete", "monitor", f"--node=http://127.0.0.1:{node.http}"], check=True)
    assert node.get("users/monitor")[0] == 404


def test_patterns_with_excessive_backtracking_are_refused(tmp_path):
    node = Node(tmp_path)
    try:
        for number in range(20):
            node.put(f"queues/%2F/{'a' * 250}{number}", {"durable": True})
        patterns = [("queue", ".?" * 13 + f"[xyz{number}][xyz]") for number in range(16)]
        with pytest.raises(urllib.error.HTTPError, match="400"):
            detailed_metrics(node, urllib.parse.urlencode([("family", "queue_metrics"), *patterns]))
    finally:
        node.stop()


def test_blocked_publisher_is_unlisted_when_its_socket_closes(tmp_path):
    node = Node(tmp_path, "disk_free_limit.absolute=1PB")
    try:
        connection = node.connect()
        connection.channel().basic_publish("", "orders", b"order")
        wait_for(lambda: [each["state"] for each in node.get("connections")[1]] == ["blocked"])
        connection._impl._transport._sock.shutdown(socket.SHUT_RDWR)
        wait_for(lambda: node.get("connections")[1] == node.get("channels")[1] == [])
        assert total(scrape_port(node.http)[0], "rabbitmq_connections") == 0
    finally:
        node.stop()
