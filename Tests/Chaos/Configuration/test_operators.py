"""Operational hazards: restarts with a definitions file, a low file descriptor limit, an unread log, and concurrent
maintenance commands.
"""
import contextlib
import fcntl
import json
import os
import random
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from channels import PERSISTENT, confirming
from local_cluster import CLUSTER, OFFSET, ask, connect, exchange, run, wait_for
from single import BINARY, ROOT
from traffic import PUBLISH_INTERVAL, Publisher, drain, judge


def leader(queue):
    """The number of the queue's leader as a string, which is empty while there is no leader."""
    return run("Cluster/leader", queue, check=False).stdout.split(" ")[0]


# Definitions


def max_length_policy(length):
    return {"pattern": "^kept$", "apply-to": "queues", "definition": {"max-length": length}}


def test_restart_does_not_reimport_an_unchanged_definitions_file(alone, tmp_path):
    file, settings = tmp_path / "definitions.json", tmp_path / "settings.conf"

    def define(length):
        file.write_text(json.dumps({
            "users": [{"name": "ann", "password": "old", "tags": ""}],
            "vhosts": [{"name": "/"}], "policies": [{"vhost": "/", "name": "limit", **max_length_policy(length)}],
            "queues": [{"vhost": "/", "name": "kept", "durable": True, "arguments": {}}]}))

    define(100)
    settings.write_text(f"load_definitions = {file}\n")
    run("Cluster/up", "--fresh", "--config", settings)
    assert exchange(1, "policies/%2F/limit", json.dumps(max_length_policy(100_000)).encode(), "PUT")[0] == 204
    assert exchange(1, "users/ann", b'{"password": "new", "tags": ""}', "PUT")[0] == 204
    channel = confirming(connect(1))
    bodies = [b"p-%d" % number for number in range(1_000)]
    for body in bodies:
        channel.basic_publish("", "kept", body, PERSISTENT)
    channel.connection.close()
    before = ask("definitions")
    run("Cluster/rolling-restart")
    assert ask("definitions") == before
    # A changed file is imported again.
    define(50_000)
    run("Cluster/rolling-restart", 1)
    assert ask("policies/%2F/limit", 1)["definition"] == {"max-length": 50_000}
    judge(bodies, drain("kept"))


# Descriptors


@contextlib.contextmanager
def idle_connections(node, size, port=5671):
    """Opens `size` connections that send nothing. The node may close them."""
    with contextlib.ExitStack() as opened:
        for _ in range(size):
            opened.enter_context(socket.create_connection(("127.0.0.1", port + node + OFFSET), 10))
        yield


# Each event loop, one for each processor, needs a few descriptors.
FILE_LIMIT = 200 + 3 * os.cpu_count()


def restart(node, files):
    """Restarts the node with a limit of `files` file descriptors."""
    run("Cluster/node", node, "stop")
    done = subprocess.run(
        ["prlimit", f"--nofile={files}", ROOT / "Cluster/node", f"{node}", "start"], capture_output=True, text=True,
        timeout=120, check=False)
    assert done.returncode == 0, done.stderr


def test_amqp_clients_cannot_exhaust_descriptors(queue):
    for node in (1, 3):
        restart(node, FILE_LIMIT)
    processes = [run("Cluster/node", node, "pid").stdout for node in (1, 3)]
    run("Cluster/node", 2, "stop")
    with idle_connections(1, FILE_LIMIT), idle_connections(3, FILE_LIMIT):
        run("Cluster/node", 2, "start", env={"WARREN_START_TIMEOUT": "8"})
        assert exchange(1, "health/checks/below-node-connection-limit")[0] == 503
        channel = confirming(connect(2))
        channel.basic_publish("", queue, b"p-0", PERSISTENT)
        channel.connection.close()
    assert [run("Cluster/node", node, "pid").stdout for node in (1, 3)] == processes
    assert "allows fewer clients than max_connections" in run("Cluster/node", 1, "log").stdout
    wait_for(lambda: exchange(1, "health/checks/below-node-connection-limit")[0] == 200, what="room for clients")
    # Restart the nodes without the limit.
    for node in (1, 3):
        run("Cluster/node", node, "stop")
        run("Cluster/node", node, "start")
    judge([b"p-0"], drain(queue))


def test_http_clients_cannot_exhaust_descriptors(queue):
    restart(3, FILE_LIMIT)
    process = run("Cluster/node", 3, "pid").stdout
    with idle_connections(3, FILE_LIMIT, port=15671):
        assert len(os.listdir(f"/proc/{process.strip()}/fd")) < FILE_LIMIT - 50
        channel = confirming(connect(3))
        channel.basic_publish("", queue, b"p-0", PERSISTENT)
        channel.connection.close()
    assert exchange(3, "health/checks/ready-to-serve-clients")[0] == 200
    assert run("Cluster/node", 3, "pid").stdout == process
    run("Cluster/node", 3, "stop")
    run("Cluster/node", 3, "start")
    judge([b"p-0"], drain(queue))


# The log


@contextlib.contextmanager
def unread_log(node):
    """Restarts the node with its log in a pipe that holds about ten lines. Yields the process and the read end."""
    run("Cluster/node", node, "stop")
    reading, writing = os.pipe()
    fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4_096)
    directory = CLUSTER / f"node-{node}"
    process = subprocess.Popen(
        [BINARY, "server", "--config", directory / "warren.conf"], stdout=subprocess.DEVNULL, stderr=writing)
    os.close(writing)
    (directory / "pid").write_text(f"{process.pid}\n")
    try:
        with open(reading, "rb") as log:
            yield process, log
    finally:
        process.kill()
        process.wait()


def test_unread_log_does_not_block_the_node(queue):
    with unread_log(3) as (process, log):
        run("Cluster/node", 3, "wait")
        channel = confirming(connect(3))
        # Each connection adds several log lines.
        for number in range(200):
            connect(3).close()
            channel.basic_publish("", queue, b"p-%d" % number, PERSISTENT)
        channel.connection.close()
        assert exchange(3, "health/checks/ready-to-serve-clients")[0] == 200
        # Once the pipe is read, the whole log arrives, including the shutdown lines.
        process.send_signal(signal.SIGTERM)
        lines = log.read().decode().splitlines()
        assert sum(line.endswith(" connection open") for line in lines) == 201
        assert any(line.endswith(" stopped") for line in lines[-5:]), lines[-5:]
    run("Cluster/up")
    judge([b"p-%d" % number for number in range(200)], drain(queue))


def test_node_exits_although_its_log_is_unread(cluster):
    with unread_log(3) as (process, _):
        run("Cluster/node", 3, "wait")
        process.send_signal(signal.SIGTERM)
        process.wait(30)


# Maintenance


def maintenance(name):
    assert exchange(1, f"maintenance/{name}", b"", "POST")[0] == 204


def is_listening():
    return exchange(1, f"health/checks/port-listener/{5672 + OFFSET}")[0] == 200


def test_revive_cancels_a_running_drain(queue):
    """The other nodes are paused, so the drain cannot transfer its leaderships and stays in progress."""
    process = run("Cluster/node", 1, "pid").stdout
    with ThreadPoolExecutor(1) as operator:
        for other in (2, 3):
            run("Cluster/node", other, "pause")
        draining = operator.submit(maintenance, "drain")
        wait_for(lambda: exchange(1, "health/checks/is-in-service")[0] == 503, what="the beginning")
        maintenance("revive")
        for other in (2, 3):
            run("Cluster/node", other, "resume")
        draining.result()
    assert is_listening() and exchange(1, "health/checks/is-in-service")[0] == 200
    assert run("Cluster/node", 1, "pid").stdout == process
    channel = confirming(connect(1))
    channel.basic_publish("", queue, b"p-0", PERSISTENT)
    channel.connection.close()


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.long)])
def test_concurrent_maintenance_commands_leave_the_node_usable(queue, seed):
    process = run("Cluster/node", 1, "pid").stdout
    publisher = Publisher(2, queue, "p", PUBLISH_INTERVAL)
    commands = random.Random(seed).choices(["drain", "revive", "transfer"], k=40)
    with ThreadPoolExecutor(3) as operators:
        list(operators.map(maintenance, commands))
    maintenance("drain")
    maintenance("revive")
    assert run("Cluster/node", 1, "pid").stdout == process, commands
    assert exchange(1, "health/checks/ready-to-serve-clients")[0] == 200
    wait_for(is_listening, what="a listener")
    connect(1).close()
    count = len(publisher.confirmed)
    wait_for(lambda: len(publisher.confirmed) > count + 100, what="confirms")
    judge(publisher.stop(), drain(queue))
    # Node 1 led the queue before, and leads it again.
    wait_for(lambda: leader(queue) == "1", seconds=30, what="the return of the leadership")
