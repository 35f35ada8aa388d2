"""Messages stay on time, and reach their queues, when clocks are wrong, are set back or stand still."""
import datetime
import json
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import time

import amqp
import pika
import pytest

from channels import confirming
from cluster_state import leader
from leader_faults import pid_of
from local_cluster import NODES, amqp_port, ask, connect, exchange, http_port, is_healthy, run, wait_for, warren
from scraping import scrape_port, total

HOUR = 3600


class Clocks:
    """The clocks of the nodes, which `clocks.c` shifts."""

    def __init__(self, directory):
        self.files = {node: directory / f"clock-{node}" for node in NODES}
        library, source = directory / "clocks.so", pathlib.Path(__file__).with_name("clocks.c")
        subprocess.run([shutil.which("clang") or "cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
        for node, file in self.files.items():
            file.write_bytes(bytes(16))
            run("Cluster/node", node, "stop")
            run("Cluster/node", node, "start", env={"LD_PRELOAD": str(library), "CLOCK_SHIFTS": str(file)})

    def shift(self, node, ahead=0, suspended=0):
        with self.files[node].open("r+b") as file:
            file.write(struct.pack("qq", int(ahead * 1e9), int(suspended * 1e9)))

    def set(self, *hours):
        """Sets each node's time of day ahead, and waits until all nodes know their errors."""
        for node in NODES:
            self.shift(node, ahead=hours[node - 1] * HOUR)
        errors = [ahead - sorted(hours)[1] for ahead in hours]
        wait_for(lambda: [round(clock_error(node) / HOUR) for node in NODES] == errors, what="the clocks' errors")


def clock_error(node):
    return total(scrape_port(http_port(node))[0], "warren_clock_error_seconds")


@pytest.fixture
def clocks(alone, tmp_path):
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="all features")
    return Clocks(tmp_path)


def in_seconds(seconds):
    return int((time.time() + seconds) * 1000)


def due_times(queue):
    return [message["due"] for message in ask(f"queues/%2F/{queue}/messages?state=delayed")["messages"]]


def test_one_wrong_clock_does_not_change_the_times_that_clients_give(clocks):
    clocks.set(0, 0, 2)
    due = in_seconds(HOUR)
    # Connections are spread over the event loops.
    connections = [connect(3) for _ in range(3)]
    for connection in connections:
        channel = confirming(connection)
        channel.queue_declare("jobs", durable=True)
        channel.basic_publish("", "jobs", b"later", pika.BasicProperties(headers={"x-opt-delivery-time": due}))
    assert channel.basic_get("jobs")[0] is None
    assert due_times("jobs") == [pytest.approx(due, abs=5000, rel=0)] * 3
    assert exchange(3, "queues/%2F/jobs/pause", json.dumps({"until": due}).encode(), "PUT")[0] == 204


def test_times_are_right_after_the_clocks_were_ahead(clocks, tmp_path):
    channel = confirming(connect(1))
    channel.queue_declare("jobs", durable=True)
    channel.queue_declare("log", durable=True, arguments={"x-queue-type": "stream", "x-max-age": "1h"})
    clocks.set(2, 2, 0)
    channel.basic_publish("", "jobs", b"early")
    # This writes an entry to the stream's log, but no message.
    assert exchange(1, "queues/quorum/%2F/log/transfer", json.dumps({"node": "warren-2"}).encode())[0] // 100 == 2
    wait_for(lambda: leader("log") == 2, what="the new leader")
    clocks.set(0, 2, 0)
    clocks.set(0, 0, 0)

    until = in_seconds(600)
    assert exchange(1, "queues/%2F/jobs/pause", json.dumps({"until": until}).encode(), "PUT")[0] == 204
    assert channel.basic_get("jobs")[0] is None
    wait_for(lambda: ask("queues/%2F/jobs").get("paused_until") == until, what="the end of the pause")
    channel.basic_publish("", "jobs", b"later", pika.BasicProperties(headers={"x-delay": 300_000}))
    due = [pytest.approx(in_seconds(300), abs=10_000, rel=0)]
    assert due_times("jobs") == due

    channel.basic_publish("", "log", b"before")
    channel.basic_qos(prefetch_count=10)
    received = {"first": [], "now": []}
    soon = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=1)
    for name, offset in (("first", "first"), ("now", soon)):
        channel.basic_consume("log", lambda *delivery, name=name: received[name].append(delivery[3]),
                              arguments={"x-stream-offset": offset})
    channel.basic_publish("", "log", b"after")
    wait_for(lambda: all(b"after" in bodies for bodies in received.values()), connection=channel.connection)
    assert received == {"first": [b"before", b"after"], "now": [b"after"]}

    warren("backup", tmp_path / "backup")
    for queue in ("jobs", "log"):
        channel.queue_delete(queue)
    warren("restore", tmp_path / "backup")
    assert due_times("jobs") == due
    wait_for(lambda: ask("queues/%2F/jobs").get("paused_until") == until, what="the restored pause")


def test_a_suspended_node_confirms_no_message_that_missed_a_new_binding(clocks):
    process, suspended, answers = pid_of(3), 0, []
    with amqp.Connection(f"127.0.0.1:{amqp_port(3)}") as stale, connect(1) as other:
        publisher, binder = stale.channel(), other.channel()
        for kind in ("basic_ack", "basic_nack"):
            publisher.events[kind].add(lambda *_, kind=kind: answers.append(kind))
        publisher.confirm_select()
        binder.queue_declare("first", durable=True)
        for key in "abcd":
            binder.queue_declare(key, durable=True)
            publisher.queue_bind("first", "amq.direct", key)
            os.kill(process, signal.SIGSTOP)
            stopped = time.monotonic()
            try:
                binder.queue_bind(key, "amq.direct", key)
                publisher.basic_publish(amqp.Message("after bind-ok"), "amq.direct", key)
                suspended += time.monotonic() - stopped
                clocks.shift(3, suspended=suspended)
            finally:
                os.kill(process, signal.SIGCONT)
            while not answers:
                stale.drain_events(timeout=30)
            assert answers.pop() == "basic_nack" or binder.basic_get(key, auto_ack=True)[2] == b"after bind-ok"
            wait_for(is_healthy, what="a healthy cluster")
