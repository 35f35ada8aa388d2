"""A client cannot tell which event loop serves it. Connections that stay open are spread over all four loops."""
import collections
import contextlib
import json
import os
import pathlib
import socket

import pytest
from amqp10_wire import Wire
from cluster_state import alarmed, leader, members
from local_cluster import OFFSET, amqp_port, ask, connect, exchange, run, wait_for, warren
from proton import Message
from protocols import AMQPClient, publish
from socket_client import open_socket
from stomp_wire import local_port
from traffic import count, declare

LOOPS = 4


@pytest.fixture(autouse=True)
def several_loops(monkeypatch):
    monkeypatch.setenv("WARREN_EVENT_LOOPS", str(LOOPS))
    monkeypatch.setenv("WARREN_SHARDS", "4")


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def client(stack, node):
    return AMQPClient(stack.enter_context(open_socket(amqp_port(node), 5))).log_in()


def declare_on(queue, nodes):
    """Declares a queue with replicas on these nodes. The last node is the leader."""
    declare(nodes[-1], queue, arguments={"x-quorum-initial-group-size": 1})
    names = {node["id"]: node["name"] for node in ask("nodes", 1)}
    for node in nodes[:-1]:
        replica = json.dumps({"node": names[node]}).encode()
        assert exchange(1, f"queues/quorum/%2F/{queue}/replicas/add", replica)[0] < 300
    wait_for(lambda: members(queue) == dict.fromkeys(nodes, "voter"), what="the members")
    assert leader(queue) == nodes[-1]


def test_no_loop_places_a_queue_on_a_node_with_an_alarm(new_cluster, stack):
    new_cluster(5)
    run("Cluster/node", 5, "stop")
    run("Cluster/node", 5, "start", env={"WARREN_DISK_FREE_LIMIT_ABSOLUTE": "1PB"})
    wait_for(lambda: alarmed(1), what="the alarm")
    for number in range(3 * LOOPS):
        client(stack, 1).declare(f"q{number}")
    assert [name for queue in ask("queues", 1) for name in queue["members"] if name.startswith("warren-5")] == []


def reported_leader(stack, node, queue):
    session = Wire(stack.enter_context(open_socket(amqp_port(node), 5))).log_in().begin()
    replies = session.receiver("/management", credit=1, name="pair")
    request = Message(id=1, address=f"/queues/{queue}", subject="GET", reply_to="$me", body=None)
    session.sender("/management", name="pair").start(bytes(request.encode()) + b"\0\x53\x77\x40", settled=True)
    return replies.receive().message.body["leader"].split("@")[0]


def test_every_loop_finds_the_leader(new_cluster, stack):
    new_cluster(5)
    declare_on("orders", [1, 4, 5])
    assert [reported_leader(stack, 2, "orders") for _ in range(LOOPS)] == ["warren-5"] * LOOPS
    warren("drain", node=5)
    successor = leader("orders")
    assert [reported_leader(stack, 4, "orders") for _ in range(LOOPS)] == [f"warren-{successor}"] * LOOPS


def test_publishes_bypass_a_replica_that_knows_no_leader(new_cluster, stack):
    new_cluster(5)
    declare_on("orders", [1, 4, 5])
    stack.callback(run, "Chaos/heal")
    for other in (4, 5):
        run("Chaos/partition", 1, "--from", other)
    wait_for(lambda: len(ask("nodes", 2)[0].get("not_linked", [])) == 2, what="the cuts")
    for _ in range(LOOPS):
        publish(client(stack, 2), "orders", b"confirmed")


def test_buffer_limit_for_a_paused_nodes_queues_is_not_divided_among_the_loops(new_cluster):
    new_cluster(3, settings={"vm_memory_high_watermark.absolute": "4GiB"})
    with connect(3) as subscriber, connect(1) as publisher:
        channel = subscriber.channel()
        queues = [channel.queue_declare("", exclusive=True).method.queue for _ in range(8)]
        for queue in queues:
            channel.queue_bind(queue, "amq.fanout")
        sender = publisher.channel()
        sender.queue_declare("witness", durable=True)
        sender.queue_bind("witness", "amq.fanout")
        run("Cluster/node", 3, "pause")
        try:
            # The first message is confirmed when publishers have stopped waiting for the node.
            confirming = publisher.channel()
            confirming.confirm_delivery()
            confirming.basic_publish("amq.fanout", "", b"first")
            for _ in range(383):
                sender.basic_publish("amq.fanout", "", os.urandom(16 << 10))
            wait_for(lambda: count(2, "witness") == 384, what="the publisher to go on")
        finally:
            run("Cluster/node", 3, "resume")
        wait_for(lambda: [channel.queue_declare(queue, passive=True).method.message_count for queue in queues]
                 == [384] * 8, seconds=10, what="all messages in all queues")


def watched_sockets(pid):
    """Counts the descriptors of each of the process's epoll instances. Each event loop has one."""
    counts = collections.Counter()
    for info in pathlib.Path(f"/proc/{pid}/fdinfo").iterdir():
        with contextlib.suppress(OSError):
            counts[info.name] = info.read_text().count("tfd:")
    return counts


def test_health_checks_on_another_port_do_not_unbalance_the_loops(new_cluster, stack):
    new_cluster(1)
    pid = int(run("Cluster/node", 1, "pid").stdout)
    before = watched_sockets(pid)
    for number in range(3 * LOOPS):
        with socket.create_connection(("127.0.0.1", local_port(61612, 1, OFFSET))) as check:
            check.shutdown(socket.SHUT_WR)
            assert check.recv(1) == b""
        wait_for(lambda open=number: sum((watched_sockets(pid) - before).values()) == open, what="the check's end")
        client(stack, 1)
    assert list((watched_sockets(pid) - before).values()) == [3] * LOOPS
