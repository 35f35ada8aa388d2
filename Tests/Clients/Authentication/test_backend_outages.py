"""Connected clients of every protocol while a login backend is down, and after it has revoked a permission."""
import concurrent.futures
import contextlib
import threading
import time

import pytest
from api_users import api
from login_service import ALICE, BACKEND_CHAIN, LoginService
from mqtt_wire import MQTT, PUBACK, V311
from oauth_provider import Provider
from protocols import PROTOCOLS, EndedByServer, publish
from single import Node, free_port
from slapd import PEOPLE, Slapd, dn, password
from waiting import wait_for

ADAPTERS = [each for each in PROTOCOLS if not each.subprotocol]
# The durations that the manual documents, in seconds.
PERMISSION_LIFETIME, REVOCATION_TIME, CACHE_TIME = 60, 70, 15


class MultiProtocolNode:
    """A node with a listener and a queue for each protocol."""

    def __init__(self, stack, directory, *settings):
        self.stack, self.ports = stack, {each.prefix: free_port() for each in ADAPTERS}
        listeners = {line for each in ADAPTERS for line in each.listener(self.ports[each.prefix])}
        self.server = Node(directory, *settings, *listeners)
        stack.callback(self.server.stop)
        for protocol in ADAPTERS:
            self.connect(protocol).declare(protocol.name)

    def connect(self, protocol, **login):
        client = protocol.open(self.ports[protocol.prefix])
        self.stack.callback(client.stream.close)
        return client.log_in(**login)

    def mqtt(self):
        return self.stack.enter_context(contextlib.closing(MQTT.open(self.ports["mqtt."])))

    def await_failed_checks(self):
        """Waits until a check has failed for the client of each protocol. A connection logs that once a minute."""
        wait_for(lambda: self.server.text().count("because the login backend failed") >= len(ADAPTERS))

    def assert_stored(self, protocol, bodies):
        """Asserts that the protocol's queue begins with these messages."""
        consumer = self.connect(protocol)
        consumer.subscribe(protocol.name, acknowledges=False)
        assert [consumer.receive().body for _ in bodies] == bodies


@pytest.fixture
def stack():
    with contextlib.ExitStack() as opened:
        yield opened


@pytest.fixture
def service(stack):
    return stack.enter_context(LoginService())


@pytest.fixture
def multi_protocol_node(stack, tmp_path, service):
    return MultiProtocolNode(
        stack, tmp_path, *BACKEND_CHAIN, *service.settings, "mqtt.disconnect_on_unauthorized=false")


def test_first_publish_waits_until_the_backend_recovers(multi_protocol_node, service):
    clients = {protocol: multi_protocol_node.connect(protocol, **ALICE) for protocol in ADAPTERS}
    service.fault = (503, "")
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        sent = [pool.submit(publish, client, protocol.name, b"1", b"2") for protocol, client in clients.items()]
        multi_protocol_node.await_failed_checks()
        service.fault = None
    assert [each.exception() for each in sent] == [None] * len(clients)
    for protocol in ADAPTERS:
        multi_protocol_node.assert_stored(protocol, [b"1", b"2"])


def test_long_outage_causes_a_temporary_error_and_no_publish_is_acknowledged(multi_protocol_node, service):
    clients = {protocol: multi_protocol_node.connect(protocol, **ALICE) for protocol in ADAPTERS}
    old, subscriber = multi_protocol_node.mqtt().connect(
        "old", version=V311, **ALICE), multi_protocol_node.mqtt().connect(**ALICE)
    service.fault = (503, "")
    with concurrent.futures.ThreadPoolExecutor(len(clients) + 1) as pool:
        sent = {protocol: pool.submit(publish, client, protocol.name, b"x") for protocol, client in clients.items()}
        codes = pool.submit(subscriber.try_subscribe, "mqtt")
        old.send("mqtt")
        with pytest.raises(EOFError):
            old.expect(PUBACK)
    assert codes.result() == [0x80]
    for protocol, outcome in sent.items():
        with pytest.raises(
                EndedByServer, match=protocol.reason("(?i)internal.error.*login backend", "code 6", "code 0x80")):
            outcome.result()


def test_backend_failure_during_a_login_causes_a_temporary_error(multi_protocol_node, service):
    service.fault = (503, "")
    for protocol in ADAPTERS:
        reason = protocol.reason("(?i)internal.error.*login backend is unavailable", "code 15", "code 0x88")
        with pytest.raises(EndedByServer, match="SASL code .*4" if protocol.is_amqp10 else reason):
            multi_protocol_node.connect(protocol, **ALICE)
    service.fault = None
    service.answer = lambda kind, _: "broken" if kind == "vhost" else "allow"
    for protocol in ADAPTERS:
        with pytest.raises(
                EndedByServer, match=protocol.reason("login backend is unavailable", "code 15", "code 0x88")):
            multi_protocol_node.connect(protocol, **ALICE)


def test_the_http_api_answers_503_if_a_permission_cannot_be_checked(multi_protocol_node, service):
    message = {"properties": {}, "routing_key": "amqp", "payload": "x", "payload_encoding": "string"}
    peek = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
    for failing, listing in [("resource", 200), ("vhost", 503)]:
        service.answer = lambda kind, _, failing=failing: "broken" if kind == failing else "allow management"
        assert api(multi_protocol_node.server, "PUT", "queues/%2F/new", {"durable": True})[0] == 503
        assert api(multi_protocol_node.server, "POST", "exchanges/%2F/amq.default/publish", message)[0] == 503
        assert api(multi_protocol_node.server, "POST", "queues/%2F/amqp/get", peek)[0] == 503
        assert api(multi_protocol_node.server, "GET", "queues")[0] == listing


@pytest.mark.long
def test_long_outage_disconnects_an_mqtt_publisher_at_qos_0(stack, tmp_path, service):
    client = MultiProtocolNode(stack, tmp_path, *BACKEND_CHAIN, *service.settings).mqtt().connect(**ALICE)
    service.fault = (503, "")
    client.send("mqtt", qos=0)
    assert client.ending() == 0x80


def test_backend_statuses_401_and_403_deny_access(multi_protocol_node, service):
    client = multi_protocol_node.mqtt().connect(**ALICE)
    assert client.publish("mqtt") == 0
    for status in (401, 403):
        service.fault = (status, "")
        assert client.publish(f"topic/{status}") == 0x87


def test_backend_filters_the_backlog_of_a_session_taken_over_from_another_user(multi_protocol_node, service):
    session = {"clean": False, "session_expiry": 600}
    owner = multi_protocol_node.mqtt().connect("one", **session).subscribe("#")
    for topic in ("first", "secret", "last"):
        assert owner.publish(topic) == 0 and owner.message().topic == topic
    owner.unsubscribe("#")
    owner.disconnect()
    service.denies = lambda _, parameters: parameters.get("routing_key") == "secret"
    client = multi_protocol_node.mqtt().connect("one", **ALICE, **session)
    assert [client.take().topic, client.take().topic] == ["first", "last"]


class FailingService:
    """A login backend that answers 503 when it is down. The classes below offer the same four methods and settings."""

    chain, revocation_time = BACKEND_CHAIN, REVOCATION_TIME

    def __init__(self, stack, _):
        self.service = stack.enter_context(LoginService())
        self.settings = [*self.chain, *self.service.settings]

    def login(self):
        return ALICE

    def set_down(self, is_down):
        self.service.fault = (503, "") if is_down else None

    def revoke(self):
        self.service.denies = lambda _, parameters: parameters.get("permission") == "write"


class HangingService(FailingService):
    def __init__(self, stack, directory):
        super().__init__(stack, directory)
        self.settings.append("auth_http.request_timeout=2000")

    def set_down(self, is_down):
        (self.service.is_answering.clear if is_down else self.service.is_answering.set)()


class CachedService(FailingService):
    chain = ("auth_backends.1=internal", "auth_backends.2=cache", "auth_cache.cached_backend=http")
    revocation_time = REVOCATION_TIME + CACHE_TIME


class LDAPDirectory:
    revocation_time = REVOCATION_TIME

    def __init__(self, stack, directory):
        self.slapd = stack.enter_context(contextlib.closing(Slapd(directory)))
        self.group = next(directory.rglob("cn=admins.ldif"))
        self.settings = [
            "auth_backends.1=internal", "auth_backends.2=ldap", "auth_ldap.servers.1=127.0.0.1",
            f"auth_ldap.port={self.slapd.port}", f"auth_ldap.user_dn_pattern=uid=${{username}},{PEOPLE}",
            f"auth_ldap.groups.write={dn('admins')}"]

    def login(self):
        return {"user": "alice", "password": password("alice")}

    def set_down(self, is_down):
        (self.slapd.close if is_down else self.slapd.start)()

    def revoke(self):
        """Deletes the group. The server reads an entry's file for each search."""
        self.group.unlink()


class TokenProvider:
    revocation_time = REVOCATION_TIME

    def __init__(self, stack, directory):
        self.provider = stack.enter_context(Provider(directory))
        self.provider.lifetime = 2 * PERMISSION_LIFETIME
        self.settings = [f"{key}={value}" for key, value in self.provider.settings().items()]

    def login(self):
        return {"user": "alice", "password": self.provider.token()}

    def set_down(self, is_down):
        self.provider.is_failing = is_down

    def revoke(self):
        """The permissions end when the token expires."""


class SteadyPublisher(threading.Thread):
    def __init__(self, client, protocol):
        super().__init__(daemon=True)
        self.client, self.protocol, self.confirmed, self.end = client, protocol, [], None

    def publish_one(self):
        body = b"%d" % len(self.confirmed)
        publish(self.client, self.protocol.name, body)
        self.confirmed.append(body)

    def run(self):
        try:
            while True:
                self.publish_one()
                time.sleep(0.2)
        except (EndedByServer, OSError) as error:
            self.end = error


def publish_through_an_outage_and_a_revocation(backend, multi_protocol_node):
    login = backend.login()
    publishers = [SteadyPublisher(multi_protocol_node.connect(protocol, **login), protocol) for protocol in ADAPTERS]
    began = time.monotonic()
    for each in publishers:
        each.publish_one()
        each.start()
    time.sleep(max(0, began + PERMISSION_LIFETIME - 1 - time.monotonic()))
    backend.set_down(True)
    time.sleep(10)

    def assert_all_keep_publishing():
        counts = {each: len(each.confirmed) for each in publishers}
        wait_for(lambda: all(each.end or len(each.confirmed) > count + 1 for each, count in counts.items()))
        assert not {each.protocol.name: each.end for each in publishers if each.end}

    assert_all_keep_publishing()
    # A token carries its permissions, so no check needs its provider.
    if not isinstance(backend, TokenProvider):
        multi_protocol_node.await_failed_checks()
        assert_all_keep_publishing()
    backend.set_down(False)
    # The cached permissions are renewed within this time. A revocation just after the renewal takes longest to apply.
    time.sleep(11)
    assert_all_keep_publishing()
    backend.revoke()
    wait_for(lambda: all(each.end for each in publishers), backend.revocation_time)
    for each in publishers:
        assert not isinstance(each.end, TimeoutError) and "backend" not in str(each.end)
        multi_protocol_node.assert_stored(each.protocol, each.confirmed)


@pytest.mark.long
def test_publishers_survive_a_backend_outage_but_stop_after_a_revocation(stack, tmp_path):
    """The backends are tested concurrently, because each takes minutes."""
    trials = {}
    for kind in (FailingService, HangingService, CachedService, LDAPDirectory, TokenProvider):
        directory = tmp_path / kind.__name__
        directory.mkdir()
        backend = kind(stack, directory)
        trials[kind.__name__] = backend, MultiProtocolNode(stack, directory, *backend.settings)
    with concurrent.futures.ThreadPoolExecutor(len(trials)) as pool:
        runs = {name: pool.submit(publish_through_an_outage_and_a_revocation, *each) for name, each in trials.items()}
    failures = [f"{name}: {run.exception()!r}" for name, run in runs.items() if run.exception()]
    assert not failures, "\n".join(failures)
