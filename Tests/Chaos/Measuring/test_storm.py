"""A short storm leaves everything in order, and finds out a broker that lies once."""
import json
import os
import shutil
import signal
import subprocess

import pytest

from builds import names_the_build
from fault_scripts import KINDS
from local_cluster import OFFSET, ask, exchange, run, wait_for
from single import ROOT


@pytest.mark.long
def test_a_storm_passes(cluster, tmp_path):
    report = tmp_path / "storm.json"
    kinds = () if os.geteuid() == 0 else ("--faults", KINDS)
    page = tmp_path / "storm.html"
    done = run(
        "Chaos/storm", "--for", 20, "--seed", 1, "--json", report, "--report", page, *kinds, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "lost 0, unexplained duplicates 0, order violations 0, acks undone 0" in done.stdout
    assert names_the_build(done.stdout)
    counts = json.loads(report.read_text())
    assert counts["ok"] and counts["faults"] >= 3 and counts["confirmed"] > 1000
    assert counts["delivered"] >= counts["confirmed"]
    assert f"lost none of {counts['messages']:,} messages" in page.read_text()
    assert "<code>Chaos/storm --for 20 --seed 1 " in page.read_text() and "wait for a confirm" in page.read_text()
    assert all(len(line) <= 100 for line in done.stdout.splitlines() if str(tmp_path) not in line), done.stdout
    assert counts["metadata_steps"] > 20 and counts["metadata_came_back"] == 0
    left = ask("vhosts") + ask("policies") + ask("exchanges/%2F") + ask("queues/%2F")
    assert not [thing["name"] for thing in left if thing["name"].startswith("storm-")]


@pytest.mark.long
def test_a_storm_notices_metadata_that_nobody_asked_for(cluster, tmp_path):
    """What somebody else does behind its back looks to a storm like a command that takes effect twice."""
    def mine(path):
        return [thing for thing in ask(path) if "storm-" in thing.get("source", thing.get("name", ""))]

    report = tmp_path / "storm.json"
    storm = subprocess.Popen(
        [ROOT / "Chaos/storm", "--for", "20", "--seed", "5", "--faults", "disconnect", "--json", report],
        stdout=subprocess.PIPE, text=True)
    for line in storm.stdout:
        if "healed" in line:
            break
        if "disconnect a client" not in line:
            continue
        for host in mine("vhosts"):
            exchange(1, f"vhosts/{host['name']}", method="DELETE")
        for bound in mine("bindings/%2F"):
            ends = f"{bound['source']}/q/{bound['destination']}/{bound['properties_key']}"
            exchange(2, f"bindings/%2F/e/{ends}", method="DELETE")
        for policy in mine("policies/%2F"):
            policy["definition"] = {"max-length": 2}
            exchange(3, f"policies/%2F/{policy['name']}", json.dumps(policy).encode(), "PUT")
    text, _ = storm.communicate(timeout=120)
    assert storm.returncode == 1, text
    counts = json.loads(report.read_text())
    assert not counts["ok"] and counts["metadata_came_back"] > 0 and counts["lost"] > 0
    for kind in ("virtual host storm-", "binding of storm-", "policy storm-"):
        assert any(kind in note for note in counts["notes"]), text


def test_a_storm_leaves_metadata_alone_when_told(cluster, tmp_path):
    report = tmp_path / "storm.json"
    run("Chaos/storm", "--for", 1, "--faults", "disconnect", "--metadata", 0, "--json", report)
    assert json.loads(report.read_text())["metadata_steps"] == 0


def test_a_storm_on_queues_with_rules_passes(cluster, tmp_path):
    report = tmp_path / "storm.json"
    kinds = () if os.geteuid() == 0 else ("--faults", KINDS)
    done = run(
        "Chaos/storm", "--for", 20, "--seed", 4, "--features", "all", "--queues", 1, "--json", report, *kinds,
        "--rate", 2300, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    counts = json.loads(report.read_text())
    assert counts["ok"] and counts["rules_broken"] == 0 and counts["lengths_measured"] > 10
    assert set(counts["dead_letters"]) == {"expired", "maxlen", "delivery_limit"}
    assert counts["nacks"] > 0


@pytest.mark.parametrize("lie, word", [
    pytest.param("drop", "lost", marks=pytest.mark.long),
    ("duplicate", "duplicates"),
    pytest.param("swap", "order violations", marks=pytest.mark.long),
])
def test_a_storm_notices_a_lie(tmp_path, lie, word):
    environment = {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "WARREN_PORT_OFFSET": str(OFFSET + 100),
        "WARREN_TEST_SABOTAGE": lie}
    try:
        run("Cluster/up", "--fresh", env=environment)
        done = run(
            "Chaos/storm", "--for", 5, "--seed", 2, "--faults", KINDS, check=False, env=environment, timeout=300)
        assert done.returncode == 1, done.stdout + done.stderr
        verdict = done.stdout.splitlines()[-1]
        assert f"{word} 0" not in verdict and word in verdict, done.stdout
        assert verdict.startswith("lost 0,") == (lie != "drop"), done.stdout
    finally:
        run("Cluster/down", env=environment)
        shutil.rmtree(tmp_path / "cluster", ignore_errors=True)


def test_an_interrupted_storm_leaves_a_healthy_cluster(cluster):
    storm = subprocess.Popen(
        [ROOT / "Chaos/storm", "--for", "60", "--seed", "3", "--faults", "pause,kill,stop"], stdout=subprocess.PIPE,
        text=True)
    assert " node " in storm.stdout.readline()
    storm.send_signal(signal.SIGINT)
    storm.communicate(timeout=60)
    assert storm.returncode == 130
    status = wait_for(lambda: (found := run("Cluster/status", check=False)).returncode == 0 and found, what="health")
    assert "storm-" not in status.stdout


def test_a_storm_needs_a_cluster(tmp_path):
    done = run("Chaos/storm", "--for", 1, check=False, env={"WARREN_CLUSTER_DIR": str(tmp_path)})
    assert done.returncode == 1 and "Cluster/up" in done.stderr
