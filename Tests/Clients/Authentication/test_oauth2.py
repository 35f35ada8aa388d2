"""Logins with OAuth 2 tokens that a local provider has signed."""
import concurrent.futures
import contextlib
import hmac
import json
import subprocess
import time

import pika
import pytest
import stream_wire
from channels import confirming, declare_operation, publish_operation
from conftest import Management
from oauth_provider import Provider, base64url, openssl
from protocols import PROTOCOLS, EndedByServer, publish
from single import BINARY, Node, free_port

pytest_plugins = ["protocols"]
wait = Management.wait
ADAPTERS = [each for each in PROTOCOLS if not each.subprotocol]
SCOPE_SETTINGS = {
    "additional_scopes_key": "roles realm.access", "scope_aliases.developer": "rabbitmq.configure:*/dev-*",
    "scope_aliases.1.alias": "api://ops", "scope_aliases.1.scope": "rabbitmq.configure:*/ops-*",
    "resource_server_type": "broker", "preferred_username_claims.1": "email"}


def settings(provider, more=None):
    keys = {**provider.settings(), **{f"auth_oauth2.{key}": value for key, value in (more or {}).items()}}
    return [f"{key}={value}" for key, value in keys.items() if value is not None]


def connect(server, token, user=""):
    return pika.BlockingConnection(
        pika.ConnectionParameters("127.0.0.1", server.amqp, "/", pika.PlainCredentials(user, token)))


def logs_in(server, token):
    try:
        connect(server, token).close()
    except (pika.exceptions.ProbableAuthenticationError, pika.exceptions.ProbableAccessDeniedError):
        return False
    return True


def allows(server, token, operation):
    with connect(server, token) as connection:
        channel = confirming(connection)
        try:
            operation(channel)
        except pika.exceptions.ChannelClosedByBroker as refusal:
            assert refusal.reply_code in (403, 406)
            return False
    return True


def assert_no_token_is_logged(server, provider):
    log = server.text()
    assert not [part for token in provider.issued for part in token.split(".") if len(part) > 16 and part in log]


def add_keys(provider):
    """Returns the settings for the keys that are not published."""
    for algorithm in ("ES256", "ES384", "ES512", "EdDSA"):
        provider.add_key(algorithm, algorithm)
    provider.add_key("short", "RS256", bits=1024)
    provider.add_key("published-secret", "HS256")
    secret, pem, certified = (
        provider.add_key(id, algorithm, publish=False)
        for id, algorithm in [("secret", "HS256"), ("pem", "RS256"), ("certified", "ES256")])
    certified.file.write_bytes(openssl("req", "-x509", "-key", certified.private, "-subj", "/CN=signer"))
    return {"default_key": "pem", **{f"signing_keys.{key.id}": key.file for key in (secret, pem, certified)}}


def valid_tokens(provider):
    token, now = provider.token, int(time.time())
    return {
        **{id: token(id) for id in ("rsa", "ES256", "ES384", "ES512", "EdDSA", "secret", "pem", "certified")},
        **{name: token(header={"alg": name}) for name in ("RS384", "RS512", "PS256", "PS384", "PS512")},
        **{name: token("secret", header={"alg": name}) for name in ("HS384", "HS512")},
        "default key": token("pem", header={"kid": None}), "one audience": token(aud="rabbitmq"),
        "several audiences": token(aud=["other", "rabbitmq"]), "begun": token(nbf=now - 5),
        "far expiry": token(exp=now + 10**9)}


def invalid_tokens(provider):
    """Returns each invalid token with the reason that the log must give."""
    token, now = provider.token, int(time.time())
    head, _, signature = token().split(".")
    public = provider.keys["pem"].file.read_bytes()
    return {
        "none": (token(header={"alg": "none"}, sign=lambda _: b""), "is unsigned"),
        "no signature": (token(sign=lambda _: b""), "signature is wrong"),
        "public key as secret": (
            token("pem", header={"alg": "HS256"}, sign=lambda text: hmac.digest(public, text, "sha256")),
            "does not allow the token's algorithm, HS256"),
        "other curve": (token("ES256", header={"kid": "ES384"}), "does not allow the token's algorithm, ES256"),
        "zero signature": (token("ES256", sign=lambda _: bytes(64)), "signature is wrong"),
        "wrong secret": (token("secret", sign=lambda _: bytes(32)), "signature is wrong"),
        "other key": (token("pem", header={"kid": "rsa"}), "signature is wrong"),
        "changed claims": (f"{head}.{token(sub='root').split('.')[1]}.{signature}", "signature is wrong"),
        "unknown key": (token(header={"kid": "missing"}), "key ID is unknown"),
        "short key": (token("short"), "key ID is unknown"),
        "published secret": (token("published-secret"), "key ID is unknown"),
        "wrong audience": (token(aud="other"), "audience does not include rabbitmq"),
        "no audience": (token(aud=None), "audience does not include rabbitmq"),
        "wrong issuer": (token(iss="https://localhost/other"), "issuer is not"),
        "no issuer": (token(iss=None), "issuer is not"),
        "expired": (token(exp=now - 1), "token expired"),
        "no expiry": (token(exp=None), "no exp claim"),
        "expiry as text": (token(exp="never"), "exp claim is not a number"),
        "not yet valid": (token(nbf=now + 300), "not valid for another"),
        "critical extension": (token(header={"crit": ["x"], "x": 1}), "unsupported extension"),
        "deep": (f"{head}.{base64url(b'[' * 2000)}.{signature}", "not a well-formed token"),
        "password": ("a password", "not a token")}


def scope_cases():
    """Returns cases of claims, an operation, and whether the claims allow the operation."""
    detail = {"type": "broker", "actions": ["configure"], "locations": ["cluster:rabbit*/vhost:%2F/queue:rar-*"]}

    def scope(*scopes, **claims):
        return {"scope": ["rabbitmq.read:*/none", *("rabbitmq." + each for each in scopes)], **claims}

    return {
        "wildcard": (scope("configure:%2F/a*c"), declare_operation("abc"), True),
        "repeated suffix": (scope("configure:%2F/a*c"), declare_operation("acbc"), True),
        "other name": (scope("configure:%2F/a*c"), declare_operation("abd"), False),
        "other permission": (scope("write:*/*"), declare_operation("abc"), False),
        "other virtual host": (scope("configure:other/*"), declare_operation("abc"), False),
        "encoded star": (scope("configure:*/a%2A"), declare_operation("ab"), False),
        "variable": (scope("configure:*/{sub}-*"), declare_operation("alice-1"), True),
        "star in a variable": (scope("configure:*/{sub}-q", sub="*"), declare_operation("alice-q"), False),
        "routing key": (scope("write:*/amq.topic/a.*"), publish_operation("a.b"), True),
        "other routing key": (scope("write:*/amq.topic/a.*"), publish_operation("b.a"), False),
        "no routing key": (scope("write:*/*"), publish_operation("a.b"), False),
        "alias": (scope(roles=["developer"]), declare_operation("dev-1"), True),
        "indexed alias": (scope(realm={"access": "api://ops"}), declare_operation("ops-1"), True),
        "by resource server": (scope(roles={"rabbitmq": ["configure:*/*"]}), declare_operation("abc"), True),
        "keycloak": (
            scope(authorization={"permissions": [{"scopes": ["rabbitmq.configure:*/k"]}]}), declare_operation("k"),
            True),
        "rich request": (scope(authorization_details=[detail]), declare_operation("rar-1"), True),
        "other type": (scope(authorization_details=[{**detail, "type": "x"}]), declare_operation("rar-1"), False),
        "preferred name": (scope("write:*/*/*", email="a@b"), publish_operation("k", user_id="a@b"), True),
        "fallback name": (scope("write:*/*/*"), publish_operation("k", user_id="alice"), True),
        "other user": (scope("write:*/*/*", email="a@b"), publish_operation("k", user_id="alice"), False)}


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as started:
        yield started


@pytest.fixture(scope="module")
def shared_node(tmp_path_factory):
    """A node with every kind of key and listener, its provider, and its ports by protocol."""
    directory = tmp_path_factory.mktemp("oauth2")
    ports = {each.name: free_port() for each in ADAPTERS if each.prefix}
    listeners = [line for each in ADAPTERS if each.prefix for line in each.listener(ports[each.name])]
    with Provider(directory) as provider:
        server = Node(directory, *settings(provider, {**add_keys(provider), **SCOPE_SETTINGS}), *listeners)
        yield server, provider, ports
        server.stop()


@pytest.mark.parametrize("protocol", ADAPTERS, ids=lambda each: each.name)
def test_a_large_token_with_a_line_break_is_accepted(shared_node, protocol):
    server, provider, ports = shared_node
    token = provider.token(groups=[f"{number:036}" for number in range(600)])
    with contextlib.closing((client := protocol.open(ports.get(protocol.name, server.amqp))).stream):
        client.log_in("any", token + ("" if protocol.name == "stomp" else "\r\n"))
    assert len(token) > 30_000


def test_every_algorithm_and_source_of_keys_is_accepted(shared_node):
    server, provider, _ = shared_node
    assert [name for name, token in valid_tokens(provider).items() if not logs_in(server, token)] == []
    assert_no_token_is_logged(server, provider)


def test_invalid_tokens_are_refused_with_a_reason(shared_node):
    server, provider, _ = shared_node
    for name, (token, reason) in invalid_tokens(provider).items():
        before = server.text().count(reason)
        assert not logs_in(server, token), name
        wait(lambda reason=reason, before=before: server.text().count(reason) > before)
    assert_no_token_is_logged(server, provider)


def test_scopes_decide_operations(shared_node):
    server, provider, _ = shared_node
    for name, (claims, operation, is_allowed) in scope_cases().items():
        assert allows(server, provider.token(**claims), operation) == is_allowed, name
    assert not logs_in(server, provider.token(scope="rabbitmq.read:other/* other.read:*/* read:*/*"))


@pytest.mark.parametrize("protocol", ADAPTERS, ids=lambda each: each.name)
def test_every_protocol_accepts_a_token(shared_node, protocol, open_client):
    server, provider, ports = shared_node
    port, queue = ports.get(protocol.name, server.amqp), f"q-{protocol.name}"
    assert server.put(f"queues/%2F/{queue}", protocol.queue)[0] == 201
    consumer, publisher = (open_client(port).log_in("ignored", provider.token()) for _ in range(2))
    consumer.subscribe(queue)
    publish(publisher, queue, b"body")
    assert consumer.receive().body == b"body"
    with pytest.raises(EndedByServer):
        open_client(port).log_in("ignored", provider.token(aud="other"))
    assert_no_token_is_logged(server, provider)


def test_a_connection_is_closed_at_expiry_unless_its_token_is_renewed(shared_node):
    server, provider, _ = shared_node
    # Signing starts a process, so sign the renewal first to avoid using up the short token's lifetime.
    renewal = provider.token()
    expiry = int(time.time()) + 4
    token = provider.token(exp=expiry, scope="rabbitmq.read:*/*")
    renewed, expiring = connect(server, token), connect(server, token)
    renewed.update_secret(renewal, "renewal")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="expired"):
        expiring.sleep(20)
    assert time.time() > expiry - 0.5
    renewed.channel().queue_declare("renewed", durable=True)
    renewed.close()
    assert_no_token_is_logged(server, provider)


@pytest.mark.parametrize("claims", [{"sub": "bob"}, {"exp": 1}], ids=["other user", "expired"])
def test_renewal_with_an_expired_token_or_another_subject_closes_the_connection(shared_node, claims):
    server, provider, _ = shared_node
    connection = connect(server, provider.token())
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
        connection.update_secret(provider.token(**claims), "renewal")


def test_a_stream_client_renews_its_token_under_any_user_name(node, provider):
    protocol, port = next(each for each in PROTOCOLS if each.is_stream), free_port()
    node(*settings(provider), *protocol.listener(port))
    with protocol.open_stream(port) as stream:
        client = stream_wire.StreamWire(stream)
        assert client.log_in("guest", provider.token()) == 1
        for subject, code in [("alice", 1), ("bob", 8)]:
            login = stream_wire.entry(f"\0guest\0{provider.token(sub=subject)}".encode())
            assert client.request(stream_wire.SASL_AUTHENTICATE, stream_wire.text("PLAIN") + login)[0] == code


def test_unknown_key_ids_share_one_jwks_download_and_rotated_keys_are_picked_up(node, provider):
    server = node(*settings(provider))
    old = provider.token()
    tokens = [provider.token(header={"kid": f"unknown-{n}"}, sign=lambda _: b"x") for n in range(40)]
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert not any(pool.map(lambda token: logs_in(server, token), tokens))
    assert logs_in(server, old)
    assert 1 <= provider.requests["/jwks"] <= 1 + (time.monotonic() - began) // 3
    provider.add_key("next", "ES256")
    provider.published.remove("rsa")
    new = provider.token("next")
    wait(lambda: logs_in(server, new))
    assert not logs_in(server, old)


def test_a_withdrawn_key_stops_working_and_an_outage_keeps_the_keys(node, provider):
    server = node(*settings(provider, {
        "issuer": None, "jwks_uri": provider.issuer + "/jwks", "jwks_refresh_interval": 1000, "algorithms.1": "RS256"}))
    token = provider.token(iss="anyone")
    assert logs_in(server, token) and not logs_in(server, provider.token(header={"alg": "RS512"}))
    provider.is_failing = True
    wait(lambda: "HTTP status 503" in server.text())
    assert logs_in(server, token)
    provider.published, provider.is_failing = [], False
    wait(lambda: not logs_in(server, token))


@pytest.mark.parametrize("seconds", [2, pytest.param(70, marks=pytest.mark.long)])
def test_provider_outage_disconnects_no_client(node, provider, seconds):
    """The node tries one download per second. The long outage lasts longer than all of the node's caches."""
    ports = {each.name: free_port() for each in ADAPTERS if each.prefix}
    listeners = [line for each in ADAPTERS if each.prefix for line in each.listener(ports[each.name])]
    server, token = node(*settings(provider, {"jwks_refresh_interval": 1000}), *listeners), provider.token()
    with contextlib.ExitStack() as stack:
        def log_in(protocol):
            client = protocol.open(ports.get(protocol.name, server.amqp))
            stack.enter_context(contextlib.closing(client.stream))
            return client.log_in("any", token)

        clients = {}
        for protocol in ADAPTERS:
            assert server.put(f"queues/%2F/{protocol.name}", protocol.queue)[0] == 201
            consumer = log_in(protocol)
            consumer.subscribe(protocol.name)
            clients[protocol.name] = log_in(protocol), consumer
        renewing = stack.enter_context(connect(server, token))
        provider.is_failing = True
        for failures in range(seconds):
            wait(lambda failures=failures: server.text().count("HTTP status 503") > failures)
            renewing.update_secret(provider.token(), "renewal")
            for queue, (publisher, consumer) in clients.items():
                publish(publisher, queue, b"%d" % failures)
                consumer.acknowledge(delivery := consumer.receive())
                assert delivery.body == b"%d" % failures


def test_an_untrusted_provider_fails_closed(node, provider):
    server = node(*settings(provider, {"https.cacertfile": None}))
    assert not logs_in(server, provider.token())
    wait(lambda: "not signed by a trusted authority" in server.text())
    connect(server, "guest", "guest").close()


def test_invalid_signing_key_file_stops_the_start(provider, tmp_path):
    (tmp_path / "key").write_text(json.dumps({"kty": "oct", "k": ""}))
    lines = [*settings(provider, {"signing_keys.a": tmp_path / "key"}), f"data_dir={tmp_path / 'data'}"]
    result = subprocess.run(
        [BINARY, "server", *(part for line in lines for part in ("--set", line))], capture_output=True, text=True,
        timeout=20, check=False)
    assert result.returncode != 0 and "auth_oauth2.signing_keys.a" in result.stderr
