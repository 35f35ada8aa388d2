"""The cluster of `Cluster/up`: its addresses, and how to reach it by script, AMQP and HTTP."""
import contextlib
import http.client
import json
import os
import pathlib
import subprocess

import pika
import pytest

from http_requests import http_request
from single import BINARY, ROOT
from waiting import note_costly_poll, waiter

CLUSTER = pathlib.Path(os.environ.get("WARREN_CLUSTER_DIR", ROOT / ".cluster"))
OFFSET = int(os.environ.get("WARREN_PORT_OFFSET", "0"))
NODES = [1, 2, 3]
wait_for = waiter(20, pause=0.01, costly_pause=0.25)


def amqp_port(node):
    return (5671 if node <= 7 else 10000) + node + OFFSET


def http_port(node):
    return (15671 if node <= 7 else 15000) + node + OFFSET


def zone_of(node, zones):
    """The zone that `Cluster/up --zones` gives a node."""
    return f"zone-{(node - 1) % zones + 1}"


def run(*command, check=True, env=None, timeout=120):
    """Runs a script of the repository."""
    note_costly_poll()
    done = subprocess.run(
        [str(ROOT / command[0]), *map(str, command[1:])], capture_output=True, text=True, timeout=timeout,
        env={**os.environ, **(env or {})})
    if check and done.returncode != 0:
        pytest.fail(f"{' '.join(map(str, command))} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}")
    return done


def connect(node, **parameters):
    # A blocking connection sends no heartbeats while the test does something else.
    parameters.setdefault("heartbeat", 150)
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", amqp_port(node), **parameters))


def exchange(node, path, body=None, method=None):
    """Sends an HTTP request to a node's management API, and returns the status and the body."""
    note_costly_poll()
    return http_request(method, f"http://127.0.0.1:{http_port(node)}/api/{path}", body, timeout=20)


def ask(path, node=2, body=None):
    """Sends a management API request that must succeed, and returns the decoded JSON."""
    status, answer = exchange(node, path, body)
    assert status // 100 == 2, answer
    return json.loads(answer)


def ensure_up():
    """Runs `Cluster/up`, which takes a second of CPU time, unless the default three nodes are all ready."""
    is_default = len(list(CLUSTER.glob("node-*"))) == len(NODES) and not list(CLUSTER.glob("node-*/removed"))
    with contextlib.suppress(OSError, http.client.HTTPException):
        if is_default and all(exchange(node, "health/checks/ready-to-serve-clients")[0] == 200 for node in NODES):
            return
    run("Cluster/up")


def warren(*arguments, node=2, timeout=900, check=True):
    return run(os.path.relpath(BINARY, ROOT), *arguments, "--node", f"http://127.0.0.1:{http_port(node)}",
               timeout=timeout, check=check)


def is_healthy():
    return run("Cluster/status", check=False).returncode == 0
