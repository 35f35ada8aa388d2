"""Asks the management API as a particular user."""
import base64
import json
import urllib.error
import urllib.parse
import urllib.request

from local_cluster import http_port


def api(server, method, path, body=None, login="alice:secret"):
    request = urllib.request.Request(
        f"http://127.0.0.1:{server.http}/api/{path}", body and json.dumps(body).encode(), method=method,
        headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode()})
    try:
        with urllib.request.urlopen(request) as answer:
            return answer.status, json.loads(answer.read() or b"null")
    except urllib.error.HTTPError as refusal:
        return refusal.code, None


class User:
    """Somebody who asks node 1."""

    def __init__(self, name, password="p"):
        self.name = name
        self.credentials = base64.b64encode(f"{name}:{password}".encode()).decode()

    def ask(self, method, path, body=None, headers=None):
        request = urllib.request.Request(
            f"http://127.0.0.1:{http_port(1)}/api/{path}", None if body is None else json.dumps(body).encode(),
            {"Authorization": "Basic " + self.credentials, **(headers or {})}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return answer.status, json.loads(answer.read() or b"null")
        except urllib.error.HTTPError as refusal:
            return refusal.code, json.loads(refusal.read() or b"null")


def get(broker, *path):
    """What guest gets from a single node. The parts of the path are quoted."""
    status, answer = broker.get("/".join(urllib.parse.quote(part, safe="") for part in path))
    assert status == 200, answer
    return answer
