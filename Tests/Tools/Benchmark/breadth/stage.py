"""What a scenario works with: a broker, a clock, and the checks."""
import contextlib
import json
import re
import resource
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, TypeVar

from http_requests import JSON, http_request
from peers import Broker
from socket_client import open_socket

from .. import system
from ..clusters import BrokerUnderTest, listener_port
from ..loads import RunSettings
from ..results import Metrics, RunFailed
from .pipelines import TIMEOUT, AMQPClient

T = TypeVar("T")


def expect(found: object, expected: object, what: str = "the result") -> None:
    if found == expected:
        return
    if isinstance(found, list) and isinstance(expected, list):
        same = next((index for index, (a, b) in enumerate(zip(found, expected, strict=False)) if a != b), 0)
        what, found, expected = f"{what} ({len(found)} of {len(expected)}) from {same}", found[same:], expected[same:]
    raise RunFailed(f"{what}: {found!r:.60} instead of {expected!r:.60}")


def client_cpu_seconds() -> float:
    """Includes the commands that have ended."""
    return time.process_time() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


@dataclass
class Stage:
    subject: BrokerUnderTest
    driver: RunSettings
    version: str
    size: int
    stack: contextlib.ExitStack
    samples: dict[str, list[Metrics]] = field(default_factory=dict)

    @property
    def node(self) -> Broker:
        return self.subject.cluster[0]

    @property
    def is_warren(self) -> bool:
        return self.subject.broker != "rabbitmq"

    def has_features_of(self, *rabbitmq_version: int) -> bool:
        return self.is_warren or tuple(map(int, re.findall(r"\d+", self.version))) >= rabbitmq_version

    @contextlib.contextmanager
    def timed(self, operation: str, items: int = 0) -> Iterator[None]:
        """Adds a sample of the time per item. By default, the size is the number of items."""
        clocks = {"cpu_us": lambda: system.cpu_seconds(self.subject.processes), "client_us": client_cpu_seconds,
                  "us": time.perf_counter}
        began = {name: clock() for name, clock in clocks.items()}
        yield
        self.samples.setdefault(operation, []).append(
            {name: (clocks[name]() - began[name]) * 1e6 / (items or self.size) for name in reversed(clocks)})

    @staticmethod
    def rounds() -> Iterator[int]:
        """Counts up to five rounds, and begins none after half a second. Their median is the result."""
        end = time.monotonic() + 0.5
        return (number for number in range(5) if time.monotonic() < end or not number)

    def repeat(self, operation: str, read: Callable[[], T], items: int = 0) -> T:
        """Times an operation that changes nothing, and returns its last answer."""
        for _ in self.rounds():
            with self.timed(operation, items):
                answer = read()
        return answer

    def amqp(self, channels: int = 1) -> AMQPClient:
        client = AMQPClient(self.node.amqp, channels)
        self.stack.enter_context(client.socket)
        return client

    def connect(self, client: Callable[..., T], protocol: str) -> T:
        port = getattr(self.node, protocol, None) or listener_port(self.node, protocol)
        return client(self.stack.enter_context(open_socket(port, TIMEOUT)))

    def http(self, path: str, method: str = "GET", body: bytes | None = None, port: int = 0) -> bytes:
        """Returns the answer undecoded, so that decoding it is not timed."""
        url = f"http://127.0.0.1:{port or self.node.http}/{path}"
        status, answer = http_request(method, url, body, headers=JSON, timeout=TIMEOUT)
        if status >= 300:
            raise RunFailed(f"{method} /{path} answered with {status}: {answer[:200]!r}")
        return answer

    def read(self, operation: str, *paths: str, items: int = 0) -> list[Any]:
        """Times some requests to the HTTP API in a row, and returns their JSON."""
        return [*map(json.loads, self.repeat(operation, lambda: [self.http(f"api/{path}") for path in paths], items))]

    def command(self, *words: object) -> str:
        return system.run(self.driver.warren, *words, "--node", f"http://127.0.0.1:{self.node.http}",
                          "--user", "guest", "--password", "guest")
