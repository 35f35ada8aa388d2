"""Each message checker can fail: removing, changing or duplicating its messages changes its verdict."""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess

import pika
import pytest
from conftest import discard_cluster
from leader_faults import pid_of
from local_cluster import NODES, ask, connect, run, wait_for
from machine import needs_root
from single import ROOT
from waiting import waiter


@contextlib.contextmanager
def channel_at_any_node():
    for node in NODES:
        with contextlib.suppress(pika.exceptions.AMQPConnectionError):
            connection = connect(node)
            break
    with connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


def purge(channel, queue):
    assert channel.queue_purge(queue).method.message_count > 0


def lose_backlog(channel, queue):
    """Recreates the queue, which also removes the unacknowledged messages, like a broker that loses a queue's data."""
    channel.queue_delete(queue)
    channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})


def change_body(channel, queue):
    _, properties, body = wait_for(lambda: (got := channel.basic_get(queue, auto_ack=True))[0] and got)
    channel.basic_publish("", queue, body[:-1] + bytes([body[-1] ^ 0x40]), properties)


def duplicate(channel, queue):
    """Publishes two copies, because the original is redelivered, and a redelivery explains one duplicate."""
    method, properties, body = wait_for(lambda: (got := channel.basic_get(queue))[0] and got)
    for _ in range(2):
        channel.basic_publish("", queue, body, properties)
    channel.basic_reject(method.delivery_tag)


def backlog_of(prefix):
    def find():
        names = (queue["name"] for queue in ask("queues"))
        return next((name for name in names if re.fullmatch(f"{prefix}-.*-backlog", name)), None)

    name = waiter(60, pause=0.02)(find, what="the backlog")
    with channel_at_any_node() as channel:
        wait_for(lambda: channel.queue_declare(name, passive=True).method.message_count >= 300, what="its messages")
    return name


@contextlib.contextmanager
def running_command(tmp_path, script, *arguments):
    """Yields the process, and a function that returns its output and its report once it has ended."""
    report = tmp_path / "report.json"
    with subprocess.Popen(
            [ROOT / script, *map(str, arguments), "--json", report], stdout=subprocess.PIPE, text=True) as process:
        def result():
            output, _ = process.communicate(timeout=200)
            return " ".join(output.split()), json.loads(report.read_text())

        try:
            yield process, result
        finally:
            process.kill()


LONG = pytest.mark.long


@pytest.mark.parametrize("harm, count", [
    (purge, "lost"), pytest.param(lose_backlog, "lost", marks=LONG), pytest.param(change_body, "corrupt", marks=LONG),
    (duplicate, "duplicates_unexplained")])
def test_failover_trial_fails_if_messages_are_tampered_with(cluster, tmp_path, harm, count):
    with running_command(tmp_path, "Chaos/failover", "--warmup", 1) as (process, result):
        queue = backlog_of("failover")
        with channel_at_any_node() as channel:
            harm(channel, queue)
        output, report = result()
    assert process.returncode == 1 and "FAILED" in output and "no confirmed message was lost" not in output
    assert not report["summary"]["ok"] and report["summary"]["integrity"][count] > 0


@pytest.mark.parametrize("harm, count", [
    pytest.param(purge, "lost", marks=LONG), pytest.param(lose_backlog, "lost", marks=LONG),
    pytest.param(change_body, "corrupt", marks=LONG), (duplicate, "duplicates_unexplained")])
def test_storm_fails_if_messages_are_tampered_with(cluster, tmp_path, harm, count):
    with running_command(
            tmp_path, "Chaos/storm", "--for", "2s", "--fault", "disconnect", "--metadata", 0) as (process, result):
        process.stdout.readline()
        queue = backlog_of("storm")
        with channel_at_any_node() as channel:
            harm(channel, queue)
        output, report = result()
    assert process.returncode == 1 and "FAILED" in output and report[count] > 0


@pytest.fixture
def load(cluster):
    def totals():
        return json.loads(run("Cluster/load", "--format", "json", check=False).stdout)

    run("Cluster/load", "on")
    yield totals
    run("Cluster/load", "off", check=False)
    with channel_at_any_node() as channel:
        channel.queue_delete("warren.load")


@pytest.mark.parametrize("harm", [purge, pytest.param(lose_backlog, marks=LONG), change_body])
def test_load_fails_if_messages_are_tampered_with(load, harm):
    running = run("Cluster/load").stdout
    assert " at risk. The verdict is unknown" in running and "0 lost" not in running and load()["verdict"] == "unknown"
    assert wait_for(lambda: (totals := load())["pending"] == 0 and totals)["backlog"] == 200
    with channel_at_any_node() as channel:
        harm(channel, "warren.load")
    if harm is not lose_backlog:
        wait_for(lambda: load()["verdict"] == "lost", what="the verdict")
    done = run("Cluster/load", "off", check=False)
    assert done.returncode == 1 and " 0 lost" not in done.stdout


def test_a_kill_under_the_load_accounts_for_the_messages_at_risk(load):
    output = run("Chaos/kill-leader", "warren.load").stdout
    assert re.search(r"at risk: 2\d\d, all delivered, 0 lost", output), output
    run("Chaos/heal")
    with channel_at_any_node() as channel:
        purge(channel, "warren.load")
    output = run("Chaos/kill-leader", "warren.load").stdout
    assert "at risk" in output and " 0 lost" not in output, output


@contextlib.contextmanager
def processes_paused(processes):
    for process in processes:
        os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            os.kill(process, signal.SIGCONT)


@pytest.mark.parametrize("limit, status", [pytest.param("60s", 0, marks=LONG), ("1500ms", 1)])
def test_outage_during_the_nodes_restart_is_reported(cluster, tmp_path, limit, status):
    """The outage must have a measurable length, so this test waits for a fixed time."""
    processes = {node: pid_of(node) for node in NODES}
    page = tmp_path / "report.html"
    with running_command(
            tmp_path, "Chaos/failover", "--warmup", 1, "--max-outage", limit, "--report", page) as (probe, result):
        victim = waiter(60, pause=0.01)(lambda: next((node for node in NODES if pid_of(node) != processes[node]), None))
        with processes_paused(
                [processes[node] for node in NODES if node != victim]), pytest.raises(subprocess.TimeoutExpired):
            probe.wait(2.5)
        output, report = result()
    trial = report["trials"][0]
    assert probe.returncode == status and trial["longest_outage_ms"] < trial["after_restart"]["longest_confirm_gap_ms"]
    assert min(trial["longest_waits"][f"{kind}_ms"] for kind in ("confirm", "delivery", "declare", "bind")) > 2_000
    assert ("more than --max-outage" in output) if status else re.search(r"Longest client wait.* [\d.]+ s", output)
    assert "over the whole of trial 1" in page.read_text() and ">return<" in page.read_text()


@pytest.mark.long
def test_a_storm_waits_for_the_end_of_its_last_outage(cluster, tmp_path):
    processes = [pid_of(node) for node in NODES]
    with running_command(
            tmp_path, "Chaos/storm", "--for", "10ms", "--faults", "disconnect", "--seed", 1) as (storm, result):
        storm.stdout.readline()
        with processes_paused(processes), pytest.raises(subprocess.TimeoutExpired):
            storm.wait(5)
        _, report = result()
    assert report["ok"] and report["longest_outage"]["seconds"] > 4.5 and report["at_risk"] >= 400


@pytest.fixture
def start_with_load(request):
    def start(env=None):
        run("Cluster/up", "--fresh", env=env)
        run("Cluster/load", "on", env=env)

    yield start
    discard_cluster(request)


@needs_root
@pytest.mark.parametrize("cuts", [2, pytest.param(20, marks=LONG)])
def test_power_cuts_of_all_nodes_lose_nothing(start_with_load, cuts):
    start_with_load()
    for _ in range(cuts):
        assert "all delivered, 0 lost" in run("Chaos/cut-power", "all").stdout
    assert " 0 lost" in run("Cluster/load", "off").stdout


@needs_root
def test_power_cut_exposes_missing_fsyncs(start_with_load, tmp_path):
    library = tmp_path / "no-sync.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("no-sync.c")], check=True)
    without_syncs = {"LD_PRELOAD": str(library), "WARREN_START_TIMEOUT": "10"}
    start_with_load(without_syncs)
    done = run("Chaos/cut-power", "all", env=without_syncs, check=False)
    assert done.returncode == 1 and "Cut the power" in done.stdout and "0 lost" not in done.stdout
