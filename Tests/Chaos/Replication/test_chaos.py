"""Faults on real processes: what was confirmed is there, and the cluster comes back by itself."""
import json
import shutil
import subprocess
import time

import pytest

from channels import PERSISTENT
from cluster_state import leader
from leader_faults import kill, make_leader
from local_cluster import NODES, OFFSET, ask, connect, exchange, run, wait_for
from traffic import Publisher, drain, judge


@pytest.mark.long
def test_failover_loses_nothing(cluster, tmp_path):
    report = tmp_path / "failover.json"
    done = run("Chaos/failover", "--fault", "kill", "--trials", 3, "--json", report, timeout=300)
    assert "lost 0" in done.stdout
    assert json.loads(report.read_text())


@pytest.mark.parametrize("lie", ["drop", pytest.param("duplicate", marks=pytest.mark.long), "swap"])
def test_failover_notices_a_lie(tmp_path, lie):
    """A broker that drops, duplicates or swaps one confirmed message is found out."""
    environment = {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "WARREN_PORT_OFFSET": str(OFFSET + 100),
        "WARREN_TEST_SABOTAGE": lie}
    try:
        run("Cluster/up", "--fresh", env=environment)
        done = run("Chaos/failover", "--trials", 1, check=False, env=environment, timeout=180)
        assert done.returncode not in (0, 64, 69), done.stdout + done.stderr
        assert "lost" in done.stdout
    finally:
        run("Cluster/down", env=environment)
        shutil.rmtree(tmp_path / "cluster", ignore_errors=True)


def test_kill_leader_script(queue):
    before = leader(queue)
    publisher = Publisher(before % 3 + 1, queue, "p")
    wait_for(lambda: len(publisher.confirmed) > 100, what="load")
    make_leader(before, queue)
    run("Chaos/kill-leader", queue)
    count = len(publisher.confirmed)
    wait_for(lambda: len(publisher.confirmed) > count + 100, what="confirms after the kill")
    assert leader(queue) != before
    confirmed = publisher.stop()
    run("Cluster/up")
    judge(confirmed, drain(queue, before))


def test_all_nodes_killed_at_once(queue):
    publishers = [Publisher(node, queue, f"p{index}") for index, node in enumerate(NODES * 2)]
    wait_for(lambda: sum(len(publisher.confirmed) for publisher in publishers) > 1000, what="load")
    pids = [run("Cluster/node", node, "pid").stdout.strip() for node in NODES]
    subprocess.run(["kill", "-9", *pids], check=True)
    confirmed = [body for publisher in publishers for body in publisher.stop()]
    run("Cluster/up")
    judge(confirmed, drain(queue))


def test_one_node_down(queue):
    run("Cluster/node", 3, "kill")
    channel = connect(1).channel()
    other = f"{queue}-other"
    channel.queue_declare(other, durable=True)
    channel.confirm_delivery()
    for number in range(100):
        channel.basic_publish("", queue, b"p-%d" % number, PERSISTENT)
    channel.queue_delete(other)
    channel.connection.close()
    run("Cluster/node", 3, "start")
    judge([b"p-%d" % number for number in range(100)], drain(queue, 3))


def test_two_nodes_down_then_one_returns(queue):
    """Without a majority nothing is confirmed and nothing is lost; with it service resumes by itself."""
    publisher = Publisher(1, queue, "p")
    wait_for(lambda: len(publisher.confirmed) > 100, what="load")
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    time.sleep(1)
    count = len(publisher.confirmed)
    time.sleep(2)
    assert len(publisher.confirmed) == count, "a confirm without a majority"
    run("Cluster/node", 2, "start")
    wait_for(lambda: len(publisher.confirmed) > count + 10, what="confirms after the second node came back")
    confirmed = publisher.stop()
    run("Cluster/node", 3, "start")
    judge(confirmed, drain(queue))


def test_a_lost_majority_is_told(queue):
    """To those who send clients, who watch, and who read the log."""
    channel = connect(1).channel()
    channel.confirm_delivery()
    for number in range(3):
        channel.basic_publish("", queue, b"p-%d" % number, PERSISTENT)
    channel.connection.close()
    known = len(run("Cluster/node", 1, "log").stdout)
    for node in (2, 3):
        run("Cluster/node", node, "kill")

    def ready():
        return exchange(1, "health/checks/ready-to-serve-clients")

    def is_logged(words):
        return words in run("Cluster/node", 1, "log").stdout[known:]

    wait_for(lambda: ready()[0] == 503, what="the check's failure")
    assert b"cannot reach a leader" in ready()[1]
    assert ask("overview", 1)["queue_totals"]["messages"] >= 3
    wait_for(lambda: is_logged("unavailable because there is no leader"), what="a line in the log")
    run("Cluster/node", 2, "start")
    wait_for(lambda: ready()[0] == 200, what="readiness")
    wait_for(lambda: is_logged("all queues and the metadata have a leader again"), what="a line in the log")
    run("Cluster/node", 3, "start")
    judge([b"p-%d" % number for number in range(3)], drain(queue))


def test_consumers_keep_their_deliveries(queue):
    """A leader change takes nothing from a consumer on a surviving node: no redelivery, its acks count."""
    first = leader(queue)
    survivor = next(node for node in NODES if node != first)
    channel = connect(survivor).channel()
    channel.confirm_delivery()
    for number in range(50):
        channel.basic_publish("", queue, b"p-%d" % number, PERSISTENT)
    channel.basic_qos(prefetch_count=20)
    got = []
    channel.basic_consume(queue, lambda _c, method, _p, body: got.append((method, body)))
    while len(got) < 20:
        channel.connection.process_data_events(time_limit=0.1)
    make_leader(first, queue)
    kill(first)
    channel.basic_ack(got[19][0].delivery_tag, multiple=True)
    while len(got) < 40:
        channel.connection.process_data_events(time_limit=0.1)
    channel.basic_ack(got[39][0].delivery_tag, multiple=True)
    while len(got) < 50:
        channel.connection.process_data_events(time_limit=0.1)
    channel.basic_ack(0, multiple=True)
    assert [body for _, body in got] == [b"p-%d" % number for number in range(50)]
    assert not any(method.redelivered for method, _ in got)
    assert channel.queue_declare(queue, passive=True).method.message_count == 0
    channel.connection.close()


def test_graceful_stop_hands_leaderships_over(queue):
    first = leader(queue)
    survivor = next(node for node in NODES if node != first)
    publisher = Publisher(survivor, queue, "p")
    wait_for(lambda: len(publisher.confirmed) > 100, what="load")
    run("Cluster/node", first, "stop")
    count = len(publisher.confirmed)
    wait_for(lambda: len(publisher.confirmed) > count + 100, what="confirms after the stop")
    judge(publisher.stop(), drain(queue, survivor))


def test_scripts_say_why_they_cannot_act(cluster):
    for command in (("Chaos/kill-leader", "no-such-queue"), ("Chaos/kill-node", "9"), ("Cluster/node", "9", "start")):
        done = run(*command, check=False)
        assert done.returncode != 0
        assert done.stderr.strip()
