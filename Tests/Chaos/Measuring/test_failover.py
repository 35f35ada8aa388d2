"""The failover probe with each of its faults, for a few trials: it measures, heals, and tells a regression."""
import contextlib
import ctypes
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

from builds import names_the_build
from cluster_state import leader
from leader_faults import kill, make_leader
from local_cluster import CLUSTER, NODES, OFFSET, ask, exchange, is_healthy, run, wait_for, warren
from machine import needs_root
from single import ROOT
from waiting import waiter

# The default run measures a pause in the test of regressions, and a stop in test_reports.py.
FAULTS = [
    "kill", *(pytest.param(fault, marks=pytest.mark.long) for fault in ("pause", "stop")),
    *(pytest.param(fault, marks=needs_root) for fault in ("partition", "stall")),
    pytest.param("power", marks=[needs_root, pytest.mark.long])]


def measure(tmp_path, *arguments, check=True):
    """Runs the probe; what it printed and its report."""
    report = tmp_path / "report.json"
    done = run("Chaos/failover", "--json", report, *arguments, check=check, timeout=300)
    return done, json.loads(report.read_text())


def drop_rules():
    if not shutil.which("iptables-save"):
        return []
    rules = subprocess.run(["iptables-save", "-t", "filter"], capture_output=True, text=True).stdout
    return [rule for rule in rules.splitlines() if f"warren +{OFFSET} " in rule]


def paused():
    """Reads the nodes' files, because three scripts can take longer than a pause lasts."""
    for node in NODES:
        with contextlib.suppress(OSError):
            pid = (CLUSTER / f"node-{node}/pid").read_text().strip()
            if open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split()[0] == "T":
                return node
    return None


def descriptors(thread):
    """Returns what the descriptors in a thread's table refer to."""
    targets = set()
    for link in (thread / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.add(os.readlink(link))
    return targets


def heartbeat_thread(process):
    for thread in (process / "task").iterdir():
        with contextlib.suppress(OSError):
            if (thread / "comm").read_text() == "heartbeats\n":
                return thread
    return None


def test_heartbeat_connections_close_with_their_thread_and_the_lock_with_the_process(cluster):
    close_range, unused = 436, 2**31 - 1
    if ctypes.CDLL(None).syscall(close_range, unused, unused, 0) != 0:
        pytest.skip("needs close_range")
    process = pathlib.Path("/proc", (CLUSTER / "node-2/pid").read_text().strip())
    thread = wait_for(lambda: heartbeat_thread(process), what="the heartbeat thread")
    wait_for(
        lambda: len(descriptors(thread) - descriptors(process)) == 2 * (len(NODES) - 1),
        what="two private connections for each peer")
    data = (CLUSTER / "node-2/data").resolve()
    # A copy of any other file would keep its space after it is deleted.
    assert {target for target in descriptors(thread) if target.startswith(f"{data}/")} == {f"{data}/lock"}
    assert f"{data}/lock" in descriptors(process)


@pytest.mark.parametrize("fault", FAULTS)
def test_each_fault_is_measured_and_healed(cluster, tmp_path, fault):
    picture = tmp_path / "report.svg"
    done, report = measure(tmp_path, "--fault", fault, "--trials", 2, "--svg", picture)
    assert "lost 0, duplicates 0, reordered 0" in done.stdout and names_the_build(done.stdout)
    assert report["fault"] == fault and report["summary"]["ok"] and len(report["trials"]) == 2
    for trial in report["trials"]:
        stages = trial["stages"]
        assert stages["complete"] and 0 <= stages["noticed_ms"] <= stages["elected_ms"] <= stages["first_commit_ms"]
        assert trial["unavailability_ms"] > 0 and trial["clients_ms"] >= 0
        assert sum(trial["outage_stages"].values()) == pytest.approx(trial["unavailability_ms"], abs=0.01)
        assert trial["at_risk"] > 1_000 and trial["after_restart"]["caught_up_ms"] > trial["after_restart"]["began_ms"]
        missing = [kind for kind, wait in trial["longest_waits"].items() if wait is None]
        assert missing == (["held_ms"] if fault == "stall" else [])
        assert trial["before_fault"]["longest_waits"]["confirm_ms"] > 0
        timeline = trial["timeline"]
        assert timeline["old_leader"].startswith(f"warren-{trial['leader']}") and len(timeline["lanes"]) == len(NODES)
    assert "Timeline of the faster trial" in done.stdout and "is elected" in done.stdout
    assert f"cluster.failure_timeout is {report['failure_timeout_ms']:,} ms" in done.stdout
    assert picture.read_text().startswith("<svg ") and "election" in picture.read_text()
    assert not drop_rules() and paused() is None
    wait_for(is_healthy, what="a healthy cluster")


@pytest.mark.parametrize("fault", [pytest.param("kill", marks=pytest.mark.long), "pause"])
def test_clients_on_the_leader_take_the_next_address(cluster, tmp_path, fault):
    _, report = measure(tmp_path, "--fault", fault, "--clients", "leader", "--trials", 1)
    trial = report["trials"][0]
    assert trial["ok"] and trial["publisher_reconnects"] >= 1 and trial["consumer_reconnects"] >= 1


def test_the_failovers_of_a_queue_are_listed(queue):
    old = leader(queue)
    survivor = old % len(NODES) + 1

    def listed(*arguments):
        return warren("queue", "failovers", queue, *arguments, node=survivor).stdout

    def replacements():
        return [one for one in json.loads(listed("--format", "json")) if one["old_leader"].startswith(f"warren-{old}")]

    make_leader(old, queue)
    kill(old)
    try:
        wait_for(replacements, what="a failover")
        timeline, text = replacements()[-1], listed()
    finally:
        run("Cluster/node", old, "start")
    assert f"term {timeline['term']}: the leader changed from warren-{old} to " in text
    assert "Clock uncertainty" in text and "asks for votes" in text and names_the_build(text)
    missing = warren("queue", "failovers", "no such", node=survivor, check=False)
    assert missing.returncode == 1 and "there is no queue 'no such'" in missing.stderr


@pytest.mark.long
def test_all_queues_are_led_again(cluster, tmp_path):
    done, report = measure(tmp_path, "--queues", 100, "--trials", 1)
    stages = report["trials"][0]["stages"]
    # The leaders are spread: about a third of the queues lost theirs, on each survivor.
    assert stages["complete"] and stages["queues"] >= 25 and stages["all_led_ms"] >= stages["noticed_ms"]
    assert "All 100 queues had a leader" in done.stdout


def test_a_leader_that_goes_before_its_fault_is_no_trial(cluster):
    """Its node would be killed for nothing, and the outage of a queue that goes on would be waited for."""
    probe = subprocess.Popen([ROOT / "Chaos/failover", "--trials", "1"], stdout=subprocess.PIPE, text=True)
    try:
        # The fault follows soon after the consumer, so these polls must not slow down.
        name, members, first = waiter(60, pause=0.01)(
            lambda: next(((queue["name"], queue["members"], queue.get("leader")) for queue in ask("queues")
                          if re.fullmatch(r"failover-\w+-1", queue["name"]) and queue.get("consumers")), None),
            what="a trial's consumer")
        other = next(member for member in members if member != first)
        assert exchange(2, f"queues/quorum/%2F/{name}/transfer", json.dumps({"node": other}).encode())[0] == 204
        output, _ = probe.communicate(timeout=120)
    finally:
        probe.kill()
    assert probe.returncode == 0 and "Repeating trial 1" in output and "lost 0, " in output, output


def test_a_regression_fails_the_run(cluster, tmp_path):
    _, report = measure(tmp_path, "--fault", "pause", "--trials", 1)
    baseline = tmp_path / "baseline.json"
    baseline.write_text(json.dumps(report))
    done, _ = measure(tmp_path, "--fault", "pause", "--trials", 1, "--baseline", baseline, "--tolerance", 1000)
    assert "compared with the baseline" in done.stdout and "REGRESSION" not in done.stdout
    report["summary"]["unavailability_ms"].update({"p50": 1, "p99": 1})
    baseline.write_text(json.dumps(report))
    done, _ = measure(tmp_path, "--fault", "pause", "--trials", 1, "--baseline", baseline, check=False)
    assert done.returncode == 1 and "REGRESSION" in done.stdout
    done = run("Chaos/failover", "--baseline", __file__, check=False)
    assert done.returncode == 64 and f"--baseline: {__file__} is not JSON" in done.stderr


def test_real_conditions_take_effect_and_end_with_the_run(alone, tmp_path):
    conditions = ["--rate", 200, "--backlog", 3_000, "--latency", "5ms", "--sync-time", "20ms", "--warmup", "500ms"]
    done, report = measure(tmp_path, *conditions, "--faults", "Kill-Leader", "--details")
    said = " ".join(done.stdout.split())
    assert "200 messages of 64 bytes per second, a backlog of 3,000 and syncs that take 20.0 ms longer" in said
    assert "delay of 5 ms" in said and report["network"] == {"method": "relay", "latency_ms": 5}
    trial = report["trials"][0]
    assert trial["at_risk"] > 3_000 and trial["before_fault"]["latency"]["p50_ms"] >= 30
    assert "There was nothing to heal" in run("Chaos/heal").stdout


@pytest.mark.parametrize("fault, is_made, interruption", [
    ("pause", paused, signal.SIGHUP), pytest.param("pause", paused, signal.SIGINT, marks=pytest.mark.long),
    pytest.param("partition", drop_rules, signal.SIGINT, marks=[needs_root, pytest.mark.long])])
def test_an_interrupted_run_heals(cluster, fault, is_made, interruption):
    probe = subprocess.Popen(
        [ROOT / "Chaos/failover", "--fault", fault, "--trials", "1"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, start_new_session=True, preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL))
    try:
        wait_for(is_made, seconds=60, what="the fault")
        probe.send_signal(interruption)
        output, _ = probe.communicate(timeout=60)
    finally:
        probe.kill()
    assert probe.returncode == 130, output
    assert not is_made()
    wait_for(is_healthy, what="a healthy cluster")
    assert not [queue["name"] for queue in ask("queues") if queue["name"].startswith("failover-")]


@needs_root
def test_a_killed_probe_leaves_no_cut(cluster):
    """What makes the cut heals when nobody holds its input any more."""
    probe = subprocess.Popen(
        [ROOT / "Chaos/failover", "--fault", "partition", "--trials", "1"], stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL)
    try:
        wait_for(drop_rules, seconds=60, what="the fault")
    finally:
        probe.kill()
        probe.wait()
    wait_for(lambda: not drop_rules(), what="the end of the cut")
    wait_for(is_healthy, what="a healthy cluster")


def test_events_tell_who_leads(cluster, queue):
    """The nodes' own record of elections: numbered, and asked for from a number on."""
    def events(node, after=0):
        return ask(f"warren/events?after={after}", node)

    leader = int(wait_for(lambda: run("Cluster/leader", queue, check=False).stdout, what="a leader").split()[0])
    make_leader(leader, queue)
    marks = {node: events(node)["next_sequence"] - 1 for node in NODES}
    kill(leader)
    survivors = [node for node in NODES if node != leader]
    wait_for(
        lambda: any(event["event"] == "committed" and event.get("queue") == queue
                    for node in survivors for event in events(node, marks[node])["events"]), what="a new leader")
    for node in survivors:
        answer = wait_for(lambda: (lambda found: found if found["leaderless_groups"] == 0 else None)(
            events(node, marks[node])), what="leaders for all")
        numbers = [event["sequence"] for event in answer["events"]]
        assert numbers == list(range(marks[node] + 1, answer["next_sequence"]))
        suspicion = next(event for event in answer["events"] if event["event"] == "node_suspected")
        assert suspicion["reason"] == "link_reset" and suspicion["node"].startswith(f"warren-{leader}@")
        assert any(event["event"] == "all_led" for event in answer["events"])
        # The shards report to the main loop, so only the events of one group are numbered in the order of their times.
        for group in {event["group"] for event in answer["events"] if "group" in event}:
            times = [event["microseconds"] for event in answer["events"] if event.get("group") == group]
            assert times == sorted(times)
        times = [event["microseconds"] for event in answer["events"]]
        assert max(times) <= answer["microseconds"]
        if os.environ.get("WARREN_SHARDS", "1") == "1":
            assert times == sorted(times)
