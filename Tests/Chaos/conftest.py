"""A cluster whose nodes the tests kill, and pika connections to it."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import signal
import subprocess
import time
import urllib.error
import urllib.request
import uuid

import pika
import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
CLUSTER = pathlib.Path(os.environ.get("WARREN_CLUSTER_DIR", ROOT / ".cluster"))
OFFSET = int(os.environ.get("WARREN_PORT_OFFSET", "0"))
NODES = [1, 2, 3]

# A job in the background is started with this signal ignored, and so would be the scripts that the tests interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """A failure comes with what the nodes said last: their logs are gone with the next cluster."""
    report = yield
    if report.failed:
        for log in sorted(CLUSTER.glob("node-*/log")):
            lines = log.read_text(errors="replace").splitlines()[-30:]
            report.sections.append((f"{log.parent.name} in its log", "\n".join(line[:300] for line in lines)))
    return report


def run(*command, check=True, env=None, timeout=120):
    """Runs a script of the repository."""
    done = subprocess.run(
        [str(ROOT / command[0]), *map(str, command[1:])], capture_output=True, text=True, timeout=timeout,
        env={**os.environ, **(env or {})})
    if check and done.returncode != 0:
        pytest.fail(f"{' '.join(map(str, command))} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}")
    return done


def wait_for(condition, seconds=20, what="the condition"):
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result:
            return result
        assert time.monotonic() < deadline, f"{what} did not come true in {seconds} s"
        time.sleep(0.01)


def connect(node, **parameters):
    # A blocking connection sends no heartbeats while the test does something else.
    parameters.setdefault("heartbeat", 150)
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", 5671 + node + OFFSET, **parameters))


def exchange(node, path, body=None, method=None):
    """Asks a node's management API, or tells it something: the status, and what it says."""
    request = urllib.request.Request(f"http://127.0.0.1:{15671 + node + OFFSET}/api/{path}", body, method=method)
    request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read()


def ask(path, node=2, body=None):
    """What a node's management API answers, from JSON."""
    status, answer = exchange(node, path, body)
    assert status // 100 == 2, answer
    return json.loads(answer)


def ensure_up():
    """Runs `Cluster/up` unless the usual nodes are all ready: the script would still take a CPU second."""
    is_usual = len(list(CLUSTER.glob("node-*"))) == len(NODES) and not list(CLUSTER.glob("node-*/removed"))
    with contextlib.suppress(OSError, http.client.HTTPException):
        if is_usual and all(exchange(node, "health/checks/ready-to-serve-clients")[0] == 200 for node in NODES):
            return
    run("Cluster/up")


# The fixture that has left a cluster which no other test may use.
discarded_by = None


def discard_cluster(request):
    """Has the cluster replaced before the next test. Only for fixtures that start with `Cluster/up --fresh`."""
    global discarded_by
    discarded_by = request.fixturename


def replace_discarded_cluster():
    global discarded_by
    if discarded_by:
        run("Cluster/up", "--fresh")
        discarded_by = None


def pytest_runtest_setup(item):
    """A test with the same fixture replaces the cluster itself, so consecutive tests start one cluster each."""
    if discarded_by not in item.fixturenames:
        replace_discarded_cluster()


def pytest_sessionfinish():
    replace_discarded_cluster()


@pytest.fixture
def cluster():
    """All nodes up, before and after."""
    ensure_up()
    wait_for(lambda: run("Cluster/status", check=False).returncode == 0, what="a healthy cluster")
    yield
    ensure_up()


@pytest.fixture
def alone(request):
    """A cluster that begins empty. Other tests count on data directories that were never replaced, and leave some on
    file systems of their own."""
    run("Cluster/up", "--fresh")
    yield
    discard_cluster(request)


@pytest.fixture
def sharded(request, monkeypatch):
    monkeypatch.setenv("WARREN_SHARDS", "4")
    run("Cluster/up", "--fresh")
    yield
    discard_cluster(request)


@pytest.fixture
def queue(cluster, request):
    name = f"{request.node.name.split('[')[0]}-{uuid.uuid4().hex[:8]}"
    connection = connect(1)
    connection.channel().queue_declare(name, durable=True)
    connection.close()
    yield name
    ensure_up()
    connection = connect(1)
    connection.channel().queue_delete(name)
    connection.close()
