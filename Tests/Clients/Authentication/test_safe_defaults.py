"""Under default settings, neither a stranger nor another tenant gets in or learns a name."""
import contextlib
import os
import re
import subprocess
import urllib.error
import urllib.request

import pika
import pytest
from http_requests import http_request, json_request
from namespaces import MachinesWithRouter, in_namespace
from protocols import PROTOCOLS, EndedByServer
from single import BINARY, ROOT, free_port
from waiting import wait_for

IMAGE = re.findall(r"(?m)^[^#\n]*guest.*", (ROOT / "Cluster/packaging/container.conf").read_text())
ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def status(url, login="guest:guest", **headers):
    return http_request("GET", url, login=login, headers={name.replace("_", "-"): headers[name] for name in headers})[0]


def anonymous(url):
    try:
        return urllib.request.urlopen(url, timeout=20).read()
    except urllib.error.HTTPError as error:
        return error.read()


@pytest.fixture
def machines():
    """The node runs on machine 3. Machine 1 reaches it through a router, which is on the node's subnet."""
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    machines = MachinesWithRouter(3)
    machines.ip(machines.name(1), f"route add 192.168.9.0/24 via {machines.address(3)}")
    yield {"own": machines.name(3), "subnet": f"warren-{os.getpid()}-router", "stranger": machines.name(1)}
    machines.remove()


@pytest.mark.parametrize("settings, user, admitted", [
    (IMAGE, "guest", {"own", "subnet"}), (["default_user = admin"], "admin", {"own"}), ([], "guest", {"own"}),
    ([*IMAGE, "default_user = admin"], "admin", {"own", "subnet"}),
    ([*IMAGE, "default_user = guest"], "guest", {"own", "subnet", "stranger"})],
    ids=["image", "default user", "no settings", "default user in the image", "chosen"])
def test_the_default_password_admits_no_stranger(machines, tmp_path, settings, user, admitted):
    (tmp_path / "conf").write_text("\n".join([f"data_dir = {tmp_path}/data", *settings]))
    with (tmp_path / "log").open("w") as log, in_namespace(machines["own"]):
        server = subprocess.Popen([BINARY, "server", "--config", tmp_path / "conf"], stderr=log)
    try:
        wait_for(lambda: "Server startup complete" in (tmp_path / "log").read_text())
        for place, namespace in machines.items():
            host = "127.0.0.1" if place == "own" else "192.168.9.2"
            url, login = f"http://{host}:15672/api/definitions", f"{user}:guest"
            parameters = pika.ConnectionParameters(host, credentials=pika.PlainCredentials(user, "guest"))
            with in_namespace(namespace):
                code, answer = http_request("GET", url, login=login)
                if place in admitted:
                    assert code == 200
                    pika.BlockingConnection(parameters).close()
                else:
                    assert code == 401 and b"WARREN_DEFAULT_PASS" in answer
                    with pytest.raises(pika.exceptions.ProbableAuthenticationError, match="WARREN_DEFAULT_PASS"):
                        pika.BlockingConnection(parameters)
                assert status(url, login, X_Forwarded_For="10.0.1.1") == (200 if "stranger" in admitted else 401)
    finally:
        server.kill()
        server.wait()


@pytest.mark.parametrize("protocol", [each for each in PROTOCOLS if each.prefix], ids=lambda each: each.name)
def test_behind_a_proxy_the_clients_own_address_counts(node, protocol):
    def log_in(client, **options):
        preamble = f"PROXY TCP4 {client} 127.0.0.1 1 2\r\n".encode()
        connection = protocol.open(port, preamble=preamble, **options)
        with contextlib.closing(connection.stream):
            connection.log_in()

    port = free_port()
    server = node(*IMAGE, *protocol.listener(port), f"{protocol.prefix}proxy_protocol=true")
    wait_for(lambda: "Server startup complete" in server.text())
    log_in("127.0.0.1")
    with pytest.raises(EndedByServer):
        log_in("203.0.113.7")
    if protocol.subprotocol:
        with pytest.raises(EndedByServer):
            log_in("127.0.0.1", header=["X-Forwarded-For: 203.0.113.7"])


@pytest.fixture
def tenant(node):
    """Starts a node with a queue in another virtual host, and the user `ann`, who may do anything in `/`."""
    def start(*settings, tags="management"):
        server = node(*settings)
        server.put("vhosts/hidden", {})
        server.put("permissions/hidden/guest", ALL)
        server.put("queues/hidden/hidden", {"durable": True})
        server.put("users/ann", {"password": "guest", "tags": tags})
        server.put("permissions/%2F/ann", ALL)
        wait_for(lambda: status(f"http://127.0.0.1:{server.http}/api/exchanges/%2F/amq.rabbitmq.event") == 200)
        return server

    return start


def test_a_password_that_somebody_has_chosen_works_through_a_proxy(tenant):
    assert status(f"http://127.0.0.1:{tenant().http}/api/whoami", "ann:guest", Forwarded="for=203.0.113.7") == 200


def test_only_a_monitor_or_the_metrics_listener_gets_the_names_of_queues(tenant):
    port = free_port()
    server = tenant("prometheus.tcp.ip=127.0.0.1", f"prometheus.tcp.port={port}")
    for page in ("per-object", "detailed?family=queue_coarse_metrics"):
        url = f"http://127.0.0.1:{server.http}/metrics/{page}"
        assert b"prometheus.tcp.port" in anonymous(url) and b"hidden" not in anonymous(url)
        assert status(url, "ann:guest") == 401 and b"hidden" in http_request("GET", url)[1]
        assert b"hidden" in anonymous(f"http://127.0.0.1:{port}/metrics/{page}")
    assert [status(f"http://127.0.0.1:{port}/{path}") for path in ("", "api/whoami")] == [404, 404]


def test_no_route_shows_a_stranger_or_a_tenant_another_virtual_host(tenant):
    server = tenant(tags="policymaker")
    server.put("policies/hidden/hidden", {"pattern": "hidden", "definition": {"max-length": 1}})
    server.put("parameters/shovel/hidden/hidden", {"value": {
        "src-uri": "amqp:///hidden", "src-queue": "hidden", "dest-uri": "amqp:///hidden", "dest-queue": "hidden-2"}})
    rows = re.findall(r"(?m)^\| ([^|]*) \| GET", (ROOT / "docs/reference/http-api.md").read_text())
    paths = ["metrics"] + [f"api/{path}" for row in rows for path in re.findall(r"`(.*?)`", row)]
    node_name = server.get("overview")[1]["node"]
    with contextlib.closing(pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.amqp, "hidden"))):
        for path in paths:
            path = re.sub(r":\w+", node_name, path.replace(":vhost", "%2F").replace(":user", "guest"))
            url = f"http://127.0.0.1:{server.http}/{path}"
            assert b"hidden" not in anonymous(url) + http_request("GET", url, login="ann:guest")[1], path
    assert len(paths) > 100


@pytest.mark.parametrize("settings, tags, is_allowed", [
    ([], "management", False), ([], "monitoring", True), (["enabled_plugins=rabbitmq_event_exchange"], "", True)])
def test_the_events_need_the_tag_monitoring_or_the_plugin(tenant, settings, tags, is_allowed):
    server = tenant(*settings, tags=tags)
    login = pika.PlainCredentials("ann", "guest")
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.amqp, credentials=login)) as connection:
        connection.channel().queue_declare("q")
        for bind, target in [("queue_bind", "q"), ("exchange_bind", "amq.fanout")]:
            refusal = pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403.*monitoring")
            with contextlib.nullcontext() if is_allowed else refusal:
                getattr(connection.channel(), bind)(target, "amq.rabbitmq.event", "#")


@pytest.mark.parametrize("uri", [
    "amqp://localhost/hidden", "amqp://guest:guest@node.test", "amqp://guest:guest@/%2F", "amqp://guest:guess@"])
def test_a_tenants_link_cannot_use_the_default_password(tenant, uri):
    url = f"http://127.0.0.1:{tenant(tags='policymaker').http}/api/parameters/federation-upstream/%2F/u"
    answers = [json_request("PUT", url, {"value": {"uri": uri}}, login=f"{user}:guest") for user in ("ann", "guest")]
    assert [code for code, _ in answers] == [400, 201] and "default password" in answers[0][1]["reason"]


@pytest.mark.parametrize("settings, code", [([], 400), (["anonymous_login_user=none"], 201)])
def test_a_tenants_shovel_cannot_log_in_anonymously(tenant, settings, code):
    url = f"http://127.0.0.1:{tenant(*settings, tags='policymaker').http}/api/parameters/shovel/%2F/s"
    value = {
        "src-protocol": "amqp10", "src-uri": "amqp://x:y@127.0.0.1:1/hidden?sasl=anon", "src-address": "/queues/hidden",
        "dest-uri": "amqp://", "dest-queue": "mine"}
    assert json_request("PUT", url, {"value": value}, login="ann:guest")[0] == code


def test_a_stored_link_with_the_default_password_runs_only_for_an_administrator(tenant):
    server = tenant(tags="administrator")
    value = {"src-uri": f"amqp://127.0.0.1:{server.amqp}/hidden", "src-queue": "hidden", "dest-uri": "amqp://",
             "dest-queue": "mine"}
    url = f"http://127.0.0.1:{server.http}/api/parameters/shovel/%2F/s"
    json_request("PUT", url, {"value": value}, login="ann:guest")
    wait_for(lambda: [one["state"] for one in server.get("shovels")[1]] == ["running"])
    server.put("users/ann", {"password": "guest", "tags": "policymaker"})
    server.ask("DELETE", "shovels/vhost/%2F/s/restart")
    wait_for(lambda: "default password" in str(server.get("shovels")[1]))
    assert [one["state"] for one in server.get("shovels")[1]] == ["terminated"]


def test_an_existing_binding_to_the_events_can_be_declared_again(tenant):
    server = tenant()
    server.put("queues/%2F/q", {"durable": True})
    url = f"http://127.0.0.1:{server.http}/api/bindings/%2F/e/amq.rabbitmq.event/q/q"
    logins = ["ann:guest", "guest:guest", "ann:guest"]
    assert [json_request("POST", url, {"routing_key": "#"}, login=login)[0] for login in logins] == [401, 201, 201]


def test_a_policy_does_not_divert_the_events(tenant):
    server = tenant(tags="policymaker")
    with server.connect() as connection:
        channel = connection.channel()
        for queue in ("diverted", "watched"):
            channel.queue_declare(queue, exclusive=True)
        channel.queue_bind("diverted", "amq.fanout")
        channel.queue_bind("watched", "amq.rabbitmq.event", "queue.deleted")
        server.put("policies/%2F/p", {"pattern": "event", "definition": {"alternate-exchange": "amq.fanout"}})
        server.put("queues/hidden/brief", {"durable": True})
        json_request("DELETE", f"http://127.0.0.1:{server.http}/api/queues/hidden/brief")
        wait_for(lambda: channel.basic_get("watched")[0])
        assert channel.basic_get("diverted")[0] is None


def test_consumers_without_a_prefetch_count_get_the_default(node):
    server = node("default_consumer_prefetch=1")
    with server.connect() as connection:
        channel, received = connection.channel(), []
        channel.confirm_delivery()
        channel.queue_declare("jobs", durable=True)
        for _ in range(10):
            channel.basic_publish("", "jobs", b"job")
        for worker in "ab":
            connection.channel().basic_consume("jobs", lambda *_, worker=worker: received.append(worker))
        wait_for(lambda: connection.process_data_events(0.05) or len(received) >= 2)
        assert sorted(received) == ["a", "b"]
        assert channel.queue_declare("jobs", passive=True).method.message_count == 8
