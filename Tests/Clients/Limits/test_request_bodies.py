"""Large HTTP requests are admitted in turn, so that the node stays within its memory limit."""
import base64
import http.client
import json
import select
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor, as_completed, wait

import pytest
from http_requests import http_request
from single import BINARY, Node

LARGEST = 20_000_000
PUBLISH = "exchanges/%2F/amq.direct/publish"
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


def assert_within_memory_limit(node):
    with open(f"/proc/{node.process.pid}/status") as file:
        peak = next(int(line.split()[1]) for line in file if line.startswith("VmHWM"))
    print(f"peak: {peak >> 10} MiB")
    assert peak < 160 << 10 and "alarm raised" not in node.text()


def publish_body(size):
    message = {"routing_key": "", "payload": "x" * size, "payload_encoding": "string", "properties": {}}
    return json.dumps(message).encode()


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
    assert_within_memory_limit(node)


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


@pytest.mark.parametrize("others", [[10_000_000], [1_500_000] * 5 + [10_000_000]], ids=["flowing", "waiting"])
def test_hundreds_of_uploads_behind_slow_ones_stay_within_the_memory_limit(node, others):
    slow = [begin_request(node, PUBLISH, size) for size in others]
    for connection, size in zip(slow[:4], others, strict=False):
        connection.send(b" " * (size * 9 // 10))
    body = publish_body(1_000_000)
    with ThreadPoolExecutor(300) as pool:
        answers = [pool.submit(post, node, PUBLISH, body) for _ in range(300)]
        # With this many waiting, the first refusal or answer comes only after most have arrived.
        next(as_completed(answers))
        assert post(node, PUBLISH, publish_body(200_000))[0] == 200
        assert select.select([slow[0].sock], [], [], 0)[0] == []
        for connection in slow:
            connection.close()
        statuses = [answer.result()[0] for answer in answers]
    print("refused:", statuses.count(503))
    assert set(statuses) <= {200, 503} and statuses.count(200) >= 250
    assert_within_memory_limit(node)


def test_one_users_slow_uploads_leave_room_for_another(node):
    node.put("users/reader", {"password": "guest", "tags": "management"})
    node.put("permissions/%2F/reader", {"configure": "", "write": "", "read": "q"})
    sizes = [5_000_000] * 3 + [520_000] * 13 + [70_000] * 20
    slow = [begin_request(node, "queues/%2F/q/get", size, "reader") for size in sizes]
    with ThreadPoolExecutor(len(slow)) as pool:
        sent = [pool.submit(each.send, b" " * (size - 9)) for each, size in zip(slow, sizes, strict=True)]
        wait(sent[3:])
        assert post(node, PUBLISH, publish_body(200_000))[0] == 200
        # No upload had to time out for that.
        assert select.select([connection.sock for connection in slow], [], [], 0)[0] == []
        for connection in slow:
            connection.sock.shutdown(socket.SHUT_RDWR)


def test_a_restore_of_many_empty_messages_stays_within_the_memory_limit(node):
    with node.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", "q", b"")
        image = node.ask("POST", "queues/%2F/q/image", {})[1]["image"]
        record = http_request("GET", f"http://127.0.0.1:{node.http}/api/queues/%2F/q/image/{image}")[1][8:]
        count = 16_000_000 // len(record)
        status, answer = post(node, "queues/%2F/q/restore?publisher=7&first=0", record * count)
        assert (status, json.loads(answer)) == (200, {"messages": count, "refused": 0})
        assert channel.queue_declare("q", passive=True).method.message_count == count + 1
    assert_within_memory_limit(node)


def test_the_publish_command_refuses_endless_input_and_takes_a_large_one_whole(node):
    def publish(source):
        line = f'ulimit -v 8000000; {source} | "$0" exchange publish "" q --node http://127.0.0.1:{node.http}'
        return subprocess.run(["bash", "-c", line, BINARY], capture_output=True, text=True, timeout=60, check=False)

    assert "larger than the 15000000 bytes" in publish("yes").stderr
    assert publish("yes | head -c 3000000").returncode == 0
    with node.connect() as connection:
        assert len(connection.channel().basic_get("q")[2]) == 3_000_000
