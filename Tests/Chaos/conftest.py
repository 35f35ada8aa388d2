"""A cluster whose nodes the tests kill."""
import signal
import uuid

import pytest

from local_cluster import connect, ensure_up, is_healthy, run, wait_for
from traffic import declare

# A job in the background is started with this signal ignored, and so would be the scripts that the tests interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)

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
    wait_for(is_healthy, what="a healthy cluster")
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
def new_cluster(request, tmp_path):
    """A function that replaces the cluster with one of up to 31 nodes, and returns their numbers.

    `settings` maps keys of warren.conf to their values.
    """
    def start(nodes, zones=None, settings=None):
        file = tmp_path / "settings.conf"
        file.write_text("".join(f"{key} = {value}\n" for key, value in (settings or {}).items()))
        options = (["--zones", zones] if zones else []) + (["--config", file] if settings else [])
        run("Cluster/up", "--fresh", "--nodes", nodes, *options, timeout=300)
        return list(range(1, nodes + 1))

    yield start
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
    declare(1, name)
    yield name
    ensure_up()
    connection = connect(1)
    connection.channel().queue_delete(name)
    connection.close()
