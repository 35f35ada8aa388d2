"""Unusual conditions during a node's start."""
import contextlib
import os
import signal
import subprocess

import pytest
from peers import WarrenCluster
from single import Node, free_port


class NodeWithSIGHUP(Node):
    """Gets a SIGHUP during its start, while it waits for its definitions."""
    definitions = None

    def connect(self):
        if self.definitions:
            # Opening the FIFO blocks until the node opens it for reading.
            with open(self.definitions, "w", encoding="utf-8") as definitions:
                self.process.send_signal(signal.SIGHUP)
                definitions.write('{"vhosts": [{"name": "/"}]}')
            self.definitions = None
        return super().connect()


def test_sighup_during_the_start_does_not_stop_the_node(tmp_path):
    NodeWithSIGHUP.definitions = tmp_path / "definitions.json"
    os.mkfifo(NodeWithSIGHUP.definitions)
    node = NodeWithSIGHUP(tmp_path, f"load_definitions={NodeWithSIGHUP.definitions}")
    node.stop()


@contextlib.contextmanager
def zero_size_file_system(directory):
    """Mounts a file system that reports 0 for all its block counts."""
    directory.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=0", "none", directory], check=False).returncode:
        pytest.skip("only root mounts file systems")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_file_system_that_reports_zero_blocks_raises_no_disk_alarm(tmp_path):
    with zero_size_file_system(tmp_path / "data"):
        node = Node(tmp_path)
        try:
            assert node.get("health/checks/alarms")[0] == 200
            assert node.get("nodes")[1][0]["disk_free_alarm"] is False
        finally:
            node.stop()


def test_libcrypto_without_sha256_stops_the_start(tmp_path):
    settings = tmp_path / "openssl.cnf"
    settings.write_text("openssl_conf = start\n[start]\nproviders = all\n[all]\nnull = null\n[null]\nactivate = 1\n")
    done = subprocess.run([os.environ["WARREN_BINARY"], "server"], cwd=tmp_path, capture_output=True, text=True,
                          timeout=20, env={**os.environ, "OPENSSL_CONF": str(settings)})
    assert done.returncode == 1 and "libcrypto cannot compute SHA-256" in done.stderr


def test_a_list_that_gives_a_single_node_another_number_stops_the_start_and_keeps_the_data(tmp_path, monkeypatch):
    monkeypatch.setenv("WARREN_RABBITMQ_DIR", str(tmp_path))
    with WarrenCluster(tmp_path, 1, "cluster.allow_unencrypted=true") as cluster:
        node = cluster[0]
        node.declare("kept")
        node.publish("kept", [b"m"])
        node.kill()
        member_list_index = next(index for index, part in enumerate(node.command) if "classic_config" in str(part))
        node.command[member_list_index] = f"distribution.listener.port_range.min={node.peer}"
        members = [f"other@127.0.0.1:{free_port()}", f"{node.name}:{node.peer}"]
        (tmp_path / "rabbitmq.conf").write_text("".join(
            f"cluster_formation.classic_config.nodes.{number} = {member}\n" for number, member in enumerate(members)))
        assert subprocess.run(node.command, capture_output=True, timeout=60, check=False).returncode == 1
        (tmp_path / "rabbitmq.conf").unlink()
        node.start()
        assert node.depth("kept") == 1
