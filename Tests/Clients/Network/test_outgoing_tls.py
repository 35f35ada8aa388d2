"""Every TLS client in Warren is offered the same certificates, and must send no data if the certificate is bad."""
import contextlib
import dataclasses
import queue
import socketserver
import ssl
import subprocess
import threading

import pika
import pytest
from authority import Authority
from oauth_provider import base64url
from single import BINARY, CLIENT_EXAMPLE

NAME = "service.example.com"


@dataclasses.dataclass
class Certificate:
    """`{}` in the names stands for the name that the client expects."""

    is_valid: bool
    names: str = "DNS:{}"
    days: int = 2
    is_trusted: bool = True
    has_intermediate: bool = False


CERTIFICATES = {
    "right name": Certificate(True),
    "right name and address": Certificate(True, "IP:127.0.0.1,DNS:other.example,DNS:{}"),
    "other name": Certificate(False, "DNS:other.example"),
    "other name and resolved address": Certificate(False, "DNS:other.example,IP:127.0.0.1"),
    "only the resolved address": Certificate(False, "IP:127.0.0.1"),
    "similar names": Certificate(False, "DNS:{0}.example,DNS:x{0},DNS:*.{0},DNS:*.com,IP:127.0.0.1"),
    "expired": Certificate(False, days=-1),
    "other authority": Certificate(False, is_trusted=False)}


class Server(socketserver.ThreadingTCPServer):
    """Reports the first bytes of each TLS connection, which are empty if the client refused it."""

    daemon_threads = True

    def __init__(self, directory, certificate, name):
        super().__init__(("127.0.0.1", 0), None)
        signer = Authority(directory)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        issuer = "intermediate" if certificate.has_intermediate else "ca"
        if certificate.has_intermediate:
            signer.sign(issuer, "/CN=intermediate", is_authority=True)
        self.context.load_cert_chain(
            *signer.sign("server", "/CN=server", certificate.names.format(name), certificate.days, issuer))
        if not certificate.is_trusted:
            # This replaces the authority's key and certificate.
            Authority(directory)
        self.trusted, self.port, self.received = directory / "ca.pem", self.server_address[1], queue.Queue()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, _):
        data = b""
        with contextlib.suppress(OSError), self.context.wrap_socket(request, server_side=True) as stream:
            data = stream.recv(4096)
        self.received.put(data)

    def is_accepted(self):
        return bool(self.received.get(timeout=30))


def try_login(node, backend, section, server, name, *settings):
    broker = node(
        "auth_backends.1=internal", f"auth_backends.2={backend}", f"{section}.cacertfile={server.trusted}",
        *([f"{section}.sni={name}"] if name else []), *settings)
    token = ".".join(map(base64url, [b'{"alg":"RS256","kid":"a"}', b'{"aud":"warren"}', b"signature"]))
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        pika.BlockingConnection(
            pika.ConnectionParameters("127.0.0.1", broker.amqp, "/", pika.PlainCredentials("alice", token)))


def http_backend(node, server, name=None):
    try_login(
        node, "http", "auth_http.ssl_options", server, name, f"auth_http.user_path=https://localhost:{server.port}/")


def oauth2(node, server, name=None):
    try_login(
        node, "oauth2", "auth_oauth2.https", server, name, "auth_oauth2.resource_server_id=warren",
        f"auth_oauth2.issuer=https://localhost:{server.port}")


def ldap(node, server, name=NAME):
    """libldap replaces `localhost` with the machine's name, so this client is always given another name."""
    try_login(
        node, "ldap", "auth_ldap.ssl_options", server, name, "auth_ldap.servers.1=localhost", "auth_ldap.use_ssl=true",
        f"auth_ldap.port={server.port}")


def shovel(node, server, name=None):
    uri = f"amqps://localhost:{server.port}?cacertfile={server.trusted}"
    uri += f"&server_name_indication={name}" if name else ""
    value = {"src-uri": uri, "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
    assert node().put("parameters/shovel/%2F/s", {"value": value})[0] == 201


@pytest.mark.parametrize("section, protocol, source", [
    ("amqp_client", "amqp091", "src-queue"), ("amqp10_client", "amqp10", "src-address")])
def test_link_trusts_the_ca_certificates_configured_on_its_node(node, tmp_path, section, protocol, source):
    with Server(tmp_path, CERTIFICATES["right name"], "localhost") as server:
        value = {
            "src-protocol": protocol, "src-uri": f"amqps://localhost:{server.port}", source: "a", "dest-uri": "amqp://",
            "dest-queue": "b"}
        broker = node(f"{section}.ssl_options.cacertfile={server.trusted}")
        assert broker.put("parameters/shovel/%2F/s", {"value": value})[0] == 201
        assert server.is_accepted()


@pytest.mark.parametrize("query, setting, case, is_valid", [
    ("&depth=0", "", "right name", False), ("&depth=1", "", "right name", True), ("", "0", "right name", False),
    ("&depth=1", "", "other name and resolved address", False), ("&depth=1", "", "other authority", False)])
def test_depth_limits_the_chain_of_a_links_server(node, tmp_path, query, setting, case, is_valid):
    with Server(tmp_path, dataclasses.replace(CERTIFICATES[case], has_intermediate=True), "localhost") as server:
        uri = f"amqps://localhost:{server.port}?cacertfile={server.trusted}{query}"
        broker = node(*[f"amqp_client.ssl_options.depth={setting}"] * bool(setting))
        value = {"src-uri": uri, "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
        assert broker.put("parameters/shovel/%2F/s", {"value": value})[0] == 201
        assert server.is_accepted() == is_valid


def command_line(_, server):
    """The CA certificates come through a pipe, as with a shell's process substitution."""
    subprocess.run(
        [BINARY, "queue", "list", "--node", f"https://localhost:{server.port}", "--cacert", "/dev/stdin"],
        input=server.trusted.read_bytes(), capture_output=True, timeout=60, check=False)


def swift_client(_, server):
    subprocess.run(
        [CLIENT_EXAMPLE, f"amqps://localhost:{server.port}", "1", server.trusted], capture_output=True, timeout=60,
        check=False)


def is_long_case(client, case):
    """LDAP has its own TLS library. The default run tests every form of name with LDAP and two other clients."""
    basic = ("right name", "other name and resolved address", "expired", "other authority")
    return client not in (ldap, shovel, command_line) and case not in basic


@pytest.mark.parametrize("client, case", [
    pytest.param(client, case, marks=[pytest.mark.long] if is_long_case(client, case) else [])
    for client in (http_backend, oauth2, ldap, shovel, command_line, swift_client) for case in CERTIFICATES])
def test_client_sends_data_only_if_the_certificate_is_valid(node, tmp_path, client, case):
    with Server(tmp_path, CERTIFICATES[case], NAME if client is ldap else "localhost") as server:
        client(node, server)
        assert server.is_accepted() == CERTIFICATES[case].is_valid


@pytest.mark.parametrize("name, is_valid", [
    (NAME, True), ("a." + NAME, False), ("127.0.0.1", True), ("127.0.0.2", False)])
@pytest.mark.parametrize("client", [http_backend, ldap, shovel])
def test_configured_server_name_is_verified_instead_of_the_host(node, tmp_path, client, name, is_valid):
    with Server(tmp_path, Certificate(is_valid, "DNS:localhost,DNS:*.Example.com,IP:127.0.0.1"), name) as server:
        client(node, server, name)
        assert server.is_accepted() == is_valid


@pytest.mark.parametrize("start, ending", [("", "\r"), ("\ufeff", "\r\n")], ids=["CR", "BOM and CRLF"])
@pytest.mark.parametrize("client", [http_backend, shovel, command_line])
def test_a_pem_file_may_have_any_line_ending(node, tmp_path, client, start, ending):
    with Server(tmp_path, Certificate(True), "localhost") as server:
        server.trusted.write_bytes((start + server.trusted.read_text().replace("\n", ending)).encode())
        client(node, server)
        assert server.is_accepted()
