"""Time to live, expiry of queues, length limits, delivery limits."""
import time

import pika
import pytest
from pika.exceptions import NackError

from broker import Consumer, bodies, differs, get, is_empty, numbers, take, wait_for, x

pytestmark = pytest.mark.delivery


def test_messages_expire_after_the_queue_s_time_to_live(queue, publish, broker):
    name = queue(message_ttl=200)
    publish(name, *numbers(3))
    wait_for(lambda: broker.count(name) == 0)


def test_messages_do_not_expire_early(channel, queue, publish):
    name = queue(message_ttl=30_000)
    publish(name, b"x")
    time.sleep(0.5)
    assert get(channel, name).body == b"x"


def test_a_message_expires_by_its_own_expiration(queue, publish, broker):
    name = queue()
    publish(name, b"x", expiration="200")
    wait_for(lambda: broker.count(name) == 0)


@pytest.mark.parametrize("of_queue, of_message", [(200, "60000"), (60_000, "200")], ids=["queue", "message"])
def test_the_shorter_time_to_live_wins_of_the(queue, publish, broker, of_queue, of_message):
    name = queue(message_ttl=of_queue)
    publish(name, b"x", expiration=of_message)
    wait_for(lambda: broker.count(name) == 0)


def test_an_expired_message_behind_another_is_never_delivered(channel, queue, publish):
    name = queue()
    publish(name, b"first")
    publish(name, b"short", expiration="100")
    publish(name, b"last")
    time.sleep(0.3)
    assert bodies(take(channel, name, 2)) == [b"first", b"last"] and is_empty(channel, name)


@pytest.mark.parametrize("arguments, properties", [({"message_ttl": 0}, {}), ({}, {"expiration": "0"})],
                         ids=["queue", "message"])
def test_only_waiting_consumers_get_what_has_no_time_by(channel, queue, publish, broker, arguments, properties):
    name = queue(**arguments)
    publish(name, b"nobody waits", **properties)
    wait_for(lambda: broker.count(name) == 0)
    consumer = Consumer(channel, name)
    publish(name, b"x", **properties)
    assert bodies(consumer.wait(1)) == [b"x"]


def test_a_held_message_does_not_expire(channel, queue, publish):
    name = queue(message_ttl=2_000)
    publish(name, b"x")
    message = get(channel, name)
    time.sleep(2.2)
    channel.basic_ack(message.tag)
    assert is_empty(channel, name)


def test_a_message_returned_after_its_time_expires(channel, queue, publish, broker):
    name = queue(message_ttl=2_000)
    publish(name, b"x")
    message = get(channel, name)
    time.sleep(2.2)
    channel.basic_nack(message.tag)
    wait_for(lambda: broker.count(name) == 0)
    assert is_empty(channel, name)


def test_an_unused_queue_expires(queue, broker):
    name = queue(expires=500)
    wait_for(lambda: not broker.routes(name), seconds=30)


def test_a_queue_with_a_consumer_does_not_expire(channel, queue, publish):
    name = queue(expires=3_000)
    consumer = Consumer(channel, name)
    consumer.rest(5)
    publish(name, b"x")
    consumer.wait(1)


def test_a_queue_expires_after_its_last_consumer(channel, queue, broker):
    name = queue(expires=3_000)
    channel.basic_cancel(Consumer(channel, name).tag)
    wait_for(lambda: not broker.routes(name), seconds=30)


@differs("redeclaring a queue resets its expiry", rabbitmq="expired", warren="renewed")
def test_a_queue_declared_again_and_again(channel, queue, publish, expected):
    name = queue(expires=3_000)
    publish(name, b"x")
    arguments, count = x(queue_type="quorum", expires=3_000), 1
    end = time.monotonic() + (8 if expected == "renewed" else 30)
    while count == 1 and time.monotonic() < end:
        time.sleep(0.2)
        count = channel.queue_declare(name, durable=True, arguments=arguments).method.message_count
    assert ("renewed" if count == 1 else "expired") == expected


def test_a_full_queue_drops_its_oldest(channel, queue, publish):
    name = queue(max_length=3)
    publish(name, *numbers(10))
    assert bodies(take(channel, name, 3)) == numbers(3, 7) and is_empty(channel, name)


def test_a_queue_full_of_bytes_drops_its_oldest(channel, queue, publish):
    name = queue(max_length_bytes=250)
    publish(name, *(letter * 100 for letter in (b"a", b"b", b"c", b"d")))
    assert bodies(take(channel, name, 2)) == [b"c" * 100, b"d" * 100] and is_empty(channel, name)


def test_the_tighter_of_both_length_limits_counts(channel, queue, publish):
    name = queue(max_length=2, max_length_bytes=10_000)
    publish(name, *numbers(5))
    assert bodies(take(channel, name, 2)) == numbers(2, 3) and is_empty(channel, name)


def test_a_queue_of_length_nought_keeps_nothing(queue, publish, broker):
    name = queue(max_length=0)
    publish(name, b"x")
    wait_for(lambda: broker.count(name) == 0)


def test_held_messages_do_not_count_towards_the_length(channel, queue, publish):
    name = queue(max_length=2)
    publish(name, *numbers(2))
    held = [get(channel, name), get(channel, name)]
    publish(name, *numbers(2, 2))
    assert bodies(take(channel, name, 2)) == numbers(2, 2)
    channel.basic_ack(held[-1].tag, multiple=True)


@pytest.mark.parametrize("limit", [{"max_length": 3}, {"max_length_bytes": 300}], ids=["length", "bytes"])
def test_reject_publish_keeps_the_oldest_with_a_limit_of(channel, queue, publish, limit):
    """The queue may take some more than its limit before it rejects."""
    name = queue(overflow="reject-publish", **limit)
    taken = 0
    with pytest.raises(NackError):
        for number in range(50):
            publish(name, b"%100d" % number)
            taken += 1
    assert taken >= 3
    assert bodies(take(channel, name, taken)) == [b"%100d" % number for number in range(taken)]


def test_expired_messages_do_not_fill_a_queue(channel, fresh):
    name = fresh("queue")
    channel.queue_declare(name, durable=True, arguments=x(
        queue_type="classic", max_length=1, overflow="reject-publish"))
    # A blocking channel would wait for each confirm, and the messages have to arrive together.
    answers = []
    channel._impl.confirm_delivery(lambda frame: answers.append(frame.method))
    for body in numbers(50):
        channel._impl.basic_publish("", name, body, pika.BasicProperties(expiration="0"))
    wait_for(lambda: channel.connection.process_data_events(0.05) or answers and answers[-1].delivery_tag == 50)
    assert {answer.NAME for answer in answers} == {"Basic.Ack"}
    assert is_empty(channel, name)


def test_get_does_not_count_expired_messages(channel, queue, publish):
    name = queue()
    publish(name, b"lives")
    publish(name, b"expires", expiration="0")
    time.sleep(0.05)
    assert get(channel, name).method.message_count == 0


def test_a_queue_that_rejected_takes_messages_again_when_there_is_room(channel, queue, publish):
    name = queue(max_length=2, overflow="reject-publish")
    with pytest.raises(NackError):
        for number in range(50):
            publish(name, b"old")
    channel.queue_purge(name)

    def taken():
        try:
            publish(name, b"new")
        except NackError:
            return False
        return True

    wait_for(taken)
    assert get(channel, name).body == b"new"


def deliveries(connection, name, give_back, most):
    """How often a message is delivered that is always given back."""
    channel, end = connection.channel(), 0
    for count in range(most):
        while True:
            late = time.monotonic() > end
            method, *_ = channel.basic_get(name)
            if method or late:
                break
            connection.sleep(0.01)
        if not method:
            return count
        if give_back == "close":
            channel.close()
            channel = connection.channel()
        else:
            getattr(channel, give_back)(method.delivery_tag, requeue=True)
        end = time.monotonic() + 0.5
    return most


@pytest.mark.parametrize("give_back", ["basic_reject", "close"])
@pytest.mark.quorum
def test_a_message_is_delivered_once_more_than_the_delivery_limit_after(connect, queue, publish, give_back):
    name = queue(delivery_limit=3)
    publish(name, b"x")
    assert deliveries(connect(), name, give_back, 10) == 4


@differs("basic.nack counts as a failure", rabbitmq=10, warren=4)
def test_deliveries_of_a_message_with_a_limit_and_basic_nack(connect, queue, publish, expected):
    name = queue(delivery_limit=3)
    publish(name, b"x")
    assert deliveries(connect(), name, "basic_nack", 10) == expected


@differs("after ten nacks a message is delayed", rabbitmq=15, warren=11)
def test_deliveries_at_once_of_a_message_that_is_refused_again_and_again(connect, queue, publish, expected):
    name = queue()
    publish(name, b"x")
    assert deliveries(connect(), name, "basic_nack", 15) == expected


@pytest.mark.quorum
def test_the_delivery_limit_is_twenty_unless_told(connect, queue, publish):
    name = queue()
    publish(name, b"x")
    assert deliveries(connect(), name, "basic_reject", 30) == 21


@pytest.mark.quorum
def test_a_delivery_limit_below_nought_is_none(connect, queue, publish):
    name = queue(delivery_limit=-1)
    publish(name, b"x")
    assert deliveries(connect(), name, "basic_reject", 30) == 30


@pytest.mark.quorum
def test_a_delivery_limit_of_nought_allows_one_delivery(connect, queue, publish):
    name = queue(delivery_limit=0)
    publish(name, b"x")
    assert deliveries(connect(), name, "basic_reject", 5) == 1
