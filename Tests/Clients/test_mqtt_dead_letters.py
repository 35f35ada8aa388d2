"""At-least-once dead letters for amq.topic while the MQTT store cannot say whether they have a subscriber."""
import pytest
from mqtt_loads import peak_mebibytes
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]


@pytest.fixture
def nodes(own_site):
    """The node with the queue `jobs`, whose messages expire at once, and the only node with the store."""
    site = own_site("quorum_queue.initial_cluster_size=1", size=3)
    site.resume(2, "device").subscribe("known").disconnect()
    store = site.cluster.named(site.cluster[0].get("warren/mqtt/%2F")["leader"])
    node = next(other for other in site.cluster.nodes if other is not store)
    node.declare("jobs", {"x-message-ttl": 1, "x-dead-letter-exchange": "amq.topic",
                          "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"})
    node.declare("rescue")
    assert node.get("queues/%2F/jobs")["members"] == [node.name]
    return node, store


def kill(store, node):
    store.kill()
    wait_for(lambda: not all(row["running"] for row in node.get("nodes")))


def bind(node, queue):
    node.require("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": "jobs"})


def obstacle(node):
    return node.get("queues/%2F/jobs/why")["sentence"]


def test_a_letter_stays_if_its_last_queue_goes_before_the_store_answers(nodes):
    node, store = nodes
    node.declare("crammed", {"x-max-length": 1, "x-overflow": "reject-publish"})
    with node.channel() as channel:
        for _ in range(2):
            channel.basic_publish("", "crammed", b"x")
    wait_for(lambda: node.depth("crammed") > 0)
    bind(node, "crammed")
    kill(store, node)
    node.publish("jobs", [b"%d" % number for number in range(20)])
    wait_for(lambda: "crammed" in obstacle(node))
    node.delete("queues/%2F/crammed")
    wait_for(lambda: "crammed" not in obstacle(node))
    store.start()
    wait_for(lambda: "'jobs'" in obstacle(node), 20, describe=lambda: obstacle(node))
    bind(node, "rescue")
    wait_for(lambda: node.depth("rescue") == 20)


def test_a_backlog_is_not_loaded_faster_than_the_store_answers(nodes):
    node, store = nodes
    for _ in range(25):
        node.publish("jobs", [bytes(1 << 20)] * 10)
    wait_for(lambda: obstacle(node).startswith("250 ") and "'jobs'" in obstacle(node), 60,
             describe=lambda: obstacle(node))
    before = peak_mebibytes(node)
    kill(store, node)
    bind(node, "rescue")
    depths = []

    def has_stopped():
        depths.append(node.depth("rescue"))
        return depths[-1] > 0 and depths[-20:] == [depths[-1]] * 20

    wait_for(has_stopped, 60)
    store.start()
    wait_for(lambda: node.depth("rescue") == 250, 60)
    assert peak_mebibytes(node) < before + 128
