"""A redrive returns each dead letter exactly once to its original queue, even if leaders are killed meanwhile."""
import contextlib
import http.client
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from channels import message_count
from cluster_state import leader
from http_requests import json_request
from local_cluster import NODES, connect, ensure_up, http_port, run, wait_for
from traffic import drain


def redrive(queue, node, **selection):
    """Repeats the request until all selected messages are moved. After a failure, it continues on the next node."""
    def step():
        nonlocal node
        with contextlib.suppress(OSError, http.client.HTTPException):
            url = f"http://127.0.0.1:{http_port(node)}/api/queues/%2F/{queue}/messages/move"
            status, answer = json_request("POST", url, {"to_origin": True, **selection}, timeout=30)
            if status != 503:
                assert status == 200, answer
                selection.update(after=answer.get("next"), end=answer["end"])
                if "count" in selection:
                    selection["count"] -= answer["messages"]
                return "next" not in answer
        node = node % len(NODES) + 1
        return False

    wait_for(step, 300, "the end of the redrive")
    return selection["end"]


@pytest.fixture
def origin_queues(queue):
    names = [f"{queue}-{node}" for node in NODES]
    for node, name in zip(NODES, names, strict=True):
        with connect(node) as connection:
            connection.channel().queue_declare(
                name, durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue})
    yield names
    ensure_up()
    with connect(1) as connection:
        for name in names:
            connection.channel().queue_delete(name)


def make_dead_letters(queue, origin_queues, total):
    """Returns the bodies by origin. The origins alternate, so their dead letters are interleaved in the queue."""
    expected = {origin: [] for origin in origin_queues}
    with connect(1) as connection:
        channel = connection.channel()
        for origin in origin_queues:
            channel.basic_consume(origin, lambda _, method, *rest: channel.basic_reject(method.delivery_tag, False))
        for number in range(total):
            origin = origin_queues[number % len(origin_queues)]
            expected[origin].append(b"%d" % number)
            channel.basic_publish("", origin, expected[origin][-1])
            if number % 100 == 0:
                connection.process_data_events()
        wait_for(lambda: message_count(channel, queue) == total, 300, "the dead letters", connection=connection)
    return expected


def redrive_through_kill(queue, messages, victim, is_mover):
    """Kills a node as soon as messages are reserved. Either that node or another one runs the redrive."""
    survivor = victim % len(NODES) + 1
    end = redrive(queue, survivor, count=messages, dry_run=True)
    process = int(run("Cluster/node", victim, "pid").stdout)
    with connect(survivor) as connection, ThreadPoolExecutor() as pool:
        channel = connection.channel()
        before = message_count(channel, queue)
        running = pool.submit(redrive, queue, victim if is_mover else survivor, end=end)
        wait_for(lambda: message_count(channel, queue) < before or running.done(), what="the first reservation")
        os.kill(process, signal.SIGKILL)
        running.result()
    run("Cluster/node", victim, "kill", check=False)
    ensure_up()


@pytest.mark.parametrize("total, kills", [(3_000, 1), pytest.param(50_000, 2, marks=pytest.mark.long)])
def test_each_dead_letter_returns_once(queue, origin_queues, total, kills):
    expected = make_dead_letters(queue, origin_queues, total)
    for led in [queue, origin_queues[1]][:kills]:
        redrive_through_kill(queue, total // kills, leader(led), is_mover=led == queue)
    for origin in origin_queues:
        assert drain(origin) == expected[origin]
    status, left = json_request("GET", f"http://127.0.0.1:{http_port(1)}/api/queues/%2F/{queue}/messages")
    assert (status, left["messages"]) == (200, [])


def test_a_moved_dead_letter_does_not_also_reach_its_silent_target(queue):
    source, target = f"{queue}-source", f"{queue}-target"
    url = f"http://127.0.0.1:{http_port(1)}/api/queues/%2F/{source}"
    with connect(3) as connection:
        connection.channel().queue_declare(target, durable=True, arguments={"x-quorum-initial-group-size": 1})
    with connect(1) as connection:
        channel = connection.channel()
        channel.queue_declare(source, durable=True, arguments={
            "x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target})
        process = int(run("Cluster/node", 3, "pid").stdout)
        os.kill(process, signal.SIGSTOP)
        try:
            for number in range(20):
                channel.basic_publish("", source, b"%d" % number)
            wait_for(lambda: "20 dead-lettered" in str(json_request("GET", f"{url}/why", timeout=30)[1]), 30,
                     "blocked dead letters")
            status, answer = json_request(
                "POST", f"{url}/messages/move", {"destination": queue, "state": "parked", "all": True}, timeout=30)
        finally:
            os.kill(process, signal.SIGCONT)
        assert status == 200 and answer["skipped"] == 20 - answer["messages"] > 0, answer
        wait_for(lambda: json_request("GET", f"{url}/messages?state=parked")[1].get("messages") == [], 30,
                 "the target's answer")
        assert (message_count(channel, queue), message_count(channel, target)) == (
            answer["messages"], answer["skipped"])
        for name in (source, target):
            channel.queue_delete(name)
