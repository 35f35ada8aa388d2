"""Exchanges, bindings, and where messages go."""
import datetime

import pika
import pytest
from pika.exceptions import UnroutableError

from broker import Consumer, bodies, closing, get, is_empty, outcome, refused, take


def received(channel, queue):
    """Whether a copy of the message published last is in the queue; it is removed."""
    return channel.basic_get(queue, auto_ack=True)[0] is not None


@pytest.mark.parametrize("kind", ["direct", "fanout", "topic", "headers", "x-local-random"])
def test_declare_makes_an_exchange_of_type(channel, name, kind):
    channel.exchange_declare(name, kind, durable=True)
    channel.exchange_declare(name, passive=True)
    channel.exchange_declare(name, kind, durable=True)


@pytest.mark.parametrize("exchange", ["amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match"])
def test_every_virtual_host_has(channel, exchange):
    channel.exchange_declare(exchange, passive=True)


def test_passive_declare_of_a_missing_exchange_is_404(channel, name):
    with refused(404, f"NOT_FOUND - no exchange '{name}' in vhost '/'"):
        channel.exchange_declare(name, passive=True)


def test_exchange_names_with_the_reserved_prefix_are_403(channel):
    with refused(403, "ACCESS_REFUSED - exchange name 'amq.mine' contains reserved prefix 'amq.*'"):
        channel.exchange_declare("amq.mine", "direct")


def test_an_unknown_exchange_type_is_406(channel, name):
    with refused(406, "PRECONDITION_FAILED - unknown exchange type 'no-such-type'"):
        channel.exchange_declare(name, "no-such-type")


@pytest.mark.parametrize("change, argument, text", [
    ({"exchange_type": "fanout"}, "type", "received 'fanout' but current is 'direct'"),
    ({"durable": True}, "durable", "received 'true' but current is 'false'"),
    ({"auto_delete": True}, "auto_delete", "received 'true' but current is 'false'"),
    ({"internal": True}, "internal", "received 'true' but current is 'false'"),
    ({"arguments": {"alternate-exchange": "other"}}, "alternate-exchange",
     "received the value 'other' of type 'longstr' but current is none"),
], ids=["type", "durable", "auto-delete", "internal", "alternate-exchange"])
def test_declare_again_with_another(channel, exchange, change, argument, text):
    name = exchange("direct")
    with refused(406, f"inequivalent arg '{argument}' for exchange '{name}' in vhost '/': {text}"):
        channel.exchange_declare(name, **{"exchange_type": "direct", **change})


def test_direct_exchange_compares_the_whole_key(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "key"))
    for key in ("key", "key.more", "ke", "", "KEY"):
        publish(key, key.encode(), exchange=direct)
    assert bodies(take(channel, name, 1)) == [b"key"] and is_empty(channel, name)


def test_direct_exchange_gives_every_queue_with_the_key_a_copy(channel, queue, exchange, publish):
    names = queue(), queue(), queue()
    direct = exchange("direct", (names[0], "a"), (names[1], "a"), (names[2], "b"))
    publish("a", b"x", exchange=direct)
    assert [received(channel, name) for name in names] == [True, True, False]


def test_fanout_exchange_ignores_the_key(channel, queue, exchange, publish):
    names = queue(), queue()
    publish("anything", b"x", exchange=exchange("fanout", (names[0], ""), (names[1], "other")))
    assert [received(channel, name) for name in names] == [True, True]


def test_a_queue_bound_twice_gets_one_copy(channel, queue, exchange, publish):
    name = queue()
    publish("a.b", b"x", exchange=exchange("topic", (name, "a.*"), (name, "*.b"), (name, "#")))
    assert bodies(take(channel, name, 1)) == [b"x"] and is_empty(channel, name)


PATTERNS = [
    "", "*", "#", "*.*", "*.#", "#.*", "#.#", "*.*.*", "a", "b", "a.b", "a.*", "a.#", "#.a", "#.c", "a.b.c", "a.*.c",
    "a.#.c", "a.b.#.c", "a.b.c.#", "#.b.#", "a..c", "a.", "lazy.#", "#.rabbit", "*.*.rabbit", "*.orange.*.rabbit"]


def match(pattern, key):
    """Whether the words of a pattern match those of a key."""
    if not pattern:
        return not key
    if pattern[0] == "#":
        return match(pattern[1:], key) or bool(key) and match(pattern, key[1:])
    return bool(key) and pattern[0] in ("*", key[0]) and match(pattern[1:], key[1:])


def words(text):
    return text.split(".") if text else []


@pytest.mark.parametrize("key", ["a.b.c", "a", "", "a..c", "a.", ".", "*", "a.#", "lazy.orange.male.rabbit"], ids=repr)
def test_topic_exchange_matches(channel, queue, exchange, key):
    """Each pattern is bound alone in its turn: a mandatory message comes back from those that do not match."""
    name, topic = queue(), exchange("topic")
    channel.confirm_delivery()
    matching = set()
    for pattern in PATTERNS:
        channel.queue_bind(name, topic, pattern)
        try:
            channel.basic_publish(topic, key, b"x", mandatory=True)
            matching.add(pattern)
        except UnroutableError:
            pass
        channel.queue_unbind(name, topic, pattern)
    assert matching == {pattern for pattern in PATTERNS if match(words(pattern), words(key))}


HEADERS = [
    # bound with, sent with, matches
    ({"x-match": "all", "a": 1, "b": "two"}, {"a": 1, "b": "two", "c": 3}, True),
    ({"x-match": "all", "a": 1, "b": "two"}, {"a": 1}, False),
    ({"x-match": "any", "a": 1, "b": "two"}, {"b": "two"}, True),
    ({"x-match": "any", "a": 1, "b": "two"}, {"a": 2, "b": "one"}, False),
    ({"a": 1, "b": "two"}, {"a": 1}, False),
    ({"a": 1, "b": "two"}, {"a": 1, "b": "two"}, True),
    ({"x-match": "all", "a": 1}, {"a": "1"}, False),
    ({"x-match": "all", "a": None}, {"a": "anything"}, True),
    ({"x-match": "all", "a": None}, {"b": 1}, False),
    ({"x-match": "all"}, {"a": 1}, True),
    ({"x-match": "all"}, None, True),
    ({"x-match": "any"}, {"a": 1}, False),
    ({"x-match": "all", "a": 1, "x-b": 2}, {"a": 1}, True),
    ({"x-match": "any", "x-b": 2}, {"x-b": 2}, False),
    ({"x-match": "all-with-x", "a": 1, "x-b": 2}, {"a": 1}, False),
    ({"x-match": "all-with-x", "a": 1, "x-b": 2}, {"a": 1, "x-b": 2}, True),
    ({"x-match": "any-with-x", "x-b": 2}, {"x-b": 2}, True),
    ({"x-match": "any-with-x", "a": 1, "x-b": 2}, {"x-b": 3}, False),
    ({"a": "text"}, {"a": b"text"}, True),
    ({"a": b"text"}, {"a": "text"}, True),
    ({"a": datetime.datetime(2001, 9, 9, 1, 46, 40)}, {"a": 1_000_000_000}, True),
    ({"a": 1}, {"a": 1.0}, False),
]


@pytest.mark.parametrize("binding, headers, matches", HEADERS, ids=lambda value: str(value).replace("'", ""))
def test_headers_exchange(channel, queue, exchange, publish, binding, headers, matches):
    name = queue()
    publish("", b"x", exchange=exchange("headers", (name, "", binding)), headers=headers)
    assert received(channel, name) == matches


def test_headers_exchange_refuses_another_x_match(channel, queue, exchange):
    with refused(406, "PRECONDITION_FAILED - Invalid x-match field value"):
        channel.queue_bind(queue(), exchange("headers"), "", {"x-match": "some"})


def test_default_exchange_routes_to_the_queue_of_that_name(channel, queue, publish):
    name = queue()
    publish(name, b"x")
    message = get(channel, name)
    assert (message.exchange, message.key) == ("", name)


@pytest.mark.parametrize("method, arguments", [
    ("queue_bind", {"queue": "q", "exchange": "", "routing_key": "k"}),
    ("queue_unbind", {"queue": "q", "exchange": "", "routing_key": "q"}),
    ("exchange_declare", {"exchange": "", "exchange_type": "direct"}),
    ("exchange_delete", {"exchange": ""}),
    ("exchange_bind", {"destination": "", "source": "amq.fanout"})],
    ids=["bind", "unbind", "declare", "delete", "bind-exchange"])
def test_the_default_exchange_takes_no(channel, method, arguments):
    with refused(403, "ACCESS_REFUSED - operation not permitted on the default exchange"):
        if arguments.get("queue"):
            arguments = {**arguments, "queue": channel.queue_declare("", exclusive=True).method.queue}
        getattr(channel, method)(**arguments)


def test_bind_a_missing_queue_is_404(channel, name):
    with refused(404, f"no queue '{name}' in vhost '/'"):
        channel.queue_bind(name, "amq.direct", "k")


def test_bind_to_a_missing_exchange_is_404(channel, queue, name):
    with refused(404, f"no exchange '{name}' in vhost '/'"):
        channel.queue_bind(queue(), name, "k")


def test_unbind_ends_one_binding_and_leaves_others(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "a"), (name, "b"))
    channel.queue_unbind(name, direct, "a")
    publish("a", b"a", exchange=direct)
    publish("b", b"b", exchange=direct)
    assert bodies(take(channel, name, 1)) == [b"b"] and is_empty(channel, name)


def test_a_binding_made_twice_is_one(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "a"), (name, "a"))
    channel.queue_unbind(name, direct, "a")
    publish("a", b"a", exchange=direct)
    assert is_empty(channel, name)


def test_bindings_with_other_arguments_are_others(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "a"), (name, "a", {"n": 1}))
    channel.queue_unbind(name, direct, "a")
    publish("a", b"a", exchange=direct)
    assert received(channel, name)
    channel.queue_unbind(name, direct, "a", {"n": 1})
    publish("a", b"a", exchange=direct)
    assert is_empty(channel, name)


@pytest.mark.parametrize("missing", ["binding", "queue", "exchange"])
def test_unbind_is_fine_without_its(channel, queue, exchange, fresh, missing):
    names = queue(), exchange()
    if missing != "binding":
        names = (fresh(), names[1]) if missing == "queue" else (names[0], fresh())
    channel.queue_unbind(*names, "k")


def test_bindings_go_with_their_queue(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "a"))
    channel.queue_delete(name)
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    publish("a", b"a", exchange=direct)
    assert is_empty(channel, name)


def test_bindings_go_with_their_exchange(channel, queue, exchange, publish):
    name = queue()
    direct = exchange("direct", (name, "a"))
    channel.exchange_delete(direct)
    channel.exchange_declare(direct, "direct")
    publish("a", b"a", exchange=direct)
    assert is_empty(channel, name)


def test_delete_of_a_missing_exchange_is_fine(channel, name):
    channel.exchange_delete(name)


def test_delete_if_unused_spares_an_exchange_with_bindings(channel, queue, exchange):
    name = exchange("direct", (queue(), "a"))
    with refused(406, f"exchange '{name}' in vhost '/' in use"):
        channel.exchange_delete(name, if_unused=True)


def test_delete_if_unused_deletes_an_exchange_without_bindings(channel, exchange):
    name = exchange("direct")
    channel.exchange_delete(name, if_unused=True)
    assert outcome(channel.exchange_declare, name, passive=True) == 404


def test_predeclared_exchanges_cannot_be_deleted(channel):
    with refused(403, "ACCESS_REFUSED - deletion of system exchange 'amq.direct' in vhost '/' not allowed"):
        channel.exchange_delete("amq.direct")


def test_exchange_to_exchange_bindings_route_on(channel, queue, exchange, publish):
    name = queue()
    last = exchange("topic", (name, "a.#"))
    middle, first = exchange("fanout"), exchange("direct")
    channel.exchange_bind(last, middle, "")
    channel.exchange_bind(middle, first, "a.b")
    publish("a.b", b"x", exchange=first)
    message = get(channel, name)
    assert (message.exchange, message.key) == (first, "a.b")


def test_exchange_to_exchange_bindings_can_be_taken_back(channel, queue, exchange, publish):
    name = queue()
    last, first = exchange("fanout", (name, "")), exchange("fanout")
    channel.exchange_bind(last, first, "")
    channel.exchange_unbind(last, first, "")
    publish("", b"x", exchange=first)
    assert is_empty(channel, name)


def test_a_circle_of_exchanges_gives_one_copy(channel, queue, exchange, publish):
    name = queue()
    one, two = exchange("fanout", (name, "")), exchange("fanout", (name, ""))
    channel.exchange_bind(one, two, "")
    channel.exchange_bind(two, one, "")
    publish("", b"x", exchange=one)
    assert bodies(take(channel, name, 1)) == [b"x"] and is_empty(channel, name)


def test_exchange_bind_with_a_missing_one_is_404(channel, exchange, name):
    with refused(404, f"no exchange '{name}' in vhost '/'"):
        channel.exchange_bind(exchange(), name, "")


def test_publish_to_an_internal_exchange_is_403(channel, exchange):
    name = exchange("fanout", internal=True)
    with refused(403, f"ACCESS_REFUSED - cannot publish to internal exchange '{name}' in vhost '/'"):
        channel.basic_publish(name, "", b"x")
        closing(channel)


def test_an_internal_exchange_is_reached_through_another(channel, queue, exchange, publish):
    name = queue()
    inner, outer = exchange("fanout", (name, ""), internal=True), exchange("fanout")
    channel.exchange_bind(inner, outer, "")
    publish("", b"x", exchange=outer)
    assert received(channel, name)


def test_alternate_exchange_takes_what_is_not_routed(channel, queue, exchange, publish):
    routed, other = queue(), queue()
    spare = exchange("fanout", (other, ""))
    main = exchange("direct", (routed, "a"), arguments={"alternate-exchange": spare})
    publish("a", b"a", exchange=main, mandatory=True)
    publish("b", b"b", exchange=main, mandatory=True)
    message = get(channel, other)
    assert (message.body, message.exchange, message.key) == (b"b", main, "b")
    assert bodies(take(channel, routed, 1)) == [b"a"] and is_empty(channel, routed)


def test_alternate_exchanges_can_follow_each_other(channel, queue, exchange, publish):
    name = queue()
    last = exchange("fanout", (name, ""))
    middle = exchange("direct", arguments={"alternate-exchange": last})
    publish("k", b"x", exchange=exchange("direct", arguments={"alternate-exchange": middle}))
    assert received(channel, name)


def test_a_missing_alternate_exchange_drops_messages(channel, exchange, queue, publish, name):
    main = exchange("direct", arguments={"alternate-exchange": name})
    publish("k", b"dropped", exchange=main)
    target = queue()
    channel.exchange_declare(name, "fanout")
    channel.queue_bind(target, name)
    publish("k", b"routed", exchange=main)
    assert bodies(take(channel, target, 1)) == [b"routed"]
    assert is_empty(channel, target)


def test_mandatory_message_that_no_alternate_exchange_routes_comes_back(exchange, publish):
    main = exchange("direct", arguments={"alternate-exchange": exchange("direct")})
    with pytest.raises(UnroutableError):
        publish("k", b"x", exchange=main, mandatory=True)


def test_an_alternate_exchange_is_a_name(channel, name):
    with refused(406, f"invalid type 'signedint' for arg 'alternate-exchange' in exchange '{name}' in vhost '/'"):
        channel.exchange_declare(name, "direct", arguments={"alternate-exchange": 5})


@pytest.mark.parametrize("end", ["unbind", "delete-queue"])
def test_auto_delete_exchange_goes_with_its_last_binding(channel, queue, exchange, end):
    first, last = queue(), queue()
    name = exchange("direct", (first, "a"), (last, "a"), auto_delete=True)
    channel.queue_unbind(first, name, "a")
    channel.exchange_declare(name, passive=True)
    if end == "unbind":
        channel.queue_unbind(last, name, "a")
    else:
        channel.queue_delete(last)
    assert outcome(channel.exchange_declare, name, passive=True) == 404


def test_auto_delete_exchange_that_was_never_bound_stays(channel, exchange):
    channel.exchange_declare(exchange("direct", auto_delete=True), passive=True)


@pytest.mark.parametrize("header", ["CC", "BCC"])
def test_further_routing_keys_in(channel, queue, exchange, publish, header):
    names = queue(), queue(), queue()
    direct = exchange("direct", (names[0], "a"), (names[1], "b"), (names[2], "c"))
    publish("a", b"x", exchange=direct, headers={header: ["b", "c"], "kept": 1})
    kept = {"CC": {"CC": ["b", "c"], "kept": 1}, "BCC": {"kept": 1}}[header]
    messages = [get(channel, name) for name in names]
    assert [message.headers for message in messages] == [kept] * 3
    assert [message.key for message in messages] == ["a"] * 3


def test_further_routing_keys_work_with_the_default_exchange(channel, queue, publish):
    first, second = queue(), queue()
    publish(first, b"x", headers={"CC": [second, first]})
    assert [received(channel, name) for name in (first, second, first)] == [True, True, False]


@pytest.mark.parametrize("header", ["CC", "BCC"])
def test_further_routing_keys_must_be_an_array_in(channel, queue, header):
    with refused(406, "PRECONDITION_FAILED - invalid message"):
        channel.basic_publish("", queue(), b"x", pika.BasicProperties(headers={header: "b"}))
        closing(channel)


@pytest.fixture
def shared(broker, channel, queue, fresh):
    """Declares an exchange that gives each message to one of its queues; gives its name and three queues."""
    def declare(kind, key):
        name = fresh("exchange")
        if outcome(channel.connection.channel().exchange_declare, name, kind) != "ok":
            assert not broker.is_warren, f"Warren refuses the exchange type {kind}"
            pytest.skip(f"no exchange type {kind}")
        queues = [queue() for _ in range(3)]
        for each in queues:
            channel.queue_bind(each, name, key)
        return name, queues

    return declare


@pytest.mark.parametrize("kind", ["x-consistent-hash", "x-modulus-hash"])
def test_equal_keys_go_to_the_same_queue_by(shared, publish, broker, kind):
    name, queues = shared(kind, "1")
    for number in range(60):
        publish(f"key-{number}", b"x", b"x", exchange=name)
    counts = [broker.count(each) for each in queues]
    assert sum(counts) == 120 and min(counts) > 0 and all(count % 2 == 0 for count in counts), counts


def test_a_random_exchange_gives_each_message_to_one_queue(shared, publish, broker):
    name, queues = shared("x-random", "")
    publish("key", *[b"x"] * 60, exchange=name)
    counts = [broker.count(each) for each in queues]
    assert sum(counts) == 60 and min(counts) > 0, counts


def test_a_consumer_learns_exchange_and_key(channel, queue, exchange, publish):
    name = queue()
    topic = exchange("topic", (name, "#"))
    consumer = Consumer(channel, name)
    publish("some.key", b"x", exchange=topic)
    message = consumer.wait(1)[0]
    assert (message.exchange, message.key) == (topic, "some.key")
