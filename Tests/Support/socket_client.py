"""The socket code of the clients that speak a protocol frame by frame."""
import contextlib
import socket
import ssl


def open_socket(port, timeout, host="127.0.0.1"):
    stream = socket.create_connection((host, port), timeout=timeout)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


class SocketClient:
    """Buffers the input of a TCP, TLS or WebSocket stream. Reading raises `EOFError` when the server has closed it."""

    read_size = 1 << 18
    # The frames that a subclass has read and keeps for later. They often say why the server closed the connection.
    kept = ()

    def __init__(self, stream):
        self.stream, self.buffer = stream, bytearray()

    def close(self):
        self.stream.close()

    def write(self, data):
        """Sends bytes. The server may close the connection before it has read all of a bad frame."""
        with contextlib.suppress(ConnectionError):
            self.stream.sendall(data)

    def peek_bytes(self, count):
        while len(self.buffer) < count:
            self._fill()
        return bytes(self.buffer[:count])

    def read_bytes(self, count):
        part = self.peek_bytes(count)
        del self.buffer[:count]
        return part

    def _fill(self):
        try:
            part = self.stream.recv(self.read_size)
        except (ConnectionError, ssl.SSLError):
            part = b""
        if not part:
            raise self._closed_error()
        self.buffer += part

    def _closed_error(self):
        return EOFError(f"the server closed the connection after {list(self.kept)}")
