"""Deliveries that nobody acknowledges in time."""
import pytest

from broker import Consumer, closing, get, is_empty, path, refused, wait_for, x
from raw import Client


def cancelled(consumer):
    """Waits until the broker ends a consumer."""
    wait_for(lambda: consumer.cancelled, connection=consumer.channel.connection, what="the consumer's end")


@pytest.mark.parametrize("of_queue, of_consumer", [({"consumer_timeout": 500}, {}), ({}, x(consumer_timeout=500))],
                         ids=["the-queue", "the-consumer"])
def test_a_consumer_that_does_not_acknowledge_is_cancelled_after_the_time_of(
        channel, queue, publish, of_queue, of_consumer):
    name = queue(**of_queue)
    consumer = Consumer(channel, name, arguments=of_consumer)
    publish(name, b"x")
    consumer.wait(1)
    cancelled(consumer)


def test_what_a_cancelled_consumer_held_comes_again_and_has_not_failed(channel, connect, queue, publish):
    name = queue(consumer_timeout=500)
    consumer = Consumer(channel, name)
    publish(name, b"x")
    cancelled(consumer)
    message = get(connect().channel(), name, auto_ack=True)
    assert (message.redelivered, message.headers) == (True, x(acquired_count=1))


def test_an_acknowledgement_that_comes_too_late_is_no_error(channel, connect, queue, publish):
    name = queue(consumer_timeout=500)
    consumer = Consumer(channel, name)
    publish(name, b"x")
    cancelled(consumer)
    assert get(connect().channel(), name, auto_ack=True).body == b"x"
    consumer.ack(consumer.messages[0])
    assert is_empty(channel, name)


def test_a_consumer_that_acknowledges_in_time_stays(channel, queue, publish):
    name = queue(consumer_timeout=2_000)
    consumer = Consumer(channel, name)
    for count in range(1, 7):
        publish(name, b"x")
        consumer.ack(consumer.wait(count)[-1])
        consumer.rest(0.5)
    assert not consumer.cancelled


def test_the_consumer_of_a_quorum_queue_has_half_an_hour_by_default(channel, http, queue):
    name = queue()
    Consumer(channel, name)
    consumer, = wait_for(lambda: http.get(path("queues", "/", name)).get("consumer_details"))
    assert consumer["consumer_timeout"] == 1_800_000


def test_a_waiting_consumer_has_no_time_limit(channel, queue, publish):
    name = queue(consumer_timeout=300)
    consumer = Consumer(channel, name)
    consumer.rest(1.5)
    publish(name, b"x")
    consumer.wait(1)


def test_a_message_got_and_not_acknowledged_in_time_closes_the_channel(channel, queue, publish):
    name = queue(consumer_timeout=500)
    publish(name, b"x")
    get(channel, name)
    with refused(406, "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out"):
        closing(channel)


def test_a_client_that_cannot_be_told_of_a_cancelled_consumer_loses_its_channel(broker, queue, publish):
    """It named no capabilities, `consumer_cancel_notify` among them."""
    name = queue(consumer_timeout=500)
    client = Client(broker).open().open_channel()
    client.consume(name)
    publish(name, b"x")
    level, code, text = client.closed()
    assert (level, code) == ("channel", 406) and "acknowledgement on channel 1 timed out" in text


def test_a_consumer_s_timeout_is_a_number(channel, queue):
    with refused(406, "PRECONDITION_FAILED - invalid arg 'x-consumer-timeout'"):
        Consumer(channel, queue(), arguments=x(consumer_timeout="soon"))
