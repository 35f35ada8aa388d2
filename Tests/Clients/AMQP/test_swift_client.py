"""The example of the Swift client library against real nodes."""
import os
import subprocess

import pytest
from authority import Authority
from local_cluster import OFFSET
from single import BINARY, CLIENT_EXAMPLE, ROOT, free_port

OWN_OFFSET = OFFSET + 60


@pytest.fixture
def cluster(tmp_path):
    """Runs the scripts in Cluster/ against three nodes that only this test uses."""
    cluster_env = {"WARREN_BINARY": BINARY, "WARREN_CLUSTER_DIR": str(tmp_path), "WARREN_PORT_OFFSET": str(OWN_OFFSET)}

    def run(script, *arguments):
        subprocess.run([ROOT / "Cluster" / script, *arguments], env=os.environ | cluster_env, check=True, timeout=120)

    try:
        run("up")
        yield run
    finally:
        run("down")


@pytest.mark.parametrize("scheme", ["amqp", "amqps"])
def test_example_delivers_all_orders_although_its_node_is_killed(cluster, tmp_path, scheme):
    # The output exceeds the pipe's and its reader's buffers, so the consumer cannot finish before the node is killed.
    count = 1_500
    first = (5661 if scheme == "amqps" else 5672) + OWN_OFFSET
    urls = ",".join(f"{scheme}://localhost:{first + node}" for node in range(3))
    trust = [tmp_path / "tls/cluster.pem"] if scheme == "amqps" else []
    lines = []
    command = ["timeout", "120", CLIENT_EXAMPLE, urls, str(count), *trust]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, pipesize=4096) as example:
        for line in example.stdout:
            lines.append(line.strip())
            if line == "order 50\n":
                cluster("node", "1", "kill")
    assert (example.returncode, lines[-1]) == (0, "done")
    assert [line for line in lines if line.startswith("order")] == [f"order {number}" for number in range(count)]
    assert [line for line in lines if line.startswith("connected")] == [
        f"connected to localhost:{port}" for port in (first, first + 1)]


def test_certificates_are_verified(node, tmp_path):
    certificate, key = Authority(tmp_path).sign("server", "/CN=localhost")
    (tmp_path / "other").mkdir()
    Authority(tmp_path / "other")
    port = free_port()
    node(
        f"listeners.ssl.default=127.0.0.1:{port}", f"listeners.ssl.other=127.0.0.2:{port}",
        f"ssl_options.certfile={certificate}", f"ssl_options.keyfile={key}")

    def last_line(host, *trust):
        command = [CLIENT_EXAMPLE, f"amqps://{host}:{port}", "1", *trust]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout.splitlines()[-1]

    assert last_line("127.0.0.1", tmp_path / "ca.pem") == "done"
    assert last_line("127.0.0.1").startswith("failed: TLS failed")
    assert last_line("127.0.0.1", tmp_path / "other/ca.pem").startswith("failed: TLS failed")
    # The CA is right, but the certificate is not valid for this address.
    assert last_line("127.0.0.2", tmp_path / "ca.pem").startswith("failed: TLS failed")
