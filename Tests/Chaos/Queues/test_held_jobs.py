"""The jobs that a frozen node's consumers hold go to other consumers, and a late acknowledgement changes nothing."""
import contextlib
import signal
import time

import pytest
from broker import Consumer, in_background, refused
from channels import PERSISTENT, confirming, message_count
from leader_faults import make_leader, send_signal
from local_cluster import connect, wait_for

FROZEN = 3


@contextlib.contextmanager
def frozen_node():
    send_signal(FROZEN, signal.SIGSTOP)
    try:
        yield
    finally:
        send_signal(FROZEN, signal.SIGCONT)


def worker(node, queue):
    channel = connect(node).channel()
    channel.basic_qos(prefetch_count=1)
    return Consumer(channel, queue)


def busy_worker(queue):
    holder = worker(FROZEN, queue)
    confirming(connect(1)).basic_publish("", queue, b"job", PERSISTENT)
    holder.wait(1)
    return holder


@pytest.mark.parametrize("leader", [1, FROZEN])
def test_a_late_acknowledgement_leaves_the_job_with_its_new_worker(queue, leader):
    make_leader(leader, queue)
    first, second = busy_worker(queue), worker(2, queue)
    with frozen_node():
        began = time.monotonic()
        job, = second.wait(1, seconds=30)
        assert time.monotonic() - began >= 5
        assert job.redelivered and not job.headers.get("x-delivery-count")
        first.ack(first.messages[0])
    assert message_count(first.channel, queue) == 0
    second.channel.connection.close()
    assert [message.body for message in first.wait(2)] == [b"job", b"job"]
    first.channel.connection.close()


@pytest.mark.parametrize("leader", [1, FROZEN])
def test_a_transaction_with_a_late_acknowledgement_stores_nothing(queue, leader):
    results = f"{queue}-results"
    observer = connect(1).channel()
    observer.queue_declare(results, durable=True)
    make_leader(leader, queue)
    first, second = busy_worker(queue), worker(2, queue)
    first.channel.tx_select()
    first.channel.basic_publish("", results, b"result", PERSISTENT)
    first.ack(first.messages[0])

    def commit():
        with refused(406, "has been requeued"):
            first.channel.tx_commit()
        return True

    with frozen_node():
        commit_was_refused = in_background(commit)
        second.wait(1, seconds=30)
    assert commit_was_refused()
    assert message_count(observer, results) == 0
    observer.queue_delete(results)


def test_jobs_stay_if_no_other_worker_may_take_them(queue):
    channel = connect(1).channel()
    kinds = {"grouped": {"x-group-by": "routing-key"}, "chosen": {"x-consumer-disconnected-timeout": 60000},
             "expired": {"x-message-ttl": 3000}, "alone": {}}
    names = [f"{queue}-{kind}" for kind in kinds]
    for name, arguments in zip(names, kinds.values(), strict=True):
        channel.queue_declare(name, durable=True, arguments=arguments)
    holders = [busy_worker(name) for name in names]
    others = [worker(2, name) for name in names[:-1]]
    busy_worker(queue)
    control = worker(2, queue)
    with frozen_node():
        control.wait(1, seconds=30)
        assert [other.rest(1) for other in others] == [[], [], []]
    for holder, name in zip(holders, names, strict=True):
        holder.channel.tx_select()
        holder.ack(holder.messages[0])
        holder.channel.tx_commit()
        holder.channel.connection.close()
        wait_for(lambda name=name: message_count(channel, name) == 0, what="an empty queue")
        channel.queue_delete(name)


def test_a_worker_that_returns_gets_no_job_beyond_its_prefetch_count(queue):
    first, second = busy_worker(queue), worker(2, queue)
    with frozen_node():
        second.wait(1, seconds=30)
    confirming(connect(FROZEN)).basic_publish("", queue, b"next", PERSISTENT)
    assert len(first.rest(1)) == 1 and message_count(first.channel, queue) == 1
    first.ack(first.messages[0])
    assert [message.body for message in first.wait(2)] == [b"job", b"next"]
    first.channel.connection.close()
