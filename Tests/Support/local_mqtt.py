"""The MQTT listeners and the MQTT store of the local cluster."""
import contextlib

import pytest

from local_cluster import NODES, OFFSET, ask, ensure_up, is_healthy, run, wait_for
from mqtt_clients import accepts_mqtt
from stomp_wire import local_port


def mqtt_port(node, transport="tcp"):
    return local_port({"tcp": 1882, "tls": 8882, "websockets": 15700}[transport], node, OFFSET)


def store_leader(node=2):
    """Returns the number of the node that leads the MQTT store of the default virtual host."""
    [name] = wait_for(
        lambda: [each["leader"] for each in ask("warren/mqtt", node) if each["vhost"] == "/" and each.get("leader")],
        what="a leader of the MQTT store")
    return int(name.partition("@")[0].removeprefix("warren-"))


def await_all_nodes():
    wait_for(is_healthy, what="a healthy cluster")
    wait_for(lambda: all(accepts_mqtt(mqtt_port(node)) for node in NODES), what="MQTT on all nodes")


@pytest.fixture(scope="module")
def fresh_cluster_afterwards():
    """Replaces the cluster afterwards, because other tests do not expect the MQTT store that these tests create."""
    yield
    run("Cluster/up", "--fresh")


@pytest.fixture
def close_after_test(fresh_cluster_afterwards):
    """Starts all nodes, and yields a function that registers a client to be closed at the end of the test."""
    ensure_up()
    await_all_nodes()
    with contextlib.ExitStack() as opened:
        yield lambda client: opened.enter_context(contextlib.closing(client))
