"""Disk and memory alarms, on nodes of their own whose limits are out of reach."""
import time

import pytest
from single import free_port


@pytest.mark.parametrize("setting, reason, resource", [
    ("disk_free_limit.absolute=1PB", "low on disk", "disk space"),
    ("vm_memory_high_watermark.absolute=1MiB", "low on memory", "memory"),
])
def test_an_alarm_blocks_publishers_and_nobody_else(node, setting, reason, resource):
    # Both nodes have the same data directory.
    member = f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}"
    before = node(member)
    channel = before.connect().channel()
    channel.confirm_delivery()
    channel.queue_declare("q", durable=True)
    channel.basic_publish("", "q", b"one")
    before.stop()
    server = node(member, setting)
    publisher, consumer = server.connect(), server.connect()
    reasons = []
    publisher.add_on_connection_blocked_callback(lambda _, frame: reasons.append(frame.method.reason))
    channel = publisher.channel()
    channel.basic_publish("", "q", b"blocked")
    deadline = time.monotonic() + 10
    while not reasons and time.monotonic() < deadline:
        publisher.process_data_events(0.1)
    assert reasons == [reason]

    other = consumer.channel()
    method, _, body = other.basic_get("q")
    assert body == b"one"
    other.basic_ack(method.delivery_tag)
    assert other.queue_purge("q").method.message_count == 0
    assert other.queue_declare("q", durable=True, passive=True).method.message_count == 0
    other.queue_delete("q")

    for check in ["alarms", "local-alarms"]:
        status, answer = server.get(f"health/checks/{check}")
        assert status == 503 and answer["status"] == "failed"
        assert [alarm["resource"] for alarm in answer["alarms"]] == [resource]
    _, nodes = server.get("nodes")
    assert nodes[0]["mem_alarm"] == (resource == "memory")
    assert nodes[0]["disk_free_alarm"] == (resource == "disk space")
    assert server.text().count("alarm raised") == 1


def test_a_node_with_room_has_no_alarm(node):
    server = node()
    for check in ["alarms", "local-alarms"]:
        assert server.get(f"health/checks/{check}") == (200, {"status": "ok"})
    _, nodes = server.get("nodes")
    assert 0 < nodes[0]["mem_used"] < nodes[0]["mem_limit"]
    assert nodes[0]["disk_free"] > nodes[0]["disk_free_limit"] == 50_000_000
    assert not nodes[0]["mem_alarm"] and not nodes[0]["disk_free_alarm"]
