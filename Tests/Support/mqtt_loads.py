"""Helpers that put an MQTT store under load, for tests and measurements."""
import pathlib
import socket

from mqtt_wire import MQTT, PUBACK, packet, string


def publish_all(client, messages, retain=False):
    """Publishes (topic, payload) pairs at QoS 1 and in bursts. Returns how many were taken before the first refusal."""
    accepted_count, messages = 0, iter(messages)
    while burst := [each for _, each in zip(range(500), messages, strict=False)]:
        client.write(b"".join(
            packet(3, string(topic) + id.to_bytes(2) + b"\0" + payload, 2 | retain)
            for id, (topic, payload) in enumerate(burst, 1)))
        codes = [client.expect(PUBACK).code for _ in burst]
        if refused_indexes := [index for index, code in enumerate(codes) if code >= 0x80]:
            return accepted_count + refused_indexes[0]
        accepted_count += len(burst)
    return accepted_count


def slow_reader(port):
    """Returns a client whose socket takes only a few kilobytes until the client reads."""
    stream = socket.socket()
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    stream.settimeout(30)
    stream.connect(("127.0.0.1", port))
    return MQTT(stream)


def peak_mebibytes(node):
    """Returns the highest resident memory that the node's process has had."""
    lines = pathlib.Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) // 1024
