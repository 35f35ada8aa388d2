"""Measures a publisher's confirm latency and a node's memory while logins wait for a backend that hangs."""
import argparse
import multiprocessing
import pathlib
import resource
import selectors
import socket
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "Support"))
from builds import build_at, remark
from login_service import LoginService
from protocols import PROTOCOLS, AMQPClient, publish
from single import Node
from wire import HEADER, long, method, short


def confirm_latency(client: AMQPClient, seconds: float) -> float:
    """Returns the 99th percentile in milliseconds."""
    samples, end = [], time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        publish(client, "q", b"x" * 1024)
        samples.append(time.monotonic() - began)
        time.sleep(0.001)
    return statistics.quantiles(samples, n=100)[98] * 1000


def keep_logins_waiting(port: int, count: int) -> None:
    """Replaces each login that the node refuses, as clients that reconnect do."""
    def start_login(number: int) -> None:
        stream = socket.create_connection(("127.0.0.1", port))
        login = long(b"") + short(b"PLAIN") + long(b"\0user%d\0password" % number) + short(b"en_US")
        stream.sendall(HEADER + method(0, 10, 11, login))
        waiting.register(stream, selectors.EVENT_READ, (stream, number))

    with selectors.DefaultSelector() as waiting:
        for number in range(count):
            start_login(number)
        while True:
            for key, _ in waiting.select():
                stream, number = key.data
                if not stream.recv(4096):
                    waiting.unregister(stream)
                    stream.close()
                    start_login(number)


def resident_mib(node: Node) -> int:
    return int(pathlib.Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) * resource.getpagesize() >> 20


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--logins", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument(
        "--reconnect", action="store_true", help="keep the default timeouts, so that refused clients come back at once")
    options = parser.parse_args()
    timeouts = [] if options.reconnect else ["auth_http.request_timeout=600000", "handshake_timeout=600000"]
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as directory, LoginService() as service:
        chain = ["auth_backends.1=internal", "auth_backends.2=http"]
        node = Node(pathlib.Path(directory), *chain, *service.settings, *timeouts)
        try:
            print(remark(build_at(node.amqp)))
            node.put("queues/%2F/q", {"durable": True, "arguments": {"x-max-length": 100}})
            client = PROTOCOLS[0].open(node.amqp).log_in()
            print(f"usual: p99 {confirm_latency(client, options.seconds):.2f} ms, {resident_mib(node)} MiB")
            service.is_answering.clear()
            logins = multiprocessing.Process(target=keep_logins_waiting, args=(node.amqp, options.logins), daemon=True)
            logins.start()
            for _ in range(3):
                latency = confirm_latency(client, options.seconds)
                print(f"{options.logins} logins waiting: p99 {latency:.2f} ms, {resident_mib(node)} MiB")
            logins.terminate()
        finally:
            node.stop()


if __name__ == "__main__":
    main()
