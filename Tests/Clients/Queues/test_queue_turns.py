"""Each queue command sees the effects of all earlier commands, even if they are batched.

A conditional deletion (if-empty, if-unused) succeeds only while its condition holds.
"""
import threading

import amqp
import pika
import pytest
from channels import PERSISTENT, confirming, drain_bodies, message_count, wait_for
from local_cluster import amqp_port

ROUNDS = 100


@pytest.mark.parametrize(
    "arguments, left", [({"x-max-length": 0}, None), ({"x-max-length": 1}, b"2"), ({"x-message-ttl": 0}, None)])
def test_get_sees_the_queue_after_length_limit_and_ttl_are_applied(connect, name, arguments, left):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True, arguments=arguments)
    found = []
    for _ in range(ROUNDS):
        for number in (1, 2):
            channel.basic_publish("", name, b"%d" % number, PERSISTENT)
        found.append(channel.basic_get(name, auto_ack=True)[2])
    assert found == [left] * ROUNDS
    channel.queue_delete(name)


@pytest.mark.parametrize("options", [{"exclusive": True}, {"durable": True}], ids=["exclusive", "replicated"])
@pytest.mark.parametrize("by", ["queue", "message"])
def test_requeued_message_with_a_ttl_of_zero_expires(connect, name, options, by):
    connection = connect(1)
    channel = connection.channel()
    channel.queue_declare(name, arguments={"x-message-ttl": 0} if by == "queue" else {}, **options)
    properties = pika.BasicProperties(expiration="0" if by == "message" else None)
    requeues = [channel.basic_nack, channel.basic_reject, lambda _: channel.basic_recover(requeue=True)]
    deliveries = []
    channel.basic_consume(name, lambda _, method, __, body: deliveries.append((method.delivery_tag, body)))
    for number in range(3 * ROUNDS):
        channel.basic_publish("", name, b"%d" % number, properties)
        wait_for(lambda count=number: len(deliveries) > count, connection=connection)
        assert deliveries[number][1] == b"%d" % number
        requeues[number % 3](deliveries[number][0])
    channel.queue_delete(name)


def test_waiting_consumer_is_served_before_a_get(connect, name):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True)
    got = []
    other = connect(1).channel()
    other.basic_consume(name, lambda *delivery: got.append(delivery[3]), auto_ack=True)
    taken = []
    for _ in range(ROUNDS):
        channel.basic_publish("", name, b"x", PERSISTENT)
        taken.append(channel.basic_get(name, auto_ack=True)[2])
    assert taken == [None] * ROUNDS
    wait_for(lambda: other.connection.process_data_events(0.05) or len(got) == ROUNDS, what="the messages")
    channel.queue_delete(name)


def test_cancelled_consumer_gets_the_messages_published_before_the_cancel(connect, name):
    """The client receives the messages before `basic.cancel-ok`."""
    connect(1).channel().queue_declare(name, durable=True)
    found = []
    with amqp.Connection(f"127.0.0.1:{amqp_port(1)}") as connection:
        channel = connection.channel()
        for _ in range(ROUNDS):
            got = []
            tag = channel.basic_consume(name, callback=lambda message, got=got: got.append(message.body), no_ack=True)
            tag = getattr(tag, "consumer_tag", tag)
            for number in range(5):
                channel.basic_publish(amqp.Message(str(number)), routing_key=name)
            channel.basic_cancel(tag)
            found.append(got)
        channel.queue_delete(name)
    assert found == [["0", "1", "2", "3", "4"]] * ROUNDS


def deletion_is_refused(channel, queue, **conditions):
    """Returns whether a conditional deletion is refused with 406. The refusal closes the channel."""
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refusal:
        channel.queue_delete(queue, **conditions)
    return refusal.value.reply_code == 406


def test_a_queue_with_delayed_messages_is_not_empty(connect, management, name):
    connection = connect(1)
    channel = confirming(connection)
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"x", pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3_000}))
    assert deletion_is_refused(channel, name, if_empty=True)
    assert management(2).delete(f"queues/%2f/{name}?if-empty=true") == 400
    channel = connection.channel()
    wait_for(lambda: message_count(channel, name) == 1, what="the message")
    assert drain_bodies(channel, name) == [b"x"]
    channel.queue_delete(name, if_empty=True, if_unused=True)


def test_queue_with_parked_messages_is_not_empty(connect, name):
    connection = connect(1)
    channel = confirming(connection)
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    channel.basic_publish("", name, b"x", PERSISTENT)
    channel.basic_nack(channel.basic_get(name)[0].delivery_tag, requeue=True)
    wait_for(lambda: message_count(channel, name) == 0, what="the end of the message")
    assert deletion_is_refused(channel, name, if_empty=True)
    connection.channel().queue_delete(name)


def test_quorum_queue_with_an_unacknowledged_delivery_is_not_empty(connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    worker = connect(2).channel()
    jobs = []
    worker.basic_consume(name, lambda *delivery: jobs.append(delivery))
    channel.basic_publish("", name, b"x", PERSISTENT)
    wait_for(lambda: worker.connection.process_data_events(0.05) or jobs, what="the job")
    other = connect(3)
    assert deletion_is_refused(other.channel(), name, if_empty=True)
    assert deletion_is_refused(other.channel(), name, if_unused=True)
    worker.basic_ack(jobs[0][1].delivery_tag)
    worker.connection.process_data_events(0)
    worker.close()
    other.channel().queue_delete(name, if_unused=True)


def test_quorum_queue_with_an_unacknowledged_get_is_not_empty(connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    channel.basic_publish("", name, b"x", PERSISTENT)
    worker = connect(2).channel()
    tag = worker.basic_get(name)[0].delivery_tag
    other = connect(3)
    assert deletion_is_refused(other.channel(), name, if_empty=True)
    worker.basic_nack(tag, requeue=True)
    assert worker.basic_get(name, auto_ack=True)[2] == b"x"
    worker.queue_delete(name, if_empty=True)


def test_delete_if_empty_never_discards_a_confirmed_message(connect, name):
    """A publish races with a deletion. Either the message is returned, or the deletion is refused."""
    connections = connect(1), connect(2)
    publisher = confirming(connections[1])
    lost = deleted = 0
    for number in range(ROUNDS):
        queue = f"{name}-{number}"
        cleaner = connections[0].channel()
        cleaner.queue_declare(queue, durable=True)
        outcome = []

        def publish(queue=queue, outcome=outcome):
            try:
                publisher.basic_publish("", queue, b"x", PERSISTENT, mandatory=True)
                outcome.append("stored")
            except pika.exceptions.UnroutableError:
                outcome.append("returned")

        thread = threading.Thread(target=publish)
        thread.start()
        try:
            cleaner.queue_delete(queue, if_empty=True)
            is_deleted = True
        except pika.exceptions.ChannelClosedByBroker:
            is_deleted = False
        thread.join()
        deleted += is_deleted
        lost += is_deleted and outcome == ["stored"]
        if not is_deleted:
            connections[0].channel().queue_delete(queue)
    assert lost == 0
    # Shows how often the deletion won the race.
    print(f"{deleted} of {ROUNDS} queues were deleted")


def test_peeking_does_not_reorder_deliveries_to_a_single_active_consumer(connect, management, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-single-active-consumer": True})
    worker = connect(2).channel()
    got = []
    worker.basic_qos(prefetch_count=1)

    def work(_, method, __, body):
        got.append(int(body))
        worker.basic_ack(method.delivery_tag)

    peek = {"ackmode": "ack_requeue_true", "count": 50, "encoding": "auto"}
    for number in range(60):
        channel.basic_publish("", name, b"%d" % number, PERSISTENT)
    status, seen = management(3).ask("POST", f"queues/%2f/{name}/get", peek)
    assert status == 200
    assert [(one["payload"], one["message_count"]) for one in seen] == [(str(n), 59 - n) for n in range(50)]
    assert not any(one["redelivered"] for one in seen)
    worker.basic_consume(name, work)
    while len(got) < 60:
        worker.connection.process_data_events(0.01)
        assert management(1).ask("POST", f"queues/%2f/{name}/get", peek)[0] == 200
    assert got == list(range(60))
    # `basic.get` is refused, because it would bypass the single active consumer.
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refusal:
        connect(1).channel().basic_get(name)
    assert refusal.value.reply_code == 405
    channel.queue_delete(name)
