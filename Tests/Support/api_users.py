"""Sends requests to the management API as a particular user."""
import json
import urllib.parse

from http_requests import http_request, json_request
from local_cluster import http_port


def api(server, method, path, body=None, login="alice:secret"):
    status, answer = http_request(
        method, f"http://127.0.0.1:{server.http}/api/{path}", body and json.dumps(body).encode(), login)
    return status, json.loads(answer or b"null") if status < 300 else None


class User:
    """A user who sends management API requests to node 1."""

    def __init__(self, name, password="p"):
        self.name = name
        self.login = f"{name}:{password}"

    def ask(self, method, path, body=None, headers=None):
        url = f"http://127.0.0.1:{http_port(1)}/api/{path}"
        return json_request(method, url, body, login=self.login, headers=headers, timeout=20)


def get(broker, *path):
    """Returns the response to a GET request as guest to a standalone node. The parts of the path are URL-quoted."""
    status, answer = broker.get("/".join(urllib.parse.quote(part, safe="") for part in path))
    assert status == 200, answer
    return answer
