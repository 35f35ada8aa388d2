"""Management API changes that are concurrent, arrive slowly, or refer to missing objects."""
import base64
import concurrent.futures
import json
import socket

import pika
import pytest
from channels import confirming
from conftest import Management
from local_cluster import http_port


def run_concurrently(count, change):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(change, range(count)))


def test_concurrent_changes_through_different_nodes_are_all_applied(api, management, connect, name):
    apis = [management(node) for node in (1, 2, 3)]
    hosts = [f"{name}-{number}" for number in range(8)]
    for host in hosts:
        api.put(f"vhosts/{host}", {})
    try:
        def protect(number):
            return apis[number % 3].ask("POST", f"vhosts/{hosts[number]}/deletion/protection")[0]

        assert run_concurrently(len(hosts), protect) == [204] * len(hosts)
        api.get("vhosts?current=true")
        assert [api.get(f"vhosts/{host}")["protected_from_deletion"] for host in hosts] == [True] * len(hosts)
        queue = f"{name}-queue"
        connect(1).channel().queue_declare(queue, durable=True, arguments={"x-quorum-initial-group-size": 1})
        nodes = [node["name"] for node in api.get("nodes")]

        def add(number):
            path = f"queues/quorum/%2F/{queue}/replicas/add"
            return apis[number].ask("POST", path, {"node": nodes[number]})[0]

        assert run_concurrently(len(nodes), add) == [204] * len(nodes)
        assert sorted(api.get(f"queues/%2F/{queue}?current=true")["members"]) == sorted(nodes)
        api.delete(f"queues/%2F/{queue}")
    finally:
        for host in hosts:
            api.ask("DELETE", f"vhosts/{host}/deletion/protection")
            api.delete(f"vhosts/{host}")


def test_credentials_are_checked_again_when_the_request_body_is_complete(api, name):
    assert api.put(f"users/{name}", {"password": "old", "tags": "administrator"}) == 201
    body = json.dumps({"password": "x", "tags": "administrator"}).encode()
    login = base64.b64encode(f"{name}:old".encode()).decode()
    with socket.create_connection(("127.0.0.1", http_port(1)), timeout=10) as late:
        late.sendall(
            f"PUT /api/users/{name}-2 HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic {login}\r\n"
            f"Content-Length: {len(body)}\r\n\r\n".encode() + body[:5])
        assert api.ask("GET", "whoami")[0] == 200
        assert api.delete(f"users/{name}") == 204
        late.sendall(body[5:])
        assert late.recv(1000).startswith(b"HTTP/1.1 401")
    assert api.ask("GET", f"users/{name}-2")[0] == 404


@pytest.mark.parametrize("body", [
    b'{"a":' + b"[" * 500 + b"]" * 500 + b"}", b'{"count": 1', b"[1]",
], ids=["deep", "cut", "list"])
def test_malformed_request_body_gets_400(api, name, body):
    with socket.create_connection(("127.0.0.1", http_port(1)), timeout=10) as client:
        client.sendall(
            f"POST /api/queues/%2F/{name}/get HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"
            f"Content-Length: {len(body)}\r\n\r\n".encode() + body)
        answer = client.recv(10_000)
    assert answer.startswith(b"HTTP/1.1 400") and b"not a JSON object of the expected form" in answer


def test_overlong_queue_name_is_not_truncated_to_an_existing_name(api, connect):
    channel = connect(1).channel()
    name = "l" * 255
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"1")
    get_request = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
    assert api.ask("POST", f"queues/%2F/{name}x/get", get_request)[0] == 404
    assert api.ask("POST", f"bindings/%2F/e/amq.direct/q/{name}x", {"routing_key": "k"})[0] == 404
    Management.wait(lambda: len(api.ask("POST", f"queues/%2F/{name}/get", get_request)[1]) == 1)
    channel.queue_delete(name)


def test_definitions_preserve_integer_and_float_types(api, connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True)
    channel.queue_bind(name, "amq.headers", arguments={"x-match": "all", "v": 2.5, "w": 3})
    integral_float = {"arguments": {"x-match": "all", "v": 2.0}}
    assert api.ask("POST", f"bindings/%2F/e/amq.headers/q/{name}", integral_float)[0] == 201
    exported = api.get("definitions")
    bindings = api.get(f"queues/%2F/{name}/bindings")
    assert api.ask("POST", "definitions", exported) == (204, None)
    assert api.get(f"queues/%2F/{name}/bindings") == bindings
    properties = {"headers": {"v": 2.0}}
    message = {"routing_key": "", "payload": "x", "payload_encoding": "string", "properties": properties}
    assert api.ask("POST", "exchanges/%2F/amq.headers/publish", message) == (200, {"routed": True})
    channel.queue_delete(name)


def test_every_node_reports_the_message_count_of_a_virtual_host(api, management, connect, name):
    api.put(f"vhosts/{name}", {})
    try:
        Management.wait(lambda: management(1).ask("GET", f"permissions/{name}/guest")[0] == 200)
        channel = confirming(connect(1, virtual_host=name))
        channel.queue_declare("q", durable=True, arguments={"x-quorum-initial-group-size": 1})
        for _ in range(5):
            channel.basic_publish("", "q", b"x", pika.BasicProperties(delivery_mode=2))
        for node in (1, 2, 3):
            Management.wait(lambda node=node: management(node).get(f"vhosts/{name}?current=true")["messages"] == 5)
    finally:
        api.delete(f"vhosts/{name}")
