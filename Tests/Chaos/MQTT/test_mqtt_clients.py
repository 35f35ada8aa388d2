"""MQTT clients while nodes are killed."""
import contextlib
import itertools
import ssl
import threading

import pytest
from local_cluster import CLUSTER, NODES, run, wait_for
from local_mqtt import (  # noqa: F401
    await_all_nodes, close_after_test, fresh_cluster_afterwards, mqtt_port, store_leader)
from mqtt_clients import Paho, accepts_mqtt
from mqtt_wire import MQTT, PUBCOMP, PUBLISH, PUBREC, PUBREL, V5, V311, Will


# ruff: noqa: F811


class Device(threading.Thread):
    """A client with a persistent session, which connects to the next node whenever it loses its connection."""

    def __init__(self, client_id, node):
        super().__init__(daemon=True)
        self.client_id, self.node = client_id, node
        self.is_stopped, self.failure, self.connections = False, None, 0
        with contextlib.closing(self.connect(clean=True)) as wire:
            assert wire.connack.code == 0
            self.prepare(wire)
            wire.disconnect()

    def connect(self, clean=False):
        wire = MQTT.open(mqtt_port(self.node))
        try:
            wire.try_connect(self.client_id, clean=clean, session_expiry=3600)
        except BaseException:
            wire.close()
            raise
        return wire

    def run(self):
        try:
            while not self.is_stopped:
                with contextlib.suppress(ConnectionError, EOFError), contextlib.closing(self.connect()) as wire:
                    self.serve(wire)
                self.node = self.node % len(NODES) + 1
        except Exception as failure:
            self.failure = failure

    def serve(self, wire):
        if wire.connack.code == 0x88:
            return
        assert wire.connack.code == 0 and wire.connack.is_session_present, wire.connack
        self.connections += 1
        self.resume(wire)
        while not self.is_stopped:
            self.proceed(wire)
            if not wire.is_silent(0.02):
                self.handle(wire, wire.kept.popleft())

    def close(self):
        self.is_stopped = True
        self.join()

    def prepare(self, wire):
        """Is called for the connection that creates the session."""

    def resume(self, wire):
        """Is called at the start of each later connection."""

    def proceed(self, wire):
        """Is called between packets."""


class Subscriber(Device):
    """Accepts a QoS 2 message when it first arrives, and ignores duplicates of its packet identifier until PUBREL."""

    def prepare(self, wire):
        self.received, self.unreleased = [], set()
        wire.subscribe("numbers", options=2)

    def handle(self, wire, packet):
        if packet.kind == PUBLISH:
            assert packet.qos == 2, packet
            if packet.id not in self.unreleased:
                self.received.append(int(packet.payload))
            self.unreleased.add(packet.id)
            wire.answer(PUBREC, packet.id)
        elif packet.kind == PUBREL:
            self.unreleased.discard(packet.id)
            wire.answer(PUBCOMP, packet.id)


class Publisher(Device):
    """Publishes consecutive numbers at QoS 2 while `may_send` allows it. It reuses packet identifiers at once."""

    WINDOW = 8

    def prepare(self, wire):
        # By packet identifier, in the order of publishing: the number until PUBREC arrives, and None until PUBCOMP.
        self.unfinished, self.sent = {}, 0
        self.may_send = lambda: False

    def resume(self, wire):
        for id, number in self.unfinished.items():
            if number is None:
                wire.answer(PUBREL, id)
            else:
                wire.send("numbers", b"%d" % number, qos=2, id=id, is_duplicate=True)

    def proceed(self, wire):
        while len(self.unfinished) < self.WINDOW and self.may_send():
            id = next(id for id in itertools.count(1) if id not in self.unfinished)
            self.unfinished[id] = self.sent
            self.sent += 1
            wire.send("numbers", b"%d" % self.unfinished[id], qos=2, id=id)

    def handle(self, wire, packet):
        if packet.kind == PUBREC:
            assert packet.code == 0 and packet.id in self.unfinished, packet
            self.unfinished[packet.id] = None
            wire.answer(PUBREL, packet.id)
        elif packet.kind == PUBCOMP:
            assert self.unfinished.pop(packet.id) is None, packet


@pytest.mark.parametrize("kills", [4, pytest.param(20, marks=pytest.mark.long)])
def test_qos_2_delivers_every_message_once_through_kills(close_after_test, kills):
    subscriber, publisher = Subscriber("subscriber", 1), Publisher("publisher", 2)
    limit = float("inf")
    publisher.may_send = lambda: publisher.sent < min(limit, len(subscriber.received) + 50)

    def await_devices(condition, what):
        wait_for(lambda: subscriber.failure or publisher.failure or condition(), 60, what)
        for device in (subscriber, publisher):
            if device.failure:
                raise device.failure

    def await_progress():
        """Waits for messages that have not been published yet."""
        target_count = publisher.sent + 20
        await_devices(lambda: len(subscriber.received) >= target_count, "further messages")

    for device in (subscriber, publisher):
        device.start()
        close_after_test(device)
    for kill in range(kills):
        await_progress()
        victim = store_leader() if kill % 2 else (publisher if kill % 4 else subscriber).node
        run("Cluster/node", victim, "kill")
        await_progress()
        run("Cluster/node", victim, "start")
        await_all_nodes()
    # A message that is published after the last kill arrives after any repetition of an earlier one.
    limit = publisher.sent + 100
    await_devices(lambda: subscriber.received[-1] == limit - 1, "the last message")
    await_devices(lambda: not publisher.unfinished and not subscriber.unreleased, "the end of all exchanges")
    assert subscriber.received == list(range(limit))
    assert min(subscriber.connections, publisher.connections) > kills // 4


@pytest.mark.parametrize("fault, is_leader", [("kill", False), ("kill", True), ("pause", True)])
def test_a_will_is_published_when_its_node_is_lost(close_after_test, fault, is_leader):
    close_after_test(MQTT.open(mqtt_port(1))).connect(will=Will("creates/the/store")).disconnect()
    leader = store_leader()
    victim = leader if is_leader else leader % len(NODES) + 1
    survivor = victim % len(NODES) + 1
    watcher = close_after_test(MQTT.open(mqtt_port(survivor))).connect().subscribe("will/#")
    close_after_test(MQTT.open(mqtt_port(survivor))).connect(will=Will("will/survivor"))
    close_after_test(MQTT.open(mqtt_port(victim))).connect(will=Will("will/victim", qos=2))
    try:
        run("Cluster/node", victim, fault)
        assert watcher.take().topic == "will/victim"
        watcher.publish("will/end")
        assert watcher.take().topic == "will/end"
    finally:
        run("Cluster/node", victim, "kill", check=False)


def test_node_in_a_minority_disconnects_its_clients(close_after_test):
    client = close_after_test(MQTT.open(mqtt_port(1))).connect()
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    assert client.ending() == 0x9C
    assert close_after_test(MQTT.open(mqtt_port(1))).try_connect().code == 0x88
    run("Cluster/node", 2, "start")
    wait_for(lambda: accepts_mqtt(mqtt_port(1)), what="MQTT with a majority")


@pytest.mark.parametrize("transport, version", [
    ("tcp", V311), pytest.param("tls", V5, marks=pytest.mark.long), ("websockets", V5)])
def test_paho_loses_nothing_when_its_node_is_killed(close_after_test, transport, version):
    """Both clients are connected to the MQTT store's leader, and paho resumes their sessions at another node."""
    close_after_test(MQTT.open(mqtt_port(1))).connect(will=Will("creates/the/store")).disconnect()
    victim, topic = store_leader(), f"paho/{transport}"
    options = {"transport": transport}
    if transport == "tls":
        options = {"tls": ssl.create_default_context(cafile=CLUSTER / "tls/cluster.pem")}

    def connect(name, successor):
        paho = close_after_test(Paho(f"{name}-{transport}", version, is_persistent=True, **options))
        paho.client.reconnect_delay_set(0.1, 0.5)
        paho.client.on_disconnect = lambda client, _data, _flags, code, _more: (
            code.is_failure and client.connect_async("127.0.0.1", mqtt_port(successor, transport), **paho.options))
        return paho.connect(mqtt_port(victim, transport))

    subscriber, publisher = map(connect, ("subscriber", "publisher"), (node for node in NODES if node != victim))
    subscriber.subscribe(topic, 2)
    payloads = [b"%d" % number for number in range(200)]
    for payload in payloads[:190]:
        publisher.client.publish(topic, payload, 2)
    received = [subscriber.message().payload for _ in range(50)]
    # The node is paused first, so that messages are in flight when it is killed.
    run("Cluster/node", victim, "pause")
    for payload in payloads[190:]:
        publisher.client.publish(topic, payload, 2)
    run("Cluster/node", victim, "kill")
    received += [subscriber.message().payload for _ in payloads[50:]]
    publisher.publish(topic, b"end", 2)
    assert sorted(received) == sorted(payloads) and subscriber.message().payload == b"end"
    assert [flags for flags, code in subscriber.connacks.queue if not code.is_failure][-1].session_present
