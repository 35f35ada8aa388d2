"""A commit that waits for an unavailable queue completes after its client has disconnected.

The client's other unacknowledged messages are requeued without waiting for the commit.
"""
import time

import pika
import pytest
from amqp10_wire import ACCEPTED, Wire, composite, encode
from channels import confirming, message_count
from local_cluster import OFFSET, amqp_port, ask, connect, run, wait_for
from proton import Described, ulong
from socket_client import open_socket
from stomp_wire import Stomp, local_port


def commit_over_amqp091(jobs, results):
    connection = connect(1)
    channel = connection.channel()
    channel.tx_select()
    first, _ = channel.basic_get(jobs)[0], channel.basic_get(jobs)
    channel.basic_publish("", results, b"result")
    channel.basic_ack(first.delivery_tag)
    stream = connection._impl._transport._sock
    stream.sendall(pika.frame.Method(channel.channel_number, pika.spec.Tx.Commit()).marshal())
    return stream


def commit_over_amqp10(jobs, results):
    wire = Wire(open_socket(amqp_port(1), 15))
    session = wire.log_in().begin()
    coordinator = session.sender(None, target=composite("coordinator", capabilities="amqp:local-transactions"))

    def request(kind, **fields):
        return coordinator.start(encode(Described(ulong(0x77), composite(kind, **fields))))

    receiver = session.receiver(f"/queues/{jobs}", credit=2)
    first, _ = receiver.receive(), receiver.receive()
    txn_id = session.disposition(request("declare")).state.txn_id
    session.sender(f"/queues/{results}").outcome(b"result", state=composite("transactional_state", txn_id=txn_id))
    session.settle(first.delivery_id, state=composite("transactional_state", txn_id=txn_id, outcome=ACCEPTED))
    request("discharge", txn_id=txn_id, fail=False)
    return wire


def commit_over_stomp(jobs, results):
    client = Stomp.open(local_port(61612, 1, OFFSET)).login()
    client.subscribe(f"/amq/queue/{jobs}", ack="client-individual", prefetch_count=2)
    first, _ = client.messages(2)
    client.send("BEGIN", transaction="t")
    client.send("SEND", destination=f"/amq/queue/{results}", body=b"result", transaction="t")
    client.send("ACK", id=first["ack"], transaction="t")
    client.send("COMMIT", transaction="t", receipt="commit")
    return client


@pytest.mark.parametrize("commit", [commit_over_amqp091, commit_over_amqp10, commit_over_stomp])
def test_pending_commit_completes_after_its_client_disconnects(queue, commit):
    results = f"{queue}-results"
    with connect(3) as connection:
        arguments = {"x-queue-leader-locator": "client-local", "x-quorum-initial-group-size": 1}
        connection.channel().queue_declare(results, durable=True, arguments=arguments)
    with connect(2) as connection:
        watcher = confirming(connection)
        for body in b"committed", b"held":
            watcher.basic_publish("", queue, body)
        run("Cluster/node", 3, "pause")
        try:
            client = commit(queue, results)
            # The client disconnects during its commit. The queue stays unavailable for longer than the close timeout.
            time.sleep(1)
            client.close()
            wait_for(lambda: message_count(watcher, queue), seconds=4, what="the other job")
            time.sleep(6)
            assert message_count(watcher, queue) == 1
        finally:
            run("Cluster/node", 3, "resume")
        wait_for(lambda: message_count(watcher, results) == 1, what="the result")
        wait_for(lambda: ask(f"queues/%2F/{queue}")["messages_unacknowledged"] == 0, what="the acknowledgement")
        _, properties, body = watcher.basic_get(queue, auto_ack=True)
        assert (body, properties.headers.get("x-delivery-count"), message_count(watcher, queue)) == (b"held", 1, 0)
        watcher.queue_delete(results)
