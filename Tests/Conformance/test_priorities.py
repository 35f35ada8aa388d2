"""Message priorities on quorum queues: 32 levels, always on."""
import pytest

from broker import Consumer, bodies, differs, get, take


def publish_each(publish, queue, priorities):
    for index, priority in enumerate(priorities):
        publish(queue, b"%s-%d" % (str(priority).encode(), index), priority=priority)


def test_messages_come_by_priority_from_0_to_31(channel, queue, publish):
    name = queue()
    publish_each(publish, name, range(32))
    assert [message.properties.priority for message in take(channel, name, 32)] == list(range(31, -1, -1))


def test_a_message_without_priority_has_four(channel, queue, publish):
    name = queue()
    publish_each(publish, name, [3, None, 5, 4])
    assert bodies(take(channel, name, 4)) == [b"5-2", b"None-1", b"4-3", b"3-0"]


def test_a_priority_above_31_is_31_and_stays_as_it_was_sent(channel, queue, publish):
    name = queue()
    publish_each(publish, name, [31, 255, 32, 30])
    messages = take(channel, name, 4)
    assert [message.properties.priority for message in messages] == [31, 255, 32, 30]


def test_equal_priorities_keep_their_order(channel, queue, publish):
    name = queue()
    publish_each(publish, name, [1, 9, 1, 9, 1])
    assert bodies(take(channel, name, 5)) == [b"9-1", b"9-3", b"1-0", b"1-2", b"1-4"]


@differs("priorities also apply to requeued messages", rabbitmq=[b"1-0", b"9-0"], warren=[b"9-0", b"1-0"])
def test_a_returned_message_and_one_of_higher_priority(channel, queue, publish, expected):
    name = queue()
    publish_each(publish, name, [1])
    message = get(channel, name)
    publish_each(publish, name, [9])
    channel.basic_nack(message.tag)
    assert bodies(take(channel, name, 2)) == expected


def test_a_consumer_gets_messages_by_priority(channel, queue, publish):
    name = queue()
    publish_each(publish, name, [0, 5, 10])
    assert bodies(Consumer(channel, name).wait(3)) == [b"10-2", b"5-1", b"0-0"]


@pytest.mark.parametrize("priorities, left", [([1, 9, 9], [b"9-2", b"1-0"]), ([9, 1, 1], [b"1-1", b"1-2"])],
                         ids=["low-first", "high-first"])
def test_a_full_queue_drops_what_it_would_deliver_next(channel, queue, publish, priorities, left):
    name = queue(max_length=2)
    publish_each(publish, name, priorities)
    assert bodies(take(channel, name, 2)) == left
