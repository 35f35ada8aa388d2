"""Auto-delete queues and exchanges while nodes fail: they go with their last user, and not before."""
import uuid
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from channels import PERSISTENT, confirming, drain_bodies, numbered, publish_and_close
from local_cluster import NODES, OFFSET, ask, connect, ensure_up, exchange, run, wait_for
from stomp_wire import Stomp, local_port


@pytest.fixture
def name(cluster):
    return uuid.uuid4().hex


def is_gone(kind, name, node=2):
    return exchange(node, f"{kind}/%2F/{name}")[0] == 404


def test_durable_queue_survives_its_node_and_goes_with_its_consumers_node(name):
    with connect(1) as connection:
        connection.channel().queue_declare(name, durable=True, auto_delete=True)
    publish_and_close(connect(2), name, numbered(0, 20))
    run("Chaos/kill-node", 1)
    run("Cluster/node", 1, "start")
    channel = connect(3).channel()
    channel.queue_declare(name, durable=True, auto_delete=True)
    assert drain_bodies(channel, name) == numbered(0, 20)
    shown = ask(f"queues/%2F/{name}")
    assert (shown["type"], len(shown["members"]), shown["replicated"]) == ("classic", 3, True)
    channel.basic_consume(name, lambda *_: None)
    run("Chaos/kill-node", 3)
    wait_for(lambda: is_gone("queues", name), what="the deletion")


def subscribe(channel, name, **options):
    channel.exchange_declare(name, "fanout", auto_delete=True)
    channel.queue_declare(name, auto_delete=True, **options)
    channel.queue_bind(name, name)
    return consume(channel, name)


def consume(channel, name):
    received = []
    channel.basic_consume(name, lambda *delivery: received.append(delivery[3]), auto_ack=True)
    return received


def assert_served(channel, name, received):
    channel.basic_publish(name, "", b"news", PERSISTENT, mandatory=True)
    wait_for(lambda: received == [b"news"], what="the message", connection=channel.connection)


def test_clean_up_between_two_requests_takes_nothing_that_was_declared_again(name):
    names = binder, chained, consumer, publisher = [f"{name}-{number}" for number in range(4)]
    old = connect(3).channel()
    for each in names:
        subscribe(old, each, durable=each == consumer)
    channels = {each: confirming(connect(1)) for each in names}
    for each, channel in channels.items():
        channel.exchange_declare(each, "fanout", auto_delete=True)
    channels[chained].exchange_declare(name, "fanout", auto_delete=True)
    channels[chained].exchange_bind(chained, name)
    channels[consumer].queue_declare(consumer, durable=True, auto_delete=True)
    channels[consumer].queue_bind(consumer, consumer)
    run("Chaos/kill-node", 3)
    wait_for(lambda: all(is_gone("exchanges", each) for each in names), what="the clean-up")

    for each in (binder, chained):
        channels[each].queue_declare(each, auto_delete=True)
        channels[each].queue_bind(each, each)
    for queue, source in ((binder, binder), (chained, name), (consumer, consumer)):
        assert_served(channels[queue], source, consume(channels[queue], queue))
    channels[publisher].basic_publish(publisher, "", b"unheard")
    channels[publisher].exchange_delete(publisher)
    for channel in channels.values():
        channel.connection.close()


def test_a_publish_brings_back_no_queue_of_a_departed_subscriber(name):
    with connect(1) as first, connect(1) as second:
        subscriber, publisher = first.channel(), confirming(second)
        subscribe(subscriber, name)
        publisher.exchange_declare(name, "fanout", auto_delete=True)
        publisher.queue_declare(name, auto_delete=True)
        publisher.queue_bind(name, name)
        subscriber.close()
        wait_for(lambda: is_gone("exchanges", name), what="the deletion")
        publisher.basic_publish(name, "", b"late")
        assert is_gone("queues", name)
        publisher.exchange_delete(name)


def test_departing_durable_subscribers_do_not_disconnect_a_stomp_publisher(name):
    def come_and_go(number):
        with connect(1) as connection:
            channel = connection.channel()
            for turn in range(12):
                queue = f"{name}-{number}-{turn}"
                channel.queue_declare(queue, durable=True, auto_delete=True)
                channel.queue_bind(queue, "amq.topic", name)
                channel.basic_cancel(channel.basic_consume(queue, lambda *_: None, auto_ack=True))

    publisher = Stomp.open(local_port(61612, 1, OFFSET)).login()
    with ThreadPoolExecutor(4) as pool:
        subscribers = [pool.submit(come_and_go, number) for number in range(4)]
        while not all(each.done() for each in subscribers):
            # This fails unless the message gets its receipt.
            publisher.publish(f"/topic/{name}", b"x")
        for each in subscribers:
            each.result()
    publisher.disconnect()


@pytest.mark.parametrize("rounds", [2, pytest.param(30, marks=pytest.mark.long)])
def test_subscribers_of_a_lost_node_are_not_refused_by_another(name, rounds):
    kinds = [{"exclusive": True}, {}, {"exclusive": True}, {"durable": True}] * 5

    def return_to(channel, old, number):
        # A client notices the end of its connection long before the command that caused it returns.
        with pytest.raises(pika.exceptions.AMQPConnectionError):
            old.connection.sleep(60)
        queue = f"{name}-{number}"
        assert_served(channel, queue, subscribe(channel, queue, **kinds[number]))
        channel.connection.close()

    for turn in range(rounds):
        lost, others = NODES[turn % 3], [NODES[(turn + 1) % 3], NODES[(turn + 2) % 3]]
        old = [connect(lost).channel() for _ in kinds]
        new = [confirming(connect(others[number // 4 % 2])) for number in range(len(kinds))]
        for number, channel in enumerate(old):
            subscribe(channel, f"{name}-{number}", **kinds[number])
        with ThreadPoolExecutor(len(kinds)) as pool:
            results = pool.map(return_to, new, old, range(len(kinds)))
            run(*(("Cluster/node", lost, "stop") if turn % 2 else ("Chaos/kill-node", lost)))
            list(results)
        ensure_up()
