"""Direct reply-to, transactions and consumer timeouts, as pika uses them."""
import threading

import pika
import pytest

from conftest import process_until, take
from local_cluster import NODES

REPLIES = "amq.rabbitmq.reply-to"


def test_direct_replies_from_every_node(connect, name):
    """The pattern of RabbitMQ's guide: a request names the pseudo-queue, the server answers wherever it is."""
    servers, stop = [], threading.Event()

    def serve(channel):
        def answer(ch, method, properties, body):
            assert properties.reply_to.startswith(REPLIES + ".")
            assert ch.queue_declare(properties.reply_to, passive=True).method.consumer_count == 1
            ch.basic_publish(
                "", properties.reply_to, body.upper(),
                pika.BasicProperties(correlation_id=properties.correlation_id), mandatory=True)
            ch.basic_ack(method.delivery_tag)

        channel.basic_consume(name, answer)
        while not stop.is_set():
            channel.connection.process_data_events(time_limit=0.05)

    connect(1).channel().queue_declare(name, durable=True)
    for node in NODES:
        channel = connect(node).channel()
        channel.basic_qos(prefetch_count=1)
        servers.append(threading.Thread(target=serve, args=(channel,)))
        servers[-1].start()
    try:
        for node in NODES:
            channel = connect(node).channel()
            answers = {}
            channel.basic_consume(
                REPLIES, lambda _c, _m, properties, body: answers.update({properties.correlation_id: body}),
                auto_ack=True)
            for number in range(12):
                channel.basic_publish(
                    "", name, b"r%d" % number, pika.BasicProperties(reply_to=REPLIES, correlation_id=str(number)))
            process_until(channel.connection, lambda: len(answers) == 12)
            assert answers == {str(number): b"R%d" % number for number in range(12)}
    finally:
        stop.set()
        for server in servers:
            server.join()


def test_a_request_without_a_reply_consumer_is_refused(connect):
    channel = connect().channel()
    channel.basic_publish("", "anywhere", b"?", pika.BasicProperties(reply_to=REPLIES))
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as closed:
        channel.queue_declare(REPLIES, passive=True)
    assert closed.value.args == (406, "PRECONDITION_FAILED - fast reply consumer does not exist")


def test_a_transaction_is_stored_with_its_commit(connect, name):
    channel, reader = connect(1).channel(), connect(2).channel()
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"old")
    method, _, _ = next(channel.consume(name, inactivity_timeout=10))
    channel.tx_select()

    def ready():
        return reader.queue_declare(name, passive=True).method.message_count

    channel.basic_publish("", name, b"dropped")
    channel.basic_ack(method.delivery_tag)
    channel.tx_rollback()
    channel.close()
    assert ready() == 1, "the rollback took the acknowledgement back, and the channel's end returned the message"
    channel = channel.connection.channel()
    channel.tx_select()
    for number in range(3):
        channel.basic_publish("", name, b"%d" % number)
    assert ready() == 1
    channel.tx_commit()
    assert ready() == 4
    assert [body for _, _, body in take(reader, name, 4)] == [b"old", b"0", b"1", b"2"]


def test_a_consumer_that_never_acknowledges_is_cancelled(connect, name):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"slow")
    got, cancelled = [], []
    channel.add_on_cancel_callback(cancelled.append)
    channel.basic_consume(
        name, lambda _c, method, _p, body: got.append(method), arguments={"x-consumer-timeout": 1_000})
    process_until(channel.connection, lambda: cancelled)
    assert len(got) == 1
    method, _, body = take(connect(2).channel(), name, 1)[0]
    assert method.redelivered and body == b"slow"
    # Too late, and no error.
    channel.basic_ack(got[0].delivery_tag)
    assert channel.queue_declare(name, passive=True).method.message_count == 0
