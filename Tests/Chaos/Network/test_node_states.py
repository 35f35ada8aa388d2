"""Publishing and readiness while a node is paused, cut off, or waiting for its data directory to be verified."""
import json
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from channels import confirming
from data_directories import directory, restore_copy, stop_and_copy
from leader_faults import make_leader, send_signal
from local_cluster import ask, connect, exchange, run, wait_for, warren
from machine import needs_root


def await_feature_flags():
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="all features")


def declare(name, replicas):
    with connect(1) as connection:
        connection.channel().queue_declare(name, durable=True, arguments={"x-quorum-initial-group-size": replicas})


def readiness(node):
    try:
        return exchange(node, "health/checks/ready-to-serve-clients")
    except OSError:
        return 0, b"{}"


@pytest.mark.parametrize("seconds", [0.5, 0.7, 2])
@pytest.mark.parametrize("name, commits", [("amq.direct", False), ("amq.topic", False), ("amq.topic", True)])
def test_publish_during_a_pause_is_not_refused_because_of_an_unrelated_binding(queue, seconds, name, commits):
    await_feature_flags()
    make_leader(1, queue)
    with connect(1) as other, connect(3) as connection, ThreadPoolExecutor(1) as pool:
        admin = other.channel()
        admin.queue_bind(queue, name, queue)
        admin.queue_declare(queue + "-new", durable=True)
        channel = connection.channel() if commits else confirming(connection)
        if commits:
            channel.tx_select()

        def publish():
            channel.basic_publish(name, queue, b"job", pika.BasicProperties(delivery_mode=2))
            if commits:
                channel.tx_commit()
            return time.monotonic()

        publish()
        send_signal(3, signal.SIGSTOP)
        try:
            end = time.monotonic() + seconds
            publish_future = pool.submit(publish)
            admin.queue_bind(queue + "-new", name, "unused")
            time.sleep(max(0, end - time.monotonic()))
        finally:
            send_signal(3, signal.SIGCONT)
        resumed_at = time.monotonic()
        print(f"answered {(publish_future.result(30) - resumed_at) * 1000:.0f} ms after the pause")
        admin.queue_delete(queue + "-new")
        assert admin.queue_declare(queue, passive=True).method.message_count == 2


def outcome(node, queue):
    """Publishes one message, and returns "confirmed" or "blocked"."""
    connection = connect(node, blocked_connection_timeout=0.1)
    start = time.monotonic()
    try:
        confirming(connection).basic_publish("", queue, b"job")
        connection.close()
        result = "confirmed"
    except pika.exceptions.ConnectionBlockedTimeout:
        result = "blocked"
    print(f"node {node}: {result} after {time.monotonic() - start:.1f} s")
    return result


@needs_root
@pytest.mark.parametrize("cuts", [[["ring"]], [[1, "--from", 4], [2, "--from", 5]]], ids=["ring", "two-links"])
def test_every_publisher_behind_cut_links_is_confirmed_or_blocked(new_cluster, cuts):
    nodes = new_cluster(5)
    await_feature_flags()
    declare("q", 3)
    with ThreadPoolExecutor(len(nodes)) as pool:
        try:
            for cut in cuts:
                run("Chaos/partition", *cut)
            futures = [pool.submit(outcome, node, "q") for node in nodes]
            outcomes = [future.result(30) for future in futures]
            assert outcomes.count("confirmed") >= 3
            assert cuts != [["ring"]] or "blocked" in outcomes
            wait_for(lambda: any(readiness(node)[0] == 200 for node in nodes), what="a ready node")
        finally:
            run("Chaos/heal")


def test_restored_node_awaiting_verification_does_not_count_as_a_replica(new_cluster):
    nodes = new_cluster(5)
    await_feature_flags()
    declare("q", 3)
    members = sorted(int(name.split("@")[0][-1]) for name in ask("queues/%2F/q", 1)["members"])
    _, waiting, absent = members
    others = [node for node in nodes if node not in (waiting, absent)]
    run("Cluster/node", absent, "stop")
    stop_and_copy(waiting)
    restore_copy(waiting)
    run("Cluster/node", waiting, "start", "--no-wait")
    wait_for(lambda: b"must confirm that it is up to date" in readiness(waiting)[1], what="the waiting node")
    for node in others:
        wait_for(lambda node=node: sorted(ask("nodes", node), key=lambda each: each["name"])[waiting - 1]["state"]
                 == "starting", what="the node's state")
        assert ask("queues/%2F/q", node)["state"] != "running"
    refusal = warren("cluster", "forget", absent, node=others[0], check=False, timeout=30)
    assert refusal.returncode != 0 and "start their nodes with their data" in " ".join(refusal.stderr.split())


def test_readiness_names_a_queue_of_two_replicas_that_cannot_catch_up(alone):
    await_feature_flags()
    declare("pair", 2)
    lost_node = max(int(name.split("@")[0][-1]) for name in ask("queues/%2F/pair", 1)["members"])
    run("Cluster/node", lost_node, "kill")
    shutil.rmtree(directory(lost_node))
    run("Cluster/node", lost_node, "start", "--no-wait")
    wait_for(lambda: b"had two replicas" in readiness(lost_node)[1], what="the reason")
    assert [queue["name"] for queue in json.loads(readiness(lost_node)[1])["queues"]] == ["pair"]
