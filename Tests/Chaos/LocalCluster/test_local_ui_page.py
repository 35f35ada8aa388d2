"""The page of `warren local ui`: its controls and scenarios, compared with what the nodes themselves report."""
import functools
import http.server
import json
import pathlib
import re
import threading

import pytest
from browsing import AUDIT_SCRIPT
from local_cluster import NODES, ask, run
from local_ui import ADDRESS, LocalPage
from selenium.webdriver.common.by import By

pytest_plugins = ["browsing"]

FOREIGN_REQUESTS = """
const [address, done] = arguments
const request = { method: "POST", body: JSON.stringify({ action: "kill", node: "warren-1" }) }
const headers = { "Content-Type": "application/json", "X-Warren-UI": "1" }
Promise.allSettled([
  fetch(address + "action", { ...request, headers }),
  fetch(address + "action", { ...request, headers, mode: "no-cors" }),
  fetch(address + "state"),
]).then(results => done(results.map(result => result.value?.type ?? "refused")))
"""


def full_name(node):
    return f"warren-{node}@127.0.0.{node}"


def raft_report(node):
    return ask("warren/raft/%2F/warren.load?local=true", node)["nodes"][0]


def replica(node):
    return raft_report(node)["replica"]


def raft_events(node, kind):
    return [event for event in raft_report(node)["events"] if event["event"] == kind]


def sees_as_up(node, other):
    return next(peer["up"] for peer in raft_report(node)["peers"] if peer["node"] == full_name(other))


def other_nodes(node):
    return [other for other in NODES if other != node]


def pid(node):
    return int(run("Cluster/node", node, "pid").stdout)


def process_state(process):
    """The process's state code in /proc. Returns Z if the process no longer exists."""
    try:
        return pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2][0]
    except OSError:
        return "Z"


def parse_numbers(pattern, text):
    return [int(number.replace(",", "")) for number in re.search(pattern, text).groups()]


def await_agreement(ui, nodes=NODES):
    """Waits until the page shows the roles and terms that these nodes report, and returns their leader."""
    def leader():
        rows_by_node = {node: ui.nodes()[f"warren-{node}"] for node in nodes}
        if sorted(row["role"] for row in rows_by_node.values()) != ["follower"] * (len(nodes) - 1) + ["leader"]:
            return None
        for node, row in rows_by_node.items():
            node_replica = replica(node)
            if (row["role"], int(row["term"])) != (
                    node_replica["role"], node_replica["term"]) or "leader" not in node_replica:
                return None
        return next(node for node in nodes if rows_by_node[node]["role"] == "leader")

    return ui.until(leader)


def await_role(ui, node, role):
    ui.find(f"[data-node=warren-{node}][data-role={role}]")


@pytest.fixture(scope="module")
def ui_server():
    run("Cluster/up", "--fresh", "--relay")
    run("Cluster/ui")
    yield
    run("Cluster/down")
    run("Cluster/up", "--fresh")


@pytest.fixture
def ui(page, ui_server):
    ui = LocalPage(page.browser)
    ui.resize(1280)
    ui.visit()
    ui.operate("Heal all")
    await_agreement(ui)
    ui.choose("Load on")
    ui.await_confirms()
    yield ui
    assert ui.errors() == []


def test_the_buttons_of_a_node_act_on_its_process(ui):
    node = await_agreement(ui)
    for fault, role, state_code, repair in [
            ("Kill", "killed", "Z", "Start"), ("Pause", "paused", "T", "Resume"), ("Stop", "stopped", "Z", "Start")]:
        # The leadership returns to this node. If that happened later, the next fault would hit a follower.
        ui.until(lambda: await_agreement(ui) == node)
        process = pid(node)
        ui.operate(f"{fault} warren-{node}")
        await_role(ui, node, role)
        ui.until(lambda process=process, state_code=state_code: process_state(process) == state_code)
        await_agreement(ui, other_nodes(node))
        ui.until(lambda: re.fullmatch(r"[<\d. ]+ m?s", ui.rows("Outages")[0]["Client wait"]))
        ui.until(lambda: re.fullmatch(r"[<\d. ]+ m?s", ui.text("[data-count=failover]")))
        assert ui.rows("Outages")[0]["Action"] == f"{role.title()} warren-{node}"
        ui.operate(f"{repair} warren-{node}")
    await_agreement(ui)
    process = pid(3)
    ui.operate("Restart warren-3")
    ui.until(lambda: process_state(process) == "Z" and run("Cluster/node", 3, "pid", check=False).returncode == 0)
    ui.visit()
    await_agreement(ui)


def test_a_connection_is_cut_by_mouse_and_restored_by_keyboard(ui):
    connection = "[data-connection='warren-2 warren-3']"
    ui.click(By.CSS_SELECTOR, connection)
    ui.find(connection + "[data-state=cut]")
    ui.until(lambda: not sees_as_up(2, 3) and not sees_as_up(3, 2) and sees_as_up(1, 2) and sees_as_up(1, 3))
    ui.type("\n")
    ui.find(connection + "[data-state=up]")
    ui.until(lambda: sees_as_up(2, 3) and sees_as_up(3, 2))


def test_a_delay_slows_the_election_in_the_timeline(ui):
    for delay in ("5 ms", "off", "25 ms", "100 ms"):
        ui.choose(f"Delay {delay}")
    old = await_agreement(ui)
    ui.operate(f"Kill warren-{old}")
    new = await_agreement(ui, other_nodes(old))
    term = replica(new)["term"]
    ui.find(f"#timelines option[value='{term}']")
    timeline = next(one for one in ask("warren/raft/%2F/warren.load/failovers", new) if one["term"] == term)
    assert timeline["total_microseconds"] >= 400_000, "the vote and the first commit each take a round trip"
    ui.operate("Heal all")
    ui.find("[aria-label='Delay off'][aria-pressed=true]")
    await_agreement(ui)


def test_message_totals_and_commit_indexes_converge_when_the_load_stops(ui):
    ui.until(lambda: " at risk" in ui.text("#account") and ui.text("[data-count=lost]") == "0")
    ui.find("[data-clients*=publisher]")
    ui.find("[data-clients*=consumer]")
    ui.choose("Load off")
    totals = json.loads(run("Cluster/load", "--format", "json").stdout)
    assert not totals["running"]
    ui.until(lambda: [ui.count(name) for name in ("confirmed", "delivered", "lost")] == [totals["confirmed"]] * 2 + [0])
    ui.until(lambda: all(
        ui.nodes()[f"warren-{node}"].get("commit") == str(replica(node)["last_index"]) for node in NODES))


def test_killed_leader_scenario_passes_even_if_all_nodes_are_down_at_first(ui):
    for node in NODES:
        ui.operate(f"Kill warren-{node}")
        await_role(ui, node, "killed")
    ui.visit()
    assert "No leader." in ui.text("#picture")
    ui.until(lambda: "so far" in ui.text("#faults"))
    ui.begin("A leader is killed")
    new, term = parse_numbers(r"warren-(\d) was elected in term (\d+)", ui.step("Kill the leader"))
    assert term in [event["term"] for event in raft_events(new, "elected")]
    assert "confirmed messages were delivered" in ui.step("Start it again", "passed")


@pytest.mark.long
def test_isolated_leader_scenario_shows_the_truncation_of_uncommitted_entries(ui):
    def term_at(node, index):
        return {entry["index"]: entry["term"] for entry in replica(node)["entries"]}[index]

    ui.begin("A leader is isolated")
    old, index = parse_numbers(r"warren-(\d) has stepped down. Its entry ([\d,]+)", ui.step("Isolate the leader"))
    new = await_agreement(ui, other_nodes(old))
    assert replica(old)["commit_index"] < index and term_at(old, index) < term_at(new, index)
    ui.find(f"[data-node=warren-{old}] .raft-conflicting")
    removed = parse_numbers(r"removed (\d+) entr\w+, starting at ([\d,]+)", ui.step("Reconnect it"))
    assert removed in [[event["entries"], event["index"]] for event in raft_events(old, "truncated")]
    assert removed[1] == index
    ui.step("Switch the load on", "passed")


def test_stale_replica_scenario_shows_the_refused_pre_vote(ui):
    ui.begin("A stale replica campaigns")
    stale, end = parse_numbers(r"The log of warren-(\d) ends at ([\d,]+)", ui.step("Isolate a follower"))
    assert replica(stale)["last_index"] == end < replica(await_agreement(ui, other_nodes(stale)))["commit_index"]
    voter, winner = parse_numbers(r"(?s)warren-(\d) refused.*warren-(\d) was elected", ui.step("Let it campaign"))
    refusals = [(event["peer"], event["reason"]) for event in raft_events(voter, "pre_vote_refused")]
    assert (full_name(stale), "stale_log") in refusals
    assert winner == voter
    ui.step("Heal the cluster", "passed")


@pytest.mark.long
def test_lost_majority_scenario_shows_commits_stopping_and_resuming(ui):
    ui.begin("A majority is lost")
    [survivor] = parse_numbers(r"warren-(\d) has stepped down", ui.step("Kill a majority"))
    stalled_replica = replica(survivor)
    assert "leader" not in stalled_replica and not any(sees_as_up(survivor, node) for node in other_nodes(survivor))
    ui.step("Start one node")
    ui.until(lambda: replica(survivor)["commit_index"] > stalled_replica["commit_index"])
    ui.step("Heal the cluster", "passed")


def test_scenario_passes_the_ui_audit_and_can_be_aborted(ui):
    ui.begin("A majority is lost")
    ui.script("scrollTo(0, 0)")
    assert all(ui.is_in_viewport(ui.find(part)) for part in ("#controls", "#guide", ".raft-picture", ".raft-replicas"))
    for width, scheme in [(390, "dark"), (1280, "light")]:
        ui.resize(width)
        ui.prefer(scheme)
        assert ui.script(AUDIT_SCRIPT) == []
    ui.press("Kill a majority")
    ui.find("[data-role=killed]")
    ui.press("Leave and heal")
    ui.await_guide("menu")
    ui.until(lambda: ui.rows("Outages")[0]["Action"] == "Healed all faults")
    await_agreement(ui)


@pytest.mark.long
def test_the_page_says_when_its_server_is_gone(ui):
    run("Cluster/ui", "off")
    try:
        ui.until(lambda: "out of date" in ui.text("#lost"))
        ui.operate("Kill warren-1")
        ui.until(lambda: "does not answer" in ui.text("#notice"))
        ui.press("Dismiss")
        ui.press("A leader is killed")
        ui.await_guide("failed")
    finally:
        run("Cluster/ui")
    ui.find("#lost:empty")
    ui.step("Start again")


def test_a_page_of_another_origin_cannot_trigger_a_fault(ui, tmp_path):
    process = pid(1)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        ui.browser.get(f"http://127.0.0.1:{site.server_port}/")
        site.shutdown()
    with_headers, _, reading = ui.browser.execute_async_script(FOREIGN_REQUESTS, ADDRESS)
    assert (with_headers, reading) == ("refused", "refused")
    assert any("CORS" in error["message"] for error in ui.errors())
    assert process_state(process) != "Z"
