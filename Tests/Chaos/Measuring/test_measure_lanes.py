"""The lanes of `warren measure`, the evidence behind its verdict, and series of runs."""
import contextlib
import json
import re
import signal
import subprocess

import pytest
from local_cluster import NODES, OFFSET, amqp_port, ask, connect, exchange, is_healthy, run, wait_for, warren
from machine import needs_root
from measuring import ReferencePublisher, measurement_queues, measuring
from peers import Proxy, WarrenCluster
from single import BINARY, ROOT

LONG = pytest.mark.long


def addresses(nodes, login=""):
    return ",".join(f"amqp://{login}127.0.0.1:{amqp_port(node)}" for node in nodes)


def measure(path, *arguments, env=None):
    done = run("Chaos/measure", "--json", path, *arguments, check=False, env=env, timeout=300)
    return done, json.loads(path.read_text())


@LONG
@needs_root
@pytest.mark.parametrize("nodes", [[2], [1, 2], [1, 2, 3], [1, 2, 3, 4, 5]], ids=len)
def test_failover_time_is_what_a_client_of_a_healthy_node_sees(new_cluster, tmp_path, nodes):
    size = max(3, len(nodes))
    new_cluster(size, settings={"quorum_queue.initial_cluster_size": size})
    # The frozen follower has a lane, unless there is only one address.
    measured, expected = [], []
    follower = 2 if len(nodes) == 2 else 3
    for fault in (["kill-node", 1], ["pause-node", 1, "--for", 2], ["pause-node", follower, "--for", 2],
                  ["partition", 1, "--for", 2]):
        with measuring(tmp_path, "--amqp", addresses(nodes), "--min-outage", "10ms") as measurement:
            queue = measurement_queues()[0]["name"]
            first = json.dumps({"node": min(node["name"] for node in ask("nodes"))}).encode()
            assert exchange(1, f"queues/quorum/%2F/{queue}/transfer", first, "POST")[0] // 100 == 2
            witness = 3 if fault[1] == 2 else 2
            reference = ReferencePublisher(lambda witness=witness: connect(witness), queue)
            reference.begin()
            run(BINARY, "chaos", *fault)
            reference_ms = reference.longest_gap_ms()
            status, results = measurement.finish()
        _, measured_ms = reference.longest_outage_ms(results, "duration_ms")
        print(f"{len(nodes)} addresses, {fault[:2]}: measure {measured_ms:.1f} ms, witness {reference_ms:.1f} ms")
        assert status == 0, results["verdict"]
        measured.append(measured_ms)
        expected.append(reference_ms)
    assert measured == pytest.approx(expected, rel=0.2, abs=10)


def test_a_frozen_follower_is_a_client_wait_and_no_outage(cluster, tmp_path):
    pause = ["--", "warren", "chaos", "pause-node", "follower", "--for", 2]
    done, results = measure(tmp_path / "run.json", "--max-outage", 1.5, "--report", tmp_path / "r.html", *pause)
    assert done.returncode == 0, done.stdout
    node = "node " + re.search(r"pause-node (\d)", done.stdout)[1]
    assert {wait["node"] for wait in results["client_waits"] if wait["duration_ms"] > 1500} == {node}
    assert re.search(rf"Longest client wait .*\d s +on {node}", done.stdout)
    assert all(text in (tmp_path / "r.html").read_text() for text in ("node down", "node leads", "its clients wait"))
    done, _ = measure(tmp_path / "run.json", "--max-client-wait", 1.5, *pause)
    assert done.returncode == 1 and "a client waited" in " ".join(done.stdout.split())


def test_no_node_is_shown_as_leading_without_a_majority(cluster, tmp_path):
    script = "warren chaos kill-node follower; warren chaos kill-node leader; sleep 4"
    done, results = measure(tmp_path / "run.json", "--", "sh", "-ec", script)
    assert done.returncode == 0 and "may still be serving" not in done.stdout + done.stderr
    halfway = results["faults"][1]["at_ms"] + 2000
    assert [key for node in results["nodes"] for key in ("down_ms", "leader_ms")
            for began, ended in node[key] if began < halfway < ended] == ["down_ms", "down_ms"]


def test_a_lane_returns_to_its_restarted_node(cluster, tmp_path):
    def lanes_at(node):
        return [one for one in ask("connections") if one["port"] == amqp_port(node)
                and re.fullmatch(r"warren\.measure\.\w+ \w+", one["client_properties"].get("connection_name", ""))]

    with measuring(tmp_path) as measurement:
        run("Chaos/stop-node", 3, "--for", 1)
        wait_for(lambda: [len(lanes_at(node)) for node in NODES] == [2, 2, 2], what="a lane on each node")
        status, results = measurement.finish()
    assert status == 0 and results["integrity"]["duplicates_unexplained"] == 0
    assert [fault["text"] for fault in results["faults"]][0].startswith("stop-node 3")


@pytest.mark.parametrize("lie, count", [
    ("duplicate", "duplicates_unexplained"), ("swap", "reordered"), pytest.param("drop", "lost", marks=LONG)])
def test_measure_bench_and_the_load_catch_a_sabotaged_delivery(tmp_path, lie, count):
    environment = {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "WARREN_PORT_OFFSET": str(OFFSET + 100),
        "WARREN_TEST_SABOTAGE": lie}
    try:
        for command in (["measure", "--for", 2, "--rate", 2000], ["bench", "--seconds", 1, "--warmup", 0]):
            run("Cluster/up", "--fresh", env=environment)
            done = run(BINARY, *command, "--json", tmp_path / "run.json", check=False, env=environment)
            results = json.loads((tmp_path / "run.json").read_text())
            assert done.returncode == 1 and not results["ok"] and results["integrity"][count] > 0, done.stdout
        run("Cluster/up", "--fresh", env=environment)
        run("Cluster/load", "on", env=environment)
        wait_for(lambda: json.loads(run("Cluster/load", "--format", "json", check=False, env=environment).stdout)[
            "verdict"] in ("lost", "failed"), what="the verdict")
        assert run("Cluster/load", "off", check=False, env=environment).returncode == 1
    finally:
        run("Cluster/down", "--delete", env=environment)


def test_every_address_is_tried_before_the_run(cluster, tmp_path):
    for wrong, error in ((addresses([2], "guest:wr0ng@"), "ACCESS_REFUSED"),
                         (addresses([2]) + "/other", "virtual host")):
        done = run(BINARY, "measure", "--for", 1, "--amqp", f"{addresses([1])},{wrong}", check=False)
        assert done.returncode in (64, 69) and error in done.stderr and "wr0ng" not in done.stderr
    run("Chaos/stop-node", 3)
    done, results = measure(tmp_path / "run.json", "--for", "500ms")
    assert done.returncode == 0 and "node 3 was already down" in results["verdict"] and is_healthy()


def test_an_interrupted_script_does_not_pass(cluster, tmp_path):
    with measuring(tmp_path, "--", "sh", "-c", "warren chaos mark begun; exec sleep 600") as measurement:
        measurement.await_line("begun")
        measurement.process.send_signal(signal.SIGTERM)
        status, results = measurement.finish(interrupts=False)
    assert status == 130 and not results["ok"] and results["verdict"].startswith("INTERRUPTED")


def test_a_stall_that_outlasts_the_script_is_measured_in_full(cluster, tmp_path):
    script = 'warren queue pause "$MEASURED_QUEUE"'
    with measuring(tmp_path, "--max-outage", 2.5, "--", "sh", "-c", script) as measurement:
        measurement.await_line("Waiting up to")
        warren("queue", "resume", measurement_queues()[0]["name"])
        status, results = measurement.finish(interrupts=False)
    assert (status, results["lost"]) == (1, 0) and results["longest_outage_ms"] > 2500


def test_an_unended_outage_fails_although_it_is_below_the_minimum(cluster, tmp_path):
    with (contextlib.closing(Proxy(amqp_port(1))) as proxy,
          measuring(tmp_path, "--amqp", f"127.0.0.1:{proxy.port}", "--min-outage", 60,
                    "--drain-timeout", 1) as measurement):
        proxy.cut()
        status, results = measurement.finish()
    assert status == 1 and "did not recover" in results["verdict"]
    for queue in measurement_queues():
        exchange(1, f"queues/%2F/{queue['name']}", method="DELETE")


def test_large_messages_are_counted_once_and_survive_a_reset_during_a_write(cluster, tmp_path):
    run(BINARY, "bench", "--amqp", addresses([1]), "--size", 1 << 20, "--window", 10, "--seconds", 0.5, "--warmup", 0)
    with (contextlib.closing(Proxy(amqp_port(1))) as proxy,
          measuring(tmp_path, "--amqp", f"127.0.0.1:{proxy.port}", "--size", 300_000, "--rate", 60,
                    "--backlog", 0) as measurement):
        proxy.cut_at(*(proxy.forwarded + count * 6_000_000 for count in range(1, 9)))
        wait_for(lambda: not proxy.planned_cuts or measurement.process.poll() is not None)
        status, results = measurement.finish()
    assert status == 0 and any(wait["lost_connection"] for wait in results["client_waits"]), measurement.output


def test_a_length_limit_causes_no_false_loss(cluster, tmp_path):
    with measuring(tmp_path) as measurement:
        warren("policy", "set", "short", "^warren.measure", '{"max-length": 100}')
        wait_for(lambda: all(queue.get("messages_ready", 101) <= 100 for queue in measurement_queues()))
        _, results = measurement.finish()
    warren("policy", "delete", "short")
    assert not results["lost"] and results["removed_by_policy"]["maxlen"] > 0


def test_a_ttl_policy_causes_no_false_loss_while_a_node_is_frozen(cluster, tmp_path):
    warren("policy", "set", "brief", "^warren.measure", '{"message-ttl": 300}')
    _, results = measure(
        tmp_path / "run.json", "--drain-timeout", 3, "--", "warren", "chaos", "pause-node", 2, "--for", 2)
    warren("policy", "delete", "brief")
    assert not results["lost"] and results["removed_by_policy"]["expired"] > 0


def test_without_a_backlog_the_load_fits_below_a_length_limit(cluster, tmp_path):
    warren("policy", "set", "short", "^warren.measure", '{"max-length": 400, "overflow": "reject-publish"}')
    done = run(BINARY, "measure", "--for", "500ms", "--backlog", 0, check=False)
    warren("policy", "delete", "short")
    assert done.returncode == 0, done.stdout + done.stderr


@LONG
def test_bench_does_not_call_the_messages_behind_a_frozen_node_lost(cluster, tmp_path):
    bench = subprocess.Popen([
        BINARY, "bench", "--amqp", addresses([1]), "--consume-from", addresses([3]), "--rate", "200", "--seconds", "3",
        "--warmup", "0", "--json", tmp_path / "run.json"])
    wait_for(lambda: any(queue.get("consumers") for queue in ask("queues") if "bench" in queue["name"]))
    run("Chaos/pause-node", 3, "--for", 45)
    assert bench.wait(120) == 1
    counts = json.loads((tmp_path / "run.json").read_text())["integrity"]
    assert counts["lost"] == 0 and counts["unchecked"] > 0


def test_a_limit_below_the_resolution_is_refused(cluster):
    done = run(BINARY, "measure", "--for", 1, "--rate", 3, "--max-outage", 0.1, check=False)
    assert done.returncode == 64 and "higher --rate" in done.stderr


def test_a_script_that_measures_another_cluster_cannot_break_the_local_one(cluster, tmp_path):
    with WarrenCluster(tmp_path) as other:
        done, results = measure(
            tmp_path / "run.json", "--amqp", other[0].uri(), "--", "warren", "chaos", "kill-node", 1)
    assert done.returncode == 1 and "measuring another one" in done.stderr and is_healthy()
    # Whether a node of that cluster is down cannot be seen.
    assert results["nodes"][0]["away_ms"] == [] and "down_ms" not in results["nodes"][0]


def test_series_of_runs_are_compared_by_fault(cluster, tmp_path):
    script = tmp_path / "script"
    script.write_text('echo "$MEASURED_QUEUE" >> "$0.queues"; warren chaos pause-node leader --for "$1" # <the end>')
    for label, seconds in (("short", 0.5), ("long", 3)):
        done, results = measure(
            tmp_path / f"{seconds}.json", "--runs", 2, "--label", label, "--attach", script, "--report",
            tmp_path / "r.html", "--", "sh", script, seconds)
        assert done.returncode == 0 and len(results["runs"]) == 2, done.stdout + done.stderr
        assert len(re.findall(r"(?m)^ +pause-node \(leader\) +\d", done.stdout)) == 1
    assert len(set((tmp_path / "script.queues").read_text().split())) == 4
    assert "&lt;the end&gt;" in (tmp_path / "r.html").read_text()
    files = [tmp_path / "0.5.json", tmp_path / "3.json"]
    assert re.search(r"Longest client wait, m?s .*× \d", run(BINARY, "compare", *files).stdout)
    assert "within the spread of 2 runs each" in " ".join(run(BINARY, "compare", files[0], files[0]).stdout.split())
    done = run(BINARY, "compare", *files, "--max-ratio", 1.5, check=False)
    assert done.returncode == 1 and "in long against" in " ".join(done.stdout.split())
    done, _ = measure(tmp_path / "none.json", "--for", "100ms", "--", "sleep", 60)
    assert done.returncode == 0 and "--for ended the command" in done.stdout
    done = run(BINARY, "compare", files[0], tmp_path / "none.json", "--max-ratio", 1000, check=False)
    assert done.returncode == 1 and "none has not measured pause-node (leader)" in " ".join(done.stdout.split())
    assert "named twice" in run(BINARY, "compare", *files, "--report", files[0], check=False).stderr


@pytest.mark.parametrize("member", ["p50", "lost"])
def test_compare_refuses_a_number_in_quotes_by_name(tmp_path, member):
    summary = {"unavailability_ms": {"p50": 158.3}, "integrity": {"lost": 3, "confirmed": 900}}
    text = json.dumps({"fault": "kill", "summary": summary})
    (tmp_path / "a.json").write_text(text)
    (tmp_path / "b.json").write_text(json.dumps({"fault": "kill", "summary": summary, "verdict": "FAILED: why"}))
    assert "b: FAILED: why" in run(BINARY, "compare", tmp_path / "b.json").stdout
    assert "lost 3 messages" in run(BINARY, "compare", tmp_path / "a.json").stdout
    (tmp_path / "a.json").write_text(re.sub(rf'("{member}": )([\d.]+)', r'\1"\2"', text))
    done = run(BINARY, "compare", tmp_path / "a.json", check=False)
    assert done.returncode == 1 and f".{member}' must be a number" in done.stderr


@LONG
def test_the_scenario_for_any_broker_kills_and_freezes_each_node(cluster, tmp_path):
    done, results = measure(
        tmp_path / "run.json", "--", ROOT / "Chaos/scenarios/each-node", env={"FREEZE_SECONDS": "1"})
    assert done.returncode == 0, done.stdout + done.stderr
    faults = [fault["text"] for fault in results["faults"] if fault["kind"] not in ("repair", "heal")]
    assert faults == [f"{verb} node {node}" for verb in ("kill", "pause") for node in NODES]
