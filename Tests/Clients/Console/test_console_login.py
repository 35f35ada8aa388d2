"""The console's login at an identity provider, in a browser on plain HTTP."""
import json
import shutil
import subprocess
import urllib.request

import pytest
from browsing import chromium
from oauth_provider import Provider
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait
from single import BINARY, Node

pytestmark = pytest.mark.skipif(not shutil.which("chromium"), reason="there is no chromium")

SECRET = "the-secret-of-the-client"
SETTINGS = {
    "management.oauth_enabled": "true", "management.oauth_client_id": "console",
    "management.oauth_client_secret": SECRET, "management.oauth_scopes": "openid rabbitmq.tag:administrator",
    "management.oauth_authorization_endpoint_params.audience": "rabbitmq",
    "management.oauth_token_endpoint_params.tenant": "shop"}


def setting_arguments(settings):
    return [f"{key}={value}" for key, value in settings.items()]


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    with Provider(tmp_path_factory.mktemp("provider")) as provider:
        yield provider


@pytest.fixture(scope="module")
def node(tmp_path_factory, provider):
    node = Node(tmp_path_factory.mktemp("node"), *setting_arguments({**provider.settings(), **SETTINGS}))
    yield node
    node.stop()


@pytest.fixture(scope="module")
def browser():
    yield from chromium("--ignore-certificate-errors", "--host-resolver-rules=MAP *.test 127.0.0.1")


class Console:
    def __init__(self, browser, node):
        self.browser, self.address = browser, f"http://broker.test:{node.http}/"

    def open(self, fragment):
        self.browser.get("about:blank")
        self.browser.get(self.address + fragment)

    def wait_for(self, text):
        WebDriverWait(self.browser, 20, 0.05).until(
            lambda _: text in self.browser.execute_script("return document.body?.innerText ?? ''"))

    def press(self, title):
        self.wait_for(title)
        self.browser.find_element(By.XPATH, f"//button[.='{title}']").click()

    def log_in(self):
        self.press("Log in to rabbitmq")
        self.wait_for("alice on")

    def stored(self):
        return self.browser.execute_script("return { ...sessionStorage }")

    def store(self, **items):
        self.browser.execute_script("Object.assign(sessionStorage, arguments[0])", items)


@pytest.fixture
def console(browser, node):
    console = Console(browser, node)
    console.open("api/warren/login")
    browser.execute_script("sessionStorage.clear()")
    console.open("#/queues")
    return console


def test_a_user_logs_in_and_out(console, browser, provider, node):
    console.wait_for("Log in to rabbitmq")
    assert browser.execute_script("return crypto.subtle") is None
    assert not browser.find_elements(By.NAME, "password")
    console.log_in()
    assert browser.current_url == console.address + "#/queues"
    authorize_request, token_request = provider.parameters["/authorize"], provider.parameters["/token"]
    assert authorize_request["redirect_uri"] == console.address + "js/oidc-oauth/login-callback.html"
    assert (
        authorize_request["scope"], authorize_request["audience"]) == (SETTINGS["management.oauth_scopes"], "rabbitmq")
    assert (token_request["client_secret"], token_request["tenant"]) == (SECRET, "shop")
    session_storage = console.stored()
    assert set(
        session_storage) == {"authorization", "renewal"} and SECRET not in f"{session_storage} {authorize_request}"
    for secret in (SECRET, token_request["code"], provider.issued[-1],
                   json.loads(session_storage["renewal"])["refresh_token"]):
        assert secret not in node.text()
    assert node.get("auth")[1] == {"oauth_enabled": True}
    console.press("Log out")
    console.wait_for("Log in to rabbitmq")
    assert console.stored() == {}


def test_expired_token_is_refreshed_once_or_leads_to_the_login_page(console, browser, provider):
    console.log_in()
    expired_header, count = "Bearer " + provider.token(exp=1), provider.requests["/token"]
    console.store(authorization=expired_header)
    browser.refresh()
    console.wait_for("alice on")
    assert provider.requests["/token"] == count + 1
    assert provider.parameters["/token"]["grant_type"] == "refresh_token"
    assert console.stored()["authorization"] == "Bearer " + provider.issued[-1]
    console.store(
        authorization=expired_header, renewal=json.dumps({"resource": "rabbitmq", "refresh_token": "revoked"}))
    browser.refresh()
    console.wait_for("Log in to rabbitmq")
    assert console.stored() == {}


@pytest.mark.parametrize("query, text", [
    ("code=c&state=other", "did not begin in this tab"), ("code=c", "did not begin in this tab"),
    ("error=access_denied&state=own", "refused the login: access_denied")])
def test_a_callback_without_a_code_or_the_state_is_not_redeemed(console, provider, query, text):
    count = provider.requests["/token"]
    console.store(login=json.dumps({"state": "own"}))
    console.open("js/oidc-oauth/login-callback.html?" + query)
    console.wait_for(text)
    assert provider.requests["/token"] == count and console.stored() == {}


def test_token_endpoint_distinguishes_provider_failures_from_bad_requests(node, provider, monkeypatch):
    grant = {"resource": "rabbitmq", "refresh_token": "unknown"}
    status, refusal = node.ask("POST", "warren/login/token", grant)
    assert status == 400 and "invalid_grant" in refusal["reason"]
    assert node.ask("POST", "warren/login/token", {**grant, "resource": "other"})[0] == 404
    assert node.ask("POST", "warren/login/token", {"resource": "rabbitmq"})[0] == 400
    assert node.ask("POST", "warren/login/token", {**grant, "refresh_token": "x" * 70_000})[0] == 413
    monkeypatch.setattr(provider, "is_failing", True)
    assert node.ask("POST", "warren/login/token", grant)[0] == 503


def test_resource_servers_have_their_own_clients(tmp_path, provider):
    prefix = "management.oauth_resource_servers"
    node = Node(tmp_path, *setting_arguments({
        **provider.settings(), **SETTINGS, "management.oauth_disable_basic_auth": "false",
        "auth_oauth2.resource_servers.1.id": "sales", f"{prefix}.1.id": "sales", f"{prefix}.1.label": "Sales",
        f"{prefix}.1.oauth_client_id": "sales-console", f"{prefix}.rabbitmq.disabled": "true"}))
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.http}/api/warren/login") as answer:
            assert json.load(answer) == {"password": True, "resources": [{"id": "sales", "label": "Sales"}]}
        node.ask("POST", "warren/login/token", {"resource": "sales", "refresh_token": "unknown"})
        sent = provider.parameters["/token"]
        assert sent["client_id"] == "sales-console" and "client_secret" not in sent
    finally:
        node.stop()


@pytest.mark.parametrize("changes, is_valid, text", [
    ({"management.oauth_initiated_logon_type": "idp_initiated"}, False, "must begin at the console"),
    ({"management.oauth_provider_url": "http://localhost"}, False, "https://"),
    ({"auth_backends.2": "internal"}, False, "needs oauth2 in auth_backends"),
    ({"management.oauth_enabled": "false", "management.oauth_provider_url": "nonsense"}, True, "has no effect")])
def test_oauth_settings_are_validated_only_if_oauth_is_enabled(provider, changes, is_valid, text):
    settings = setting_arguments({**provider.settings(), **SETTINGS, **changes})
    done = subprocess.run(
        [BINARY, "config", "check", *(part for each in settings for part in ("--set", each))],
        capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode == 0) == is_valid
    assert text in done.stdout + done.stderr and SECRET not in done.stdout + done.stderr


def test_a_session_ends_after_its_timeout(browser, tmp_path):
    node = Node(tmp_path, "management.login_session_timeout=5")
    wait = WebDriverWait(browser, 30)
    try:
        browser.get(f"http://127.0.0.1:{node.http}/")
        wait.until(lambda _: browser.find_element(By.NAME, "name")).send_keys("guest")
        browser.find_element(By.NAME, "password").send_keys("guest\n")
        wait.until(lambda _: browser.execute_script("return sessionStorage.since"))
        # A reload does not begin a new session.
        browser.execute_script("sessionStorage.since -= 5 * 60000")
        browser.refresh()
        wait.until(lambda _: browser.find_element(By.NAME, "password"))
        assert browser.execute_script("return sessionStorage.authorization") is None
    finally:
        node.stop()
