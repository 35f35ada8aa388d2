"""A DNS server on loopback, in a network namespace of its own."""
import contextlib
import ctypes
import os
import socket
import struct
import subprocess
import threading

A, AAAA, SRV = 1, 28, 33
CLONE_NEWNET = 0x40000000


@contextlib.contextmanager
def private_network():
    """Moves this thread, and the threads and processes that it starts, to a network that has only loopback."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as original:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            libc.setns(original.fileno(), CLONE_NEWNET)


def srv_record(host, port):
    """Returns the data of an SRV record."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in host.split("."))
    return struct.pack(">HHH", 0, 0, port) + labels + b"\0"


class NameServer:
    """Answers from `records`, which maps a name and a type to a list of record data. None makes it silent."""

    def __init__(self, address):
        self.records = {}
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        self.socket.settimeout(0.1)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self):
        while not self.stopping.is_set():
            with contextlib.suppress(TimeoutError):
                query, sender = self.socket.recvfrom(512)
                records = self.records
                if records is not None:
                    self.socket.sendto(self.answer(query, records), sender)

    @staticmethod
    def answer(query, records):
        labels, end = [], 12
        while query[end]:
            labels.append(query[end + 1:end + 1 + query[end]].decode())
            end += 1 + query[end]
        kind = int.from_bytes(query[end + 1:end + 3], "big")
        found = records.get((".".join(labels), kind), [])
        header = query[:2] + struct.pack(">HHHHH", 0x8580, 1, len(found), 0, 0)
        return header + query[12:end + 5] + b"".join(
            struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(data)) + data for data in found)

    def stop(self):
        self.stopping.set()
        self.thread.join()
        self.socket.close()
