"""Queues that go by themselves: with their connection, their last consumer, or when nobody uses them."""
import time

import pika
import pytest

from conftest import process_until, take
from local_cluster import NODES


def exists(connect, name, node=2):
    """Whether the queue is there; asked by a connection of its own."""
    try:
        connect(node).channel().queue_declare(name, passive=True)
        return True
    except pika.exceptions.ChannelClosedByBroker as error:
        assert error.reply_code == 404
        return False


def assert_gone(connect, name, seconds=10):
    deadline = time.monotonic() + seconds
    while exists(connect, name):
        assert time.monotonic() < deadline, "the queue is still there"


@pytest.mark.parametrize("node", NODES)
def test_auto_delete_queue_goes_with_its_last_consumer(connect, name, node):
    owner = connect(1).channel()
    owner.queue_declare(name, auto_delete=True)
    other = connect(node).channel()
    tags = [channel.basic_consume(name, lambda *_: None) for channel in (owner, other)]
    owner.basic_cancel(tags[0])
    assert exists(connect, name)
    other.basic_cancel(tags[1])
    assert_gone(connect, name)


@pytest.mark.parametrize("node", NODES)
def test_a_lost_consumer_gives_back_what_it_held(connect, name, node):
    owner = connect(1).channel()
    owner.queue_declare(name, exclusive=False, auto_delete=True)
    publisher = connect(node % 3 + 1).channel()
    publisher.confirm_delivery()
    for number in range(200):
        publisher.basic_publish("", name, b"%d" % number)
    holder = connect(node)
    channel = holder.channel()
    channel.basic_qos(prefetch_count=20)
    held = []
    channel.basic_consume(name, lambda _channel, _method, _properties, body: held.append(int(body)))
    process_until(holder, lambda: len(held) == 20)
    assert held == list(range(20))
    # It is not the last one: the queue stays.
    taken = []
    owner.basic_qos(prefetch_count=1000)
    owner.basic_consume(name, lambda _, method, properties, body: taken.append((method.redelivered, int(body))))
    holder.close()
    process_until(owner.connection, lambda: len(taken) >= 200)
    assert sorted(body for _, body in taken) == list(range(200))
    assert [body for again, body in taken if again] == list(range(20))


def test_unused_queue_expires(connect, management, name):
    channel = connect(1).channel()
    arguments = {"x-expires": 4_000}
    channel.queue_declare(name, durable=True, arguments=arguments)
    # Each declaration renews the lease, though nobody consumes.
    begin = time.monotonic()
    while time.monotonic() - begin < 8:
        assert channel.queue_declare(name, durable=True, arguments=arguments).method.queue == name
        time.sleep(0.2)
    assert management().ask("GET", f"queues/%2F/{name}")[0] == 200
    management().wait(lambda: management().ask("GET", f"queues/%2F/{name}")[0] == 404)


@pytest.mark.parametrize("value", [0, -1, "soon"])
def test_expiry_must_be_a_positive_number(connect, name, value):
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as closed:
        connect(1).channel().queue_declare(name, durable=True, arguments={"x-expires": value})
    assert closed.value.reply_code == 406
    assert "invalid arg 'x-expires' for queue" in closed.value.reply_text


def test_many_exclusive_queues_come_and_go(connect):
    """Each with a message and a consumer, as callers of procedures have them."""
    for node in NODES:
        for _ in range(20):
            connection = connect(node)
            channel = connection.channel()
            queue = channel.queue_declare("", exclusive=True).method.queue
            channel.basic_publish("", queue, b"reply")
            assert take(channel, queue, 1, auto_ack=True)[0][2] == b"reply"
            connection.close()
    assert_gone(connect, queue)
