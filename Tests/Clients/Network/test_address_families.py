"""Listeners on machines whose network interface has only IPv4, only IPv6, or both."""
import os
import shutil
import socket
import subprocess

import pytest

from authority import Authority
from containers import CLEAN_ENVIRONMENT, wait_for
from nameserver import private_network
from single import BINARY, ROOT

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip"), reason="network namespaces need root and iproute2")

IPV4, IPV6 = "10.0.1.1", "fd00:1::1"
LISTENERS = {
    "listeners.tcp.default": 5672, "listeners.ssl.default": 5671, "mqtt.listeners.tcp.1": 1883,
    "stomp.listeners.tcp.1": 61613, "stream.listeners.tcp.1": 5552}
HTTP_LISTENERS = {
    "management.tcp": 15672, "management.ssl": 15671, "web_stomp.tcp": 15674, "web_mqtt.tcp": 15675,
    "web_amqp.tcp": 15678}


def add_interface(addresses):
    # Without addrgenmode, the kernel would add a link-local IPv6 address.
    commands = ["link add eth0 type bridge", "link set eth0 addrgenmode none", "link set eth0 up"]
    commands += [f"address add {address} dev eth0 {'nodad' if ':' in address else ''}" for address in addresses]
    for command in commands:
        subprocess.run(["ip", *command.split()], check=True)


def is_listening(host, port):
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as client:
        return client.connect_ex((host, port)) == 0


@pytest.mark.parametrize("addresses, host, reachable", [
    pytest.param([IPV4], "::", [IPV4, "127.0.0.1", "::1"], id="ipv4"),
    pytest.param([IPV6], "::", [IPV6, "127.0.0.1", "::1"], id="ipv6"),
    pytest.param([IPV4, IPV6], "::", [IPV4, IPV6, "127.0.0.1", "::1"], id="both"),
    pytest.param([IPV4], "::1", ["::1"], id="ipv4-with-ipv6-loopback"),
    pytest.param([IPV6], "127.0.0.1", ["127.0.0.1"], id="ipv6-with-ipv4-loopback")])
def test_every_listener_binds_its_address(addresses, host, reachable, tmp_path):
    certificate, key = Authority(tmp_path).sign("node", "/CN=localhost")
    settings = {"data_dir": tmp_path / "data"}
    for section in ["ssl_options", "management.ssl"]:
        settings |= {f"{section}.certfile": certificate, f"{section}.keyfile": key}
    settings |= {name: f"{host}:{port}" for name, port in LISTENERS.items()}
    for section, port in HTTP_LISTENERS.items():
        settings |= {f"{section}.ip": host, f"{section}.port": port}
    ports = (LISTENERS | HTTP_LISTENERS).values()
    with private_network():
        add_interface(addresses)
        node = subprocess.Popen(
            [BINARY, "server", "--config", ROOT / "Cluster/packaging/container.conf",
             *(f"--set={name}={value}" for name, value in settings.items())], env=CLEAN_ENVIRONMENT)
        try:
            wait_for(lambda: node.poll() is not None or all(
                is_listening(each, port) for each in reachable for port in ports))
            assert node.poll() is None
            others = {*addresses, "127.0.0.1", "::1"} - set(reachable)
            assert not [(each, port) for each in others for port in ports if is_listening(each, port)]
            assert "::ffff:" not in subprocess.check_output(["ss", "-Hltn"], text=True)
        finally:
            node.kill()
            node.wait()
