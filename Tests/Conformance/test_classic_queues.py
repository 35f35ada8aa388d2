"""Durable queues of the type `classic`."""
import pytest
from broker import Consumer, bodies, differs, get, outcome, path, refused, take, x


@pytest.fixture
def classic(broker, fresh):
    """Declares a durable classic queue."""
    def declare(**arguments):
        name = fresh("queue")
        broker.stage.queue_declare(name, durable=True, arguments=x(queue_type="classic", **arguments))
        return name

    return declare


def publish_each(publish, queue, *priorities):
    for priority in priorities:
        publish(queue, str(priority).encode(), priority=priority)


@pytest.mark.parametrize("highest, sent, order", [
    (5, (1, 5, 3, 0, 9), [b"5", b"9", b"3", b"1", b"0"]),
    (5, (None, 1, 0, 4), [b"4", b"1", b"None", b"0"]),
    (100, (50, 90, 30, 200, 100), [b"200", b"100", b"90", b"50", b"30"]),
])
def test_messages_are_ordered_by_priority_up_to_max_priority(channel, classic, publish, highest, sent, order):
    name = classic(max_priority=highest)
    publish_each(publish, name, *sent)
    assert bodies(take(channel, name, len(sent))) == order


def test_max_priority_without_a_type_declares_a_classic_queue(channel, http, broker, fresh, publish):
    name = fresh("queue")
    for _ in range(2):
        broker.stage.queue_declare(name, durable=True, arguments=x(max_priority=5))
    publish_each(publish, name, None, 1, 9, 5)
    assert bodies(take(channel, name, 4)) == [b"9", b"5", b"1", b"None"]
    assert http.get(path("queues", "/", name))["type"] == "classic"


@pytest.mark.parametrize("arguments", [{}, {"max_priority": 0}], ids=["none", "zero"])
def test_without_priorities_messages_come_in_order(channel, classic, publish, arguments):
    name = classic(**arguments)
    publish_each(publish, name, 1, 9, 3, None)
    assert bodies(take(channel, name, 4)) == [b"1", b"9", b"3", b"None"]


def test_a_full_queue_drops_the_highest_priority(channel, classic, publish):
    name = classic(max_priority=9, max_length=2)
    publish_each(publish, name, 1, 9, 9, 5)
    assert bodies(take(channel, name, 2)) == [b"5", b"1"]


def test_classic_queue_has_no_default_delivery_limit(connect, classic, publish):
    name = classic()
    publish(name, b"m")
    connection = connect()
    for _ in range(30):
        channel = connection.channel()
        get(channel, name)
        channel.close()
    channel = connection.channel()
    for _ in range(30):
        channel.basic_nack(get(channel, name).tag)
    assert get(channel, name).body == b"m"


def test_requeued_messages_have_no_delivery_count_headers(connect, classic, publish):
    dead_queue = classic()
    name = classic(dead_letter_exchange="", dead_letter_routing_key=dead_queue)
    publish(name, b"m")
    channel = connect().channel()
    channel.basic_reject(get(channel, name).tag)
    message = get(channel, name)
    assert message.redelivered and not message.properties.headers
    channel.basic_reject(message.tag, requeue=False)
    headers = get(channel, dead_queue).properties.headers
    assert headers["x-first-death-queue"] == name
    assert not {"x-delivery-count", "x-acquired-count"} & set(headers)


def test_exclusive_consumer_is_refused_with_single_active_consumer(channel, classic):
    name = classic(single_active_consumer=True)
    with refused(403, f"ACCESS_REFUSED - queue '{name}' in vhost '/' in exclusive use"):
        Consumer(channel, name, exclusive=True)


def test_single_active_consumer_does_not_yield_to_a_higher_priority(connect, classic, publish):
    name = classic(single_active_consumer=True)
    first = Consumer(connect().channel(), name)
    publish(name, b"1")
    first.ack(first.wait(1)[0])
    second = Consumer(connect().channel(), name, arguments=x(priority=5))
    publish(name, b"2")
    assert bodies(first.wait(2)) == [b"1", b"2"] and not second.rest()


def test_get_works_on_a_queue_with_a_single_active_consumer(channel, classic, publish):
    name = classic(single_active_consumer=True)
    publish(name, b"m")
    assert get(channel, name).body == b"m"


def test_api_reports_the_classic_type(http, classic):
    view = http.get(path("queues", "/", classic()))
    assert (view["type"], view["arguments"]) == ("classic", {"x-queue-type": "classic"})


def test_redeclaring_a_classic_queue_as_quorum_is_refused(channel, classic):
    name = classic()
    with refused(406, f"inequivalent arg 'x-queue-type' for queue '{name}' in vhost '/': received 'quorum' but "
                      "current is 'classic'"):
        channel.queue_declare(name, durable=True, arguments=x(queue_type="quorum"))


@differs("redeclaring a queue without x-queue-type accepts its current type", rabbitmq=406, warren="ok")
def test_quorum_queue_can_be_redeclared_without_a_type(channel, queue, expected):
    assert outcome(channel.queue_declare, queue(), durable=True) == expected


@differs("classic queues accept quorum queue arguments", rabbitmq=406, warren="ok")
@pytest.mark.parametrize("argument, value", [
    ("delivery_limit", 2), ("dead_letter_strategy", "at-least-once"), ("delayed_retry_type", "all")])
def test_classic_queue_accepts_quorum_queue_arguments(channel, name, expected, argument, value):
    arguments = x(queue_type="classic", **{argument: value})
    assert outcome(channel.queue_declare, name, durable=True, arguments=arguments) == expected
