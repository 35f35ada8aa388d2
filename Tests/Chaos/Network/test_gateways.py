"""Client-facing nodes while peer links or peers are down: no confirmed message is lost, and local queues survive."""
import contextlib
import json
import os
import time

import amqp
import pika
import pytest
from channels import PERSISTENT, confirming
from cluster_state import await_metadata_leader
from fault_scripts import start
from local_cluster import NODES, OFFSET, ask, connect, exchange, run, wait_for
from machine import FAKETIME, needs_root, skewed_clock_environment
from traffic import drain

pytestmark = needs_root


def leader_and_followers():
    """Returns the metadata leader, followed by the other nodes."""
    leader = await_metadata_leader()
    return leader, *[node for node in NODES if node != leader]


def cut_link(node, other, seconds):
    """Cuts the link between two nodes for `seconds`, or until `heal_link` is called."""
    return start("Chaos/partition", node, "--from", other, "--for", seconds)[0]


def heal_link(process):
    run("Chaos/heal")
    process.communicate(timeout=20)


@pytest.mark.parametrize("mandatory", [False, pytest.param(True, marks=pytest.mark.long)])
def test_node_with_stale_metadata_confirms_no_message_that_is_lost(queue, mandatory):
    """One queue is redeclared and another is bound while the publisher's node is cut off from the metadata leader."""
    bound = f"{queue}-bound"
    leader, cut_off, third = leader_and_followers()
    # Redeclare the queue on the third node, so that the publisher's node can reach its leader.
    near = connect(third).channel()
    near.queue_delete(queue)
    near.queue_declare(queue, durable=True)
    near.exchange_declare(bound, "direct", durable=True)
    # Publishes to the deleted queue wait until the node learns of the deletion.
    process = cut_link(cut_off, leader, 8)
    confirmed = {queue: [], bound: []}
    try:
        other = connect(third).channel()
        other.queue_delete(queue)
        other.queue_declare(queue, durable=True)
        other.queue_declare(bound, durable=True)
        other.queue_bind(bound, bound, "k")
        channel = confirming(connect(cut_off))
        end = time.monotonic() + 6
        number = 0
        while time.monotonic() < end or number < 4:
            for source, key, target in (("", queue, queue), (bound, "k", bound)):
                body = b"%d" % number
                number += 1
                try:
                    channel.basic_publish(source, key, body, PERSISTENT, mandatory=mandatory)
                    confirmed[target].append(body)
                except (pika.exceptions.NackError, pika.exceptions.UnroutableError):
                    pass
    finally:
        heal_link(process)
    for target in (queue, bound):
        assert set(confirmed[target]) <= set(drain(target, third))
        other.queue_delete(target)
    other.exchange_delete(bound)


def test_node_with_stale_metadata_misses_no_alternate_exchange_of_a_policy(queue):
    events, orders, fallback, last = (f"{queue}-{name}" for name in ("events", "orders", "fallback", "last"))
    leader, cut_off, _ = leader_and_followers()
    channel = connect(leader).channel()
    channel.exchange_declare(events, "fanout")
    channel.exchange_declare(orders, "fanout", arguments={"alternate-exchange": fallback})
    channel.exchange_declare(last, "fanout")
    channel.queue_declare(last, durable=True)
    channel.queue_bind(last, last)
    channel.queue_bind(queue, events)
    channel.exchange_bind(orders, events)
    policy = {"pattern": fallback, "definition": {"alternate-exchange": last}, "apply-to": "exchanges"}
    assert exchange(leader, f"policies/%2F/{queue}", json.dumps(policy).encode(), "PUT")[0] == 201
    publisher = confirming(connect(cut_off))
    process = cut_link(cut_off, leader, 6)
    try:
        channel.exchange_declare(fallback, "fanout")
        with contextlib.suppress(pika.exceptions.NackError):
            publisher.basic_publish(events, "", b"x", PERSISTENT)
            assert channel.basic_get(last)[2] == b"x"
    finally:
        heal_link(process)
        exchange(leader, f"policies/%2F/{queue}", method="DELETE")
        channel.queue_delete(last)


def test_temporary_queues_survive_a_cut_link_to_the_metadata_leader(queue):
    """The node is cut off from the metadata leader, but the third node receives its heartbeats throughout."""
    leader, cut_off, _ = leader_and_followers()
    channel = connect(cut_off).channel()
    exclusive_queue = f"{queue}-own"
    channel.queue_declare(exclusive_queue, exclusive=True)
    channel.basic_publish("", exclusive_queue, b"x")
    temporary = connect(cut_off).channel()
    temporary.queue_declare(f"{queue}-left", auto_delete=True)
    temporary.basic_consume(f"{queue}-left", lambda *_: None)
    process = cut_link(cut_off, leader, 60)
    try:
        # If the node were declared unreachable, its temporary queues would be deleted after a few seconds.
        end = time.monotonic() + 12
        while time.monotonic() < end:
            channel.connection.process_data_events(0.2)
            temporary.connection.process_data_events(0.2)
    finally:
        heal_link(process)
    # This declaration is ordered after any metadata change that the other nodes have made meanwhile.
    after = f"{queue}-after"
    channel.queue_declare(after, exclusive=True)
    assert channel.basic_get(exclusive_queue, auto_ack=True)[2] == b"x"
    assert temporary.queue_declare(f"{queue}-left", passive=True).method.consumer_count == 1


def test_nacks_while_another_queue_is_paused_do_not_crash_the_node(queue):
    """A full queue nacks later publishes while an earlier publish still waits for a queue on a paused node."""
    _, paused, node = leader_and_followers()
    local_queue, full = f"{queue}-alone", f"{queue}-full"
    connect(paused).channel().queue_declare(local_queue, auto_delete=True)
    owner = connect(node).channel()
    owner.queue_declare(full, durable=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
    with amqp.Connection(f"127.0.0.1:{5671 + node + OFFSET}") as connection:
        channel = connection.channel()
        answers = {}
        for answer in ("basic_ack", "basic_nack"):
            channel.events[answer].add(lambda tag, multiple, answer=answer: [
                answers.setdefault(number, answer) for number in range(1 if multiple else tag, tag + 1)])
        channel.confirm_select()
        pause = start("Chaos/pause-node", paused, "--for", 5)[0]
        for target in (local_queue, full, full, full):
            channel.basic_publish(amqp.Message("x"), routing_key=target)
        while not {2, 3, 4} <= answers.keys():
            connection.drain_events(timeout=5)
        assert ask("overview", node)["node"]
        pause.communicate(timeout=30)
        assert [answers[number] for number in (2, 3, 4)] == ["basic_nack"] * 3
    owner.queue_delete(full)


def consume_exclusive(node, queue):
    """Returns an exclusive consumer's connection and its list of cancellations, or None if the queue is in use."""
    connection = connect(node)
    channel = connection.channel()
    cancelled = []
    channel.add_on_cancel_callback(cancelled.append)
    try:
        channel.basic_consume(queue, lambda *_: None, exclusive=True)
    except pika.exceptions.ChannelClosedByBroker as refusal:
        assert refusal.reply_code == 403
        connection.close()
        return None
    return connection, cancelled


def test_exclusive_consumer_on_a_killed_or_paused_node_is_replaced(queue):
    """The consumer on the paused node is cancelled when its node resumes."""
    leader, second, third = leader_and_followers()
    assert consume_exclusive(second, queue)
    run("Chaos/kill-node", second)
    # The old session is kept for a minute, so success within 30 seconds shows that the successor did not wait for it.
    successor, _ = wait_for(lambda: consume_exclusive(leader, queue), 30, "the next consumer")
    run("Cluster/node", second, "start")
    successor.close()
    paused, cancelled = wait_for(lambda: consume_exclusive(third, queue), what="a free queue")
    run("Cluster/node", third, "pause")
    try:
        successor, others = wait_for(lambda: consume_exclusive(leader, queue), 30, "the next consumer")
    finally:
        run("Cluster/node", third, "resume")
    wait_for(lambda: paused.process_data_events(0.1) or cancelled, what="word of the other consumer")
    successor.process_data_events(0)
    assert not others


@pytest.mark.parametrize("place", [0, pytest.param(1, marks=pytest.mark.long)])
def test_killed_nodes_exclusive_queues_and_deliveries_are_released(queue, place):
    """The peers know that the process has exited, so they skip the one-minute wait for an unresponsive node."""
    nodes = leader_and_followers()
    dead, other = nodes[place], nodes[2]
    name = f"{queue}-own"
    connect(dead).channel().queue_declare(name, exclusive=True)
    worker = connect(dead).channel()
    successor = connect(other)
    successor.channel().basic_publish("", queue, b"job", PERSISTENT)
    assert wait_for(lambda: worker.basic_get(queue)[2], what="the job") == b"job"
    run("Chaos/kill-node", dead)

    def can_declare():
        try:
            successor.channel().queue_declare(name, exclusive=True)
        except pika.exceptions.ChannelClosedByBroker as refusal:
            assert refusal.reply_code == 405
            return False
        return True

    began = time.monotonic()
    wait_for(can_declare, what="the name")
    wait_for(lambda: successor.channel().basic_get(queue, auto_ack=True)[2], what="the job")
    print(f"free after {time.monotonic() - began:.3f} s")
    run("Cluster/node", dead, "start")


def test_node_loss_counts_one_failed_delivery_per_consumer(queue):
    """Only the oldest delivery counts as failed, because the consumer is assumed not to have started on the others."""
    leader, second, _ = leader_and_followers()
    channel = confirming(connect(leader))
    for number in range(10):
        channel.basic_publish("", queue, b"%d" % number, PERSISTENT)
    worker = connect(second)
    jobs = []
    worker.channel().basic_consume(queue, lambda *delivery: jobs.append(delivery))
    wait_for(lambda: worker.process_data_events(0.05) or len(jobs) == 10, what="the jobs")
    run("Chaos/kill-node", second)
    run("Cluster/node", second, "start")
    again = []
    channel.basic_consume(queue, lambda *delivery: again.append(delivery), auto_ack=True)
    wait_for(lambda: channel.connection.process_data_events(0.05) or len(again) == 10, what="the jobs")
    failures = {body: properties.headers.get("x-delivery-count", 0) for _, _, properties, body in again}
    assert failures == {b"%d" % number: int(number == 0) for number in range(10)}


@pytest.mark.skipif(not os.path.exists(FAKETIME), reason="libfaketime is not installed")
def test_leader_with_a_fast_clock_expires_no_messages(queue):
    """The message TTL is 15 minutes, and a node whose clock is 20 minutes ahead becomes the queue's leader."""
    skewed_node, name = 3, f"{queue}-mortal"
    run("Cluster/node", skewed_node, "stop")
    run("Cluster/node", skewed_node, "start", env=skewed_clock_environment("+20m"))
    try:
        channel = confirming(connect(1))
        channel.queue_declare(name, durable=True, arguments={"x-message-ttl": 900_000})
        for number in range(100):
            channel.basic_publish("", name, b"%d" % number, PERSISTENT)
        member = next(node["name"] for node in ask("nodes") if node["id"] == skewed_node)
        status, _ = exchange(2, f"queues/quorum/%2f/{name}/transfer", json.dumps({"node": member}).encode())
        assert status // 100 == 2
        wait_for(lambda: ask(f"queues/%2f/{name}").get("leader") == member, what="the new leader")
        # If the leader used its own clock, this entry would expire all earlier messages.
        channel.basic_publish("", name, b"last", PERSISTENT)
        assert len(drain(name, 1)) == 101
        assert f"The clock of {member} is 1" in run("Cluster/status", check=False).stdout
        channel.queue_delete(name)
    finally:
        run("Cluster/node", skewed_node, "stop")
        run("Cluster/node", skewed_node, "start")


@pytest.mark.parametrize("lease", ["expires", "auto-delete"])
def test_queue_due_for_deletion_refuses_clients_or_is_not_deleted(queue, lease):
    """The queue is due for deletion while its node is cut off from the metadata leader.

    A new client must either be refused, or keep the queue and its messages.
    """
    leader, cut_off, _ = leader_and_followers()
    exclusive_queue = f"{queue}-{lease}"
    channel = connect(cut_off).channel()
    arguments = {"x-queue-leader-locator": "client-local"}
    if lease == "expires":
        arguments["x-expires"] = 1_500
    channel.queue_declare(exclusive_queue, durable=True, auto_delete=lease != "expires", arguments=arguments)
    if lease != "expires":
        tag = channel.basic_consume(exclusive_queue, lambda *_: None)
    process = cut_link(cut_off, leader, 8)
    try:
        if lease == "expires":
            channel.connection.sleep(2.5)
        else:
            channel.basic_cancel(tag)
        late_channel = confirming(connect(cut_off, blocked_connection_timeout=30))
        got, cancelled = [], []
        late_channel.add_on_cancel_callback(cancelled.append)
        stored_count = 0
        try:
            late_channel.basic_consume(exclusive_queue, lambda *delivery: got.append(delivery), auto_ack=True)
            for _ in range(10):
                late_channel.basic_publish("", exclusive_queue, b"x", PERSISTENT, mandatory=True)
                stored_count += 1
        except (pika.exceptions.AMQPError, pika.exceptions.UnroutableError, pika.exceptions.NackError):
            pass
    finally:
        heal_link(process)
    if stored_count:
        wait_for(
            lambda: late_channel.connection.process_data_events(0.05) or len(got) == stored_count, what="the messages")
        # These changes are ordered after any metadata change that the node has requested meanwhile.
        other = connect(cut_off).channel()
        other.queue_declare(f"{exclusive_queue}-other", durable=True)
        other.queue_delete(f"{exclusive_queue}-other")
        late_channel.connection.process_data_events(0.2)
        assert not cancelled
