"""A cluster of NATS JetStream, and a client for everything but the load."""
import contextlib
import itertools
import json
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from http_requests import http_request
from peers import Broker, Cluster
from waiting import wait_for

from .results import RunFailed


class Client:
    """Publishes like `many_queues.ConfirmingClient`, and calls JetStream's API."""

    inboxes = itertools.count()

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.inbox, self.tags, self.buffer = f"_INBOX.{next(self.inboxes)}", itertools.count(), b""
        self.unconfirmed: dict[int, tuple[str, float]] = {}
        self.send(f'CONNECT {{"verbose":false}}\r\nSUB {self.inbox}.* 1\r\n'.encode())

    def send(self, data: bytes) -> None:
        self.socket.sendall(data)

    def frames(self, subject: str, body: object) -> bytes:
        tag = next(self.tags)
        self.unconfirmed[tag] = (subject, time.monotonic())
        return f"PUB {subject} {self.inbox}.{tag} {len(str(body))}\r\n{body}\r\n".encode()

    def line(self) -> bytes:
        while b"\r\n" not in self.buffer:
            if not (part := self.socket.recv(65_536)):
                raise RunFailed("NATS closed the connection")
            self.buffer += part
        line, _, self.buffer = self.buffer.partition(b"\r\n")
        return line

    def answers(self) -> Iterator[tuple[str, float, dict[str, Any]]]:
        """Waits for input, and yields each answer with the subject and the time of its request."""
        while True:
            words = self.line().split()
            if words[0] == b"PING":
                self.send(b"PONG\r\n")
            elif words[0] == b"MSG":
                if "error" in (answer := json.loads(self.line())):
                    raise RunFailed(answer["error"]["description"])
                yield *self.unconfirmed.pop(int(words[1].rpartition(b".")[2])), answer
            if not self.buffer:
                return

    def confirms(self) -> Iterator[tuple[str, float]]:
        return (answer[:2] for answer in self.answers())


class NATSCluster(Cluster):
    """`amqp` is a node's port for clients."""

    def __init__(self, directory: Path, syncs: bool) -> None:
        super().__init__([Broker(f"nats-{number}", directory / f"nats-{number}") for number in (1, 2, 3)])
        self.names = (f"load{number}" for number in itertools.count())
        routes = [f"nats://127.0.0.1:{node.peer}" for node in self.nodes]
        for node in self.nodes:
            store = {"store_dir": str(node.directory / "data")} | ({"sync_interval": "always"} if syncs else {})
            (node.directory / "nats.conf").write_text(json.dumps({
                "server_name": node.name, "listen": f"127.0.0.1:{node.amqp}", "http": f"127.0.0.1:{node.http}",
                "jetstream": store, "cluster": {"name": "bench", "listen": f"127.0.0.1:{node.peer}", "routes": routes},
            }, indent=1))
            node.command = ["nats-server", "--config", str(node.directory / "nats.conf")]

    def start(self) -> None:
        def is_ready() -> bool:
            with contextlib.suppress(OSError, RunFailed):
                if all(http_request("GET", f"http://127.0.0.1:{node.http}/healthz")[0] == 200 for node in self.nodes):
                    # Healthy nodes refuse to create a stream until they know each other's resources.
                    with self.streams(1):
                        return True
            return False

        for node in self.nodes:
            node.launch()
        wait_for(is_ready, 60, "NATS", describe=lambda: self.log()[-1000:])

    def call(self, requests: dict[str, object]) -> list[dict[str, Any]]:
        client, answers = Client(self[0].amqp), []
        with client.socket:
            for subject, body in requests.items():
                client.send(client.frames(f"$JS.API.{subject}", json.dumps(body) if body else ""))
            while client.unconfirmed:
                answers += [answer for _, _, answer in client.answers()]
        return answers

    @contextlib.contextmanager
    def streams(self, count: int, as_queues: bool = True) -> Iterator[tuple[str, Broker]]:
        """Creates the streams NAME-0 and so on, with one consumer each. Yields NAME and a leader."""
        prefix = next(self.names)
        names = [f"{prefix}-{number}" for number in range(count)]
        stream = {"storage": "file", "num_replicas": 3, "retention": "workqueue" if as_queues else "limits"}
        # The other brokers keep no state for the reader of a stream either.
        consumer = {"ack_policy": "explicit", "max_ack_pending": 1000, "ack_wait": 600 * 10**9} if as_queues else {
            "ack_policy": "none", "num_replicas": 1, "mem_storage": True, "flow_control": True, "idle_heartbeat": 10**9}
        created = self.call({f"STREAM.CREATE.{name}": {"name": name, **stream} for name in names})
        self.call({f"CONSUMER.CREATE.{name}.reader": {"stream_name": name, "config": {
            "durable_name": "reader", "deliver_subject": f"out.{name}", **consumer}} for name in names})
        yield prefix, self.named(created[0]["cluster"]["leader"])
        self.call({f"STREAM.DELETE.{name}": None for name in names})
