"""Once a close has been acknowledged, its effects are visible to other connections."""
import json

import pika
import pytest
from amqp10_wire import Wire
from local_cluster import OFFSET, amqp_port, ask, connect, exchange, run
from socket_client import open_socket
from stomp_wire import Stomp, local_port
from traffic import declare, publish

ROUNDS = 200


@pytest.fixture(scope="module", autouse=True)
def several_loops():
    run("Cluster/up", "--fresh", env={"WARREN_EVENT_LOOPS": "4", "WARREN_SHARDS": "4"})


@pytest.fixture(params=[(1, 1), (2, 1), (2, 3)], ids=lambda nodes: "{}-then-{}".format(*nodes))
def nodes(request):
    """The node of the closing client, and the node of the observing client. Node 1 leads the queue."""
    return request.param


@pytest.fixture(params=["channel", "connection"])
def closing_channels(request, nodes):
    """Yields a channel for each round, and a function that closes it or its connection."""
    def rounds():
        if request.param == "channel":
            with connect(nodes[0]) as connection:
                for _ in range(ROUNDS):
                    channel = connection.channel()
                    yield channel, channel.close
        else:
            for _ in range(ROUNDS // 4):
                connection = connect(nodes[0])
                yield connection.channel(), connection.close

    return rounds()


@pytest.fixture
def observer(nodes):
    with connect(nodes[1]) as connection:
        yield connection.channel()


def consume(channel, queue, **options):
    """Bypasses pika's blocking channel, which would cancel its consumers before it closes."""
    channel._impl._send_method(pika.spec.Basic.Consume(queue=queue, consumer_tag="c", nowait=True, **options))
    assert channel.queue_declare(queue, passive=True).method.consumer_count == 1


def test_deliveries_are_requeued_before_close_returns(queue, closing_channels, observer):
    for channel, close in closing_channels:
        channel.basic_publish("", queue, b"held")
        assert channel.basic_get(queue)[2] == b"held"
        close()
        assert observer.basic_get(queue, auto_ack=True)[2] == b"held"


def test_exclusive_consumer_is_removed_before_close_returns(queue, closing_channels, observer):
    for channel, close in closing_channels:
        consume(channel, queue, exclusive=True)
        close()
        observer.basic_cancel(observer.basic_consume(queue, print, exclusive=True))


@pytest.mark.parametrize("nodes", [(1, 1), (2, 2)], ids=["leader", "follower"])
def test_publishes_are_visible_on_the_same_node_after_close(queue, closing_channels, observer):
    for channel, close in closing_channels:
        channel.basic_publish("", queue, b"sent")
        close()
        assert observer.basic_get(queue, auto_ack=True)[2] == b"sent"


@pytest.mark.parametrize("durable", [False, True], ids=["local", "replicated"])
@pytest.mark.parametrize("same_queue", [False, True], ids=["other-queue", "same-queue"])
def test_auto_delete_does_not_remove_objects_declared_after_close(cluster, nodes, durable, same_queue):
    with connect(nodes[0]) as first, connect(nodes[1]) as second:
        for number in range(30):
            channel = (first, second)[number % 2].channel()
            name = "replies" if same_queue else f"replies-{number}"
            channel.exchange_declare("passing", "fanout", auto_delete=True)
            channel.queue_declare(name, durable=durable, auto_delete=True)
            channel.queue_bind(name, "passing")
            consume(channel, name)
            channel.exchange_declare("passing", passive=True)
            channel.close()


def test_auto_delete_queue_can_be_redeclared_with_other_arguments_after_close(cluster, nodes):
    with connect(nodes[0]) as first, connect(nodes[1]) as second:
        for number in range(30):
            channel = (first, second)[number % 2].channel()
            channel.queue_declare("changing", auto_delete=True, arguments={"x-max-length": number})
            consume(channel, "changing")
            channel.close()


@pytest.mark.parametrize("closed", ["end", "close"])
def test_amqp10_deliveries_are_requeued(queue, nodes, observer, closed):
    for _ in range(ROUNDS // 4):
        observer.basic_publish("", queue, b"held")
        with open_socket(amqp_port(nodes[0]), 10) as stream:
            wire = Wire(stream).log_in()
            wire.begin().receiver(f"/queues/{queue}", credit=1).receive()
            wire.send(closed)
            wire.expect(closed)
            assert observer.basic_get(queue, auto_ack=True)[2] == b"held"


def test_stomp_deliveries_are_requeued(queue, nodes, observer):
    for _ in range(ROUNDS // 4):
        observer.basic_publish("", queue, b"held")
        client = Stomp.open(local_port(61612, nodes[0], OFFSET)).login()
        client.subscribe(f"/amq/queue/{queue}", ack="client")
        client.message()
        client.disconnect()
        assert observer.basic_get(queue, auto_ack=True)[2] == b"held"


def test_close_still_waits_for_requeueing_while_a_new_replica_is_down(cluster):
    declare(1, "growing", arguments={"x-quorum-initial-group-size": 1})
    replica = json.dumps({"node": ask("nodes", 1)[2]["name"]}).encode()
    run("Cluster/node", 3, "stop")
    assert exchange(1, "queues/quorum/%2F/growing/replicas/add", replica)[0] < 300
    with connect(2) as first, connect(1) as second:
        observer = second.channel()
        for _ in range(ROUNDS):
            channel = first.channel()
            channel.basic_publish("", "growing", b"held")
            assert channel.basic_get("growing")[2] == b"held"
            channel.close()
            assert observer.basic_get("growing", auto_ack=True)[2] == b"held"


def test_a_channel_number_can_be_used_again_without_waiting(queue):
    publish(1, queue, 1)
    with open_socket(amqp_port(2), 10) as stream:
        wire = Wire(stream).log_in()
        wire.begin().receiver(f"/queues/{queue}", credit=1).receive()
        with wire.one_write():
            wire.send("end")
            wire.send("begin", next_outgoing_id=0, incoming_window=1, outgoing_window=1)
        wire.expect("begin")
        assert [frame.kind for frame in wire.kept] == ["end"]
