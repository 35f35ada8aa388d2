"""Streams over AMQP 0-9-1 when their leader is killed, and during a disk alarm."""
import threading

from channels import confirming
from cluster_state import alarmed
from local_cluster import CLUSTER, ask, connect, exchange, run, wait_for
from traffic import declare

COUNT = 1_500


def declare_stream(name, **arguments):
    """Node 1 leads the stream."""
    declare(1, name, arguments={"x-queue-type": "stream", **arguments})


def read(node, name, count):
    """Yields the offsets and the bodies of a stream's first messages."""
    with connect(node) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=50)
        deliveries = channel.consume(name, arguments={"x-stream-offset": "first"}, inactivity_timeout=20)
        for _ in range(count):
            method, properties, body = next(deliveries)
            assert method, "no message came"
            channel.basic_ack(method.delivery_tag)
            yield properties.headers["x-stream-offset"], int(body)


def test_a_killed_leader_leaves_no_gap_and_no_duplicate(alone):
    declare_stream("log")
    killed = threading.Event()

    def publish():
        with connect(2) as connection:
            channel = confirming(connection)
            for number in range(COUNT):
                # However fast the publisher is, some messages have to go through the new leader.
                if number == COUNT - 100:
                    killed.wait(30)
                channel.basic_publish("", "log", b"%d" % number)

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    seen = []
    for message in read(3, "log", COUNT):
        seen.append(message)
        if len(seen) == 100:
            run("Cluster/node", 1, "kill")
            killed.set()
    publisher.join(30)
    assert seen == [(number, number) for number in range(COUNT)]
    run("Cluster/node", 1, "start")
    assert list(read(1, "log", COUNT)) == seen
    with connect(1) as connection:
        assert connection.channel().queue_declare("log", passive=True).method.message_count == COUNT


def test_retention_continues_during_a_disk_alarm(alone):
    declare_stream("log")
    with connect(1) as connection:
        channel = confirming(connection)
        for number in range(20):
            channel.basic_publish("", "log", b"%d" % number)
    run("Cluster/node", 2, "stop")
    with open(CLUSTER / "node-2" / "warren.conf", "a") as file:
        file.write("\ndisk_free_limit.absolute = 1PB\n")
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: alarmed(1), what="the alarm on node 1")
    wait_for(lambda: ask("queues/%2F/log", 1).get("messages") == 20, what="the full stream")
    policy = b'{"pattern": "^log$", "apply-to": "streams", "definition": {"max-age": "1s"}}'
    assert exchange(1, "policies/%2F/short", policy, "PUT")[0] == 201
    wait_for(lambda: ask("queues/%2F/log", 1).get("messages") == 0, what="an empty stream")
    assert alarmed(1)
