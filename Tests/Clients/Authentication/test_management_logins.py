"""Tokens and users of an external backend in the HTTP API, and `warren user test`."""
import base64
import http.server
import json
import os
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request

import pytest
from single import BINARY, Node

TOKEN = "the-token-of-an-administrator"
#: The backend's users: the tags by name and password.
USERS = {("", TOKEN): "administrator", ("bob", "external"): "policymaker monitoring", ("eve", "external"): "management"}
ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}


class Backend(http.server.BaseHTTPRequestHandler):
    """Admits its users to `/` and `shop`, with read permission only."""

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        parameters = dict(urllib.parse.parse_qsl(form or url.query, keep_blank_values=True))
        if url.path == "/user":
            tags = USERS.get((parameters["username"], parameters.get("password")))
            answer = f"allow {tags}" if tags else "deny"
        else:
            is_allowed = parameters["vhost"] in ("/", "shop") and parameters.get("permission", "read") == "read"
            answer = "allow" if is_allowed else "deny"
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer.encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def settings():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    yield ["auth_backends.1=internal", "auth_backends.2=http"] + [
        f"auth_http.{name}_path=http://127.0.0.1:{server.server_port}/{name}"
        for name in ("user", "vhost", "resource", "topic")]
    server.shutdown()


@pytest.fixture(scope="module")
def node(tmp_path_factory, settings):
    node = Node(tmp_path_factory.mktemp("node"), *settings)
    for vhost in ("shop", "private"):
        node.put(f"vhosts/{vhost}", {})
    for user in ("bob", "eve"):
        node.put(f"users/{user}", {"password": "stored", "tags": "management"})
        node.put(f"permissions/private/{user}", {**ALL_PERMISSIONS, "configure": "^own"})
    yield node
    node.stop()


def basic_authorization(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def api_request(node, authorization, path, method="GET", body=None):
    """Returns the status, with the JSON body of a success or the authentication scheme of a refusal."""
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.http}/api/{path}", None if body is None else json.dumps(body).encode(),
        {"Authorization": authorization}, method=method)
    try:
        with urllib.request.urlopen(request) as answer:
            return answer.status, json.loads(answer.read() or b"null")
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.headers.get("WWW-Authenticate", "").split(" ")[0]


def warren(node, *arguments, typed="", **environment):
    done = subprocess.run(
        [BINARY, *arguments, "--node", f"http://127.0.0.1:{node.http}"], input=typed, text=True, capture_output=True,
        env={**os.environ, **environment}, timeout=30, check=False)
    return done.returncode, done.stdout + done.stderr


def test_a_token_logs_in_and_a_wrong_one_gets_no_basic_challenge(node):
    assert api_request(node, f"Bearer {TOKEN}", "whoami") == (
        200, {"name": "", "tags": ["administrator"], "is_internal_user": False})
    assert node.get("whoami")[1]["is_internal_user"]
    for header in ("Bearer wrong", "bearer", "Bearer a b"):
        assert api_request(node, header, "whoami") == (401, "Bearer")
    assert api_request(node, basic_authorization("bob", "wrong"), "whoami") == (401, "Basic")
    assert TOKEN not in node.text()


def test_basic_authentication_can_be_disabled(tmp_path, settings):
    node = Node(tmp_path, *settings, "management.disable_basic_auth=true")
    try:
        assert api_request(node, basic_authorization("guest", "guest"), "whoami") == (401, "Bearer")
        assert api_request(node, f"Bearer {TOKEN}", "whoami")[0] == 200
    finally:
        node.stop()


def test_external_user_is_distinct_from_the_internal_user_of_the_same_name(node):
    eve, bob = basic_authorization("eve", "external"), basic_authorization("bob", "external")
    assert {vhost["name"] for vhost in api_request(node, eve, "vhosts")[1]} == {"/", "shop"}
    assert api_request(node, eve, "user-limits/eve")[0] == 401
    assert api_request(node, basic_authorization("eve", "stored"), "user-limits/eve")[0] == 200
    assert api_request(node, f"Bearer {TOKEN}", "vhosts/new", "PUT", {})[0] == 201
    assert node.get("vhosts/new/permissions")[1] == []

    def shovel(uri):
        value = {"src-uri": uri, "src-queue": "a", "dest-uri": uri, "dest-queue": "b"}
        return api_request(node, bob, "parameters/shovel/%2F/moving", "PUT", {"value": value, "paused": True})[0]

    assert [shovel(uri) for uri in ("amqp://bob@/shop", "amqp:///private", "amqp:///shop")] == [400, 400, 201]
    assert [each["name"] for each in api_request(node, bob, "parameters")[1]] == ["moving"]


def test_the_command_line_takes_a_token(node):
    assert warren(node, "user", "list", "--token", TOKEN)[0] == 0
    assert warren(node, "user", "list", WARREN_TOKEN=TOKEN)[0] == 0
    code, text = warren(node, "user", "list", WARREN_TOKEN="wrong")
    assert code == 1 and "refuses the token" in text and "WARREN_TOKEN" in text
    assert warren(node, "user", "list", "--user", "guest", WARREN_TOKEN="wrong")[0] == 0
    assert warren(node, "user", "list", "--user", "guest", "--token", TOKEN)[0] == 64
    assert warren(node, "user", "list", "--token", "two\nlines")[0] == 64


def test_user_test_command_shows_the_permissions_of_an_internal_user(node):
    assert warren(node, "user", "test", "bob", "--vhost", "private", "--queue", "q", typed="stored\n") == (0, """\
Backend internal: accepted
Login accepted
User: bob
Tags: management
Expires: never
Virtual hosts: private
Permissions:
  vhost 'private': configure '^own', write '.*', read '.*'
Access to queue 'q' in vhost 'private': configure denied, write allowed, read allowed
""")


def test_user_test_command_reports_the_result_of_each_backend(node):
    code, text = warren(node, "user", "test", "bob", "--vhost", "shop", "--exchange", "e", typed="external\n")
    assert code == 0
    assert text.startswith("Backend internal: refused (wrong user or password)\nBackend http: accepted\n")
    assert "Virtual hosts: /, shop\n" in text
    assert text.endswith("exchange 'e' in vhost 'shop': configure denied, write denied, read allowed\n")
    code, text = warren(node, "user", "test", "--format", "json", typed=TOKEN)
    assert code == 0 and json.loads(text)["user"]["tags"] == ["administrator"]
    code, text = warren(node, "user", "test", "bob", typed="neither\n")
    assert code == 1 and "Backend http: refused" in text and "Login refused" in text
    assert "neither" not in text + node.text()
    for body in ({}, {"password": 1}, {"password": "x", "protocol": "smtp"}):
        assert node.ask("POST", "warren/login-test", body)[0] == 400
