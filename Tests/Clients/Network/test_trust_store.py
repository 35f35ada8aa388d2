"""The trust store: a directory of accepted client certificates."""
import shutil
import signal
import socket
import ssl

import pytest

from authority import Authority
from single import Node, free_port
from waiting import waiter

until = waiter(20)


class Server:
    """A node with a trust store. The CA `other`, which signs the clients' certificates, is unknown to it."""

    def __init__(self, directory):
        for name in ("own", "other", "store"):
            (directory / name).mkdir()
        self.directory, self.store, self.port, self.node = directory, directory / "store", free_port(), None
        self.own, self.other = Authority(directory / "own"), Authority(directory / "other")
        self.alice, self.bob = self.other.sign("alice", "/CN=alice"), self.other.sign("bob", "/CN=bob")
        shutil.copy(self.alice[0], self.store)

    def start(self, *settings):
        certificate, key = self.own.sign("server", "/CN=localhost")
        self.node = Node(
            self.directory, f"listeners.ssl.default=127.0.0.1:{self.port}", f"ssl_options.certfile={certificate}",
            f"ssl_options.keyfile={key}", f"trust_store.directory={self.store}", *settings)

    def client(self, files):
        context = ssl.create_default_context(cafile=self.own.directory / "ca.pem")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if files:
            context.load_cert_chain(*files)
        return context

    def connect(self, context, session=None):
        """Returns the TLS session if the node begins the AMQP handshake, and otherwise None."""
        with socket.create_connection(("127.0.0.1", self.port), timeout=20) as plain:
            try:
                with context.wrap_socket(plain, server_hostname="localhost", session=session) as stream:
                    stream.sendall(b"AMQP\0\0\x09\x01")
                    return stream.session if stream.recv(1) == b"\x01" else None
            except (ssl.SSLError, ConnectionError):
                return None

    def accepts(self, files):
        return self.connect(self.client(files)) is not None


@pytest.fixture
def server(tmp_path):
    result = Server(tmp_path)
    yield result
    if result.node:
        result.node.stop()


def test_only_certificates_in_the_directory_are_accepted_and_it_is_reloaded(server):
    (server.store / "damaged.pem").write_text(server.bob[0].read_text()[:200])
    server.start("enabled_plugins=rabbitmq_trust_store", "trust_store.refresh_interval=1")
    until(lambda: "damaged.pem in the trust store" in server.node.text())
    alice = server.client(server.alice)
    session = server.connect(alice)
    assert session is not None
    assert not server.accepts(server.bob)
    assert not server.accepts(None)

    shutil.copy(server.bob[0], server.store)
    until(lambda: server.accepts(server.bob))
    (server.store / "alice.pem").unlink()
    until(lambda: not server.accepts(server.alice))
    assert server.connect(alice, session) is None
    assert server.node.text().count("damaged.pem") == 1


def test_configured_ca_is_trusted_but_a_ca_in_the_trust_store_is_not(server):
    shutil.copy(server.other.directory / "ca.pem", server.store)
    server.start(
        "enabled_plugins=rabbitmq_trust_store", "trust_store.refresh_interval=0",
        f"ssl_options.cacertfile={server.own.directory / 'ca.pem'}")
    assert server.accepts(server.own.sign("carol", "/CN=carol"))
    assert server.accepts(server.alice)
    assert not server.accepts(server.bob)
    shutil.copy(server.bob[0], server.store)
    server.node.process.send_signal(signal.SIGHUP)
    until(lambda: server.accepts(server.bob))


def test_trust_store_settings_have_no_effect_without_the_plugin(server):
    server.start("trust_store.refresh_interval=soon")
    assert server.accepts(None)
    assert "rabbitmq_trust_store is not in enabled_plugins" in server.node.text()


@pytest.mark.parametrize("start, line_end", [(b"", b"\r"), (b"\xef\xbb\xbf", b"\r\n")], ids=["CR", "BOM and CRLF"])
def test_pem_files_may_have_any_line_ending_and_a_bom(server, start, line_end):
    def converted(file, directory=server.directory):
        (directory / file.name).write_bytes(start + file.read_bytes().replace(b"\n", line_end))
        return directory / file.name

    certificate, key = server.own.sign("edited", "/CN=localhost")
    converted(server.alice[0], server.store)
    server.start(
        "enabled_plugins=rabbitmq_trust_store", f"ssl_options.certfile={converted(certificate)}",
        f"ssl_options.keyfile={converted(key)}", f"ssl_options.cacertfile={converted(server.own.directory / 'ca.pem')}")
    clients = [server.alice, server.own.sign("carol", "/CN=carol"), server.bob]
    assert [server.accepts(files) for files in clients] == [True, True, False]


@pytest.mark.parametrize("settings, accepted", [
    ([], [True, True, True]), (["ssl_options.depth=0"], [True, False, False]),
    (["ssl_options.depth=1"], [True, True, False]),
    (["ssl_options.depth=1", "enabled_plugins=rabbitmq_trust_store"], [True, True, False])])
def test_depth_limits_the_intermediate_authorities(server, settings, accepted):
    server.own.sign("first", "/CN=first", is_authority=True)
    server.own.sign("second", "/CN=second", issuer="first", is_authority=True)
    clients = [server.own.sign(f"of-{name}", "/CN=client", issuer=name) for name in ("ca", "first", "second")]
    server.start("ssl_options.verify=verify_peer", f"ssl_options.cacertfile={server.own.directory}/ca.pem", *settings)
    assert [server.accepts(files) for files in clients] == accepted
    assert not server.accepts(server.bob)
