"""How the HTTP API answers: what it takes, what it refuses, and what it says of a node's health."""
import urllib.error
import urllib.request

import pytest

from broker import path, wait_for


def ask(http, method, address):
    """Status, headers and body of an answer."""
    request = urllib.request.Request(
        f"http://{http.address}{address}", method=method, headers={"Authorization": http.authorization})
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.status, answer.headers, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.headers, error.read()


@pytest.mark.parametrize("listing", ["queues", "exchanges", "connections", "users"])
@pytest.mark.parametrize("page", ["page=0", "page=-1", "page=x", "page=1&page_size=0", "page=1&page_size=501"])
def test_there_is_no_such_page(http, listing, page):
    status, answer = http.request("GET", f"{listing}?{page}")
    assert status == 400 and answer["reason"]


def test_columns_are_left_out_of_answers_and_not_of_refusals(http, name):
    status, answer = http.request("GET", path("queues", "/", name) + "?columns=name")
    assert (status, answer) == (404, {"error": "Object Not Found", "reason": "Not Found"})


@pytest.mark.parametrize("key", ["#", "a.*", "a b", "a b/c%~", "a+b", "ü"])
def test_a_binding_is_deleted_by_its_properties_key_as_it_is(broker, http, queue, exchange, key):
    """Ansible appends the key to the path without escaping it."""
    if key in ("a b/c%~", "a+b") and not broker.is_warren:
        pytest.skip("RabbitMQ does not find these bindings")
    between = path("bindings", "/", "e", exchange("topic"), "q", queue())
    http.do("POST", between, {"routing_key": key})
    http.request("DELETE", f"{between}/{http.get(between)[0]['properties_key']}")
    assert http.get(between) == []


def test_bindings_have_names_of_their_own(http, queue, exchange, channel):
    there, source = queue(), exchange("topic")
    bindings = path("bindings", "/", "e", source, "q", there)
    channel.queue_bind(there, source, "a", {"x": 1})
    known = http.get(bindings)[0]["properties_key"]
    for key in (known, "", "~", "%7E"):
        channel.queue_bind(there, source, key)
    keys = {binding["properties_key"]: binding["routing_key"] for binding in http.get(bindings)}
    assert len(keys) == 5 and keys[known] == "a"
    http.do("DELETE", bindings + "/" + path(known))
    assert {binding["routing_key"] for binding in http.get(bindings)} == {known, "", "~", "%7E"}
    for name, key in keys.items():
        if name != known:
            assert http.get(bindings + "/" + path(name))["routing_key"] == key


@pytest.mark.parametrize("address", ["/api/overview", "/api/health/checks/alarms", "/"])
def test_only_the_head_of_an_answer(http, address):
    status, headers, body = ask(http, "HEAD", address)
    assert status == 200 and int(headers["Content-Length"]) > 0 and body == b""


@pytest.mark.parametrize("address, allowed", [
    ("/api/overview", {"GET", "HEAD", "OPTIONS"}),
    ("/api/users/nobody", {"GET", "HEAD", "OPTIONS", "PUT", "DELETE"}),
])
def test_methods_that_a_path_takes(http, address, allowed):
    status, headers, _ = ask(http, "OPTIONS", address)
    assert status == 200 and set(headers["Allow"].replace(" ", "").split(",")) == allowed
    status, headers, _ = ask(http, "PATCH", address)
    assert status == 405 and set(headers["Allow"].replace(" ", "").split(",")) == allowed


@pytest.mark.parametrize("check", [
    "alarms", "local-alarms", "virtual-hosts", "ready-to-serve-clients", "below-node-connection-limit",
    "metadata-store/initialized", "metadata-store/initialized/with-data", "protocol-listener/amqp",
    "protocol-listener/http", "certificate-expiration/1/days"])
def test_a_node_is_well(http, check):
    assert http.get("health/checks/" + check)["status"] == "ok"


def test_a_protocol_that_nobody_listens_for(http):
    status, answer = http.request("GET", "health/checks/protocol-listener/carrier-pigeons")
    assert status == 503 and answer["missing"] == ["carrier-pigeons"] and "amqp" in answer["protocols"]


@pytest.mark.parametrize("time", ["x/days", "1/moons"])
def test_a_time_that_nobody_understands(http, time):
    status, answer = http.request("GET", "health/checks/certificate-expiration/" + time)
    assert status == 400 and answer["error"] == "bad_request"


def test_the_cluster_has_a_name(http):
    name = http.get("cluster-name")["name"]
    try:
        http.put("cluster-name", {"name": "another"})
        assert http.get("cluster-name") == {"name": "another"}
        assert http.get("overview")["cluster_name"] == "another"
        assert http.get("global-parameters/cluster_name") == {"name": "cluster_name", "value": "another"}
    finally:
        http.put("cluster-name", {"name": name})


def test_the_version_of_rabbitmq(http):
    assert http.get("version") == http.get("overview")["rabbitmq_version"]


def test_what_a_node_has_of_memory(http):
    node = http.get("overview")["node"]
    assert http.get(path("nodes", node, "memory"))["memory"]["total"]["rss"] > 1 << 20
    assert http.request("GET", path("nodes", "nobody", "memory"))[0] == 404


def test_a_virtual_host_is_started(http):
    node = http.get("overview")["node"]
    assert http.request("POST", path("vhosts", "/", "start", node))[0] == 204


@pytest.mark.parametrize("kind", ["permissions", "topic-permissions"])
def test_nobody_may_do_anything_where_nothing_is(http, name, kind):
    assert http.request("GET", path("vhosts", name, kind))[0] == 404
    assert http.request("GET", path("users", name, kind))[0] == 404


@pytest.mark.parametrize("password", [{"password": 7}, {"password_hash": "xxx"}])
def test_a_password_that_is_none_is_refused(http, name, password):
    assert http.request("PUT", path("users", name), {**password, "tags": ""})[0] >= 400
    assert http.request("GET", path("users", name))[0] == 404


def test_a_queue_with_its_consumers(http, queue, channel):
    there = queue()
    channel.basic_consume(there, lambda *_: None, consumer_tag="tag", exclusive=True)

    def found():
        details = http.get(path("queues", "/", there)).get("consumer_details")
        return details and [one["consumer_tag"] for one in details] == ["tag"]

    wait_for(found, connection=channel.connection)
