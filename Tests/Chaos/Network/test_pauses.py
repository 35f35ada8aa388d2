"""The clients of a paused node keep their queues and deliveries. Those of a lost node can reclaim them elsewhere."""
import contextlib
import json
import os
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pika
import pytest
from channels import confirming
from leader_faults import make_leader
from local_cluster import CLUSTER, ask, connect, exchange, run, wait_for

SINGLE_ACTIVE = {"x-single-active-consumer": True}


@contextlib.contextmanager
def node_paused(node, at_most=60):
    """Pauses a node's process with SIGSTOP. The block begins once node 1 suspects the node."""
    pid = int(run("Cluster/node", node, "pid").stdout)
    # A node that is already suspected would not be reported again.
    await_reachable_nodes()
    before = unreachable_log_count(node)
    timer = threading.Timer(at_most, os.kill, (pid, signal.SIGCONT))
    os.kill(pid, signal.SIGSTOP)
    timer.start()
    try:
        wait_for(lambda: unreachable_log_count(node) > before or timer.finished.is_set(), what="a suspicion")
        yield
    finally:
        timer.cancel()
        os.kill(pid, signal.SIGCONT)
    await_reachable_nodes()


def await_reachable_nodes():
    wait_for(lambda: "stopped" not in ask("vhosts/%2F", 1)["cluster_state"].values(), what="all nodes")


def unreachable_log_count(node):
    """Reads the log, because a request to the HTTP API could wait for the paused node."""
    return len(re.findall(rf"warren-{node}\S* is unreachable", (CLUSTER / "node-1/log").read_text(errors="replace")))


class Consumer:
    def __init__(self, node, queue, exclusive=False):
        self.channel, self.received = connect(node).channel(), []
        self.channel.basic_qos(prefetch_count=1)
        self.channel.basic_consume(queue, lambda _, *delivery: self.received.append(delivery), exclusive=exclusive)

    def next(self):
        """Acknowledges the previous message, and returns the next body and whether it is a redelivery."""
        count = len(self.received)
        if count:
            self.channel.basic_ack(self.received[-1][0].delivery_tag)
        wait_for(lambda: self.channel.connection.process_data_events(0.05) or self.received[count:], what="a delivery")
        method, _, body = self.received[count]
        return body, method.redelivered


@pytest.fixture
def filled_queue(queue):
    """Yields a function that declares a queue with the messages 1 and 2, led by the given node."""
    names = []

    def declare(arguments=None, node=1):
        names.append(f"{queue}-{len(names)}")
        with connect(node) as connection:
            channel = confirming(connection)
            channel.queue_declare(names[-1], durable=True, arguments=arguments)
            for body in (b"1", b"2"):
                channel.basic_publish("", names[-1], body)
        return names[-1]

    yield declare
    for name in names:
        exchange(1, f"queues/%2F/{name}", method="DELETE")


def test_a_short_pause_does_not_replace_a_single_active_consumer(filled_queue):
    names = [filled_queue(SINGLE_ACTIVE, leader) for leader in (1, 2)]
    active = [Consumer(2, name) for name in names]
    assert [consumer.next() for consumer in active] == [(b"1", False)] * 2
    waiting = [Consumer(3, name) for name in names]
    publisher = confirming(connect(1))
    with node_paused(2):
        for name in names:
            publisher.basic_publish("", name, b"3")
    for consumer in waiting:
        consumer.channel.connection.process_data_events(0.1)
        assert not consumer.received
    assert [consumer.next() for consumer in active] == [(b"2", False)] * 2


@pytest.mark.parametrize("first_is_exclusive", [True, False])
def test_a_short_pause_does_not_break_exclusive_use(filled_queue, first_is_exclusive):
    name = filled_queue()
    first = Consumer(2, name, exclusive=first_is_exclusive)
    assert first.next() == (b"1", False)
    with node_paused(2, at_most=2), pytest.raises(pika.exceptions.ChannelClosedByBroker, match="exclusive use"):
        Consumer(1, name, exclusive=not first_is_exclusive)
    assert first.next() == (b"2", False)


def test_only_a_long_pause_moves_a_shovel(filled_queue):
    name = filled_queue(node=2)
    path = f"parameters/shovel/%2F/{name}"
    value = {"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": filled_queue(node=2)}

    def shovel_nodes():
        return [one["node"] for one in ask("shovels", 1) if one["name"] == name and one["state"] == "running"]

    # A new shovel runs at the leader of its queue.
    make_leader(2, name, value["dest-queue"])
    assert exchange(1, path, json.dumps({"value": value}).encode(), "PUT")[0] == 201
    try:
        before = wait_for(shovel_nodes)
        assert before[0].startswith("warren-2")
        with node_paused(2, at_most=2):
            # The metadata's leader reviews the placement ten times a second.
            time.sleep(0.5)
        assert wait_for(shovel_nodes) == before
        with node_paused(2):
            wait_for(lambda: set(shovel_nodes()) - set(before), what="another node's shovel")
    finally:
        exchange(1, path, method="DELETE")


def test_a_pause_of_ten_seconds_keeps_exclusive_and_auto_delete_queues(cluster):
    with connect(2) as connection:
        channel = confirming(connection)
        names = [channel.queue_declare("", **{kind: True}).method.queue for kind in ("exclusive", "auto_delete")]
        for name in names:
            channel.basic_publish("", name, b"confirmed")
        with node_paused(2):
            time.sleep(10)
        # This declaration is ordered after any metadata change that the other nodes have made meanwhile.
        channel.queue_declare("", exclusive=True)
        for name in names:
            assert channel.basic_get(name, auto_ack=True)[2] == b"confirmed"
            channel.queue_delete(name)


def test_messages_for_an_exclusive_queue_on_a_paused_node_are_neither_refused_nor_dropped(queue):
    with connect(2) as subscriber, connect(1) as first, connect(1) as second, ThreadPoolExecutor() as pool:
        owner, confirming, plain_channel = subscriber.channel(), first.channel(), second.channel()
        exclusive_queue = owner.queue_declare("", exclusive=True).method.queue
        for name in (exclusive_queue, queue):
            owner.queue_bind(name, "amq.direct", queue)
        confirming.confirm_delivery()
        with node_paused(2):
            confirm = pool.submit(confirming.basic_publish, "amq.direct", queue, b"confirmed")
            # The pause has to outlast the delay after which other clients can take a queue over.
            time.sleep(6)
            for _ in range(4):
                plain_channel.basic_publish("amq.direct", queue, bytes(100_000))
            wait_for(lambda: plain_channel.queue_declare(queue, passive=True).method.message_count == 5)
        confirm.result()
        wait_for(lambda: owner.queue_declare(exclusive_queue, passive=True).method.message_count == 5)


def test_subscriber_on_a_paused_node_does_not_block_other_bound_queues(queue):
    with connect(2) as subscriber, connect(1) as publisher:
        owner, channel, plain_channel = subscriber.channel(), confirming(publisher), publisher.channel()
        exclusive_queue = owner.queue_declare("", exclusive=True).method.queue
        for name in (exclusive_queue, queue):
            owner.queue_bind(name, "amq.direct", queue)
        # The pause is at most half the time for which the cluster keeps an unresponsive node's exclusive queue.
        with node_paused(2, at_most=30):
            channel.basic_publish("amq.direct", queue, b"confirmed")
            with connect(3) as leaving:
                transactional = leaving.channel()
                transactional.tx_select()
                transactional.basic_publish("amq.direct", queue, b"committed")
                transactional.tx_commit()
            for _ in range(120):
                plain_channel.basic_publish("amq.direct", queue, bytes(100_000))
            wait_for(lambda: plain_channel.queue_declare(queue, passive=True).method.message_count == 122)
            assert "stopped" in ask("vhosts/%2F", 1)["cluster_state"].values()
        log = CLUSTER / "node-1/log"
        total = re.compile(rf"missed=(\d+).*{re.escape(exclusive_queue)}.*has missed")
        missed_match = wait_for(lambda: total.search(log.read_text(errors="replace")))
        wait_for(lambda: owner.queue_declare(exclusive_queue, passive=True).method.message_count
                 == 122 - int(missed_match[1]))
        bodies = {owner.basic_get(exclusive_queue, auto_ack=True)[2] for _ in range(122 - int(missed_match[1]))}
        assert bodies == {b"confirmed", b"committed", bytes(100_000)}


def subscribe(connection, key, count):
    channel = connection.channel()
    queues = [channel.queue_declare("", exclusive=True).method.queue for _ in range(count)]
    for name in queues:
        channel.queue_bind(name, "amq.direct", key)
    return lambda: {channel.queue_declare(name, passive=True).method.message_count for name in queues}


def test_subscribers_on_a_paused_node_share_one_copy_of_a_message(queue):
    with connect(2) as subscriber, connect(1) as publisher:
        counts, channel = subscribe(subscriber, queue, 100), confirming(publisher)
        with node_paused(2, at_most=30):
            for _ in range(60):
                channel.basic_publish("amq.direct", queue, os.urandom(4096))
            assert "stopped" in ask("vhosts/%2F", 1)["cluster_state"].values()
        wait_for(lambda: counts() == {60})


def test_publisher_waits_when_the_buffer_for_a_paused_node_is_full(queue):
    with connect(2) as subscriber, connect(1) as publisher, ThreadPoolExecutor() as pool:
        counts, channel, confirmed = subscribe(subscriber, queue, 1), confirming(publisher), []

        def publish():
            for _ in range(160):
                confirmed.append(channel.basic_publish("amq.direct", queue, os.urandom(64 << 10)))

        with node_paused(2):
            running = pool.submit(publish)
            wait_for(lambda: len(confirmed) >= 120 or running.done(), what="a full spool")
            assert not wait([running], timeout=2).done, running.exception()
        running.result()
        wait_for(lambda: counts() == {160})


def test_a_node_that_is_cut_off_confirms_nothing_for_a_queue_that_the_others_have_replaced(queue):
    name = f"{queue}-replaced"
    with connect(2) as owner, connect(1) as publisher, ThreadPoolExecutor() as pool:
        channel, isolated_channel = owner.channel(), confirming(publisher)
        channel.queue_declare(name, auto_delete=True)
        isolated_channel.basic_publish("", name, b"before")
        run("Chaos/partition", 1)
        try:
            channel.queue_delete(name)
            channel.queue_declare(name, durable=True)
            answer = pool.submit(isolated_channel.basic_publish, "", name, b"after")
            assert not wait([answer], timeout=4).done
        finally:
            run("Chaos/heal")
        assert isinstance(answer.exception(), pika.exceptions.NackError)
        channel.queue_delete(name)


def test_messages_confirmed_for_a_cut_off_node_survive_its_session_timeout(new_cluster):
    new_cluster(3)
    # Only the queue's node has the short timeout, so the others keep the queue.
    run("Cluster/node", 3, "stop")
    run("Cluster/node", 3, "start", env={"WARREN_CONSUMER_DISCONNECTED_TIMEOUT": "1000"})
    with connect(3) as subscriber, connect(1) as publisher:
        owner, channel = subscriber.channel(), confirming(publisher)
        exclusive_queue = owner.queue_declare("", exclusive=True).method.queue
        channel.basic_publish("", exclusive_queue, b"before")
        run("Chaos/partition", 3)
        try:
            channel.basic_publish("", exclusive_queue, b"kept")
        finally:
            run("Chaos/heal")
        wait_for(lambda: owner.queue_declare(exclusive_queue, passive=True).method.message_count == 2)


@pytest.mark.parametrize("restarts", [False, True])
def test_messages_confirmed_for_a_paused_node_survive_the_loss_of_the_publishers_node(cluster, restarts):
    bodies = [b"first", os.urandom(1_500_000), b"last"]
    with connect(2) as subscriber:
        owner = subscriber.channel()
        exclusive_queue = owner.queue_declare("", exclusive=True).method.queue
        with node_paused(2, at_most=30):
            publisher = connect(3)
            for body in bodies:
                confirming(publisher).basic_publish("", exclusive_queue, body)
            run("Chaos/kill-node", 3)
            if restarts:
                run("Cluster/node", 3, "start")
            else:
                os.kill(int(run("Cluster/node", 2, "pid").stdout), signal.SIGCONT)
                wait_for(lambda: owner.queue_declare(exclusive_queue, passive=True).method.message_count >= 3)
                run("Cluster/node", 3, "start")
        wait_for(lambda: owner.queue_declare(exclusive_queue, passive=True).method.message_count >= 3)
        # Messages that were in the paused node's socket can precede the replay.
        received = list(iter(lambda: owner.basic_get(exclusive_queue, auto_ack=True)[2], None))
        assert received[-3:] == bodies


@pytest.mark.parametrize("arguments", [
    {"x-max-length": 1, "x-overflow": "reject-publish"},
    {"x-message-deduplication": True, "x-deduplication-action": "replace", "x-cache-size": 1}])
def test_a_queue_on_a_paused_node_still_refuses_what_exceeds_its_limit(cluster, arguments):
    with connect(2) as subscriber, connect(1) as publisher:
        exclusive_queue = subscriber.channel().queue_declare("", exclusive=True, arguments=arguments).method.queue
        channel = confirming(publisher)
        channel.basic_publish(
            "", exclusive_queue, b"fits", pika.BasicProperties(headers={"x-deduplication-header": "a"}))
        with node_paused(2, at_most=4), pytest.raises(pika.exceptions.NackError):
            channel.basic_publish(
                "", exclusive_queue, b"exceeds", pika.BasicProperties(headers={"x-deduplication-header": "b"}))


@contextlib.contextmanager
def node_killed(node):
    run("Chaos/kill-node", node)
    yield
    run("Cluster/node", node, "start")


@pytest.mark.parametrize("fault", [node_paused, node_killed])
def test_clients_that_reconnect_are_not_locked_out_by_their_old_connections(queue, filled_queue, fault):
    """To the other nodes, a pause looks the same as a loss of power."""
    single, plain_queue = filled_queue({**SINGLE_ACTIVE, "x-consumer-disconnected-timeout": 1_800_000}), filled_queue()
    old = [Consumer(2, single), Consumer(2, plain_queue, exclusive=True)]
    assert [consumer.next() for consumer in old] == [(b"1", False)] * 2
    for kind in ("exclusive", "auto_delete"):
        old[0].channel.queue_declare(f"{queue}-{kind}", **{kind: True})
    with fault(2), ThreadPoolExecutor() as pool:
        consumers = [pool.submit(Consumer, 1, single), pool.submit(Consumer, 1, plain_queue, exclusive=True)]
        channel = confirming(connect(1))
        for kind in ("exclusive", "auto_delete"):
            channel.queue_declare(f"{queue}-{kind}", **{kind: True})
            channel.basic_publish("", f"{queue}-{kind}", b"new", mandatory=True)
            assert channel.queue_delete(f"{queue}-{kind}").method.message_count == 1
        assert [consumer.result().next() for consumer in consumers] == [(b"1", True)] * 2
