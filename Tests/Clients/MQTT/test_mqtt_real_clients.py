"""A Mosquitto bridge and MQTT.js with their default settings, and behaviour seen in other MQTT clients."""
import contextlib
import json
import os
import pathlib
import shutil
import struct
import subprocess

import pytest
from mqtt_clients import accepts_mqtt
from mqtt_wire import (
    MQTT, PUBCOMP, PUBREC, PUBREL, SUBACK, SUBSCRIBE, UNSUBACK, UNSUBSCRIBE, V5, V31, V311, Will, packet, string,
    subscribe_packet)
from single import ROOT, free_port
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]
MOSQUITTO_DIRECTORY = ROOT / ".build/mosquitto"
BRIDGE_STATES = "$SYS/broker/connection/+/state"


# Mosquitto

@pytest.fixture
def start_bridge(mqtt_vhost, tmp_path):
    """Starts a Mosquitto that bridges `site/#` to node 0. Returns its process and a client of it."""
    with contextlib.ExitStack() as stack:
        def start(*settings):
            port, configuration = free_port(), tmp_path / "mosquitto.conf"
            configuration.write_text("\n".join([
                f"listener {port} 127.0.0.1", "allow_anonymous true", "connection site",
                f"address 127.0.0.1:{mqtt_vhost.cluster[0].mqtt}", f"remote_username {mqtt_vhost.user}",
                "remote_password guest", "topic site/# both 1", *settings, ""]))
            program = shutil.which("mosquitto", path=f"{MOSQUITTO_DIRECTORY}/usr/sbin:/usr/sbin:{os.environ['PATH']}")
            assert program, "Mosquitto is missing; run Tests/unpack-mosquitto"
            libraries = ":".join(sorted({str(each.parent) for each in MOSQUITTO_DIRECTORY.rglob("*.so*")}))
            process = stack.enter_context(
                subprocess.Popen([program, "-c", configuration], env={**os.environ, "LD_LIBRARY_PATH": libraries}))
            stack.callback(process.kill)
            wait_for(lambda: accepts_mqtt(port))
            return process, lambda: mqtt_vhost.keep(MQTT.open(port)).connect(user=None)

        yield start


@pytest.mark.parametrize("settings", [[], ["bridge_protocol_version mqttv31"], ["bridge_protocol_version mqttv50"]],
                         ids=["default", "3.1", "5.0"])
def test_a_mosquitto_bridge_forwards_each_message_once(mqtt_vhost, start_bridge, settings):
    monitor, centre = mqtt_vhost.connect(1).subscribe(BRIDGE_STATES), mqtt_vhost.connect(2)
    centre.publish("site/ready", retain=True)
    bridge, connect_at_edge = start_bridge(*settings)
    assert monitor.take().payload == b"1"
    edge = connect_at_edge().subscribe("site/#")
    assert edge.take().topic == "site/ready"
    centre.subscribe("site/up")

    edge.publish("site/up", b"up")
    assert centre.take().payload == b"up"
    centre.publish("site/config", b"down", retain=True)
    # An echo of the first message would come before the second.
    assert edge.payloads(2) == [b"up", b"down"]
    retained = connect_at_edge().subscribe("site/config").take()
    assert (retained.payload, retained.retain) == (b"down", True)

    bridge.kill()
    assert monitor.take().payload == b"0"


def test_only_bridge_state_topics_may_be_published_under_sys(mqtt_vhost):
    client, user = mqtt_vhost.connect(), f"edge-{mqtt_vhost.vhost}"
    for topic in ("$SYS/broker/uptime", "$SYS/broker/connection/a/b/state", "$SYS/broker/connection/a/state/b"):
        assert client.publish(topic) == 0x87
    mqtt_vhost.add_user(user)
    for pattern, code in ("^site[.]", 0x87), ("^[$]SYS[.]broker[.]connection[.]", 0):
        mqtt_vhost.put(
            f"topic-permissions/{mqtt_vhost.vhost}/{user}", {"exchange": "amq.topic", "write": pattern, "read": ""})
        will = Will("$SYS/broker/connection/a/state")
        assert mqtt_vhost.open().try_connect("a", user=f"{mqtt_vhost.vhost}:{user}", will=will).code == code


# MQTT.js

def run_mqtt_js(url, user, version, qos, count):
    # Only Debian's own build of Node.js looks for Debian's modules by itself.
    modules = ["/usr/share/nodejs", "/usr/lib/nodejs", *map(str, pathlib.Path("/usr/lib").glob("*/nodejs"))]
    done = subprocess.run(
        ["node", pathlib.Path(__file__).with_name("mqtt_js_client.js"), url, user, *map(str, (version, qos, count))],
        env={**os.environ, "NODE_PATH": ":".join(modules)}, stdout=subprocess.PIPE, timeout=60, check=True)
    return json.loads(done.stdout)


@pytest.mark.parametrize("scheme, version, qos", [("mqtt", V311, 1), ("mqtt", V5, 2), ("ws", V311, 2), ("ws", V5, 1)])
def test_mqtt_js_exchanges_messages(mqtt_vhost, scheme, version, qos):
    node = mqtt_vhost.cluster[0]
    url = f"mqtt://127.0.0.1:{node.mqtt}" if scheme == "mqtt" else f"ws://127.0.0.1:{node.web_mqtt}/ws"
    report = run_mqtt_js(url, mqtt_vhost.user, version, qos, 100)
    assert report == {"errors": [], "acknowledged": 100, "received": list(range(100))}


def test_mqtt_js_burst_may_exceed_the_receive_maximum(mqtt_vhost):
    report = run_mqtt_js(f"mqtt://127.0.0.1:{mqtt_vhost.cluster[0].mqtt}", mqtt_vhost.user, V5, 1, 5_000)
    assert report == {"errors": [], "acknowledged": 5_000, "received": list(range(5_000))}


# Other clients

@pytest.mark.parametrize("is_persistent", [False, True], ids=["clean", "persistent"])
def test_a_client_subscribes_to_ten_thousand_topics(mqtt_vhost, is_persistent):
    """Home Assistant subscribes to the state of each entity."""
    topics = [f"homeassistant/sensor/entity-{number}/state" for number in range(10_000)]
    client = mqtt_vhost.resume(0, "home") if is_persistent else mqtt_vhost.connect(0, "home")
    for start in range(0, len(topics), 500):
        client.subscribe(*topics[start:start + 500])
    if is_persistent:
        client = mqtt_vhost.resume(1, "home")
    publisher = mqtt_vhost.connect(2)
    for topic in topics[::1_111]:
        assert publisher.publish(topic) == 0 and client.take().topic == topic


def test_only_mqtt_31_may_repeat_packets_with_the_dup_flag(mqtt_vhost):
    client = mqtt_vhost.connect(0, "old", version=V31)
    client.write(packet(SUBSCRIBE, struct.pack(">H", 1) + string("t") + b"\1", flags=10))
    assert client.expect(SUBACK).payload == b"\1"
    client.write(packet(UNSUBSCRIBE, struct.pack(">H", 2) + string("t"), flags=10))
    assert client.expect(UNSUBACK).id == 2
    assert client.send("t", qos=2, id=3) == client.expect(PUBREC).id
    for flags in 2, 10:
        client.write(packet(PUBREL, struct.pack(">H", 3), flags))
        assert client.expect(PUBCOMP).id == 3
    newer = mqtt_vhost.connect(version=V311)
    newer.write(bytes([SUBSCRIBE << 4 | 10]) + subscribe_packet(1, ["t"], 1, V311)[1:])
    assert newer.ending() is None and not newer.kept
