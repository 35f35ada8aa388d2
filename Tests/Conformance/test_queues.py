"""Declaring, purging and deleting queues."""
import pytest

from broker import Consumer, bodies, differs, get, outcome, refused, take, wait_for, x

QUORUM = x(queue_type="quorum")


def test_declare_answers_with_the_name_and_no_messages(channel, name):
    declared = channel.queue_declare(name, durable=True, arguments=QUORUM).method
    assert (declared.queue, declared.message_count, declared.consumer_count) == (name, 0, 0)


def test_declare_again_counts_messages_and_consumers(channel, queue, publish):
    name = queue()
    publish(name, b"1", b"2", b"3")
    channel.basic_qos(prefetch_count=1)
    Consumer(channel, name).wait(1)
    wait_for(lambda: counts(channel, name) == (2, 1))


def counts(channel, name):
    declared = channel.queue_declare(name, durable=True, arguments=QUORUM).method
    return declared.message_count, declared.consumer_count


def test_passive_declare_finds_a_queue_whatever_its_arguments(channel, queue):
    name = queue(max_length=5)
    assert channel.queue_declare(name, passive=True, durable=False, auto_delete=True).method.queue == name


def test_passive_declare_of_a_missing_queue_is_404(channel, name):
    with refused(404, f"NOT_FOUND - no queue '{name}' in vhost '/'"):
        channel.queue_declare(name, passive=True)


def test_a_channel_is_closed_by_an_error_and_its_connection_is_not(channel, name):
    with refused(404):
        channel.queue_declare(name, passive=True)
    assert channel.connection.channel().queue_declare(name, durable=True, arguments=QUORUM).method.queue == name


@pytest.mark.parametrize("declared, again, argument", [
    ({}, {"max_length": 5}, "x-max-length"),
    ({"max_length": 5}, {}, "x-max-length"),
    ({"max_length": 5}, {"max_length": 6}, "x-max-length"),
    ({"message_ttl": 60_000}, {"message_ttl": 50_000}, "x-message-ttl"),
    ({"expires": 60_000}, {}, "x-expires"),
    ({"dead_letter_exchange": "a"}, {"dead_letter_exchange": "b"}, "x-dead-letter-exchange"),
    ({"dead_letter_exchange": "a"}, {"dead_letter_exchange": "a", "dead_letter_routing_key": "k"},
     "x-dead-letter-routing-key"),
    ({"overflow": "reject-publish"}, {}, "x-overflow"),
    ({"single_active_consumer": True}, {}, "x-single-active-consumer"),
    ({"max_length_bytes": 100}, {}, "x-max-length-bytes"),
    ({"delivery_limit": 5}, {"delivery_limit": 6}, "x-delivery-limit"),
], ids=lambda value: value if isinstance(value, str) else "-".join(map(str, value.values())) or "none")
def test_declare_again_with_another_argument_is_406(channel, queue, declared, again, argument):
    name = queue(**declared)
    with refused(406, f"PRECONDITION_FAILED - inequivalent arg '{argument}' for queue '{name}' in vhost '/': received"):
        channel.queue_declare(name, durable=True, arguments={**QUORUM, **x(**again)})


def test_the_text_of_an_inequivalent_argument_names_both_values(channel, queue):
    name = queue(max_length=5)
    with refused(406, "received '6' but current is '5'"):
        channel.queue_declare(name, durable=True, arguments={**QUORUM, **x(max_length=6)})


def test_the_text_of_an_argument_left_out_says_none(channel, queue):
    name = queue(max_length=5)
    with refused(406, "received none but current is the value '5' of type 'signedint'"):
        channel.queue_declare(name, durable=True, arguments=QUORUM)


def test_declare_again_with_the_same_number_of_another_width_is_fine(channel, queue):
    name = queue(max_length=5)
    from pika.data import LongLong
    assert channel.queue_declare(name, durable=True, arguments={**QUORUM, **x(max_length=LongLong(5))}).method


def test_declare_again_with_another_unknown_argument_is_fine(channel, queue):
    name = queue(colour="red")
    assert channel.queue_declare(name, durable=True, arguments={**QUORUM, **x(colour="blue")}).method


def test_declare_again_as_non_durable_is_406(channel, queue):
    name = queue()
    with refused(406, "inequivalent arg 'durable'"):
        channel.queue_declare(name, durable=False)


def test_declare_again_as_auto_delete_is_406(channel, queue):
    name = queue()
    with refused(406, "inequivalent arg 'auto_delete'"):
        channel.queue_declare(name, durable=True, auto_delete=True)


def test_declare_again_as_exclusive_is_405(channel, queue):
    name = queue()
    with refused(405, "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue"):
        channel.queue_declare(name, durable=True, exclusive=True)


@pytest.mark.parametrize("options, what", [
    ({"durable": False}, "non-durable"), ({"durable": True, "exclusive": True}, "exclusive-owner"),
    ({"durable": True, "auto_delete": True}, "auto-delete")], ids=lambda value: value if isinstance(value, str) else "")
def test_a_quorum_queue_is_neither(channel, name, options, what):
    with refused(406, f"invalid property '{what}' for queue '{name}' in vhost '/'"):
        channel.queue_declare(name, arguments=QUORUM, **options)


@differs("a quorum queue can be named by the server", rabbitmq=406, warren="ok")
def test_a_server_named_quorum_queue(channel, expected):
    assert outcome(channel.queue_declare, "", durable=True, arguments=QUORUM) == expected
    if expected == "ok":
        channel.queue_delete("")


def test_an_unknown_queue_type_is_406(channel, name):
    with refused(406, "invalid arg 'x-queue-type' for queue"):
        channel.queue_declare(name, durable=True, arguments=x(queue_type="no-such-type"))


def test_names_with_the_reserved_prefix_are_403(channel):
    with refused(403, "ACCESS_REFUSED - queue name 'amq.mine' contains reserved prefix 'amq.*'"):
        channel.queue_declare("amq.mine", durable=True, arguments=QUORUM)


@pytest.mark.parametrize("kind", ["x" * 200, "with space/slash", "grün-漢字-🐇", "%2F?&#"],
                         ids=["long", "slash", "unicode", "escapes"])
def test_names_of_all_kinds(channel, fresh, publish, kind):
    name = fresh(kind)
    assert channel.queue_declare(name, durable=True, arguments=QUORUM).method.queue == name
    publish(name, b"here")
    assert get(channel, name, auto_ack=True).key == name


def test_an_empty_name_means_the_queue_declared_last(channel, fresh, publish):
    first, last = fresh(), fresh()
    for name in (first, last):
        channel.queue_declare(name, durable=True, arguments=QUORUM)
    publish(last, b"here")
    assert get(channel, "", auto_ack=True).body == b"here"


def test_an_empty_name_without_a_queue_declared_is_404(channel):
    with refused(404, "no previously declared queue"):
        channel.basic_get("")


def test_delete_answers_with_the_number_of_messages(channel, queue, publish, broker):
    name = queue()
    publish(name, b"1", b"2")
    assert channel.queue_delete(name).method.message_count == 2
    assert not broker.has(name)


def test_delete_of_a_missing_queue_is_fine(channel, name):
    assert channel.queue_delete(name).method.message_count == 0


def test_a_deleted_queue_declared_again_is_empty(channel, queue, publish):
    name = queue()
    publish(name, b"old")
    channel.queue_delete(name)
    arguments = x(queue_type="quorum", max_length=7)
    assert channel.queue_declare(name, durable=True, arguments=arguments).method.message_count == 0


@differs("if-unused works on quorum queues", rabbitmq=540, warren=406)
def test_delete_if_unused_of_a_queue_with_a_consumer(channel, queue, connect, expected):
    name = queue()
    Consumer(connect().channel(), name)
    assert outcome(channel.queue_delete, name, if_unused=True) == expected


@differs("if-unused works on quorum queues", rabbitmq=540, warren="ok")
def test_delete_if_unused_of_a_queue_without_consumers(channel, queue, expected):
    assert outcome(channel.queue_delete, queue(), if_unused=True) == expected


@pytest.mark.parametrize("kind", ["exclusive", "auto_delete"])
def test_a_queue_is_unused_once_its_consumer_is_cancelled(channel, kind):
    for _ in range(50):
        name = channel.queue_declare("", **{kind: True}).method.queue
        tag = channel.basic_consume(name, print, auto_ack=True)
        channel.basic_cancel(tag)
        channel.queue_delete(name, if_unused=True)


@differs("if-empty works on quorum queues", rabbitmq=540, warren=406)
def test_delete_if_empty_of_a_queue_with_messages(channel, queue, publish, expected):
    name = queue()
    publish(name, b"here")
    assert outcome(channel.queue_delete, name, if_empty=True) == expected


@differs("if-empty works on quorum queues", rabbitmq=540, warren="ok")
def test_delete_if_empty_of_an_empty_queue(channel, queue, expected):
    assert outcome(channel.queue_delete, queue(), if_empty=True) == expected


def test_purge_removes_ready_messages_and_counts_them(channel, queue, publish, broker):
    name = queue()
    publish(name, b"1", b"2", b"3")
    assert channel.queue_purge(name).method.message_count == 3
    assert broker.count(name) == 0


def test_purge_spares_what_is_unacknowledged(channel, queue, publish, connect):
    name = queue()
    publish(name, b"held", b"purged")
    held = get(channel, name)
    assert connect().channel().queue_purge(name).method.message_count == 1
    channel.basic_nack(held.tag)
    assert bodies(take(channel, name, 1)) == [b"held"]


def test_purge_of_a_missing_queue_is_404(channel, name):
    with refused(404, f"no queue '{name}' in vhost '/'"):
        channel.queue_purge(name)


def test_messages_outlive_their_publisher(connect, name):
    connection = connect()
    publisher = connection.channel()
    publisher.queue_declare(name, durable=True, arguments=QUORUM)
    publisher.confirm_delivery()
    publisher.basic_publish("", name, b"here")
    connection.close()
    assert get(connect().channel(), name, auto_ack=True).body == b"here"


def test_every_node_serves_every_queue(broker, connect, queue, publish):
    name = queue()
    for node in range(len(broker.nodes)):
        publish(name, b"%d" % node)
        assert get(connect(node).channel(), name, auto_ack=True).body == b"%d" % node
