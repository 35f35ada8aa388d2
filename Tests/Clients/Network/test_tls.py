"""AMQPS and HTTPS, and logins by certificate, with certificates made for the test."""
import json
import shutil
import signal
import socket
import ssl
import subprocess
import time
import urllib.request

import pika
import pytest

from authority import Authority
from single import BINARY, free_port


class Connector:
    """Opens pika connections over TLS."""

    def __init__(self, port, authority):
        self.port, self.authority = port, authority

    def context(self):
        return ssl.create_default_context(cafile=str(self.authority))

    def serial(self):
        """Of the certificate that the node shows."""
        with socket.create_connection(("127.0.0.1", self.port)) as plain:
            with self.context().wrap_socket(plain, server_hostname="localhost") as encrypted:
                return encrypted.getpeercert()["serialNumber"]

    def __call__(self, client=None, **parameters):
        context = self.context()
        if client:
            context.load_cert_chain(*client)
        return pika.BlockingConnection(pika.ConnectionParameters(
            "127.0.0.1", self.port, ssl_options=pika.SSLOptions(context, "localhost"), **parameters))


@pytest.fixture
def secure(node, tmp_path):
    """Starts a node with AMQPS; gives it, the authority, and what connects to it."""

    def start(*settings):
        authority = Authority(tmp_path)
        certificate, key = authority.sign("server", "/CN=localhost")
        port = free_port()
        server = node(
            f"listeners.ssl.default=127.0.0.1:{port}", f"ssl_options.cacertfile={tmp_path / 'ca.pem'}",
            f"ssl_options.certfile={certificate}", f"ssl_options.keyfile={key}", *settings)

        return server, authority, Connector(port, tmp_path / "ca.pem")

    return start


def wait_for_log(server, text, count=1):
    deadline = time.monotonic() + 20
    while server.text().count(text) < count:
        assert time.monotonic() < deadline, server.text()[-2000:]
        time.sleep(0.05)


def test_amqps_carries_what_amqp_does(secure):
    server, _, connect = secure()
    channel = connect().channel()
    channel.queue_declare("q", durable=True)
    channel.confirm_delivery()
    bodies = [b"small", b"x" * 3_000_000, b""]
    for body in bodies:
        channel.basic_publish("", "q", body)
    got = []
    for _, _, body in channel.consume("q", auto_ack=True, inactivity_timeout=10):
        got.append(body)
        if len(got) == len(bodies):
            break
    assert got == bodies
    _, connections = server.get("connections")
    assert [connection["ssl"] for connection in connections] == [True]
    _, overview = server.get("overview")
    assert {listener["protocol"] for listener in overview["listeners"]} >= {"amqp", "amqp/ssl"}


def test_new_certificates_are_taken_without_a_restart(secure):
    _, authority, connect = secure()
    before = connect.serial()
    authority.sign("server", "/CN=localhost")
    deadline = time.monotonic() + 30
    while connect.serial() == before:
        assert time.monotonic() < deadline
        time.sleep(0.5)


def test_a_broken_certificate_is_told_once_and_the_old_one_stays(secure):
    server, authority, connect = secure()
    before = connect.serial()
    certificate = authority.directory / "server.pem"
    whole = certificate.read_text()
    certificate.write_text("nonsense")
    server.process.send_signal(signal.SIGHUP)
    trouble = "cannot reload the certificate"
    wait_for_log(server, trouble)
    for _ in range(3):
        server.process.send_signal(signal.SIGHUP)
    assert connect.serial() == before
    # Another reason is told again, and nothing else was in between.
    certificate.write_text(whole)
    (authority.directory / "server.key").write_text("nonsense")
    server.process.send_signal(signal.SIGHUP)
    wait_for_log(server, trouble, 2)
    assert connect.serial() == before
    assert server.text().count(trouble) == 2


def test_a_certificate_logs_in(secure):
    server, authority, connect = secure(
        "ssl_options.verify=verify_peer", "ssl_options.fail_if_no_peer_cert=true", "ssl_cert_login_from=common_name",
        "auth_mechanisms.1=EXTERNAL", "auth_mechanisms.2=PLAIN")
    guest = authority.sign("guest", "/O=Example/CN=guest")
    stranger = authority.sign("stranger", "/O=Example/CN=stranger")
    external = pika.credentials.ExternalCredentials()
    connection = connect(guest, credentials=external)
    assert server.get("connections")[1][0]["user"] == "guest"
    assert server.get("connections")[1][0]["auth_mechanism"] == "EXTERNAL"
    connection.close()
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        connect(stranger, credentials=external)
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        connect()


def test_strangers_certificates_are_refused_with_a_reason(secure, tmp_path_factory):
    server, _, connect = secure("ssl_options.verify=verify_peer", "ssl_options.fail_if_no_peer_cert=true")
    strange = Authority(tmp_path_factory.mktemp("strange")).sign("guest", "/CN=guest")
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        connect(strange)
    wait_for_log(server, "connection refused: TLS: CERTIFICATE_VERIFY_FAILED")
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        connect()
    wait_for_log(server, "connection refused: TLS: PEER_DID_NOT_RETURN_A_CERTIFICATE")


def test_the_management_api_speaks_https(secure, tmp_path):
    port = free_port()
    server, _, connect = secure("management.ssl.ip=127.0.0.1", f"management.ssl.port={port}")
    url = f"https://localhost:{port}"
    with urllib.request.urlopen(f"{url}/api/health/checks/port-listener/{port}", context=connect.context()) as answer:
        assert json.load(answer)["status"] == "ok"
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
    _, overview = server.get("overview")
    assert {listener["protocol"] for listener in overview["listeners"]} >= {"http", "https"}

    def status(*options):
        command = [BINARY, "status", "--node", url, *map(str, options)]
        return subprocess.run(command, capture_output=True, text=True, timeout=20)

    assert status("--cacert", tmp_path / "ca.pem").returncode == 0
    assert status("--insecure").returncode == 0
    distrust = status()
    assert distrust.returncode == 69 and "not trusted" in distrust.stderr


SCANNER = shutil.which("testssl") or shutil.which("testssl.sh")


@pytest.mark.long
@pytest.mark.skipif(SCANNER is None, reason="needs Debian's package testssl.sh")
def test_a_scanner_finds_nothing_above_low(secure, tmp_path):
    port = free_port()
    _, _, connect = secure("management.ssl.ip=127.0.0.1", f"management.ssl.port={port}")

    def scan(port):
        report = tmp_path / f"{port}.json"
        # Protocols, suites, order, forward secrecy, headers and known attacks: what depends on the node.
        command = [SCANNER, "--quiet", "--warnings", "off", "--ip", "127.0.0.1", "--jsonfile", str(report),
                   *"-p -s -P -f -h -U".split()]
        scanner = subprocess.Popen(
            ["nice", *command, f"https://localhost:{port}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        return scanner, report

    for scanner, report in [scan(connect.port), scan(port)]:
        scanner.wait(timeout=1200)
        findings = json.loads(report.read_text())
        assert any(finding["id"] == "TLS1_3" for finding in findings)
        # The certificate is the test's, not the node's.
        assert [
            finding for finding in findings
            if finding["severity"] in ("MEDIUM", "HIGH", "CRITICAL", "FATAL") and not finding["id"].startswith("cert_")
        ] == []
