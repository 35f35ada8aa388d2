"""STOMP: the kinds of destination, subscriptions and receipts."""
import base64
import hashlib
import struct

import pytest

from broker import bodies, differs, get, outcome, path, wait_for, x

DURABLE = {"durable": "true", "auto_delete": "false"}


def subscription_queue(key, id):
    """Returns RabbitMQ's name for the queue of a durable subscription: a hash of the Erlang term `{Key, Id}`."""
    term = b"\x83\x68\x02" + b"".join(b"\x6b" + struct.pack(">H", len(text)) + text.encode() for text in (key, id))
    return "stomp-subscription-" + base64.urlsafe_b64encode(hashlib.md5(term).digest()).decode().rstrip("=")


@pytest.mark.parametrize("version", ["1.0", "1.1", "1.2"])
def test_a_queue_is_declared_and_delivers_in_order(stomp, name, channel, version):
    sent = [b"%d" % number for number in range(5)]
    stomp(version).publish(f"/queue/{name}", *sent)
    messages = stomp(version, node=1).subscribe(f"/queue/{name}", id="mine").messages(5)
    assert bodies(messages) == sent
    assert {(each["destination"], each["subscription"], each["redelivered"]) for each in messages} == {
        (f"/queue/{name}", "mine", "false")}
    assert len({each["message-id"] for each in messages}) == 5
    assert "ack" not in messages[0].headers
    assert outcome(channel.queue_declare, name, durable=True) == "ok"


def test_a_name_without_a_slash_is_a_queue(stomp, name, channel):
    stomp().publish(name, b"x")
    assert get(channel, name).body == b"x"


def test_headers_become_queue_arguments(stomp, name, http):
    stomp().publish(
        f"/queue/{name}", b"x", x_queue_type="quorum", x_max_length=5, x_message_ttl=60000,
        x_dead_letter_exchange="amq.fanout")
    assert http.get(path("queues", "/", name))["arguments"] == x(
        queue_type="quorum", max_length=5, message_ttl=60000, dead_letter_exchange="amq.fanout")


def test_a_queue_with_other_arguments_is_refused(stomp, queue):
    client = stomp()
    client.send("SEND", destination=f"/queue/{queue(max_length=5)}", x_queue_type="quorum", x_max_length=6)
    assert client.ending()[0]["message"] == "precondition_failed"


@differs("Redeclaring a queue without x-queue-type accepts its current type", rabbitmq="ERROR", warren="RECEIPT")
def test_queue_destination_accepts_an_existing_quorum_queue(stomp, queue, expected):
    client = stomp()
    client.send("SEND", destination=f"/queue/{queue()}", receipt="1")
    assert client.frame().command == expected


def test_an_existing_queue_is_used_without_a_declaration(stomp, queue):
    name = queue(max_length=5)
    client = stomp().subscribe(f"/amq/queue/{name}")
    client.publish(f"/amq/queue/{name}", b"x")
    assert client.message()["destination"] == f"/queue/{name}"


@pytest.mark.parametrize("command, destination", [
    ("SUBSCRIBE", "/amq/queue/{}"), ("SUBSCRIBE", "/exchange/{}/key"), ("SEND", "/exchange/{}/key")])
def test_missing_queue_or_exchange_gives_not_found(stomp, name, command, destination):
    client = stomp()
    client.send(command, destination=destination.format(name), id="1")
    assert client.ending()[0]["message"] == "not_found"


@pytest.mark.parametrize("destination", ["/amq/queue/{}", "/topic/{}", "/exchange/amq.direct/{}"])
def test_an_unroutable_message_gets_its_receipt(stomp, name, broker, destination):
    stomp().publish(destination.format(name), b"x")
    assert not broker.has(name)


def test_a_topic_reaches_every_matching_subscription(stomp, name):
    exact, pattern = stomp().subscribe(f"/topic/{name}.a"), stomp(node=1).subscribe(f"/topic/{name}.*")
    sender = stomp(node=2)
    sender.publish(f"/topic/{name}.b", b"b")
    sender.publish(f"/topic/{name}.a", b"a")
    assert exact.message().body == b"a"
    assert [(each["destination"], each.body) for each in pattern.messages(2)] == [
        (f"/topic/{name}.b", b"b"), (f"/topic/{name}.a", b"a")]


@pytest.mark.parametrize("transaction", [None, "t"])
def test_subscribers_that_leave_a_topic_do_not_disturb_its_publisher(stomp, broker, name, transaction):
    if not broker.is_warren:
        pytest.skip("RabbitMQ sometimes closes the publisher's connection")
    publisher, subscriber, topic = stomp(), stomp(node=1), f"/topic/{name}"
    for _ in range(10):
        subscriber.subscribe(topic).send("UNSUBSCRIBE", id="s")
        for _ in range(10):
            if transaction:
                publisher.send("BEGIN", transaction=transaction)
                publisher.send("SEND", destination=topic, transaction=transaction)
                publisher.request("COMMIT", transaction=transaction)
            else:
                publisher.publish(topic, b"x")
    assert publisher.rest() == [] and not publisher.is_closed


def test_a_topic_is_a_routing_key_of_amq_topic(stomp, name, publish):
    client = stomp().subscribe(f"/topic/{name}")
    publish(name, b"x", exchange="amq.topic")
    assert client.message().body == b"x"


@pytest.mark.parametrize("kind, suffix", [("direct", "/key"), ("fanout", "")])
def test_exchange_destination_publishes_and_subscribes(stomp, exchange, kind, suffix):
    destination = f"/exchange/{exchange(kind)}{suffix}"
    client = stomp().subscribe(destination)
    stomp(node=1).publish(destination, b"x")
    message = client.message()
    assert (message["destination"], message.body) == (destination, b"x")


def test_an_encoded_slash_is_part_of_a_name(stomp, exchange, queue, channel):
    name = queue()
    destination = f"/exchange/{exchange('direct', (name, 'a/b'))}/a%2Fb"
    client = stomp().subscribe(destination)
    client.publish(destination, b"x")
    assert get(channel, name).key == "a/b"
    assert client.message()["destination"] == destination


@pytest.mark.parametrize("leave", ["unsubscribe", "close"])
def test_topic_subscription_queue_is_deleted_on_unsubscribe_or_close(stomp, name, broker, leave):
    client = stomp().subscribe(f"/topic/{name}", x_queue_name=name)
    assert broker.routes(name)
    client.request("UNSUBSCRIBE", id="s") if leave == "unsubscribe" else client.close()
    wait_for(lambda: not broker.routes(name))


def test_durable_subscription_keeps_messages_under_the_same_queue_name_as_rabbitmq(stomp, name, broker):
    assert subscription_queue("my-durable", "1234") == "stomp-subscription-ywnduRGdS9QBdgzKJKz3-A"
    topic, queue = f"/topic/{name}", subscription_queue(name, "1234")
    stomp().subscribe(topic, id="1234", **DURABLE).disconnect()
    stomp().publish(topic, b"while away")
    wait_for(lambda: broker.count(queue) == 1)
    client = stomp(node=1).subscribe(topic, id="1234", **DURABLE)
    assert client.message().body == b"while away"
    client.request("UNSUBSCRIBE", id="1234")
    assert broker.has(queue)
    client.subscribe(topic, id="1234", **DURABLE).request("UNSUBSCRIBE", id="1234", **DURABLE)
    wait_for(lambda: not broker.has(queue))


def test_a_durable_subscription_can_name_its_queue(stomp, name, channel):
    stomp().subscribe(f"/topic/{name}", x_queue_name=name, x_queue_type="quorum", **DURABLE).disconnect()
    stomp().publish(f"/topic/{name}", b"x")
    assert get(channel, name).body == b"x"


def test_a_durable_subscription_needs_an_id(stomp, name):
    client = stomp("1.0")
    client.send("SUBSCRIBE", destination=f"/topic/{name}", **DURABLE)
    assert client.error()["message"].lower() == "missing header"


def test_a_reply_reaches_the_temporary_queue_of_its_requester(stomp, queue):
    requests = f"/amq/queue/{queue()}"
    server, clients = stomp(node=1).subscribe(requests), [stomp(), stomp()]
    for number in (0, 1, 0):
        clients[number].publish(requests, b"%d" % number, reply_to="/temp-queue/answers")
    received = server.messages(3)
    assert len({request["reply-to"] for request in received}) == 2
    for request in received:
        assert request["reply-to"].startswith("/reply-queue/")
        server.publish(request["reply-to"], b"for " + request.body)
    assert bodies(clients[0].messages(2)) == [b"for 0", b"for 0"]
    reply = clients[1].message()
    assert (reply["subscription"], reply.body) == ("/temp-queue/answers", b"for 1")


def test_an_amqp_server_answers_a_stomp_request(stomp, queue, channel, publish):
    name, client = queue(), stomp()
    client.publish(f"/amq/queue/{name}", b"question", reply_to="/temp-queue/t")
    publish(get(channel, name).properties.reply_to, b"answer")
    assert client.message().body == b"answer"


@pytest.mark.parametrize("command, destination, message", [
    ("SEND", None, "Missing destination"), ("SUBSCRIBE", None, "Missing destination"),
    ("SEND", "/nowhere/a", "Unknown destination"), ("SUBSCRIBE", "/nowhere/a", "Unknown destination"),
    ("SEND", "/queue/", "Invalid destination"), ("SEND", "/queue/a/b", "Invalid destination"),
    ("SEND", "/exchange/a/b/c", "Invalid destination"), ("SUBSCRIBE", "/temp-queue/a", "Invalid destination"),
    ("SEND", "/temp-queue/a", "Invalid destination")])
def test_a_bad_destination_is_refused(stomp, command, destination, message):
    client = stomp()
    client.send(command, destination=destination, id="1")
    assert client.error()["message"] == message


def test_subscription_without_an_id_is_identified_by_its_destination(stomp, queue, broker):
    name = queue()
    client = stomp("1.0").subscribe(f"/amq/queue/{name}", id=None)
    client.publish(f"/amq/queue/{name}", b"first")
    assert "subscription" not in client.message().headers
    client.request("UNSUBSCRIBE", destination=f"/amq/queue/{name}")
    client.publish(f"/amq/queue/{name}", b"second")
    wait_for(lambda: broker.count(name) == 1)


def test_an_id_can_be_used_again_only_after_unsubscribe(stomp, queue):
    destination = f"/amq/queue/{queue()}"
    client = stomp().subscribe(destination)
    client.request("UNSUBSCRIBE", id="s")
    client.subscribe(destination).send("SUBSCRIBE", destination=destination, id="s")
    assert client.error()["message"] == "Duplicated subscription identifier"


def test_an_unknown_subscription_cannot_be_cancelled(stomp):
    client = stomp()
    client.send("UNSUBSCRIBE", id="unknown")
    assert client.error()["message"] == "No subscription found"


@differs("Every ERROR frame is followed by a close", rabbitmq=False, warren=True)
def test_a_subscriber_is_told_when_its_queue_is_deleted(stomp, queue, broker, expected):
    name = queue()
    client = stomp().subscribe(f"/amq/queue/{name}", id="mine")
    broker.remove(queue=name)
    error = client.error()
    assert (error["message"], error["subscription"]) == ("Server cancelled subscription", "mine")
    assert client.rest(2) == [] and client.is_closed == expected


def test_receipts_of_messages_come_in_order(stomp, queue, broker):
    name, client = queue(), stomp()
    for number in range(500):
        client.send("SEND", body=b"x", destination=f"/amq/queue/{name}", receipt=number)
    assert [int(client.expect("RECEIPT")["receipt-id"]) for _ in range(500)] == list(range(500))
    wait_for(lambda: broker.count(name) == 500)


@differs("Every STOMP error is reported in an ERROR frame", rabbitmq=[], warren=[("ERROR", "refused")])
def test_a_message_that_a_queue_refuses_gets_no_receipt(stomp, name, channel, expected):
    arguments = x(queue_type="classic", max_length=1, overflow="reject-publish")
    channel.queue_declare(name, durable=True, arguments=arguments)
    client = stomp()
    client.publish(f"/amq/queue/{name}", b"fits")
    client.send("SEND", destination=f"/amq/queue/{name}", receipt="refused")
    assert [(frame.command, frame["receipt-id"]) for frame in client.ending()] == expected
