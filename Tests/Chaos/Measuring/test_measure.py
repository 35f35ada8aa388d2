"""`warren measure` on the local cluster, the scripts of Chaos/scenarios, and `warren compare`."""
import json
import os
import re

import pytest
from local_cluster import NODES, OFFSET, amqp_port, exchange, is_healthy, run
from machine import needs_root, write_script
from measuring import measurement_queues, measuring
from peers import WarrenCluster
from single import BINARY, ROOT

SCENARIOS = ROOT / "Chaos/scenarios"


def measure(tmp_path, *arguments, env=None):
    done = run("Chaos/measure", "--json", tmp_path / "run.json", *arguments, check=False, env=env)
    return done, json.loads((tmp_path / "run.json").read_text())


@pytest.mark.parametrize("name, faults, cause", [
    ("leader-then-successor", r"(kill-node \d \(leader\);){2}(start node \d;){2}", "kill-node"),
    ("rolling-restart", "".join(f"stop node {node};start node {node};" for node in NODES), "stop node"),
    ("flapping-link", r"(partition \d \(leader\) from \d \(follower\);){5}", "partition"),
    pytest.param(
        "kill-during-slow-disk", r".*slow-disk \d \(follower\);kill-node \d \(leader\);.*", "", marks=needs_root),
])
def test_scenario_reports_its_faults_and_loses_nothing(alone, tmp_path, name, faults, cause):
    if name == "flapping-link":
        run("Cluster/up", "--relay")
    done, results = measure(tmp_path, "--", SCENARIOS / name)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.fullmatch(faults, "".join(fault["text"] + ";" for fault in results["faults"]))
    assert any(wait["cause"] and cause in wait["cause"] for wait in results["outages"] + results["client_waits"])
    assert results["lost"] == 0 and results["confirmed"] == results["delivered"] > 1200
    assert re.search(r"(?m)^\d\d:\d\d:\d\d\.\d{3}  (outage|client wait) of ", done.stdout)
    assert done.stdout.splitlines()[-1].startswith("lost 0, ")
    assert is_healthy() and not measurement_queues()


def test_the_scenario_of_pods_marks_each_deletion(cluster, tmp_path):
    write_script(tmp_path / "kubectl", """
        for pod; do :; done
        case "$1 $2" in
        "get statefulset") echo 3 ;;
        "delete pod") kill -9 "$(warren local node $((${pod##*-} + 1)) pid)" ;;
        "wait --for") warren local node $((${pod##*-} + 1)) start ;;
        esac""")
    addresses = ",".join(f"amqp://127.0.0.1:{amqp_port(node)}" for node in NODES)
    done, results = measure(
        tmp_path, "--amqp", addresses, "--", SCENARIOS / "delete-pods",
        env={"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert done.returncode == 0, done.stdout + done.stderr
    marks = [fault["text"] for fault in results["faults"] if fault["kind"] == "mark"]
    assert marks == [f"delete pod warren-{index}" for index in range(3)]
    assert any(wait["cause"] in marks and wait["lost_connection"] for wait in results["client_waits"])


@pytest.mark.parametrize("which", [0, 1], ids=["measured queue", "backlog"])
@pytest.mark.parametrize("path", ["/contents", pytest.param("", marks=pytest.mark.long)], ids=["purged", "deleted"])
def test_purged_or_deleted_messages_are_reported_as_lost(cluster, tmp_path, which, path):
    with measuring(tmp_path) as measurement:
        assert exchange(1, f"queues/%2F/{measurement_queues()[which]['name']}{path}", method="DELETE")[0] == 204
        status, results = measurement.finish()
    assert status == 1 and results["lost"] >= (999 if which else 50) and results["unchecked"] == 0
    assert "FAILED: Warren" in measurement.output and "FAILED: Warren" in measurement.page()


def test_node_that_drops_a_confirmed_message_is_detected(tmp_path):
    environment = {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "WARREN_PORT_OFFSET": str(OFFSET + 100),
        "WARREN_TEST_SABOTAGE": "drop"}
    try:
        run("Cluster/up", "--fresh", env=environment)
        done, results = measure(tmp_path, "--for", 2, "--rate", 2000, env=environment)
        assert done.returncode == 1 and results["lost"] > 0
    finally:
        run("Cluster/down", "--delete", env=environment)


def test_queues_that_cannot_be_drained_give_no_verdict(alone, tmp_path):
    with measuring(tmp_path, "--drain-timeout", 1) as measurement:
        for node in NODES:
            run("Cluster/node", node, "stop")
        status, results = measurement.finish()
    assert status == 1 and results["lost"] is None and results["unchecked"] >= 1000
    assert not results["outages"][-1]["ended"]
    assert "lost unknown" in measurement.output and not re.search(r"lost 0|0 lost|lost none", measurement.output)


def test_a_long_outage_and_a_failed_command_fail_the_run_and_faults_are_healed(cluster, tmp_path):
    faults = "warren chaos kill-node leader; warren chaos pause-node leader --for 1; exit 3"
    done, results = measure(tmp_path, "--max-outage", "500ms", "--", "sh", "-c", faults)
    assert done.returncode == 1 and (results["lost"], results["command_exit_code"]) == (0, 3)
    assert re.match(r"FAILED: the limit is 500.0 ms, .* after pause-node .*; the command exited with 3",
                    results["verdict"])
    assert is_healthy()


def test_measure_needs_only_its_own_queues_and_hides_passwords(cluster, tmp_path):
    assert exchange(1, "users/prober", b'{"password": "s3cret", "tags": ""}', "PUT")[0] // 100 == 2
    rights = dict.fromkeys(["configure", "read"], r"^warren\.measure\.") | {"write": r"^amq\.default$"}
    exchange(1, "permissions/%2F/prober", json.dumps(rights).encode(), "PUT")
    (tmp_path / "password").write_text("s3cret\r\n")
    addresses = f"amqp://prober@127.0.0.1:{amqp_port(1)},amqp://prober:s3cret@127.0.0.1:{amqp_port(2)}"
    try:
        with measuring(tmp_path, "--amqp", addresses, "--password-file", tmp_path / "password") as measurement:
            assert [queue["arguments"]["x-expires"] for queue in measurement_queues()] == [600_000] * 3
            run(BINARY, "chaos", "mark", "<b>try", "amqp://prober:s3cret@host")
            measurement.await_line("<b>try amqp://prober:***@host")
            status, results = measurement.finish()
        assert status == 0 and "s3cret" not in measurement.output + measurement.page() + json.dumps(results)
        assert "<b>try" not in measurement.page()
        refused = run(BINARY, "measure", "--amqp", addresses.replace("s3cret", "wr0ng"), check=False)
        assert refused.returncode == 69 and "ACCESS_REFUSED" in refused.stderr and "wr0ng" not in refused.stderr
    finally:
        exchange(1, "users/prober", method="DELETE")


def test_pause_of_measure_itself_gives_an_upper_bound_and_command_arguments_stay_private(cluster, tmp_path):
    pauses = "for _ in 1 2 3 4; do kill -STOP $PPID; sleep 0.5; kill -CONT $PPID; sleep 0.1; done # s3cret"
    done, results = measure(tmp_path, "--rate", 2000, "--report", tmp_path / "r.html", "--", "sh", "-c", pauses)
    assert all(outage["duration_ms"] < 450 or outage["at_most"] for outage in results["outages"])
    assert "itself held up" in done.stdout and "s3cret" not in (tmp_path / "r.html").read_text()


def test_measure_does_not_record_or_heal_the_faults_of_other_runs(cluster, tmp_path):
    (tmp_path / "remote").mkdir()
    with (WarrenCluster(tmp_path) as other, measuring(tmp_path) as local,
          measuring(tmp_path / "remote", "--amqp", other[0].uri()) as remote):
        run("Chaos/kill-node", "leader")
        assert remote.finish()[1]["faults"] == []
        run("Chaos/measure", "--for", "100ms")
        assert not is_healthy()
        assert local.finish()[0] == 0 and is_healthy()


def test_leader_or_follower_target_requires_a_queue(queue):
    done = run("Chaos/pause-node", "leader", "--for", "10ms", check=False)
    assert done.returncode == 1 and "--queue" in done.stderr
    leader = run("Cluster/leader", queue).stdout.split()[0]
    assert f"node {leader} " not in run("Chaos/pause-node", "follower", "--queue", queue, "--for", "10ms").stdout
    assert f"node {leader} " in run("Chaos/pause-node", "leader", "--queue", queue, "--for", "10ms").stdout
    assert "no measurement is running" in run(BINARY, "chaos", "mark", "nothing").stderr


def test_compare_reports_the_differing_options_of_runs(cluster, tmp_path):
    pause = ["--", "warren", "chaos", "pause-node", "leader", "--for", 1]
    for rate in (100, 300):
        run("Chaos/measure", "--rate", rate, "--json", tmp_path / f"at-{rate}.json", *pause)
    run("Chaos/failover", "--warmup", 0.2, "--json", tmp_path / "trial.json")
    done = run(BINARY, "compare", *sorted(tmp_path.glob("at-*.json")), "--report", tmp_path / "r.html")
    assert re.search(r"--rate +100 +300", done.stdout) and "the runs differ in --rate." in " ".join(done.stdout.split())
    assert "pause-node (leader), at-300" in (tmp_path / "r.html").read_text()
    assert re.search(r"measured by +measure +failover", run(BINARY, "compare", *tmp_path.glob("at-1*"),
                                                        tmp_path / "trial.json").stdout)
    for file, error in (("r.html", "is not JSON"), ("missing", "cannot be read")):
        done = run(BINARY, "compare", tmp_path / file, check=False)
        assert done.returncode == 1 and error in done.stderr
