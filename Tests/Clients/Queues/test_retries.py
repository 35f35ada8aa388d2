"""A failing message or an unavailable target neither reorders nor blocks the other messages."""
import socket

import pika
import pytest
from broker import x
from channels import confirming, message_count
from conftest import process_until, take


@pytest.fixture
def channel(connect):
    return confirming(connect(1))


@pytest.fixture
def declare(channel, name):
    """Declares quorum queues, which are deleted after the test."""
    queues = []

    def declare_queue(suffix, **options):
        queues.append(f"{name}-{suffix}")
        channel.queue_declare(queues[-1], durable=True, arguments={"x-queue-type": "quorum", **x(**options)})
        return queues[-1]

    yield declare_queue
    for queue in queues:
        channel.queue_delete(queue)


@pytest.fixture
def send_delayed(connect, channel, declare, name):
    """Sends numbered messages through a shared delay queue to the queue that the key names."""
    queue = declare("delay", message_ttl=20, dead_letter_exchange="", dead_letter_strategy="at-least-once")
    channel.exchange_declare(name, "fanout", auto_delete=True)
    channel.queue_bind(queue, name)
    publisher = connect(2).channel()

    def send(key, numbers, size=0):
        for number in numbers:
            publisher.basic_publish(name, key, (b"%d" % number).ljust(size))

    return send


def take_numbers(channel, queue, count):
    return [int(body) for _, _, body in take(channel, queue, count, auto_ack=True)]


@pytest.mark.parametrize(
    ("trouble", "count", "size"), [("missing", 1_200, 0), ("full", 1_200, 0), ("full", 24, 1 << 20)])
def test_blocked_dead_letters_do_not_delay_other_targets(
        channel, declare, send_delayed, management, name, trouble, count, size):
    api, healthy, blocked_queue = management(3), declare("healthy"), f"{name}-sick"
    if trouble == "full":
        declare("sick", max_length=2, overflow="reject-publish")
    send_delayed(blocked_queue, range(count), size)
    send_delayed(healthy, [7])
    assert take_numbers(channel, healthy, 1) == [7]
    api.get("vhosts?current=true")
    api.wait(lambda: f"'{blocked_queue}'" in api.get(f"queues/%2F/{name}-delay/why")["sentence"])

    if trouble == "missing":
        declare("sick")
    send_delayed(blocked_queue, [count])
    assert take_numbers(channel, blocked_queue, count + 1) == list(range(count + 1))
    api.wait(lambda: api.get(f"queues/%2F/{name}-delay")["messages_dlx"] == 0)


def test_an_operator_can_delete_blocked_dead_letters(channel, declare, send_delayed, management, name):
    api, path = management(1), f"queues/%2F/{name}-delay"
    send_delayed(f"{name}-late", range(600))
    api.wait(lambda: api.get(f"{path}/why")["sentence"].startswith("600 dead-lettered"))
    assert api.delete(f"{path}/dead-letters") < 300
    late_queue = declare("late")
    send_delayed(late_queue, [600])
    assert take_numbers(channel, late_queue, 1) == [600]


@pytest.mark.parametrize("moves", [False, True])
def test_removing_one_blocked_dead_letter_duplicates_no_other(connect, channel, declare, management, name, moves):
    api, orders = management(1), 2_500
    source = declare("source", message_ttl=0, dead_letter_exchange="amq.direct")
    targets = {declare("audit"): "order", declare("full", max_length=1, overflow="reject-publish"): "order"}
    channel.exchange_declare(name, "fanout", auto_delete=True)
    channel.queue_bind(source, name)
    for queue, key in {**targets, declare("mails"): "mail"}.items():
        channel.queue_bind(queue, "amq.direct", f"{name}-{key}")
    publisher, path = connect(2).channel(), f"queues/%2F/{source}/messages"
    for number in range(2 * orders):
        publisher.basic_publish(name, f"{name}-{'mail' if number % 2 else 'order'}", b"%d" % number)
    api.wait(lambda: message_count(channel, f"{name}-audit") == message_count(channel, f"{name}-mails") == orders)
    api.wait(lambda: api.get(f"queues/%2F/{source}/why")["sentence"].startswith("2"))
    action, route, members = ("POST", "/move", {"destination": declare("other")}) if moves else ("DELETE", "", {})
    assert api.ask(action, path + route, {"state": "parked", "count": 1, **members})[1]["messages"] == 1
    channel.queue_delete(f"{name}-full")
    api.wait(lambda: api.get(f"{path}?state=parked")["total"] == 0)
    assert message_count(channel, f"{name}-audit") == orders


@pytest.mark.parametrize("limit", [
    {"max_length": 1, "overflow": "reject-publish"}, {"group_by": "routing-key", "group_max_length": 1}])
def test_full_queue_refuses_a_delayed_message_only_if_the_publisher_uses_confirms(connect, channel, declare, limit):
    queue, later = declare("jobs", **limit), pika.BasicProperties(headers={"x-delay": 3_000})
    channel.basic_publish("", queue, b"0")
    with pytest.raises(pika.exceptions.NackError):
        channel.basic_publish("", queue, b"1", later)
    unconfirmed = connect(2).channel()
    unconfirmed.basic_publish("", queue, b"2", later)
    assert message_count(unconfirmed, queue) == 1
    assert take_numbers(unconfirmed, queue, 2) == [0, 2]


@pytest.mark.long
def test_repeated_nacks_park_a_job_only_with_an_explicit_delivery_limit(connect, channel, declare, management):
    queues = {declare("default"): 0, declare("chosen", delivery_limit=20): 1}
    attempts = {queue: [] for queue in queues}

    def fail(worker, method, _properties, body):
        attempts[method.routing_key].append(body)
        worker.basic_nack(method.delivery_tag)

    connection = connect(2)
    for queue in queues:
        for body in b"first", b"second":
            channel.basic_publish("", queue, body)
        worker = connection.channel()
        worker.basic_qos(prefetch_count=1)
        worker.basic_consume(queue, fail)
    process_until(connection, lambda: all(b"second" in seen for seen in attempts.values()), seconds=60)
    for queue, parked in queues.items():
        assert attempts[queue].index(b"second") == 21
        assert management(1).get(f"queues/%2F/{queue}/messages?state=parked")["total"] == parked


@pytest.mark.parametrize("is_single", [True, False])
def test_message_in_retry_backoff_is_not_overtaken(channel, declare, is_single):
    queue = declare("events", single_active_consumer=is_single)
    for number in range(1, 6):
        channel.basic_publish("", queue, b"%d" % number)
    seen = []

    def handle(_channel, method, _properties, body):
        seen.append(int(body))
        answer = channel.basic_nack if len(seen) <= 11 else channel.basic_ack
        answer(method.delivery_tag)

    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(queue, handle)
    process_until(channel.connection, lambda: len(seen) == 16)
    assert seen == [1] * 12 + [2, 3, 4, 5]


def test_only_the_poison_message_is_dead_lettered_when_it_crashes_its_worker(connect, channel, declare):
    failed_queue = declare("failed")
    queue = declare("tasks", delivery_limit=2, dead_letter_exchange="", dead_letter_routing_key=failed_queue)
    for body in (b"1", b"2", b"3", b"poison"):
        channel.basic_publish("", queue, body)
    done, dead = [], []
    channel.basic_consume(failed_queue, lambda *delivery: dead.append(delivery[3]), auto_ack=True)

    def worker_dies():
        """Starts every task that arrives. Harmless tasks finish only when the queue sends no more."""
        worker, running = connect(2).channel(), []
        worker.basic_qos(prefetch_count=10)
        for method, _, body in worker.consume(queue, inactivity_timeout=0.2):
            if body == b"poison":
                worker.connection._impl._transport._sock.shutdown(socket.SHUT_RDWR)
                with pytest.raises(pika.exceptions.AMQPConnectionError):
                    worker.connection.sleep(10)
                return True
            if method:
                running.append((method.delivery_tag, body))
            elif running:
                worker.basic_ack(running[0][0])
                done.append(running.pop(0)[1])
            channel.connection.process_data_events(0)
            if b"poison" in dead:
                break
        return False

    deaths = 0
    while deaths < 20 and worker_dies():
        deaths += 1
    assert (deaths, done, dead) == (4, [b"1", b"2", b"3"], [b"poison"])
