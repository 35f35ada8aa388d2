"""A transaction that spans many log entries is whole in each queue."""
import os
import pathlib
import re
import signal

import pika
import pytest
from amqp10_wire import Wire, composite, encode
from channels import message_count, publish_in_transaction
from cluster_state import leader as leader_of
from local_cluster import NODES, OFFSET, amqp_port, connect, ensure_up, run, wait_for
from proton import Described, ulong
from socket_client import open_socket
from stomp_wire import Stomp, local_port

BODIES = [b"%03d" % number + bytes([number % 251]) * (100_000 + number) for number in range(400)]


def commit_over_amqp091(node, queue):
    connection = connect(node)
    channel = connection.channel()
    channel.tx_select()
    for body in BODIES:
        channel.basic_publish("", queue, body)
    commit = pika.frame.Method(channel.channel_number, pika.spec.Tx.Commit())
    connection._impl._transport._sock.sendall(commit.marshal())
    return connection


def commit_over_amqp10(node, queue):
    """The messages come through two sessions."""
    wire = Wire(open_socket(amqp_port(node), 15)).log_in()
    sessions = [wire.begin(), wire.begin()]
    coordinator = sessions[0].sender(None, target=composite("coordinator", capabilities="amqp:local-transactions"))

    def request(kind, **fields):
        return coordinator.start(encode(Described(ulong(0x77), composite(kind, **fields))))

    txn_id = sessions[0].disposition(request("declare")).state.txn_id
    senders = [session.sender(f"/queues/{queue}") for session in sessions]
    for number, body in enumerate(BODIES):
        senders[number // 200].outcome(body, state=composite("transactional_state", txn_id=txn_id))
    request("discharge", txn_id=txn_id, fail=False)
    return wire


def commit_over_stomp(node, queue):
    client = Stomp.open(local_port(61612, node, OFFSET)).login()
    client.send("BEGIN", transaction="t")
    for body in BODIES:
        client.send("SEND", destination=f"/amq/queue/{queue}", body=body, transaction="t", content_length=len(body))
    client.send("COMMIT", transaction="t")
    return client


def process_of(node):
    return int(run("Cluster/node", node, "pid").stdout)


def bytes_read(pid):
    return int(re.search(r"rchar: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text())[1])


def receive(channel, queue, count, **arguments):
    channel.basic_qos(prefetch_count=50)
    bodies = []
    for method, _, body in channel.consume(queue, arguments=arguments, inactivity_timeout=30):
        assert method, f"only {len(bodies)} messages came"
        channel.basic_ack(method.delivery_tag)
        bodies.append(body)
        if len(bodies) == count:
            return bodies


@pytest.mark.parametrize("commit, kind, victim", [
    (commit_over_amqp091, "quorum", "client"), (commit_over_amqp091, "quorum", "leader"),
    (commit_over_stomp, "stream", "client"), (commit_over_amqp10, "stream", "leader")])
def test_a_kill_during_the_commit_leaves_all_messages_or_none(queue, commit, kind, victim):
    name = f"{queue}-{kind}"
    with connect(1) as connection:
        connection.channel().queue_declare(name, durable=True, arguments={"x-queue-type": kind})
    leader = leader_of(name)
    client_node, survivor = (node for node in NODES if node != leader)
    victim_pid, survivor_pid = process_of(leader if victim == "leader" else client_node), process_of(survivor)
    with connect(survivor) as connection:
        channel = connection.channel()
        before = bytes_read(survivor_pid)
        client = commit(client_node, name)
        wait_for(lambda: bytes_read(survivor_pid) > before + 3_000_000, what="the first batches")
        os.kill(victim_pid, signal.SIGKILL)
        counts = {message_count(channel, name)}
        ensure_up()
        if victim == "leader":
            wait_for(lambda: counts.add(message_count(channel, name)) or len(BODIES) in counts, what="the commit")
        counts.add(count := message_count(channel, name))
        assert counts <= {0, len(BODIES)}
        publish_in_transaction(connection, name, [b"next"])
        arguments = {"x-stream-offset": "first"} if kind == "stream" else {}
        assert receive(channel, name, count + 1, **arguments) == [*BODIES[:count], b"next"]
        channel.queue_delete(name)
    del client


@pytest.mark.parametrize("is_delayed", [False, True], ids=["exclusive", "delayed"])
def test_node_local_and_delay_queues_take_a_large_transaction(queue, is_delayed):
    with connect(1) as publisher, connect(2) as subscriber:
        channel = subscriber.channel()
        kind, arguments = ("x-delayed-message", {"x-delayed-type": "fanout"}) if is_delayed else ("fanout", {})
        channel.exchange_declare(queue, kind, durable=True, arguments=arguments)
        name = channel.queue_declare("", exclusive=True).method.queue
        channel.queue_bind(name, queue)
        transaction = publisher.channel()
        transaction.tx_select()
        properties = pika.BasicProperties(headers={"x-delay": 1} if is_delayed else None)
        for body in BODIES[:40]:
            transaction.basic_publish(queue, "", body, properties)
        transaction.tx_commit()
        assert receive(channel, name, 40) == BODIES[:40]
        channel.exchange_delete(queue)
