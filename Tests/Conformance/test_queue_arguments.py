"""Every argument of a queue: which values are taken, and how others are refused."""
import decimal

import pytest

from broker import differs, outcome, refused, x

GOOD = [
    ("expires", 1_000), ("expires", 2**33),
    ("message-ttl", 0), ("message-ttl", 60_000),
    ("max-length", 0), ("max-length", 2**40), ("max-length-bytes", 0), ("max-length-bytes", 2**40),
    ("overflow", "drop-head"), ("overflow", "reject-publish"),
    ("dead-letter-exchange", ""), ("dead-letter-exchange", "not-there-yet"),
    ("dead-letter-strategy", "at-most-once"), ("dead-letter-strategy", "at-least-once"),
    ("single-active-consumer", True), ("single-active-consumer", False),
    ("delivery-limit", -1), ("delivery-limit", 0), ("delivery-limit", 100),
    ("quorum-initial-group-size", 1), ("quorum-initial-group-size", 5), ("quorum-target-group-size", 3),
    ("queue-leader-locator", "client-local"), ("queue-leader-locator", "balanced"),
    ("max-in-memory-length", 10), ("max-in-memory-bytes", 10),
    ("consumer-timeout", 60_000), ("consumer-disconnected-timeout", 60_000),
    ("delayed-retry-type", "disabled"), ("delayed-retry-type", "all"), ("delayed-retry-type", "failed"),
    ("delayed-retry-type", "returned"), ("delayed-retry-min", 1_000), ("delayed-retry-max", 1_000),
    ("stream-offset", "first"), ("unheard-of", "anything"), ("unheard-of", None), ("unheard-of", [1, {"deep": decimal.Decimal("1.5")}]),
]

BAD = [
    ("expires", 0), ("expires", -1), ("expires", "1000"), ("expires", None), ("expires", 1.5),
    ("message-ttl", -1), ("message-ttl", "1000"), ("message-ttl", True),
    ("max-length", -1), ("max-length", "5"), ("max-length-bytes", -1), ("max-length-bytes", "5"),
    ("overflow", "drop-tail"), ("overflow", 1),
    ("dead-letter-routing-key", 1), ("dead-letter-routing-key", "without-an-exchange"),
    ("dead-letter-strategy", "sometimes"), ("dead-letter-strategy", 1),
    ("single-active-consumer", "yes"), ("single-active-consumer", 1),
    ("quorum-initial-group-size", 0), ("quorum-initial-group-size", "3"),
    ("queue-leader-locator", "nearest"), ("queue-leader-locator", 1),
    ("consumer-timeout", "1000"), ("consumer-timeout", -1),
    ("queue-type", 1),
    ("max-priority", 10), ("queue-mode", "lazy"), ("queue-version", 2), ("max-age", "1h"),
]

# Of no use, and taken by RabbitMQ nevertheless.
NONSENSE = [
    ("delivery-limit", "5"), ("delivery-limit", -2), ("quorum-target-group-size", 0), ("delayed-retry-type", "sometimes"),
    ("delayed-retry-min", -1), ("delayed-retry-max", "1"),
]


def named(cases):
    return [pytest.param(argument, value, id=f"{argument}={value!r}") for argument, value in cases]


@pytest.mark.parametrize("argument, value", named(GOOD))
def test_quorum_queue_takes(channel, name, argument, value):
    arguments = {**x(queue_type="quorum"), "x-" + argument: value}
    assert channel.queue_declare(name, durable=True, arguments=arguments).method.queue == name


@pytest.mark.parametrize("argument, value", named(BAD))
def test_quorum_queue_refuses(channel, name, argument, value):
    with refused(406, f"PRECONDITION_FAILED - invalid arg 'x-{argument}' for queue '{name}' in vhost '/'"):
        channel.queue_declare(name, durable=True, arguments={**x(queue_type="quorum"), "x-" + argument: value})


@pytest.mark.parametrize("argument, value", named([
    ("expires", 60_000), ("message-ttl", 1_000), ("max-length", 5), ("max-length-bytes", 500), ("max-priority", 10),
    ("overflow", "drop-head"), ("overflow", "reject-publish"), ("overflow", "reject-publish-dlx"),
    ("dead-letter-exchange", "not-there-yet"), ("single-active-consumer", True), ("queue-mode", "lazy"),
    ("queue-mode", "busy"), ("queue-version", 2), ("unheard-of", "anything")]))
def test_exclusive_queue_takes(channel, name, argument, value):
    assert channel.queue_declare(name, exclusive=True, arguments={"x-" + argument: value}).method.queue == name


@pytest.mark.parametrize("argument, value", named([
    ("expires", 0), ("message-ttl", -1), ("max-length", -1), ("max-length-bytes", "5"), ("max-priority", 256),
    ("max-priority", "5"), ("max-priority", -1), ("overflow", "drop-tail"),
    ("dead-letter-routing-key", "without-an-exchange"), ("single-active-consumer", 1), ("queue-version", 9)]))
def test_exclusive_queue_refuses(channel, name, argument, value):
    with refused(406, f"PRECONDITION_FAILED - invalid arg 'x-{argument}' for queue '{name}' in vhost '/'"):
        channel.queue_declare(name, exclusive=True, arguments={"x-" + argument: value})


@differs("meaningless argument values are refused", rabbitmq="ok", warren=406)
@pytest.mark.parametrize("argument, value", named(NONSENSE))
def test_quorum_queue_and(channel, name, expected, argument, value):
    arguments = {**x(queue_type="quorum"), "x-" + argument: value}
    assert outcome(channel.queue_declare, name, durable=True, arguments=arguments) == expected


@pytest.mark.parametrize("options", [{"exclusive": True}, {"durable": True, "arguments": x(queue_type="quorum")}],
                         ids=["an-exclusive-queue", "a-quorum-queue"])
def test_the_dead_letter_exchange_is_a_name_for(channel, name, options):
    options = {**options, "arguments": {**options.get("arguments", {}), **x(dead_letter_exchange=1)}}
    with refused(406, f"invalid type 'signedint' for arg 'x-dead-letter-exchange' in queue '{name}' in vhost '/'"):
        channel.queue_declare(name, **options)


def test_quorum_queue_takes_reject_publish_dlx(channel, name):
    assert outcome(channel.queue_declare, name, durable=True,
                   arguments=x(queue_type="quorum", overflow="reject-publish-dlx")) == "ok"
