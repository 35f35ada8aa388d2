"""Other brokers for the tests of shovels, federation and migration, and a proxy that breaks the link to them.

Tests/Clients has the fixtures `rabbitmq`, `warren_cluster` and `proxy`. RabbitMQ is the command that
WARREN_RABBITMQ_SERVER names, or else the one from Tests/unpack-rabbitmq, or else an installed one.
"""
import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import threading
import urllib.parse

import pika
import pytest

from http_requests import JSON, json_request
from single import BINARY, ROOT, free_port
from waiting import wait_for


def quote(name):
    return urllib.parse.quote(name, safe="")


class Broker:
    """A node of Warren or RabbitMQ, used as guest. `amqp`, `http` and `stream` are its ports."""

    def __init__(self, name, directory):
        self.name, self.directory = name, directory
        self.amqp, self.http, self.peer, self.stream = free_port(), free_port(), free_port(), free_port()
        self.command, self.environment, self.process = [], None, None
        directory.mkdir(parents=True)

    def launch(self):
        with open(self.directory / "log", "a") as log:
            self.process = subprocess.Popen(
                self.command, env=self.environment, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, start_new_session=True)

    def wait_until_ready(self):
        def is_ready():
            assert self.process.poll() is None, self.log()[-3000:]
            try:
                # pika would log an error for each refused connection.
                socket.create_connection(("127.0.0.1", self.amqp)).close()
                self.connect().close()
                return self.ask("GET", "overview")[0] == 200
            except (pika.exceptions.AMQPError, OSError):
                return False

        wait_for(is_ready, 180, describe=lambda: self.log()[-3000:])

    def start(self):
        """Starts the node again after `kill`, with its data and ports."""
        self.launch()
        self.wait_until_ready()

    def kill(self):
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.process = None

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def uri(self, vhost="/", port=None, login="guest:guest"):
        """The node's AMQP URI. `port` may be that of a proxy."""
        return f"amqp://{login}@127.0.0.1:{port or self.amqp}/{quote(vhost)}"

    def connect(self, vhost="/"):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.amqp, vhost, heartbeat=0))

    @contextlib.contextmanager
    def channel(self, vhost="/"):
        with self.connect(vhost) as connection:
            yield connection.channel()

    def ask(self, method, path, body=None):
        """Returns the status and the JSON of an answer of the management API."""
        return json_request(method, f"http://127.0.0.1:{self.http}/api/{path}", body, headers=JSON, timeout=60)

    def require(self, method, path, body=None):
        """Returns the JSON of a request that must succeed."""
        status, answer = self.ask(method, path, body)
        assert status in (200, 201, 204), (method, path, status, answer)
        return answer

    def get(self, path):
        return self.require("GET", path)

    def put(self, path, body=None):
        return self.require("PUT", path, body or {})

    def delete(self, path):
        return self.require("DELETE", path)

    def add_vhost(self, vhost):
        self.put(f"vhosts/{quote(vhost)}")
        self.put(f"permissions/{quote(vhost)}/guest", {"configure": ".*", "write": ".*", "read": ".*"})

    def declare(self, queue, arguments=None, vhost="/"):
        """Declares a durable queue, which is a quorum queue unless the arguments say otherwise."""
        with self.channel(vhost) as channel:
            channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum", **(arguments or {})})

    def publish(self, key, bodies, exchange="", vhost="/", **properties):
        """Publishes persistent messages in order, and returns when the broker has stored all of them."""
        properties = pika.BasicProperties(**{"delivery_mode": 2, **properties})
        with self.channel(vhost) as channel:
            # pika waits for each single confirm, so transactions are much faster.
            channel.tx_select()
            for count, body in enumerate(bodies, 1):
                channel.basic_publish(exchange, key, body, properties)
                if count % 1000 == 0:
                    channel.tx_commit()
            channel.tx_commit()

    def depth(self, queue, vhost="/"):
        """Returns the number of ready messages, or None if the queue does not exist."""
        with self.channel(vhost) as channel:
            try:
                return channel.queue_declare(queue, passive=True).method.message_count
            except pika.exceptions.ChannelClosedByBroker as refusal:
                if refusal.reply_code != 404:
                    raise
                return None

    def take(self, queue, count, vhost="/", seconds=30):
        """Consumes and acknowledges `count` messages, and returns (method, properties, body) of each."""
        messages = []
        with self.channel(vhost) as channel:
            channel.basic_qos(prefetch_count=min(count, 1000))
            for message in channel.consume(queue, inactivity_timeout=seconds) if count else ():
                assert message[0] is not None, f"only {len(messages)} of {count} messages came"
                messages.append(message)
                if len(messages) == count or len(messages) % 100 == 0:
                    channel.basic_ack(message[0].delivery_tag, multiple=True)
                if len(messages) == count:
                    break
        return messages


class Cluster:
    """Nodes that run for the duration of a `with` block. `cluster[0]` is the first of them."""

    def __init__(self, nodes):
        self.nodes = nodes

    def __getitem__(self, index):
        return self.nodes[index]

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.wait_until_ready()

    def stop(self):
        for node in self.nodes:
            node.kill()

    def named(self, name):
        """Returns the node that the management API calls `name`."""
        return next(node for node in self.nodes if node.name == name)

    def uris(self, vhost="/"):
        return [node.uri(vhost) for node in self.nodes]

    def log(self):
        return "".join(node.log() for node in self.nodes)


class WarrenCluster(Cluster):
    """A cluster beside the one that Tests/run starts. Each setting is `key=value`."""

    def __init__(self, directory, size=1, *settings, name="peer"):
        super().__init__([Broker(f"{name}-{n}@127.0.0.1", directory / f"{name}-{n}") for n in range(1, size + 1)])
        members = [
            f"cluster_formation.classic_config.nodes.{number}={node.name}:{node.peer}"
            for number, node in enumerate(self.nodes, 1)]
        for node in self.nodes:
            node_settings = [
                f"node.name={node.name.split('@')[0]}", f"data_dir={node.directory / 'data'}", f"cluster_name={name}",
                f"listeners.tcp.default=127.0.0.1:{node.amqp}", "management.tcp.ip=127.0.0.1",
                f"management.tcp.port={node.http}", f"cluster.secret=the secret of the test cluster {name}"]
            node.command = [BINARY, "server"]
            node.command += [part for setting in (*node_settings, *members, *settings) for part in ("--set", setting)]


def rabbitmq_command():
    """Returns the path of `rabbitmq-server` and the environment that it needs."""
    unpacked = ROOT / ".build/rabbitmq/usr/lib"
    erlang = {"ERL_ROOTDIR": str(unpacked / "erlang"), "PATH": f"{unpacked}/erlang/bin:{os.environ['PATH']}"}
    if configured_path := os.environ.get("WARREN_RABBITMQ_SERVER"):
        is_unpacked = pathlib.Path(configured_path).resolve().is_relative_to(unpacked.resolve())
        return configured_path, erlang if is_unpacked else {}
    if unpacked.exists():
        return str(unpacked / "rabbitmq/bin/rabbitmq-server"), erlang
    installed = pathlib.Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
    if not installed.exists():
        pytest.skip("RabbitMQ is missing: run Tests/unpack-rabbitmq or set WARREN_RABBITMQ_SERVER")
    return str(installed), {}


class RabbitMQCluster(Cluster):
    """RabbitMQ with its own ports, data and port mapper. Each setting is a line of rabbitmq.conf."""

    PLUGINS = ("management", "shovel", "shovel_management", "federation", "federation_management", "stream",
               "stream_management")

    def __init__(self, directory, size=1, *settings, name="rabbit"):
        command, environment = rabbitmq_command()
        super().__init__([Broker(f"{name}-{n}@localhost", directory / f"{name}-{n}") for n in range(1, size + 1)])
        self.epmd = free_port()
        members = ["cluster_formation.peer_discovery_backend = classic_config"] + [
            f"cluster_formation.classic_config.nodes.{number} = {node.name}"
            for number, node in enumerate(self.nodes, 1)]
        for node in self.nodes:
            home = node.directory
            node_settings = [
                f"cluster_name = {name}", f"listeners.tcp.1 = 127.0.0.1:{node.amqp}", "management.tcp.ip = 127.0.0.1",
                f"management.tcp.port = {node.http}", "distribution.listener.interface = 127.0.0.1",
                f"stream.listeners.tcp.1 = 127.0.0.1:{node.stream}",
                "collect_statistics_interval = 500", "log.console = true", "log.file = false"]
            (home / "rabbitmq.conf").write_text(
                "\n".join([*node_settings, *(members if size > 1 else ()), *settings, ""]))
            (home / "plugins").write_text(f"[{','.join('rabbitmq_' + plugin for plugin in self.PLUGINS)}].\n")
            (home / ".erlang.cookie").touch(0o600)
            (home / ".erlang.cookie").write_text(f"COOKIE{self.epmd}")
            node.command = [command]
            node.environment = {
                "PATH": os.environ["PATH"], "HOME": str(home), "LANG": "C.UTF-8",
                "ERL_EPMD_PORT": str(self.epmd), "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_RELAXED_COMMAND_CHECK": "1",
                "RABBITMQ_NODENAME": node.name, "RABBITMQ_DIST_PORT": str(node.peer),
                "RABBITMQ_MNESIA_BASE": str(home / "data"), "RABBITMQ_LOG_BASE": str(home / "logs"),
                "RABBITMQ_CONF_ENV_FILE": str(home / "env.conf"), "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq.conf"),
                "RABBITMQ_CONFIG_FILES": str(home / "conf.d"), "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "plugins"),
                "RABBITMQ_ADVANCED_CONFIG_FILE": str(home / "advanced.config"), **environment}

    def start(self):
        super().start()
        wait_for(lambda: sum(bool(node.get("running")) for node in self[0].get("nodes")) == len(self.nodes), 60)

    def stop(self):
        super().stop()
        # The port mapper is a daemon that the first node has started. This is its request to exit.
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.epmd), 5) as epmd:
            epmd.sendall(b"\x00\x01k")
            epmd.recv(2)


class Proxy:
    """Forwards TCP connections from `port` to another loopback port, and breaks them on request."""

    def __init__(self, target, port=None):
        self.target, self.port = target, port or free_port()
        self.accepted = self.forwarded = 0
        self.planned_cuts = []
        self.rewrite = lambda data: data
        self.lock = threading.Lock()
        self.sockets, self.black_holed_sockets = set(), set()
        self.is_refusing = self.is_black_hole = False
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, daemon=True).start()

    def cut(self):
        """Closes all connections, and each new one until `restore`."""
        with self.lock:
            self.is_refusing = True
            for one in self.sockets:
                self.shut_down(one)

    def cut_at(self, *totals):
        """Closes all connections each time the forwarded bytes reach one of these totals. New ones still work."""
        with self.lock:
            self.planned_cuts = sorted(totals)

    def black_hole(self):
        """Silently discards the bytes of all connections from now on, and of those that open before `restore`."""
        with self.lock:
            self.is_black_hole = True
            self.black_holed_sockets |= self.sockets

    def restore(self):
        """Forwards new connections again."""
        with self.lock:
            self.is_refusing = self.is_black_hole = False

    def close(self):
        self.shut_down(self.listener)
        self.listener.close()
        self.cut()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client_socket, _ = self.listener.accept()
                self.accepted += 1
                threading.Thread(target=self.serve, args=(client_socket,), daemon=True).start()

    def serve(self, client_socket):
        with contextlib.suppress(
                OSError), client_socket, socket.create_connection(("127.0.0.1", self.target)) as target_socket:
            with self.lock:
                if self.is_refusing:
                    return
                self.sockets |= {client_socket, target_socket}
                if self.is_black_hole:
                    self.black_holed_sockets |= {client_socket, target_socket}
            reverse_thread = threading.Thread(target=self.copy, args=(target_socket, client_socket), daemon=True)
            reverse_thread.start()
            self.copy(client_socket, target_socket)
            reverse_thread.join()
            with self.lock:
                self.sockets -= {client_socket, target_socket}
                self.black_holed_sockets -= {client_socket, target_socket}

    def copy(self, source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if source not in self.black_holed_sockets:
                    sink.sendall(self.rewrite(data))
                    self.count(len(data))
        # A black hole does not pass on the end of a connection either.
        if source not in self.black_holed_sockets:
            self.shut_down(source)
            self.shut_down(sink)

    def count(self, size):
        with self.lock:
            self.forwarded += size
            if self.planned_cuts and self.forwarded >= self.planned_cuts[0]:
                del self.planned_cuts[0]
                for one in self.sockets:
                    self.shut_down(one)

    @staticmethod
    def shut_down(one):
        with contextlib.suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
