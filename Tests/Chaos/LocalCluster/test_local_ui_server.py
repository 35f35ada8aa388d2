"""The HTTP server of `warren local ui`, run by a user without root."""
import contextlib
import http.client
import json
import os
import pathlib
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from machine import needs_root
from ordinary_user import OWN_OFFSET, new_user
from waiting import wait_for

PORT = 15670 + OWN_OFFSET
NODE_PORT = 15672 + OWN_OFFSET
NODES = ["warren-1", "warren-2", "warren-3"]
HEADERS = {"Content-Type": "application/json", "X-Warren-UI": "1"}
KILL = json.dumps({"action": "kill", "node": "warren-1"})


def request(method, path, body=None, headers=None, port=PORT):
    """Returns the status, the headers and the body. A header whose value is None is left out."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, path, body, {name: value for name, value in (headers or {}).items() if value})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def ui_state():
    return json.loads(request("GET", "/state")[2])


def attempt(action, **members):
    return request("POST", "/action", json.dumps({"action": action, **members}), HEADERS)


def post_action(action, **members):
    status, _, body = attempt(action, **members)
    assert status == 204, body


def raft_reports():
    return {node["node"]: node for node in ui_state()["raft"]["nodes"] if "replica" in node}


def agreed_leader():
    leaders = [node["replica"].get("leader") for node in raft_reports().values()]
    return len(leaders) == 3 and len(set(leaders)) == 1 and leaders[0]


def cut_links():
    return [link["a"][-1] + link["b"][-1] for link in ui_state()["connections"] if link["cut"]]


def last_fault():
    return [fault for fault in ui_state()["faults"] if not fault["repair"]][-1]


def await_confirms():
    confirmed = ui_state()["load"]["confirmed"]
    wait_for(lambda: ui_state()["load"]["confirmed"] > confirmed + 50)


def check_totals():
    """Waits until all messages confirmed so far are delivered, stops the load, and checks that none is lost."""
    await_confirms()
    newest = ui_state()["load"]["newest_confirmed"]
    wait_for(lambda: ui_state()["load"]["checked_through"] >= newest, 90)
    post_action("load", on=False)
    load = ui_state()["load"]
    assert (load["running"], load["pending"], load["lost"], load["delivered"]) == (False, 0, 0, load["confirmed"])
    return load


@pytest.fixture(scope="module")
def cluster_owner():
    with new_user() as account:
        assert "there is no cluster" in account.warren("local", "ui", status=1)
        account.warren("local", "up")
        yield account


@pytest.fixture(autouse=True)
def healed_cluster(cluster_owner):
    assert f"http://127.0.0.1:{PORT}/" in cluster_owner.warren("local", "ui")
    post_action("heal")
    wait_for(agreed_leader)


def test_only_the_ui_serves_the_page_and_the_controls():
    for path, kind in [("/", "text/html"), ("/console/local.js", "text/javascript"), ("/state", "application/json")]:
        status, headers, _ = request("GET", path)
        assert (status, headers.get_content_type()) == (200, kind)
        assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
    for path in ["/console/index.html", "/console/..%2Fui.pid", "/api/overview", "/action"]:
        assert request("GET", path)[0] == 404
    files = list((pathlib.Path(__file__).parents[3] / "Sources/Server/CConsoleFiles/Files").glob("local*"))
    assert files
    for path in ["/state", "/console/%6Cocal.js", *(f"/console/{file.name}" for file in files)]:
        assert request("GET", path, port=NODE_PORT)[0] == 404
    assert request("POST", "/action", KILL, HEADERS, port=NODE_PORT)[0] in (404, 405)
    sockets = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()]
    assert [row[1][:8] for row in sockets if row[3] == "0A" and row[1].endswith(f":{PORT:04X}")] == ["0100007F"]


def test_another_site_can_neither_act_nor_read():
    foreign = [
        {"Host": f"other.example:{PORT}", "Origin": f"http://other.example:{PORT}", "Sec-Fetch-Site": "same-origin"},
        {"Host": "localhost.other.example"}, {"Host": "localhost:1@other.example"}, {"Host": ":"},
        {"Origin": "http://other.example"}, {"Origin": "null"}, {"Origin": f"http://127.0.0.1:{NODE_PORT}"},
        {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}]
    for extra in foreign:
        for method, path, body in [("POST", "/action", KILL), ("OPTIONS", "/action", None), ("GET", "/state", None)]:
            status, headers, _ = request(method, path, body, HEADERS | extra)
            assert status == 403 and "Access-Control-Allow-Origin" not in headers, (method, extra)
    link = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}
    assert [request("GET", path, headers=link)[0] for path in ("/", "/state")] == [200, 403]
    assert request("POST", "/action", KILL, HEADERS | {"X-Warren-UI": None})[0] == 403
    assert request("POST", "/action", KILL, HEADERS | {"Content-Type": "text/plain"})[0] == 415
    assert ui_state()["processes"] == dict.fromkeys(NODES, "running")
    same_origin_headers = {"Host": "localhost:8000", "Origin": "http://localhost:8000", "Sec-Fetch-Site": "same-origin"}
    assert request("POST", "/action", '{"action": "heal"}', HEADERS | same_origin_headers)[0] == 204


def test_invalid_actions_are_refused_and_have_no_effect():
    count = ui_state()["faults"][-1]["id"]
    invalid = [
        [], {}, {"action": "explode"}, {"action": "kill"}, {"action": "load", "on": "yes"},
        *({"action": "kill", "node": node} for node in ["warren-4", "../node-1", 1]),
        *({"action": "cut", "a": "warren-1", "b": node} for node in ["warren-1", None]),
        *({"action": "delay", "milliseconds": time} for time in [-1, 0.5, 60001, 2**64, 1e300, "5"]),
        *({"action": "isolate", "node": "warren-1", "publish": number} for number in [-1, 17, True])]
    for body in ["", "{", "[" * 1000, b"\xff", *map(json.dumps, invalid)]:
        status, _, answer = request("POST", "/action", body, HEADERS)
        assert status == 400 and json.loads(answer)["error"], body
    assert request("POST", "/action", KILL + " " * 1024, HEADERS)[0] == 413
    assert ui_state()["faults"][-1]["id"] == count


def test_the_page_shows_and_ends_the_faults_of_the_command_line(cluster_owner):
    processes = cluster_owner.processes()
    cluster_owner.warren("chaos", "partition", 3)
    assert cut_links() == ["13", "23"] and last_fault()["text"].startswith("Cut warren-1 from warren-3")
    post_action("reconnect", a="warren-3", b="warren-1")
    assert cut_links() == ["23"]
    wait_for(lambda: {peer["node"]: peer["up"] for peer in raft_reports().get("warren-3", {}).get("peers", [])}
             == {"warren-1": True, "warren-2": False})
    cluster_owner.warren("chaos", "delay", 1, "--by", 7)
    assert [link["delay_ms"] for link in ui_state()["connections"]] == [7, 7, 0]
    post_action("delay", milliseconds=0)
    assert [link["delay_ms"] for link in ui_state()["connections"]] == [0, 0, 0]
    assert cluster_owner.processes() == processes
    cluster_owner.warren("local", "node", 1, "pause")
    cluster_owner.warren("chaos", "kill-node", 2)
    assert ui_state()["processes"] == dict(zip(NODES, ["paused", "killed", "running"], strict=True))
    assert last_fault()["text"] == "Killed warren-2"
    wait_for(lambda: list(raft_reports()) == ["warren-3"])
    post_action("resume", node="warren-1")
    post_action("restart", node="warren-2")
    assert ui_state()["processes"] == dict.fromkeys(NODES, "running")


def test_the_command_line_heals_the_faults_of_the_page(cluster_owner):
    post_action("stop", node="warren-1")
    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(lambda _: attempt("kill", node="warren-2")[0], range(3))) == [204, 409, 409]
    post_action("pause", node="warren-3")
    post_action("cut", a="warren-2", b="warren-1")
    post_action("delay", milliseconds=5)
    assert ui_state()["processes"] == dict(zip(NODES, ["stopped", "killed", "paused"], strict=True))
    assert cut_links() == ["12"] and all(link["delay_ms"] == 5 for link in ui_state()["connections"])
    cluster_owner.warren("chaos", "heal")
    assert ui_state()["processes"] == dict.fromkeys(NODES, "running")
    assert not any(link["cut"] or link["delay_ms"] for link in ui_state()["connections"])


def test_outages_timelines_and_totals_survive_the_loss_of_all_nodes():
    post_action("load", on=True)
    await_confirms()
    leader = wait_for(agreed_leader)
    post_action("kill", node=leader)
    killed_at = last_fault()["microseconds"]
    wait_for(lambda: (fault := last_fault()).get("outage_microseconds") and not fault["ongoing"])
    term = wait_for(lambda: [each["term"] for each in ui_state()["failovers"]
                             if each["began_microseconds"] + each["total_microseconds"] > killed_at])[0]
    for node in set(NODES) - {leader}:
        post_action("kill", node=node)
    outage = wait_for(lambda: (fault := last_fault())["ongoing"] and fault["outage_microseconds"])
    wait_for(lambda: last_fault()["outage_microseconds"] > outage)
    post_action("load", on=False)
    before = ui_state()
    assert before["raft"]["nodes"] == [] and before["raft"]["members"] == NODES
    post_action("load", on=True)
    assert ui_state()["load"] == before["load"] | {"running": True}
    post_action("heal")
    assert wait_for(lambda: ui_state()["load"]["confirmed"] - before["load"]["confirmed"]) > 0
    check_totals()
    assert [each["term"] for each in ui_state()["failovers"]].count(term) == 1


def test_isolated_leader_appends_entries_that_are_later_truncated():
    post_action("load", on=False)
    leader = wait_for(lambda: (node := agreed_leader()) and attempt("isolate", node=node, publish=3)[0] == 204 and node)

    def uncommitted():
        replica = raft_reports().get(leader, {}).get("replica")
        return replica and replica["role"] != "leader" and replica["last_index"] - replica["commit_index"]

    assert wait_for(uncommitted) >= 3
    assert attempt("isolate", node=leader, publish=1)[0] == 409
    wait_for(lambda: any(node["replica"]["role"] == "leader" for node in raft_reports().values()))
    post_action("heal")
    wait_for(lambda: any(event["event"] == "truncated" for event in raft_reports().get(leader, {}).get("events", [])))
    post_action("load", on=True)
    check_totals()


@pytest.mark.long
def test_a_measurement_keeps_the_relay_and_pauses_the_load(cluster_owner):
    post_action("load", on=True)
    output = cluster_owner.warren("failover", "--fault", "kill", "--trials", 1, "--json", "kill.json")
    assert "pauses during the measurement" in output and "restarting the nodes" not in output
    assert '"relay"' in (cluster_owner.home / "kill.json").read_text() and ui_state()["load"]["running"]
    processes = cluster_owner.processes()
    post_action("isolate", node="warren-1")
    assert cluster_owner.processes() == processes


@needs_root
@pytest.mark.long
def test_link_cut_by_the_packet_filter_is_shown(cluster_owner):
    cluster_owner.warren("local", "ui", "off")
    cluster_owner.warren("local", "up", "--no-relay")
    assert "relay" not in cluster_owner.sudo("chaos", "partition", 2, "--from", 3)
    cluster_owner.warren("local", "ui")
    assert cut_links() == ["23"] and attempt("reconnect", a="warren-2", b="warren-3")[0] == 409
    cluster_owner.sudo("chaos", "heal")
    assert cut_links() == []
    assert "in the relay" in cluster_owner.sudo("chaos", "partition", 2)


def test_load_started_by_the_page_stops_without_a_viewer(cluster_owner):
    post_action("load", on=False)
    post_action("load", on=True)
    wait_for(lambda: ui_state()["clients"]["publisher"] and ui_state()["load"]["pending"])
    os.utime(cluster_owner.cluster / "load.watched", (0, 0))
    wait_for(lambda: not any(line.startswith("local load") for line in cluster_owner.processes().values()))
    cluster_owner.warren("local", "load", "on")
    assert not (cluster_owner.cluster / "load.watched").exists()


def test_the_ui_stops_with_the_cluster_and_can_start_it(cluster_owner):
    with socket.create_connection(("127.0.0.1", PORT)):
        assert "The UI is off" in cluster_owner.warren("local", "ui", "off")
    with socket.create_server(("127.0.0.1", PORT)):
        assert f"port {PORT} of the UI is taken" in cluster_owner.warren("local", "ui", status=1)
    cluster_owner.warren("local", "ui", "on")
    cluster_owner.warren("local", "down")
    assert cluster_owner.processes() == {} and "The UI is off" in cluster_owner.warren("local", "ui", "status")
    cluster_owner.warren("local", "ui")
    assert ui_state()["processes"] == dict.fromkeys(NODES, "stopped")
    post_action("heal")
    wait_for(agreed_leader)
