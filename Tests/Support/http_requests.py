"""HTTP requests that return an error status instead of raising an exception."""
import base64
import json
import urllib.error
import urllib.request

JSON = {"Content-Type": "application/json"}


def http_request(method, url, data=None, login="guest:guest", headers=None, timeout=None):
    """Returns the status and the body of the answer."""
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode(), **(headers or {})}
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=timeout) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def json_request(method, url, body=None, **options):
    """Sends `body` as JSON. Returns the status and the decoded answer, which is None if it is empty."""
    status, answer = http_request(method, url, None if body is None else json.dumps(body).encode(), **options)
    return status, json.loads(answer or b"null")
