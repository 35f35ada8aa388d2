"""Chains of login backends, the cache and the HTTP backend, with the clients of every protocol."""
import concurrent.futures
import contextlib
import ssl
import struct
import subprocess

import mqtt_wire
import pika
import pytest
import stream_wire
from api_users import api
from authority import Authority
from conftest import Management
from login_service import ALICE, BACKEND_CHAIN, LoginService
from protocols import PROTOCOLS, EndedByServer, is_silent, publish
from single import BINARY, free_port

pytest_plugins = ["protocols"]
wait = Management.wait
# The WebSocket variants use the same adapters.
adapters = pytest.mark.parametrize(
    "protocol", [each for each in PROTOCOLS if not each.subprotocol], ids=lambda each: each.name)
amqp = pytest.mark.parametrize("protocol", PROTOCOLS[:1], ids=["amqp"])


@pytest.fixture
def service():
    with LoginService() as started:
        yield started


def connect(server, user="alice", password="secret", vhost="/"):
    return pika.BlockingConnection(
        pika.ConnectionParameters("127.0.0.1", server.amqp, vhost, pika.PlainCredentials(user, password)))


def logs_in(server, *credentials):
    try:
        connect(server, *credentials).close()
    except (pika.exceptions.ProbableAuthenticationError, pika.exceptions.ProbableAccessDeniedError):
        return False
    return True


@adapters
def test_http_backend_decides_logins_and_permissions(node, service, protocol, open_client):
    port = free_port()
    server = node(*BACKEND_CHAIN, *service.settings, *protocol.listener(port))
    assert server.put("queues/%2F/q", protocol.queue)[0] == 201
    consumer, publisher = open_client(port).log_in(**ALICE), open_client(port).log_in(**ALICE)
    consumer.subscribe("q")
    bodies = [b"%d" % number for number in range(50)]
    publish(publisher, "q", *bodies)
    received = []
    for _ in bodies:
        received.append(delivery := consumer.receive())
        consumer.acknowledge(delivery)
    assert [each.body for each in received] == bodies
    assert len(service.requests) < 20
    publisher.declare("declared")

    with pytest.raises(EndedByServer):
        open_client(port).log_in("alice", "wrong-password")
    service.denies = lambda kind, _: kind == "vhost"
    with pytest.raises(EndedByServer):
        open_client(port).log_in(**ALICE)
    for missing, operation in [
            ("configure", lambda client: client.declare("new")), ("write", lambda client: publish(client, "q", b"x")),
            ("read", lambda client: client.subscribe("q"))]:
        service.denies = lambda _, parameters, missing=missing: parameters.get("permission") == missing
        client = open_client(port).log_in(**ALICE)
        with pytest.raises(
                EndedByServer, match=protocol.reason(f"ACCESS_REFUSED - {missing} access", "code 16", "code 0x87")):
            operation(client)
    assert server.get("queues/%2F/new")[0] == 404 and is_silent(consumer, consumer.receive, 0.1)
    assert "secret" not in server.text() and "wrong-password" not in server.text()


@pytest.mark.parametrize("method", ["get", "post", None])
def test_backend_requests_have_the_same_parameters_as_in_rabbitmq(node, service, method):
    server = node(*BACKEND_CHAIN, *service.settings, *[f"auth_http.http_method={method}"] * bool(method))
    assert not logs_in(server, "a&b=c é+", "p%20&username=alice")
    name = "orders & más?"
    with connect(server) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(name, durable=True)
        channel.queue_bind(name, "amq.topic", "a.#")
        channel.basic_publish("amq.topic", "a.b", b"x", mandatory=True)
        channel.basic_publish("", name, b"x", mandatory=True)
        service.denies = lambda _, parameters: parameters.get("routing_key") == "a.c"
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="topic 'a.c'"):
            channel.basic_publish("amq.topic", "a.c", b"x")
    common = {"username": "alice", "vhost": "/", "tags": "management"}
    assert {each[0] for each in service.requests} == {(method or "post").upper()}
    assert service.asked("user") == [
        {"username": "a&b=c é+", "password": "p%20&username=alice"}, {"username": "alice", "password": "secret"}]
    assert service.asked("vhost") == [{**common, "ip": "127.0.0.1"}]
    assert sorted((each["permission"], each["resource"], each["name"]) for each in service.asked("resource")) == [
        ("configure", "queue", name), ("read", "exchange", "amq.topic"), ("write", "exchange", "amq.default"),
        ("write", "exchange", "amq.topic"), ("write", "queue", name)]
    topic = {
        **common, "resource": "topic", "name": "amq.topic", "variable_map.username": "alice", "variable_map.vhost": "/"}
    assert service.asked("topic") == [
        {**topic, "permission": permission, "routing_key": key}
        for permission, key in [("read", "a.#"), ("write", "a.b"), ("write", "a.c")]]


def test_server_named_queue_is_authorized_under_its_generated_name(node, service):
    with connect(node(*BACKEND_CHAIN, *service.settings)) as connection:
        arguments = {"x-dead-letter-exchange": "amq.direct"}
        name = connection.channel().queue_declare("", exclusive=True, arguments=arguments).method.queue
    assert [each["name"] for each in service.asked("resource")] == [name, name, "amq.direct"]


def test_stream_metadata_and_large_super_streams_wait_for_the_service(node, service):
    protocol, port = next(each for each in PROTOCOLS if each.is_stream), free_port()
    server = node(*BACKEND_CHAIN, *service.settings, *protocol.listener(port))
    assert server.put("queues/%2F/log", protocol.queue)[0] == 201
    with protocol.open_stream(port) as stream:
        client = stream_wire.StreamWire(stream)
        client.log_in(**ALICE)
        client.send(15, struct.pack(">I", 7) + stream_wire.texts(["log"]))
        assert stream_wire.text("log") + b"\0\1" in client.expect(0x800F)[1]
        names = stream_wire.texts([f"part-{number}" for number in range(130)])
        assert client.request(29, stream_wire.text("wide") + names + names + stream_wire.table({}))[0] == 1


def test_will_is_published_after_its_permission_was_evicted_from_the_cache(node, service):
    """The long topics evict the will's permission from the connection's cache."""
    port = free_port()
    node(*BACKEND_CHAIN, *service.settings, "auth_http.http_method=post", f"mqtt.listeners.tcp.1=127.0.0.1:{port}")
    watcher, wire = mqtt_wire.MQTT.open(port), mqtt_wire.MQTT.open(port)
    with contextlib.closing(watcher), contextlib.closing(wire):
        watcher.connect().subscribe("will")
        wire.connect("c", **ALICE, will=mqtt_wire.Will("will"))
        for number in range(40):
            wire.publish(f"{number}/" + "x" * 60_000)
        wire.close()
        assert watcher.payloads(1) == [b"gone"]


def test_user_test_command_reports_a_backend_failure(node, service):
    server = node(*BACKEND_CHAIN, service.settings[0])
    done = subprocess.run(
        [BINARY, "user", "test", "alice", "--node", f"http://127.0.0.1:{server.http}"], input="secret\n",
        capture_output=True, text=True, check=True)
    assert "failed to decide: auth_http.vhost_path is not set" in done.stdout


def test_the_http_api_uses_the_backend(node, service):
    server = node(*BACKEND_CHAIN, *service.settings)
    assert server.put("vhosts/hidden", {})[0] == 201
    service.denies = lambda _, parameters: parameters.get("vhost") == "hidden" or parameters.get("name") == "forbidden"
    assert api(server, "GET", "whoami")[1]["tags"] == ["management"]
    assert [each["name"] for each in api(server, "GET", "vhosts")[1]] == ["/"]
    assert api(server, "PUT", "queues/%2F/own", {"durable": True})[0] == 201
    message = {"properties": {}, "routing_key": "own", "payload": "x", "payload_encoding": "string"}
    assert api(server, "POST", "exchanges/%2F/amq.default/publish", message) == (200, {"routed": True})
    assert [each["name"] for each in api(server, "GET", "queues")[1]] == ["own"]
    for path in ["queues/%2F/forbidden", "queues/hidden/own", "vhosts/new"]:
        assert api(server, "PUT", path, {"durable": True})[0] in (401, 403)
    assert api(server, "GET", "whoami", login="alice:wrong")[0] == 401


def test_the_http_api_can_have_its_own_chain(node, service):
    server = node(*BACKEND_CHAIN, *service.settings, "http_dispatch.auth_backends.1=internal")
    assert logs_in(server) and api(server, "GET", "whoami")[0] == 401


def test_one_backend_authenticates_and_another_authorizes(node, service):
    server = node(
        "auth_backends.1=internal", "auth_backends.2.authn=http", "auth_backends.2.authz=internal", service.settings[0])
    assert not logs_in(server)
    assert server.put("users/alice", {"password_hash": "", "tags": "monitoring"})[0] == 201
    assert server.put("permissions/%2F/alice", {"configure": "^own$", "write": "", "read": ""})[0] == 201
    assert not logs_in(server, "alice", "wrong")
    assert sorted(api(server, "GET", "whoami")[1]["tags"]) == ["management", "monitoring"]
    with connect(server) as connection:
        connection.channel().queue_declare("own", durable=True)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="ACCESS_REFUSED"):
            connection.channel().queue_declare("other", durable=True)


def test_the_cache_remembers_answers_for_the_same_password_only(node, service):
    server = node(
        "auth_backends.1=internal", "auth_backends.2=cache", "auth_cache.cached_backend=http",
        "auth_cache.cache_ttl=600000", *service.settings)
    service.fault = (500, "")
    assert not logs_in(server)
    service.fault = None
    service.requests.clear()
    for _ in range(3):
        with connect(server) as connection:
            connection.channel().queue_declare("q", durable=True)
    assert [kind for _, kind, _ in service.requests] == ["user", "vhost", "resource"]
    assert not logs_in(server, "alice", "wrong") and not logs_in(server, "alice", "wrong")
    assert len(service.asked("user")) == 3


def test_cache_drops_an_internal_user_who_is_demoted_or_deleted(node):
    server = node("auth_backends.1=cache", "auth_cache.cache_ttl=600000")
    administrator = {"password": "secret", "tags": "administrator"}
    for change in [("DELETE", "users/alice"), ("PUT", "users/alice", {"password": "secret", "tags": "management"})]:
        assert server.put("users/alice", administrator)[0] == 201
        assert api(server, "GET", "users")[0] == 200
        assert server.ask(*change)[0] == 204
        assert api(server, "PUT", "users/another", administrator)[0] == 401


def test_access_is_denied_if_the_path_for_its_check_is_not_set(node, service):
    server = node(*BACKEND_CHAIN, *service.settings[:2])
    with connect(server) as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker, match="ACCESS_REFUSED"):
        connection.channel().queue_declare("q", durable=True)


def test_a_cached_login_expires(node, service):
    server = node(
        "auth_backends.1=internal", "auth_backends.2=cache", "auth_cache.cached_backend=http",
        "auth_cache.cache_ttl=200", *service.settings)
    assert logs_in(server)
    service.denies = lambda *_: True
    wait(lambda: not logs_in(server))


def test_backend_failure_refuses_logins_and_logs_the_cause(node, service):
    server = node(*BACKEND_CHAIN, *service.settings)
    with connect(server) as connection:
        for fault, cause in [
                ((500, "allow"), "the status 500"), ((302, "allow"), "the status 302"),
                ((200, "<html>password=secret"), "neither 'allow' nor 'deny'")]:
            service.fault = fault
            assert not logs_in(server)
            wait(lambda cause=cause: cause in server.text())
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="541.*login backend is unavailable"):
            connection.channel().queue_declare("q", durable=True)
    wait(lambda: "because the login backend failed" in server.text())
    service.fault = (200, "\ufeffAllow\r\n")
    assert logs_in(server) and "secret" not in server.text()


def test_unreachable_backend_falls_through_to_the_next_one(node):
    server = node(
        "auth_backends.1=http", "auth_backends.2=internal", f"auth_http.user_path=http://127.0.0.1:{free_port()}/user")
    assert logs_in(server, "guest", "guest") and not logs_in(server)
    wait(lambda: "connection refused" in server.text())


@amqp
def test_a_hanging_service_delays_only_its_own_logins(node, service, open_client):
    server = node(*BACKEND_CHAIN, *service.settings, "auth_http.request_timeout=1000")
    open_connection = open_client(server.amqp).log_in(**ALICE)
    open_connection.declare("q")
    publish(open_connection, "q", b"before")
    service.is_answering.clear()
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        waiting = [pool.submit(logs_in, server) for _ in range(40)]
        wait(lambda: len(service.asked("user")) > 1)
        publish(open_connection, "q", b"meanwhile")
        assert logs_in(server, "guest", "guest")
        assert not any(each.result() for each in waiting)
    wait(lambda: "no answer within 1000 ms" in server.text())
    service.is_answering.set()
    wait(lambda: logs_in(server))


@pytest.mark.parametrize("is_trusted", [True, False])
def test_the_certificate_of_the_service_is_verified(node, tmp_path_factory, is_trusted):
    authority = Authority(tmp_path_factory.mktemp("own"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.sign("service", "/CN=localhost"))
    trusted_authority = authority if is_trusted else Authority(tmp_path_factory.mktemp("other"))
    with LoginService(context) as service:
        server = node(
            *BACKEND_CHAIN, *service.settings, f"auth_http.ssl_options.cacertfile={trusted_authority.directory}/ca.pem")
        assert logs_in(server) == is_trusted == bool(service.requests)


def test_config_check_reports_a_missing_ca_file_of_a_backend(tmp_path):
    settings = [
        f"data_dir={tmp_path}", "auth_backends.1=http", "auth_http.user_path=https://localhost/user",
        f"auth_http.ssl_options.cacertfile={tmp_path}/missing.pem"]
    done = subprocess.run(
        [BINARY, "config", "check", *(part for each in settings for part in ("--set", each))], capture_output=True,
        text=True, check=False)
    assert done.returncode != 0 and "auth_http.ssl_options" in done.stderr and "missing.pem" in done.stderr
