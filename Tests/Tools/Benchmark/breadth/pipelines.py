"""Sends encoded requests in bulk, and collects answers without decoding them, so that Python does not set the pace."""
import random
import re
import select
import socket
import struct
from collections.abc import Callable, Iterable

from many_queues import ACK, Client
from pika import BasicProperties, frame, spec
from pika.amqp_object import Method
from waiting import waiter

from ..results import RunFailed

TIMEOUT = 60
END = b":end"
BODY = re.compile(rb"body-\d{8}-[0-9a-f]*" + END)
QUORUM = {"x-queue-type": "quorum"}
CONFIRM_FRAME = struct.Struct(">7xHHQ?x")
wait_for = waiter(TIMEOUT, pause=0.002)


def make_bodies(count: int) -> list[bytes]:
    """Numbered bodies of 100 bytes, which `BODY` finds in the frames of any protocol."""
    return [b"body-%08d-%s%s" % (number, random.randbytes(41).hex().encode(), END) for number in range(count)]


def pump(stream: socket.socket, requests: bytes, is_complete: Callable[[bytearray], bool]) -> bytes:
    """Writes and reads at the same time, until the answers are complete."""
    unsent, answers = memoryview(requests), bytearray()
    while unsent or not is_complete(answers):
        readable, writable, _ = select.select([stream], [stream] if unsent else [], [], TIMEOUT)
        if writable:
            unsent = unsent[stream.send(unsent):]
        elif not readable:
            raise RunFailed(f"no answer for {TIMEOUT} s after {bytes(answers[-150:])!r}")
        if readable:
            if not (part := stream.recv(1 << 18)):
                raise RunFailed(f"the connection was closed after {bytes(answers[-150:])!r}")
            answers += part
    return bytes(answers)


def collect(stream: socket.socket, requests: bytes, count: int, marker: bytes = END) -> bytes:
    """Returns the answers once they have the marker `count` times. By default, it marks a message's body."""
    start = 0

    def is_complete(answers: bytearray) -> bool:
        nonlocal start, count
        count -= answers.count(marker, start)
        start = max(0, len(answers) - len(marker) + 1)
        return count <= 0

    return pump(stream, requests, is_complete)


def encode(method: Method, channel: int = 1) -> bytes:
    return frame.Method(channel, method).marshal()


def publication(body: bytes, key: str, exchange: str = "", **properties: object) -> bytes:
    header = frame.Header(1, len(body), BasicProperties(delivery_mode=2, **properties))
    return encode(spec.Basic.Publish(0, exchange, key)) + header.marshal() + frame.Body(1, body).marshal()


def publications(bodies: Iterable[bytes], key: str, exchange: str = "", **properties: object) -> list[bytes]:
    """Encodes the frames that the messages have in common only once."""
    template = publication(placeholder := make_bodies(1)[0], key, exchange, **properties)
    before, after = template.split(placeholder)
    return [before + body + after for body in bodies]


class AMQPClient(Client):
    """AMQP 0-9-1. A method without a channel uses the first."""

    published = 0

    def ask(self, *methods: Method) -> bytes:
        """Returns the arguments of the last answer. The number of an answer follows that of its request."""
        self.send(*map(encode, methods))
        return [self.expect(divmod(method.INDEX + 1, 1 << 16))[1] for method in methods][-1]

    def declare(self, queue: str, arguments: dict[str, object] = QUORUM) -> None:
        self.ask(spec.Queue.Declare(0, queue, durable=True, arguments=arguments))

    def counts(self, queue: str) -> tuple[int, int]:
        """The ready messages and the consumers."""
        return struct.unpack(">II", self.ask(spec.Queue.Declare(0, queue, passive=True))[-8:])

    def await_depth(self, queue: str, depth: int) -> None:
        wait_for(lambda: self.counts(queue)[0] == depth, what=f"{depth} messages in {queue}",
                 describe=lambda: f"but it has {self.counts(queue)[0]}")

    def publish(self, messages: list[bytes]) -> None:
        """Returns when all are confirmed."""
        if not self.published:
            self.ask(spec.Confirm.Select())
        start, floor, singles = 0, self.published, set()
        self.published += len(messages)

        def are_confirmed(answers: bytearray) -> bool:
            nonlocal start, floor
            while start + CONFIRM_FRAME.size <= len(answers):
                *method, tag, multiple = CONFIRM_FRAME.unpack_from(answers, start)
                if tuple(method) != ACK:
                    raise RunFailed(f"{bytes(answers[start:start + 150])!r} came instead of a confirm")
                start, floor = start + CONFIRM_FRAME.size, max(floor, tag if multiple else 0)
                singles.add(tag)
            while floor + 1 in singles:
                floor += 1
            return floor == self.published

        pump(self.socket, b"".join(messages), are_confirmed)

    def fill(self, queue: str, count: int, arguments: dict[str, object] = QUORUM) -> list[bytes]:
        """Declares a queue, publishes to it, and returns the bodies."""
        self.declare(queue, arguments)
        self.publish(publications(bodies := make_bodies(count), queue))
        return bodies

    def deliveries(self, requests: bytes, count: int) -> bytes:
        """Returns the frames up to the end of the `count`th message."""
        return collect(self.socket, requests, count, END + b"\xce")

    def consume(self, queue: str, count: int, no_ack: bool = True, arguments: dict[str, object] | None = None) -> bytes:
        return self.deliveries(encode(spec.Basic.Consume(0, queue, no_ack=no_ack, arguments=arguments)), count)

    def take(self, queue: str) -> list[bytes]:
        """Returns the bodies of all messages in a queue, and leaves a consumer on it."""
        return BODY.findall(self.consume(queue, self.counts(queue)[0]))
