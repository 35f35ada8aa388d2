"""At-least-once dead-lettering to amq.topic while the MQTT store cannot report whether a subscriber exists."""
import pytest
from mqtt_loads import peak_mebibytes
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]


@pytest.fixture
def nodes(start_mqtt_cluster):
    """Returns the node with the queue `jobs`, whose messages expire at once, and the only node with the MQTT store."""
    mqtt_vhost = start_mqtt_cluster("quorum_queue.initial_cluster_size=1", size=3)
    mqtt_vhost.resume(2, "device").subscribe("known").disconnect()
    mqtt_store_node = mqtt_vhost.cluster.named(mqtt_vhost.cluster[0].get("warren/mqtt/%2F")["leader"])
    node = next(other for other in mqtt_vhost.cluster.nodes if other is not mqtt_store_node)
    node.declare("jobs", {"x-message-ttl": 1, "x-dead-letter-exchange": "amq.topic",
                          "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"})
    node.declare("rescue")
    assert node.get("queues/%2F/jobs")["members"] == [node.name]
    return node, mqtt_store_node


def kill(mqtt_store_node, node):
    mqtt_store_node.kill()
    wait_for(lambda: not all(row["running"] for row in node.get("nodes")))


def bind(node, queue):
    node.require("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": "jobs"})


def blocking_reason(node):
    return node.get("queues/%2F/jobs/why")["sentence"]


def test_dead_letter_is_kept_if_its_last_target_is_deleted_before_the_mqtt_store_answers(nodes):
    node, mqtt_store_node = nodes
    node.declare("crammed", {"x-max-length": 1, "x-overflow": "reject-publish"})
    with node.channel() as channel:
        for _ in range(2):
            channel.basic_publish("", "crammed", b"x")
    wait_for(lambda: node.depth("crammed") > 0)
    bind(node, "crammed")
    kill(mqtt_store_node, node)
    node.publish("jobs", [b"%d" % number for number in range(20)])
    wait_for(lambda: "crammed" in blocking_reason(node))
    node.delete("queues/%2F/crammed")
    wait_for(lambda: "crammed" not in blocking_reason(node))
    mqtt_store_node.start()
    wait_for(lambda: "'jobs'" in blocking_reason(node), 20, describe=lambda: blocking_reason(node))
    bind(node, "rescue")
    wait_for(lambda: node.depth("rescue") == 20)


def test_dead_letter_backlog_is_loaded_no_faster_than_the_mqtt_store_answers(nodes):
    node, mqtt_store_node = nodes
    for _ in range(25):
        node.publish("jobs", [bytes(1 << 20)] * 10)
    wait_for(lambda: blocking_reason(node).startswith("250 ") and "'jobs'" in blocking_reason(node), 60,
             describe=lambda: blocking_reason(node))
    before = peak_mebibytes(node)
    kill(mqtt_store_node, node)
    bind(node, "rescue")
    depths = []

    def has_stopped():
        depths.append(node.depth("rescue"))
        return depths[-1] > 0 and depths[-20:] == [depths[-1]] * 20

    wait_for(has_stopped, 60)
    mqtt_store_node.start()
    wait_for(lambda: node.depth("rescue") == 250, 60)
    assert peak_mebibytes(node) < before + 128


@pytest.mark.parametrize("subscription", ["jobs", "$share/workers/jobs"])
def test_dead_letters_wait_for_a_full_session_and_reach_others_once(start_mqtt_cluster, subscription):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=5")
    node = mqtt_vhost.cluster[0]
    mqtt_vhost.resume(0, "full").subscribe(subscription).disconnect()
    others = [mqtt_vhost.resume(0, "stored").subscribe("jobs"), mqtt_vhost.connect().subscribe("jobs")]
    node.declare("jobs", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic"})
    node.declare("audit")
    bind(node, "audit")
    bodies = [b"%d" % number for number in range(12)]
    for body in bodies:
        node.publish("jobs", [body], delivery_mode=2)
        assert [other.take().payload for other in others] == [body, body]
    wait_for(lambda: blocking_reason(node).startswith("7 ") and "MQTT session" in blocking_reason(node),
             describe=lambda: blocking_reason(node))
    assert all(other.is_silent() for other in others)
    others[0].disconnect()
    node.process.terminate()
    node.process.wait()
    node.start()
    mqtt_vhost.cluster.wait_for_mqtt()
    others = [mqtt_vhost.resume(0, "stored"), mqtt_vhost.connect().subscribe("jobs")]
    session = mqtt_vhost.resume(0, "full")
    assert session.payloads(12) == bodies
    assert all(client.is_silent() for client in [session, *others]) and node.depth("audit") == 12


def test_many_full_sessions_keep_no_dead_letter_from_another(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=2")
    node = mqtt_vhost.cluster[0]
    for number in range(65):
        mqtt_vhost.resume(0, f"full{number}").subscribe("jobs").disconnect()
    healthy = mqtt_vhost.resume(0, "healthy").subscribe("jobs")
    node.declare("jobs", {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic"})
    for body in b"0", b"1", b"2", b"3":
        node.publish("jobs", [body], delivery_mode=2)
        assert healthy.take().payload == body
