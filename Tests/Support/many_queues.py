"""Declares, loads and checks thousands of queues. It writes its own frames, because pika would take a whole core."""
import itertools
import select
import socket
import struct
import threading
import time

from waiting import wait_for
from wire import HEADER, Wire, frame, long, method, short

TIMEOUT = 180
QUORUM_ARGUMENTS = long(short(b"x-queue-type") + b"S" + long(b"quorum"))
# A persistent message whose body is its number in its queue.
CONTENT_HEADER = frame(2, 1, struct.pack(">HHQHB", 60, 0, 8, 0x1000, 2))
ACK, DELIVER, CONSUME_OK = (60, 80), (60, 60), (60, 21)


class Client(Wire):
    """A connection without heartbeats whose channels are open."""

    def __init__(self, port, channels=1):
        super().__init__(port, TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.call([HEADER], (10, 10))
        login = long(b"") + short(b"PLAIN") + long(b"\0guest\0guest") + short(b"en_US")
        self.call([method(0, 10, 11, login)], (10, 30))
        self.send(method(0, 10, 31, struct.pack(">HIH", channels, 131_072, 0)))
        self.call([method(0, 10, 40, short(b"/") + b"\0\0")], (10, 41))
        self.call([method(channel + 1, 20, 10, b"\0") for channel in range(channels)], (20, 11))

    def expect(self, *methods):
        """Returns the next method and its arguments."""
        payload = self.frame()[2]
        found = struct.unpack_from(">HH", payload)
        assert found in methods, f"expected {methods}, but got {found}: {payload[4:]!r}"
        return found, payload[4:]

    def call(self, requests, answer):
        self.send(*requests)
        for _ in requests:
            self.expect(answer)


def declare_all(ports, queues, channels=100):
    """The nodes take the queues in turn."""
    clients = [Client(port, channels) for port in ports]
    targets = [(client, channel + 1) for channel in range(channels) for client in clients][:3 * channels]
    for first in range(0, len(queues), len(targets)):
        batch = list(zip(targets, queues[first:first + len(targets)], strict=False))
        for (client, channel), queue in batch:
            client.send(method(channel, 50, 10, b"\0\0" + short(queue.encode()) + b"\2" + QUORUM_ARGUMENTS))
        for (client, _), _ in batch:
            client.expect((50, 11))
    for client in clients:
        client.socket.close()


class ConfirmingClient(Client):
    def __init__(self, port):
        super().__init__(port)
        self.call([method(1, 85, 10, b"\0")], (85, 11))
        self.tags = itertools.count(1)
        self.unconfirmed = {}

    def fileno(self):
        return self.socket.fileno()

    def frames(self, queue, number):
        """Returns the frames of a message, which counts as sent."""
        self.unconfirmed[next(self.tags)] = (queue, time.monotonic())
        publish = method(1, 60, 40, b"\0\0\0" + short(queue.encode()) + b"\1")
        return publish + CONTENT_HEADER + frame(3, 1, struct.pack(">Q", number))

    def confirms(self):
        """Waits for confirms, and yields each message's queue and the time at which it was sent."""
        while True:
            tag, multiple = struct.unpack(">Q?", self.expect(ACK)[1])
            for each in list(itertools.takewhile(tag.__ge__, self.unconfirmed)) if multiple else [tag]:
                yield self.unconfirmed.pop(each)
            if not self.buffer:
                return


class PacedLoad(threading.Thread):
    """Within `with`, publishes `rate` messages per second to the queues in turn. Every message must be confirmed.

    `sent` maps each queue to its number of messages, so that a later load can continue it.
    """

    TICK = 0.01
    WINDOW = 5_000

    def __init__(self, ports, sent, rate):
        super().__init__(daemon=True)
        self.clients = [ConfirmingClient(port) for port in ports]
        self.sent, self.confirmed, self.rate = sent, dict(sent), rate
        self.longest_confirm_wait, self.error, self.is_stopping = 0, None, False

    def __enter__(self):
        self.start()
        self.await_confirms()
        return self

    def __exit__(self, failure, *_):
        self.is_stopping = True
        if not failure:
            self.join(TIMEOUT)
            assert self.error is None and self.confirmed == self.sent, f"confirms are missing: {self.error!r}"
        for client in self.clients:
            client.socket.close()

    def run(self):
        # A queue keeps its connection, which orders its messages.
        round_robin = itertools.cycle(list(zip(self.sent, itertools.cycle(self.clients))))
        try:
            while (waiting := sum(len(client.unconfirmed) for client in self.clients)) or not self.is_stopping:
                due = time.monotonic() + self.TICK
                if waiting < self.WINDOW and not self.is_stopping:
                    self.publish(itertools.islice(round_robin, max(1, round(self.rate * self.TICK))))
                while (seconds_left := due - time.monotonic()) > 0:
                    self.receive(seconds_left)
        except (AssertionError, EOFError, KeyError, OSError, ValueError) as error:
            self.error = error

    def publish(self, round_robin):
        batches = {}
        for queue, client in round_robin:
            batches.setdefault(client, []).append(client.frames(queue, self.sent[queue]))
            self.sent[queue] += 1
        for client, frames in batches.items():
            client.send(*frames)

    def receive(self, seconds):
        for client in select.select(self.clients, [], [], seconds)[0]:
            for queue, sent_at in client.confirms():
                self.longest_confirm_wait = max(self.longest_confirm_wait, time.monotonic() - sent_at)
                self.confirmed[queue] += 1

    def await_confirms(self):
        """Waits until every queue has confirmed a new message.

        Returns the longest wait for a confirm since the previous call, in milliseconds.
        """
        sent_before = dict(self.sent)

        def waiting():
            assert self.error is None, repr(self.error)
            return [queue for queue, count in sent_before.items() if self.confirmed[queue] <= count]

        wait_for(lambda: not waiting(), TIMEOUT, "a confirm from every queue",
                 describe=lambda: f"{len(waiting())} are silent: {waiting()[:10]}")
        longest_confirm_wait, self.longest_confirm_wait = self.longest_confirm_wait, 0
        return round(longest_confirm_wait * 1000)


def assert_delivered(port, sent, batch=200):
    """Consumes the messages of a `PacedLoad`. Each must arrive once and in order."""
    queues = list(sent)
    for first in range(0, len(queues), batch):
        client = Client(port, batch)
        received = dict.fromkeys(queues[first:first + batch], 0)
        for channel, queue in enumerate(received, 1):
            # The consumer has its queue's name, and sends no acknowledgements.
            client.send(method(channel, 60, 20, b"\0\0" + 2 * short(queue.encode()) + b"\2" + long(b"")))
        missing = sum(sent[queue] for queue in received)
        while missing:
            try:
                found, arguments = client.expect(DELIVER, CONSUME_OK)
            except TimeoutError:
                break
            if found == DELIVER:
                queue = arguments[1:1 + arguments[0]].decode()
                client.frame()
                number = int.from_bytes(client.frame()[2], "big")
                assert number == received[queue], f"{queue} delivered message {number} instead of {received[queue]}"
                received[queue] += 1
                missing -= 1
        client.socket.close()
        lost = {queue: sent[queue] - count for queue, count in received.items() if count != sent[queue]}
        assert not lost, f"messages are lost: {lost}"
