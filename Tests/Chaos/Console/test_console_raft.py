"""The console's live view of a queue's Raft group, compared with what the nodes report."""
import pytest
from browsing import AUDIT_SCRIPT
from cluster_state import leader
from leader_faults import kill, make_leader
from local_cluster import ask, connect, exchange, run
from selenium.webdriver.common.by import By

pytest_plugins = ["browsing"]

DATA = "return [...document.querySelectorAll(arguments[0])].map(element => ({ ...element.dataset }))"
# Votes are shown only briefly, so an observer in the page records them.
RECORD_VOTES = """
new MutationObserver(() => window.sawVote ||= !!document.querySelector("[data-ballot=vote_granted]"))
  .observe(document.body, { subtree: true, childList: true, attributes: true })
"""
# Renders prepared reports in a separate view, for states that are too brief to observe on real nodes.
SHOW = """
const [readings, done] = arguments
import("./console/raft-view.js").then(({ raftView }) => {
  const view = raftView({ onConnection: (...ends) => window.used = ends })
  document.querySelector("main").replaceChildren(view.element)
  window.show = nodes => view.update({ observer: "a", members: ["a", "b", "c"], nodes })
  readings.forEach(show)
}).then(done)
"""


def page_matches_api(page, queue, observer):
    rows_by_node = {one["node"]: one for one in page.script(DATA, "[data-node][data-term]")}
    replicas = {one["node"]: one.get("replica") for one in ask(f"warren/raft/%2F/{queue}", observer)["nodes"]}
    return rows_by_node == {
        node: {"node": node, "role": one["role"], "term": str(one["term"]), "commit": str(one["commit_index"])}
        for node, one in replicas.items() if one}


def connection_states(page):
    return sorted(one["state"] for one in page.script(DATA, "[data-connection]"))


def test_the_view_follows_a_failover_and_the_loss_of_the_majority(queue, page):
    victim = leader(queue)
    observer = victim % 3 + 1
    page.log_in(observer, f"queues/%2F/{queue}")
    page.click_link("Watch replication and failovers live")
    page.until(lambda: connection_states(page) == ["up"] * 3 and page.text(".raft-figure") == "0/s")
    with connect(observer) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        page.until(lambda: channel.basic_publish("", queue, b"") or page.text(".raft-figure")[0] in "123456789")
    page.until(lambda: page_matches_api(page, queue, observer))

    page.script(RECORD_VOTES)
    make_leader(victim, queue)
    kill(victim)
    page.until(lambda: f"Unreachable from warren-{observer}" in page.text(f"[data-node^=warren-{victim}]"))
    page.until(lambda: connection_states(page) == ["down", "down", "up"] and page.script("return window.sawVote"))
    page.until(lambda: page_matches_api(page, queue, observer))

    page.go("events")
    page.find("[aria-label=Failovers] a[href*='/raft?at=']")
    failovers = page.until(lambda: [
        one for one in ask(f"warren/raft/%2F/{queue}/failovers", observer)
        if one["old_leader"].startswith(f"warren-{victim}")])[-1]
    page.go(f"queues/%2F/{queue}/raft?at={failovers['began_microseconds'] // 1000 + 1}")
    page.until(lambda: f"took over from warren-{victim}" in page.text(".raft-timeline"))
    stages = [one["stage"] for one in page.script(DATA, "[data-stage]:not([data-stage=afterwards])")]
    assert stages == ["detection", "election", "recovery"]
    assert {"vote_granted", "elected", "first_commit"} <= {one["event"] for one in page.script(DATA, "[data-event]")}
    assert len(page.script(DATA, "[data-lane]")) == 3
    assert "uncertain by up to" in page.text(".raft-timeline")
    for width, scheme in ((390, "dark"), (1280, "light")):
        page.resize(width)
        page.prefer(scheme)
        assert page.script(AUDIT_SCRIPT) == []

    run("Cluster/node", 6 - victim - observer, "kill")
    page.until(lambda: page.text(".raft .verdict").startswith(f"A majority is unreachable from warren-{observer}."))
    page.until(lambda: connection_states(page) == ["down", "down", "unknown"] and page.text(".raft-figure") == "–")
    assert page.errors() == []


@pytest.mark.long
def test_the_view_of_a_stream_ends_with_its_deletion_and_needs_the_monitoring_tag(create_object, page):
    queue_path = "queues/%2F/%3Ci%3Ewatched"
    create_object(queue_path, {"durable": True, "arguments": {"x-queue-type": "stream"}})
    create_object("users/watcher", {"password": "secret", "tags": "management"})
    page.log_in(1, queue_path)
    page.click_link("Watch replication and failovers live")
    page.find("[data-role=leader]")
    assert "<i>watched" in page.text(".heading")
    assert exchange(1, queue_path, method="DELETE")[0] == 204
    page.until(lambda: "It was deleted" in page.text() and not connection_states(page))
    page.log_in(2, queue_path + "/raft", "watcher", "secret")
    assert "This page needs the monitoring tag." in page.text()


def raft_report(node, role, terms, commit, seconds=1, confirmed=0):
    entries = [{"index": index, "term": term} for index, term in enumerate(terms, 1)]
    replica = {
        "role": role, "term": terms[-1], "voter": True, "last_index": len(terms), "commit_index": commit,
        "entries": entries[-16:]}
    return {
        "node": node, "microseconds": seconds * 10**6, "incarnation": 1, "confirmed": confirmed, "peers": [],
        "events": [], "replica": replica}


@pytest.fixture
def show_readings(cluster, page):
    page.open()
    page.find("[name=password]")
    return lambda *readings: page.browser.execute_async_script(SHOW, readings)


def test_view_renders_entries_and_rates_and_handles_the_keyboard(show_readings, page):
    def indexes(node, state):
        return [int(one["index"]) for one in page.script(DATA, f"[data-node={node}] .raft-{state}")]

    deposed_leader, lagging = raft_report("a", "leader", [1] * 5, 2), raft_report("c", "follower", [1] * 3 + [2], 4)
    early_reports = [deposed_leader, raft_report("b", "leader", [1] * 3 + [2] * 3, 4), lagging]
    show_readings(early_reports)
    assert [indexes("a", state) for state in ("committed", "uncommitted", "conflicting")] == [[1, 2], [3], [4, 5]]
    assert indexes("b", "uncommitted") == indexes("c", "missing") == [5, 6]
    assert "Old leader" in page.text("[data-node=a]")
    assert "2 behind" in page.text("[data-node=c]")

    # The conflict stays visible after the other replicas' logs have grown.
    terms = [1] * 3 + [2] * 500
    show_readings(early_reports, [
        deposed_leader, raft_report("b", "leader", terms, 503, 2, 100), raft_report("c", "follower", terms, 503, 2)])
    assert indexes("a", "conflicting") == [4, 5]
    assert page.text(".raft-figure") == "100/s"

    page.script("arguments[0].focus(); show([])", page.browser.find_element(By.CSS_SELECTOR, "[data-connection='a c']"))
    page.type(" ")
    assert page.script("return window.used") == ["a", "c"]
