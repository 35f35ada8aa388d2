"""Cluster behaviour that is the same for every protocol. Tests/Clients/Protocols/test_contract.py has the rest."""
import contextlib
import json
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster_state import alarmed, leader
from local_cluster import NODES, ask, ensure_up, exchange, is_healthy, run, wait_for
from local_mqtt import store_leader
from protocols import PROTOCOLS, EndedByServer, is_silent, publish

pytest_plugins = ["protocols"]

# For behaviour that does not depend on the transport.
websockets_are_long = pytest.mark.parametrize("protocol", [
    pytest.param(each, id=each.name, marks=[pytest.mark.long] if each.name.startswith("web-") else [])
    for each in PROTOCOLS])


@pytest.fixture(scope="module")
def fresh_cluster_afterwards():
    """Replaces the cluster afterwards, because other tests do not expect the MQTT store that these tests create."""
    ensure_up()
    yield
    run("Cluster/up", "--fresh")


@pytest.fixture
def queue(fresh_cluster_afterwards, protocol, log_in):
    """Like the shared fixture, but it starts the cluster only once for each test."""
    wait_for(is_healthy, what="a healthy cluster")
    name = f"contract-{uuid.uuid4().hex[:8]}"
    assert exchange(1, f"queues/%2F/{name}", json.dumps(protocol.queue).encode(), "PUT")[0] == 201
    if protocol.is_mqtt:
        # The queue gets a copy of each message that MQTT clients publish, and nobody consumes it.
        assert exchange(1, f"bindings/%2F/e/amq.topic/q/{name}", json.dumps({"routing_key": name}).encode())[0] == 201
        log_in(1).declare(name)
    yield name
    ensure_up()
    exchange(1, f"queues/%2F/{name}", method="DELETE")


@pytest.fixture
def log_in(open_client, protocol):
    return lambda node: open_client(protocol.local_port(node)).log_in()


@websockets_are_long
def test_clients_of_other_nodes_lose_nothing_when_the_leader_is_killed(queue, log_in, protocol):
    victim = store_leader() if protocol.is_mqtt else leader(queue)
    publisher, consumer = (log_in(node) for node in NODES if node != victim)
    consumer.subscribe(queue, prefetch=50)
    bodies = [b"%d" % number for number in range(600)]
    publish(publisher, queue, *bodies[:200])
    unacked = [consumer.receive() for _ in range(50)]
    # These publishes are certain to be unconfirmed when the leader dies.
    run("Cluster/node", victim, "pause")
    for body in bodies[200:400]:
        publisher.send(queue, body)
    run("Cluster/node", victim, "kill")
    publish(publisher, queue, *bodies[400:])
    for delivery in unacked:
        consumer.acknowledge(delivery)
    received = [delivery.body for delivery in unacked]
    while len(received) < len(bodies):
        delivery = consumer.receive()
        consumer.acknowledge(delivery)
        received.append(delivery.body)
    assert received == bodies
    survivor, remaining_count = leader(queue), len(bodies) if protocol.is_stream or protocol.is_mqtt else 0
    wait_for(lambda: ask(f"queues/%2F/{queue}", survivor).get("messages") == remaining_count, what="the queue's length")


@websockets_are_long
def test_an_alarm_blocks_only_publishers_until_it_ends(queue, log_in):
    publisher, consumer = log_in(1), log_in(2)
    publish(publisher, queue, b"before")
    run("Cluster/node", 3, "stop")
    run("Cluster/node", 3, "start", "--no-wait", env={"WARREN_DISK_FREE_LIMIT_ABSOLUTE": "1PB"})
    try:
        wait_for(lambda: alarmed(1) and alarmed(2), what="the alarm")
        # A connection is blocked once it has published, so the first messages may still be confirmed.
        sent = [b"before"]
        while len(sent) == 1 or not is_silent(publisher, publisher.await_confirms):
            assert len(sent) < 5, "the publisher is not blocked"
            sent.append(b"during %d" % len(sent))
            publisher.send(queue, sent[-1])
        consumer.subscribe(queue, prefetch=1)
        delivery = consumer.receive()
        consumer.acknowledge(delivery)
    finally:
        run("Cluster/node", 3, "kill")
    publisher.await_confirms()
    received = [delivery.body]
    for _ in sent[1:]:
        delivery = consumer.receive()
        consumer.acknowledge(delivery)
        received.append(delivery.body)
    assert received == sent


def test_drained_node_disconnects_and_refuses_clients_until_revived(queue, log_in, protocol):
    client = log_in(3)
    client.subscribe(queue)
    publish(client, queue, b"unacknowledged")
    client.receive()
    try:
        # The request is answered when the clients have left.
        with ThreadPoolExecutor() as background:
            drain_future = background.submit(exchange, 3, "maintenance/drain", b"{}")
            with pytest.raises(
                    EndedByServer, match=protocol.reason("CONNECTION_FORCED", "closed", "code 0x(8B|98|9C)")):
                client.receive()
            client.stream.close()
        assert drain_future.result()[0] < 300
        with pytest.raises(ConnectionRefusedError):
            log_in(3)
        successor = log_in(1)
        successor.subscribe(queue)
        assert successor.receive()[:2] == (b"unacknowledged", protocol.marks_redeliveries)
    finally:
        assert exchange(3, "maintenance/revive", b"{}")[0] < 300

    def log_in_once_it_listens():
        with contextlib.suppress(ConnectionRefusedError):
            return log_in(3)

    publish(wait_for(log_in_once_it_listens, what="the listener"), queue, b"revived")
    assert successor.receive().body == b"revived"
