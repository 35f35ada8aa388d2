"""In a cluster of more than three nodes, an alarm blocks only the publishers to the queues of its node."""
import json

from cluster_state import alarmed
from local_cluster import ask, connect, exchange, run, wait_for
from protocols import PROTOCOLS, is_silent, publish

PLAIN = [protocol for protocol in PROTOCOLS if not protocol.name.startswith("web-")]


def declare(name, queue):
    assert exchange(1, f"queues/%2F/{name}", json.dumps(queue).encode(), "PUT")[0] == 201
    assert exchange(1, f"bindings/%2F/e/amq.topic/q/{name}", json.dumps({"routing_key": name}).encode())[0] == 201


def queue_length(name):
    return ask(f"queues/%2F/{name}", 1).get("messages")


def publish_over_http(name):
    message = {"routing_key": name, "payload": "posted", "properties": {}}
    return exchange(1, "exchanges/%2F/amq.default/publish", json.dumps(message).encode())[0]


def test_an_alarm_blocks_only_the_publishers_to_its_nodes_queues(new_cluster, monkeypatch):
    # The alarm of a suspected node ends, which would release its publishers. A kill is still noticed at once.
    monkeypatch.setenv("WARREN_CLUSTER_FAILURE_TIMEOUT", "10000")
    new_cluster(3)

    def log_in(protocol):
        return protocol.open(protocol.local_port(1)).log_in()

    clients = [(f"free-{n}", log_in(each), f"held-{n}", log_in(each)) for n, each in enumerate(PLAIN)]
    for protocol, (free, _, held, publisher) in zip(PLAIN, clients, strict=True):
        declare(free, protocol.queue)
        declare(held, protocol.queue)
        publish(publisher, held, b"before")
    for name in ("held-letters", "held-moved"):
        declare(name, {"durable": True})
    declare("expiring", {"durable": True, "arguments": {
        "x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "held-letters"}})
    run("Cluster/up", "--nodes", 4)
    [fourth] = [node["name"] for node in ask("nodes", 1) if node["name"].startswith("warren-4")]
    replica = json.dumps({"node": fourth}).encode()
    for name in ["held-letters", "held-moved", *(held for _, _, held, _ in clients)]:
        assert exchange(1, f"queues/quorum/%2F/{name}/replicas/add", replica)[0] < 300
    run("Cluster/node", 4, "stop")
    run("Cluster/node", 4, "start", "--no-wait", env={"WARREN_DISK_FREE_LIMIT_ABSOLUTE": "1PB"})
    wait_for(lambda: all(map(alarmed, (1, 2, 3))), what="the alarm")

    assert (publish_over_http("expiring"), publish_over_http("held-letters")) == (200, 503)
    sent = {}
    for free, unaffected, held, publisher in clients:
        # A transfer of AMQP 1.0 that is in flight is still stored.
        sent[held] = 1
        while sent[held] == 1 or not is_silent(publisher, publisher.await_confirms, 0.3):
            assert sent[held] < 4, f"the publisher to {held} is not blocked"
            publisher.send(held, b"during")
            sent[held] += 1
        publish(unaffected, free, b"one", b"two")
    assert queue_length("held-letters") == 0

    with connect(1) as connection:
        notifications = []
        connection.add_on_connection_blocked_callback(lambda *_: notifications.append("blocked"))
        connection.add_on_connection_unblocked_callback(lambda *_: notifications.append("unblocked"))
        connection.channel().basic_publish("", "held-moved", b"waits")
        wait_for(lambda: connection.process_data_events() or notifications, what="connection.blocked")
        assert queue_length("held-moved") == 0
        assert exchange(1, "queues/quorum/%2F/held-moved/replicas/delete", replica, "DELETE")[0] < 300
        wait_for(lambda: connection.process_data_events() or "unblocked" in notifications, what="connection.unblocked")
        wait_for(lambda: queue_length("held-moved") == 1, what="the message for the moved queue")

    run("Cluster/node", 4, "kill")
    for _, unaffected, _, publisher in clients:
        publisher.await_confirms()
        publisher.stream.close()
        unaffected.stream.close()
    sent["held-letters"] = 1
    wait_for(lambda: {name: queue_length(name) for name in sent} == sent, what="each message, once")

    check_that_a_memory_alarm_stops_shovels()


def check_that_a_memory_alarm_stops_shovels():
    run("Cluster/node", 4, "start", "--no-wait", env={"WARREN_VM_MEMORY_HIGH_WATERMARK_ABSOLUTE": "1MiB"})
    wait_for(lambda: all(map(alarmed, (1, 2, 3))), what="the memory alarm")
    shovel = {"src-uri": "amqp://", "src-queue": "free-0", "dest-uri": "amqp://", "dest-queue": "held-letters"}
    assert exchange(1, "parameters/shovel/%2F/s", json.dumps({"value": shovel}).encode(), "PUT")[0] < 300
    wait_for(lambda: [one.get("blocked_status") for one in ask("shovels", 1)] == ["blocked"], what="a blocked shovel")
    assert queue_length("held-letters") == 1
    run("Cluster/node", 4, "kill")
    wait_for(lambda: queue_length("held-letters") == 3, what="the shovel's messages")
