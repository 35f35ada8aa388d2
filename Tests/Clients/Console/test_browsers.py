"""Cross-site requests from a browser that has cached an operator's password, and the console behind a proxy."""
import http.server
import shutil
import threading
import urllib.error
import urllib.request

import pytest
from authority import Authority
from browsing import chromium
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import WebDriverWait
from single import Node, free_port

pytestmark = pytest.mark.skipif(not shutil.which("chromium"), reason="there is no chromium")

# A form that another site can submit without a CORS preflight. The response replaces the page.
FORM = """
const form = document.body.appendChild(document.createElement("form"))
Object.assign(form, { method: "POST", enctype: "text/plain", action: arguments[0] + "/api/definitions" })
const field = form.appendChild(document.createElement("input"))
field.name = '{"users":[{"name":"form","password":"x","tags":"administrator","ignored":"'
field.value = '"}]}'
form.submit()
"""
FETCHES = """
const [node, done] = arguments
const body = JSON.stringify({ users: [{ name: "fetch", password: "x", tags: "administrator" }] })
const ask = (method, path, mode, body) =>
  fetch(node + "/api/" + path, { method, mode, body, credentials: "include" }).catch(() => null)
const image = new Promise(end => {
  const element = new Image()
  element.onload = element.onerror = end
  element.src = node + "/api/users/image"
})
Promise.all([
  ask("POST", "definitions", "no-cors", body), ask("POST", "definitions", "cors", body),
  ask("PUT", "users/fetch", "cors", "{}"), ask("DELETE", "users/guest", "cors"), image,
]).then(() => done())
"""


class WebServer:
    """Serves an empty page, or proxies requests to `node` if that is set."""

    node = None

    def __init__(self):
        web_server = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def answer(self):
                if not web_server.node:
                    return self.reply(200, b"<!doctype html><title>a site</title>", "text/html")
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = {key: value for key, value in self.headers.items() if key.lower() != "host"}
                request = urllib.request.Request(
                    f"http://127.0.0.1:{web_server.node.http}{self.path}", body or None, headers, method=self.command)
                try:
                    with urllib.request.urlopen(request) as answer:
                        self.reply(answer.status, answer.read(), answer.headers["content-type"])
                except urllib.error.HTTPError as refusal:
                    self.reply(refusal.code, refusal.read(), refusal.headers["content-type"])

            do_GET = do_POST = do_PUT = do_DELETE = answer

            def reply(self, status, body, kind):
                self.send_response(status)
                self.send_header("content-type", kind or "text/plain")
                self.send_header("content-length", len(body))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()


@pytest.fixture
def browser():
    yield from chromium("--ignore-certificate-errors", "--host-resolver-rules=MAP *.test 127.0.0.1")


@pytest.fixture
def web_server():
    web_server = WebServer()
    yield web_server
    web_server.server.shutdown()


def user_names(node):
    return {user["name"] for user in node.get("users")[1]}


def wait(browser, condition):
    return WebDriverWait(browser, 20, 0.05).until(lambda _: condition())


@pytest.mark.parametrize("name", ["http://broker.test", "https://broker.test", "http://localhost"])
def test_cross_site_requests_are_refused_unless_the_origin_is_trusted(tmp_path, browser, web_server, name):
    authority = Authority(tmp_path)
    certificate, key = authority.sign("server", "/CN=broker.test")
    https = free_port()
    node = Node(
        tmp_path, f"management.ssl.port={https}", "management.ssl.ip=127.0.0.1",
        f"management.ssl.certfile={certificate}", f"management.ssl.keyfile={key}",
        f"management.trusted_origins=http://friend.test:{web_server.port}")
    try:
        address = f"{name}:{https if name.startswith('https') else node.http}"
        browser.get(address.replace("://", "://guest:guest@") + "/api/whoami")
        assert "administrator" in browser.page_source
        for foreign in ("http://evil.test", "http://localhost"):
            browser.get(f"{foreign}:{web_server.port}/")
            browser.execute_script(FORM, address)
            wait(browser, lambda: browser.current_url.startswith(address))
            assert "cross-site request refused" in browser.page_source
            browser.get(f"{foreign}:{web_server.port}/")
            browser.execute_async_script(FETCHES, address)
            assert user_names(node) == {"guest"}
        # The same form succeeds from a trusted origin, so the refusals above were caused by the origin.
        browser.get(f"http://friend.test:{web_server.port}/")
        browser.execute_script(FORM, address)
        wait(browser, lambda: user_names(node) == {"guest", "form"})
    finally:
        node.stop()


def test_console_behind_a_proxy_works_only_from_a_trusted_origin(tmp_path, browser, web_server):
    node = Node(tmp_path, f"management.trusted_origins=http://console.test:{web_server.port}")
    web_server.node = node

    def declare(host, queue):
        """Logs in and declares a queue through the console. Returns the form's status text."""
        browser.get(f"http://{host}:{web_server.port}/")
        wait(browser, lambda: browser.find_elements(By.NAME, "password"))
        browser.find_element(By.NAME, "name").send_keys("guest")
        browser.find_element(By.NAME, "password").send_keys("guest\n")
        wait(browser, lambda: "Busiest queues" in browser.page_source)
        browser.execute_script("location.hash = '#/queues'")
        field = "form[aria-label='New queue'] [name=name]"
        wait(browser, lambda: browser.find_elements(By.CSS_SELECTOR, field))
        browser.find_element(By.CSS_SELECTOR, field).send_keys(queue + "\n")
        answer = browser.find_element(By.CSS_SELECTOR, "form[aria-label='New queue'] output")
        return wait(browser, lambda: answer.text)

    try:
        assert "management.trusted_origins" in declare("other.test", "refused")
        declare("console.test", "declared")
        assert [queue["name"] for queue in node.get("queues")[1]] == ["declared"]
    finally:
        node.stop()


EVENTS = """
const [done] = arguments
const at = (milliseconds, observer, event, more) =>
  ({ microseconds: 1e15 + milliseconds * 1000, observer, event, ...more })
const led = (milliseconds, observer, group, node, reason, gap) =>
  at(milliseconds, observer, "elected", { group, node, reason, gap_microseconds: gap * 1000 })
import(location.origin + "/console/failovers.js").then(module => done([...module.failoverTable([
  at(-9000, "b", "node_suspected", { node: "c", reason: "never_heard" }),
  at(0, "b", "node_suspected", { node: "a", reason: "link_reset" }),
  led(22, "b", 1, "a", "lost", 22), led(32, "c", 2, "a", "lost", 32), led(58, "c", 3, "a", "lost", 58),
  led(70, "b", 0, "a", "lost", 70),
  // The node is back and takes its queues again, and one that it did not lead.
  led(12000, "a", 1, "b", "stepped_down", 3), led(13000, "a", 4, "c", "stepped_down", 90),
], 5).querySelectorAll("td")].map(cell => cell.textContent)))
"""


def log_in(browser, node):
    browser.get(f"http://127.0.0.1:{node.http}/")
    wait(browser, lambda: browser.find_elements(By.NAME, "password"))
    browser.find_element(By.NAME, "name").send_keys("guest")
    browser.find_element(By.NAME, "password").send_keys("guest\n")
    wait(browser, lambda: "Busiest queues" in browser.page_source)


def submit_form(browser, form, **values):
    """Fills in the given fields, submits the form, and returns its status text."""
    element = browser.find_element(By.CSS_SELECTOR, f"form[aria-label='{form}']")
    answer = element.find_element(By.TAG_NAME, "output")
    browser.execute_script("arguments[0].textContent = ''", answer)
    for name, value in values.items():
        field = element.find_element(By.NAME, name)
        if value is True:
            field.click()
        else:
            field.clear()
            field.send_keys(value)
    element.find_element(By.CSS_SELECTOR, "button.main").click()
    return wait(browser, lambda: answer.text)


def open_edit_form(browser, what, form, field, shown):
    """Clicks the Edit button of `what` and waits until the form's field has the value `shown`."""
    browser.find_element(By.CSS_SELECTOR, f"button[aria-label='Edit {what}']").click()
    element = browser.find_element(By.CSS_SELECTOR, f"form[aria-label='{form}'] [name={field}]")
    wait(browser, lambda: (element.is_selected() if shown is True else element.get_attribute("value")) == shown)


def test_console_forms_preserve_unchanged_fields(tmp_path, browser):
    node = Node(tmp_path)
    try:
        node.put("users/ops", {"password": "old", "tags": ["monitoring", "policymaker", "own"]})
        before = node.get("users/ops")[1]["password_hash"]
        node.put("permissions/%2F/ops", {"configure": "", "write": "^a", "read": "^b"})
        node.put("vhosts/shop", {"description": "of the shop"})
        policy = {"pattern": "^q", "definition": {"max-length": 5}, "priority": 3, "apply-to": "classic_queues"}
        node.put("policies/%2F/cap", policy)
        log_in(browser, node)
        browser.execute_script("location.hash = '#/access'")
        wait(browser, lambda: browser.find_elements(By.CSS_SELECTOR, "button[aria-label='Edit user ops']"))
        assert submit_form(browser, "User", name="ops", password="new") == "User ops is there."
        user = node.get("users/ops")[1]
        assert sorted(user["tags"]) == ["monitoring", "own", "policymaker"] and user["password_hash"] != before
        open_edit_form(browser, "user ops", "User", "monitoring", True)
        assert submit_form(browser, "User", monitoring=True) == "User ops is there."
        changed_user = node.get("users/ops")[1]
        assert sorted(
            changed_user["tags"]) == ["own", "policymaker"] and changed_user["password_hash"] == user["password_hash"]
        assert submit_form(browser, "User", name="nobody") == "A new user needs a password."
        open_edit_form(browser, "permissions of ops in /", "Permissions", "write", "^a")
        submit_form(browser, "Permissions", write="^c")
        permissions = node.get("permissions/%2F/ops")[1]
        assert [permissions[kind] for kind in ("configure", "write", "read")] == ["", "^c", "^b"]
        submit_form(browser, "Virtual host", name="shop")
        assert node.get("vhosts/shop")[1]["description"] == "of the shop"
        browser.execute_script("location.hash = '#/policies'")
        wait(browser, lambda: browser.find_elements(By.CSS_SELECTOR, "button[aria-label='Edit policy cap']"))
        open_edit_form(browser, "policy cap", "Policy", "pattern", "^q")
        submit_form(browser, "Policy", pattern="^r")
        assert node.get("policies/%2F/cap")[1] == {**policy, "pattern": "^r", "vhost": "/", "name": "cap"}
    finally:
        node.stop()


def test_failover_duration_ends_when_the_queues_have_new_leaders(tmp_path, browser):
    """The duration excludes the later transfer of leadership back to the restarted node."""
    node = Node(tmp_path)
    try:
        browser.get(f"http://127.0.0.1:{node.http}/")
        row = browser.execute_async_script(EVENTS)
        assert row[1:] == ["3", "32 ms", "58 ms", "70 ms", "a", "its process exited or its connections were reset"]
    finally:
        node.stop()
