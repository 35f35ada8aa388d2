"""The MQTT store with subscribers that stall, omit acknowledgements or are very many, and when the store is full."""
import os

import pytest
from mqtt_clients import metric
from mqtt_loads import peak_mebibytes, publish_all, slow_reader
from mqtt_wire import V311, Will
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]


def mqtt_store_status(mqtt_vhost):
    return mqtt_vhost.cluster[0].get(f"warren/mqtt/{mqtt_vhost.vhost.replace('/', '%2F')}")


def await_feature_flags(mqtt_vhost):
    """A new cluster needs a moment to enable its feature flags."""
    wait_for(lambda: all(flag["state"] == "enabled" for flag in mqtt_vhost.cluster[0].get("feature-flags")))


@pytest.mark.parametrize("is_retained", [False, True])
def test_the_subscribers_of_a_large_message_share_one_copy(start_mqtt_cluster, is_retained):
    mqtt_vhost, firmware, count = start_mqtt_cluster(), os.urandom(4 << 20), 60
    await_feature_flags(mqtt_vhost)
    node, publisher = mqtt_vhost.cluster[0], mqtt_vhost.connect()
    # A client with one unacknowledged message keeps the large one waiting, wherever the node holds it.
    options = {"receive_maximum": 1} if is_retained else {"receive_maximum": 1, "clean": False, "session_expiry": 60}
    devices = [mqtt_vhost.connect(0, f"device-{number}", **options).subscribe("notice") for number in range(count)]
    assert publisher.publish("notice") == 0
    notices = [device.message() for device in devices]
    before = peak_mebibytes(node)
    if is_retained:
        assert publisher.publish("firmware", firmware, retain=True) < 0x80
    for device in devices:
        device.subscribe("firmware")
    if not is_retained:
        assert publisher.publish("firmware", firmware) == 0
    wait_for(lambda: sum(each.get("mqtt", {}).get("waiting_messages", 0) for each in node.get("connections")) == count)
    for device, notice in zip(devices[::20], notices[::20], strict=True):
        device.acknowledge(notice)
        assert device.take().payload == firmware
    # A copy for each device would take 240 MiB.
    assert peak_mebibytes(node) - before < 100


def test_large_messages_reach_every_node_across_a_leader_change(mqtt_vhost):
    await_feature_flags(mqtt_vhost)
    payloads = [os.urandom(100_000) for _ in range(30)]
    devices = [mqtt_vhost.resume(number % 3, f"device-{number}").subscribe("t/#") for number in range(6)]
    assert publish_all(
        mqtt_vhost.connect(), [(f"t/{number}", each) for number, each in enumerate(payloads)], True) == 30
    assert all(device.payloads(5) == payloads[:5] for device in devices)
    target = next(
        node.name for node in mqtt_vhost.cluster.nodes if node.name != mqtt_store_status(mqtt_vhost)["leader"])
    status, _ = mqtt_vhost.cluster[
        0].ask("POST", f"queues/quorum/{mqtt_vhost.vhost}/amq.mqtt-store/transfer", {"node": target})
    assert status in (202, 204)
    wait_for(lambda: mqtt_store_status(mqtt_vhost).get("leader") == target)
    assert all(device.payloads(25) == payloads[5:] for device in devices)
    for node in (0, 1, 2, 0):
        assert mqtt_vhost.connect(node).subscribe("t/#").payloads(30) == payloads


def test_stalled_sessions_do_not_shrink_the_window_of_a_healthy_session(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster()
    for number in range(100):
        stalled = mqtt_vhost.keep(slow_reader(mqtt_vhost.cluster[0].mqtt))
        stalled.connect(f"stalled-{number}", clean=False, session_expiry=60, receive_maximum=1).subscribe("bulk")
    publisher = mqtt_vhost.connect()
    assert publish_all(publisher, [("bulk", bytes(50_000))] * 45) == 45
    healthy = mqtt_vhost.resume(0, "healthy").subscribe("t")
    assert publish_all(publisher, [("t", b"%d" % number) for number in range(100)]) == 100
    # All of them arrive before the first is acknowledged.
    assert [healthy.message().payload for _ in range(100)] == [b"%d" % number for number in range(100)]


def test_one_missing_acknowledgement_does_not_block_later_messages(mqtt_vhost):
    client = mqtt_vhost.resume(1, "client").subscribe("t")
    payloads = [b"%d" % number + bytes(20_000) for number in range(200)]
    assert publish_all(mqtt_vhost.connect(), [("t", each) for each in payloads]) == 200
    client.message()
    assert client.payloads(199) == payloads[1:]


@pytest.mark.long
def test_client_that_blocks_its_session_is_disconnected_and_gets_a_redelivery(mqtt_vhost):
    await_feature_flags(mqtt_vhost)
    client, slow = mqtt_vhost.resume(
        1, "client").subscribe("t"), mqtt_vhost.resume(2, "slow", receive_maximum=1).subscribe("t")
    payloads = [b"%d" % number for number in range(1100)]
    assert publish_all(mqtt_vhost.connect(), [("t", each) for each in payloads]) == 1100
    client.message()
    assert client.payloads(1023) == payloads[1:1024]
    client.stream.settimeout(60)
    assert client.ending() == 0x97 and "blocks its session" in mqtt_vhost.cluster[1].log()
    assert mqtt_vhost.resume(0, "client").payloads(77) == payloads[:1] + payloads[1024:]
    # A client that has reached its receive maximum is only slow, and stays connected.
    assert slow.payloads(3) == payloads[:3]


def test_subscribing_again_neither_fills_a_session_nor_blocks_publishers(start_mqtt_cluster):
    mqtt_vhost, count = start_mqtt_cluster("mqtt.max_queued_messages=2000"), 3000
    await_feature_flags(mqtt_vhost)
    publisher = mqtt_vhost.connect()
    assert publish_all(publisher, [(f"site/{number}", b"x") for number in range(count)], retain=True) == count
    for _ in range(5):
        mqtt_vhost.resume(0, "dashboard").subscribe("site/#").disconnect()
    assert publisher.publish("site/new") == 0
    assert mqtt_store_status(mqtt_vhost)["queued_messages"] == count + 1024 + 1
    assert mqtt_vhost.cluster[0].delete("warren/mqtt/%2F/retained?filter=site%2F%23") == {"removed": count}


def test_clearing_many_retained_messages_uses_several_log_entries(start_mqtt_cluster):
    mqtt_vhost, count = start_mqtt_cluster(), 10_000
    await_feature_flags(mqtt_vhost)
    topics = [f"{'ab'[number % 2]}/{number}" for number in range(count)]
    assert publish_all(mqtt_vhost.connect(), [(topic, b"x") for topic in topics], retain=True) == count
    before = mqtt_store_status(mqtt_vhost)["last_index"]
    assert mqtt_vhost.cluster[0].delete("warren/mqtt/%2F/retained?filter=a%2F%23") == {"removed": count // 2}
    assert mqtt_store_status(
        mqtt_vhost)["retained_messages"] == count // 2 and mqtt_store_status(mqtt_vhost)["last_index"] > before + 2


def test_retained_messages_of_overlapping_replays_keep_their_order_and_options(mqtt_vhost):
    """Each replay has several pages, and the first replay still awaits an acknowledgement when the others begin."""
    expected = [(f"{name}/{number}", qos) for name, qos in [("a", 1), ("b", 0), ("c", 1)] for number in range(2500)]
    assert publish_all(mqtt_vhost.connect(), [(topic, b"x") for topic, _ in expected], retain=True) == len(expected)
    reader = mqtt_vhost.connect(receive_maximum=100).subscribe("a/#").subscribe("b/#", options=0).subscribe("c/#")
    assert [(message.topic, message.qos) for message in (reader.take() for _ in expected)] == expected
    assert reader.is_silent()


def test_a_full_store_accepts_a_clean_client_with_a_will(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster()
    await_feature_flags(mqtt_vhost)
    monitor = mqtt_vhost.connect().subscribe("will")
    assert 5000 < publish_all(
        mqtt_vhost.connect(), ((f"{number}" + "/" * 255, b"x") for number in range(7000)), True) < 7000
    mqtt_vhost.connect(0, "device", will=Will("will")).close()
    assert monitor.take().payload == b"gone"
    assert mqtt_store_status(
        mqtt_vhost)["free_bytes"] == metric(mqtt_vhost.cluster[0], "warren_mqtt_store_free_bytes") == 0


def leave_sessions(mqtt_vhost, **backlogs):
    """Leaves MQTT 3.1.1 sessions behind, each with that many messages on the topic of its name."""
    await_feature_flags(mqtt_vhost)
    for name, count in backlogs.items():
        mqtt_vhost.resume(0, name, version=V311).subscribe(name).disconnect()
        assert publish_all(mqtt_vhost.connect(), [(name, b"%d" % number) for number in range(count)]) == count


def stored_sessions(mqtt_vhost):
    return [row["client_id"] for row in mqtt_vhost.cluster[0].get("warren/mqtt/%2F/sessions")["items"]]


def test_a_session_outlasts_a_day_offline_until_it_or_the_store_is_full(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=10", "mqtt.max_total_queued_messages=25")
    leave_sessions(mqtt_vhost, full=10, idle=9, sleeper=5)
    mqtt_vhost.cluster.restart_a_day_later()
    assert mqtt_vhost.connect().publish("full") < 0x80
    assert stored_sessions(mqtt_vhost) == ["idle", "sleeper"]
    assert mqtt_vhost.resume(0, "sleeper", version=V311).payloads(5) == [b"%d" % number for number in range(5)]
    leave_sessions(mqtt_vhost, a=10, b=10)
    assert stored_sessions(mqtt_vhost) == ["a", "b", "sleeper"]
    for line in ("they are full: 'full'; waiting messages dropped: 10", "the MQTT store is full: 'idle'"):
        wait_for(lambda line=line: line in mqtt_vhost.cluster.log())


def test_a_disk_alarm_of_a_follower_ends_the_sessions_that_have_been_offline_for_a_day(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    leave_sessions(mqtt_vhost, abandoned=3)
    mqtt_vhost.cluster.restart_a_day_later()
    leave_sessions(mqtt_vhost, recent=3)
    assert stored_sessions(mqtt_vhost) == ["abandoned", "recent"]
    leader = mqtt_store_status(mqtt_vhost)["leader"]
    follower = next(node for node in mqtt_vhost.cluster.nodes[1:] if node.name != leader)
    follower.kill()
    follower.command += ["--set", "disk_free_limit.absolute=1PB"]
    follower.start()
    wait_for(lambda: "a node has a disk alarm: 'abandoned'" in mqtt_vhost.cluster.log())
    assert stored_sessions(mqtt_vhost) == ["recent"]


def test_a_full_session_lasts_as_long_as_the_operators_limit_allows(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.max_queued_messages=2", "mqtt.max_session_expiry_interval_seconds=infinity")
    leave_sessions(mqtt_vhost, full=2)
    mqtt_vhost.cluster.restart_a_day_later()
    assert mqtt_vhost.connect().publish("full") == 0x97
    command = mqtt_vhost.cluster[0].command
    command[command.index("mqtt.max_session_expiry_interval_seconds=infinity")] = \
        "mqtt.max_session_expiry_interval_seconds=3600"
    mqtt_vhost.cluster.restart_a_day_later()
    wait_for(lambda: stored_sessions(mqtt_vhost) == [])


def test_retained_qos_0_message_over_the_limit_removes_the_old_one_and_is_logged(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster("mqtt.retained_message_store.max_size_bytes=100")
    await_feature_flags(mqtt_vhost)
    publisher = mqtt_vhost.connect()
    assert publisher.publish("state", b"old", retain=True) < 0x80
    publisher.send("state", bytes(200), qos=0, retain=True)
    wait_for(lambda: mqtt_store_status(mqtt_vhost)["retained_messages"] == 0)
    wait_for(lambda: "message for 'state' in virtual host '/' was not retained" in mqtt_vhost.cluster[0].log())


def test_api_reports_session_backlogs_in_bytes(mqtt_vhost):
    await_feature_flags(mqtt_vhost)
    for name, filter in [("many", "small"), ("large", "large"), ("worker", "$share/g/large")]:
        mqtt_vhost.resume(0, name).subscribe(filter).disconnect()
    assert publish_all(mqtt_vhost.connect(1), [("small", b"x")] * 5 + [("large", bytes(10_000))]) == 6
    rows = mqtt_vhost.cluster[2].get(f"warren/mqtt/{mqtt_vhost.vhost}/sessions?sort=queued_bytes")["items"]
    # A message has 7 bytes besides its topic and its payload.
    assert [(row["client_id"], row["queued_bytes"]) for row in rows] == [("large", 10_012), ("many", 65), ("worker", 0)]
    assert [each["waiting_bytes"] for each in mqtt_store_status(mqtt_vhost)["shared"]] == [10_012]
