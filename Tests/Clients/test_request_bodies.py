"""Large HTTP requests are admitted in turn, so that the node stays within its memory limit."""
import base64
import http.client
import json
import select
from concurrent.futures import ThreadPoolExecutor

import pytest
from single import Node

LARGEST = 20_000_000
MOVE = "queues/%2F/q/messages/move"


def largest_body(start, part, end):
    return start + part * ((LARGEST - len(start) - len(end)) // len(part)) + end


def begin_request(node, path, length, user="guest"):
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=200)
    connection.putrequest("POST", f"/api/{path}")
    connection.putheader("Authorization", "Basic " + base64.b64encode(f"{user}:guest".encode()).decode())
    connection.putheader(*(("Content-Length", length) if length else ("Transfer-Encoding", "chunked")))
    connection.endheaders()
    return connection


def post(node, path, body, is_chunked=False):
    connection = begin_request(node, path, None if is_chunked else len(body))
    connection.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body) if is_chunked else body)
    with connection.getresponse() as answer:
        return answer.status, answer.read().decode()


@pytest.fixture
def node(tmp_path):
    node = Node(tmp_path, "vm_memory_high_watermark.absolute=160MiB")
    node.put("queues/%2F/q", {"durable": True})
    yield node
    node.stop()


@pytest.mark.parametrize("path, parts, status, text", [
    (MOVE, (b'{"ids":[', b'{"a":0},', b"0]}"), 400, "more than 100000 values"),
    ("queues/%2F/q/messages/import", (b'{"messages":[', b'{"a":0},', b"0]}"), 400, "values"),
    (MOVE, (b'{"ids":"', b"x", b'"}'), 400, "destination"),
    ("exchanges/%2F/amq.direct/publish", (b'{"routing_key":"","payload":"', b"x", b'"}'), 400, "larger"),
], ids=["small values", "import", "one text", "publish"])
def test_ten_concurrent_maximum_size_requests_raise_no_memory_alarm(node, path, parts, status, text):
    body = largest_body(*parts)
    with ThreadPoolExecutor(10) as pool:
        answers = list(pool.map(lambda number: post(node, path, body, is_chunked=number % 2), range(10)))
    assert all(answer[0] == status and text in answer[1] for answer in answers), answers
    with open(f"/proc/{node.process.pid}/status") as file:
        peak = next(int(line.split()[1]) for line in file if line.startswith("VmHWM"))
    assert peak < 160 << 10 and "alarm raised" not in node.text()


@pytest.mark.parametrize("path", [MOVE, "exchanges/%2F/amq.default/publish", "rebalance/queues"])
def test_a_user_without_permission_is_refused_before_the_body_has_arrived(node, path):
    node.put("users/visitor", {"password": "guest", "tags": "management"})
    node.put("permissions/%2F/visitor", {"configure": "", "write": "", "read": ""})
    assert begin_request(node, path, LARGEST, "visitor").getresponse().status in (401, 403)
    # Like urllib, this client closes its connection after one request, and reads only after it has sent the whole body.
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)
    login = "Basic " + base64.b64encode(b"visitor:guest").decode()
    connection.request("POST", f"/api/{path}", b" " * LARGEST, {"Authorization": login, "Connection": "close"})
    assert connection.getresponse().status in (401, 403)


def test_uploads_that_stall_early_do_not_block_other_requests(node):
    stalled = [begin_request(node, MOVE, LARGEST) for _ in range(20)]
    for connection in stalled:
        connection.send(b" " * 100_000)
    assert post(node, MOVE, largest_body(b'{"ids":"', b"x", b'"}'))[0] == 400
    assert select.select([connection.sock for connection in stalled], [], [], 0)[0] == []


def test_small_request_overtakes_a_stalled_upload_and_a_large_request_aborts_it(node):
    stalled = begin_request(node, MOVE, LARGEST)
    stalled.send(b" " * 19_000_000)
    message = {"routing_key": "q", "payload": "x", "payload_encoding": "string", "properties": {}}
    path = "exchanges/%2F/amq.default/publish"
    with ThreadPoolExecutor() as pool:
        large = pool.submit(post, node, path, json.dumps(message | {"payload": "x" * 8_000_000}).encode())
        assert post(node, path, json.dumps(message).encode())[0] == 200 and not large.done()
        assert large.result()[0] == 200 and stalled.getresponse().status == 503
