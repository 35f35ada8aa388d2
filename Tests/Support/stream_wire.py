"""The stream protocol frame by frame, for tests that need more control than a client library gives."""
import collections
import struct
import zlib

from socket_client import SocketClient

(DECLARE_PUBLISHER, PUBLISH, CONFIRM, PUBLISH_ERROR, QUERY_SEQUENCE, DELETE_PUBLISHER, SUBSCRIBE, DELIVER, CREDIT,
 STORE_OFFSET, QUERY_OFFSET, UNSUBSCRIBE, CREATE, DELETE, METADATA, METADATA_UPDATE, PEER_PROPERTIES, SASL_HANDSHAKE,
 SASL_AUTHENTICATE, TUNE, OPEN, CLOSE, HEARTBEAT, ROUTE, PARTITIONS, CONSUMER_UPDATE, COMMAND_VERSIONS, STREAM_STATS,
 CREATE_SUPER_STREAM, DELETE_SUPER_STREAM, RESOLVE_OFFSET) = range(1, 32)
RESPONSE = 0x8000
FIRST, LAST, NEXT = (struct.pack(">H", kind) for kind in (1, 2, 3))
Chunk = collections.namedtuple("Chunk", "subscription offset records entries")


def text(value):
    return struct.pack(">h", len(value.encode())) + value.encode()


def texts(values):
    return struct.pack(">I", len(values)) + b"".join(map(text, values))


def table(values):
    return struct.pack(">I", len(values)) + b"".join(text(key) + text(value) for key, value in values.items())


def offset_spec(offset):
    return struct.pack(">HQ", 4, offset)


def entry(message):
    return struct.pack(">I", len(message)) + message


def frame(key, content=b"", version=1):
    return struct.pack(">IHH", 4 + len(content), key, version) + content


def chunk(content):
    """Decodes a Deliver frame of version 1, and checks its length and checksum. A sub-batch keeps its header."""
    subscription, magic, count, records, _, _, offset, checksum, length = struct.unpack_from(">BHHIqQQII", content)
    data, entries, start = content[49:], [], 0
    assert (magic, length, checksum) == (0x5000, len(data), zlib.crc32(data))
    while start < len(data):
        is_batch = data[start] & 0x80
        end = start + (11 if is_batch else 4) + struct.unpack_from(">I", data, start + (7 if is_batch else 0))[0]
        entries.append(data[start + (0 if is_batch else 4):end])
        start = end
    assert len(entries) == count
    return Chunk(subscription, offset, records, entries)


class StreamWire(SocketClient):
    def __init__(self, stream):
        super().__init__(stream)
        self.correlation = 0
        # The frames that arrived while another one was awaited.
        self.skipped = []

    def send(self, key, content=b"", version=1):
        self.stream.sendall(frame(key, content, version))

    def read(self):
        """Returns the key and the content of the next frame other than a heartbeat."""
        while True:
            size, key = struct.unpack(">IH", self.read_bytes(6))
            content = self.read_bytes(size - 2)[2:]
            if key != HEARTBEAT:
                return key, content

    def expect(self, *keys):
        """Returns the key and the content of the oldest frame with one of these keys."""
        while True:
            for index, (key, _) in enumerate(self.skipped):
                if key in keys:
                    return self.skipped.pop(index)
            self.skipped.append(self.read())

    def request(self, key, content=b""):
        """Returns the code of the response, and the rest of it."""
        self.correlation += 1
        self.send(key, struct.pack(">I", self.correlation) + content)
        _, answer = self.expect(key | RESPONSE)
        assert struct.unpack_from(">I", answer) == (self.correlation,)
        return struct.unpack_from(">H", answer, 4)[0], answer[6:]

    def log_in(self, user="guest", password="guest", vhost="/", heartbeat=0):
        """Returns the code of the first refusal, or 1. Without a user, the client's certificate names it."""
        self.request(PEER_PROPERTIES, table({}))
        self.request(SASL_HANDSHAKE)
        login = text("PLAIN") + entry(f"\0{user}\0{password}".encode()) if user else text("EXTERNAL") + entry(b"")
        code, _ = self.request(SASL_AUTHENTICATE, login)
        if code != 1:
            return code
        self.expect(TUNE)
        self.send(TUNE, struct.pack(">II", 0, heartbeat))
        return self.request(OPEN, text(vhost))[0]

    def create(self, stream, arguments=None):
        return self.request(CREATE, text(stream) + table(arguments or {}))[0]

    def declare_publisher(self, publisher, stream, reference=""):
        return self.request(DECLARE_PUBLISHER, bytes([publisher]) + text(reference) + text(stream))[0]

    def publish(self, publisher, entries, version=1):
        """`entries` has a publishing ID and the encoded rest for each entry."""
        self.send(PUBLISH, struct.pack(">BI", publisher, len(entries)) + b"".join(
            struct.pack(">Q", number) + rest for number, rest in entries), version)

    def confirms(self, count):
        """Returns the next `count` confirmed IDs."""
        ids = []
        while len(ids) < count:
            ids += [number for number, in struct.iter_unpack(">Q", self.expect(CONFIRM)[1][5:])]
        return ids

    def subscribe(self, subscription, stream, start=FIRST, credit=1000, properties=None):
        return self.request(
            SUBSCRIBE, bytes([subscription]) + text(stream) + start + struct.pack(">H", credit)
            + table(properties or {}))[0]

    def credit(self, subscription, chunks=1):
        self.send(CREDIT, struct.pack(">BH", subscription, chunks))

    def chunk(self):
        return chunk(self.expect(DELIVER)[1])
