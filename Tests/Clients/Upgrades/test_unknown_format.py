"""A stored message that only a newer release can read is skipped by the HTTP API, and stays in its queue."""
import base64
import json
import struct
import urllib.error
import urllib.request

import pytest

from local_cluster import NODES, http_port
from waiting import wait_for

UNKNOWN_FORMAT_MESSAGE = b"\0\0\7from a newer release"


def request(node, path, body=None):
    headers = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}
    url = f"http://127.0.0.1:{http_port(node)}/api/queues/%2F/{path}"
    with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=30) as response:
        return response.read()


def restore(queue, message):
    return json.loads(request(1, f"{queue}/restore?publisher=7&first=0", struct.pack("<QI", 0, len(message)) + message))


def read_image(queue):
    """Returns None during an election: only the leader answers (421), and a new one lacks the image (410)."""
    for node in NODES:
        try:
            image = json.loads(request(node, f"{queue}/image", b""))["image"]
            return request(node, f"{queue}/image/{image}")
        except urllib.error.HTTPError as error:
            if error.code not in (410, 421):
                raise
    return None


def backup(queue):
    """The stored messages of a small queue."""
    rest, messages = wait_for(lambda: read_image(queue), what=f"a leader of {queue}")[8:], []
    while rest:
        end = 12 + struct.unpack_from("<QI", rest)[1]
        messages.append(rest[12:end])
        rest = rest[end:]
    return messages


@pytest.fixture
def declare_filled_queue(connect, name):
    """Declares a queue that holds the unreadable message and then the messages 0, 1 and 2."""
    channel = connect().channel()
    channel.confirm_delivery()
    channel.queue_declare(name + "-2", durable=True)

    def declare(arguments=None):
        channel.queue_declare(name, durable=True, arguments=arguments)
        assert restore(name, UNKNOWN_FORMAT_MESSAGE) == {"messages": 1, "refused": 0}
        for number in range(3):
            channel.basic_publish("", name, b"%d" % number)

    yield declare
    for queue in (name, name + "-2"):
        channel.queue_delete(queue)


def get(api, queue, mode):
    status, messages = api.ask("POST", f"queues/%2F/{queue}/get", {"count": 5, "ackmode": mode, "encoding": "auto"})
    assert status == 200, messages
    return [message["payload"] for message in messages]


def test_get_skips_the_unreadable_message(management, name, declare_filled_queue):
    declare_filled_queue()
    assert get(management(1), name, "ack_requeue_false") == ["0", "1", "2"]
    management(1).wait(lambda: backup(name) == [UNKNOWN_FORMAT_MESSAGE])


def test_peek_shows_each_readable_message_once(management, name, declare_filled_queue):
    declare_filled_queue({"x-queue-type": "quorum", "x-single-active-consumer": True})
    assert get(management(1), name, "ack_requeue_true") == ["0", "1", "2"]
    assert backup(name)[0] == UNKNOWN_FORMAT_MESSAGE


def test_move_leaves_the_unreadable_message_in_the_source(management, name, declare_filled_queue):
    declare_filled_queue()
    status, moved = management(1).ask("POST", f"queues/%2F/{name}/messages/move", {"destination": name + "-2"})
    assert (status, moved["messages"]) == (200, 3)
    management(1).wait(lambda: backup(name) == [UNKNOWN_FORMAT_MESSAGE])


def test_a_damaged_message_is_not_restored(name, declare_filled_queue):
    declare_filled_queue()
    with pytest.raises(urllib.error.HTTPError) as refusal:
        restore(name + "-2", b"\0\0")
    assert refusal.value.code == 400
    assert backup(name + "-2") == []
