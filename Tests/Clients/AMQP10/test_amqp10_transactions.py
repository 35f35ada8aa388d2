"""AMQP 1.0 local transactions."""
import pytest
from amqp10 import data_message
from amqp10_wire import ACCEPTED, RECEIVER, REJECTED, RELEASED, bodies, composite, encode, frame
from proton import Described, symbol, ulong
from proton.handlers import TransactionHandler

pytest_plugins = ["amqp10", "amqp10_wire"]


class Coordinator:
    def __init__(self, session):
        self.session = session
        self.link = session.sender(None, target=composite("coordinator", capabilities="amqp:local-transactions"))
        assert self.link.attached.target.kind == "coordinator"

    def request(self, kind, **fields):
        """Returns the outcome of a request."""
        payload = encode(Described(ulong(0x77), composite(kind, **fields)))
        return self.session.disposition(self.link.start(payload)).state

    def declare(self):
        return self.request("declare").txn_id

    def commit(self, txn_id):
        assert self.request("discharge", txn_id=txn_id, fail=False).kind == "accepted"

    def refusal(self, txn_id):
        """Returns the condition with which a commit is rejected."""
        outcome = self.request("discharge", txn_id=txn_id, fail=False)
        assert outcome.kind == "rejected"
        return outcome.error.condition

    def roll_back(self, txn_id):
        assert self.request("discharge", txn_id=txn_id, fail=True).kind == "accepted"


def in_transaction(txn_id, outcome=None):
    return composite("transactional_state", txn_id=txn_id, outcome=outcome)


ROLLBACK = "amqp:transaction:rollback"


@pytest.fixture(params=["same session", "own session"])
def coordinator(wire_session, request):
    """Qpid JMS attaches its coordinator in the session that does the work, and AMQP.NET Lite in another one."""
    return Coordinator(wire_session if request.param == "same session" else wire_session.wire.begin())


def take_job(session, queue, **fields):
    """Publishes a job, and returns its receiver and its delivery ID."""
    session.sender(queue.address).publish(b"job")
    receiver = session.receiver(queue.address, credit=1, **fields)
    return receiver, receiver.receive().delivery_id


def test_messages_appear_only_when_their_transaction_commits(wire_session, coordinator, new_queue):
    one, two = new_queue(), new_queue()
    relay, receiver = wire_session.sender(None), wire_session.receiver(one.address)
    txn_id = coordinator.declare()
    for queue, body in (one, b"1"), (two, b"2"), (one, b"3"):
        state = relay.outcome(data_message(body, address=queue.address), state=in_transaction(txn_id))
        assert (state.kind, state.txn_id, state.outcome.kind) == ("transactional_state", txn_id, "accepted")
    relay.send(data_message(b"presettled", address=one.address), state=in_transaction(txn_id), settled=True)
    relay.publish(data_message(b"outside", address=one.address))
    assert bodies(receiver.drain()) == [b"outside"]
    coordinator.commit(txn_id)
    assert bodies(receiver.drain()) == [b"1", b"3", b"presettled"]
    assert bodies(wire_session.receiver(two.address).drain()) == [b"2"]


def test_a_rollback_discards_messages_and_leaves_deliveries_with_the_client(wire_session, coordinator, new_queue):
    source, target = new_queue(), new_queue()
    wire_session.sender(source.address).publish(b"request")
    sender, delivery = wire_session.sender(target.address), wire_session.receiver(source.address, credit=1).receive()
    for finish, body in (coordinator.roll_back, b"first attempt"), (coordinator.commit, b"second attempt"):
        source.await_counts(ready=0, unacknowledged=1)
        txn_id = coordinator.declare()
        sender.send(body, state=in_transaction(txn_id))
        wire_session.settle(delivery.delivery_id, state=in_transaction(txn_id, ACCEPTED), settled=False)
        finish(txn_id)
    source.await_counts(ready=0)
    assert bodies(wire_session.receiver(target.address).drain()) == [b"second attempt"]


def test_rollback_requeues_a_delivery_that_the_client_has_settled(wire_session, coordinator, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"request")
    receiver, txn_id = wire_session.receiver(queue.address, credit=2), coordinator.declare()
    wire_session.settle(receiver.receive().delivery_id, state=in_transaction(txn_id, ACCEPTED))
    coordinator.roll_back(txn_id)
    assert receiver.receive().body == b"request"


def test_rollback_requeues_a_delivery_that_was_settled_after_its_outcome(wire_session, coordinator, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"request")
    receiver, txn_id = wire_session.receiver(queue.address, credit=2), coordinator.declare()
    delivery_id = receiver.receive().delivery_id
    wire_session.settle(delivery_id, state=in_transaction(txn_id, ACCEPTED), settled=False)
    wire_session.settle(delivery_id, state=in_transaction(txn_id))
    coordinator.roll_back(txn_id)
    assert receiver.receive().body == b"request"


def test_late_settlement_for_a_rolled_back_transaction_does_not_remove_the_message(
        wire_session, coordinator, new_queue):
    queue = new_queue()
    wire_session.sender(queue.address).publish(b"request")
    receiver, txn_id = wire_session.receiver(queue.address, credit=2), coordinator.declare()
    delivery_id = receiver.receive().delivery_id
    wire_session.settle(delivery_id, state=in_transaction(txn_id, ACCEPTED), settled=False)
    coordinator.roll_back(txn_id)
    wire_session.settle(delivery_id, state=in_transaction(txn_id, ACCEPTED))
    assert receiver.receive().body == b"request"


def test_channel_can_be_reused_immediately_after_a_commit(wire_session, coordinator, new_queue):
    queue, txn_id, session = new_queue(), coordinator.declare(), coordinator.session
    wire_session.sender(queue.address).outcome(b"committed", state=in_transaction(txn_id))
    transfer = composite(
        "transfer", handle=coordinator.link.handle, delivery_id=session.next_delivery_id, delivery_tag=b"last")
    discharge = Described(ulong(0x77), composite("discharge", txn_id=txn_id))
    begin = composite("begin", next_outgoing_id=0, incoming_window=10, outgoing_window=10)
    frames = encode(transfer) + encode(discharge), encode(composite("end")), encode(begin)
    session.wire.stream.sendall(b"".join(frame(body, session.channel) for body in frames))
    session.expect("end", error=None)
    session.expect("begin")
    queue.await_counts(ready=1)


def test_commit_during_a_large_message_does_not_leak_a_memory_reservation(
        wire_session, coordinator, proton_connect, new_queue):
    address, large = new_queue().address, data_message(b"x" * 300_000).encode()
    inside, outside = wire_session.sender(address), wire_session.sender(address)

    def send_all_but_the_end(link, **fields):
        delivery_id = link.start(large[:100_000], more=True, **fields)
        link.transfer(large[100_000:200_000], more=True)
        link.transfer(large[200_000:290_000], more=True)
        return delivery_id

    # This many leaked reservations would hold up every large message.
    for _ in range(40):
        txn_id = coordinator.declare()
        send_all_but_the_end(inside, state=in_transaction(txn_id))
        inside.transfer(large[290_000:])
        delivery_id = send_all_but_the_end(outside)
        coordinator.commit(txn_id)
        outside.transfer(large[290_000:])
        assert wire_session.disposition(delivery_id).state.kind == "accepted"
    wire_session.wire.stream.close()
    proton_connect().publish(address, b"x" * 1_000_000)


def test_a_rejection_takes_effect_at_the_commit(wire_session, coordinator, new_queue):
    dead = new_queue()
    queue = new_queue(dead_letter_exchange="", dead_letter_routing_key=dead.name)
    wire_session.sender(queue.address).publish(b"bad")
    dead_letters, txn_id = wire_session.receiver(dead.address, credit=1), coordinator.declare()
    wire_session.settle(
        wire_session.receiver(queue.address, credit=1).receive().delivery_id, state=in_transaction(txn_id, REJECTED))
    assert dead_letters.is_silent()
    coordinator.commit(txn_id)
    assert dead_letters.receive().body == b"bad"


def test_a_transaction_may_hold_more_messages_than_a_link_has_credit(proton_connect, new_queue):
    client, queue, events = proton_connect(), new_queue(), BlockingTransactions()
    sender, transaction = client.sender(queue.address), events.declare(client)
    deliveries = [transaction.send(sender.link, data_message(b"x")) for _ in range(4500)]
    client.wait(lambda: deliveries[-1].remote_state)
    events.finish(client, transaction.commit)
    queue.await_counts(ready=4500)


def test_open_transactions_are_independent(wire_session, coordinator, new_queue):
    queue = new_queue()
    sender, ids = wire_session.sender(queue.address), [coordinator.declare() for _ in range(3)]
    for number, txn_id in enumerate(ids):
        sender.send(b"%d" % number, state=in_transaction(txn_id))
    coordinator.commit(ids[2])
    coordinator.roll_back(ids[1])
    coordinator.commit(ids[0])
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"2", b"0"]


def test_a_commit_is_rolled_back_if_an_exchange_is_gone(wire_session, coordinator, new_queue, management, name):
    api, queue, txn_id = management(), new_queue(), coordinator.declare()
    assert api.put(f"exchanges/%2F/{name}", {"type": "fanout"}) == 201
    for address in queue.address, f"/exchanges/{name}":
        wire_session.sender(address).outcome(b"lost", state=in_transaction(txn_id))
    assert api.delete(f"exchanges/%2F/{name}") == 204
    assert coordinator.request("discharge", txn_id=txn_id).error.condition == "amqp:transaction:rollback"
    assert wire_session.receiver(queue.address).drain() == []


def test_an_unknown_transaction_is_refused(wire_session, coordinator, new_queue):
    queue, finished_txn = new_queue(), coordinator.declare()
    coordinator.commit(finished_txn)
    for txn_id in b"unknown", finished_txn:
        outcome = coordinator.request("discharge", txn_id=txn_id)
        assert outcome.error.condition == "amqp:transaction:unknown-id"
        outcome = wire_session.sender(queue.address).outcome(b"lost", state=in_transaction(txn_id))
        assert getattr(outcome, "outcome", outcome).error.condition == "amqp:transaction:unknown-id"
    assert coordinator.declare() != finished_txn
    assert wire_session.receiver(queue.address).drain() == []


def test_a_commit_that_a_queue_refuses_is_rejected(wire_session, coordinator, new_queue):
    queue = new_queue(queue_type="classic", max_length=1, overflow="reject-publish")
    sender = wire_session.sender(queue.address)
    sender.publish(b"fills the queue")
    txn_id = coordinator.declare()
    sender.send(b"refused", state=in_transaction(txn_id))
    assert coordinator.request("discharge", txn_id=txn_id).error.condition == "amqp:precondition-failed"
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"fills the queue"]


@pytest.mark.parametrize("end", ["detach", "connection"])
def test_losing_the_coordinator_rolls_a_transaction_back(wire_session, coordinator, wire_connect, new_queue, end):
    queue = new_queue()
    sender = wire_session.sender(queue.address)
    sender.publish(b"request")
    txn_id = coordinator.declare()
    wire_session.settle(
        wire_session.receiver(queue.address, credit=1).receive().delivery_id, state=in_transaction(txn_id, ACCEPTED))
    sender.outcome(b"reply", state=in_transaction(txn_id))
    if end == "detach":
        coordinator.link.detach()
        successor = Coordinator(wire_session)
        successor.commit(successor.declare())
    else:
        wire_session.wire.stream.close()
    queue.await_counts(ready=1)
    assert bodies(wire_connect().log_in().begin().receiver(queue.address).drain()) == [b"request"]


@pytest.mark.parametrize("flaw", ["malformed", "bad address", "oversized", "incomplete", "detached", "failed link"])
def test_refused_message_rolls_its_transaction_back(wire_session, coordinator, new_queue, flaw):
    source, target = new_queue(), new_queue()
    _, job = take_job(wire_session, source)
    relay, txn_id = wire_session.sender(None), coordinator.declare()
    state, result = in_transaction(txn_id), data_message(b"result", address=target.address)
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    relay.outcome(result, state=state)
    if flaw == "malformed":
        assert wire_session.disposition(relay.start(b"\xff\xff", state=state)).state.kind == "rejected"
    elif flaw == "bad address":
        assert relay.outcome(data_message(b"nowhere"), state=state).kind == "rejected"
    elif flaw == "oversized":
        relay.start(bytes(100_000), state=state, more=True)
        for _ in range(relay.attached.max_message_size // 100_000):
            relay.transfer(bytes(100_000), state=state, more=True)
        assert relay.failure() == "amqp:link:message-size-exceeded"
    elif flaw == "failed link":
        relay.start(b"\xff\xff", settled=True)
        relay.failure(answers=False)
        relay.send(result, state=state)
    else:
        relay.start(result.encode()[:10], state=state, more=True)
        if flaw == "detached":
            relay.detach()
    assert coordinator.refusal(txn_id) == ROLLBACK
    source.await_counts(ready=1)
    assert wire_session.receiver(target.address).drain() == []


def test_an_aborted_message_does_not_fail_its_transaction(wire_session, coordinator, new_queue):
    queue, txn_id = new_queue(), coordinator.declare()
    sender = wire_session.sender(queue.address)
    sender.start(b"\0", state=in_transaction(txn_id), more=True)
    sender.transfer(b"", state=in_transaction(txn_id), aborted=True)
    payload_bytes = data_message(b"whole").encode()
    sender.start(payload_bytes[:5], state=in_transaction(txn_id), more=True)
    sender.transfer(payload_bytes[5:], state=in_transaction(txn_id))
    coordinator.commit(txn_id)
    assert bodies(wire_session.receiver(queue.address).drain()) == [b"whole"]


@pytest.mark.parametrize("loss", ["timeout after accepting", "timeout before accepting", "detach", "release"])
def test_commit_is_rolled_back_if_an_accepted_delivery_was_requeued(wire_session, coordinator, new_queue, loss):
    source, target = new_queue(), new_queue()
    timeout = {symbol("rabbitmq:consumer-timeout"): ulong(500)} if loss.startswith("timeout") else None
    sender, txn_id = wire_session.sender(target.address), coordinator.declare()
    receiver, job = take_job(wire_session, source, properties=timeout)
    if loss in ("timeout after accepting", "release"):
        wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED), settled=False)
    if timeout:
        assert receiver.failure() == "amqp:link:detach-forced"
    elif loss == "detach":
        receiver.detach()
    else:
        wire_session.settle(job, state=RELEASED)
    if loss in ("timeout before accepting", "detach"):
        wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    sender.outcome(b"result", state=in_transaction(txn_id))
    assert coordinator.refusal(txn_id) == ROLLBACK
    source.await_counts(ready=1)
    assert wire_session.receiver(target.address).drain() == []


def test_accepted_delivery_stays_in_its_transaction_after_its_link_detaches(wire_session, coordinator, new_queue):
    source, txn_id = new_queue(), coordinator.declare()
    receiver, job = take_job(wire_session, source)
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    receiver.detach()
    coordinator.commit(txn_id)
    source.await_counts(ready=0)


def test_commit_is_rolled_back_if_the_target_queue_was_deleted(wire_session, coordinator, new_queue):
    source, target = new_queue(), new_queue()
    _, job = take_job(wire_session, source)
    sender, txn_id = wire_session.sender(target.address), coordinator.declare()
    target.delete()
    sender.send(b"result", state=in_transaction(txn_id))
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    assert coordinator.refusal(txn_id) == ROLLBACK
    source.await_counts(ready=1)


@pytest.mark.parametrize("is_full", [False, True])
def test_a_transaction_spans_sessions(wire_session, coordinator, new_queue, is_full):
    source, target = new_queue(), new_queue(queue_type="classic", max_length=1, overflow="reject-publish")
    _, job = take_job(wire_session, source)
    sender, txn_id = wire_session.wire.begin().sender(target.address), coordinator.declare()
    if is_full:
        sender.publish(b"fills the queue")
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    sender.send(b"result", state=in_transaction(txn_id))
    if is_full:
        assert coordinator.refusal(txn_id) == "amqp:precondition-failed"
    else:
        coordinator.commit(txn_id)
    source.await_counts(ready=int(is_full))
    assert bodies(wire_session.receiver(target.address).drain()) == [b"fills the queue" if is_full else b"result"]


def test_commit_waits_for_frames_that_another_session_has_buffered(wire_session, new_queue):
    queue, busy = new_queue(), Coordinator(wire_session)
    sender, other = wire_session.sender(queue.address), Coordinator(wire_session.wire.begin())
    first, second = busy.declare(), other.declare()
    commits = []
    with wire_session.wire.one_write():
        for coordinator, txn_id in (busy, first), (other, second):
            sender.send(txn_id, state=in_transaction(txn_id))
            discharge = encode(Described(ulong(0x77), composite("discharge", txn_id=txn_id)))
            commits.append((coordinator.session, coordinator.link.start(discharge)))
    assert [session.disposition(commit).state.kind for session, commit in commits] == ["accepted"] * 2
    assert bodies(wire_session.receiver(queue.address).drain()) == [first, second]


@pytest.mark.parametrize("ended", ["sender", "coordinator"])
def test_the_end_of_a_session_rolls_its_transactions_back(wire_session, new_queue, ended):
    source, target = new_queue(), new_queue()
    _, job = take_job(wire_session, source)
    sender, coordinator = wire_session.wire.begin().sender(target.address), Coordinator(wire_session.wire.begin())
    txn_id = coordinator.declare()
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    sender.outcome(b"result", state=in_transaction(txn_id))
    session = (sender if ended == "sender" else coordinator).session
    session.send("end")
    session.expect("end", error=None)
    if ended == "sender":
        assert coordinator.refusal(txn_id) == ROLLBACK
    source.await_counts(ready=1)
    assert wire_session.receiver(target.address).drain() == []


@pytest.mark.parametrize("detaches", [False, True])
def test_commit_is_rejected_if_its_consumer_is_replaced_during_the_commit(
        wire_session, coordinator, new_queue, detaches):
    source, target, txn_id = new_queue(), new_queue(), coordinator.declare()
    # A consumer with the identity of a shovel replaces an earlier one with the same identity.
    identity, successor = {symbol("warren:link"): 7}, wire_session.wire.begin()
    receiver, job = take_job(wire_session, source, properties=identity)
    wire_session.settle(job, state=in_transaction(txn_id, ACCEPTED))
    wire_session.wire.begin().sender(target.address).outcome(b"result", state=in_transaction(txn_id))
    with wire_session.wire.one_write():
        commit = coordinator.link.start(encode(Described(ulong(0x77), composite("discharge", txn_id=txn_id))))
        successor.send(
            "attach", name="successor", handle=0, role=RECEIVER, source=composite("source", address=source.address),
            target=composite("target"), properties=identity)
        if detaches:
            wire_session.send("detach", handle=receiver.handle, closed=True)
    wire_session.expect("detach") if detaches else receiver.failure()
    assert coordinator.session.disposition(commit).state.error.condition == "amqp:precondition-failed"
    source.await_counts(ready=1)
    target.await_counts(ready=1)


def test_commit_settles_only_deliveries_that_the_client_left_unsettled(wire_session, coordinator, new_queue):
    queue, txn_id = new_queue(), coordinator.declare()
    wire_session.sender(queue.address).publish(b"0", b"1", b"2")
    wire_session.receiver(queue.address).drain()
    wire_session.settle(0, 2, state=in_transaction(txn_id, ACCEPTED), settled=False)
    wire_session.settle(1, state=None)
    coordinator.commit(txn_id)
    answers = [wire_session.expect("disposition", role=False) for _ in range(2)]
    assert [(each.first, each.last or each.first, each.settled) for each in answers] == [(0, 0, True), (2, 2, True)]
    queue.await_counts(ready=0)


class BlockingTransactions(TransactionHandler):
    """Makes Proton's transactions blocking."""

    def __init__(self):
        self.seen = []

    def on_transaction_declared(self, event):
        self.seen.append("declared")

    def on_transaction_committed(self, event):
        self.seen.append("committed")

    def on_transaction_aborted(self, event):
        self.seen.append("aborted")

    def declare(self, client):
        transactions = []
        self.finish(client, lambda: transactions.append(client.container.declare_transaction(client.conn, self)))
        return transactions[0]

    def finish(self, client, request):
        count = len(self.seen)
        request()
        client.wait(lambda: len(self.seen) > count)


def test_proton_moves_a_message_between_queues_in_a_transaction(proton_connect, new_queue):
    client, source, target, events = proton_connect(2), new_queue(), new_queue(), BlockingTransactions()
    client.publish(source.address, b"request")
    sender, receiver = client.sender(target.address), client.receiver(source.address)
    for finish in "abort", "commit":
        transaction = events.declare(client)
        message, delivery = receiver.receive()
        transaction.send(sender.link, data_message(message.body + b" before " + finish.encode()))
        transaction.accept(delivery)
        events.finish(client, getattr(transaction, finish))
    assert events.seen == ["declared", "aborted", "declared", "committed"]
    assert [message.body for message in client.receiver(target.address).drain()] == [b"request before commit"]
    source.await_counts(ready=0)
