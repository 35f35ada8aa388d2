"""Two nodes with a wire between them that the test listens to."""
import contextlib
import pathlib
import re
import socket
import ssl
import subprocess
import threading
import time

import pika
import pytest

from authority import Authority
from single import BINARY, free_port

NAMES = {1: "one", 2: "two"}


class Wire:
    """Passes on what node 1 sends to node 2, and remembers each connection's bytes."""

    def __init__(self, target):
        self.target, self.recorded = target, []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                try:
                    near, far = self.join(near, socket.create_connection(self.target))
                except OSError:
                    near.close()
                    continue
                record = bytearray()
                self.recorded.append(record)
                for source, sink, kept in ((near, far, record), (far, near, None)):
                    threading.Thread(target=self.copy, args=(source, sink, kept), daemon=True).start()

    def join(self, near, far):
        """Returns the two sockets between which bytes are copied."""
        return near, far

    @staticmethod
    def copy(source, sink, record):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if record is not None:
                    record += data
                sink.sendall(data)
        for one in (source, sink):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


class TerminatingProxy(Wire):
    """A wire that terminates the TLS of data connections on both sides, with a certificate of its own."""

    def __init__(self, target, certificate, key):
        self.server, self.client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        for context in (self.server, self.client):
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            context.load_cert_chain(certificate, key)
        super().__init__(target)

    def join(self, near, far):
        preamble = near.recv(8, socket.MSG_WAITALL)
        far.sendall(preamble)
        if preamble != b"WARRENP\x01":
            return near, far
        return self.server.wrap_socket(near, server_side=True), self.client.wrap_socket(far)


class Member:
    """One of the two nodes. It serves once they have found each other."""

    def __init__(self, directory, number, addresses, *settings):
        self.amqp, self.log = free_port(), directory / f"{number}.log"
        arguments = [
            f"node.name={NAMES[number]}", f"data_dir={directory / str(number)}",
            f"listeners.tcp.default=127.0.0.1:{self.amqp}", "management.tcp.ip=127.0.0.1",
            f"management.tcp.port={free_port()}",
            *(f"cluster_formation.classic_config.nodes.{node}={NAMES[node]}@{address}"
              for node, address in addresses.items()), *settings]
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(
                [BINARY, "server"] + [part for setting in arguments for part in ("--set", setting)], stderr=log,
                stdout=log)

    def wait_for_log(self, pattern):
        deadline = time.monotonic() + 20
        while not re.search(pattern, self.log.read_text()):
            assert time.monotonic() < deadline, self.log.read_text()[-2000:]
            time.sleep(0.05)

    def wait_until_listening(self, port):
        """Reads the kernel's table, because a probing connection would appear in the node's log."""
        deadline = time.monotonic() + 20
        while not re.search(rf":{port:04X} 0+:0000 0A", pathlib.Path("/proc/net/tcp").read_text()):
            assert time.monotonic() < deadline, self.log.read_text()[-2000:]
            time.sleep(0.01)

    def connect(self):
        deadline = time.monotonic() + 30
        while True:
            try:
                return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.amqp))
            except pika.exceptions.AMQPError:
                assert time.monotonic() < deadline, self.log.read_text()[-2000:]
                time.sleep(0.1)


@pytest.fixture
def pair(tmp_path):
    """Starts two nodes, each with settings of its own; gives them and the wire."""
    members, wires = [], []

    def start(first, second, wire=Wire):
        ports = free_port(), free_port()
        wires.append(wire(("127.0.0.2", ports[1])))
        own = {1: f"127.0.0.1:{ports[0]}", 2: f"127.0.0.2:{ports[1]}"}
        members.append(Member(tmp_path, 2, own, *second))
        # After a failed dial, node 1 would try the address that node 2 announces, and so bypass the wire.
        members[0].wait_until_listening(ports[1])
        members.insert(0, Member(tmp_path, 1, {**own, 2: f"127.0.0.1:{wires[0].port}"}, *first))
        return (*members, wires[0])

    yield start
    for member in members:
        member.process.kill()
        member.process.wait()
    for wire in wires:
        wire.listener.close()


def publish(member, body):
    connection = member.connect()
    channel = connection.channel()
    channel.queue_declare("q", durable=True)
    channel.confirm_delivery()
    channel.basic_publish("", "q", body)
    connection.close()


def test_another_secret_is_refused_with_a_reason(pair):
    _, second, _ = pair(["cluster.secret=a"], ["cluster.secret=b"])
    second.wait_for_log("a peer connection from 127.0.0.1 failed: .*does not share a secret")


def test_a_secret_is_changed_step_by_step(pair):
    first, _, _ = pair(["cluster.secret=old", "cluster.secrets.1=new"], ["cluster.secret=new", "cluster.secrets.1=old"])
    publish(first, b"x")


def test_a_replayed_handshake_is_refused_with_a_reason(pair):
    first, second, wire = pair(["cluster.secret=a"], ["cluster.secret=a"])
    publish(first, b"in plain text")
    assert any(b"in plain text" in record for record in wire.recorded)
    # The main data connection, which opens with these bytes.
    recorded = max((bytes(record) for record in wire.recorded if record.startswith(b"WARRENP\x01")), key=len)
    with socket.create_connection(wire.target) as replay:
        replay.sendall(recorded[:1000])
        second.wait_for_log("a peer connection from .* failed: .*does not share a secret")


def peer_options(authority, certificate, key):
    return ["cluster.secret=a", *(f"cluster.ssl_options.{name}={file}" for name, file in (
        ("cacertfile", authority.directory / "ca.pem"), ("certfile", certificate), ("keyfile", key)))]


def test_nodes_speak_tls(pair, tmp_path):
    authority = Authority(tmp_path)
    first, _, wire = pair(*(peer_options(authority, *authority.sign(name, f"/CN={name}")) for name in NAMES.values()))
    publish(first, b"for nobody else")
    assert wire.recorded and not any(b"for nobody else" in record for record in wire.recorded)


def test_a_proxy_that_terminates_tls_is_refused_with_a_reason(pair, tmp_path):
    authority = Authority(tmp_path)
    options = peer_options(authority, *authority.sign("node", "/CN=node"))
    own = authority.sign("proxy", "/CN=proxy")
    _, second, _ = pair(options, options, wire=lambda target: TerminatingProxy(target, *own))
    second.wait_for_log("a peer connection from .* failed: .*a proxy between them terminates TLS")


def test_another_authoritys_node_is_refused_with_a_reason(pair, tmp_path, tmp_path_factory):
    authority = Authority(tmp_path)
    strange = Authority(tmp_path_factory.mktemp("strange")).sign("node", "/CN=node")
    _, second, _ = pair(
        peer_options(authority, *strange), peer_options(authority, *authority.sign("node", "/CN=node")))
    second.wait_for_log("a peer connection from 127.0.0.1 failed: .*CERTIFICATE_VERIFY_FAILED")


def test_plain_text_does_not_leave_the_machine_unasked(tmp_path):
    command = [BINARY, "server"]
    node = "cluster_formation.classic_config.nodes.1=warren@10.0.0.1"
    for setting in (f"data_dir={tmp_path}", "cluster.secret=a", node):
        command += ["--set", setting]
    done = subprocess.run(command, capture_output=True, text=True, timeout=20)
    assert done.returncode != 0
    assert "cluster.allow_unencrypted = true" in done.stderr
    assert not any(tmp_path.iterdir())
