"""Maintenance that relies only on the health checks.

A node can be stopped safely once `warren check ready` passes on the last restarted node and `warren check quorum`
passes on the node to be stopped.
"""
import concurrent.futures
import itertools
import os
import re
import shutil
import socket
import subprocess
import threading
import time

import pika
import pytest

from channels import PERSISTENT, confirming
from cluster_state import have_three_voters
from data_directories import directory
from http_requests import http_request
from last_node import count, recover
from local_cluster import CLUSTER, NODES, ask, connect, exchange, http_port, run, wait_for, warren
from machine import needs_root
from single import BINARY, ROOT
from traffic import PUBLISH_INTERVAL, drain, fill, judge, short

# The messages have 1 MB each, so that copying them takes longer than a node's start.
MESSAGES = int(os.environ.get("WARREN_PROBE_MESSAGES", "300"))
SMALL_QUEUES = [f"small-{number}" for number in range(20)]


class FailoverPublisher(threading.Thread):
    """Publishes with confirms to all queues in turn, and reconnects to the next node after a failure.

    Each connection uses its own prefix in the bodies.
    """

    def __init__(self, queues):
        super().__init__(daemon=True)
        self.queues, self.stopped = queues, threading.Event()
        self.confirmed, self.count = {queue: [] for queue in queues}, 0
        self.start()

    def run(self):
        for attempt in itertools.count():
            try:
                self.publish(NODES[attempt % len(NODES)], b"t%d" % attempt)
            except (pika.exceptions.AMQPError, OSError):
                self.stopped.wait(0.05)
            if self.stopped.is_set():
                return

    def publish(self, node, prefix):
        connection = connect(node, socket_timeout=5)
        try:
            channel = confirming(connection)
            for number in itertools.count():
                if self.stopped.wait(PUBLISH_INTERVAL):
                    return
                queue, body = self.queues[number % len(self.queues)], b"%s-%d" % (prefix, number)
                channel.basic_publish("", queue, body, PERSISTENT)
                self.confirmed[queue].append(body)
                self.count += 1
        finally:
            if connection.is_open:
                connection.close()

    def await_confirms(self):
        count = self.count
        wait_for(lambda: self.count > count + 100, what="confirms")

    def stop(self):
        self.stopped.set()
        self.join(60)
        assert not self.is_alive()
        return self.confirmed


def health_check_failure(probe, node):
    """Returns None if the check passes, and otherwise the reason."""
    done = warren("check", probe, node=node, check=False)
    return None if done.returncode == 0 else done.stderr.strip() or f"exit {done.returncode}"


def await_check(probe, node, seconds=300):
    """Repeats the check until it passes, and returns the reasons of the earlier failures."""
    reasons, deadline = [], time.monotonic() + seconds
    while reason := health_check_failure(probe, node):
        assert time.monotonic() < deadline, f"'check {probe}' of node {node} after {seconds} s: {reason}"
        reasons.append(reason)
        time.sleep(0.1)
    return reasons


def configure(node, changes):
    """Changes settings in a node's configuration file. They take effect at its next start."""
    file = CLUSTER / f"node-{node}" / "warren.conf"
    text = file.read_text()
    for key, value in changes.items():
        line = f"{key} = {value}".replace("\\", r"\\")
        text, count = re.subn(rf"^{re.escape(key)} = .*$", line, text, flags=re.MULTILINE)
        assert count == 1, f"{key} in {file}"
    file.write_text(text)


def restart(node, changes):
    run("Cluster/node", node, "stop")
    configure(node, changes)
    run("Cluster/node", node, "start", "--no-wait")


def missing_links(node):
    """Maps each running node to the peers that it has no link with, as reported by `node`."""
    return {one["id"]: one.get("not_linked") for one in ask("nodes", node) if one["running"]}


@pytest.mark.long
def test_replacing_all_disks_in_turn_loses_no_message(alone):
    expected = fill(SMALL_QUEUES, 2_000)
    channel = connect(1).channel()
    channel.queue_declare("large", durable=True)
    channel.confirm_delivery()
    expected["large"] = [b"l-%d" % number for number in range(MESSAGES)]
    for body in expected["large"]:
        channel.basic_publish("", "large", body + b"-" + bytes(1_000_000), PERSISTENT)
    channel.connection.close()
    publisher = FailoverPublisher([*SMALL_QUEUES, "large"])
    publisher.await_confirms()
    for node in NODES:
        await_check("quorum", node)
        run("Cluster/node", node, "kill")
        shutil.rmtree(directory(node))
        run("Cluster/node", node, "start", "--no-wait")
        reasons = await_check("ready", node)
        catching_up = [reason for reason in reasons if "queues have caught up" in reason]
        assert catching_up, f"node {node} was ready before its copies could be: {reasons}"
        print(f"node {node}: {len(reasons)} times no, at last: {reasons[-1]}")
        publisher.await_confirms()
    assert have_three_voters(["large", *SMALL_QUEUES])
    for queue, bodies in publisher.stop().items():
        expected[queue] += bodies
    # Kill one more node, to show that the new disks hold complete replicas.
    await_check("quorum", 1)
    run("Cluster/node", 1, "kill")
    for queue, bodies in expected.items():
        judge(bodies, short(drain(queue, 2)))


def test_checks_name_a_queue_whose_only_replica_is_lost(alone):
    """No peer can refill the queue, so the node stays unready until an operator deletes it."""
    fill(["whole"], 10)
    channel = connect(3).channel()
    channel.queue_declare("alone", durable=True, arguments={"x-quorum-initial-group-size": 1})
    channel.connection.close()
    assert "alone" in health_check_failure("quorum", 3)
    run("Cluster/node", 3, "kill")
    shutil.rmtree(directory(3))
    run("Cluster/node", 3, "start", "--no-wait")
    wait_for(
        lambda: "1 of 2 queues have caught up" in (health_check_failure("ready", 3) or ""), what="all but one copy")
    assert "restore the old directory, or delete them: queue 'alone' in vhost '/'" in health_check_failure("ready", 3)
    status = warren("status", node=1, check=False)
    assert status.returncode == 1 and "rejoining 1/2" in status.stdout
    warren("queue", "delete", "alone", node=1)
    await_check("ready", 3, seconds=20)
    wait_for(lambda: warren("status", node=1, check=False).returncode == 0, what="a healthy cluster")


def test_rolling_change_of_a_peer_port_loses_no_message(alone):
    """The other nodes still have the old port in their configuration until they are restarted in turn."""
    queues = ["a", "b", "c"]
    expected = fill(queues, 300)
    key = "cluster_formation.classic_config.nodes.3"
    with socket.socket() as probe:
        probe.bind(("127.0.0.3", 0))
        change = {key: f"warren-3@127.0.0.3:{probe.getsockname()[1]}"}
    publisher = FailoverPublisher(queues)
    publisher.await_confirms()
    await_check("quorum", 3)
    restart(3, change)
    deadline = time.monotonic() + 60
    while health_check_failure("ready", 3):
        assert time.monotonic() < deadline, "node 3 does not get ready by itself"
        # Established links stay up, so if the quorum check has passed, all links must be there now.
        if health_check_failure("quorum", 1) is None:
            missing = missing_links(1)
            assert 3 in missing and not any(missing.values()), f"node 1 was let go: {missing}"
    # Once the quorum check passes, the next node can stop and the other two keep confirming.
    for node in (1, 2):
        await_check("quorum", node)
        run("Cluster/node", node, "stop")
        publisher.await_confirms()
        configure(node, change)
        run("Cluster/node", node, "start", "--no-wait")
        await_check("ready", node)
    await_check("quorum", 3)
    confirmed = publisher.stop()
    for queue in queues:
        judge(expected[queue] + confirmed[queue], drain(queue, 3))


def start_stop_hook(node, *options):
    """Starts the first command of the chart's preStop hook."""
    return subprocess.Popen(
        [BINARY, "await-online-quorum-plus-one", "--before-stop", "--timeout", "60", *options,
         "--node", f"http://127.0.0.1:{http_port(node)}"], stderr=subprocess.PIPE, text=True)


@pytest.fixture
def spare_quorum(alone):
    """A cluster with a queue, in which any one node may stop."""
    fill(["q"], 10)
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="all features")
    for node in NODES:
        await_check("quorum", node)


def test_no_second_node_may_stop_while_one_is_drained(spare_quorum):
    warren("drain", node=1)
    for node in (2, 3):
        assert "(drained: warren-1@" in (health_check_failure("quorum", node) or "passed")
        for check in ("quorum", "node-is-quorum-critical"):
            assert exchange(node, f"health/checks/{check}")[0] == 503
    waited = warren("await-online-quorum-plus-one", "--timeout", 1, node=2, check=False)
    assert waited.returncode == 1 and "(drained: warren-1@" in waited.stderr
    # The drained node itself may stop.
    await_check("quorum", 1, seconds=20)
    with start_stop_hook(1) as hook:
        assert hook.stderr.read() == "" and hook.wait() == 0
    # A hook waits for a drained node as long as for one that is down.
    with start_stop_hook(2, "--down-timeout", "1") as hook:
        assert re.fullmatch(".*waiting for .*: drained: warren-1@.*\n.*giving up on .*'q'.*\n", hook.stderr.read())
        assert hook.wait() == 0
    with start_stop_hook(2) as hook:
        assert hook.stderr.readline().startswith("warren: waiting for")
        warren("revive", node=1)
        assert "giving up" not in hook.stderr.read() and hook.wait() == 0
    await_check("quorum", 3, seconds=20)


def test_no_second_node_may_stop_while_one_waits_for_its_clients_to_leave(spare_quorum):
    # This client never answers `connection.close`, so the node keeps replicating for some seconds after the signal.
    client = connect(1)
    with concurrent.futures.ThreadPoolExecutor(1) as operator:
        stopping = operator.submit(run, "Cluster/node", 1, "stop")
        wait_for(lambda: health_check_failure("quorum", 2), what="an objection")
        assert ask("nodes", 2)[0].get("being_drained")
        stopping.result()
    del client


def test_a_hook_waits_for_a_crashed_node_beside_a_drained_one(spare_quorum):
    warren("drain", node=3)
    run("Cluster/node", 2, "kill")
    wait_for(lambda: exchange(1, "health/checks/ready-to-serve-clients")[0] == 200, what="a leader")
    with start_stop_hook(1, "--down-timeout", "1") as hook:
        assert "giving up" in hook.stderr.read() and hook.wait() == 0


def test_a_request_from_elsewhere_announces_no_stop(spare_quorum):
    url = f"http://127.0.0.1:{http_port(2)}/api/warren/stop-obstacles?stopping=true"
    for headers, is_stopping in (({"X-Forwarded-For": "192.0.2.1"}, False), ({}, True)):
        assert http_request(None, url, headers=headers)[0] == 200
        assert bool(ask("nodes", 1)[1].get("about_to_stop")) == is_stopping


@pytest.mark.parametrize("first_node", ["drained", "gone"])
def test_stop_hooks_do_not_wait_for_each_other_when_all_nodes_stop(spare_quorum, first_node):
    """When a StatefulSet is deleted, one pod's hook can have drained its node before the other hooks begin."""
    def finish(node, hook):
        with hook:
            assert hook.wait(20) == 0
        warren("drain", node=node)
        run("Cluster/node", node, "stop")

    warren("drain", node=1)
    second = start_stop_hook(2)
    assert second.stderr.readline().startswith("warren: waiting for")
    if first_node == "gone":
        run("Cluster/node", 1, "stop")
    with concurrent.futures.ThreadPoolExecutor(2) as kubelet:
        list(kubelet.map(finish, (2, 3), (second, start_stop_hook(3))))


def make_certificate(folder, name):
    """Creates a self-signed certificate, and returns it as PEM."""
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-subj", f"/CN={name}", "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.pem"],
        check=True, capture_output=True)
    return (folder / f"{name}.pem").read_text()


@pytest.fixture
def tls_folder(tmp_path):
    """Starts a cluster with TLS between its nodes, and yields the folder of its certificates."""
    (tmp_path / "authorities.pem").write_text(make_certificate(tmp_path, "old"))
    (tmp_path / "settings").write_text("".join(
        f"cluster.ssl_options.{key} = {tmp_path / name}\n"
        for key, name in (("cacertfile", "authorities.pem"), ("certfile", "old.pem"), ("keyfile", "old.key"))))
    run("Cluster/up", "--fresh", "--config", tmp_path / "settings")
    yield tmp_path
    run("Cluster/up", "--fresh")


def test_checks_fail_while_a_node_has_an_untrusted_certificate(tls_folder):
    """Heartbeats need no certificate, so the node appears to be up, but it cannot replicate."""
    expected = fill(["q"], 100)
    new_certificate = make_certificate(tls_folder, "new")
    await_check("quorum", 3)
    restart(3, {
        "cluster.ssl_options.certfile": tls_folder / "new.pem", "cluster.ssl_options.keyfile": tls_folder / "new.key"})
    wait_for(lambda: all(3 in missing_links(node) for node in (1, 2)), what="heartbeats of node 3")
    for node in (1, 2):
        reason = health_check_failure("quorum", node)
        assert reason and "with warren-3@" in reason, reason
    # Without a connection to its peers, node 3 may not know their names.
    assert re.search(r"not connected to (node|warren)-1", health_check_failure("ready", 3))
    status = warren("status", node=1, check=False)
    assert status.returncode == 1, status.stdout
    assert "warren-1 and warren-3 are not connected" in status.stdout.splitlines()[-1], status.stdout

    # Trust both certificates on all nodes. The nodes reload the file by themselves.
    with open(tls_folder / "authorities.pem", "a") as authorities:
        authorities.write(new_certificate)
    await_check("ready", 3, seconds=60)
    await_check("quorum", 1, seconds=60)
    run("Cluster/node", 1, "kill")
    channel = confirming(connect(2))
    channel.basic_publish("", "q", b"n-0", PERSISTENT)
    channel.connection.close()
    judge([*expected["q"], b"n-0"], drain("q", 3))


def test_a_node_whose_peers_only_send_heartbeats_is_not_in_a_majority(tls_folder):
    make_certificate(tls_folder, "new")
    untrusted = {
        "cluster.ssl_options.certfile": tls_folder / "new.pem", "cluster.ssl_options.keyfile": tls_folder / "new.key"}
    for node, is_in_majority in ((3, True), (2, False)):
        restart(node, untrusted)
        wait_for(lambda: len(missing_links(1)) == 3, what="heartbeats of all nodes")
        health = ask("warren/health", 1)
        assert (health["unreachable"], health["in_majority"]) == ([], is_in_majority)


@needs_root
@pytest.mark.parametrize("declared", [pytest.param("before", marks=pytest.mark.long), "meanwhile"])
def test_restarted_node_is_ready_only_after_it_has_caught_up(alone, declared):
    run("Chaos/slow-disk", 3, "--prepare")
    connection = connect(1)
    channel = confirming(connection)
    if declared == "before":
        channel.queue_declare("q", durable=True)
    run("Cluster/node", 3, "stop")
    channel.queue_declare("q", durable=True)
    for _ in range(60):
        channel.basic_publish("", "q", bytes(1 << 20), PERSISTENT)
    connection.close()
    with subprocess.Popen([ROOT / "Chaos/slow-disk", "3", "--for", "60"], stdout=subprocess.DEVNULL) as slowed:
        run("Cluster/node", 3, "start", "--no-wait")
        wait_for(lambda: warren("check", "ready", node=3, check=False).returncode == 0, seconds=60, what="node 3")
        # An operator who relies on the checks may now stop the other nodes, one after the other.
        for node in (1, 2):
            run("Cluster/node", node, "kill")
        slowed.terminate()
    run("Cluster/node", 3, "kill")
    recover("--lost", 1, "--lost", 2, "--unsafe", "--yes")
    run("Cluster/node", 3, "start")
    wait_for(lambda: count("q") == 60, what="all that was confirmed")
