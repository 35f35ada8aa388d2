"""Nodes of their own, with settings that the cluster under test does not have."""
import contextlib
import os
import pathlib
import random
import socket
import subprocess
import tempfile
import time
import urllib.error

import pika

from builds import build_at
from http_requests import json_request

ROOT = pathlib.Path(__file__).resolve().parents[2]
BINARY = os.environ.get("WARREN_BINARY", str(ROOT / ".build/release/warren"))
CLIENT_EXAMPLE = os.environ.get("WARREN_CLIENT_EXAMPLE", str(pathlib.Path(BINARY).with_name("client-example")))

# These ports are below the range for outgoing connections, so no connection takes one before its node listens.
_ports = iter(random.sample(range(18000, 25000), 7000))


def free_port():
    """Returns a free loopback port that no earlier call has returned."""
    for port in _ports:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise RuntimeError("no port is free")


class Node:
    """A single node with settings of its own."""

    def __init__(self, directory, *settings):
        self.amqp, self.http = free_port(), free_port()
        self.log = open(directory / "log", "w+")
        arguments = [
            f"data_dir={directory / 'data'}", f"listeners.tcp.default=127.0.0.1:{self.amqp}",
            "management.tcp.ip=127.0.0.1", f"management.tcp.port={self.http}",
            f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}", *settings]
        command = [BINARY, "server"] + [part for setting in arguments for part in ("--set", setting)]
        self.process = subprocess.Popen(command, stderr=self.log, stdout=self.log)
        deadline = time.monotonic() + 20
        while True:
            try:
                self.connect().close()
                self.get("overview")
                return
            except (pika.exceptions.AMQPError, urllib.error.URLError):
                if time.monotonic() > deadline or self.process.poll() is not None:
                    self.stop()
                    raise
                time.sleep(0.05)

    def connect(self):
        return pika.BlockingConnection(pika.ConnectionParameters(
            "127.0.0.1", self.amqp, blocked_connection_timeout=20))

    def get(self, path):
        """Status and JSON of an answer of the management API."""
        return self.ask("GET", path)

    def put(self, path, body):
        """The same of a change."""
        return self.ask("PUT", path, body)

    def ask(self, method, path, body=None):
        return json_request(method, f"http://127.0.0.1:{self.http}/api/{path}", body)

    def text(self):
        # Not by `self.log`, whose position is the node's as well.
        return pathlib.Path(self.log.name).read_text()

    def stop(self):
        self.process.kill()
        self.process.wait()
        self.log.close()


def own_build():
    """The kind of build of BINARY, which only a running node reports."""
    with tempfile.TemporaryDirectory() as directory:
        node = Node(pathlib.Path(directory))
        try:
            return build_at(node.amqp)
        finally:
            node.stop()
