"""The console when a node is killed: how it reports the failover, and how the user switches to another node."""
import base64
import http.server
import re
import signal
import threading

import pytest
from cluster_state import leader
from leader_faults import kill, make_leader, send_signal
from local_cluster import CLUSTER, ask, exchange, run, wait_for
from selenium.webdriver.common.by import By

pytest_plugins = ["browsing"]

# Opens the console from the current page and answers its greeting with a login, as another node's console would.
OFFER_LOGIN = """
const [target, authorization] = arguments, opened = open(target)
addEventListener("message", () => opened.postMessage({ authorization }, "*"))
"""


def milliseconds(text):
    return int(text.removesuffix(" ms").replace(",", ""))


def test_failover_queue_count_matches_the_node_logs(queue, page):
    victim = leader(queue)
    deleted_queue = f"{queue}-gone"
    declaration = b'{"arguments": {"x-queue-leader-locator": "client-local"}}'
    assert exchange(victim, f"queues/%2F/{deleted_queue}", declaration, "PUT")[0] == 201
    make_leader(victim, queue, deleted_queue)
    others = [node for node in (1, 2, 3) if node != victim]
    logs = {path: path.stat().st_size for path in (CLUSTER / f"node-{node}/log" for node in others)}
    kill(victim)
    wait_for(lambda: leader(queue) != victim and leader(deleted_queue) != victim, what="other leaders")
    assert exchange(others[0], f"queues/%2F/{deleted_queue}", method="DELETE")[0] == 204
    wait_for(lambda: exchange(others[1], f"queues/%2F/{deleted_queue}")[0] == 404, what="the deletion at both nodes")

    def logged():
        """The number of queues that elected a successor to the victim. Each node logs the elections that it won."""
        lines = [
            dict(re.findall(r"(\w+)=(\d+)", line)) for path, size in logs.items()
            for line in path.read_bytes()[size:].decode().splitlines()
            if "became leader" in line and "queues=" in line and f"{victim}, which is lost" in line]
        return sum(int(line["queues"]) for line in lines)

    def shown():
        row = next((row for row in page.rows("Failovers") if f"warren-{victim}@" in row["Previous leader"]), None)
        return row and int(row["Queues"].replace(",", "").replace("metadata only", "0"))

    page.log_in(others[0], "events")
    page.until(lambda: shown() == logged())
    page.go(f"events?gaps.q={queue}&q=became the leader of queue {queue}".replace(" ", "+"))
    own = next(
        event for journal in ask("warren/timeline", others[0]) for event in journal["events"]
        if event.get("queue") == queue and event.get("reason") == "lost")
    assert own["gap_microseconds"] // 1000 in map(milliseconds, page.column("Elections", "Leaderless time"))
    assert any(f"after warren-{victim}@" in text for text in page.column("Events", "Event"))
    page.go("events?gaps.q=deleted")
    assert re.fullmatch(r"a deleted queue \(group \d+\)", page.column("Elections", "Queue")[0])


def test_a_failover_includes_detection_and_survives_deletion_and_a_rolling_restart(alone, page):
    name = "<i>paused"
    own = "queues/%2F/%3Ci%3Epaused"
    declaration = b'{"arguments": {"x-queue-leader-locator": "client-local"}}'
    assert exchange(3, own, declaration, "PUT")[0] == 201
    wait_for(lambda: ask(own, 1).get("leader") == ask(own, 2).get("leader") == "warren-3@127.0.0.3", what="a leader")

    def recorded(node):
        return next((one for one in ask("warren/failovers", node) if one.get("queue") == name), None)

    send_signal(3, signal.SIGSTOP)
    try:
        wait_for(lambda: recorded(1) and recorded(2), what="the failover at both survivors")
    finally:
        send_signal(3, signal.SIGCONT)
    assert exchange(1, own, method="DELETE")[0] == 204
    wait_for(lambda: recorded(1) == recorded(2) == recorded(3), what="the same record at all nodes")
    failover = recorded(1)
    assert (failover["node"], failover["reason"], failover["queues"]) == ("warren-3@127.0.0.3", "silence", 1)
    # An unresponsive node is suspected after 200 ms at the earliest.
    assert failover["detection_microseconds"] >= 150_000
    stages = [failover[stage + "_microseconds"] for stage in ("detection", "election", "recovery")]
    assert failover["unavailable_microseconds"] == sum(stages)

    run("Cluster/rolling-restart")
    for node in (1, 2, 3):
        failover_record = wait_for(lambda node=node: recorded(node), what=f"the failover at node {node}")
        assert failover_record["unavailable_microseconds"] == failover["unavailable_microseconds"]
    page.log_in(3, "events")
    row = next(row for row in page.rows("Failovers") if row["Slowest queue"] == name)
    assert row["Cause"] == "it sent no heartbeats" and re.fullmatch(r"[\d.]+ m?s", row["Detection"])
    assert page.find(".outages .stage") and page.find(".stages .stage")
    assert page.errors() == []


def test_page_of_a_killed_node_links_to_another_node_and_keeps_the_login(cluster, page):
    page.log_in(1, "nodes")
    run("Cluster/node", 1, "kill")
    page.until(lambda: "warren-1@127.0.0.1 has not responded" in page.text("#lost"))
    assert page.column("Nodes", "State") == ["not responding", "unknown", "unknown"]
    tabs, first = set(page.browser.window_handles), page.browser.current_window_handle
    page.click_link("Open warren-2@127.0.0.2")
    page.browser.switch_to.window(*page.until(lambda: set(page.browser.window_handles) - tabs))
    page.until(lambda: page.column("Nodes", "State")[:1] == ["down"])
    assert "guest on warren-2@" in page.text("#session")
    assert page.browser.current_url == page.address(2) + "#/nodes"
    assert page.script("return performance.getEntriesByType('navigation')[0].name") == page.address(2) + "#/nodes"

    page.browser.switch_to.window(first)
    run("Cluster/node", 1, "start")
    page.until(lambda: page.text("#lost") == "" and page.column("Nodes", "State")[:1] == ["up"])


@pytest.fixture
def foreign_site():
    """The address of an empty page that no node serves."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("content-type", "text/html")
            self.end_headers()
            self.wfile.write(b"<!doctype html><title>a site</title>")

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}/"
    server.shutdown()


def test_login_offered_by_a_foreign_page_is_ignored(cluster, page, foreign_site):
    page.browser.get(foreign_site)
    tabs = set(page.browser.window_handles)
    page.script(OFFER_LOGIN, page.address(1), "Basic " + base64.b64encode(b"guest:guest").decode())
    page.browser.switch_to.window(*page.until(lambda: set(page.browser.window_handles) - tabs))
    # The console has requested the list of nodes. It handles that response before the response to the login below.
    page.until(lambda: page.script("return performance.getEntriesByName(location.origin + '/api/nodes').length"))
    assert page.send("Log in", name="nobody", password="wrong") == "Login failed"
    assert page.script("return sessionStorage.length") == 0
    assert page.browser.find_elements(By.CSS_SELECTOR, "nav a") == []
