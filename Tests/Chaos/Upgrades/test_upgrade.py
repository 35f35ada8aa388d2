"""A cluster of an older release gets this one, node by node under load: nothing is lost, and what the older nodes do not
know waits for the last of them."""
import contextlib
import http.client
import itertools
import json
import os
import signal
import subprocess
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from channels import confirming, message_count, numbered, publish_and_close, publish_in_transaction
from cluster_state import after, leader, log_of
from data_directories import await_unused_incarnation, reboot, restore_copy, take_snapshot
from local_cluster import amqp_port, ask, connect, exchange, is_healthy, run, wait_for, warren
from local_mqtt import await_all_nodes, mqtt_port
from many_queues import PacedLoad, assert_delivered, declare_all
from mqtt_clients import MQTTCluster, VirtualHost
from mqtt_wire import MQTT, V311
from placement import (
    assert_one_replica_per_zone,
    await_fault_tolerance,
    await_moves,
    await_spread_voters,
    await_zones,
    placement,
    replicas_on,
)
from shovels import Shovel, bodies, numbered
from single import BINARY
from traffic import Load, drain, fill, judge

OLD = os.environ.get("WARREN_OLD_BINARY")
BELOW_FLOOR = os.environ.get("WARREN_BELOW_FLOOR_BINARY")
pytestmark = pytest.mark.skipif(
    not OLD, reason="WARREN_OLD_BINARY names no older release; Tests/build-release COMMIT makes one")


@pytest.fixture
def older():
    run("Cluster/up", "--fresh", env={"WARREN_BINARY": OLD})
    yield
    run("Cluster/up", "--fresh")


def hand_over(queue, leader, node):
    """Has another member lead a queue, which the metadata remember; says why not, or nothing."""
    status, answer = exchange(
        node, f"queues/quorum/%2F/{queue}/transfer", json.dumps({"node": f"{leader}"}).encode())
    assert status // 100 == 2 or status == 400, answer
    return json.loads(answer)["reason"] if status == 400 else None


def features(node, state="enabled"):
    """What begins once all nodes know it."""
    return {one["name"] for one in ask("feature-flags", node) if one["state"] == state}


def run_release(node, binary):
    node.kill()
    node.command[0] = binary
    node.start()


def test_a_paused_shovel_and_an_offline_mqtt_session_keep_their_messages(tmp_path):
    cluster = MQTTCluster(tmp_path)
    for node in cluster.nodes[1:]:
        node.command[0] = OLD
    with cluster, contextlib.ExitStack() as opened:
        first, mqtt = cluster[0], VirtualHost(cluster, opened)
        mqtt.resume(1, "device", version=V311).subscribe("t").disconnect()
        assert mqtt.connect(1).publish("t", b"kept") == 0
        # The older release could never end an abandoned session without an expiry.
        mqtt.resume(0, "late", version=V311).disconnect()
        assert first.get("warren/mqtt/%2F/sessions/late")["expiry_interval"] == 86_400
        # The shovel runs at the leader of its target, so the new release declares its queue.
        first.declare("target")
        shovel = Shovel(first, "moving", src_exchange="amq.fanout", dest_queue="target")
        shovel.wait_until(state="running", node=first.name)
        for changes in ([(first, OLD)], [(node, BINARY) for node in cluster.nodes]):
            shovel.pause()
            first.publish("", numbered(0, 100), exchange="amq.fanout")
            for node, binary in changes:
                run_release(node, binary)
            shovel.resume()
            assert bodies(first, "target", 100) == numbered(0, 100)
        wait_for(lambda: not any("expires_at" in row for row in first.get("warren/mqtt/%2F/sessions")["items"]))
        cluster.restart_a_day_later()
        assert mqtt.resume(0, "device", version=V311).take().payload == b"kept"


def test_nodes_are_upgraded_one_after_another(older):
    queues = [f"upgrade-{number}" for number in range(5)]
    there = fill(queues, 500)
    begun = features(1)
    for upgraded in (1, 2, 3):
        load = [Load(node, queues, b"p%d%d" % (upgraded, node)) for node in (1, 2, 3) if node != upgraded]
        wait_for(lambda: all(len(part.gaps) > 100 for part in load), what="load")
        run("Cluster/node", upgraded, "stop")
        run("Cluster/node", upgraded, "start")
        wait_for(is_healthy, seconds=60, what="a healthy cluster")
        if upgraded < 3:
            assert features(upgraded) == begun
        counts = [len(part.gaps) for part in load]
        wait_for(
            lambda: all(len(part.gaps) > count + 100 for part, count in zip(load, counts)), what="confirms after it")
        for part in load:
            for queue, bodies in part.stop().items():
                there[queue] += bodies
    for node in (1, 2, 3):
        wait_for(lambda: not features(node, "disabled"), what=f"the new features on node {node}")
    assert hand_over(queues[0], 2, 3) is None
    wait_for(lambda: run("Cluster/leader", queues[0], check=False).stdout.startswith("2 "), what="the new leader")
    for queue in queues:
        judge(there[queue], drain(queue))


def test_two_nodes_are_upgraded_and_rebooted_while_the_third_is_dead(older):
    there = fill(["q"], 100)
    run("Cluster/node", 3, "kill")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
        run("Cluster/node", node, "start")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    reboot(1, 2)
    run("Cluster/node", 1, "start", "--no-wait")
    run("Cluster/node", 2, "start")
    run("Cluster/node", 1, "wait")
    judge(there["q"], drain("q"))


def test_a_proved_rollback_is_not_forgotten_on_the_way_back(older):
    there = fill(["q"], 10)
    run("Cluster/node", 2, "stop")
    run("Cluster/node", 2, "start")
    run("Cluster/node", 3, "stop")
    take_snapshot(2)
    publish_and_close(connect(1), "q", [b"later"])
    run("Cluster/node", 2, "kill")
    await_unused_incarnation(2)
    restore_copy(2)
    reboot(2)
    offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait")
    after(2, offset, "this node will not vote until this is resolved")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
    offsets = {node: len(log_of(node)) for node in (2, 3)}
    for node in (2, 3):
        run("Cluster/node", node, "start", "--no-wait", env={"WARREN_BINARY": OLD})
    after(2, offsets[2], "the contents of this data directory were set aside")
    after(3, offsets[3], "unavailable because there is no leader")
    run("Cluster/up", env={"WARREN_BINARY": OLD})
    assert ask("queues/%2F/q", 1)["messages"] == len(there["q"]) + 1


def test_nodes_go_back_until_the_last_one_is_upgraded(older):
    queues = [f"back-{number}" for number in range(5)]
    there = fill(queues, 500)
    begun = features(1)
    old = {"WARREN_BINARY": OLD}
    for step, (changed, release) in enumerate([(1, None), (2, None), (2, old), (1, old)]):
        load = [Load(node, queues, b"p%d%d" % (step, node)) for node in (1, 2, 3) if node != changed]
        run("Cluster/node", changed, "stop")
        run("Cluster/node", changed, "start", env=release)
        wait_for(is_healthy, seconds=60, what="a healthy cluster")
        load.append(Load(changed, queues, b"p%d%d" % (step, changed)))
        wait_for(lambda: all(len(part.gaps) > 100 for part in load), what="confirms on every node")
        for part in load:
            for queue, bodies in part.stop().items():
                there[queue] += bodies
    assert all(features(node) == begun for node in (1, 2, 3))
    assert len({ask("overview", node)["product_version"] for node in (1, 2, 3)}) == 1
    for queue in queues:
        judge(there[queue], drain(queue))


@pytest.mark.skipif(not BELOW_FLOOR, reason="WARREN_BELOW_FLOOR_BINARY names no release before the previous one")
def test_one_node_that_skips_a_release_harms_nothing_and_can_go_back():
    def publish(node, queue, first):
        publish_and_close(connect(node), queue, numbered(first, first + 10))

    old = {"WARREN_BINARY": BELOW_FLOOR}
    run("Cluster/up", "--fresh", env=old)
    try:
        wait_for(lambda: not features(1, "disabled"), what="the features of the older release")
        with connect(1) as connection:
            connection.channel().queue_declare("shared", durable=True)
            connection.channel().queue_declare(
                "alone", durable=True,
                arguments={"x-queue-leader-locator": "client-local", "x-quorum-initial-group-size": 1})
        publish(1, "alone", 0)
        run("Cluster/node", 1, "stop")
        run("Cluster/node", 1, "start", "--no-wait")
        for node in 1, 2, 3:
            wait_for(lambda node=node: "upgrade them together" in run("Cluster/node", node, "log").stdout, what="advice")
        publish(2, "shared", 0)
        publish(3, "shared", 10)
        run("Cluster/node", 1, "stop")
        run("Cluster/node", 1, "start", env=old)
        assert drain("alone") == numbered(0, 10)
        publish(1, "alone", 10)
        run("Cluster/down")
        run("Cluster/up")
        assert (drain("alone"), drain("shared")) == (numbered(10, 20), numbered(0, 20))
    finally:
        run("Cluster/up", "--fresh")


def test_dead_letters_and_moves_in_transit_arrive_once(older):
    """Each node stops while letters flow to one target, wait for another, and are moved on from the first."""
    arguments = {
        "source": {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"}, "audit": {}, "archive": {}, "full": {}}
    wait_for(lambda: not features(1, "disabled"), what="the features of the older release")
    warren("policy", "set", "full", "^full$", '{"max-length": 1, "overflow": "reject-publish"}')
    with connect(1) as connection:
        channel = connection.channel()
        for name, each in arguments.items():
            channel.queue_declare(name, durable=True, arguments=each)
        for name in "audit", "full":
            channel.queue_bind(name, "amq.fanout")
    done, confirmed = threading.Event(), []

    def move():
        request = json.dumps({"destination": "archive", "count": 50}).encode()
        for node in itertools.takewhile(lambda _: not done.is_set(), itertools.cycle((1, 2, 3))):
            with contextlib.suppress(OSError, http.client.HTTPException):
                exchange(node, "queues/%2F/audit/messages/move", request)

    with ThreadPoolExecutor() as pool:
        mover = pool.submit(move)
        try:
            for upgraded, verb in (1, "stop"), (2, "kill"), (3, "stop"):
                load = Load(upgraded % 3 + 1, ["source"], b"p%d" % upgraded)
                wait_for(lambda load=load: len(load.gaps) > 200, what="load")
                run("Cluster/node", upgraded, verb)
                run("Cluster/node", upgraded, "start")
                wait_for(is_healthy, seconds=60, what="a healthy cluster")
                if upgraded == 3:
                    wait_for(lambda: not features(1, "disabled"), what="the new features")
                goal = len(load.gaps) + 400
                wait_for(lambda load=load, goal=goal: len(load.gaps) > goal, what="confirms after it")
                confirmed += load.stop()["source"]
            run("Cluster/node", leader("source"), "kill")
            run("Cluster/up")
        finally:
            done.set()
        mover.result()
    warren("policy", "delete", "full")
    wait_for(lambda: ask("queues/%2F/source/messages?state=parked")["total"] == 0, seconds=60, what="the letters")
    assert ask("queues/%2F/archive/messages")["total"] > 0
    warren("queue", "move", "audit", "--to", "archive", "--all")
    wait_for(lambda: ask("queues/%2F/audit/messages")["total"] == 0, what="the last move")
    judge(confirmed, drain("full"))
    assert sorted(drain("archive")) == sorted(confirmed)


def test_jobs_transactions_and_sessions_survive_an_upgrade_and_the_way_back(older, tmp_path):
    """Each node stops while a lone worker takes one job at a time, and other jobs circle through a retry queue."""
    def forward(target):
        return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}

    def work(channel, method, _properties, body):
        worked.append(body)
        channel.basic_ack(method.delivery_tag)

    def retry(channel, method, _properties, _body):
        channel.basic_reject(method.delivery_tag, requeue=False)

    def session():
        return contextlib.closing(MQTT.open(mqtt_port(1)).connect("device", version=V311, clean=False))

    queues = {"jobs": {}, "batches": {}, "mail": forward("mail.wait"),
              "mail.wait": {"x-message-ttl": 500, **forward("mail")},
              "blocked": {"x-message-ttl": 0, "x-dead-letter-strategy": "at-least-once", **forward("late")}}
    wait_for(lambda: not features(1, "disabled"), what="the features of the older release")
    await_all_nodes()
    with connect(1) as connection, session() as device:
        for name, arguments in queues.items():
            connection.channel().queue_declare(name, durable=True, arguments=arguments)
        publish_in_transaction(connection, "mail", numbered(0, 100))
        device.subscribe("news")
    jobs, worked, batches, letters, old = [], [], [], [], {"WARREN_BINARY": OLD}
    steps = [(1, "stop", None), (2, "kill", None), (2, "stop", old), (1, "kill", old), (1, "stop", None),
             (2, "stop", None), (3, "kill", None)]
    for step, (changed, verb, release) in enumerate(steps):
        node = changed % 3 + 1
        load = Load(node, ["jobs"], b"p%d" % step)
        with connect(node) as connection, ThreadPoolExecutor() as pool:
            for queue, prefetch, on_message in ("jobs", 1, work), ("mail", 10, retry):
                channel = connection.channel()
                channel.basic_qos(prefetch_count=prefetch)
                channel.basic_consume(queue, on_message)
            for action, env in (verb, None), ("start", release):
                change = pool.submit(run, "Cluster/node", changed, action, env=env)
                batch = [(b"%d-%d " % (len(batches), number)).ljust(100_000) for number in range(30)]
                publish_in_transaction(connection, "batches", batch)
                batches += batch
                wait_for(change.done, 120, connection=connection)
                change.result()
            wait_for(is_healthy, 60, what="a healthy cluster", connection=connection)
            jobs += load.stop()["jobs"]
            wait_for(lambda: len(worked) >= len(jobs), 60, what="all jobs", connection=connection)
        letters.append(b"%d" % step)
        publish_and_close(connect(changed), "blocked", letters[-1:])
        publish_and_close(connect(changed), "news", letters[-1:], exchange="amq.topic")
        warren("backup", tmp_path / f"step-{step}", node=changed)
    wait_for(lambda: not features(1, "disabled"), what="the new features")
    assert worked == jobs
    assert drain("batches") == batches
    with connect(1) as connection, session() as device:
        channel = connection.channel()
        channel.queue_declare("late", durable=True)
        for queue, expected in ("mail", numbered(0, 100)), ("late", letters):
            wait_for(lambda: message_count(channel, queue) >= len(expected), 60, what=f"the messages of {queue}")
            assert sorted(drain(queue)) == sorted(expected)
        assert device.payloads(len(letters)) == letters


@pytest.mark.long
def test_an_upgraded_cluster_grows_to_nine_nodes(older):
    sent = {f"grown-{number}": 0 for number in range(90)}
    declare_all(map(amqp_port, (1, 2, 3)), list(sent))
    run("Cluster/up", "--zones", 3)
    for upgraded in (1, 2, 3):
        with PacedLoad([amqp_port(node) for node in (1, 2, 3) if node != upgraded], sent, 200) as load:
            run("Cluster/rolling-restart", upgraded)
            print(f"upgrade of node {upgraded}: longest wait for a confirm {load.await_confirms()} ms")
    wait_for(lambda: not any(features(node, "disabled") for node in (1, 2, 3)), what="the new features")

    nodes = range(1, 10)
    with PacedLoad([amqp_port(2), amqp_port(3)], sent, 200) as load:
        began = time.monotonic()
        run("Cluster/up", "--nodes", len(nodes), timeout=300)
        await_zones(nodes, 3)
        await_spread_voters(2, 3)
        print(f"grown in {time.monotonic() - began:.1f} s: longest wait {load.await_confirms()} ms")

        began, before = time.monotonic(), placement(2)
        warren("queue", "rebalance")
        await_moves(before, 2)
        placed = placement(2)
        assert_one_replica_per_zone(placed)
        for node in nodes:
            own = {queue for queue in sent if node in placed[queue]}
            assert own, f"node {node} got no replica"
            wait_for(lambda: replicas_on(node) == own, seconds=120, what=f"the replicas of node {node}")
        await_fault_tolerance(nodes, sent)
        print(f"rebalanced in {time.monotonic() - began:.1f} s: longest wait {load.await_confirms()} ms")

        # On the way from three voters to five, one zone has two of four.
        wait_for(lambda: sum(node["metadata_voter"] for node in ask("nodes")) == 5, what="five metadata voters")
        run("Chaos/kill-zone", 1)
        print(f"loss of zone 1: longest wait {load.await_confirms()} ms")
    assert_delivered(amqp_port(nodes[-1]), sent)
    print(f"all {sum(sent.values())} messages were delivered once and in order")


def test_either_release_lists_the_clients_of_the_other(older):
    """An older node ignores the filter of a listing, and does not name the protocol of its consumers."""
    run("Cluster/node", 1, "stop")
    run("Cluster/node", 1, "start")
    wait_for(is_healthy, seconds=60, what="a healthy cluster")
    with connect(1) as first, connect(2) as second, connect(2) as third:
        for client in (first, second, third):
            channel = client.channel()
            channel.queue_declare("listed", durable=True)
            channel.basic_consume("listed", print)
        for node in (1, 2):
            wait_for(lambda node=node: len(ask("connections/username/guest", node)) == 3, what="all connections")
            assert ask("connections/username/nobody", node) == []
            for connection in ask("connections", node):
                path = "connections/" + urllib.parse.quote(connection["name"])
                assert ask(path, node)["name"] == connection["name"]
                channel, = ask(path + "/channels", node)
                details = ask("channels/" + urllib.parse.quote(channel["name"]), node)
                # Only the newer release lists a channel's consumers.
                assert (len(details["consumer_details"]) if node == 1 else details["consumer_count"]) == 1
        assert [one["protocol"] for one in ask("consumers", 1)] == ["AMQP 0-9-1"] * 3
        amqp = ask("warren/protocols", 1)[0]
        assert (amqp["protocol"], amqp["connections"], amqp["consumers"]) == ("amqp091", 3, 3)


def test_the_older_release_does_not_come_back(older):
    """A node that starts it again after the upgrade hears why it cannot, unless both have the same features."""
    known = features(1) | features(1, "disabled")
    for node in (1, 2, 3):
        run("Cluster/node", node, "stop")
        run("Cluster/node", node, "start")
    wait_for(lambda: not features(1, "disabled"), what="the new features")
    run("Cluster/node", 3, "stop")
    done = run("Cluster/node", 3, "start", check=False, env={"WARREN_BINARY": OLD, "WARREN_START_TIMEOUT": "20"})
    if features(1) == known:
        assert done.returncode == 0
    else:
        assert done.returncode != 0
        assert "older release than the rest of the cluster" in run("Cluster/node", 3, "log").stdout
        run("Cluster/node", 3, "start")
    wait_for(is_healthy, seconds=60, what="a healthy cluster")


@pytest.mark.parametrize("upgraded", [(1,), (1, 2)])
@pytest.mark.parametrize("frozen", [1, 3])
def test_a_binding_holds_on_a_frozen_node_of_either_release(older, upgraded, frozen):
    """The node finds the messages in its socket when it resumes, before it has heard of the binding."""
    for node in upgraded:
        run("Cluster/node", node, "stop")
        run("Cluster/node", node, "start")
        wait_for(is_healthy, seconds=60, what="a healthy cluster")
    pid = int(run("Cluster/node", frozen, "pid").stdout)
    with connect(2) as binder, ThreadPoolExecutor() as pool:
        channel = binder.channel()
        for name in ("old", "new"):
            channel.queue_declare(name, durable=True)
        for key in ("a", "b", "c"):
            channel.queue_bind("old", "amq.direct", key)
            with connect(frozen) as publisher:
                publishing = confirming(publisher)
                publishing.basic_publish("amq.direct", key, b"before")
                os.kill(pid, signal.SIGSTOP)
                try:
                    channel.queue_bind("new", "amq.direct", key)
                    answer = pool.submit(publishing.basic_publish, "amq.direct", key, key.encode())
                    wait_for(lambda: has_unread_input(amqp_port(frozen)), what="the message in the socket")
                finally:
                    os.kill(pid, signal.SIGCONT)
                if answer.exception():
                    assert isinstance(answer.exception(), pika.exceptions.NackError)
                    publishing.basic_publish("amq.direct", key, key.encode())
            assert set(drain("new", 2)) == {key.encode()}
            wait_for(is_healthy, seconds=60, what="a healthy cluster")


def has_unread_input(port):
    sockets = subprocess.run(["ss", "-Htn", "sport", f"= :{port}"], capture_output=True, text=True, check=True).stdout
    return any(int(line.split()[1]) for line in sockets.splitlines())
