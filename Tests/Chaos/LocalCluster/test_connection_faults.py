"""Faults on client connections, injected on demand by a user without root."""
import socket
import time

import pika
import pytest
from local_cluster import wait_for
from ordinary_user import OWN_OFFSET, new_user
from stomp_wire import local_port


@pytest.fixture(scope="module")
def user():
    with new_user() as account:
        account.warren("local", "up", "--nodes", 1)
        assert "--relay-clients" in account.warren("chaos", "reset", status=1)
        account.warren("local", "up", "--relay-clients")
        yield account


def connect(name, **options):
    """Returns a channel with confirms, and declares a queue that is named after the connection."""
    channel = pika.BlockingConnection(pika.ConnectionParameters(
        "127.0.0.1", 5672 + OWN_OFFSET, client_properties={"connection_name": name}, **options)).channel()
    channel.queue_declare(name, durable=True)
    channel.confirm_delivery()
    return channel


def test_a_reset_hits_only_the_chosen_client(user):
    target_connection, other = connect("chosen"), connect("other")
    assert user.warren("chaos", "reset", "--client", "CHOSEN") == "Reset chosen on node 1.\n"
    with pytest.raises(pika.exceptions.StreamLostError, match="reset"):
        target_connection.basic_get("chosen")
    other.basic_publish("", "other", b"x" * 3_000_000)
    assert other.basic_get("other")[2] == b"x" * 3_000_000
    assert "no client named 'nobody'" in user.warren("chaos", "reset", "--client", "nobody", status=1)


def test_a_client_that_closes_its_half_gets_the_answer_and_no_reset(user):
    for _ in range(20):
        with socket.create_connection(("127.0.0.1", 5672 + OWN_OFFSET), timeout=30) as client:
            client.sendall(b"AMQP\x00\x00\x09\x01")
            client.recv(1, socket.MSG_PEEK)
            client.shutdown(socket.SHUT_WR)
            assert b"PLAIN" in client.makefile("rb").read()


def test_a_message_whose_confirm_is_lost_is_stored(user):
    channel = connect("unconfirmed")
    user.warren("chaos", "lose-confirms")
    channel.queue_declare("unconfirmed", passive=True)
    with pytest.raises(pika.exceptions.StreamLostError):
        channel.basic_publish("", "unconfirmed", b"stored")
    assert connect("unconfirmed").basic_get("unconfirmed")[2] == b"stored"


def test_message_whose_acknowledgement_is_lost_is_redelivered(user):
    channel = connect("twice")
    channel.basic_publish("", "twice", b"job")
    method, _, _ = channel.basic_get("twice")
    user.warren("chaos", "lose-acks", 1)
    with pytest.raises(pika.exceptions.StreamLostError):
        channel.basic_ack(method.delivery_tag)
        channel.basic_get("twice")
    method, _, body = next(connect("twice").consume("twice", inactivity_timeout=30))
    assert (method.redelivered, body) == (True, b"job")


def test_blocked_publisher_is_notified_and_does_not_time_out(user):
    channel, events = connect("blocked", heartbeat=2), []
    channel.connection.add_on_connection_blocked_callback(lambda *_: events.append("blocked"))
    channel.connection.add_on_connection_unblocked_callback(lambda *_: events.append("unblocked"))
    with user.start("chaos", "block", "--client", "blocked", "--for", 6) as fault:
        wait_for(lambda: channel.connection.process_data_events(0) or events)
        channel.basic_publish("", "blocked", b"late")
        channel.connection.process_data_events(0)
        assert events == ["blocked", "unblocked"] and fault.wait(30) == 0
    assert channel.basic_get("blocked")[2] == b"late"


@pytest.mark.parametrize("fault, body", [
    (["latency", "--by", "250ms"], b"small"), (["bandwidth", "--limit", "100kB/s"], b"x" * 100_000)], ids=lambda _: "")
def test_slow_connection_is_delayed_and_loses_nothing(user, fault, body):
    channel = connect(fault[0])
    user.warren("chaos", *fault, "--client", fault[0])
    began = time.monotonic()
    channel.basic_publish("", fault[0], body)
    assert time.monotonic() - began >= 0.5
    assert "clients' connections" in user.warren("chaos", "heal")
    assert channel.basic_get(fault[0])[2] == body


def test_silenced_stomp_connection_continues_after_healing(user):
    with socket.create_connection(("127.0.0.1", local_port(61612, 1, OWN_OFFSET)), timeout=30) as client:
        client.sendall(b"CONNECT\nlogin:guest\npasscode:guest\n\n\0")
        assert client.recv(4096).startswith(b"CONNECTED")
        user.warren("chaos", "silence", "--client", "stomp")
        client.sendall(b"SEND\ndestination:/amq/queue/silent\nreceipt:1\n\nheld\0")
        assert connect("silent").basic_get("silent")[2] is None
        assert "clients' connections" in user.warren("chaos", "heal")
        assert b"RECEIPT" in client.recv(4096)


def test_a_node_that_is_down_refuses_connections_and_the_relay_can_be_removed(user):
    channel = connect("down")
    user.warren("chaos", "kill-node", 1)
    with pytest.raises(pika.exceptions.StreamLostError):
        channel.basic_get("down")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", 5672 + OWN_OFFSET))
    user.warren("chaos", "heal")
    connect("down")
    user.warren("local", "up", "--no-relay-clients")
    connect("down")
    assert not any("relay" in words for words in user.processes().values())
