"""The management port follows HTTP/1 for `Connection: close`, `Upgrade` and `Expect: 100-continue`."""
import http.client as client
import socket

import pytest


@pytest.fixture
def wire(http):
    host, port = http.address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=10) as connection:
        yield connection


def request_head(http, line, *headers):
    return "\r\n".join([line, "Host: broker", f"Authorization: {http.authorization}", *headers, "", ""]).encode()


def read_response(wire):
    response = client.HTTPResponse(wire)
    response.begin()
    response.read()
    return response


@pytest.mark.parametrize("version, headers", [
    ("1.0", []), ("1.1", ["Connection: close"]), ("1.1", ["Connection: Close"]), ("1.1", ["Connection: TE, close"])])
def test_connection_closes_after_http_1_0_or_connection_close(http, wire, version, headers):
    wire.sendall(request_head(http, f"GET /api/whoami HTTP/{version}", *headers))
    assert read_response(wire).status == 200
    assert wire.recv(1) == b""


@pytest.mark.parametrize("line, body, status", [("GET /api/whoami", b"", 200), ("POST /api/definitions", b"{}", 204)])
def test_an_offered_upgrade_does_not_stall_the_next_request(http, wire, line, body, status):
    request = request_head(
        http, f"{line} HTTP/1.1", "Connection: Upgrade", "Upgrade: other", "Content-Type: application/json",
                   f"Content-Length: {len(body)}") + body
    wire.sendall(request)
    first = read_response(wire)
    assert first.status == status
    if first.will_close:
        assert wire.recv(1) == b""
    else:
        wire.sendall(request)
        assert read_response(wire).status == status


def test_expect_100_continue_gets_an_interim_response(http, wire):
    for _ in range(2):
        wire.sendall(request_head(http, "POST /api/definitions HTTP/1.1", "Expect: 100-continue", "Content-Length: 2",
                          "Content-Type: application/json"))
        interim = b""
        while not interim.endswith(b"\r\n\r\n"):
            interim += wire.recv(1)
        assert interim.startswith(b"HTTP/1.1 100")
        wire.sendall(b"{}")
        assert read_response(wire).status == 204
