"""Two nodes with a wire between them that the test listens to."""
import contextlib
import os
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
from nameserver import private_network
from single import BINARY, free_port

NAMES = {1: "one", 2: "two"}


def first_host(second_host):
    return second_host[:-1] + "1"


class Wire:
    """Passes on what node 1 sends to node 2, and remembers each connection's bytes."""

    def __init__(self, target, host=None):
        self.target, self.recorded = target, []
        self.listener = socket.create_server((host or first_host(target[0]), 0))
        self.address = "{}:{}".format(*self.listener.getsockname())
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                try:
                    near, far = self.join(near, socket.create_connection(
                        self.target, source_address=(first_host(self.target[0]), 0)))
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

    def start(first, second, wire=Wire, host="127.0.0.2", host_of_first=None):
        ports = free_port(), free_port()
        wires.append(wire((host, ports[1])))
        own = {1: f"{host_of_first or first_host(host)}:{ports[0]}", 2: f"{host}:{ports[1]}"}
        members.append(Member(tmp_path, 2, own, *second))
        # After a failed dial, node 1 would try the address that node 2 announces, and so bypass the wire.
        members[0].wait_until_listening(ports[1])
        members.insert(0, Member(tmp_path, 1, {**own, 2: wires[0].address}, *first))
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


@pytest.fixture
def remote_host():
    """An address beyond loopback."""
    if os.geteuid() != 0:
        pytest.skip("a network namespace needs root")
    with private_network():
        for host in ("192.0.2.1", "192.0.2.2"):
            subprocess.run(["ip", "address", "add", host, "dev", "lo"], check=True)
        yield host


@pytest.mark.parametrize("setting", ["shards=2", "cluster.allow_unencrypted=true"])
def test_nodes_beyond_loopback_encrypt_without_any_set_up(remote_host, pair, setting):
    first, _, wire = pair(*[["cluster.secret=a", setting]] * 2, host=remote_host)
    publish(first, b"for nobody else")
    data = [record for record in wire.recorded if record[7:8] not in (b"", b"\2")]
    assert data and all(record[8:10] == b"\x16\3" and b"for nobody else" not in record for record in data)


def test_a_proxy_cannot_terminate_generated_tls(remote_host, pair, tmp_path):
    own = Authority(tmp_path).sign("proxy", "/CN=proxy")
    _, second, _ = pair(*[["cluster.secret=a"]] * 2, lambda target: TerminatingProxy(target, *own), remote_host)
    second.wait_for_log("a peer connection from .* failed: .*does not share a secret")


def tunnel(target):
    """A wire that node 1 reaches on loopback."""
    return Wire(target, "127.0.0.1")


def test_a_node_refuses_a_plain_connection_from_a_new_node(remote_host, pair):
    _, second, _ = pair(*[["cluster.secret=a", "cluster.allow_unencrypted=true"]] * 2, tunnel, remote_host, "127.0.0.1")
    second.wait_for_log("a peer connection from .* failed: .*the connection is not encrypted")


def test_a_node_beyond_loopback_encrypts_what_it_sends_to_loopback(remote_host, pair):
    first, _, wire = pair(*[["cluster.secret=a"]] * 2, tunnel, remote_host)
    publish(first, b"for nobody else")
    assert any(record[8:10] == b"\x16\3" for record in wire.recorded)


def test_a_node_with_certificates_refuses_a_generated_one(remote_host, pair, tmp_path):
    authority = Authority(tmp_path)
    options = peer_options(authority, *authority.sign("node", "/CN=node"))
    _, second, _ = pair(["cluster.secret=a"], options, host=remote_host)
    second.wait_for_log("a peer connection from .* failed: .*(CERTIFICATE|certificate)")
