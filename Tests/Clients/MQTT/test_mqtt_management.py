"""MQTT in the API, the command line, the metrics, backups and `warren bench`."""
import json
import subprocess

import pytest
from http_requests import http_request
from mqtt_clients import metric
from mqtt_wire import PUBACK, Will
from peers import quote
from single import BINARY
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]


def warren(mqtt_vhost, *arguments, node=0, user="guest"):
    address = ["--node", f"http://127.0.0.1:{mqtt_vhost.cluster[node].http}", "--user", user]
    done = subprocess.run([BINARY, *map(str, arguments), *address], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, done.stderr


def mqtt_command(mqtt_vhost, *arguments, **options):
    """Returns the output of a `warren mqtt` command for the site's virtual host. The command must succeed."""
    code, output, stderr = warren(mqtt_vhost, "mqtt", *arguments, "--vhost", mqtt_vhost.vhost, **options)
    assert code == 0, stderr
    return output


def mqtt_command_json(mqtt_vhost, *arguments, **options):
    return json.loads(mqtt_command(mqtt_vhost, *arguments, "--format", "json", **options))


def status_of(mqtt_vhost, method, path, user="guest", body=None):
    url = f"http://127.0.0.1:{mqtt_vhost.cluster[0].http}/api/{path}"
    return http_request(method, url, body, f"{user}:guest", timeout=30)[0]


def leave_backlog(mqtt_vhost, client_id, count):
    mqtt_vhost.resume(0, client_id).subscribe(f"for/{client_id}", options=2).disconnect()
    publisher = mqtt_vhost.connect(1)
    for number in range(count):
        assert publisher.publish(f"for/{client_id}", b"%d" % number) == 0
    publisher.disconnect()


def test_listing_does_not_create_an_mqtt_store(mqtt_vhost):
    assert (mqtt_command_json(mqtt_vhost, "sessions"), mqtt_command_json(mqtt_vhost, "retained")) == ([], [])
    assert mqtt_command(mqtt_vhost, "clear-retained", "#") == "Deleted 0 retained messages.\n"
    assert warren(mqtt_vhost, "mqtt", "delete-session", "nobody", "--vhost", mqtt_vhost.vhost)[0] == 1
    assert [(store["state"], store["sessions"]) for store in mqtt_command_json(mqtt_vhost, "status")] == [("unused", 0)]


def test_sessions_are_listed_with_their_backlogs_on_every_node(mqtt_vhost):
    for client_id, count in [("a/1 ü", 1), ("a/2", 3), ("b", 2)]:
        leave_backlog(mqtt_vhost, client_id, count)
    mqtt_vhost.resume(2, "online", will=Will("last/words"))
    for node in range(3):
        rows = mqtt_command_json(mqtt_vhost, "sessions", "--by-backlog", node=node)
        assert [(row["client_id"], row["queued_messages"]) for row in rows] == [
            ("a/2", 3), ("b", 2), ("a/1 ü", 1), ("online", 0)]
    assert (rows[3]["node"], rows[3]["will_topic"]) == (mqtt_vhost.cluster[2].name, "last/words")
    assert rows[0]["expires_at"] == rows[0]["since"] + 3_600_000
    assert [row["client_id"] for row in mqtt_command_json(mqtt_vhost, "sessions", "--prefix", "a/")] == ["a/1 ü", "a/2"]
    assert "1 of 4 sessions" in warren(mqtt_vhost, "mqtt", "sessions", "--count", 1, "--vhost", mqtt_vhost.vhost)[2]
    page = mqtt_vhost.cluster[0].get(f"warren/mqtt/{mqtt_vhost.vhost}/sessions?after={quote('a/2')}&count=1")
    assert ([row["client_id"] for row in page["items"]], page["matching"]) == (["b"], 4)
    [subscription] = mqtt_command_json(mqtt_vhost, "session", "a/1 ü")["subscriptions"]
    assert (subscription["filter"], subscription["qos"]) == ("for/a/1 ü", 2)
    [store] = mqtt_command_json(mqtt_vhost, "status")
    assert (store["sessions"], store["connected_sessions"], store["queued_messages"]) == (4, 1, 6)
    assert store["leader"] in store["online"] and "offline" in mqtt_command(mqtt_vhost, "session", "b")
    assert [(each["mqtt"]["client_id"], each["mqtt"]["persistent"])
            for each in mqtt_command_json(mqtt_vhost, "clients")] == [
        ("online", True)]
    assert mqtt_vhost.cluster[0].get(f"queues/{mqtt_vhost.vhost}") == []


def test_deleting_a_session_disconnects_its_client_and_discards_its_messages(mqtt_vhost):
    leave_backlog(mqtt_vhost, "device", 2)
    client = mqtt_vhost.resume(1, "device")
    mqtt_command(mqtt_vhost, "delete-session", "device")
    assert client.ending() == 0x98
    assert not mqtt_vhost.resume(2, "device").connack.is_session_present


def test_retained_messages_are_listed_and_cleared_by_filter(mqtt_vhost):
    client = mqtt_vhost.connect()
    large = bytes(range(256)) * 1024
    for topic, payload in [("a/1", b"one"), ("a/2", large), ("a/3", large), ("$b", b"<b>")]:
        assert client.publish(topic, payload, retain=True, content_type="text/plain") < 0x80
    rows = mqtt_command_json(mqtt_vhost, "retained", "a/+", "--truncate", 3, node=1)
    assert [(row["topic"], row["payload_bytes"]) for row in rows] == [("a/1", 3), ("a/2", 1 << 18), ("a/3", 1 << 18)]
    assert (rows[0]["payload"], rows[0]["properties"]["content_type"]) == ("one", "text/plain")
    assert mqtt_command(mqtt_vhost, "clear-retained", "a/#", node=2) == "Deleted 3 retained messages.\n"
    assert [row["topic"] for row in mqtt_command_json(mqtt_vhost, "retained")] == ["$b"]
    for query in ("filter=a%2F%23%2Fb", "filter=", "filter=%00", "count=-1"):
        assert status_of(mqtt_vhost, "GET", f"warren/mqtt/{mqtt_vhost.vhost}/retained?{query}") == 400, query


def test_deleted_mqtt_store_is_replaced_by_an_empty_one(mqtt_vhost):
    leave_backlog(mqtt_vhost, "device", 1)
    client = mqtt_vhost.resume(1, "other")
    mqtt_command(mqtt_vhost, "delete-store")
    assert client.ending() == 0x98
    mqtt_vhost.await_metadata()
    assert not mqtt_vhost.resume(2, "device").connack.is_session_present


def test_mqtt_store_leader_can_be_transferred_without_disturbing_clients(mqtt_vhost):
    subscriber, publisher = mqtt_vhost.resume(0, "subscriber").subscribe("t"), mqtt_vhost.connect(1)
    for node in mqtt_vhost.cluster.nodes:
        assert warren(mqtt_vhost, "queue", "transfer", "amq.mqtt-store", node.name, "--vhost", mqtt_vhost.vhost)[0] == 0
        wait_for(
            lambda node=node: mqtt_vhost.cluster[0].get(f"warren/mqtt/{mqtt_vhost.vhost}").get("leader") == node.name)
        assert publisher.publish("t", node.name.encode()) == 0
        assert subscriber.take().payload == node.name.encode()


@pytest.mark.parametrize("tag, reads", [("management", 401), ("monitoring", 200)])
def test_only_administrators_read_payloads_or_change_anything(mqtt_vhost, tag, reads):
    leave_backlog(mqtt_vhost, "device", 1)
    user, store = mqtt_vhost.vhost + tag, f"warren/mqtt/{mqtt_vhost.vhost}"
    mqtt_vhost.add_user(user)
    mqtt_vhost.put(f"users/{user}", {"password": "guest", "tags": tag})
    for path in ("warren/mqtt", store, f"{store}/sessions", f"{store}/sessions/device"):
        assert status_of(mqtt_vhost, "GET", path, user) == reads, path
    for method, path in [
            ("GET", "/retained"), ("GET", "/backup"), ("POST", "/backup"), ("DELETE", "/retained?filter=a"),
            ("DELETE", "/sessions/device"), ("DELETE", "")]:
        assert status_of(mqtt_vhost, method, store + path, user) == 401, (method, path)


def test_mqtt_store_is_counted_once_in_the_metrics(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    leave_backlog(mqtt_vhost, "device", 3)
    assert mqtt_vhost.connect().publish("state", b"12345", retain=True) < 0x80
    # No node reports the MQTT store during an election.
    wait_for(lambda: [
        sum(metric(node, f"warren_mqtt_{name}") for node in mqtt_vhost.cluster.nodes)
        for name in ("sessions", "connected_sessions", "queued_messages", "retained_messages")] == [1, 0, 3, 1])


def test_cluster_status_includes_the_mqtt_store(start_mqtt_cluster):
    mqtt_vhost = start_mqtt_cluster(size=3)
    leave_backlog(mqtt_vhost, "device", 1)
    assert warren(mqtt_vhost, "queue", "remove-member", "amq.mqtt-store", 3)[0] == 0
    wait_for(lambda: "Fault tolerance: none" in warren(mqtt_vhost, "status")[1])
    assert mqtt_vhost.cluster[0].get("warren/health")["queue_fault_tolerance"] == 0
    wait_for(lambda: len(mqtt_vhost.cluster[0].get("queues/quorum/%2F/amq.mqtt-store/status")) == 2)
    mqtt_vhost.cluster[1].kill()
    wait_for(lambda: "the MQTT store of virtual host '/' has no leader" in warren(mqtt_vhost, "status")[1])
    assert mqtt_vhost.cluster[0].get("warren/health")["leaderless"] == [{"name": "amq.mqtt-store", "vhost": "/"}]


def test_sessions_and_retained_messages_survive_a_backup(start_mqtt_cluster, tmp_path):
    mqtt_vhost, file, count = start_mqtt_cluster(), tmp_path / "backup", 600
    for client_id in ("first", "second"):
        mqtt_vhost.resume(0, client_id).subscribe("data/#").disconnect()
    mqtt_vhost.resume(0, "worker").subscribe("$share/g/data/#").disconnect()
    # The messages fill several pages.
    payloads = [b"%d" % number + bytes(2000) for number in range(count)]
    publisher = mqtt_vhost.connect()
    for payload in payloads:
        publisher.send("data/x", payload)
    assert {publisher.expect(PUBACK).code for _ in payloads} == {0}
    assert publisher.publish("state", b"on", retain=True) < 0x80
    code, output, _ = warren(mqtt_vhost, "backup", file)
    assert code == 0 and "MQTT: 3 sessions, 1800 queued messages, 1 retained" in output

    mqtt_command(mqtt_vhost, "delete-store")
    assert warren(mqtt_vhost, "restore", file)[0] == 0
    code, _, stderr = warren(mqtt_vhost, "restore", file)
    assert code == 0 and "already existed, and were not restored: 3" in stderr
    assert mqtt_command_json(mqtt_vhost, "status")[0]["queued_messages"] == 3 * count
    for client_id in ("first", "second", "worker"):
        client = mqtt_vhost.resume(0, client_id)
        assert client.connack.is_session_present and client.payloads(count) == payloads
    assert mqtt_vhost.connect().subscribe("state").message().payload == b"on"
    assert status_of(mqtt_vhost, "POST", "warren/mqtt/%2F/backup", body=b"\x01\xff") == 400


@pytest.mark.parametrize("load, phrase", [
    ("", "QoS 1"), ("--exactly-once --queues 2 --consumers 3", "QoS 2"),
    ("--no-persistent --queues 3 --publishers 2", "clean sessions"), ("--window 0 --rate 500", "QoS 0")])
def test_the_benchmark_accounts_for_every_message(mqtt_vhost, tmp_path, load, phrase):
    addresses = ",".join(f"127.0.0.1:{node.mqtt}" for node in mqtt_vhost.cluster.nodes)
    done = subprocess.run(
        [BINARY, "bench", "--amqp", f"amqp://127.0.0.1:{mqtt_vhost.cluster[0].amqp}/{mqtt_vhost.vhost}", "--mqtt",
         addresses, "--seconds", "0.5", "--warmup", "0", "--json", tmp_path / "report.json", *load.split()],
        capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0 and phrase in " ".join(done.stdout.split()), done.stdout + done.stderr
    report = json.loads((tmp_path / "report.json").read_text())
    assert (report["ok"], report["scenario"]["protocol"]) == (True, "mqtt")
    assert report["end_to_end_latency"]["count"] > 0
    wait_for(lambda: mqtt_command_json(mqtt_vhost, "sessions") == [])
