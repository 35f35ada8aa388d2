"""Replies without a queue: the pseudo-queue `amq.rabbitmq.reply-to`."""
import pika
import pytest

from broker import Consumer, closing, get, outcome, refused

REPLY_TO = "amq.rabbitmq.reply-to"


@pytest.fixture
def request_through(channel, queue):
    """Sends a request that expects a direct reply; gives the request as the other side sees it."""
    name = queue()

    def send():
        channel.basic_publish("", name, b"question", pika.BasicProperties(reply_to=REPLY_TO, correlation_id="1"))
        return get(channel.connection.channel(), name, auto_ack=True)

    return send


def test_a_reply_comes_directly(channel, request_through, publish):
    consumer = Consumer(channel, REPLY_TO, auto_ack=True)
    address = request_through().properties.reply_to
    assert address.startswith(REPLY_TO + ".")
    publish(address, b"answer", correlation_id="1")
    message = consumer.wait(1)[0]
    assert (message.body, message.properties.correlation_id) == (b"answer", "1")
    assert (message.exchange, message.key, message.redelivered) == ("", address, False)


def test_replies_to_many_requests_use_one_address(channel, request_through, publish):
    consumer = Consumer(channel, REPLY_TO, auto_ack=True)
    addresses = {request_through().properties.reply_to for _ in range(3)}
    assert len(addresses) == 1
    publish(addresses.pop(), b"1", b"2", b"3")
    assert [message.body for message in consumer.wait(3)] == [b"1", b"2", b"3"]


def test_replies_come_through_every_node(broker, channel, request_through, connect):
    consumer = Consumer(channel, REPLY_TO, auto_ack=True)
    address = request_through().properties.reply_to
    sent = {b"%d" % node for node in range(len(broker.nodes))}
    for body in sent:
        connect(int(body)).channel().basic_publish("", address, body)
    assert {message.body for message in consumer.wait(len(sent))} == sent


def test_a_consumer_of_replies_cannot_acknowledge(channel):
    with refused(406, "PRECONDITION_FAILED - reply consumer cannot acknowledge"):
        Consumer(channel, REPLY_TO)


def test_a_second_consumer_of_replies_is_406(channel):
    Consumer(channel, REPLY_TO, auto_ack=True)
    with refused(406, "PRECONDITION_FAILED - reply consumer already set"):
        Consumer(channel, REPLY_TO, auto_ack=True)


def test_a_request_without_a_consumer_of_replies_is_406(channel, queue):
    with refused(406, "PRECONDITION_FAILED - fast reply consumer does not exist"):
        channel.basic_publish("", queue(), b"question", pika.BasicProperties(reply_to=REPLY_TO))
        closing(channel)


def test_a_reply_to_somebody_who_left_is_dropped(channel, request_through, publish, queue):
    Consumer(channel, REPLY_TO, auto_ack=True)
    address = request_through().properties.reply_to
    channel.close()
    # The next requester has the same connection and channel number, and must not get its predecessor's reply.
    successor = channel.connection.channel(channel.channel_number)
    consumer = Consumer(successor, REPLY_TO, auto_ack=True)
    requests = queue()
    successor.basic_publish("", requests, b"question", pika.BasicProperties(reply_to=REPLY_TO))
    new_address = get(successor, requests, auto_ack=True).properties.reply_to
    publish(address, b"dropped")
    publish(new_address, b"answer")
    consumer.wait(1)
    assert [message.body for message in consumer.rest()] == [b"answer"]


def test_a_server_can_ask_whether_the_requester_is_there(channel, request_through, connect):
    Consumer(channel, REPLY_TO, auto_ack=True)
    address = request_through().properties.reply_to
    assert connect().channel().queue_declare(address, passive=True).method.queue == address
    channel.close()
    assert outcome(connect().channel().queue_declare, address, passive=True) == 404


def test_after_cancel_replies_can_be_consumed_again(channel, request_through, publish):
    channel.basic_cancel(Consumer(channel, REPLY_TO, auto_ack=True).tag)
    consumer = Consumer(channel, REPLY_TO, auto_ack=True)
    publish(request_through().properties.reply_to, b"answer")
    assert consumer.wait(1)[0].body == b"answer"


def test_a_reply_can_be_large(channel, request_through, publish):
    consumer = Consumer(channel, REPLY_TO, auto_ack=True)
    publish(request_through().properties.reply_to, b"x" * 1_000_000)
    assert len(consumer.wait(1)[0].body) == 1_000_000


def test_the_pseudo_queue_can_be_declared_passively(channel):
    assert channel.queue_declare(REPLY_TO, passive=True).method.queue == REPLY_TO
