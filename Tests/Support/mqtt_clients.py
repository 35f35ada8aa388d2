"""A cluster with MQTT listeners, and a paho-mqtt client whose calls wait for their answers."""
import base64
import contextlib
import queue
import urllib.request
import uuid

import paho.mqtt.client as paho
import pytest
from machine import preloading
from mqtt_wire import MQTT, V5
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from peers import WarrenCluster, quote
from single import free_port
from waiting import wait_for

TIMEOUT = 30


class MQTTCluster(WarrenCluster):
    """Each node has the further ports `mqtt`, `web_mqtt` and `stomp`."""

    def __init__(self, directory, size=3, *settings):
        super().__init__(directory, size, *settings, name="mqtt")
        for node in self.nodes:
            node.mqtt, node.web_mqtt, node.stomp = free_port(), free_port(), free_port()
            for setting in (
                    f"mqtt.listeners.tcp.1=127.0.0.1:{node.mqtt}", f"stomp.listeners.tcp.1=127.0.0.1:{node.stomp}",
                    "web_mqtt.tcp.ip=127.0.0.1", f"web_mqtt.tcp.port={node.web_mqtt}"):
                node.command += ["--set", setting]
        if size == 1:
            # A single node starts two seconds sooner without a secret, which it needs only for peers.
            secret_index = next(
                index for index, part in enumerate(self[0].command) if part.startswith("cluster.secret="))
            del self[0].command[secret_index - 1:secret_index + 1]

    def wait_for_mqtt(self):
        """A node refuses MQTT clients until it knows that all nodes support the protocol."""
        for node in self.nodes:
            wait_for(lambda node=node: accepts_mqtt(node.mqtt))

    def start(self):
        super().start()
        self.wait_for_mqtt()

    def restart_a_day_later(self):
        """Restarts all nodes with their time of day 25 hours ahead."""
        self.stop()
        environment = preloading("Chaos/Upgrades/stored/clock.c", self[0].directory) | {"CLOCK_SHIFT": str(25 * 3600)}
        for node in self.nodes:
            node.environment = environment
        self.start()


def accepts_mqtt(port):
    """Returns whether the node answers with anything but Server Unavailable."""
    with contextlib.suppress(OSError, EOFError), contextlib.closing(MQTT.open(port)) as client:
        code = client.try_connect().code
        if code == 0:
            client.disconnect()
        return code != 0x88
    return False


def metric(node, name):
    """Returns the value of a Prometheus metric that has no labels."""
    request = urllib.request.Request(f"http://127.0.0.1:{node.http}/metrics")
    request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
    with urllib.request.urlopen(request, timeout=TIMEOUT) as answer:
        return next(float(line.split()[1]) for line in answer if line.startswith(f"{name} ".encode()))


def properties(kind, **values):
    """Returns paho's properties for a packet type such as `PUBLISH`."""
    result = Properties(getattr(PacketTypes, kind))
    for name, value in values.items():
        setattr(result, name, value)
    return result


class Paho:
    """`client` is paho's own object. It runs in a thread, and reconnects by itself."""

    def __init__(self, client_id="", version=V5, user="guest", transport="tcp", tls=None, is_persistent=False):
        session = {} if version == V5 else {"clean_session": not is_persistent}
        self.client = paho.Client(
            paho.CallbackAPIVersion.VERSION2, client_id, protocol=paho.MQTTProtocolVersion(version),
            transport=transport, **session)
        self.options = {}
        if version == V5 and is_persistent:
            self.options = {"clean_start": False, "properties": properties("CONNECT", SessionExpiryInterval=3600)}
        self.connacks, self.subacks, self.messages = queue.Queue(), queue.Queue(), queue.Queue()
        self.client.on_connect = lambda _client, _data, flags, code, _more: self.connacks.put((flags, code))
        self.client.on_subscribe = lambda _client, _data, _id, codes, _more: self.subacks.put(codes)
        self.client.on_message = lambda _client, _data, message: self.messages.put(message)
        self.client.ws_set_options("/ws")
        if user:
            self.client.username_pw_set(user, "guest")
        if tls:
            self.client.tls_set_context(tls)

    def connect(self, port):
        self.client.connect("127.0.0.1", port, **self.options)
        self.client.loop_start()
        flags, code = self.connacks.get(timeout=TIMEOUT)
        assert not code.is_failure, code
        self.found_session = flags.session_present
        return self

    def subscribe(self, topic, qos=1):
        self.client.subscribe(topic, qos)
        assert self.subacks.get(timeout=TIMEOUT) == [qos]
        return self

    def publish(self, topic, payload, qos=1, **values):
        sent = self.client.publish(topic, payload, qos, properties=properties("PUBLISH", **values) if values else None)
        sent.wait_for_publish(TIMEOUT)
        assert sent.is_published()

    def message(self):
        return self.messages.get(timeout=TIMEOUT)

    def close(self):
        self.client.disconnect()
        self.client.loop_stop()


class VirtualHost:
    """One virtual host of a cluster. Nodes are numbered from 0, and all clients are closed at the end of the test."""

    def __init__(self, cluster, opened, vhost="/"):
        self.cluster, self.opened, self.vhost = cluster, opened, vhost
        self.user = f"{vhost}:guest"

    def put(self, path, body=None):
        self.cluster[0].put(path, body)
        self.await_metadata()

    def await_metadata(self):
        """Returns when every node has all earlier changes of the metadata."""
        for node in self.cluster.nodes:
            node.get("vhosts?current=true")

    def add_user(self, name, vhost=None, **patterns):
        """The user's password is `guest`, and it may do everything that `patterns` does not restrict."""
        self.put(f"users/{name}", {"password": "guest", "tags": ""})
        everything = {"configure": ".*", "write": ".*", "read": ".*"}
        self.put(f"permissions/{quote(vhost or self.vhost)}/{name}", {**everything, **patterns})

    def keep(self, client):
        return self.opened.enter_context(contextlib.closing(client))

    def open(self, node=0):
        return self.keep(MQTT.open(self.cluster[node].mqtt))

    def connect(self, node=0, client_id="", **options):
        return self.open(node).connect(client_id, **{"user": self.user, **options})

    def resume(self, node, client_id, **options):
        """Connects with a persistent session."""
        return self.connect(node, client_id, **{"clean": False, "session_expiry": 3600, **options})

    def paho(self, node=0, **options):
        port = self.cluster[node].web_mqtt if options.get("transport") == "websockets" else self.cluster[node].mqtt
        return self.keep(Paho(user=self.user, **options)).connect(port)


@pytest.fixture(scope="module")
def mqtt_cluster(tmp_path_factory):
    with MQTTCluster(tmp_path_factory.mktemp("mqtt")) as cluster:
        yield cluster


@pytest.fixture
def mqtt_vhost(mqtt_cluster):
    """A new virtual host in a cluster of three nodes, which the tests of a file share."""
    with contextlib.ExitStack() as opened:
        result = VirtualHost(mqtt_cluster, opened, uuid.uuid4().hex[:8])
        result.put(f"vhosts/{result.vhost}")
        result.put(f"permissions/{result.vhost}/guest", {"configure": ".*", "write": ".*", "read": ".*"})
        yield result


@pytest.fixture
def start_mqtt_cluster(tmp_path):
    """Starts a cluster for one test, `start_mqtt_cluster(*settings, size=1)`, and returns its default virtual host."""
    with contextlib.ExitStack() as opened:
        yield lambda *settings, size=1: VirtualHost(
            opened.enter_context(MQTTCluster(tmp_path, size, *settings)), opened)
