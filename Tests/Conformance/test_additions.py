"""What RabbitMQ's quorum queues do not have: delays, deduplication, messages that are kept after their last failure."""
import time

from pika.exceptions import NackError

from broker import bodies, differs, get, is_empty, outcome, take, wait_for, x


def waited(channel, publish, exchange, key, queue):
    """Whether a message with a delay of half a second comes after it."""
    start = time.monotonic()
    publish(key, b"x", exchange=exchange, headers={"x-delay": 500})
    get(channel, queue)
    return time.monotonic() - start >= 0.5


@differs("a message can be delayed by a header", rabbitmq=False, warren=True)
def test_a_message_with_a_delay(channel, queue, publish, expected):
    name = queue()
    assert waited(channel, publish, "", name, name) == expected


@differs("a message can be delayed by a header", rabbitmq=[b"later", b"now"], warren=[b"now", b"later"])
def test_a_delayed_message_and_one_behind_it(channel, queue, publish, expected):
    name = queue()
    publish(name, b"later", headers={"x-delay": 3_000})
    publish(name, b"now")
    assert bodies(take(channel, name, 2)) == expected


@differs("x-delay is negative on delivery", rabbitmq=100, warren=-100)
def test_the_header_of_a_delayed_message(channel, queue, publish, expected):
    name = queue()
    publish(name, b"x", headers={"x-delay": 100})
    assert get(channel, name).headers["x-delay"] == expected


@differs("the delayed message exchange is built in", rabbitmq=406, warren="ok")
def test_a_delayed_message_exchange(channel, fresh, queue, publish, expected):
    name, exchange = queue(), fresh("exchange")
    arguments = {"x-delayed-type": "topic"}
    assert outcome(channel.exchange_declare, exchange, "x-delayed-message", arguments=arguments) == expected
    if expected == "ok":
        channel.queue_bind(name, exchange, "a.*")
        publish("b", b"not bound", exchange=exchange)
        assert waited(channel, publish, exchange, "a.b", name)


def numbered(publisher, number):
    return {"x-publisher-name": publisher, "x-publishing-id": number}


@differs("a numbered message is stored once", rabbitmq=[b"1", b"1 again", b"2"], warren=[b"1", b"2"])
def test_a_numbered_message_sent_again(channel, queue, publish, expected):
    name = queue()
    publish(name, b"1", headers=numbered("me", 1))
    publish(name, b"1 again", headers=numbered("me", 1))
    publish(name, b"2", headers=numbered("me", 2))
    assert bodies(take(channel, name, len(expected))) == expected and is_empty(channel, name)


def test_publishers_number_for_themselves(channel, queue, publish):
    name = queue()
    publish(name, b"mine", headers=numbered("me", 1))
    publish(name, b"yours", headers=numbered("you", 1))
    assert bodies(take(channel, name, 2)) == [b"mine", b"yours"]


def dead_letters(http, name):
    return http.get(f"queues/%2F/{name}").get("messages_dlx", 0)


def fail_for_good(channel, name, publish):
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=True)


@differs("a message over the delivery limit is parked if there is no dead letter exchange", rabbitmq="dropped", warren="kept")
def test_a_message_beyond_its_delivery_limit_without_a_dead_letter_exchange(channel, http, queue, publish, expected):
    name = queue(delivery_limit=0)
    fail_for_good(channel, name, publish)
    if expected == "kept":
        wait_for(lambda: dead_letters(http, name) == 1)
        http.do("POST", f"queues/%2F/{name}/dead-letters/requeue")
        assert get(channel, name).body == b"x"
    assert is_empty(channel, name)


def test_a_queue_can_ask_to_drop_messages_beyond_their_delivery_limit(channel, http, queue, publish):
    name = queue(delivery_limit=0, delivery_limit_action="drop")
    fail_for_good(channel, name, publish)
    assert is_empty(channel, name) and dead_letters(http, name) == 0


def test_a_queue_can_ask_that_nack_is_no_failure(channel, queue, publish):
    name = queue(nack_mode="returned")
    publish(name, b"x")
    channel.basic_nack(get(channel, name).tag)
    assert get(channel, name).headers == x(acquired_count=1)


@differs("quorum queues support `reject-publish-dlx`", rabbitmq=[b"2"], warren=[b"1"])
def test_a_full_quorum_queue_that_dead_letters_what_does_not_fit(channel, queue, publish, expected):
    letters = queue()
    name = queue(max_length=1, overflow="reject-publish-dlx", dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"1")
    try:
        publish(name, b"2")
    except NackError:
        pass
    assert bodies(take(channel, name, 1)) == expected
    assert get(channel, letters).deaths[0]["reason"] == "maxlen"
