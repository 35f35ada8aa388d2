"""Confirms and replies can be relied on: in a healthy cluster, no message is lost, duplicated or ignored between a
client and its queues.
"""
import struct
import time

import amqp
import pika
import pytest
from channels import PERSISTENT, confirming, drain_bodies, message_count, wait_for
from local_cluster import amqp_port
from wire import HEADER, Wire, frame, long, method, short


def test_new_queue_accepts_messages_through_every_node(connect, name):
    """As soon as a queue is declared, a client can publish to it through any node."""
    declarer = connect(1).channel()
    publishers = [confirming(connect(node)) for node in (2, 3)]
    missing = 0
    for number in range(300):
        queue = f"{name}-{number}"
        declarer.queue_declare(queue, durable=True)
        publishers[number % 2].basic_publish("", queue, b"x", PERSISTENT)
        missing += message_count(declarer, queue) != 1
        declarer.queue_delete(queue)
    assert missing == 0


def test_a_new_binding_routes_through_every_node(connect, name):
    declarer = connect(1).channel()
    publishers = [confirming(connect(node)) for node in (2, 3)]
    declarer.exchange_declare(name, "direct", durable=True)
    declarer.queue_declare(name, durable=True)
    for number in range(200):
        declarer.queue_bind(name, name, str(number))
        publishers[number % 2].basic_publish(name, str(number), b"x", PERSISTENT)
    assert message_count(declarer, name) == 200
    declarer.queue_delete(name)
    declarer.exchange_delete(name)


def test_unroutable_message_is_confirmed_or_returned(connect, name):
    channel = confirming(connect(2))
    channel.exchange_declare(name, "fanout")
    for _ in range(100):
        channel.basic_publish(name, "", b"x")
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish(name, "", b"x", mandatory=True)
    channel.exchange_delete(name)


def test_dead_letter_reaches_each_target_once_although_one_target_is_full(connect, name):
    channel = connect(1).channel()
    source, archive, small = f"{name}-source", f"{name}-archive", f"{name}-small"
    channel.exchange_declare(name, "fanout", durable=True)
    channel.queue_declare(source, durable=True, arguments={"x-dead-letter-exchange": name})
    channel.queue_declare(archive, durable=True)
    channel.queue_declare(
        small, durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish", "x-queue-type": "quorum"})
    for queue in (archive, small):
        channel.queue_bind(queue, name)
    # A quorum queue may exceed its limit by a few messages before it rejects publishes.
    publisher = confirming(connect(1))
    with pytest.raises(pika.exceptions.NackError):
        for _ in range(100):
            publisher.basic_publish("", small, b"full", PERSISTENT)
    for number in range(10):
        channel.basic_publish("", source, b"%d" % number, PERSISTENT)
    for _ in range(10):
        method = next(channel.consume(source, inactivity_timeout=5))[0]
        channel.basic_reject(method.delivery_tag, requeue=False)
    channel.cancel()
    wait_for(lambda: message_count(channel, archive) >= 10, what="the dead letters")
    # Refused dead letters are retried every second.
    time.sleep(3.5)
    assert sorted(drain_bodies(channel, archive)) == [b"%d" % number for number in range(10)]
    # The first dead letter can arrive as soon as the queue has room.
    found = [body for body in drain_bodies(channel, small) if body != b"full"]
    wait_for(lambda: found.extend(drain_bodies(channel, small)) or len(found) >= 10,
             what="the letters that had no room", seconds=30)
    assert sorted(found) == [b"%d" % number for number in range(10)]
    for queue in (source, archive, small):
        channel.queue_delete(queue)
    channel.exchange_delete(name)


@pytest.mark.parametrize("target", ["another", "the same"])
def test_failed_commit_keeps_the_acknowledged_message_in_its_queue(connect, name, target):
    """A message that a transaction moves stays in the source queue if the target queue rejects it."""
    channel = connect(1).channel()
    full = {"x-max-length": 1, "x-overflow": "reject-publish", "x-queue-type": "quorum"}
    source, small = name, f"{name}-small" if target == "another" else name
    channel.queue_declare(source, durable=True, arguments=full if small == source else {})
    channel.queue_declare(small, durable=True, arguments=full)
    if small != source:
        channel.basic_publish("", source, b"order", PERSISTENT)
    publisher = confirming(connect(1))
    with pytest.raises(pika.exceptions.NackError):
        for _ in range(100):
            publisher.basic_publish("", small, b"order" if small == source else b"full", PERSISTENT)
    before = message_count(channel, source)
    mover = connect(1).channel()
    mover.tx_select()
    method, _, body = mover.basic_get(source)
    assert body == b"order"
    for _ in range(5):
        mover.basic_publish("", small, b"moved", PERSISTENT)
    mover.basic_ack(method.delivery_tag)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker):
        mover.tx_commit()
    wait_for(lambda: message_count(channel, source) >= before, what="the order")
    assert b"order" in drain_bodies(channel, source)
    for queue in {source, small}:
        channel.queue_delete(queue)


def open_channel(node):
    """Opens a raw connection to the node, and channel 1 on it."""
    wire = Wire(amqp_port(node))
    wire.send(HEADER)
    wire.frame()
    wire.send(method(0, 10, 11, long(b"") + short(b"PLAIN") + long(b"\0guest\0guest") + short(b"en_US")))
    wire.frame()
    wire.send(method(0, 10, 31, struct.pack(">HIH", 9, 131_072, 0)), method(0, 10, 40, short(b"/") + b"\0\0"))
    wire.frame()
    wire.send(method(1, 20, 10, short(b"")))
    wire.frame()
    return wire


def publish_frames(queue):
    """The frames of a persistent message."""
    return [
        method(1, 60, 40, b"\0\0" + short(b"") + short(queue.encode()) + b"\0"),
        frame(2, 1, struct.pack(">HHQHB", 60, 0, 1, 0x1000, 2)), frame(3, 1, b"x")]


def test_pipelined_commits_are_all_answered(connect, name):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True)
    channel.close()
    wire = open_channel(1)
    wire.send(method(1, 90, 10))
    assert wire.frame()[2][:4] == struct.pack(">HH", 90, 11)
    wire.send(*(publish_frames(name) + [method(1, 90, 20)]) * 5)
    assert [wire.frame()[2][:4] for _ in range(5)] == [struct.pack(">HH", 90, 21)] * 5
    assert message_count(connect(1).channel(), name) == 5


def with_publishing_id(number):
    return pika.BasicProperties(delivery_mode=2, headers={"x-publisher-name": "p", "x-publishing-id": number})


def test_moved_or_republished_message_is_not_dropped_as_a_duplicate(connect, management, name):
    channel = confirming(connect(1))
    parking = f"{name}-parking"
    for queue in (name, parking):
        channel.queue_declare(queue, durable=True)
    for number in range(5):
        channel.basic_publish("", name, b"%d" % number, with_publishing_id(number))
        channel.basic_publish("", name, b"again", with_publishing_id(number))
    assert message_count(channel, name) == 5
    api = management(1)
    for source, destination in [(name, parking), (parking, name)]:
        status, answer = api.ask("POST", f"queues/%2F/{source}/messages/move", {"destination": destination})
        assert (status, answer["messages"]) == (200, 5)
    assert message_count(channel, name) == 5
    # A worker republishes each delivery with its original headers and one additional header.
    for _ in range(5):
        method, properties, body = channel.basic_get(name)
        properties.headers["retries"] = 1
        channel.basic_publish("", name, body, properties)
        channel.basic_ack(method.delivery_tag)
    assert drain_bodies(channel, name) == [b"%d" % number for number in range(5)]
    for queue in (name, parking):
        channel.queue_delete(queue)


def test_moved_message_ignores_its_cc_header(connect, management, name):
    channel = connect(1).channel()
    audit, parking = f"{name}-audit", f"{name}-parking"
    for queue in (name, audit, parking):
        channel.queue_declare(queue, durable=True)
    properties = pika.BasicProperties(delivery_mode=2, headers={"CC": [audit]})
    channel.basic_publish("", name, b"x", properties)
    wait_for(lambda: message_count(channel, audit) == 1 == message_count(channel, name), what="the copy")
    status, answer = management(1).ask("POST", f"queues/%2F/{name}/messages/move", {"destination": parking})
    assert (status, answer["messages"]) == (200, 1)
    assert [message_count(channel, queue) for queue in (name, audit, parking)] == [0, 1, 1]
    method, properties, body = channel.basic_get(parking, auto_ack=True)
    assert (method.exchange, method.routing_key, body) == ("", parking, b"x")
    assert properties.headers["CC"] == [audit]
    for queue in (name, audit, parking):
        channel.queue_delete(queue)


def test_refused_move_does_not_count_as_a_failed_delivery(connect, management, name):
    channel = connect(1).channel()
    parking = f"{name}-parking"
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 3})
    full = {"x-queue-type": "quorum", "x-max-length": 1, "x-overflow": "reject-publish"}
    channel.queue_declare(parking, durable=True, arguments=full)
    publisher = confirming(connect(1))
    with pytest.raises(pika.exceptions.NackError):
        for _ in range(100):
            publisher.basic_publish("", parking, b"full", PERSISTENT)
    publisher.basic_publish("", name, b"x", PERSISTENT)
    for _ in range(8):
        status, answer = management(1).ask("POST", f"queues/%2F/{name}/messages/move", {"destination": parking})
        assert status == 400 and "full" in answer["reason"]
    wait_for(lambda: message_count(channel, name) == 1, what="the message")
    for queue in (name, parking):
        channel.queue_delete(queue)


@pytest.mark.parametrize("cancels", [False, True])
def test_prefetched_messages_survive_many_clean_connection_closes(connect, name, cancels):
    """Each worker acknowledges one of its prefetched jobs and closes. The others must not reach the delivery limit."""
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    for number in range(60):
        channel.basic_publish("", name, b"%d" % number, PERSISTENT)
    done = []
    for _ in range(25):
        # Unlike pika, py-amqp does not reject unacknowledged messages when it closes.
        with amqp.Connection(f"127.0.0.1:{amqp_port(1)}") as connection:
            worker = connection.channel()
            jobs = []
            worker.basic_consume(name, callback=jobs.append)
            while not jobs:
                connection.drain_events(timeout=10)
            worker.basic_ack(jobs[0].delivery_tag)
            done.append(jobs[0].body.encode() if isinstance(jobs[0].body, str) else jobs[0].body)
            if cancels:
                worker.basic_cancel(jobs[0].delivery_info["consumer_tag"], nowait=True)
    wait_for(lambda: message_count(channel, name) == 35, what="the other jobs")
    assert sorted(done + drain_bodies(channel, name)) == sorted(b"%d" % number for number in range(60))
    channel.queue_delete(name)


def test_redeclaring_a_queue_restarts_its_expiry(connect, name):
    """After a successful declare, the queue exists for at least `x-expires`."""
    keeper = connect(2).channel()
    channel = confirming(connect(1))
    lease = 200
    arguments = {"x-expires": lease}
    lost = 0
    for number in range(60):
        queue = f"{name}-{number}"
        channel.queue_declare(queue, durable=True, arguments=arguments)
        # Redeclare between 15 ms before and 14 ms after the expiry.
        time.sleep((lease - 15 + number % 30) / 1_000)
        declared_at = time.monotonic()
        keeper.queue_declare(queue, durable=True, arguments=arguments)
        channel.basic_publish("", queue, b"x", PERSISTENT)
        time.sleep(0.05)
        try:
            is_there = message_count(channel, queue) == 1
            channel.queue_delete(queue)
        except pika.exceptions.ChannelClosedByBroker:
            is_there = False
            channel = confirming(connect(1))
        # On a busy machine, the renewed lease may have expired too.
        lost += not is_there and time.monotonic() - declared_at < lease / 1_000
    assert lost == 0


def test_policy_is_in_force_as_soon_as_its_request_returns(connect, management, name):
    """A message that is rejected after the response is dead-lettered, whichever node leads its queue."""
    channel = connect(1).channel()
    channel.queue_declare(f"{name}-dead", durable=True)
    for number in range(60):
        queue = f"{name}-{number}"
        connect_to = 1 + number % 3
        owner_channel = connect(connect_to).channel()
        owner_channel.queue_declare(queue, durable=True)
        owner_channel.basic_publish("", queue, b"x", PERSISTENT)
        method = next(owner_channel.consume(queue, inactivity_timeout=5))[0]
        policy = {
            "pattern": f"^{queue}$", "apply-to": "queues",
            "definition": {"dead-letter-exchange": "", "dead-letter-routing-key": f"{name}-dead"}}
        assert management(1 + (number + 1) % 3).put(f"policies/%2F/{queue}", policy) == 201
        owner_channel.basic_reject(method.delivery_tag, requeue=False)
        owner_channel.connection.close()
    wait_for(lambda: message_count(channel, f"{name}-dead") == 60, what="the dead letters")
    for number in range(60):
        channel.queue_delete(f"{name}-{number}")
        management(1).delete(f"policies/%2F/{name}-{number}")
    channel.queue_delete(f"{name}-dead")


@pytest.mark.parametrize("reason", ["expired", "maxlen", "delivery_limit"])
def test_x_death_header_from_a_publisher_does_not_trigger_cycle_detection(connect, name, reason):
    """A client that republishes a delivery with its headers does not create a dead-letter cycle."""
    channel = connect(1).channel()
    wait = f"{name}-wait"
    channel.queue_declare(name, durable=True)
    channel.queue_declare(wait, durable=True, arguments={
        "x-message-ttl": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": name})
    deaths = [{"queue": name, "reason": reason, "count": 1}]
    channel.basic_publish("", wait, b"x", pika.BasicProperties(delivery_mode=2, headers={"x-death": deaths}))
    wait_for(lambda: message_count(channel, name) == 1, what="the message")
    # The message survives each further republish too.
    for _ in range(3):
        method, properties, body = channel.basic_get(name)
        channel.basic_publish("", wait, body, properties)
        channel.basic_ack(method.delivery_tag)
        wait_for(lambda: message_count(channel, name) == 1, what="the message again")
    for queue in (name, wait):
        channel.queue_delete(queue)


def test_dead_letter_cycle_drops_the_message(api, connect, name):
    channel = connect(1).channel()
    queues = [name, f"{name}-2"]
    for queue, other in (queues, reversed(queues)):
        channel.queue_declare(queue, durable=True, arguments={
            "x-message-ttl": 50, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": other})
    channel.basic_publish("", name, b"x", PERSISTENT)
    # The message exists for only 100 ms, so polling the lengths could miss it.
    wait_for(lambda: api.get(f"queues/%2F/{queues[1]}").get("messages_ended", {}).get("expired"),
             what="the expiry in the second queue")
    empty = 0

    def is_over():
        nonlocal empty
        empty = empty + 1 if sum(message_count(channel, queue) for queue in queues) == 0 else 0
        return empty == 20

    wait_for(is_over, what="the end of the circle")
    for queue in queues:
        channel.queue_delete(queue)


def test_cc_and_bcc_keys_are_matched_at_every_exchange(connect, name):
    channel = connect(1).channel()
    direct, topic = f"{name}-d", f"{name}-t"
    channel.exchange_declare(direct, "direct")
    channel.exchange_declare(topic, "topic")
    channel.queue_declare(name)
    channel.exchange_bind(topic, direct, "a")
    channel.queue_bind(name, topic, "b")
    channel.basic_publish(direct, "x", b"m", pika.BasicProperties(headers={"CC": ["a"], "BCC": ["b"]}))
    wait_for(lambda: message_count(channel, name) == 1, what="the message")
    channel.queue_delete(name)
    for exchange in (direct, topic):
        channel.exchange_delete(exchange)


def bodies_as_integers(channel, queue):
    return [int(body) for body in drain_bodies(channel, queue)]


def test_returned_message_can_be_resent_with_the_same_publishing_id(connect, name):
    """The queue never stored the returned message, so it is no duplicate even after higher publishing IDs."""
    channel = confirming(connect(1))
    channel.exchange_declare(name)
    channel.queue_declare(name, durable=True)
    channel.queue_bind(name, name, "a")
    for number, key in enumerate("aba"):
        try:
            channel.basic_publish(name, key, b"%d" % number, with_publishing_id(number), mandatory=True)
        except pika.exceptions.UnroutableError:
            assert number == 1
    channel.basic_publish(name, "a", b"1", with_publishing_id(1))
    channel.basic_publish(name, "a", b"1", with_publishing_id(1))
    assert bodies_as_integers(channel, name) == [0, 2, 1]
    channel.queue_delete(name)
    channel.exchange_delete(name)


@pytest.mark.parametrize("closes", ["channel", "connection"])
def test_frames_pipelined_before_a_close_are_processed(connect, name, closes):
    """An asynchronous client sends its frames and the close without waiting for replies."""
    connect(1).channel().queue_declare(name, durable=True)
    wire = open_channel(2)
    close = struct.pack(">H", 200) + short(b"") + b"\0\0\0\0"
    wire.send(
        method(1, 50, 10, b"\0\0" + short(name.encode()) + b"\x02" + long(b"")), *publish_frames(name) * 50,
        method(0, 10, 50, close) if closes == "connection" else method(1, 20, 40, close))
    answers = [struct.unpack(">HH", wire.frame()[2][:4]) for _ in range(2)]
    assert answers == [(50, 11), (10, 51) if closes == "connection" else (20, 41)]
    channel = connect(1).channel()
    wait_for(lambda: message_count(channel, name) == 50, what="all messages")
    channel.queue_delete(name)


def test_channel_close_that_crosses_a_channel_error_is_answered(connect, name):
    """The client may close its channel before it receives the broker's `channel.close`."""
    wire = open_channel(2)
    wire.send(
        method(1, 60, 40, b"\0\0" + short(name.encode()) + short(b"") + b"\0"),
        frame(2, 1, struct.pack(">HHQH", 60, 0, 0, 0)),
        method(1, 20, 40, struct.pack(">H", 200) + short(b"") + b"\0" * 4))
    assert [struct.unpack(">HH", wire.frame()[2][:4]) for _ in range(2)] == [(20, 40), (20, 41)]
    # The channel number is free again.
    wire.send(method(1, 20, 10, short(b"")))
    assert struct.unpack(">HH", wire.frame()[2][:4]) == (20, 11)


def test_publishing_ids_spread_over_two_queues_are_deduplicated_in_both(connect, name):
    channel = confirming(connect(1))
    queues = [f"{name}-{number}" for number in range(2)]
    for queue in queues:
        channel.queue_declare(queue, durable=True)
    for _ in range(2):
        for number in range(1_200):
            channel.basic_publish("", queues[number % 2], b"x", with_publishing_id(number))
    for queue in queues:
        assert message_count(channel, queue) == 600
        channel.queue_delete(queue)


def test_messages_over_the_delivery_limit_do_not_count_towards_max_length(connect, name):
    channel = confirming(connect(1))
    limits = {"x-max-length": 2, "x-overflow": "reject-publish", "x-delivery-limit": 0}
    channel.queue_declare(name, durable=True, arguments=limits)
    for _ in range(2):
        channel.basic_publish("", name, b"poison", PERSISTENT)
        channel.basic_reject(channel.basic_get(name)[0].delivery_tag)
    for _ in range(2):
        channel.basic_publish("", name, b"good", PERSISTENT)
    with pytest.raises(pika.exceptions.NackError):
        channel.basic_publish("", name, b"too much", PERSISTENT)
    assert drain_bodies(channel, name) == [b"good"] * 2
    channel.queue_delete(name)


def test_delayed_message_regains_its_position_when_it_is_due(connect, name):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True)
    delay_properties = pika.BasicProperties(delivery_mode=2, headers={"x-delay": 200})
    for number in range(5):
        channel.basic_publish("", name, b"%d" % number, delay_properties if number == 3 else PERSISTENT)
    wait_for(lambda: message_count(channel, name) == 5, what="the delayed message")
    assert bodies_as_integers(channel, name) == list(range(5))
    channel.queue_delete(name)


def test_dead_letters_that_had_to_wait_keep_their_order(connect, name):
    channel = confirming(connect(1))
    dead = f"{name}-dead"
    channel.exchange_declare(dead)
    channel.queue_declare(dead, durable=True)
    channel.queue_declare(name, durable=True, arguments={
        "x-dead-letter-exchange": dead, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
        "x-dead-letter-routing-key": "k", "x-message-ttl": 100})
    for number in range(30):
        channel.basic_publish("", name, b"%d" % number, PERSISTENT)
    channel.connection.sleep(1.5)
    assert message_count(channel, dead) == 0
    channel.queue_bind(dead, dead, "k")
    wait_for(lambda: message_count(channel, dead) == 30, what="the dead letters")
    assert bodies_as_integers(channel, dead) == list(range(30))
    for queue in (name, dead):
        channel.queue_delete(queue)
    channel.exchange_delete(dead)


def test_auto_delete_does_not_cancel_a_concurrent_new_consumer(connect, name):
    """The last consumer leaves while a new one subscribes. Either the new one is refused, or the queue is kept."""
    leaving, coming = connect(3), connect(2)
    lost = 0
    for number in range(60):
        queue = f"{name}-{number}"
        last = leaving.channel()
        last.queue_declare(queue, durable=True, auto_delete=True)
        last.basic_consume(queue, lambda *_: None)
        owner_channel = confirming(coming)
        cancelled = []
        owner_channel.add_on_cancel_callback(cancelled.append)
        last.close()
        try:
            owner_channel.basic_consume(queue, lambda *_: None)
            owner_channel.basic_publish("", queue, b"x", PERSISTENT, mandatory=True)
            coming.process_data_events(0.05)
            lost += len(cancelled)
            owner_channel.queue_delete(queue)
            owner_channel.close()
        except (pika.exceptions.ChannelClosedByBroker, pika.exceptions.UnroutableError):
            pass
    assert lost == 0
