"""Each command finds a queue as those before it have left it, though many travel together; and a queue that is to be
deleted only if nobody needs it is deleted only then."""
import threading

import amqp
import pika
import pytest
from channels import PERSISTENT, bodies, confirming, count, wait_for
from local_cluster import amqp_port

ROUNDS = 100


@pytest.mark.parametrize(
    "arguments, left", [({"x-max-length": 0}, None), ({"x-max-length": 1}, b"2"), ({"x-message-ttl": 0}, None)])
def test_a_get_finds_what_limits_have_left(connect, name, arguments, left):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True, arguments=arguments)
    found = []
    for _ in range(ROUNDS):
        for number in (1, 2):
            channel.basic_publish("", name, b"%d" % number, PERSISTENT)
        found.append(channel.basic_get(name, auto_ack=True)[2])
    assert found == [left] * ROUNDS
    channel.queue_delete(name)


def test_a_waiting_consumer_comes_before_a_get(connect, name):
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


def test_a_cancelled_consumer_gets_what_came_before(connect, name):
    """The client has them before `basic.cancel-ok`."""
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


def refuses(channel, queue, **conditions):
    """Whether a conditional deletion is refused; the channel is closed then."""
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refusal:
        channel.queue_delete(queue, **conditions)
    return refusal.value.reply_code == 406


def test_a_queue_with_delayed_messages_is_not_empty(connect, management, name):
    connection = connect(1)
    channel = confirming(connection)
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"x", pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3_000}))
    assert refuses(channel, name, if_empty=True)
    assert management(2).delete(f"queues/%2f/{name}?if-empty=true") == 400
    channel = connection.channel()
    wait_for(lambda: count(channel, name) == 1, what="the message")
    assert bodies(channel, name) == [b"x"]
    channel.queue_delete(name, if_empty=True, if_unused=True)


def test_a_queue_with_messages_set_aside_is_not_empty(connect, name):
    connection = connect(1)
    channel = confirming(connection)
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    channel.basic_publish("", name, b"x", PERSISTENT)
    channel.basic_nack(channel.basic_get(name)[0].delivery_tag, requeue=True)
    wait_for(lambda: count(channel, name) == 0, what="the end of the message")
    assert refuses(channel, name, if_empty=True)
    connection.channel().queue_delete(name)


def test_a_quorum_queue_whose_last_message_is_worked_on_is_not_empty(connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    worker = connect(2).channel()
    jobs = []
    worker.basic_consume(name, lambda *delivery: jobs.append(delivery))
    channel.basic_publish("", name, b"x", PERSISTENT)
    wait_for(lambda: worker.connection.process_data_events(0.05) or jobs, what="the job")
    other = connect(3)
    assert refuses(other.channel(), name, if_empty=True)
    assert refuses(other.channel(), name, if_unused=True)
    worker.basic_ack(jobs[0][1].delivery_tag)
    worker.connection.process_data_events(0)
    worker.close()
    other.channel().queue_delete(name, if_unused=True)


def test_a_quorum_queue_whose_last_message_was_asked_for_is_not_empty(connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    channel.basic_publish("", name, b"x", PERSISTENT)
    worker = connect(2).channel()
    tag = worker.basic_get(name)[0].delivery_tag
    other = connect(3)
    assert refuses(other.channel(), name, if_empty=True)
    worker.basic_nack(tag, requeue=True)
    assert worker.basic_get(name, auto_ack=True)[2] == b"x"
    worker.queue_delete(name, if_empty=True)


def test_a_confirmed_message_saves_its_queue(connect, name):
    """Somebody publishes while a cleaning job deletes empty queues: either comes first."""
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
    # Sometimes one came first, sometimes the other.
    print(f"{deleted} of {ROUNDS} queues were deleted")


def test_looking_leaves_the_order_of_a_single_active_consumer(connect, management, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-single-active-consumer": True})
    worker = connect(2).channel()
    got = []
    worker.basic_qos(prefetch_count=1)

    def work(_, method, __, body):
        got.append(int(body))
        worker.basic_ack(method.delivery_tag)

    look = {"ackmode": "ack_requeue_true", "count": 50, "encoding": "auto"}
    for number in range(60):
        channel.basic_publish("", name, b"%d" % number, PERSISTENT)
    status, seen = management(3).ask("POST", f"queues/%2f/{name}/get", look)
    assert status == 200
    assert [(one["payload"], one["message_count"]) for one in seen] == [(str(n), 59 - n) for n in range(50)]
    assert not any(one["redelivered"] for one in seen)
    worker.basic_consume(name, work)
    while len(got) < 60:
        worker.connection.process_data_events(0.01)
        assert management(1).ask("POST", f"queues/%2f/{name}/get", look)[0] == 200
    assert got == list(range(60))
    # A client would take a message past the consumer.
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refusal:
        connect(1).channel().basic_get(name)
    assert refusal.value.reply_code == 405
    channel.queue_delete(name)
