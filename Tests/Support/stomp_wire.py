"""A STOMP client that sends exactly what a test tells it to, over TCP, TLS or a WebSocket."""
import collections
import itertools
import re

import websocket
from socket_client import SocketClient, open_socket

UNESCAPES = {"\\\\": "\\", "\\n": "\n", "\\c": ":", "\\r": "\r"}


def local_port(base, node, offset):
    """Returns the port of a listener of a node of the local cluster."""
    port = base + node + offset
    return port if port <= 65535 else port - 30000


def encode(command, headers=None, body=b"", **more):
    """Returns a frame with its headers as given, without escaping. In keywords, `_` stands for `-`."""
    headers = {**(headers or {}), **{name.replace("_", "-"): value for name, value in more.items()}}
    lines = [command, *(f"{name}:{value}" for name, value in headers.items() if value is not None)]
    return "\n".join(lines).encode() + b"\n\n" + body + b"\0"


class Frame:
    """A frame from the server. `raw` has the headers as they were sent, and `headers` has them unescaped."""

    def __init__(self, head):
        self.command, *lines = head.decode().split("\n")
        self.names = [line.partition(":")[0] for line in lines]
        self.raw = dict(line.split(":", 1) for line in reversed(lines))
        self.headers = {self._unescape(name): self._unescape(value) for name, value in self.raw.items()}
        self.body = b""

    @staticmethod
    def _unescape(text):
        return re.sub(r"\\.", lambda found: UNESCAPES.get(found[0], found[0]), text)

    def __getitem__(self, name):
        return self.headers[name]

    def __repr__(self):
        return f"<{self.command} {self.raw} {self.body[:200]!r}>"


class WebSocketStream:
    """Makes a WebSocket look like a socket. `opcodes` records the type of each data frame that arrived."""

    def __init__(self, url, **options):
        self.websocket = websocket.create_connection(url, timeout=30, http_no_proxy=["*"], **options)
        self.opcodes = []
        self.close_code = None
        self.settimeout = self.websocket.settimeout
        self.close = self.websocket.shutdown
        self.sendall = self.websocket.send_binary

    def recv(self, _size):
        try:
            opcode, data = self.websocket.recv_data()
        except websocket.WebSocketTimeoutException:
            raise TimeoutError from None
        except websocket.WebSocketConnectionClosedException:
            return b""
        if opcode == websocket.ABNF.OPCODE_CLOSE:
            self.close_code = int.from_bytes(data[:2], "big")
            return b""
        self.opcodes.append(opcode)
        return data


class Stomp(SocketClient):
    """One connection. Frames that arrive while the test waits for another kind are kept for later."""

    read_size = 1 << 16

    def __init__(self, stream):
        super().__init__(stream)
        self.heart_beats = 0
        self.kept = collections.deque()
        self.numbers = itertools.count(1)
        self.version = "1.2"

    @classmethod
    def open(cls, port, host="127.0.0.1"):
        return cls(open_socket(port, timeout=15, host=host))

    def send(self, command, headers=None, body=b"", **more):
        self.write(encode(command, headers, body, **more))

    def try_login(self, version="1.2", command="CONNECT", **headers):
        """Returns the server's answer, CONNECTED or ERROR."""
        self.send(command, **{"accept_version": version, "login": "guest", "passcode": "guest", **headers})
        return self.frame()

    def login(self, version="1.2", **headers):
        self.connected = self.try_login(version, **headers)
        assert self.connected.command == "CONNECTED", self.connected
        self.version = self.connected.headers.get("version", "1.0")
        return self

    def _read(self):
        while True:
            while self.buffer.startswith(b"\n"):
                self.heart_beats += 1
                del self.buffer[0]
            if (start := self.buffer.find(b"\n\n") + 2) > 1:
                break
            self._fill()
        frame = Frame(self.buffer[:start - 2])
        while (end := self.buffer.find(b"\0", start + int(frame.headers.get("content-length", 0)))) < 0:
            self._fill()
        frame.body = bytes(self.buffer[start:end])
        # RabbitMQ ends every frame with a line feed, which is not a heart-beat.
        del self.buffer[:end + 1 + (self.buffer[end + 1:end + 2] == b"\n")]
        return frame

    def frame(self):
        return self.kept.popleft() if self.kept else self._read()

    def expect(self, command):
        """Returns the next frame with this command. An ERROR that was not expected fails the test."""
        for frame in self.kept:
            if frame.command == command:
                self.kept.remove(frame)
                return frame
        while (frame := self._read()).command != command:
            assert frame.command != "ERROR", frame
            self.kept.append(frame)
        return frame

    def request(self, command, headers=None, body=b"", **more):
        """Sends a frame and waits for its receipt."""
        receipt = f"r{next(self.numbers)}"
        self.send(command, headers, body, receipt=receipt, **more)
        assert self.expect("RECEIPT")["receipt-id"] == receipt

    def publish(self, destination, *bodies, **headers):
        for body in bodies:
            self.request("SEND", body=body, destination=destination, **headers)

    def subscribe(self, destination, id="s", **headers):
        self.request("SUBSCRIBE", destination=destination, id=id, **headers)
        return self

    def message(self):
        return self.expect("MESSAGE")

    def messages(self, count):
        return [self.message() for _ in range(count)]

    def error(self):
        return self.expect("ERROR")

    def settle(self, command, message, **headers):
        """Sends ACK or NACK with the headers that the negotiated version requires, and waits for the receipt."""
        names = {"id": message["ack"]} if self.version == "1.2" else {"message-id": message["message-id"]}
        if self.version == "1.1":
            names["subscription"] = message["subscription"]
        self.request(command, names, **headers)

    def rest(self, seconds=0.3):
        """Returns the frames that arrive until the server is silent or closes. Sets `is_closed`."""
        frames, self.is_closed = list(self.kept), False
        self.kept.clear()
        self.stream.settimeout(seconds)
        try:
            while True:
                frames.append(self._read())
        except EOFError:
            self.is_closed = True
        except TimeoutError:
            self.stream.settimeout(15)
        return frames

    def ending(self, seconds=15):
        """Returns the frames that arrive until the server closes the connection."""
        frames = self.rest(seconds)
        assert self.is_closed, f"the connection is still open after {frames}"
        return frames

    def disconnect(self):
        self.request("DISCONNECT")
        self.close()
