"""AMQP 1.0 for operators: its settings, and its clients in the API, the metrics and the command line."""
import json
import subprocess
import sys

import pytest
from proton import ConnectionException

from api_users import get
from conftest import Management
from manual import code_blocks, sections
from scraping import scrape_port, total
from single import BINARY

pytest_plugins = ["amqp10"]


def test_clients_are_labelled_by_protocol(node, proton_connect):
    broker = node()
    assert broker.ask("PUT", "queues/%2F/work", {"durable": True})[0] == 201
    client = proton_connect(port=broker.amqp)
    client.publish("/queues/work", b"a", b"b", b"c")
    client.receiver("/queues/work").take(2)
    Management.wait(lambda: get(broker, "overview")["message_stats"]["ack"] == 2)

    connection, = get(broker, "connections")
    assert [connection[key] for key in ("protocol", "user", "vhost", "state", "channels", "auth_mechanism")] == [
        "AMQP 1-0", "guest", "/", "running", 1, "PLAIN"]
    assert connection["container_id"] == client.container.container_id
    session, = get(broker, "connections", connection["name"], "channels")
    assert len(get(broker, "channels", session["name"])["consumer_details"]) == 1
    assert (session["protocol"], session["consumer_count"]) == ("AMQP 1-0", 1)
    assert [session["message_stats"][key] for key in ("publish", "confirm", "deliver", "ack")] == [3, 3, 2, 2]
    consumer, = get(broker, "consumers", "/")
    assert (consumer["protocol"], consumer["queue"]["name"], consumer["ack_required"]) == ("AMQP 1-0", "work", True)
    assert [(one["protocol"], one["connections"], one["consumers"], one["message_stats"]["publish"])
            for one in get(broker, "warren", "protocols")] == [("amqp091", 0, 0, 0), ("amqp10", 1, 1, 3)]

    samples, _ = scrape_port(broker.http)
    expected = {
        "warren_connections": 1, "rabbitmq_global_consumers": 1, "rabbitmq_global_messages_received_total": 3,
        "rabbitmq_global_messages_confirmed_total": 3, "rabbitmq_global_messages_acknowledged_total": 2,
        "rabbitmq_message_size_bytes_count": 3}
    assert {metric: total(samples, metric, protocol="amqp10") for metric in expected} == expected

    def run(*arguments):
        command = [BINARY, "connection", *arguments, "--node", f"http://127.0.0.1:{broker.http}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout

    for listing in ("list", "channels", "consumers"):
        assert "AMQP 1-0" in run(listing)
    assert run("protocols").splitlines()[-1].split()[:3] == ["amqp10", "1", "1"]
    run("close", json.loads(run("list", "--format", "json"))[0]["name"])
    with pytest.raises(ConnectionException, match="amqp:connection:forced"):
        client.wait(lambda: False)


def test_vhost_session_and_anonymous_login_settings_apply_to_clients(node, proton_connect):
    broker = node()
    assert broker.ask("PUT", "vhosts/shop", {})[0] == 201
    assert broker.ask("PUT", "users/device", {"password": "secret", "tags": ""})[0] == 201
    assert broker.ask("PUT", "permissions/shop/device", {"configure": "", "write": "", "read": ""})[0] == 201
    broker.stop()
    broker = node(
        "default_vhost=shop", "session_max_per_connection=5", "auth_mechanisms.1=PLAIN", "auth_mechanisms.2=ANONYMOUS",
        "anonymous_login_user=device", "anonymous_login_pass=secret")
    client = proton_connect(port=broker.amqp, user=None, allowed_mechs="ANONYMOUS")
    assert client.conn.transport.remote_channel_max == 4
    assert [(one["user"], one["vhost"]) for one in get(broker, "connections")] == [("device", "shop")]


def test_anonymous_clients_are_refused_unless_auth_mechanisms_lists_anonymous(node, proton_connect):
    broker = node("auth_mechanisms.1=PLAIN")
    proton_connect(port=broker.amqp)
    for options in ({"allowed_mechs": "ANONYMOUS"}, {"sasl_enabled": False}):
        with pytest.raises(ConnectionException):
            proton_connect(port=broker.amqp, user=None, **options)


def test_manual_example_of_stream_filters_runs(node):
    broker = node()
    assert broker.ask("PUT", "queues/%2F/sales", {"durable": True, "arguments": {"x-queue-type": "stream"}})[0] == 201
    program, = code_blocks(sections("streams")["Filters"], "python")
    # The added condition is true only if UTC() returns the current time.
    program = program.replace("5672", str(broker.amqp)).replace("> 100", "> 100 AND UTC() > 1700000000000")
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert result.stdout == "large\n", result.stderr
