"""What queues and streams offer to AMQP 1.0 clients: priorities, delays, annotations, offsets and filters."""
import subprocess
import time

import pytest
from amqp10 import data_message, source_filters, with_symbol_keys
from amqp10_wire import REJECTED, bodies, composite
from proton import Delivery, Described, int32, symbol, timestamp, ulong
from single import BINARY

pytest_plugins = ["amqp10", "amqp10_wire"]
FROM_FIRST = {"rabbitmq:stream-offset-spec": "first"}


def now_milliseconds():
    return int(time.time() * 1000)


def filter_set(mapping):
    """Names each filter after its descriptor, except the SQL filter, for which RabbitMQ requires another name."""
    return {
        symbol(name.replace("amqp:sql-", "sql-")): Described(symbol(name), value) for name, value in mapping.items()}


# Priorities and consumers

def test_messages_of_higher_priority_come_first(proton_connect, new_queue):
    client, queue = proton_connect(), new_queue()
    client.publish(queue.address, *(data_message(b"%d" % priority, priority=priority) for priority in (0, 4, 20, 3, 5)))
    assert [message.priority for message in client.take(queue.address, 5)] == [20, 5, 4, 3, 0]


def test_a_consumer_of_higher_priority_is_served_while_it_has_credit(wire_session, new_queue):
    queue = new_queue()
    low, high = (
        wire_session.receiver(queue.address, properties=with_symbol_keys({"rabbitmq:priority": int32(priority)}))
        for priority in (-1, 5))
    for receiver in low, high:
        receiver.grant(3, echo=True)
        receiver.expect("flow")
    wire_session.sender(queue.address).publish(b"1", b"2", b"3", b"4")
    assert [high.receive().body for _ in range(3)] == [b"1", b"2", b"3"] and low.receive().body == b"4"


def test_single_active_consumers_are_told_whether_they_are_active(wire_connect, new_queue):
    queue = new_queue(single_active_consumer=True)

    def attach(priority=0):
        properties = with_symbol_keys({"rabbitmq:priority": int32(priority)})
        return wire_connect().log_in().begin().receiver(queue.address, credit=10, properties=properties)

    def is_active(receiver):
        return receiver.expect("flow", where=lambda flow: flow.properties).properties["rabbitmq:active"]

    first = attach()
    assert is_active(first)
    second = attach()
    assert not is_active(second) and second.drain(5) == []
    second.grant(10)
    sender = first.session.wire.begin().sender(queue.address)
    sender.publish(b"held")
    assert first.receive().body == b"held"
    first.detach()
    assert is_active(second)
    second.session.settle(second.receive().delivery_id)
    preferred = attach(priority=5)
    assert not is_active(second)
    # The new consumer may first be told that it is inactive.
    assert is_active(preferred) or is_active(preferred)
    sender.publish(b"next")
    assert preferred.receive().body == b"next"


def test_a_repeated_publishing_id_is_accepted_but_not_stored(proton_connect, new_queue):
    client, queue = proton_connect(), new_queue()
    client.publish(queue.address, *(
        data_message(b"%d" % number, {"x-publisher-name": "orders", "x-publishing-id": number})
        for number in (1, 2, 1, 3)))
    assert [message.body for message in client.receiver(queue.address).drain()] == [b"1", b"2", b"3"]


# Delays and annotations

@pytest.mark.parametrize("annotation", ["x-opt-delivery-delay", "x-opt-delivery-time"])
def test_a_publisher_delays_a_message(proton_connect, new_queue, annotation):
    client, queue, due = proton_connect(), new_queue(), now_milliseconds() + 700
    values = [700, 600_000] if annotation.endswith("delay") else [due, timestamp(due + 600_000)]
    client.publish(
        queue.address, data_message(b"soon", {annotation: values[0]}), data_message(b"late", {annotation: values[1]}))
    receiver = client.receiver(queue.address)
    [message] = receiver.take()
    assert message.body == b"soon" and now_milliseconds() >= due - 50
    client.publish(queue.address, data_message(b"past", {annotation: 0 if annotation.endswith("delay") else due}))
    assert [message.body for message in receiver.drain()] == [b"past"]


def test_a_consumer_delays_a_redelivery(proton_connect, new_queue):
    client, queue = proton_connect(), new_queue()
    client.publish(queue.address, b"soon", b"late")
    receiver, due = client.receiver(queue.address), now_milliseconds() + 700
    for (_, delivery), moment in zip([receiver.receive(), receiver.receive()], (due, due + 600_000), strict=True):
        receiver.settle(delivery, Delivery.MODIFIED, annotations={"x-opt-delivery-time": timestamp(moment)})
    assert receiver.take()[0].body == b"soon" and now_milliseconds() >= due - 50
    assert receiver.drain() == []


def test_modified_merges_annotations_and_a_dead_letter_keeps_them(proton_connect, new_queue):
    client, dead = proton_connect(), new_queue()
    queue = new_queue(dead_letter_exchange="", dead_letter_routing_key=dead.name)
    client.publish(
        queue.address, data_message(b"body", {"x-opt-kept": 1, "x-opt-step": "published"}, subject="subject"))
    receiver = client.receiver(queue.address)
    receiver.settle(
        receiver.receive()[1], Delivery.MODIFIED, annotations={"x-opt-step": "one", "x-opt-list": [1, {"a": b"\0"}]})
    receiver.settle(receiver.receive()[1], Delivery.RELEASED)
    message, delivery = receiver.receive()
    assert (message.annotations["x-opt-kept"], message.annotations["x-opt-step"]) == (1, "one")
    receiver.settle(delivery, Delivery.MODIFIED, undeliverable=True, annotations={"x-opt-step": "two"})
    [dead_letter] = proton_connect(2).take(dead.address)
    assert (dead_letter.body, dead_letter.subject) == (b"body", "subject")
    assert [dead_letter.annotations[f"x-opt-{key}"] for key in ("kept", "step", "list")] == [
        1, "two", [1, {"a": b"\0"}]]


def test_modified_outcome_with_an_annotation_without_the_x_prefix_fails_the_link(wire_session, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"kept")
    receiver = wire_session.receiver(queue.address, credit=1)
    state = composite("modified", message_annotations=with_symbol_keys({"reserved": 1}))
    wire_session.settle(receiver.receive().delivery_id, state=state)
    assert receiver.failure() == "amqp:invalid-field"
    queue.await_counts(ready=1)


def test_dead_letter_carries_its_death_history_in_annotations(wire_session, new_queue):
    dead = new_queue()
    rejecting = new_queue(dead_letter_exchange="", dead_letter_routing_key=dead.name)
    expiring = new_queue(dead_letter_exchange="", dead_letter_routing_key=rejecting.name)
    began = now_milliseconds()
    wire_session.sender(expiring.address).publish(data_message(b"body", ttl=0.05, id=ulong(7)))
    wire_session.settle(wire_session.receiver(rejecting.address, credit=1).receive().delivery_id, state=REJECTED)
    dead_letter = wire_session.receiver(dead.address, credit=1).receive()
    annotations = dead_letter.message.annotations
    assert (dead_letter.body, dead_letter.message.id, dead_letter.message.ttl) == (b"body", 7, 0)
    assert [annotations[f"x-{end}-death-{field}"] for end in ("first", "last") for field in ("queue", "reason")] == [
        expiring.name, "expired", rejecting.name, "rejected"]
    deaths = list(annotations["x-opt-deaths"].elements)
    assert [(death["queue"], death["reason"], death["count"], death.get("ttl")) for death in deaths] == [
        (rejecting.name, "rejected", 1, None), (expiring.name, "expired", 1, 50)]
    assert list(deaths[1]["routing-keys"].elements) == [expiring.name] and deaths[1]["exchange"] == ""
    assert began - 1000 <= deaths[1]["first-time"] <= deaths[0]["last-time"] <= now_milliseconds()


def test_a_restart_keeps_added_annotations_and_a_backup_keeps_the_message(warren_cluster, wire_connect, tmp_path):
    [first], [second] = warren_cluster().nodes, warren_cluster().nodes
    first.declare("q")
    message = data_message(b"x" * 50_000, {"x-opt-sent": 1}, id=ulong(7), subject="subject", properties={"n": int32(1)})
    session = wire_connect(port=first.amqp).log_in().begin()
    session.sender("/queues/q").publish(message)
    receiver = session.receiver("/queues/q", credit=2)
    state = composite("modified", delivery_failed=True, message_annotations=with_symbol_keys({"x-opt-added": "yes"}))
    session.settle(receiver.receive().delivery_id, state=state)
    # The redelivery shows that the outcome is stored.
    receiver.receive()
    first.kill()
    first.start()

    def check(node):
        link = wire_connect(port=node.amqp).log_in().begin().receiver("/queues/q", credit=1)
        delivery = link.receive()
        link.detach()
        assert delivery.payload.endswith(message.encode()[message.encode().index(b"\0\x53\x73"):])
        assert delivery.message.annotations["x-opt-sent"] == 1
        return delivery.message

    restarted = check(first)
    assert restarted.annotations["x-opt-added"] == "yes" and restarted.delivery_count >= 1
    for command, node in ("backup", first), ("restore", second):
        subprocess.run(
            [BINARY, command, tmp_path / "backup", "--node", f"http://127.0.0.1:{node.http}"], check=True)
    assert check(second).subject == "subject"


# Streams

def test_a_stream_is_read_from_an_offset(proton_connect, new_queue):
    client, stream = proton_connect(), new_queue(queue_type="stream")
    for number in range(5):
        client.publish(stream.address, b"%d" % number)
    starts = [("first", 0), (ulong(2), 2), ("last", 4), ("next", 5), (timestamp(0), 0), ("1h", 0), (None, 5)]
    receivers = [
        client.receiver(stream.address, *[source_filters({"rabbitmq:stream-offset-spec": spec})] * (spec is not None))
        for spec, _ in starts]
    client.publish(stream.address, b"5")
    for receiver, (_, start) in zip(receivers, starts, strict=True):
        assert [(message.annotations["x-stream-offset"], message.body) for message in receiver.take(6 - start)] == [
            (offset, b"%d" % offset) for offset in range(start, 6)]


def test_distribution_mode_copy_is_accepted_for_a_stream(wire_session, new_queue):
    stream = new_queue(queue_type="stream")
    wire_session.sender(stream.address).publish(b"stored")
    source = composite("source", address=stream.address, distribution_mode="copy", filter=filter_set(FROM_FIRST))
    assert bodies(wire_session.receiver(None, source=source).drain()) == [b"stored"]


ORDERS = [
    data_message(
        b"0", {"x-stream-filter-value": "eu"}, subject="order.new", priority=9, properties={"size": 1, "to": "Paris"}),
    data_message(b"1", {"x-stream-filter-value": "us"}, subject="order.paid", group_id="g", properties={"size": 20}),
    data_message(b"2", {"x-stream-filter-value": "eu"}, subject="refund.paid", properties={"size": 2.5, "to": "Parma"}),
    data_message(b"3"),
]


@pytest.mark.parametrize("wanted, offsets", [
    ({"rabbitmq:stream-filter": "eu"}, [0, 2]),
    ({"rabbitmq:stream-filter": ["us", "asia"], "rabbitmq:stream-match-unfiltered": True}, [1, 3]),
    ({"amqp:properties-filter": with_symbol_keys({"subject": "&p:order."})}, [0, 1]),
    ({"amqp:properties-filter": with_symbol_keys({"subject": "&s:paid", "group-id": "g"})}, [1]),
    ({"amqp:application-properties-filter": {"size": 20}}, [1]),
    ({"amqp:properties-filter": with_symbol_keys({"subject": "&s:paid"}),
      "amqp:application-properties-filter": {"to": "&p:P"}},
     [2]),
    ({"amqp:sql-filter": "size > 2 AND p.subject LIKE '%.paid'"}, [1, 2]),
    ({"amqp:sql-filter": "h.priority > 4 OR size IS NULL"}, [0, 3]),
    ({"amqp:sql-filter": "size < 2", "rabbitmq:stream-filter": "eu"}, [0]),
    ({"amqp:sql-filter": "size > 100"}, []),
], ids=lambda value: "+".join(name.split(":")[1] for name in value) if isinstance(value, dict) else "")
def test_a_stream_filter_selects_messages(wire_session, new_queue, wanted, offsets):
    stream, requested = new_queue(queue_type="stream"), filter_set({**FROM_FIRST, **wanted})
    sender = wire_session.sender(stream.address)
    for message in ORDERS:
        sender.publish(message)
    receiver = wire_session.receiver(stream.address, filter=requested)
    assert set(receiver.attached.source.filter) == set(requested)
    assert bodies(receiver.drain()) == [b"%d" % offset for offset in offsets]


def test_messages_that_a_filter_skips_use_no_credit(proton_connect, wire_session, new_queue):
    stream = new_queue(queue_type="stream")
    proton_connect().publish(stream.address, *(data_message(b"%d" % n, properties={"n": n}) for n in range(1, 3001)))
    receiver = wire_session.receiver(
        stream.address, credit=2, filter=filter_set({**FROM_FIRST, "amqp:sql-filter": "n % 1000 = 0"}))
    assert [receiver.receive().body for _ in range(2)] == [b"1000", b"2000"] and receiver.is_silent(0.2)
    assert bodies(receiver.drain()) == [b"3000"]


@pytest.mark.parametrize("wanted", [FROM_FIRST, {"rabbitmq:stream-filter": "asia"}], ids=["offset", "label"])
def test_a_queue_refuses_the_filters_of_a_stream(wire_session, new_queue, wanted):
    receiver = wire_session.receiver(new_queue().address, filter=filter_set(wanted))
    assert not receiver.attached.source and receiver.failure() == "amqp:precondition-failed"


def test_unknown_filter_is_omitted_from_the_attach_response(wire_session, new_queue):
    queue = new_queue(queue_type="stream")
    receiver = wire_session.receiver(queue.address, credit=1, filter=filter_set({"example:unknown": "anything"}))
    assert not receiver.attached.source.filter
    wire_session.sender(queue.address).publish(ORDERS[0])
    assert receiver.receive().body == b"0"


@pytest.mark.parametrize("wanted", [
    {"amqp:sql-filter": "size > 100"}, {"amqp:properties-filter": with_symbol_keys({"subject": "no"})},
    {"amqp:application-properties-filter": {"a": 1}}], ids=["sql", "properties", "application"])
def test_a_queue_refuses_a_filter_that_would_exclude_messages(wire_session, new_queue, wanted):
    receiver = wire_session.receiver(new_queue().address, filter=filter_set(wanted))
    assert not receiver.attached.source and receiver.failure() == "amqp:not-implemented"


@pytest.mark.parametrize("wanted", [
    {"amqp:sql-filter": "size >"}, {"amqp:properties-filter": with_symbol_keys({"no-such-field": 1})},
    {"rabbitmq:stream-offset-spec": "sometime"}], ids=["sql", "properties", "offset"])
def test_invalid_filter_is_never_reported_as_applied(wire_session, new_queue, wanted):
    receiver = wire_session.receiver(new_queue(queue_type="stream").address, filter=filter_set(wanted))
    if receiver.attached.source:
        assert not receiver.attached.source.filter
    else:
        assert receiver.failure() in ("amqp:invalid-field", "amqp:precondition-failed")
