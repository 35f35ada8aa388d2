"""Consumers: tags, acknowledgements, prefetch, order, priorities, cancellation."""
import struct

import pytest

from broker import Consumer, bodies, closing, differs, get, is_empty, numbers, outcome, refused, take, wait_for, x
from raw import Client
from wire import long, method, short

pytestmark = pytest.mark.delivery


def test_the_server_names_a_consumer_without_a_tag(broker, queue):
    assert Client(broker).open().open_channel().consume(queue()).startswith("amq.ctag-")


def test_a_consumer_keeps_its_tag(channel, queue, publish):
    name = queue()
    consumer = Consumer(channel, name, consumer_tag="mine")
    publish(name, b"x")
    assert (consumer.tag, consumer.wait(1)[0].method.consumer_tag) == ("mine", "mine")


def test_a_tag_used_twice_on_a_channel_is_530(broker, queue):
    client = Client(broker).open().open_channel()
    name = queue()
    client.consume(name, "mine")
    client.consume(name, "mine", answered=False)
    assert client.closed() == ("connection", 530, "NOT_ALLOWED - attempt to reuse consumer tag 'mine'")


def test_channels_have_their_own_tags(connect, queue):
    connection, name = connect(), queue()
    for _ in range(2):
        Consumer(connection.channel(), name, consumer_tag="mine")


def test_consume_from_a_missing_queue_is_404(channel, name):
    with refused(404, f"no queue '{name}' in vhost '/'"):
        Consumer(channel, name)


def test_cancel_of_an_unknown_tag_is_fine(broker):
    client = Client(broker).open().open_channel()
    assert client.call(60, 30, short(b"nobody") + b"\0") == short(b"nobody")


def test_after_cancel_no_more_come_and_the_rest_can_be_acknowledged(channel, queue, publish, broker):
    name = queue()
    publish(name, b"1")
    consumer = Consumer(channel, name)
    message = consumer.wait(1)[0]
    channel.basic_cancel(consumer.tag)
    publish(name, b"2")
    channel.basic_ack(message.tag)
    assert consumer.rest() == [message]
    assert bodies(take(channel, name, 1)) == [b"2"] and is_empty(channel, name)


def test_cancel_without_an_ack_keeps_messages_until_the_channel_closes(channel, queue, publish, connect):
    name = queue()
    publish(name, b"1")
    consumer = Consumer(channel, name)
    consumer.wait(1)
    channel.basic_cancel(consumer.tag)
    other = connect().channel()
    assert is_empty(other, name)
    channel.close()
    assert get(other, name).redelivered


def test_without_acknowledgements_messages_are_gone_once_delivered(channel, queue, publish, connect):
    name = queue()
    publish(name, *numbers(5))
    Consumer(channel, name, auto_ack=True).wait(5)
    channel.close()
    assert is_empty(connect().channel(), name)


def test_prefetch_is_per_consumer(channel, queue, publish):
    name = queue()
    channel.basic_qos(prefetch_count=2)
    consumers = [Consumer(channel, name), Consumer(channel, name)]
    publish(name, *numbers(10))
    for consumer in consumers:
        consumer.wait(2)
    assert [len(consumer.rest()) for consumer in consumers] == [2, 2]


def test_an_ack_lets_the_next_one_in(channel, queue, publish):
    name = queue()
    channel.basic_qos(prefetch_count=1)
    consumer = Consumer(channel, name)
    publish(name, *numbers(3))
    for count in (1, 2, 3):
        consumer.ack(consumer.wait(count)[-1])
    assert consumer.bodies == numbers(3)


def test_prefetch_does_not_bound_a_consumer_without_acknowledgements(channel, queue, publish):
    name = queue()
    publish(name, *numbers(20))
    channel.basic_qos(prefetch_count=1)
    assert bodies(Consumer(channel, name, auto_ack=True).wait(20)) == numbers(20)


def test_prefetch_of_nought_is_no_bound(channel, queue, publish):
    name = queue()
    publish(name, *numbers(50))
    channel.basic_qos(prefetch_count=0)
    assert bodies(Consumer(channel, name).wait(50)) == numbers(50)


@differs("a new prefetch count with `global` applies to existing consumers", rabbitmq=1, warren=3)
def test_prefetch_raised_beside_a_consumer(channel, queue, publish, expected):
    name = queue()
    publish(name, *numbers(10))
    channel.basic_qos(prefetch_count=1, global_qos=True)
    consumer = Consumer(channel, name)
    consumer.wait(1)
    channel.basic_qos(prefetch_count=3, global_qos=True)
    assert len(consumer.wait(expected) and consumer.rest()) == expected


def test_global_prefetch_is_per_consumer_too(channel, queue, publish):
    name = queue()
    publish(name, *numbers(10))
    channel.basic_qos(prefetch_count=3, global_qos=True)
    consumers = [Consumer(channel, name), Consumer(channel, name)]
    for consumer in consumers:
        consumer.wait(3)
    assert [len(consumer.rest()) for consumer in consumers] == [3, 3]


def test_a_prefetch_size_is_540(channel):
    with refused(540, "NOT_IMPLEMENTED - prefetch_size!=0 (100)"):
        channel.basic_qos(prefetch_size=100)


def test_consumers_take_turns(channel, queue, publish):
    name = queue()
    consumers = [Consumer(channel, name) for _ in range(3)]
    publish(name, *numbers(9))
    wait_for(lambda: sum(len(consumer.messages) for consumer in consumers) == 9, connection=channel.connection)
    assert [len(consumer.messages) for consumer in consumers] == [3, 3, 3]


def test_ack_of_several_spares_later_ones(channel, queue, publish, connect):
    name = queue()
    publish(name, *numbers(5))
    consumer = Consumer(channel, name)
    consumer.ack(consumer.wait(5)[2], multiple=True)
    channel.close()
    other = connect().channel()
    assert bodies(take(other, name, 2)) == numbers(2, 3) and is_empty(other, name)


def test_ack_of_several_with_tag_nought_means_all(channel, queue, publish, connect):
    name = queue()
    publish(name, *numbers(5))
    Consumer(channel, name).wait(5)
    channel.basic_ack(0, multiple=True)
    channel.close()
    assert is_empty(connect().channel(), name)


@pytest.mark.parametrize("settle", ["basic_ack", "basic_nack", "basic_reject"])
def test_an_unknown_delivery_tag_is_406_in(channel, queue, settle):
    with refused(406, "PRECONDITION_FAILED - unknown delivery tag 99"):
        getattr(channel, settle)(99)
        closing(channel)


def test_a_second_ack_is_406(channel, queue, publish):
    name = queue()
    publish(name, b"x")
    message = get(channel, name)
    with refused(406, f"PRECONDITION_FAILED - unknown delivery tag {message.tag}"):
        channel.basic_ack(message.tag)
        channel.basic_ack(message.tag)
        closing(channel)


def test_delivery_tags_count_per_channel(connect, queue, publish):
    name, connection = queue(), connect()
    publish(name, *numbers(4))
    channels = connection.channel(), connection.channel()
    assert [get(channel, name).tag for channel in (*channels, *channels)] == [1, 1, 2, 2]


@pytest.mark.parametrize("settle", ["basic_nack", "basic_reject"])
def test_without_requeue_a_message_is_gone_after(channel, queue, publish, connect, settle):
    name = queue()
    publish(name, b"x")
    getattr(channel, settle)(get(channel, name).tag, requeue=False)
    channel.close()
    assert is_empty(connect().channel(), name)


def test_nack_of_several_returns_them_in_order(channel, queue, publish):
    name = queue()
    publish(name, *numbers(5))
    messages = [get(channel, name) for _ in range(4)]
    channel.basic_nack(messages[2].tag, multiple=True)
    channel.basic_ack(messages[3].tag)
    assert bodies(take(channel, name, 4)) == numbers(3) + numbers(1, 4)


def test_a_returned_message_is_the_next_one_delivered(channel, queue, publish):
    name = queue()
    publish(name, *numbers(3))
    first = get(channel, name)
    assert not first.redelivered
    channel.basic_nack(first.tag)
    messages = take(channel, name, 3)
    assert bodies(messages) == numbers(3)
    assert [message.redelivered for message in messages] == [True, False, False]


@differs("requeued messages keep their position in the queue", rabbitmq=[b"2", b"0", b"1", b"3"], warren=numbers(4))
def test_returned_messages_come_in_their_order(channel, queue, publish, expected):
    name = queue()
    publish(name, *numbers(4))
    messages = [get(channel, name) for _ in range(3)]
    for index in (2, 0, 1):
        channel.basic_nack(messages[index].tag)
    assert bodies(take(channel, name, 4)) == expected


def test_a_closed_channel_returns_its_messages_in_order(connect, queue, publish):
    name, connection = queue(), connect()
    publish(name, *numbers(5))
    first, second = connection.channel(), connection.channel()
    Consumer(first, name).wait(5)
    first.close()
    messages = take(second, name, 5)
    assert bodies(messages) == numbers(5) and all(message.redelivered for message in messages)


def test_a_broken_connection_returns_its_messages(broker, queue, publish, connect):
    name = queue()
    publish(name, b"x")
    client = Client(broker).open().open_channel()
    client.get(name, auto_ack=False)
    client.socket.close()
    assert get(connect().channel(), name).redelivered


def counters(message):
    return {name: value for name, value in message.headers.items() if name.startswith("x-")}


def test_a_first_delivery_has_no_counters(channel, queue, publish):
    name = queue()
    publish(name, b"x")
    assert counters(get(channel, name)) == {}


@differs("basic.nack counts as a failure",
         rabbitmq=x(acquired_count=1), warren=x(acquired_count=1, delivery_count=1))
def test_counters_after_nack(channel, queue, publish, expected):
    name = queue()
    publish(name, b"x")
    channel.basic_nack(get(channel, name).tag)
    assert counters(get(channel, name)) == expected


@pytest.mark.quorum
def test_counters_after_reject(channel, queue, publish):
    name = queue()
    publish(name, b"x")
    for _ in range(2):
        channel.basic_reject(get(channel, name).tag)
    assert counters(get(channel, name)) == x(acquired_count=2, delivery_count=2)


@pytest.mark.quorum
def test_counters_after_a_closed_channel(connect, queue, publish):
    name, connection = queue(), connect()
    publish(name, b"x")
    channel = connection.channel()
    get(channel, name)
    channel.close()
    assert counters(get(connection.channel(), name)) == x(acquired_count=1, delivery_count=1)


def test_deleting_the_queue_cancels_its_consumers(channel, queue, broker):
    name = queue()
    consumer = Consumer(channel, name)
    broker.remove(queue=name)
    wait_for(lambda: consumer.cancelled, connection=channel.connection)


def test_a_channel_that_deletes_its_consumer_s_queue_is_answered_before_the_cancel(broker, queue):
    """py-amqp raises an error from queue_delete() if basic.cancel arrives first."""
    name = queue()
    capabilities = short(b"capabilities") + b"F" + long(short(b"consumer_cancel_notify") + b"t\x01")
    client = Client(broker).open(properties=capabilities).open_channel()
    tag = client.consume(name)
    client.call(50, 40, struct.pack(">H", 0) + short(name.encode()) + b"\0")
    assert client.expect(60, 30).startswith(short(tag.encode()))


def test_a_client_that_cannot_be_told_of_a_cancelled_consumer_is_not(broker, queue):
    name = queue()
    client = Client(broker).open().open_channel()
    client.consume(name)
    broker.remove(queue=name)
    client.call(60, 10, struct.pack(">IHB", 0, 1, 0))


def test_the_consumer_of_higher_priority_gets_all_it_can_take(channel, queue, publish):
    name = queue()
    channel.basic_qos(prefetch_count=3)
    low = Consumer(channel, name)
    high = Consumer(channel, name, arguments=x(priority=10))
    publish(name, *numbers(5))
    wait_for(lambda: len(low.messages) == 2, connection=channel.connection)
    assert (high.bodies, low.bodies) == (numbers(3), numbers(2, 3))


def test_a_consumer_of_negative_priority_comes_last(channel, queue, publish):
    name = queue()
    low = Consumer(channel, name, arguments=x(priority=-1))
    normal = Consumer(channel, name)
    publish(name, *numbers(5))
    normal.wait(5)
    assert low.rest() == []


def test_a_consumer_priority_must_be_a_number(channel, queue):
    with refused(406, "PRECONDITION_FAILED - invalid arg 'x-priority'"):
        Consumer(channel, queue(), arguments=x(priority="high"))


def test_single_active_consumer_gets_everything(connect, queue, publish):
    name = queue(single_active_consumer=True)
    first, second = Consumer(connect().channel(), name), Consumer(connect().channel(), name)
    publish(name, *numbers(10))
    first.wait(10)
    assert second.rest() == []


@pytest.mark.parametrize("end", ["cancel", "close-channel", "close-connection"])
def test_the_next_consumer_becomes_active_after(connect, queue, publish, end):
    name = queue(single_active_consumer=True)
    first = Consumer(connect().channel(), name)
    second, third = Consumer(connect().channel(), name), Consumer(connect().channel(), name)
    publish(name, b"0")
    first.ack(first.wait(1)[0])
    if end == "cancel":
        first.channel.basic_cancel(first.tag)
    elif end == "close-channel":
        first.channel.close()
    else:
        first.channel.connection.close()
    publish(name, b"1")
    assert bodies(second.wait(1)) == [b"1"] and third.rest() == []


def test_a_new_active_consumer_gets_what_the_old_one_held(connect, queue, publish):
    name = queue(single_active_consumer=True)
    first, second = Consumer(connect().channel(), name), Consumer(connect().channel(), name)
    publish(name, *numbers(3))
    first.wait(3)
    first.channel.connection.close()
    assert bodies(second.wait(3)) == numbers(3) and all(message.redelivered for message in second.messages)


@pytest.mark.quorum
def test_a_single_active_consumer_gives_way_to_one_of_higher_priority(connect, queue, publish):
    name = queue(single_active_consumer=True)
    low = Consumer(connect().channel(), name)
    high = Consumer(connect().channel(), name, arguments=x(priority=5))
    publish(name, b"x")
    assert bodies(high.wait(1)) == [b"x"] and low.rest() == []


@differs("quorum queues support exclusive consumers", rabbitmq="ok", warren=403)
def test_a_consumer_beside_an_exclusive_one(channel, queue, connect, expected):
    name = queue()
    Consumer(channel, name, exclusive=True)
    assert outcome(Consumer, connect().channel(), name) == expected


@differs("quorum queues support exclusive consumers", rabbitmq="ok", warren=403)
def test_an_exclusive_consumer_beside_another(channel, queue, connect, expected):
    name = queue()
    Consumer(channel, name)
    assert outcome(Consumer, connect().channel(), name, exclusive=True) == expected


def test_get_tells_how_many_are_left(channel, queue, publish):
    name = queue()
    publish(name, *numbers(3))
    assert [get(channel, name).method.message_count for _ in range(3)] == [2, 1, 0]


def test_get_from_an_empty_queue(channel, queue):
    assert channel.basic_get(queue()) == (None, None, None)


def test_get_from_a_missing_queue_is_404(channel, name):
    with refused(404, f"no queue '{name}' in vhost '/'"):
        channel.basic_get(name)


def test_recover_returns_what_is_unacknowledged(channel, queue, publish):
    name = queue()
    publish(name, *numbers(3))
    for _ in range(3):
        get(channel, name)
    channel.basic_recover(requeue=True)
    messages = take(channel, name, 3)
    assert bodies(messages) == numbers(3) and all(message.redelivered for message in messages)


def test_recover_without_requeue_is_540(channel):
    with refused(540, "NOT_IMPLEMENTED - requeue=false"):
        channel.basic_recover(requeue=False)


def test_flow_can_stay_on(broker):
    assert Client(broker).open().open_channel().call(20, 20, b"\1") == b"\1"


def test_flow_cannot_be_turned_off(broker):
    client = Client(broker).open().open_channel()
    client.send(method(1, 20, 20, b"\0"))
    assert client.closed() == ("connection", 540, "NOT_IMPLEMENTED - active=false")
