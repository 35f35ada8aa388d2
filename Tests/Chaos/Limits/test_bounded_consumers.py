"""Slow consumers and full dead letter queues take bounded memory, and do not block each other."""
import json
import pathlib
import urllib.parse

import pytest
from channels import PERSISTENT
from conftest import discard_cluster
from local_cluster import NODES, ask, connect, exchange, run, wait_for

MIB = 1 << 20
MESSAGES = 400


@pytest.fixture
def limited_cluster(request, tmp_path):
    """A new cluster with a memory limit of 256 MiB, in which no node may ever have more than 384 MiB resident."""
    config = tmp_path / "limited.conf"
    config.write_text("vm_memory_high_watermark.absolute = 256MiB\n")
    run("Cluster/up", "--fresh", "--config", config)
    wait_for(lambda: all(flag["state"] == "enabled" for node in NODES for flag in ask("feature-flags", node)),
             what="all features")
    yield
    peaks = [memory_mib(node, "VmHWM") for node in NODES]
    discard_cluster(request)
    print("peak resident MiB:", peaks)
    assert max(peaks) <= 384


def memory_mib(node, kind):
    """A field of the node's /proc/PID/status, in MiB."""
    pid = int(run("Cluster/node", node, "pid").stdout)
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(kind)) // 1024


def confirming_channel(node):
    channel = connect(node, heartbeat=0, blocked_connection_timeout=20).channel()
    channel.confirm_delivery()
    return channel


def fill(channel, queue):
    for number in range(MESSAGES):
        channel.basic_publish("", queue, b"%04d" % number + bytes(MIB), PERSISTENT)


def ready_count(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def set_policy(queue, definition):
    body = json.dumps({"pattern": f"^{queue}$", "definition": definition, "apply-to": "queues"}).encode()
    status, answer = exchange(1, f"policies/{urllib.parse.quote('/', safe='')}/{queue}", body, "PUT")
    assert status // 100 == 2, answer


@pytest.mark.parametrize("arguments, node", [
    pytest.param({}, 1, id="unlimited-1", marks=pytest.mark.long),
    pytest.param({}, 2, id="unlimited-2", marks=pytest.mark.long),
    pytest.param({"x-max-length": 1_000_000}, 1, id="limited-1", marks=pytest.mark.long),
    pytest.param({"x-max-length": 1_000_000}, 2, id="limited-2"),
])
def test_a_slow_consumer_is_sent_each_message_once(limited_cluster, arguments, node):
    channel = confirming_channel(1)
    channel.queue_declare("backlog", durable=True, arguments=arguments)
    fill(channel, "backlog")
    received = []

    def take(consumer, delivery, _, body):
        received.append((int(body[:4]), delivery.redelivered))
        consumer.basic_ack(delivery.delivery_tag)

    slow = connect(node, heartbeat=0).channel()
    slow.basic_consume("backlog", take)
    # The slow consumer reads nothing while the same amount of data passes through the same nodes to another consumer.
    other = confirming_channel(node)
    channel.queue_declare("other", durable=True)
    for _ in range(MESSAGES):
        channel.basic_publish("", "other", bytes(MIB), PERSISTENT)
        assert other.basic_get("other", auto_ack=True)[0]
    wait_for(lambda: slow.connection.process_data_events(0.05) or len(received) >= MESSAGES, 120, "all messages")
    assert received == [(number, False) for number in range(MESSAGES)]


@pytest.mark.parametrize("auto_ack", [False, True])
@pytest.mark.long
def test_a_consumer_that_never_reads_leaves_the_backlog_to_others(limited_cluster, auto_ack):
    channel = confirming_channel(1)
    channel.queue_declare("backlog", durable=True)
    fill(channel, "backlog")
    stalled, healthy = [], []

    def consume(node, received, **options):
        consumer = connect(node, heartbeat=0).channel()
        consumer.basic_consume("backlog", lambda *delivery: received.append(int(delivery[3][:4])), **options)
        return consumer.connection

    first = consume(2, stalled, auto_ack=auto_ack)
    second = consume(3, healthy, auto_ack=True)
    wait_for(lambda: second.process_data_events(0.05) or len(healthy) > MESSAGES // 2, 30, "most of the messages")
    wait_for(lambda: first.process_data_events(0.05) or second.process_data_events(0.05)
             or len(stalled + healthy) >= MESSAGES, 60, "all messages")
    assert sorted(stalled + healthy) == list(range(MESSAGES))


@pytest.mark.parametrize("node, prefetch", [(1, 0), (2, 0), (2, 1)])
@pytest.mark.long
def test_many_consumers_on_an_unread_connection_take_bounded_memory(limited_cluster, node, prefetch):
    channel = confirming_channel(1)
    queues = [f"q{number}" for number in range(60)]
    for queue in queues:
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "amq.fanout")
    channel.basic_publish("amq.fanout", "", bytes(12 * MIB), PERSISTENT)
    stalled = connect(node, heartbeat=0)
    consumers = [stalled.channel() for _ in queues]
    received = []
    for consumer in consumers:
        consumer.basic_qos(prefetch_count=prefetch)
    # The asynchronous channels send all requests before any answer is read.
    for consumer, queue in zip(consumers, queues, strict=True):
        consumer._impl.basic_consume(queue, lambda *delivery: received.append(len(delivery[3])))
    stalled._flush_output()
    wait_for(lambda: sum(ready_count(channel, queue) for queue in queues) == 0, what="the assignment of all messages")
    channel.queue_declare("other", durable=True)
    for _ in range(100):
        channel.basic_publish("", "other", bytes(MIB), PERSISTENT)
    wait_for(lambda: stalled.process_data_events(0.05) or len(received) == len(queues), 120, "all messages")


def test_large_dead_letters_after_a_small_one_wait_for_a_full_target_in_bounded_memory(limited_cluster):
    channel = confirming_channel(1)
    channel.queue_declare("dead", durable=True)
    set_policy("dead", {"max-length": 0, "overflow": "reject-publish"})
    channel.queue_declare(
        "source", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    channel.basic_publish("", "source", b"small", PERSISTENT)
    channel.basic_reject(channel.basic_get("source")[0].delivery_tag, requeue=False)
    fill(channel, "source")
    set_policy("source", {"max-length": 0})
    wait_for(lambda: ready_count(channel, "source") == 0, what="the death of all messages")
    # Publishing still works, so there is no memory alarm.
    channel.queue_declare("other", durable=True)
    fill(channel, "other")
    set_policy("dead", {"max-length": 1_000_000})
    wait_for(lambda: ready_count(channel, "dead") == MESSAGES + 1, 120, "all dead letters")


def test_full_work_and_retry_queues_that_dead_letter_to_each_other_do_not_deadlock(limited_cluster):
    channel = confirming_channel(1)
    for name, target, more in [("work", "retry", {}), ("retry", "work", {"x-message-ttl": 50})]:
        channel.queue_declare(name, durable=True, arguments={
            "x-max-length": 200, "x-overflow": "reject-publish", "x-dead-letter-exchange": "",
            "x-dead-letter-routing-key": target, **more})
    # The worker rejects more messages than fit into both queues and their 512 dead letters in flight.
    total = 2_000
    worker = connect(2).channel()
    for number in range(total):
        channel.basic_publish("", "work", b"%d" % number, PERSISTENT)
        last = worker.basic_get("work")[0].delivery_tag
    worker.basic_nack(last, multiple=True, requeue=False)
    wait_for(lambda: ask("queues/%2F/retry").get("messages_dlx", 0) >= 512 + 200, what="a full retry queue")

    done = set()
    worker.basic_consume("work", lambda *delivery: done.add(int(delivery[3])), auto_ack=True)
    wait_for(lambda: worker.connection.process_data_events(0.05) or len(done) == total, 30, "all messages")
