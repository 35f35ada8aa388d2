"""A commit is atomic, and dead letters and moved messages arrive exactly once, whichever client or node fails."""
import json
import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from channels import confirming, publish_in_transaction
from cluster_state import leader as leader_of
from local_cluster import NODES, ask, connect, ensure_up, run, wait_for, warren


def queue_length(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def test_commit_completes_after_its_client_disconnects(queue):
    result = f"{queue}-result"
    with connect(1) as connection:
        watcher = confirming(connection)
        watcher.queue_declare(result, durable=True)
        for done in range(1, 6):
            watcher.basic_publish("", queue, b"job")
            worker = connect(2)
            channel = worker.channel()
            channel.tx_select()
            delivery = channel.basic_get(queue)[0]
            assert not delivery.redelivered
            channel.basic_publish("", result, b"result")
            channel.basic_ack(delivery.delivery_tag)
            stream = worker._impl._transport._sock
            stream.sendall(pika.frame.Method(channel.channel_number, pika.spec.Tx.Commit()).marshal())
            stream.shutdown(socket.SHUT_RDWR)
            wait_for(lambda done=done: queue_length(watcher, result) == done)
            wait_for(lambda: ask(f"queues/%2F/{queue}")["messages"] == 0, what="the acknowledgement")
        watcher.queue_delete(result)


@pytest.mark.parametrize("size", [10, 600_000, 1_500_000])
@pytest.mark.parametrize("limit", ["x-max-length", "x-max-length-bytes"])
def test_queue_refuses_its_part_of_a_transaction_atomically(queue, limit, size):
    name = f"{queue}-limited"
    arguments = {limit: 3 * size if limit.endswith("bytes") else 3, "x-overflow": "reject-publish"}
    with connect(1) as connection:
        connection.channel().queue_declare(name, durable=True, arguments=arguments)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            publish_in_transaction(connection, name, [bytes(size)] * 5)
        publish_in_transaction(connection, name, [bytes(size)] * 3)
        assert connection.channel().queue_delete(name).method.message_count == 3


@pytest.mark.parametrize("count, kills", [(15_000, 3), pytest.param(100_000, 20, marks=pytest.mark.long)])
def test_dead_letters_arrive_once_and_in_order_through_kills(queue, count, kills):
    source, per_kill = f"{queue}-source", count // kills
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
    with connect(1) as connection:
        connection.channel().queue_declare(source, durable=True, arguments=arguments)
    for kill in range(kills):
        leader = wait_for(lambda: ask(f"queues/%2F/{source}").get("leader"))
        # Most kills hit the node that forwards the dead letters.
        victim = int(leader.split("@")[0].split("-")[1]) if kill % 4 != 3 else NODES[kill % len(NODES)]
        with connect(victim % len(NODES) + 1) as connection:
            channel = connection.channel()
            channel.tx_select()
            for number in range(kill * per_kill, (kill + 1) * per_kill):
                channel.basic_publish("", source, b"%d" % number, pika.BasicProperties(expiration="0"))
            pid = int(run("Cluster/node", victim, "pid").stdout)
            channel.tx_commit()
            wait_for(lambda kill=kill, channel=channel: queue_length(channel, queue) > kill * per_kill)
            os.kill(pid, signal.SIGKILL)
            wait_for(lambda kill=kill, channel=channel: queue_length(channel, queue) >= (kill + 1) * per_kill)
        wait_for(lambda victim=victim: run("Cluster/node", victim, "pid", check=False).returncode)
        run("Cluster/node", victim, "start")
    wait_for(lambda: (found := ask(f"queues/%2F/{source}")).get("messages") == found.get("messages_dlx") == 0)
    with connect(1) as connection:
        channel = connection.channel()
        channel.queue_delete(source)
        assert queue_length(channel, queue) == count
        deliveries = channel.consume(queue, auto_ack=True)
        assert [int(next(deliveries)[2]) for _ in range(count)] == list(range(count))


@pytest.mark.parametrize("count, kills", [(10_000, 2), pytest.param(100_000, 20, marks=pytest.mark.long)])
def test_move_delivers_once_and_in_order_when_its_node_is_killed(queue, count, kills):
    source = f"{queue}-source"
    with connect(2) as connection:
        channel = connection.channel()
        channel.queue_declare(source, durable=True)
        for number in range(count):
            channel.basic_publish("", source, b"%d" % number)
        wait_for(lambda: queue_length(channel, source) == count)
    for kill in range(kills):
        # The killed node runs the move. It also has the source's leader, the destination's leader, or just a replica.
        victim = [leader_of(source), leader_of(queue), NODES[kill // 3 % len(NODES)]][kill % 3]
        pid = int(run("Cluster/node", victim, "pid").stdout)
        with connect(victim % len(NODES) + 1) as connection, ThreadPoolExecutor() as pool:
            channel = connection.channel()
            watched_queue = [source, queue][kill % 2]
            before = queue_length(channel, watched_queue)
            request = json.dumps({"destination": queue, "count": count // kills}).encode()
            running = pool.submit(ask, f"queues/%2F/{source}/messages/move", victim, request)
            while queue_length(channel, watched_queue) == before and not running.done():
                pass
            os.kill(pid, signal.SIGKILL)
            page = f"queues/%2F/{source}/messages?count=1"
            wait_for(lambda channel=channel, page=page, victim=victim: (
                ask(page, victim % len(NODES) + 1)["total"] == queue_length(channel, source)
                == count - queue_length(channel, queue)
            ), 30, "the end of the move")
        run("Cluster/node", victim, "kill", check=False)
        ensure_up()
    warren("queue", "move", source, "--to", queue, "--all")
    with connect(1) as connection:
        channel = connection.channel()
        assert (channel.queue_delete(source).method.message_count, queue_length(channel, queue)) == (0, count)
        deliveries = channel.consume(queue, auto_ack=True)
        assert [int(next(deliveries)[2]) for _ in range(count)] == list(range(count))


def test_a_consumer_that_does_not_read_loses_its_groups_after_the_timeout(queue):
    name = f"{queue}-grouped"
    with connect(1) as connection:
        channel = confirming(connection)
        arguments = {"x-group-by": "header:key", "x-consumer-timeout": 1_000}
        channel.queue_declare(name, durable=True, arguments=arguments)
        stalled_connection = connect(1)
        stalled_connection.channel().basic_consume(name, lambda *_: None, auto_ack=True)
        for number in range(200):
            channel.basic_publish("", name, bytes(100_000), pika.BasicProperties(headers={"key": number % 5}))
        channel.basic_consume(name, lambda *_: None, auto_ack=True)
        wait_for(
            lambda: connection.process_data_events(0.1) or queue_length(channel, name) == 0, what="the other consumer")
        channel.queue_delete(name)
        stalled_connection._impl._transport._sock.close()
