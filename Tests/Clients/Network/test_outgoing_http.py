"""The node as an HTTP client: idle connections, and the ways in which identity providers differ."""
import concurrent.futures
import threading
import urllib.parse

import pika
import pytest
from login_service import LoginService
from oauth_provider import Provider, base64url
from waiting import wait_for

DISCOVERY = "/.well-known/openid-configuration"


def logs_in(server, password="secret"):
    credentials = pika.PlainCredentials("alice", password)
    try:
        pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.amqp, "/", credentials)).close()
    except pika.exceptions.AMQPConnectionError:
        return False
    return True


class DroppingService(LoginService):
    """Never answers on the connections in `dropped`, as if a middlebox lost them. Threads identify the connections."""

    def __init__(self):
        self.open, self.dropped, self.resume = set(), set(), threading.Event()
        super().__init__()

    def finish_request(self, *arguments):
        self.open.add(threading.current_thread())
        try:
            super().finish_request(*arguments)
        finally:
            self.open.remove(threading.current_thread())

    def answer(self, kind, parameters):
        if threading.current_thread() in self.dropped:
            self.resume.wait()
        return super().answer(kind, parameters)


@pytest.fixture
def backend(node):
    with DroppingService() as service:
        yield service, node("auth_backends.1=internal", "auth_backends.2=http", *service.settings)
        service.resume.set()


def test_silently_dropped_idle_connections_do_not_fail_logins(backend):
    service, server = backend
    service.is_answering.clear()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        logins = [pool.submit(logs_in, server) for _ in range(4)]
        wait_for(lambda: len(service.open) >= 4)
        service.is_answering.set()
        assert all(each.result() for each in logins)
    service.dropped = set(service.open)
    assert all(logs_in(server) for _ in range(6))
    wait_for(lambda: len(service.open & service.dropped) <= 1, 20)


def test_slow_answer_on_a_reused_connection_is_still_accepted(backend):
    service, server = backend
    assert logs_in(server)
    old = set(service.open)
    service.is_answering.clear()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        login = pool.submit(logs_in, server)
        service.dropped = wait_for(lambda: service.open - old)
        service.is_answering.set()
        assert login.result()


@pytest.mark.long
def test_idle_connections_are_closed(backend):
    service, server = backend
    assert logs_in(server) and service.open
    wait_for(lambda: not service.open, 60)


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as started:
        yield started


@pytest.fixture
def broker(node, provider):
    return lambda *more: node(*(f"{key}={value}" for key, value in provider.settings().items()), *more)


@pytest.mark.parametrize("key", ["jwks_uri", "signing_keys.rsa"])
def test_discovered_issuer_is_accepted_with_every_key_source(broker, provider, key):
    provider.own_name = provider.issuer + "/oauth/token"
    source = provider.issuer + "/jwks" if key == "jwks_uri" else provider.keys["rsa"].file
    server = broker(f"auth_oauth2.{key}={source}")
    assert logs_in(server, provider.token()) and provider.requests[DISCOVERY] == 0
    assert logs_in(server, provider.token(iss=provider.own_name))
    assert not logs_in(server, provider.token(iss=provider.issuer + "/other"))


def test_redirects_are_followed_and_proxy_variables_are_ignored(broker, provider, monkeypatch):
    provider.redirects = {
        "/a": (301, provider.issuer + "/b"), "/b": (302, "/realm/c"), "/c": (307, "d"),
        "/d": (308, provider.issuer.removeprefix("https:") + "/jwks")}
    with LoginService() as proxy:
        monkeypatch.setenv("https_proxy", proxy.base)
        assert logs_in(broker(f"auth_oauth2.jwks_uri={provider.issuer}/a"), provider.token())


@pytest.mark.parametrize("scheme, reason", [("https", "more than 5 redirects"), ("http", "not lead to an https://")])
def test_endless_and_unencrypted_redirects_are_refused(broker, provider, scheme, reason):
    provider.redirects = {"/jwks": (302, provider.issuer.replace("https", scheme) + "/jwks")}
    server = broker()
    assert not logs_in(server, provider.token())
    wait_for(lambda: reason in server.text())


def test_tokens_must_be_strict_json(broker, provider):
    key = provider.add_key("secret", "HS256", publish=False)
    key.file.write_text("\ufeff" + key.file.read_text())
    server = broker(f"auth_oauth2.signing_keys.secret={key.file}")
    header = '{"alg":"HS256","kid":"secret"}'
    claims = f'{{"iss":"{provider.issuer}","aud":"rabbitmq","exp":9e9,"scope":"rabbitmq.read:*/*","x":%s}}'

    def accepts(body, header=header, encoding="utf-8"):
        text = f"{base64url(header.encode())}.{base64url(body.encode(encoding))}"
        return logs_in(server, f"{text}.{base64url(key.sign(text.encode(), 'HS256'))}")

    assert accepts(claims % '[true, null, -0.5E+3, 0, {}, [],\r\n\t"/* é */"]')
    values = ["TRUE", "Null", "+1", ".5", "-.5", "1.e3", "[1,]", "1,", "1/**/", "1#\n", "\u00a01"]
    assert [value for value in values if accepts(claims % value)] == []
    assert not accepts(f"```{claims % 1}```") and not accepts(claims % 1, header=header + "//")
    assert not accepts(claims % 1, encoding="utf-16") and not accepts(claims % 1, encoding="utf-8-sig")


@pytest.mark.parametrize("start, is_valid", [("\ufeff", True), ("/**/", False)], ids=["BOM", "comment"])
def test_key_sets_are_strict_json(broker, provider, start, is_valid):
    provider.preamble = start
    assert logs_in(broker(), provider.token()) == is_valid


CONSOLE = ("management.oauth_enabled=true", "management.oauth_client_id=console")


def log_in_to_console(server, provider):
    """Performs the browser's steps of a login, and returns the status and body of the node's last response."""
    console = f"http://127.0.0.1:{server.http}/"
    _, start = server.ask("POST", "warren/login/start", {"resource": "rabbitmq", "console": console})
    _, target = provider.answer("/authorize", dict(urllib.parse.parse_qsl(start["url"].partition("?")[2])))
    code = dict(urllib.parse.parse_qsl(target.partition("?")[2]))["code"]
    return server.ask("POST", "warren/login/token", {**start["grant"], "code": code})


def test_the_console_sends_its_origin_if_the_provider_asks_for_it(broker, provider):
    server = broker(*CONSOLE)
    for is_single_page, refusals in [(False, 0), (True, 1), (True, 0), (False, 1)]:
        provider.client_origin = f"http://127.0.0.1:{server.http}" if is_single_page else None
        provider.requests.clear()
        status, tokens = log_in_to_console(server, provider)
        for _ in range(2):
            assert status == 200, tokens
            status, tokens = server.ask("POST", "warren/login/token", tokens["renewal"])
        assert (status, provider.requests["/token"]) == (200, 3 + refusals)


@pytest.mark.parametrize("value, code", [("true", 9002326), ("false", 9002327)])
def test_send_origin_setting_controls_the_origin_header_and_the_error_code_is_logged(broker, provider, value, code):
    server = broker(*CONSOLE, f"management.oauth_send_origin={value}")
    origin = f"http://127.0.0.1:{server.http}"
    provider.client_origin = origin if value == "true" else None
    assert log_in_to_console(server, provider)[0] == 200
    provider.client_origin = None if value == "true" else origin
    assert log_in_to_console(server, provider)[0] == 400
    assert provider.requests["/token"] == 2
    wait_for(lambda: f"invalid_request (error_codes: {code})" in server.text())
