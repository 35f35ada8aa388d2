"""Each route of RabbitMQ's management API exists and admits the same users, or the manual lists the difference."""
import base64
import contextlib
import http.client
import json
import pathlib
import re
import socket

import pika
import pytest
from manual import page
from peers import WarrenCluster, quote
from single import free_port
from stream_wire import StreamWire
from waiting import wait_for

ROWS = [line.split() for line in pathlib.Path(__file__).with_name("rabbitmq-routes.txt").read_text().splitlines()
        if not line.startswith("#")]
ROUTES = {(method, path): access for access, methods, path in ROWS for method in methods.split(",")}

# A user's name begins with its tag. Outsiders have no permissions in the virtual host.
OWNER = "management-owner"
INSIDERS = {OWNER, "management", "policymaker", "monitoring", "administrator"}
TAGGED_USERS = INSIDERS | {"management-outsider", "policymaker-outsider", "monitoring-outsider"}
MONITORS = {"monitoring", "monitoring-outsider", "administrator"}
NO_LOGIN = ""
ACCESS = {
    "anyone": TAGGED_USERS | {"unrelated", NO_LOGIN},
    "management": TAGGED_USERS,
    "visible": INSIDERS | MONITORS,
    "vhost": INSIDERS,
    "policymaker": {"policymaker", "policymaker-outsider", "administrator"},
    "policies": {"policymaker", "administrator"},
    "monitoring": MONITORS,
    "owner": {OWNER, "administrator"},
    "administrator": {"administrator"},
}
MANUAL_WORDS = {"Anyone": "anyone", "Any management user": "management", "Users who see the virtual host": "visible"}
NEED_PERMISSIONS = {"aliveness-test/:vhost", "stream/:vhost/:queue/tracking"}
ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}
DEFINITIONS = {
    "vhosts": [{"name": "shop"}],
    "permissions": [{"vhost": "shop", "user": user, **ALL_PERMISSIONS} for user in INSIDERS | {"unrelated", "guest"}],
    "users": [
        {"name": user, "password": "secret", "tags": [user.split("-")[0]]} for user in TAGGED_USERS | {"unrelated"}],
    "exchanges": [{"vhost": "shop", "name": "thing", "type": "direct", "durable": True}],
    "queues": [{"vhost": "shop", "name": name, "durable": True, "arguments": {"x-queue-type": kind}}
               for name, kind in [("thing", "quorum"), ("log", "stream")]],
    "bindings": [{"vhost": "shop", "source": "thing", "destination": "thing", "destination_type": "queue",
                  "routing_key": "thing"}],
    "parameters": [{"vhost": "shop", "component": "federation-upstream", "name": "thing",
                    "value": {"uri": "amqp:///shop"}}],
}
# Some handlers validate the body before they check the user.
BODY = {"node": "missing", "partitions": 1, "type": "direct", "routing_key": "", "properties": {}, "payload": "",
        "payload_encoding": "string", "count": 1, "ackmode": "ack_requeue_true", "encoding": "auto", "value": {}}


def documented_routes(heading):
    """Maps the routes in the first column of one of the manual's tables to the text in the second."""
    section = page("reference/http-api").split(f"### {heading}\n")[1].split("\n#")[0]
    found = {}
    for cell, text in re.findall(r"(?m)^\| (`[^|]*) \| ([^|]*) \|", section):
        for only, name in re.findall(r"`(?:([A-Z]+) )?(.*?)`", cell):
            pattern = re.escape(name).replace("…", ".*")
            routes = [(method, path) for method, path in ROUTES if only in ("", method) and re.fullmatch(pattern, path)]
            assert routes, f"RabbitMQ has no route {name}"
            found |= dict.fromkeys(routes, text)
    return found


MISSING_ROUTES = documented_routes("Missing routes")
OTHER_ACCESS = documented_routes("Routes that admit other users")


def api_request(node, method, path, user=NO_LOGIN, body=None):
    """Returns the response and its JSON."""
    headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()} if user else {}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)) as connection:
        connection.request(method, f"/api/{path}", body and json.dumps(body), headers)
        response = connection.getresponse()
        return response, json.loads(response.read() or b"null")


@pytest.fixture(scope="module")
def stream_port():
    return free_port()


@pytest.fixture(scope="module")
def broker(tmp_path_factory, stream_port):
    with WarrenCluster(tmp_path_factory.mktemp("routes"), 1, f"stream.listeners.tcp.1=127.0.0.1:{stream_port}") as one:
        one[0].require("POST", "definitions", DEFINITIONS)
        yield one[0]


@contextlib.contextmanager
def owned_connection(broker, stream_port=None):
    """Connects as the owner, with AMQP unless a port is given, and yields the connection's name."""
    wait_for(lambda: not broker.get("connections"))
    with contextlib.suppress(pika.exceptions.ConnectionClosedByBroker), contextlib.ExitStack() as stack:
        if stream_port:
            stream = stack.enter_context(socket.create_connection(("127.0.0.1", stream_port), 30))
            assert StreamWire(stream).log_in(OWNER, "secret", "shop") == 1
        else:
            uri = broker.uri("shop", login=f"{OWNER}:secret")
            stack.enter_context(pika.BlockingConnection(pika.URLParameters(uri))).channel()
        yield wait_for(lambda: broker.get("connections"))[0]["name"]


def example(path, **names):
    names = {"vhost": "shop", "user": OWNER, "username": OWNER, "dtype": "q", "component": "federation-upstream",
             **names}
    if path.startswith("stream/"):
        names |= {"queue": "log", "name": "partitioned"}
    return re.sub(r":(\w+)", lambda part: quote(names.get(part[1], "thing")), path)


def is_filtered(method, path):
    """Whether the response omits what the user may not see, so that the status alone does not show access."""
    return method == "GET" and path.startswith("parameters")


def is_admitted(broker, stream_port, method, path, user):
    if ROUTES[method, path] == "owner":
        with owned_connection(broker, stream_port if path.startswith("stream/") else None) as name:
            response, answer = api_request(broker, method, example(path, connection=name, channel=f"{name} (1)"), user)
        # The connections of other users appear not to exist.
        return response.status < 300 and not (path.endswith(":username") and answer == [])
    response, answer = api_request(broker, method, example(path), user, None if method == "GET" else BODY)
    if method == "DELETE" and response.status < 300:
        broker.require("POST", "definitions", DEFINITIONS)
    assert response.status != 500
    if is_filtered(method, path):
        return response.status == 200 and answer != []
    return response.status != 401


def test_the_manual_lists_exactly_the_missing_routes(broker):
    missing = {(method, path) for method, path in ROUTES
               if method not in api_request(broker, "OPTIONS", example(path))[0].getheader("Allow", "")}
    assert missing == MISSING_ROUTES.keys()


@pytest.mark.parametrize(("method", "path"), [route for route in ROUTES if route not in MISSING_ROUTES])
def test_route_admits_the_same_users_as_in_rabbitmq(broker, stream_port, method, path):
    access = ROUTES[method, path]
    expected = ACCESS[access]
    # For "vhost" routes this is a documented difference: the tag `monitoring` shows the contents of all virtual hosts.
    if method == "GET" and access in ("owner", "vhost") and path not in NEED_PERMISSIONS:
        expected = expected | MONITORS
    if is_filtered(method, path):
        expected = expected & INSIDERS
    if words := OTHER_ACCESS.get((method, path)):
        assert ACCESS[MANUAL_WORDS[words]] != expected, "the manual lists a difference that is none"
        expected = ACCESS[MANUAL_WORDS[words]]
    users = sorted(ACCESS["anyone"])
    assert {user for user in users if is_admitted(broker, stream_port, method, path, user)} == expected


def test_target_cluster_size_check_counts_the_nodes_that_have_joined(broker, warren_cluster):
    def check(node):
        response, answer = api_request(node, "GET", "health/checks/reached-target-cluster-size")
        return response.status, answer.get("online"), answer.get("target")

    assert check(broker) == (200, None, None)
    incomplete = warren_cluster(2, "cluster_formation.target_cluster_size_hint=3")
    wait_for(lambda: check(incomplete[0]) == (503, 2, 3))
    first, second = warren_cluster(2, "cluster_formation.target_cluster_size_hint=2").nodes
    wait_for(lambda: check(first)[0] == check(second)[0] == 200)
    second.kill()
    wait_for(lambda: not all(node["running"] for node in first.get("nodes")))
    assert check(first)[0] == 200
    assert "target_cluster_size_hint has no effect" not in first.log()


def test_any_node_reports_and_resets_the_auth_attempts_of_another(warren_cluster):
    asked, used = warren_cluster(2).nodes
    path = f"auth/attempts/{quote(used.name)}"
    wait_for(lambda: asked.ask("DELETE", path)[0] == 204)
    assert asked.get(path) == []
    for _ in range(3):
        used.connect().close()
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        pika.BlockingConnection(pika.URLParameters(used.uri(login="guest:wrong")))
    amqp = {"protocol": "amqp091", "auth_attempts": 4, "auth_attempts_failed": 1, "auth_attempts_succeeded": 3}
    assert asked.get(path) == [amqp]
    assert used.get(path) == [
        amqp, {"protocol": "http", "auth_attempts": 1, "auth_attempts_failed": 0, "auth_attempts_succeeded": 1}]
    assert asked.ask("GET", "auth/attempts/missing")[0] == 404
    used.kill()
    assert asked.ask("GET", path)[0] == 503


def test_leaderless_queue_check_filters_by_pattern(warren_cluster):
    first, second = warren_cluster(2).nodes
    for queue in ("orders", "mails"):
        first.declare(queue)
    second.kill()
    check = "health/checks/quorum-queues-without-elected-leaders"
    wait_for(lambda: len(first.ask("GET", f"{check}/all-vhosts/")[1].get("queues", [])) == 2)
    for scope in ("all-vhosts", "vhost/%2F"):
        status, answer = first.ask("GET", f"{check}/{scope}/pattern/{quote('^ord')}")
        assert (status, [queue["name"] for queue in answer["queues"]]) == (503, ["orders"])
        assert [first.ask("GET", f"{check}/{scope}/pattern/{text}")[0] for text in ("other", "(")] == [200, 400]


def test_node_memory_has_all_the_fields_of_rabbitmq(broker):
    record = pathlib.Path(__file__).parents[2] / "Conformance/management-answers-rabbitmq.json"
    members = json.loads(record.read_text())["GET nodes/NODE/memory"]
    path = f"nodes/{quote(broker.name)}/memory"
    memory = broker.get(path)["memory"]
    assert memory.keys() == {name.split(".")[2] for name in members if name.startswith("body.memory.")}
    total = memory.pop("total")
    assert memory.pop("strategy") == "rss"
    assert sum(memory.values()) == max(total["rss"], total["allocated"])
    assert total["erlang"] == memory["other_system"] > 0
    relative = broker.get(f"{path}/relative")["memory"]
    assert relative.pop("total") == 100
    assert relative.keys() == memory.keys() and relative["other_system"] > 0 == relative["atom"]


def test_a_hashed_password_logs_in(broker):
    broker.put("users/hashed", {"password_hash": broker.get("auth/hash_password/secret")["ok"], "tags": "management"})
    assert api_request(broker, "GET", "whoami", "hashed")[1]["name"] == "hashed"


def test_all_configuration_is_an_alias_of_definitions(broker):
    broker.require("POST", "all-configuration", {"vhosts": [{"name": "imported"}]})
    assert "imported" in [vhost["name"] for vhost in broker.get("all-configuration")["vhosts"]]


def test_some_requests_that_rabbitmq_refuses_are_accepted(broker):
    broker.put("users/kept", {"password": "other", "tags": list(map(str, range(41)))})
    assert len(broker.get("users/kept")["tags"]) == 41
    assert broker.ask("DELETE", "users/kept")[0] == 204
    assert broker.ask("POST", "vhosts/shop/start/missing")[0] == 204
