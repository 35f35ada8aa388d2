"""Measures what large fleets of MQTT clients cost a cluster of three nodes.

usage: .build/venv/bin/python Tests/Clients/MQTT/measure_mqtt.py [--clients N] [--sessions N]

First, connected clients drop their connections and reconnect at once, while an AMQP publisher waits for its confirms.
Then a new cluster gets offline sessions, and all of its nodes are killed and restarted. A size of 0 skips that part.
"""
import argparse
import collections
import contextlib
import errno
import multiprocessing
import multiprocessing.connection
import pathlib
import resource
import select
import socket
import struct
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator

import pika

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "Support"))
from builds import remark
from mqtt_clients import MQTTCluster, metric
from mqtt_wire import CONNACK, DISCONNECT, MQTT, SUBACK, connect_packet, packet, subscribe_packet
from peers import Broker
from single import own_build
from waiting import wait_for

# A client's port, and the packets that it sends when its socket is connected.
Request = tuple[int, bytes]
TIMEOUT = 600


class ClientPool:
    """Drives many clients with non-blocking sockets in one thread. A client whose attempt fails tries again."""

    def __init__(self) -> None:
        self.connected: list[socket.socket] = []
        self.failures: collections.Counter[str] = collections.Counter()
        self.sessions_present = 0

    def connect(self, requests: Iterable[Request], last: int, window: int, stays: bool = True) -> None:
        """Returns when each client has a packet of the type `last`. At most `window` clients wait at a time."""
        waiting, deadline = collections.deque(requests), time.monotonic() + TIMEOUT
        active: dict[int, tuple[socket.socket, Request, bytearray]] = {}
        with select.epoll() as poll:
            while waiting or active:
                assert time.monotonic() < deadline, f"{len(waiting) + len(active)} clients are left: {self.failures}"
                for _ in range(min(len(waiting), window - len(active), 500)):
                    client, request = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK), waiting.popleft()
                    if (status := client.connect_ex(("127.0.0.1", request[0]))) not in (0, errno.EINPROGRESS):
                        raise OSError(status, "a client cannot connect")
                    active[client.fileno()] = (client, request, bytearray())
                    poll.register(client, select.EPOLLOUT)
                for descriptor, events in poll.poll(0 if waiting and len(active) < window else 1):
                    client, request, received = active[descriptor]
                    try:
                        if events & select.EPOLLOUT:
                            client.send(request[1])
                            poll.modify(client, select.EPOLLIN)
                            continue
                        if not self.has_received(client, received, last):
                            continue
                    except OSError as failure:
                        self.failures[str(failure)] += 1
                        waiting.append(request)
                        client.close()
                    else:
                        poll.unregister(client)
                        self.connected.append(client)
                        if not stays:
                            client.send(packet(DISCONNECT))
                            self.drop()
                    del active[descriptor]

    def has_received(self, client: socket.socket, received: bytearray, last: int) -> bool:
        """Reads from the socket. CONNACK and SUBACK are shorter than 128 bytes, so their length takes one byte."""
        if not (data := client.recv(256)):
            raise ConnectionError("closed by the server")
        received += data
        start = 0
        while start + 2 <= len(received) and (end := start + 2 + received[start + 1]) <= len(received):
            kind = received[start] >> 4
            if (code := received[start + 3 if kind == CONNACK else end - 1]) >= 0x80:
                raise ConnectionError(f"refused with code 0x{code:02X}")
            if kind == last:
                self.sessions_present += received[2]
                return True
            start = end
        return False

    def drop(self, resets: bool = False) -> None:
        """Closes all sockets. A reset leaves no port in the TIME_WAIT state."""
        while self.connected:
            with self.connected.pop() as client:
                if resets:
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def requests(cluster: MQTTCluster, count: int, is_persistent: bool, subscribes: bool, shift: int = 0) -> list[Request]:
    """Spreads the clients over the nodes. A different `shift` assigns every client to a different node."""
    name, expiry = ("persistent", 86_400) if is_persistent else ("clean", 0)
    return [
        (cluster[(number + shift) % 3].mqtt,
         connect_packet(f"{name}-{number}", clean=not is_persistent, session_expiry=expiry)
         + (subscribe_packet(1, [f"devices/{number}/commands"], 1) if subscribes else b""))
        for number in range(count)]


def publish(port: int, pipe: multiprocessing.connection.Connection) -> None:
    """Publishes until the pipe has a message, and then sends back the longest wait for a confirm, in seconds."""
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        longest = 0.0
        pipe.send(None)
        while not pipe.poll(0.005):
            began = time.monotonic()
            channel.basic_publish("", "orders", b"x" * 100, pika.BasicProperties(delivery_mode=2))
            longest = max(longest, time.monotonic() - began)
        pipe.send(longest)


@contextlib.contextmanager
def amqp_publisher(node: Broker) -> Iterator[multiprocessing.connection.Connection]:
    """Runs `publish` in another process, which does not inherit the sockets of the fleet."""
    context = multiprocessing.get_context("spawn")
    near, far = context.Pipe()
    process = context.Process(target=publish, args=(node.amqp, far))
    process.start()
    far.close()
    try:
        near.recv()
        yield near
    finally:
        process.kill()
        process.join()


def election_count(cluster: MQTTCluster) -> int:
    """Returns how many elections the nodes have won, in all Raft groups."""
    return sum(int(metric(node, "warren_election_duration_seconds_count")) for node in cluster.nodes)


def measure_reconnects(cluster: MQTTCluster, count: int, is_persistent: bool) -> None:
    """Times a mass reconnect. A clean client is done after its SUBACK, and a persistent client after its CONNACK."""
    fleet = ClientPool()
    fleet.connect(requests(cluster, count, is_persistent, subscribes=True), SUBACK, window=500)
    reconnects = requests(cluster, count, is_persistent, subscribes=not is_persistent, shift=1)
    fleet.failures.clear()
    fleet.sessions_present, before = 0, election_count(cluster)
    with amqp_publisher(cluster[0]) as publisher:
        began, cpu_began = time.monotonic(), time.process_time()
        fleet.drop(resets=True)
        fleet.connect(reconnects, CONNACK if is_persistent else SUBACK, window=count)
        seconds, client_cpu_seconds = time.monotonic() - began, time.process_time() - cpu_began
        publisher.send(None)
        longest = publisher.recv()
    print(
        f"{count:,} {'persistent' if is_persistent else 'clean'} clients: all connected after {seconds:.2f} s, "
        f"longest wait for a confirm {longest * 1000:.0f} ms, elections: {election_count(cluster) - before}\n"
        f"  sessions present: {fleet.sessions_present:,}, failed attempts: {dict(fleet.failures) or 0}, "
        f"CPU time of the clients: {client_cpu_seconds:.2f} s", flush=True)
    fleet.drop(resets=True)


def resident_mebibytes(cluster: MQTTCluster) -> str:
    pages = [int(pathlib.Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) for node in cluster.nodes]
    return ", ".join(f"{each * resource.getpagesize() / (1 << 20):.0f}" for each in pages) + " MiB"


def try_resume(node: Broker, client_id: str) -> bool:
    with contextlib.suppress(OSError, EOFError), contextlib.closing(MQTT.open(node.mqtt)) as client:
        connack = client.try_connect(client_id, clean=False, session_expiry=86_400)
        assert connack.code != 0 or connack.is_session_present, "the session is lost"
        return connack.code == 0
    return False


def measure_offline_sessions(cluster: MQTTCluster, count: int) -> None:
    print(f"resident memory without sessions: {resident_mebibytes(cluster)}", flush=True)
    fleet, began = ClientPool(), time.monotonic()
    fleet.connect(requests(cluster, count, is_persistent=True, subscribes=True), SUBACK, window=300, stays=False)
    print(f"created {count:,} sessions in {time.monotonic() - began:.1f} s", flush=True)
    wait_for(lambda: not cluster[0].get("connections"), TIMEOUT)
    print(f"resident memory with {count:,} offline sessions: {resident_mebibytes(cluster)}", flush=True)
    cluster.stop()
    began = time.monotonic()
    for node in cluster.nodes:
        node.launch()
    wait_for(lambda: try_resume(cluster[0], f"persistent-{count - 1}"), TIMEOUT)
    print(f"the last session resumed {time.monotonic() - began:.2f} s after the restart of all nodes")
    cluster.wait_for_mqtt()
    print(f"resident memory after the restart: {resident_mebibytes(cluster)}")


@contextlib.contextmanager
def new_cluster() -> Iterator[MQTTCluster]:
    with tempfile.TemporaryDirectory() as directory, MQTTCluster(pathlib.Path(directory)) as cluster:
        yield cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clients", type=int, default=15_000, help="Number of clients that reconnect at once.")
    parser.add_argument("--sessions", type=int, default=100_000, help="Number of offline sessions.")
    arguments = parser.parse_args()
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    if arguments.clients + 100 > files:
        parser.error(f"this process may open only {files} files")
    print(remark(own_build()))
    for is_persistent in (False, True) if arguments.clients else ():
        with new_cluster() as cluster:
            cluster[0].declare("orders")
            measure_reconnects(cluster, arguments.clients, is_persistent)
    if arguments.sessions:
        with new_cluster() as cluster:
            measure_offline_sessions(cluster, arguments.sessions)


if __name__ == "__main__":
    main()
