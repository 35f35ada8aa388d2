"""Dead lettering: why, where to, and what the headers say."""
import datetime
import time

import pytest

from broker import Consumer, bodies, differs, get, is_empty, take, wait_for, x

pytestmark = pytest.mark.delivery


def death(queue, reason, exchange="", keys=None, count=1, **more):
    """An entry of `x-death` without its time."""
    return {"queue": queue, "reason": reason, "exchange": exchange, "routing-keys": keys or [queue], "count": count,
            **more}


def deaths(message):
    """The entries of `x-death`, whose times have to be plausible."""
    now = datetime.datetime.now(datetime.timezone.utc)
    entries = [dict(entry) for entry in message.deaths]
    for entry in entries:
        at = entry.pop("time")
        at = at.replace(tzinfo=at.tzinfo or datetime.timezone.utc)
        assert abs((now - at).total_seconds()) < 60, at
    return entries


def first_and_last(message):
    return {name: value for name, value in message.headers.items() if name.startswith(("x-first-", "x-last-"))}


def die_rejected(channel, name, publish):
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=False)


def die_expired(channel, name, publish):
    publish(name, b"x")


def die_maxlen(channel, name, publish):
    publish(name, b"x", b"successor")


def die_delivery_limit(channel, name, publish):
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=True)


REASONS = {"rejected": (die_rejected, {}), "expired": (die_expired, {"message_ttl": 100}),
           "maxlen": (die_maxlen, {"max_length": 1}), "delivery_limit": (die_delivery_limit, {"delivery_limit": 0})}


@pytest.mark.parametrize("reason", REASONS)
def test_the_headers_of_a_message_that_died_as(channel, queue, letters, publish, reason):
    die, arguments = REASONS[reason]
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters, **arguments)
    die(channel, name, publish)
    message = get(channel, letters)
    assert (message.body, message.exchange, message.key) == (b"x", "", letters)
    assert deaths(message) == [death(name, reason)]
    assert first_and_last(message) == x(
        first_death_queue=name, first_death_reason=reason, first_death_exchange="",
        last_death_queue=name, last_death_reason=reason, last_death_exchange="")


def test_nack_without_requeue_dead_letters_several_in_order(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"1", b"2", b"3")
    tags = [get(channel, name).tag for _ in range(3)]
    channel.basic_nack(tags[-1], multiple=True, requeue=False)
    assert bodies(take(channel, letters, 3)) == [b"1", b"2", b"3"]


def test_dead_letters_of_one_run_keep_their_own_keys_and_properties(channel, queue, letters, exchange, publish):
    name = queue(dead_letter_exchange=exchange("topic", (letters, "#")))
    source = exchange("topic", (name, "#"))
    sent = [("a", None, 1), ("a", None, None), ("a", "60000", 2), ("b", "60000", 2), ("b", "70000", 3), ("b", None, 3)]
    for number, (key, expiration, priority) in enumerate(sent):
        publish(key, b"x" * number, exchange=source, expiration=expiration, priority=priority, headers={"n": number})
    tags = [get(channel, name).tag for _ in sent]
    channel.basic_nack(tags[-1], multiple=True, requeue=False)
    for message in take(channel, letters, len(sent)):
        key, expiration, priority = sent[message.headers["n"]]
        more = {"original-expiration": expiration} if expiration else {}
        assert (len(message.body), message.key, message.properties.priority) == (message.headers["n"], key, priority)
        assert deaths(message) == [death(name, "rejected", source, [key], **more)]


def test_a_dead_letter_keeps_its_key_unless_told(channel, queue, letters, exchange, publish):
    dead = exchange("topic", (letters, "#"))
    name = queue(dead_letter_exchange=dead)
    source = exchange("topic", (name, "some.*"))
    publish("some.key", b"x", exchange=source)
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert (message.exchange, message.key) == (dead, "some.key")
    assert deaths(message) == [death(name, "rejected", source, ["some.key"])]


def test_a_dead_letter_exchange_of_another_key(channel, queue, letters, exchange, publish):
    dead = exchange("direct", (letters, "dead"))
    name = queue(dead_letter_exchange=dead, dead_letter_routing_key="dead")
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert (message.exchange, message.key, deaths(message)) == (dead, "dead", [death(name, "rejected")])


def test_a_dead_letter_keeps_its_properties(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    sent = dict(
        content_type="text/plain", delivery_mode=2, priority=3, correlation_id="c", reply_to="r", message_id="m",
        timestamp=1_700_000_000, type="t", user_id="guest", app_id="a")
    publish(name, b"x", headers={"kept": [1, 2]}, **sent)
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert {field: getattr(message.properties, field) for field in sent} == sent
    assert message.headers["kept"] == [1, 2]


@pytest.mark.quorum
def test_a_dead_letter_keeps_the_counters_of_its_source(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=True)
    channel.basic_reject(get(channel, name).tag, requeue=False)
    headers = get(channel, letters).headers
    assert (headers["x-acquired-count"], headers["x-delivery-count"]) == (2, 2)


@pytest.mark.quorum
def test_the_counters_add_up_across_a_retry_loop(channel, publish, fresh):
    work, wait = fresh("queue"), fresh("queue")
    for name, target, more in ((work, wait, {}), (wait, work, {"message_ttl": 10})):
        channel.queue_declare(name, durable=True, arguments=x(
            queue_type="quorum", dead_letter_exchange="", dead_letter_routing_key=target, **more))
    publish(work, b"x")
    for failures, requeue in enumerate([False, False, True, False, True]):
        message = get(channel, work)
        assert [message.headers.get(name, 0) for name in ("x-acquired-count", "x-delivery-count")] == [failures] * 2
        channel.basic_reject(message.tag, requeue=requeue)


def test_a_dead_letter_loses_its_expiration(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x", expiration="100")
    message = get(channel, letters)
    assert message.properties.expiration is None
    assert deaths(message) == [death(name, "expired", **{"original-expiration": "100"})]


def test_a_rejected_message_loses_its_expiration_too(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x", expiration="60000")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert (message.properties.expiration, deaths(message)) == (
        None, [death(name, "rejected", **{"original-expiration": "60000"})])


def test_a_missing_dead_letter_exchange_does_not_stop_the_queue(channel, queue, publish, fresh):
    name = queue(dead_letter_exchange=fresh("exchange"))
    publish(name, b"1", b"2")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    assert bodies(take(channel, name, 1)) == [b"2"] and is_empty(channel, name)


def test_a_dead_letter_exchange_may_come_later(channel, queue, letters, publish, fresh):
    dead = fresh("exchange")
    name = queue(dead_letter_exchange=dead)
    channel.exchange_declare(dead, "fanout")
    channel.queue_bind(letters, dead)
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    assert get(channel, letters).body == b"x"


def test_every_queue_of_the_exchange_gets_the_dead_letter(channel, queue, exchange, publish):
    targets = queue(), queue(), queue()
    name = queue(dead_letter_exchange=exchange("fanout", *((target, "") for target in targets)))
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    assert [get(channel, target).body for target in targets] == [b"x"] * 3


def test_a_second_death_in_another_queue_comes_first(channel, queue, letters, publish):
    second = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    first = queue(dead_letter_exchange="", dead_letter_routing_key=second, message_ttl=100)
    publish(first, b"x")
    channel.basic_reject(get(channel, second).tag, requeue=False)
    message = get(channel, letters)
    assert deaths(message) == [death(second, "rejected"), death(first, "expired")]
    assert first_and_last(message) == x(
        first_death_queue=first, first_death_reason="expired", first_death_exchange="",
        last_death_queue=second, last_death_reason="rejected", last_death_exchange="")


@pytest.mark.quorum
def test_the_retry_pattern_counts_its_rounds(channel, queue, publish, fresh):
    """A queue whose rejected messages wait in another until they expire, and come back."""
    work, wait = fresh("queue"), fresh("queue")
    for name, target, more in ((work, wait, {}), (wait, work, {"message_ttl": 100})):
        channel.queue_declare(name, durable=True, arguments=x(
            queue_type="quorum", dead_letter_exchange="", dead_letter_routing_key=target, **more))
    publish(work, b"x")
    for rounds in range(4):
        message = get(channel, work)
        assert deaths(message) == ([] if rounds == 0 else [
            death(wait, "expired", count=rounds), death(work, "rejected", count=rounds)])
        channel.basic_reject(message.tag, requeue=False)


@pytest.mark.quorum
def test_a_circle_of_expiry_alone_drops_the_message(channel, queue, publish, fresh, broker):
    one, two = fresh("queue"), fresh("queue")
    for name, target in ((one, two), (two, one)):
        channel.queue_declare(name, durable=True, arguments=x(
            queue_type="quorum", message_ttl=100, dead_letter_exchange="", dead_letter_routing_key=target))
    publish(one, b"x")
    # On its way from one to the other it is in neither.
    time.sleep(2)
    wait_for(lambda: broker.count(one) + broker.count(two) == 0)
    assert is_empty(channel, one) and is_empty(channel, two)


@pytest.mark.quorum
def test_a_queue_can_be_its_own_dead_letter_target_for_rejects(channel, queue, publish, fresh):
    name = fresh("queue")
    channel.queue_declare(name, durable=True, arguments=x(queue_type="quorum", dead_letter_exchange=""))
    publish(name, b"x")
    for count in range(3):
        message = get(channel, name)
        assert deaths(message) == ([death(name, "rejected", count=count)] if count else [])
        channel.basic_reject(message.tag, requeue=False)


def test_a_dead_letter_without_a_key_of_its_own_goes_by_cc_too(channel, queue, exchange, publish):
    targets = queue(), queue()
    dead = exchange("direct", (targets[0], "a"), (targets[1], "b"))
    name = queue(dead_letter_exchange=dead)
    source = exchange("direct", (name, "a"))
    publish("a", b"x", exchange=source, headers={"CC": ["b"]})
    channel.basic_reject(get(channel, name).tag, requeue=False)
    messages = [get(channel, target) for target in targets]
    assert [deaths(message) for message in messages] == [[death(name, "rejected", source, ["a", "b"])]] * 2
    assert [message.headers["CC"] for message in messages] == [["b"]] * 2


def test_a_dead_letter_with_a_key_of_its_own_goes_there_alone(channel, queue, letters, exchange, publish):
    other = queue()
    dead = exchange("direct", (letters, "dead"), (other, "b"))
    name = queue(dead_letter_exchange=dead, dead_letter_routing_key="dead")
    publish(name, b"x", headers={"CC": ["b"]})
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert (message.headers["CC"], deaths(message)) == (["b"], [death(name, "rejected", keys=[name, "b"])])
    assert is_empty(channel, other)


def test_bcc_keys_of_a_dead_letter(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x", headers={"BCC": ["b"]})
    channel.basic_reject(get(channel, name).tag, requeue=False)
    message = get(channel, letters)
    assert ("BCC" in message.headers, deaths(message)) == (False, [death(name, "rejected")])


@pytest.mark.parametrize("end", ["queue_purge", "queue_delete"])
def test_no_dead_letters_come_from(channel, queue, letters, publish, end):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x")
    getattr(channel, end)(name)
    publish(letters, b"later")
    assert bodies(take(channel, letters, 1)) == [b"later"]


def test_an_acknowledged_message_is_no_dead_letter(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters, message_ttl=2_000)
    publish(name, b"x")
    channel.basic_ack(get(channel, name).tag)
    time.sleep(2.5)
    assert is_empty(channel, letters)


def test_dead_letters_arrive_in_the_order_of_the_source(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters, message_ttl=100)
    sent = [b"%d" % number for number in range(50)]
    publish(name, *sent)
    assert bodies(take(channel, letters, 50)) == sent


def test_headers_of_a_death_that_the_publisher_made_up(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters)
    publish(name, b"x", headers={"x-death": "nonsense"})
    channel.basic_reject(get(channel, name).tag, requeue=False)
    assert deaths(get(channel, letters)) == [death(name, "rejected")]


@pytest.mark.parametrize("reason", ["rejected", "expired", "delivery_limit"])
@pytest.mark.quorum
def test_at_least_once_dead_letters_what_died_as(channel, queue, letters, publish, reason):
    die, arguments = REASONS[reason]
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters, dead_letter_strategy="at-least-once",
                 overflow="reject-publish", **arguments)
    die(channel, name, publish)
    message = get(channel, letters)
    assert deaths(message) == [death(name, reason)]


def kept(channel, http, queue, publish, overflow):
    """Whether a dead letter that no queue takes stays in its source."""
    name = queue(dead_letter_exchange="", dead_letter_routing_key="no-such-queue", dead_letter_strategy="at-least-once",
                 **overflow)
    publish(name, b"x")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    end = time.monotonic() + 12
    while time.monotonic() < end:
        if http.get(f"queues/%2F/{name}").get("messages_dlx"):
            return True
        time.sleep(0.1)
    return False


@pytest.mark.quorum
def test_at_least_once_keeps_what_no_queue_takes(channel, http, queue, publish):
    assert kept(channel, http, queue, publish, {"overflow": "reject-publish"})


@differs("at-least-once works with any overflow mode", rabbitmq=False, warren=True)
def test_at_least_once_with_drop_head_keeps_what_no_queue_takes(channel, http, queue, publish, expected):
    assert kept(channel, http, queue, publish, {}) == expected


def test_consumers_of_the_target_get_dead_letters_at_once(channel, queue, letters, publish):
    name = queue(dead_letter_exchange="", dead_letter_routing_key=letters, message_ttl=0)
    consumer = Consumer(channel, letters)
    publish(name, b"x")
    assert deaths(consumer.wait(1)[0]) == [death(name, "expired")]
