"""A health check fails if a configured listener is not open, or if a restriction is ignored."""
import contextlib
import http.client
import os
import re
import socket
import subprocess
import urllib.request

import pika
import pytest
from nameserver import private_network
from scraping import GUEST
from single import BINARY, free_port
from waiting import wait_for


def warren(*arguments):
    return subprocess.run([BINARY, *arguments], check=False, capture_output=True, text=True)


def health_report(server):
    """Returns the commands that fail, the kinds of faults in the metric, and the text of `status`."""
    url = f"http://127.0.0.1:{server.http}"
    wait_for(lambda: server.get("health/checks/ready-to-serve-clients")[0] == 200)
    results = {name: warren(*name.split(), "--node", url) for name in ("check ports", "check config", "status")}
    with urllib.request.urlopen(f"{url}/metrics") as answer:
        kinds = re.findall(r'warren_configuration_faults\{kind="(\w+)"\} [1-9]', answer.read().decode())
    failing = [name for name, done in results.items() if done.returncode]
    return failing, kinds, " ".join(results["status"].stdout.split())


def assert_closed(server, reason):
    failing, kinds, status = health_report(server)
    assert (failing, kinds) == (["check ports", "check config", "status"], ["closed_listener"])
    assert reason in status and "Unhealthy: a listener is closed on warren" in status


@pytest.mark.parametrize("settings, reason", [
    ("mqtt.listeners.tcp.1=127.0.0.1:{0} mqtt.max_queued_messages=1,000", "MQTT stays off"),
    ("stream.listeners.tcp.1=555two", "the stream protocol stays off"),
    ("stomp.listeners.tcp.1=127.0.0.1:{0} mqtt.listeners.tcp.1=127.0.0.1:{0}", "is used by another listener"),
    ("stomp.listeners.ssl.1=127.0.0.1:{0}", "needs ssl_options.certfile"),
    ("mqtt.listeners.ssl.1=127.0.0.1:{0} ssl_options.certfile=missing ssl_options.keyfile=missing", "stays closed"),
    ("prometheus.ssl.port={0}", "needs prometheus.ssl.certfile")],
    ids=["value", "address", "clash", "no certificate", "unreadable certificate", "metrics"])
def test_listener_closed_by_invalid_settings_is_reported(node, settings, reason):
    settings = settings.format(free_port()).split()
    assert_closed(node(*settings), reason)
    options = [f"--set={setting}" for setting in settings]
    assert [warren("config", "check", *strict, *options).returncode for strict in ([], ["--strict"])] == [0, 1]


def test_port_in_use_by_another_program_is_reported(node):
    port = free_port()
    with socket.create_server(("127.0.0.2", port)):
        server = node(f"mqtt.listeners.tcp.1=127.0.0.1:{port}", f"mqtt.listeners.tcp.2=127.0.0.2:{port}")
        assert_closed(server, f"the MQTT listener on 127.0.0.2:{port} could not be opened")


def test_a_taken_metrics_port_is_reported_and_does_not_stop_the_node(node):
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        server = node("prometheus.tcp.ip=127.0.0.1", f"prometheus.tcp.port={port}")
        wait_for(lambda: "Server startup complete" in server.text())
        assert_closed(server, f"the metrics listener on 127.0.0.1:{port} could not be opened")


def test_harmless_settings_fail_no_check(node):
    server = node(
        f"mqtt.listeners.tcp.1=localhost:{free_port()}", "stomp.listeners.tcp.1=127.0.0.1:0", "stream.frame_max=5",
        "mqtt.num_acceptors.tcp=10", "ssl_options.depth=2", "prometheus.tcp.ip=127.0.0.1",
        f"prometheus.tcp.port={free_port()}")
    wait_for(lambda: server.get("health/checks/listeners")[0] == 200)
    assert health_report(server)[:2] == ([], [])
    assert warren("config", "check", "--strict", "--set=mqtt.listeners.tcp.1=1883").returncode == 0


@pytest.mark.parametrize("line", ["mqtt.allow_anonymus = false", "credential_validator.min_lenght = 9"])
def test_a_misspelt_restriction_in_rabbitmqs_file_stops_even_a_node_with_data(node, tmp_path, monkeypatch, line):
    member = f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}"
    node(member).stop()
    monkeypatch.setenv("WARREN_RABBITMQ_DIR", str(tmp_path))
    (tmp_path / "rabbitmq.conf").write_text(line)
    with pytest.raises(pika.exceptions.AMQPError):
        node(member)
    assert f"rabbitmq.conf:1: {line.split()[0]} is misspelt; did you mean" in (tmp_path / "log").read_text()


def test_ignored_restrictions_are_reported(node, monkeypatch):
    monkeypatch.setenv("WARREN_AUTH_LDAP_COLOUR", "red")
    monkeypatch.setenv("WARREN_ENABLED_PLUGINS", "rabbitmq_mqt")
    failing, kinds, status = health_report(node("mqtt.anonymous=false", "ssl_options.depth=deep"))
    assert (failing, kinds) == (["check config"], ["ignored_setting"])
    for name in ("WARREN_AUTH_LDAP_COLOUR", "mqtt.anonymous", "depth", "rabbitmq_mqt"):
        assert name in status


@pytest.mark.skipif(os.geteuid() != 0, reason="a network namespace needs root")
@pytest.mark.parametrize("setting, remote", [
    ("prometheus.tcp.port=15692", 200), ("prometheus.tcp.ip=127.0.0.1", 403),
    ("prometheus.tcp.ip=192.0.2.2", 403), ("prometheus.tcp.ip=192.0.2.1", 200), ("prometheus.tcp.listener=none", 403),
    ("prometheus.tcp.listener=nome", 403), ("prometheus.ssl.ip=127.0.0.1", 403),
    ("prometheus.ssl.fail_if_no_peer_cert=true", 403)])
def test_metrics_can_be_limited_to_this_machine(node, setting, remote):
    def status(source, path):
        client = http.client.HTTPConnection(source, server.http, source_address=(source, 0))
        with contextlib.closing(client):
            client.request("GET", path, headers=GUEST)
            return client.getresponse().status

    with private_network():
        subprocess.run(["ip", "address", "add", "192.0.2.1", "dev", "lo"], check=True)
        server = node(setting, "management.tcp.ip=::", "loopback_users=none")
        for path in ("/metrics", "/metrics/per-object", "/metrics/detailed"):
            assert (status("127.0.0.1", path), status("192.0.2.1", path)) == (200, remote)


@pytest.mark.skipif(os.geteuid() != 0, reason="a network namespace needs root")
@pytest.mark.parametrize("interface, open_on, kinds", [
    ("192.0.2.1", [False, True], []), ("192.0.2.9", [True, True], ["ignored_setting"])])
def test_the_peer_port_can_be_limited_to_an_interface(node, interface, open_on, kinds):
    def is_open(host):
        with socket.socket() as client:
            return client.connect_ex((host, 25672)) == 0

    with private_network():
        subprocess.run(["ip", "address", "add", "192.0.2.1", "dev", "lo"], check=True)
        server = node(
            "cluster_formation.classic_config.nodes.1=warren@node.test", f"distribution.listener.interface={interface}")
        assert ([is_open("127.0.0.1"), is_open("192.0.2.1")], health_report(server)[1]) == (open_on, kinds)
