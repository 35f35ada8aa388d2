"""The web console in a browser: login, a queue's life cycle, and every page for each user role and screen size."""
import json
import urllib.parse

import pytest
from selenium.webdriver.common.by import By

from browsing import AUDIT_SCRIPT
from local_cluster import ask, connect, exchange, run, wait_for

pytest_plugins = ["browsing"]

PAGES = ["overview", "queues", "exchanges", "clients", "events", "traces", "policies", "access"]


def test_a_wrong_password_is_refused(cluster, page):
    page.open()
    assert page.send("Log in", name="guest", password="wrong") == "Login failed"


def test_queue_can_be_declared_published_to_purged_and_deleted(cluster, page):
    page.log_in(2, "queues?q=console")
    assert page.send("New queue", name="console") == "Queue console was declared."
    page.click_link("console")
    for body in ("first", "second"):
        assert page.send("Publish", payload=body) == "The message was published."
    page.press("Browse messages")
    page.until(lambda: page.column("Messages", "Body") == ["first", "second"])
    assert ask("queues/%2F/console")["messages"] == 2
    page.click_link("console")
    page.press("Purge", confirms=True)
    wait_for(lambda: ask("queues/%2F/console")["messages"] == 0, what="an empty queue")
    page.press("Delete", confirms=True)
    page.until(lambda: page.browser.current_url.endswith("#/queues"))
    page.until(lambda: page.text("#notice") == "The queue was deleted.")


def test_form_returns_to_its_defaults_after_submission(cluster, page):
    page.log_in(1, "access")
    for name in ("console-a", "console-b"):
        assert page.send("User", name=name, password="secret") == f"User {name} is there."
        # The new user's name is filled in.
        assert page.send("Permissions") == f"The permissions of {name} in / were saved."
        assert ask(f"permissions/%2F/{name}", 1)["write"] == ".*"
    for name in ("console-a", "console-b"):
        assert exchange(2, f"users/{name}", method="DELETE")[0] == 204


def test_the_banner_shows_the_remaining_fault_tolerance_on_every_page(queue, page):
    page.log_in(1, "policies")
    page.until(lambda: page.text("#health") == "All 3 nodes are up. The cluster can tolerate 1 node failure.")
    run("Cluster/node", 3, "kill")
    page.go("clients")
    page.until(lambda: page.text("#health .troubled").startswith(
        "warren-3@127.0.0.3 is down or unreachable. No fault tolerance is left"))
    for scheme in ("light", "dark"):
        page.prefer(scheme)
        assert page.script(AUDIT_SCRIPT) == []

    run("Cluster/node", 2, "kill")
    page.reload()
    page.until(lambda: page.text("#health .grave").startswith(
        "warren-1@127.0.0.1 cannot reach warren-2@127.0.0.2 or warren-3@127.0.0.3; they may still be serving."))
    links = page.browser.find_elements(By.CSS_SELECTOR, "#health a")
    assert [link.get_attribute("href") for link in links] == [page.address(2), page.address(3)]
    page.go("nodes")
    page.until(lambda: page.column("Nodes", "State")[1:] == ["unreachable"] * 2)
    assert page.script(AUDIT_SCRIPT) == []
    run("Cluster/up")
    page.until(lambda: page.text("#health .calm").startswith("All 3 nodes are up."))


def test_the_banner_and_the_status_name_a_closed_listener_of_another_node(cluster, page):
    run("Cluster/node", 3, "stop")
    try:
        run("Cluster/node", 3, "start", env={"WARREN_MQTT_MAX_QUEUED_MESSAGES": "1,000"})
        page.log_in(1)
        page.until(lambda: "A listener is closed on warren-3@127.0.0.3." in page.text("#health .troubled"))
        page.until(lambda: "MQTT stays off" in page.text("#health"))
        wait_for(lambda: "a listener is closed on warren-3" in run("Cluster/status", check=False).stdout)
    finally:
        run("Cluster/node", 3, "stop")
        run("Cluster/node", 3, "start")


def test_the_banner_names_drained_nodes(cluster, page):
    page.log_in(1)
    try:
        exchange(3, "maintenance/drain", b"{}")
        page.until(lambda: page.text("#health .troubled").startswith("warren-3@127.0.0.3 is in maintenance mode."))
        for node in (1, 2):
            exchange(node, "maintenance/drain", b"{}")
        page.until(lambda: "No node accepts clients." in page.text("#health .grave"))
    finally:
        for node in (1, 2, 3):
            exchange(node, "maintenance/revive", b"{}")


def test_the_banner_names_a_queue_without_a_leader(create_object, page):
    arguments = {"x-quorum-initial-group-size": 1, "x-queue-leader-locator": "client-local", "x-queue-type": "quorum"}
    create_object("queues/%2F/%3Cb%3Esingle", {"durable": True, "arguments": arguments})
    page.log_in(2)
    page.until(lambda: "can tolerate no failure." in page.text("#health .troubled"))
    run("Cluster/node", 1, "kill")
    page.until(lambda: "no leader: " in page.text("#health .grave") and "<b>single" in page.text("#health"))


def test_dropped_messages_and_failed_shovels_are_reported_and_no_column_is_cut_off(create_object, page):
    name = "orders.europe.fulfilment.priority"
    create_object(f"queues/%2F/{name}", {"durable": True, "arguments": {"x-max-length": 2}})
    with connect(2) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(7):
            channel.basic_publish("", name, b"x")
    page.log_in()
    page.until(lambda: "dropped messages" in page.text("#health") and f"{name} (5)" in page.text("#health .troubled"))
    create_object(f"parameters/shovel/%2F/{name}", {"value": {
        "src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://127.0.0.1:1", "dest-queue": name}})
    page.until(lambda: "1 shovel" in page.text("#health .troubled"))
    for width in (1280, 390):
        page.resize(width)
        for place in ("queues", "shovels"):
            page.go(place)
            assert name in page.text("table") and page.script(AUDIT_SCRIPT) == [], (place, width)


def test_keyboard_shortcuts_navigate(queue, page):
    page.log_in()
    page.type("gq")
    page.until(lambda: page.text("h1") == "Queues")
    page.type(f"/{queue}\n")
    page.until(lambda: page.text("h1") == queue)


@pytest.mark.parametrize("width", [pytest.param(1280, marks=pytest.mark.long), 390])
def test_every_page_passes_the_ui_audit(queue, page, width):
    page.resize(width)
    page.log_in()
    loaded_resources = page.script(
        "return performance.getEntries().map(entry => [entry.name, entry.encodedBodySize ?? 0])")
    size = sum(size for name, size in loaded_resources if "/api/" not in name)
    assert 100_000 < size < 203_000
    with connect(1, client_properties={"connection_name": queue}) as connection:
        connection.channel().basic_consume(queue, lambda *_: None)
        connection_name = next(one["name"] for one in ask("connections") if one.get("user_provided_name") == queue)
        for name in PAGES + [
                "nodes", "definitions", f"queues/%2F/{queue}", "exchanges/%2F/amq.topic", "nodes/warren-2@127.0.0.2",
                "shovels", "federation", "clients/" + urllib.parse.quote(connection_name)]:
            page.go(name)
            for scheme in ("light", "dark"):
                page.prefer(scheme)
                assert page.script(AUDIT_SCRIPT) == [], (name, scheme)
            connection.process_data_events()
    assert page.errors() == []


@pytest.mark.parametrize("tag", ["management", "monitoring"])
def test_pages_work_for_non_administrators(queue, page, tag):
    rights = {"configure": ".*", "write": ".*", "read": ".*"}
    assert exchange(1, f"users/{queue}", json.dumps({"password": "x", "tags": tag}).encode(), "PUT")[0] == 201
    assert exchange(1, f"permissions/%2F/{queue}", json.dumps(rights).encode(), "PUT")[0] == 201
    page.log_in(user=queue, password="x")
    assert ("Nodes" in page.text("nav"), "Definitions" in page.text("nav")) == (tag == "monitoring", False)
    for name in PAGES + [f"queues/%2F/{queue}", "exchanges/%2F/amq.default"]:
        page.go(name)
        assert page.browser.find_elements(By.CSS_SELECTOR, "[key=problem]") == [], page.text()
    page.until(lambda: "All 3 nodes are up." in page.text("#health"))
    assert page.errors() == []
    statuses = page.browser.execute_async_script("""
        const [paths, done] = arguments
        import("./console/api.js").then(({ get }) =>
          Promise.all(paths.map(path => get(path).then(() => 200, error => error.status)))).then(done)""",
        ["warren/failovers", "warren/latency", "warren/protocols"])
    assert statuses == [200 if tag == "monitoring" else 401] * 3
    assert exchange(1, f"users/{queue}", method="DELETE")[0] == 204


def test_the_banner_counts_failed_links(create_object, page):
    create_object("vhosts/failing")
    create_object("parameters/shovel/failing/s", {"value": {
        "src-uri": "amqp:///failing", "src-queue": "a", "dest-uri": "amqp:///failing", "dest-exchange": "missing"}})
    page.log_in(2, "shovels")
    page.until(lambda: "Failed, and moving no messages: 1 shovel." in page.text("#health .troubled"))


def test_shovels_and_upstreams_are_managed(create_object, page):
    create_object("vhosts/links")
    create_object("vhosts/links-upstream")
    parameter = {"vhost": "links", "component": "federation-upstream", "name": "<b>old",
              "value": {"uri": "amqp://guest:guest@/links-upstream"}}
    # This is how release 0.1.0 stored an imported upstream.
    parameter_name = urllib.parse.quote("internal_kept_parameter_federation-upstream/links/%3Cb%3Eold", safe="")
    create_object("global-parameters/" + parameter_name, {"value": parameter})
    create_object("exchanges/links/events", {"type": "fanout"})
    create_object("policies/links/federated", {"pattern": "^events$", "definition": {"federation-upstream-set": "all"}})
    create_object("exchanges/links-upstream/events", {"type": "fanout"})

    page.log_in(2, "shovels")
    assert page.send("New shovel", name="<i>s", vhost="links", src="a", dest="b") == "Shovel <i>s was saved."
    for button, state in [("Pause", "running"), ("Resume", "paused"), ("Restart", "running")]:
        page.until(lambda state=state: page.column("Shovels", "State") == [state])
        page.press(f"{button} shovel <i>s")
    assert page.column("Shovels", "Name") == ["<i>s"] and page.script(AUDIT_SCRIPT) == []
    page.press("Delete shovel <i>s", confirms=True)
    wait_for(lambda: ask("shovels/links") == [], what="no shovel")

    page.click_link("1 federation upstream")
    page.press("Resume upstream <b>old")
    page.until(lambda: page.column("Links", "State") == ["running"])
    page.until(lambda: "Paused" not in page.text("#health"))
    assert page.column("Links", "Upstream") == ["<b>old"] and "guest:guest" not in page.text()
    assert page.script(AUDIT_SCRIPT) == [] and page.errors() == []
