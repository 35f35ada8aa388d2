"""Dead-lettering in special cases: full targets, deleted source queues, CC and BCC keys, and cycles."""
import pytest

from broker import Consumer, bodies, differs, get, is_empty, take, wait_for, x


@pytest.fixture
def full_queue(channel, fresh, publish, letters):
    """A full queue that dead-letters the messages that it refuses."""
    name = fresh("queue")
    channel.queue_declare(name, durable=True, arguments=x(
        max_length=1, overflow="reject-publish-dlx", dead_letter_exchange="", dead_letter_routing_key=letters))
    publish(name, b"there")
    return name


def test_full_queue_dead_letters_a_refused_dead_letter_only_once(channel, queue, letters, full_queue, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=full_queue)
    publish(name, b"first", b"second")
    for _ in range(2):
        channel.basic_reject(get(channel, name).tag, requeue=False)
    consumer = Consumer(channel, letters, auto_ack=True)
    consumer.wait(2)
    # A retry would come after one second.
    assert bodies(consumer.rest(seconds=1.5)) == [b"first", b"second"]


def test_move_to_a_full_queue_leaves_the_message_in_the_source(
    channel, http, queue, letters, full_queue, publish, broker):
    if not broker.is_warren:
        pytest.skip("RabbitMQ has no such call")
    name = queue()
    publish(name, b"x")
    assert http.request("POST", f"queues/%2F/{name}/messages/move", {"destination": full_queue})[0] == 400
    assert bodies(take(channel, name, 1)) == [b"x"] and is_empty(channel, letters)


@pytest.mark.parametrize("end", ["delete", "delete if unused", "delete over HTTP", "cancel", "close"])
def test_rejected_messages_are_dead_lettered_although_their_queue_is_deleted(
        connect, http, channel, letters, fresh, publish, end):
    for _ in range(5):
        name = fresh("queue")
        connection = connect()
        worker = connection.channel()
        worker.queue_declare(name, durable=True, auto_delete=end == "cancel", exclusive=end == "close", arguments=x(
            dead_letter_exchange="", dead_letter_routing_key=letters))
        sent = [b"%d" % number for number in range(10)]
        publish(name, *sent)
        consumer = Consumer(worker, name)
        worker.basic_nack(consumer.wait(10)[-1].tag, multiple=True, requeue=False)
        if end != "delete over HTTP":
            worker.basic_cancel(consumer.tag)
        if end == "delete":
            worker.queue_delete(name)
        elif end == "delete if unused":
            worker.queue_delete(name, if_unused=True)
        elif end == "delete over HTTP":
            # This round trip ensures that the queue has processed the nack.
            worker.queue_declare(name, passive=True)
            http.do("DELETE", f"queues/%2F/{name}")
        connection.close()
        assert bodies(take(channel, letters, 10)) == sent


def test_expiring_queue_keeps_dead_letters_until_their_target_has_room(channel, fresh, queue, publish):
    dead_letter_queue = queue(max_length=1, overflow="reject-publish")
    publish(dead_letter_queue, b"there")
    name = fresh("queue")
    channel.queue_declare(name, durable=True, arguments=x(
        message_ttl=100, expires=1_000, dead_letter_exchange="", dead_letter_routing_key=dead_letter_queue))
    publish(name, b"x")
    channel.connection.sleep(2.5)
    assert bodies(take(channel, dead_letter_queue, 2)) == [b"there", b"x"]


def reject_and_cancel(connect, publish, name, letters, previous=None):
    """Consumes from an auto-delete queue, rejects a message and cancels. Cancels `previous` first, to be last."""
    channel = connect().channel()
    channel.queue_declare(name, durable=True, auto_delete=True, arguments=x(
        dead_letter_exchange="", dead_letter_routing_key=letters))
    consumer = Consumer(channel, name)
    if previous:
        previous.channel.basic_cancel(previous.tag)
    publish(name, b"rejected")
    channel.basic_reject(consumer.wait(1)[0].tag, requeue=False)
    channel.basic_cancel(consumer.tag)


@pytest.mark.parametrize("door", ["AMQP", "HTTP"])
def test_auto_delete_queue_with_pending_dead_letters_can_be_redeclared(
        connect, channel, http, fresh, queue, publish, door):
    dead_letter_queue = queue(max_length=1, overflow="reject-publish")
    publish(dead_letter_queue, b"there")
    name = fresh("queue")
    reject_and_cancel(connect, publish, name, dead_letter_queue)
    if door == "AMQP":
        channel.queue_declare(name, durable=True, auto_delete=True, arguments=x(
            dead_letter_exchange="", dead_letter_routing_key=dead_letter_queue))
    else:
        http.do("PUT", f"queues/%2F/{name}", {"durable": True, "auto_delete": True, "arguments": x(
            dead_letter_exchange="", dead_letter_routing_key=dead_letter_queue)})
    publish(name, b"confirmed")
    # Wait for as long as the pending dead letter could have kept the old queue alive.
    channel.connection.sleep(2)
    assert bodies(take(channel, name, 1)) == [b"confirmed"]


def test_auto_delete_waits_for_dead_letters_each_time_the_last_consumer_leaves(
        connect, channel, fresh, queue, publish, broker):
    if not broker.is_warren:
        pytest.skip("nobody comes back to a queue that is gone at once")
    dead_letter_queue = queue(max_length=1, overflow="reject-publish")
    publish(dead_letter_queue, b"there")
    name = fresh("queue")
    reject_and_cancel(connect, publish, name, dead_letter_queue)
    staying = Consumer(channel, name)
    assert bodies(take(channel, dead_letter_queue, 2)) == [b"there", b"rejected"]
    channel.connection.sleep(1.5)
    reject_and_cancel(connect, publish, name, dead_letter_queue, staying)
    assert bodies(take(channel, dead_letter_queue, 1)) == [b"rejected"]


def test_bcc_keys_route_dead_letters_but_stay_hidden(channel, queue, exchange, publish):
    targets = queue(), queue()
    dead = exchange("direct", (targets[0], "a"), (targets[1], "b"))
    name = queue(dead_letter_exchange=dead)
    publish("a", b"x", exchange=exchange("direct", (name, "b")), headers={"BCC": ["b"]})
    message = get(channel, name)
    assert "BCC" not in message.headers
    channel.basic_reject(message.tag, requeue=False)
    for target in targets:
        message = get(channel, target)
        assert "BCC" not in message.headers and [entry["queue"] for entry in message.deaths] == [name]


def test_dead_letter_routing_key_permanently_replaces_cc_keys(channel, queue, exchange, publish):
    copies, last = queue(), queue()
    dead = exchange("direct", (copies, "copy"), (last, "parked"))
    parking_queue = queue(dead_letter_exchange=dead)
    name = queue(dead_letter_exchange=exchange("direct", (parking_queue, "parked")), dead_letter_routing_key="parked")
    publish(name, b"x", headers={"CC": ["copy"]})
    for source in (name, parking_queue):
        channel.basic_reject(get(channel, source).tag, requeue=False)
    message = get(channel, last)
    assert message.headers["CC"] == ["copy"] and message.deaths[0]["routing-keys"] == ["parked"]
    assert is_empty(channel, copies)


def declare_retry_cycle(channel, fresh, **more):
    """Declares a work queue and a retry queue that dead-letter to each other."""
    work, pause = fresh("queue"), fresh("queue")
    channel.queue_declare(work, durable=True, arguments=x(
        queue_type="quorum", delivery_limit=1, dead_letter_exchange="", dead_letter_routing_key=pause, **more))
    channel.queue_declare(pause, durable=True, arguments=x(
        queue_type="quorum", message_ttl=100, dead_letter_exchange="", dead_letter_routing_key=work, **more))
    return work, pause


@differs("a message that reaches its delivery limit may return through a retry queue",
         rabbitmq=False, warren=True)
def test_message_over_the_delivery_limit_returns_through_a_retry_queue(channel, fresh, publish, expected):
    work, pause = declare_retry_cycle(channel, fresh)
    publish(work, b"x")
    for _ in range(2):
        channel.basic_reject(get(channel, work).tag, requeue=True)
    if expected:
        assert get(channel, work).deaths[1]["reason"] == "delivery_limit"
    else:
        channel.connection.sleep(1)
        assert is_empty(channel, work) and is_empty(channel, pause)


def test_at_least_once_keeps_a_dead_letter_that_is_in_a_cycle(channel, http, fresh, publish):
    one, two = fresh("queue"), fresh("queue")
    for name, target in ((one, two), (two, one)):
        channel.queue_declare(name, durable=True, arguments=x(
            queue_type="quorum", message_ttl=100, dead_letter_exchange="", dead_letter_routing_key=target,
            dead_letter_strategy="at-least-once", overflow="reject-publish"))
    publish(one, b"x")
    wait_for(lambda: http.get(f"queues/%2F/{two}").get("messages_dlx"), what="a dead letter that stays")


def test_waiting_for_room_in_the_target_does_not_count_as_a_delivery(channel, queue, publish):
    dead_letter_queue = queue(max_length=1, overflow="reject-publish")
    publish(dead_letter_queue, b"there")
    name = queue(message_ttl=100, dead_letter_exchange="", dead_letter_routing_key=dead_letter_queue)
    publish(name, b"x")
    channel.connection.sleep(2.5)
    assert "x-acquired-count" not in take(channel, dead_letter_queue, 2)[1].headers
