"""AMQP 1.0 frame by frame, for what Proton cannot send and for tests that look at single frames.

Proton's codec encodes and decodes the values. A test module gets the fixture `wire_connect` from this plugin.
"""
import contextlib
import struct
import types

import pytest
from amqp10 import TIMEOUT, data_message
from local_cluster import OFFSET
from proton import UNDESCRIBED, Array, Data, Described, Message, symbol, ubyte, uint, ulong, ushort
from socket_client import SocketClient, open_socket

SASL_HEADER, AMQP_HEADER = b"AMQP\3\1\0\0", b"AMQP\0\1\0\0"
SENDER, RECEIVER = False, True
UNSETTLED, SETTLED, MIXED = 0, 1, 2
FIRST, SECOND = 0, 1

# The descriptor and the fields of each composite type. A suffix gives the type of a field if Python's is ambiguous.
COMPOSITES = {
    "open": (0x10, "container_id hostname max_frame_size:I channel_max:H idle_time_out:I outgoing_locales "
                   "incoming_locales offered_capabilities desired_capabilities properties"),
    "begin": (0x11, "remote_channel:H next_outgoing_id:I incoming_window:I outgoing_window:I handle_max:I"),
    "attach": (0x12, "name handle:I role snd_settle_mode:B rcv_settle_mode:B source target unsettled "
                     "incomplete_unsettled initial_delivery_count:I max_message_size offered_capabilities "
                     "desired_capabilities properties"),
    "flow": (0x13, "next_incoming_id:I incoming_window:I next_outgoing_id:I outgoing_window:I handle:I "
                   "delivery_count:I link_credit:I available:I drain echo properties"),
    "transfer": (0x14, "handle:I delivery_id:I delivery_tag message_format:I settled more rcv_settle_mode:B state "
                       "resume aborted"),
    "disposition": (0x15, "role first:I last:I settled state"),
    "detach": (0x16, "handle:I closed error"),
    "end": (0x17, "error"),
    "close": (0x18, "error"),
    "error": (0x1D, "condition:S description info"),
    "accepted": (0x24, ""),
    "rejected": (0x25, "error"),
    "released": (0x26, ""),
    "modified": (0x27, "delivery_failed undeliverable_here message_annotations"),
    "source": (0x28, "address durable:I expiry_policy:S timeout:I dynamic dynamic_node_properties "
                     "distribution_mode:S filter default_outcome outcomes capabilities:A"),
    "target": (0x29, "address durable:I expiry_policy:S timeout:I dynamic dynamic_node_properties capabilities:A"),
    "coordinator": (0x30, "capabilities:A"),
    "declare": (0x31, "global_id"),
    "discharge": (0x32, "txn_id fail"),
    "declared": (0x33, "txn_id"),
    "transactional_state": (0x34, "txn_id outcome"),
    "sasl_mechanisms": (0x40, "mechanisms"),
    "sasl_init": (0x41, "mechanism:S initial_response hostname"),
    "sasl_outcome": (0x44, "code:B"),
}
KIND_BY_DESCRIPTOR = {code: kind for kind, (code, _) in COMPOSITES.items()}
TYPE_BY_SUFFIX = {
    "B": ubyte, "H": ushort, "I": uint, "S": symbol, "A": lambda value: Array(UNDESCRIBED, Data.SYMBOL, symbol(value)),
    "": lambda value: value}


class Composite:
    """A decoded composite value. Its fields are attributes, and a frame also has `channel` and `payload`."""

    def __init__(self, kind, values):
        names = [field.partition(":")[0] for field in COMPOSITES[kind][1].split()]
        self.kind = kind
        vars(self).update(zip(names, values + [None] * len(names), strict=False))

    def __repr__(self):
        return repr({name: value for name, value in vars(self).items() if value is not None})[:600]


def composite(kind, **values):
    code, fields = COMPOSITES[kind]
    encoded = []
    for field in fields.split():
        name, _, suffix = field.partition(":")
        value = values.pop(name, None)
        encoded.append(None if value is None else TYPE_BY_SUFFIX[suffix](value))
    assert not values, f"{kind} has no fields {list(values)}"
    return Described(ulong(code), encoded)


ACCEPTED, REJECTED, RELEASED = composite("accepted"), composite("rejected"), composite("released")


def encode(value):
    encoder = Data()
    encoder.put_object(value)
    return bytes(encoder.encode())


def decode(octets):
    """Returns the first value and the bytes after it."""
    def convert(value):
        if isinstance(value, Described) and value.descriptor in KIND_BY_DESCRIPTOR:
            return Composite(KIND_BY_DESCRIPTOR[value.descriptor], [convert(field) for field in value.value])
        if isinstance(value, Array):
            return list(value.elements)
        return bytes(value) if isinstance(value, memoryview) else value

    decoder = Data()
    size = decoder.decode(octets)
    decoder.rewind()
    decoder.next()
    return convert(decoder.get_object()), octets[size:]


def frame(body, channel=0, kind=0):
    return struct.pack(">IBBH", 8 + len(body), 2, kind, channel) + body


class Wire(SocketClient):
    """A connection. `expect` keeps the frames that it skips, so a test can await frames in any order."""

    def __init__(self, stream):
        super().__init__(stream)
        self.kept, self.sessions, self.heartbeats, self.largest_frame = [], {}, 0, 0

    def authenticate(self, mechanism="PLAIN", response=b"\0guest\0guest"):
        """Returns the code of the SASL outcome."""
        self.exchange_headers(SASL_HEADER)
        offered = self.expect("sasl_mechanisms").mechanisms
        self.mechanisms = offered if isinstance(offered, list) else [offered]
        init = composite("sasl_init", mechanism=mechanism, initial_response=response)
        self.stream.sendall(frame(encode(init), kind=1))
        return self.expect("sasl_outcome").code

    def open(self, **fields):
        self.exchange_headers(AMQP_HEADER)
        self.send("open", container_id="test", **fields)
        self.opened = self.expect("open")
        return self

    def log_in(self, user="guest", password="guest", **fields):
        assert self.authenticate(response=f"\0{user}\0{password}".encode()) == 0
        return self.open(**fields)

    def begin(self, window=100_000, first_id=0):
        session = self.sessions[len(self.sessions)] = Session(self, len(self.sessions), window)
        session.next_outgoing_id = session.next_delivery_id = first_id
        self.send("begin", session.channel, next_outgoing_id=first_id, incoming_window=window, outgoing_window=100_000)
        session.begun = self.expect("begin", remote_channel=session.channel)
        assert session.begun.channel == session.channel
        session.next_incoming_id = session.begun.next_outgoing_id
        return session

    @contextlib.contextmanager
    def one_write(self):
        """Sends the frames of the `with` block in one write, so that the server reads them together."""
        stream, parts = self.stream, []
        self.stream = types.SimpleNamespace(sendall=parts.append)
        try:
            yield
        finally:
            self.stream = stream
        stream.sendall(b"".join(parts))

    def exchange_headers(self, header):
        self.stream.sendall(header)
        assert self.read_bytes(8) == header

    def send(self, kind, channel=0, payload=b"", **fields):
        self.stream.sendall(frame(encode(composite(kind, **fields)) + payload, channel))

    def expect(self, kind, where=lambda _: True, **fields):
        """Returns the first frame of that kind with those fields. An unexpected error from the server fails."""
        position = 0
        while True:
            if position == len(self.kept):
                self.kept.append(self.read())
            found = self.kept[position]
            if found.kind == kind and all(getattr(found, k) == v for k, v in fields.items()) and where(found):
                return self.kept.pop(position)
            assert not getattr(found, "error", None), f"{found} came instead of {kind}"
            position += 1

    def is_silent(self, kind, seconds=0.3, **fields):
        """Returns whether no such frame arrives in that time."""
        self.stream.settimeout(seconds)
        try:
            self.kept.append(self.expect(kind, **fields))
        except TimeoutError:
            return True
        finally:
            self.stream.settimeout(TIMEOUT)
        return False

    def await_end_of_stream(self):
        with contextlib.suppress(EOFError):
            while True:
                self.kept.append(self.read())

    def read(self):
        while True:
            size, offset, _, channel = struct.unpack(">IBBH", self.peek_bytes(8))
            self.largest_frame = max(self.largest_frame, size)
            if body := self.read_bytes(size)[offset * 4:]:
                break
            self.heartbeats += 1
        found, payload = decode(body)
        found.channel, found.payload = channel, payload
        if found.kind == "transfer":
            self.sessions[channel].next_incoming_id += 1
        return found


class Session:
    def __init__(self, wire, channel, window):
        self.wire, self.channel, self.window = wire, channel, window
        self.next_incoming_id = self.next_outgoing_id = self.next_delivery_id = self.next_handle = 0

    def send(self, kind, **fields):
        self.wire.send(kind, self.channel, **fields)

    def expect(self, kind, **fields):
        return self.wire.expect(kind, channel=self.channel, **fields)

    def flow(self, **fields):
        self.send(
            "flow", next_incoming_id=self.next_incoming_id, incoming_window=self.window,
            next_outgoing_id=self.next_outgoing_id, outgoing_window=100_000, **fields)

    def attach(self, role, name=None, **fields):
        """Returns the link, even if the server is about to refuse it."""
        handle, self.next_handle = self.next_handle, self.next_handle + 1
        name = name or f"link-{self.channel}-{handle}"
        fields = {"source": composite("source"), "target": composite("target"), **fields}
        if role == SENDER:
            fields.setdefault("initial_delivery_count", 0)
        self.send("attach", name=name, handle=handle, role=role, **fields)
        return Link(self, handle, self.expect("attach", name=name, role=not role))

    def sender(self, address, **fields):
        """Attaches a sending link, and waits for its first credit."""
        link = self.attach(SENDER, **{"target": composite("target", address=address), **fields})
        link.expect("flow", where=lambda flow: flow.link_credit)
        return link

    def receiver(self, address, credit=0, filter=None, **fields):
        fields = {"source": composite("source", address=address, filter=filter), **fields}
        link = self.attach(RECEIVER, **{"snd_settle_mode": UNSETTLED, **fields})
        if credit:
            link.grant(credit)
        return link

    def settle(self, first, last=None, state=ACCEPTED, settled=True):
        self.send("disposition", role=RECEIVER, first=first, last=last, settled=settled, state=state)

    def disposition(self, delivery_id, role=RECEIVER):
        """Returns the server's next disposition of a delivery. The rest of its range stays for later calls."""
        found = self.expect("disposition", role=role, where=lambda d: d.first <= delivery_id <= (d.last or d.first))
        for first, last in (found.first, delivery_id - 1), (delivery_id + 1, found.last or found.first):
            if first <= last:
                self.wire.kept.append(Composite("disposition", [role, first, last, found.settled, found.state]))
                self.wire.kept[-1].channel = self.channel
        return found


class Link:
    """`attached` is the server's attach frame."""

    def __init__(self, session, handle, attached):
        self.session, self.handle, self.attached = session, handle, attached
        self.delivery_count = attached.initial_delivery_count or 0

    def expect(self, kind, **fields):
        return self.session.expect(kind, handle=self.attached.handle, **fields)

    def is_silent(self, seconds=0.3):
        """Returns whether no transfer arrives in that time."""
        return self.session.wire.is_silent(
            "transfer", seconds, channel=self.session.channel, handle=self.attached.handle)

    def detach(self):
        self.session.send("detach", handle=self.handle, closed=True)
        assert self.expect("detach").error is None

    def failure(self, answers=True):
        """Waits until the server detaches the link, and returns the error's condition."""
        detach = self.expect("detach")
        if answers:
            self.session.send("detach", handle=self.handle, closed=True)
        return detach.error.condition

    # Sending

    def transfer(self, payload, **fields):
        self.session.send("transfer", handle=self.handle, payload=payload, **fields)
        self.session.next_outgoing_id = (self.session.next_outgoing_id + 1) % 2**32

    def start(self, payload, settled=False, **fields):
        """Sends the first frame of a delivery, and returns the delivery ID."""
        delivery_id = self.session.next_delivery_id
        self.session.next_delivery_id = (delivery_id + 1) % 2**32
        self.delivery_count += 1
        self.transfer(
            payload, delivery_id=delivery_id, delivery_tag=b"%d" % delivery_id, settled=settled,
            **{"message_format": 0, **fields})
        return delivery_id

    def send(self, message, **fields):
        """Sends a message in one frame, and returns the delivery ID. Bytes become a data section."""
        return self.start((data_message(message) if isinstance(message, bytes) else message).encode(), **fields)

    def outcome(self, message, **fields):
        return self.session.disposition(self.send(message, **fields)).state

    def publish(self, *messages):
        for delivery_id in [self.send(message) for message in messages]:
            assert self.session.disposition(delivery_id).state.kind == "accepted"

    # Receiving

    def grant(self, credit, **fields):
        """Sets the credit, counted from the messages that the test has received."""
        self.session.flow(handle=self.handle, delivery_count=self.delivery_count, link_credit=credit, **fields)

    def receive(self):
        """Returns the first transfer of the next delivery, with the whole `payload`, its `message` and its `body`."""
        first = last = self.expect("transfer")
        while last.more:
            last = self.expect("transfer")
            first.payload += last.payload
        self.delivery_count += 1
        first.message = Message()
        first.message.decode(first.payload)
        body = first.message.body
        first.body = bytes(body) if isinstance(body, memoryview) else body
        return first

    def drain(self, credit=1000):
        """Returns the deliveries that precede the server's answer to a drain, and leaves them unsettled."""
        limit = self.delivery_count + credit
        self.grant(credit, drain=True)
        answer = self.expect("flow", delivery_count=limit, link_credit=0)
        count = sum(
            (kept.kind, kept.channel) == ("transfer", answer.channel) and kept.handle == answer.handle and not kept.more
            for kept in self.session.wire.kept)
        deliveries = [self.receive() for _ in range(count)]
        self.delivery_count = limit
        return deliveries


def bodies(deliveries):
    return [delivery.body for delivery in deliveries]


@pytest.fixture
def wire_connect():
    """Opens a `Wire` to a node of the cluster, or to `port`. It has not logged in."""
    with contextlib.ExitStack() as stack:
        def open_connection(node=1, port=None):
            return Wire(stack.enter_context(open_socket(port or 5671 + node + OFFSET, TIMEOUT)))

        yield open_connection


@pytest.fixture
def wire_session(wire_connect):
    """A session of guest on node 1."""
    return wire_connect().log_in().begin()
