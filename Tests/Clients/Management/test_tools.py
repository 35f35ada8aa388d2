"""What tools for RabbitMQ need from the management API: monitoring, `rabbitmqadmin` and autoscalers."""
import json
import subprocess
import time
import urllib.error
import urllib.parse

import pika
import pytest
from conftest import Management
from http_requests import http_request
from single import BINARY, free_port


def request_as(api, user, method, path, body=b""):
    """Sends a request as `user`, and returns the status and the reason of a refusal."""
    status, answer = http_request(method, api.address + path, body, f"{user}:secret")
    return status, "" if status < 300 else json.loads(answer)["reason"]


def test_plus_in_a_query_string_means_a_space(api, name):
    queue = f"{name} a+b"
    path = f"queues/%2F/{urllib.parse.quote(queue)}"
    assert api.put(path, {"durable": True}) == 201
    query = urllib.parse.urlencode({"page": 1, "name": queue, "columns": "name"})
    assert "+" in query
    assert api.get(f"queues?{query}")["items"] == [{"name": queue}]
    assert api.delete(path) == 204


def test_paging_until_a_short_page_terminates(api, name):
    for number in range(4):
        assert api.put(f"exchanges/%2F/{name}-{number}", {"type": "fanout"}) == 201
    found, page = [], 1
    while True:
        items = api.get(f"exchanges?page={page}&page_size=2&name={name}")["items"]
        found += items
        page += 1
        if len(items) < 2:
            break
    assert len(found) == 4 and page == 4
    status, refusal = api.ask("GET", f"exchanges?page=4&page_size=2&name={name}")
    assert (status, refusal["reason"]) == (400, "Page out of range, page: 4 page size: 2, len: 4")
    assert api.get("exchanges?page=1&name=nothing-like-it")["page_count"] == 0
    for number in range(4):
        api.delete(f"exchanges/%2F/{name}-{number}")


def test_publish_accepts_requests_up_to_twenty_million_bytes(api, name):
    assert api.put(f"queues/%2F/{name}", {"durable": True}) == 201
    message = {"properties": {}, "routing_key": name, "payload_encoding": "string", "payload": "a" * 15_000_000}
    assert api.ask("POST", "exchanges/%2F/amq.default/publish", message) == (200, {"routed": True})
    status, refusal = api.ask("POST", "exchanges/%2F/amq.default/publish", {**message, "payload": "a" * 21_000_000})
    assert (status, refusal["reason"]) == (413, "the request body is larger than 20000000 bytes")
    assert api.delete(f"queues/%2F/{name}") == 204


def test_legacy_health_checks_pass(api):
    nodes = [node["name"] for node in api.get("nodes")]
    for path in ["healthchecks/node"] + [f"healthchecks/node/{node}" for node in nodes]:
        assert api.get(path) == {"status": "ok"}
    assert api.ask("GET", "healthchecks/node/nobody")[0] == 404
    for names in ("amqp091", "amqp10", "AMQP", "amqp0-9-1,management"):
        assert api.get(f"health/checks/protocol-listener/{names}")["status"] == "ok"


def test_overview_lists_the_management_context_of_every_node(api):
    overview = api.get("overview")
    assert {context["node"] for context in overview["contexts"]} == {node["name"] for node in api.get("nodes")}
    for context in overview["contexts"]:
        assert (context["description"], context["path"]) == ("RabbitMQ Management", "/") and int(context["port"])


# The fields that `rabbitmqadmin` 4 requires in a response.
NODE = {
    "name", "uptime", "run_queue", "processors", "os_pid", "fd_total", "proc_total", "mem_limit", "mem_alarm",
    "disk_free_limit", "disk_free_alarm", "rates_mode", "enabled_plugins", "being_drained"}
CHANNEL = {
    "number", "name", "connection_details", "vhost", "state", "consumer_count", "confirm", "prefetch_count",
    "messages_unacknowledged", "messages_unconfirmed"}
CONSUMER = {
    "consumer_tag", "active", "ack_required", "prefetch_count", "exclusive", "arguments", "consumer_timeout", "queue",
    "channel_details"}


def test_responses_have_the_fields_that_rabbitmqadmin_requires(api, connect, name):
    # A node that answers late is listed without its metrics.
    for node in api.wait(lambda: (nodes := api.get("nodes")) and all(one.get("fd_used") for one in nodes) and nodes):
        assert set(node) >= NODE
        assert 0 < node["proc_used"] < node["proc_total"] and node["sockets_used"] < node["sockets_total"]
    connection = connect(1)
    channel = connection.channel()
    channel.queue_declare(name, exclusive=True)
    channel.basic_consume(name, lambda *_: None, consumer_tag=name, arguments={"x-priority": 3})
    consumer = next(one for one in api.get("consumers") if one["consumer_tag"] == name)
    assert set(consumer) >= CONSUMER and consumer["arguments"] == {"x-priority": 3}
    details = consumer["channel_details"]
    assert set(details) >= {"number", "name", "connection_name", "node", "peer_host", "peer_port", "user"}
    channel_row = next(one for one in api.get("channels") if one["name"] == details["name"])
    assert set(channel_row) >= CHANNEL
    assert channel_row["connection_details"] == {
        "name": details["connection_name"], "peer_host": "127.0.0.1", "peer_port": details["peer_port"]}


def test_protected_virtual_host_cannot_be_deleted(api, name):
    assert api.put(f"vhosts/{name}", {}) == 201
    assert api.ask("POST", f"vhosts/{name}/deletion/protection")[0] == 204
    host = api.get(f"vhosts/{name}")
    assert host["protected_from_deletion"] and host["metadata"]["protected_from_deletion"]
    status, refusal = api.ask("DELETE", f"vhosts/{name}")
    assert (status, refusal["reason"]) == (
        412, f"Refusing to delete virtual host '{name}' because it is protected from deletion")
    assert api.delete(f"vhosts/{name}/deletion/protection") == 204
    assert api.delete(f"vhosts/{name}") == 204
    assert api.ask("POST", f"vhosts/{name}/deletion/protection")[0] == 404


@pytest.mark.parametrize("path", [
    "cluster-name", "global-parameters/x", "user-limits/guest/max-connections", "vhost-limits/%2F/max-queues",
    "policies/%2F/x", "operator-policies/%2F/x", "parameters/operator_policy/%2F/x", "users/x", "vhosts/x"])
def test_unauthorized_user_gets_401_regardless_of_the_body(api, name, path):
    assert api.put(f"users/{name}", {"password": "secret", "tags": "management"}) == 201
    for body in (b"{}", b"no json"):
        assert request_as(api, name, "PUT", path, body)[0] == 401
    assert api.delete(f"users/{name}") == 204


def test_arguments_that_are_too_deep_are_refused(api, connect, name):
    deep = 1
    for _ in range(20):
        deep = {"a": deep}
    bodies = [
        (f"queues/%2F/{name}", {"durable": True, "arguments": deep}),
        (f"exchanges/%2F/{name}", {"type": "fanout", "arguments": deep}),
        (f"global-parameters/{name}", {"value": deep})]
    for path, body in bodies:
        status, refusal = api.ask("PUT", path, body)
        assert status == 400 and "nested more than 8 levels deep" in refusal["reason"]
    status, refusal = api.ask("PUT", f"global-parameters/{name}", {"value": "a" * 600_000})
    assert (status, refusal["reason"]) == (400, "it needs more than 524288 bytes of metadata")
    for action in (
            lambda channel: channel.queue_declare(name, durable=True, arguments=deep),
            lambda channel: channel.exchange_declare(name, arguments=deep),
            lambda channel: channel.queue_bind(channel.queue_declare("", exclusive=True).method.queue, "amq.headers",
                                               arguments=deep)):
        with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refused:
            action(connect(1).channel())
        assert refused.value.reply_code == 406 and "nested more than 8 levels deep" in refused.value.reply_text


def test_starting_node_never_refuses_a_valid_password(tmp_path):
    """The node answers 503 until it has imported the users from its definitions."""
    definitions = tmp_path / "definitions.json"
    port = free_port()
    settings = [
        f"data_dir={tmp_path / 'data'}", f"listeners.tcp.default=127.0.0.1:{free_port()}",
        "management.tcp.ip=127.0.0.1", f"management.tcp.port={port}",
        f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}",
        f"load_definitions={definitions}"]

    def statuses_until_login(count):
        """Starts the node with `count` users, and returns the statuses that the last user gets until a login succeeds.
        """
        users = [{"name": f"user-{number}", "password": "secret", "tags": ["administrator"]} for number in range(count)]
        definitions.write_text(json.dumps({"users": users}))
        with open(tmp_path / "log", "w") as log:
            process = subprocess.Popen(
                [BINARY, "server"] + [part for setting in settings for part in ("--set", setting)],
                stdout=log, stderr=log)
        statuses = set()

        def is_logged_in():
            try:
                statuses.add(request_as(Management(port), users[-1]["name"], "GET", "whoami", None)[0])
            except urllib.error.URLError:
                return False
            return 200 in statuses

        try:
            deadline = time.monotonic() + 20
            while not is_logged_in():
                assert time.monotonic() < deadline, statuses
            return statuses
        finally:
            process.terminate()
            process.wait()

    assert statuses_until_login(1) <= {200, 503}
    assert statuses_until_login(3000) <= {200, 503}
