"""STOMP: acknowledgement modes, NACK, prefetch and transactions."""
import pytest

from broker import bodies, differs, get, take, wait_for


@pytest.fixture
def filled_queue(queue, publish):
    """Declares a quorum queue with the messages 1, 2 and 3, and returns its name."""
    def declare(**arguments):
        name = queue(**arguments)
        publish(name, b"1", b"2", b"3")
        return name

    return declare


@pytest.fixture
def await_remaining_bodies(broker, channel):
    """Waits until the queue has that many ready messages, and returns their sorted bodies."""
    def read(name, count):
        wait_for(lambda: broker.count(name) == count)
        return sorted(bodies(take(channel, name, count)))

    return read


@pytest.mark.parametrize("version", ["1.0", "1.1", "1.2"])
@pytest.mark.parametrize("mode, left", [("client", [b"3"]), ("client-individual", [b"1", b"3"])])
def test_ack_is_cumulative_only_in_client_mode(stomp, filled_queue, await_remaining_bodies, version, mode, left):
    name = filled_queue()
    client = stomp(version).subscribe(f"/amq/queue/{name}", ack=mode)
    client.settle("ACK", client.messages(3)[1])
    client.disconnect()
    assert await_remaining_bodies(name, len(left)) == left


def test_auto_ack_removes_delivered_messages(stomp, filled_queue, publish):
    name = filled_queue()
    client = stomp().subscribe(f"/amq/queue/{name}")
    client.messages(3)
    client.disconnect()
    publish(name, b"next")
    assert stomp().subscribe(f"/amq/queue/{name}").message().body == b"next"


def test_messages_of_a_lost_connection_are_redelivered(stomp, filled_queue):
    destination = f"/amq/queue/{filled_queue()}"
    client = stomp().subscribe(destination, ack="client")
    client.messages(3)
    client.close()
    again = stomp(node=1).subscribe(destination).messages(3)
    assert [(each.body, each["redelivered"]) for each in again] == [(b"1", "true"), (b"2", "true"), (b"3", "true")]


@differs("A cumulative ACK covers only its own subscription", rabbitmq=[], warren=[b"1", b"2", b"3"])
def test_cumulative_ack_covers_only_its_own_subscription(stomp, filled_queue, await_remaining_bodies, expected):
    first, second, client = filled_queue(), filled_queue(), stomp()
    client.subscribe(f"/amq/queue/{first}", id="first", ack="client").messages(3)
    client.settle("ACK", client.subscribe(f"/amq/queue/{second}", id="second", ack="client").messages(3)[1])
    client.disconnect()
    assert await_remaining_bodies(second, 1) == [b"3"]
    assert await_remaining_bodies(first, len(expected)) == expected


@differs("A message can be acknowledged after UNSUBSCRIBE", rabbitmq="ERROR", warren="RECEIPT")
def test_message_can_be_acknowledged_after_unsubscribe(stomp, filled_queue, expected):
    client = stomp().subscribe(f"/amq/queue/{filled_queue()}", ack="client-individual")
    first = client.messages(3)[0]
    client.request("UNSUBSCRIBE", id="s")
    client.send("ACK", id=first["ack"], receipt="ack")
    assert client.frame().command == expected


def test_prefetch_limits_unacknowledged_messages(stomp, filled_queue):
    client = stomp().subscribe(f"/amq/queue/{filled_queue()}", ack="client-individual", prefetch_count=2)
    first, _ = client.messages(2)
    assert client.rest() == []
    client.settle("ACK", first)
    assert client.message().body == b"3"


@pytest.mark.parametrize("version", ["1.1", "1.2"])
@pytest.mark.parametrize("mode, returned", [("client", [b"1", b"2"]), ("client-individual", [b"2"])])
def test_nack_requeues_cumulatively_only_in_client_mode(stomp, filled_queue, version, mode, returned):
    client = stomp(version).subscribe(f"/amq/queue/{filled_queue()}", ack=mode)
    client.settle("NACK", client.messages(3)[1])
    again = client.messages(len(returned))
    assert sorted(bodies(again)) == returned and {each["redelivered"] for each in again} == {"true"}
    assert client.rest() == []


def test_a_nack_without_requeue_dead_letters(stomp, filled_queue, queue, channel):
    dead = queue()
    name = filled_queue(dead_letter_exchange="", dead_letter_routing_key=dead)
    client = stomp().subscribe(f"/amq/queue/{name}", ack="client-individual")
    client.settle("NACK", client.message(), requeue="false")
    dead_letter = get(channel, dead)
    assert (dead_letter.body, dead_letter.deaths[0]["reason"]) == (b"1", "rejected")


@pytest.mark.parametrize("command", ["ACK", "NACK"])
@pytest.mark.parametrize("id, message", [(None, "Missing header"), ("nonsense", "Invalid header")])
def test_a_bad_acknowledgement_is_refused(stomp, command, id, message):
    client = stomp()
    client.send(command, id=id)
    assert client.error()["message"] == message


def test_a_second_ack_of_a_message_is_refused(stomp, filled_queue):
    client = stomp().subscribe(f"/amq/queue/{filled_queue()}", ack="client-individual")
    first = client.messages(3)[0]
    client.settle("ACK", first)
    client.send("ACK", id=first["ack"])
    assert client.error()["message"] == "precondition_failed"


def test_a_transaction_publishes_at_its_commit(stomp, queue):
    destination = f"/amq/queue/{queue()}"
    client = stomp().subscribe(destination)
    for transaction in ("kept", "dropped"):
        client.request("BEGIN", transaction=transaction)
    for body, transaction in ((b"1", "kept"), (b"never", "dropped"), (b"2", "kept")):
        client.send("SEND", body=body, destination=destination, transaction=transaction)
    client.publish(destination, b"outside")
    client.request("ABORT", transaction="dropped")
    client.request("COMMIT", transaction="kept")
    client.publish(destination, b"last")
    messages = client.messages(4)
    assert bodies(messages) == [b"outside", b"1", b"2", b"last"]


def test_the_receipt_of_a_message_in_a_transaction_waits_for_the_commit(stomp, queue):
    client = stomp()
    client.request("BEGIN", transaction="t")
    client.send("SEND", destination=f"/amq/queue/{queue()}", transaction="t", receipt="send")
    assert client.rest() == []
    client.send("COMMIT", transaction="t", receipt="commit")
    assert {client.expect("RECEIPT")["receipt-id"] for _ in range(2)} == {"send", "commit"}


def test_an_open_transaction_ends_with_its_connection(stomp, queue):
    destination, client = f"/amq/queue/{queue()}", stomp()
    client.request("BEGIN", transaction="t")
    client.send("SEND", body=b"never", destination=destination, transaction="t")
    client.disconnect()
    other = stomp().subscribe(destination)
    other.publish(destination, b"next")
    assert other.message().body == b"next"


@pytest.mark.parametrize("ending, left", [("COMMIT", [b"2", b"3"]), ("ABORT", [b"1", b"2", b"3"])])
def test_ack_in_a_transaction_takes_effect_only_on_commit(stomp, filled_queue, await_remaining_bodies, ending, left):
    name = filled_queue()
    client = stomp().subscribe(f"/amq/queue/{name}", ack="client-individual")
    client.request("BEGIN", transaction="t")
    client.send("ACK", id=client.messages(3)[0]["ack"], transaction="t")
    client.request(ending, transaction="t")
    client.disconnect()
    assert await_remaining_bodies(name, len(left)) == left


@differs("A transaction can acknowledge a message that an earlier ACK covers", rabbitmq=["ERROR"], warren=[])
def test_a_transaction_skips_an_ack_that_an_earlier_one_covers(stomp, filled_queue, await_remaining_bodies, expected):
    name = filled_queue()
    client = stomp().subscribe(f"/amq/queue/{name}", ack="client")
    first, second, _ = client.messages(3)
    client.request("BEGIN", transaction="t")
    for message in (second, first):
        client.send("ACK", id=message["ack"], transaction="t")
    client.request("COMMIT", transaction="t")
    assert [frame.command for frame in client.rest()] == expected
    client.close()
    assert await_remaining_bodies(name, 1) == [b"3"]


def test_a_transaction_commits_after_another_has_covered_its_ack(stomp, filled_queue, queue, await_remaining_bodies):
    source, target = filled_queue(), queue()
    client = stomp().subscribe(f"/amq/queue/{source}", ack="client")
    for message in client.messages(3)[:2]:
        transaction = message.body.decode()
        client.request("BEGIN", transaction=transaction)
        client.send("SEND", body=message.body, destination=f"/amq/queue/{target}", transaction=transaction)
        client.send("ACK", id=message["ack"], transaction=transaction)
    for transaction in ("2", "1"):
        client.request("COMMIT", transaction=transaction)
    client.disconnect()
    assert (await_remaining_bodies(source, 1), await_remaining_bodies(target, 2)) == ([b"3"], [b"1", b"2"])


@differs("A commit fails if it cannot move a message", rabbitmq="RECEIPT", warren="ERROR")
def test_commit_fails_if_its_target_queue_was_deleted(
    stomp, filled_queue, queue, channel, await_remaining_bodies, expected):
    source, target = filled_queue(), queue()
    client = stomp().subscribe(f"/amq/queue/{source}", ack="client")
    last = client.messages(3)[2]
    client.request("BEGIN", transaction="t")
    client.send("SEND", destination=f"/amq/queue/{target}", transaction="t")
    client.send("ACK", id=last["ack"], transaction="t")
    client.request("BEGIN", transaction="after-the-send")
    channel.queue_delete(target)
    client.send("COMMIT", transaction="t", receipt="commit")
    assert client.frame().command == expected
    if expected == "ERROR":
        assert await_remaining_bodies(source, 3) == [b"1", b"2", b"3"]


@differs("A client can ask for receipts before the commit", rabbitmq=[], warren=["send"])
def test_receipts_before_commit_can_be_requested(stomp, queue, expected):
    client = stomp(receipts_before_commit="true")
    client.request("BEGIN", transaction="t")
    client.send("SEND", destination=f"/amq/queue/{queue()}", transaction="t", receipt="send")
    assert [frame["receipt-id"] for frame in client.rest()] == expected


def test_transaction_name_can_be_reused(stomp, queue, await_remaining_bodies):
    name, client = queue(), stomp()
    for body in (b"1", b"2"):
        client.request("BEGIN", transaction="t")
        client.send("SEND", body=body, destination=f"/amq/queue/{name}", transaction="t")
        client.request("COMMIT", transaction="t")
    assert await_remaining_bodies(name, 2) == [b"1", b"2"]


@pytest.mark.parametrize("command, transaction, message", [
    ("BEGIN", None, "Missing transaction"), ("COMMIT", None, "Missing transaction"),
    ("COMMIT", "unknown", "Bad transaction"), ("ABORT", "unknown", "Bad transaction"),
    ("SEND", "unknown", "Bad transaction")])
def test_a_bad_transaction_is_refused(stomp, command, transaction, message):
    client = stomp()
    client.send(command, transaction=transaction, destination="/topic/nobody")
    assert client.error()["message"] == message
