"""AMQP 1.0 sessions and links: flow control, outcomes, settlement and messages of many frames."""
import os
import uuid

import pytest
from amqp10 import data_message, with_symbol_keys
from amqp10_wire import FIRST, RELEASED, SECOND, SENDER, SETTLED, bodies, composite, encode
from proton import Delivery, Described, Message, int32, symbol, uint, ulong
from proton.reactor import AtMostOnce

pytest_plugins = ["amqp10", "amqp10_wire"]
TEN_BODIES = [b"%d" % number for number in range(10)]


@pytest.fixture
def filled_queue(new_queue, wire_connect):
    """A queue with ten messages."""
    queue = new_queue()
    wire_connect().log_in().begin().sender(queue.address).publish(*TEN_BODIES)
    return queue


def receive(link, count):
    return [link.receive() for _ in range(count)]


# Flow control

def test_messages_beyond_the_initial_window_and_credit_arrive_in_order(proton_connect, new_queue):
    queue, sent = new_queue(), [b"%d" % number for number in range(4500)]
    proton_connect(2).publish(queue.address, *sent)
    assert [message.body for message in proton_connect(3).take(queue.address, len(sent))] == sent
    queue.await_counts(ready=0)


def test_a_closed_session_window_holds_transfers_until_it_reopens(wire_connect, filled_queue):
    session = wire_connect().log_in().begin(window=3)
    receiver = session.receiver(filled_queue.address, credit=10)
    assert bodies(receive(receiver, 3)) == TEN_BODIES[:3] and receiver.is_silent()
    other = session.wire.begin()
    other.sender(filled_queue.address).publish(b"other sessions go on")
    session.window = 100
    session.flow()
    assert bodies(receive(receiver, 7)) == TEN_BODIES[3:]


@pytest.mark.parametrize("queue_type", ["quorum", "stream"])
def test_credit_changes_while_the_window_is_closed_preserve_message_order(wire_connect, new_queue, queue_type):
    session, queue = wire_connect().log_in().begin(window=1), new_queue(queue_type=queue_type)
    receiver = session.receiver(queue.address, credit=10)
    session.sender(queue.address).publish(*TEN_BODIES)
    assert receiver.receive().body == TEN_BODIES[0] and receiver.is_silent(0.1)
    for window, credit in (0, 0), (1, 0), (0, 0), (0, 9), (100, 9):
        session.window = window
        receiver.grant(credit)
    assert bodies(receive(receiver, 9)) == TEN_BODIES[1:]


def test_the_session_window_counts_the_frames_of_a_message(wire_connect, new_queue):
    queue, body = new_queue(), os.urandom(5000)
    session = wire_connect().log_in(max_frame_size=512).begin(window=4)
    session.sender(queue.address).publish(body)
    receiver = session.receiver(queue.address, credit=1)
    frames = [receiver.expect("transfer") for _ in range(4)]
    assert receiver.is_silent()
    session.window = 1
    while frames[-1].more:
        session.flow()
        frames.append(receiver.expect("transfer"))
    assert b"".join(frame.payload for frame in frames).endswith(body)


def test_messages_blocked_by_a_closed_window_go_to_other_consumers(wire_connect, wire_session, filled_queue):
    stalled_link = wire_connect().log_in().begin(window=1).receiver(filled_queue.address, credit=10)
    stalled_link.receive()
    assert sorted(bodies(receive(wire_session.receiver(filled_queue.address, credit=10), 9))) == TEN_BODIES[1:]


def test_only_a_flow_frame_renews_credit(wire_session, filled_queue):
    receiver = wire_session.receiver(filled_queue.address, credit=3)
    first = receive(receiver, 3)
    wire_session.settle(first[0].delivery_id, first[-1].delivery_id)
    filled_queue.await_counts(ready=7)
    # This flow frame was written before the three messages arrived, so it allows only one more.
    wire_session.flow(handle=receiver.handle, delivery_count=receiver.delivery_count - 3, link_credit=4)
    assert receiver.receive().body == TEN_BODIES[3] and receiver.is_silent()
    filled_queue.await_counts(ready=6, unacknowledged=1)


def test_lowered_credit_takes_effect(wire_session, new_queue):
    queue = new_queue()
    receiver = wire_session.receiver(queue.address, credit=100)
    receiver.grant(2, echo=True)
    receiver.expect("flow", link_credit=2)
    wire_session.sender(queue.address).publish(*TEN_BODIES)
    assert bodies(receive(receiver, 2)) == TEN_BODIES[:2]
    # Credit that is lowered below the messages in flight is zero, and does not wrap around.
    wire_session.flow(handle=receiver.handle, delivery_count=receiver.delivery_count - 2, link_credit=1, echo=True)
    assert receiver.expect("flow", delivery_count=receiver.delivery_count).link_credit == 0 and receiver.is_silent()
    assert bodies(receiver.drain()) == TEN_BODIES[2:]


def test_receiver_without_credit_does_not_withhold_messages_from_other_receivers(
        wire_session, proton_connect, new_queue):
    queue = new_queue()
    never, spent, revoked = (wire_session.receiver(queue.address) for _ in range(3))
    sender = wire_session.sender(queue.address)
    spent.grant(1)
    sender.publish(b"first")
    wire_session.settle(spent.receive().delivery_id)
    revoked.grant(5)
    revoked.grant(0, echo=True)
    revoked.expect("flow", link_credit=0)
    sender.publish(*TEN_BODIES)
    assert [message.body for message in proton_connect(2).take(queue.address, 10)] == TEN_BODIES
    assert never.drain() == spent.drain() == revoked.drain() == []


@pytest.mark.parametrize("queue_type", ["quorum", "classic", "stream"])
def test_drain_uses_up_the_credit_after_the_last_frame(wire_connect, new_queue, queue_type):
    queue, sent = new_queue(queue_type=queue_type), [os.urandom(20_000) for _ in range(5)]
    session = wire_connect().log_in(max_frame_size=1024).begin()
    receiver = session.receiver(queue.address)
    assert receiver.drain(10) == []
    session.sender(queue.address).publish(*sent)
    receiver.grant(2, drain=True)
    assert bodies(receive(receiver, 2)) == sent[:2]
    assert bodies(receiver.drain(5000)) == sent[2:]
    session.sender(queue.address).publish(b"later")
    assert receiver.is_silent(0.2)
    receiver.grant(1)
    assert receiver.receive().body == b"later"


@pytest.mark.parametrize("options", [[], [AtMostOnce()]], ids=["unsettled", "settled"])
def test_proton_drains_more_than_the_server_sends_at_once(proton_connect, new_queue, options):
    client, queue = proton_connect(), new_queue()
    client.publish(queue.address, *[b"x"] * 2500)
    receiver = client.receiver(queue.address, *options)
    assert len(receiver.drain(100_000)) == 2500 and receiver.link.credit == 0


def test_drain_response_waits_until_the_session_window_reopens(wire_connect, filled_queue):
    session = wire_connect().log_in().begin(window=4)
    receiver = session.receiver(filled_queue.address)
    limit = receiver.delivery_count + 20
    receiver.grant(20, drain=True)
    receive(receiver, 4)
    assert session.wire.is_silent("flow", delivery_count=limit)
    session.window = 100
    session.flow()
    receiver.expect("flow", delivery_count=limit, link_credit=0)
    assert [kept.kind for kept in session.wire.kept].count("transfer") == 6


def test_serial_numbers_wrap_around(wire_connect, new_queue):
    queue, start = new_queue(), 2**32 - 3
    session = wire_connect().log_in().begin(first_id=start)
    sender = session.sender(queue.address, initial_delivery_count=start)
    for body in TEN_BODIES:
        assert sender.outcome(body).kind == "accepted"
    session.flow(handle=sender.handle, delivery_count=7, link_credit=0, echo=True)
    assert sender.expect("flow", delivery_count=7, next_incoming_id=7).link_credit > 0
    receiver = session.receiver(queue.address, credit=2**32 - 1)
    assert bodies(receive(receiver, 10)) == TEN_BODIES


def test_echo_is_answered_for_sessions_and_links(wire_session, filled_queue):
    receiver, sender = wire_session.receiver(filled_queue.address, credit=4), wire_session.sender(filled_queue.address)
    receive(receiver, 4)
    sender.publish(b"one more")
    wire_session.flow(echo=True)
    state = wire_session.expect("flow", handle=None, next_incoming_id=1)
    assert state.next_outgoing_id == wire_session.next_incoming_id and not state.echo
    receiver.grant(0, echo=True)
    state = receiver.expect("flow", delivery_count=receiver.delivery_count)
    assert state.link_credit == 0 and not state.echo
    sender.grant(0, echo=True)
    assert sender.expect("flow", delivery_count=1).link_credit > 0


# Outcomes

def test_released_and_modified_outcomes_requeue_a_message(proton_connect, new_queue):
    client, queue = proton_connect(), new_queue()
    client.publish(queue.address, b"again")
    receiver, seen = client.receiver(queue.address), []
    for outcome, failed in [
        (Delivery.RELEASED, False), (Delivery.MODIFIED, False), (Delivery.MODIFIED, True), (Delivery.MODIFIED, True),
        (Delivery.ACCEPTED, False),
    ]:
        message, delivery = receiver.receive()
        seen.append((message.first_acquirer, message.delivery_count))
        receiver.settle(delivery, outcome, failed)
    assert seen == [(True, 0), (False, 0), (False, 0), (False, 1), (False, 2)]
    queue.await_counts(ready=0)


def test_rejected_and_undeliverable_messages_become_dead_letters(proton_connect, new_queue):
    client, dead = proton_connect(), new_queue()
    queue = new_queue(dead_letter_exchange="", dead_letter_routing_key=dead.name, delivery_limit=1)
    receiver = client.receiver(queue.address)
    for body, settlements in [
        (b"rejected", [(Delivery.REJECTED,)]), (b"undeliverable", [(Delivery.MODIFIED, True, True)]),
        (b"limit", [(Delivery.RELEASED,)] * 3 + [(Delivery.MODIFIED, True)] * 2),
    ]:
        client.publish(queue.address, body)
        for settlement in settlements:
            receiver.settle(receiver.receive()[1], *settlement)
    dead_letters = client.take(dead.address, 3)
    assert [(dead_letter.body, dead_letter.annotations["x-first-death-reason"]) for dead_letter in dead_letters] == [
        (b"rejected", "rejected"), (b"undeliverable", "rejected"), (b"limit", "delivery_limit")]


def test_a_disposition_covers_a_range_with_gaps_over_several_links(wire_session, filled_queue, new_queue):
    other = new_queue()
    wire_session.sender(other.address).publish(*TEN_BODIES)
    deliveries = wire_session.receiver(filled_queue.address).drain() + wire_session.receiver(other.address).drain()
    ids = [delivery.delivery_id for delivery in deliveries]
    assert ids == list(range(ids[0], ids[0] + 20))
    wire_session.settle(ids[5], state=RELEASED)
    wire_session.settle(ids[1], ids[17])
    filled_queue.await_counts(ready=1, unacknowledged=1)
    other.await_counts(ready=0, unacknowledged=2)
    # A range of two billion IDs must not take two billion steps.
    wire_session.settle(ids[0], ids[0] + 2_000_000_000)
    other.await_counts(ready=0)


def test_a_lost_connection_counts_as_a_failed_delivery_and_a_detach_does_not(wire_connect, wire_session, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"held")
    receiver = wire_session.receiver(queue.address, credit=1)
    receiver.receive()
    receiver.detach()
    lost_connection = wire_connect().log_in()
    message = lost_connection.begin().receiver(queue.address, credit=1).receive().message
    assert (message.first_acquirer, message.delivery_count) == (False, 0)
    lost_connection.stream.close()
    assert wire_session.receiver(queue.address, credit=1).receive().message.delivery_count == 1


def test_a_publisher_gets_an_outcome_for_each_message(wire_session, new_queue):
    queue = new_queue(queue_type="classic", max_length=1, overflow="reject-publish")
    relay = wire_session.sender(None)
    ids = [relay.send(data_message(b"x", address=to))
           for to in (queue.address, "/exchanges/amq.direct/unbound", queue.address)]
    stored, unroutable, refused = (wire_session.disposition(delivery_id) for delivery_id in ids)
    assert stored.settled and unroutable.settled and refused.settled
    assert (stored.state.kind, unroutable.state.kind) == ("accepted", "released")
    assert refused.state.error.condition == "amqp:resource-limit-exceeded"
    assert refused.state.error.info["reason"] == "maxlen"


def test_consumer_timeout_requeues_the_delivery_and_detaches_the_link(wire_session, filled_queue):
    properties = with_symbol_keys({"rabbitmq:consumer-timeout": uint(500)})
    slow, other = (
        wire_session.receiver(filled_queue.address, 1, properties=properties),
        wire_session.receiver(filled_queue.address))
    slow.receive()
    assert slow.failure()
    assert sorted(bodies(other.drain())) == TEN_BODIES


def test_a_browser_leaves_messages_in_the_queue(wire_session, filled_queue):
    source = composite("source", address=filled_queue.address, distribution_mode="copy")
    browser = wire_session.receiver(None, credit=3, source=source)
    assert browser.attached.source.distribution_mode == "copy"
    assert bodies(receive(browser, 3) + browser.drain()) == TEN_BODIES
    deliveries = wire_session.receiver(filled_queue.address).drain()
    assert bodies(deliveries) == TEN_BODIES and all(delivery.message.first_acquirer for delivery in deliveries)


# Settlement modes

def test_presettled_messages_get_no_disposition(wire_session, proton_connect, new_queue):
    queue = new_queue()
    sender = wire_session.sender(queue.address)
    sender.send(b"settled", settled=True)
    last = wire_session.disposition(sender.send(b"unsettled"))
    assert last.first == 1 and "disposition" not in [kept.kind for kept in wire_session.wire.kept]
    receiver = wire_session.receiver(queue.address, credit=1, snd_settle_mode=SETTLED)
    assert receiver.attached.snd_settle_mode == SETTLED and receiver.receive().settled
    queue.await_counts(ready=1)


def test_proton_sends_and_receives_at_most_once_beyond_the_first_credit(proton_connect, new_queue):
    client, queue, sent = proton_connect(), new_queue(), [b"%d" % number for number in range(4500)]
    sender = client.sender(queue.address, AtMostOnce())
    for body in sent:
        sender.send(data_message(body))
    assert [message.body for message in client.receiver(queue.address, AtMostOnce()).take(len(sent))] == sent
    queue.await_counts(ready=0)


@pytest.mark.parametrize("mode", [FIRST, SECOND], ids=["first", "second"])
def test_the_server_settles_when_a_receiver_sends_an_unsettled_outcome(wire_session, filled_queue, mode):
    receiver = wire_session.receiver(filled_queue.address, credit=1, rcv_settle_mode=mode)
    delivery_id = receiver.receive().delivery_id
    wire_session.settle(delivery_id, settled=False)
    assert wire_session.disposition(delivery_id, SENDER).settled
    filled_queue.await_counts(ready=9)


def test_publisher_requesting_settle_mode_second_gets_settle_mode_first(wire_session, new_queue):
    sender = wire_session.sender(new_queue().address, rcv_settle_mode=SECOND)
    disposition = wire_session.disposition(sender.send(b"x"))
    assert disposition.state.kind == "accepted"
    assert disposition.settled and sender.attached.rcv_settle_mode in (None, FIRST)


# Messages

def test_the_bare_message_and_the_footer_arrive_unchanged(wire_session, new_queue):
    def section(code, value):
        return encode(Described(ulong(code), value))

    properties = section(0x73, [uuid.uuid4(), None, "to", "subject", "reply", b"\0\xff"])
    # The descriptor is a symbol and the string has a four-byte length, so encoding them again would change them.
    non_canonical = b"\0\xa3\x11amqp:amqp-value:*\xb1\0\0\0\2hi"
    sent = [
        properties + section(0x74, {"n": int32(1)}) + section(0x75, b"one") + section(0x75, b"two")
        + section(0x78, with_symbol_keys({"x-checksum": b"1234"})),
        section(0x76, [1, "a"]) + section(0x76, [None]), properties + non_canonical, section(0x77, None)]
    queue = new_queue()
    sender = wire_session.sender(queue.address)
    annotations = section(
        0x71, with_symbol_keys({"x-hop": "one hop"})) + section(0x72, with_symbol_keys({"x-kept": "yes"}))
    for bare in sent:
        assert wire_session.disposition(sender.start(annotations + bare)).state.kind == "accepted"
    for delivery, bare in zip(wire_session.receiver(queue.address).drain(), sent, strict=True):
        assert delivery.payload.endswith(bare) and b"one hop" not in delivery.payload
        assert not delivery.message.durable
        assert delivery.message.annotations == {"x-kept": "yes", "x-exchange": "", "x-routing-key": queue.name}


def test_large_messages_are_split_into_frames_of_the_negotiated_size(proton_connect, wire_connect, new_queue):
    queue, body = new_queue(), os.urandom(6 << 20)
    proton_connect(2).publish(queue.address, body, Message({symbol("key"): "x" * 200_000}))
    assert proton_connect(3, max_frame_size=4096).take(queue.address)[0].body == body
    wire = wire_connect().log_in(max_frame_size=2048)
    assert wire.begin().receiver(queue.address, credit=1).receive().body == {"key": "x" * 200_000}
    assert wire.largest_frame <= 2048


def test_frames_of_several_links_may_interleave_and_an_aborted_message_is_dropped(wire_session, new_queue):
    queue = new_queue()
    one, two = wire_session.sender(queue.address), wire_session.sender(queue.address)
    kept_payload, aborted = data_message(b"kept").encode(), data_message(b"aborted").encode()
    kept_id = one.start(kept_payload[:5], more=True)
    two.start(aborted[:5], more=True)
    one.transfer(kept_payload[5:], more=True)
    two.transfer(aborted[5:], aborted=True)
    one.transfer(b"")
    assert wire_session.disposition(kept_id).state.kind == "accepted"
    two.publish(b"next")
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"kept", b"next"]


def test_a_message_above_the_size_limit_detaches_its_link(node, wire_connect):
    session = wire_connect(port=node("max_message_size=5000").amqp).log_in().begin()
    complete, unfinished, other = (session.sender("q") for _ in range(3))
    assert complete.attached.max_message_size == 5000
    largest = b"x" * (5000 - len(data_message(b"x" * 1000).encode()) + 1000)
    complete.send(largest + b"x")
    assert complete.failure() == "amqp:link:message-size-exceeded"
    # The server does not wait for the last frame.
    unfinished.start(data_message(b"x" * 50_000).encode()[:3000], more=True)
    unfinished.transfer(b"x" * 3000, more=True)
    assert unfinished.failure() == "amqp:link:message-size-exceeded"
    other.publish(largest)
    assert bodies(session.receiver("q").drain()) == [largest]


def test_a_message_above_the_limit_of_a_receiver_stays_in_the_queue(wire_session, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"x" * 2000, b"small")
    receiver = wire_session.receiver(queue.address, credit=1, max_message_size=ulong(1000))
    assert receiver.receive().body == b"small"
    assert wire_session.receiver(queue.address, credit=1).receive().body == b"x" * 2000


def test_a_message_above_the_limit_of_a_stream_receiver_detaches_it(wire_session, new_queue):
    stream = new_queue(queue_type="stream")
    wire_session.sender(stream.address).publish(b"before", b"x" * 2000, b"after")
    from_first = with_symbol_keys({"offset": Described(symbol("rabbitmq:stream-offset-spec"), "first")})
    receiver = wire_session.receiver(stream.address, credit=3, max_message_size=ulong(1000), filter=from_first)
    delivery = receiver.receive()
    assert delivery.body == b"before"
    wire_session.settle(delivery.delivery_id)
    assert receiver.expect("detach").error.condition == "amqp:link:message-size-exceeded"


def test_a_deleted_queue_detaches_receivers_and_releases_messages(wire_session, new_queue):
    queue = new_queue()
    sender, receiver = wire_session.sender(queue.address), wire_session.receiver(queue.address, credit=1)
    idle = wire_session.receiver(queue.address)
    sender.publish(b"held")
    held_delivery = receiver.receive()
    queue.delete()
    detaches = [wire_session.wire.expect("detach") for _ in range(2)]
    assert {(detach.handle, detach.error.condition) for detach in detaches} == {
        (link.attached.handle, "amqp:resource-deleted") for link in (receiver, idle)}
    wire_session.settle(held_delivery.delivery_id)
    assert sender.outcome(b"late").kind == "released"
