"""STOMP over WebSocket."""
import pytest
from stomp_wire import encode
from websocket import ABNF, WebSocketBadStatusException, WebSocketPayloadException

from broker import bodies, differs, get, wait_for


@pytest.mark.parametrize("offered, chosen", [
    (None, None), (["v10.stomp"], "v10.stomp"), (["v11.stomp", "v12.stomp"], "v12.stomp"),
    (["chat", "v11.stomp"], "v11.stomp")])
def test_the_highest_subprotocol_is_chosen(web_stomp, offered, chosen):
    client = web_stomp(subprotocols=offered).login()
    assert client.stream.websocket.getheaders().get("sec-websocket-protocol") == chosen


def test_another_path_is_not_found(web_stomp):
    with pytest.raises(WebSocketBadStatusException) as refusal:
        web_stomp("-other")
    assert refusal.value.status_code == 404


def test_a_query_is_not_part_of_the_path(web_stomp):
    assert web_stomp("?client=1").login().version == "1.2"


def test_an_unknown_extension_is_declined(web_stomp):
    client = web_stomp(header=["Sec-WebSocket-Extensions: x-unknown"])
    assert client.login().version == "1.2"


@differs("Pages of other sites cannot open a WebSocket", rabbitmq=101, warren=403)
def test_websocket_from_a_foreign_origin_is_refused(web_stomp, expected):
    try:
        status = web_stomp(origin="https://elsewhere.example").stream.websocket.status
    except WebSocketBadStatusException as refusal:
        status = refusal.status_code
    assert status == expected


@pytest.mark.parametrize("opcode", [ABNF.OPCODE_TEXT, ABNF.OPCODE_BINARY], ids=["text", "binary"])
def test_text_and_binary_frames_are_answered_with_text_frames(web_stomp, queue, opcode):
    destination = f"/amq/queue/{queue()}"
    client = web_stomp().login().subscribe(destination)
    client.stream.websocket.send(encode("SEND", body="grüß".encode(), destination=destination), opcode)
    assert client.message().body.decode() == "grüß"
    assert set(client.stream.opcodes) == {ABNF.OPCODE_TEXT}


def test_each_stomp_frame_is_one_websocket_message(web_stomp, queue, publish):
    """Simple browser clients parse each message on its own."""
    name, sent = queue(), [b"a", b"b", "ü".encode() * 200_000, b"c"]
    publish(name, *sent)
    client = web_stomp().login()
    client.send("SUBSCRIBE", destination=f"/amq/queue/{name}", id="1")
    received = [client.stream.websocket.recv().encode() for _ in sent]
    assert [each.partition(b"\n\n")[2].rstrip(b"\n") for each in received] == [body + b"\0" for body in sent]


@differs("A body that is not UTF-8 is sent in a binary WebSocket frame", rabbitmq="invalid text", warren=b"\xff\xfe")
def test_non_utf8_body_is_delivered_in_a_binary_frame(web_stomp, queue, publish, expected):
    name = queue()
    client = web_stomp().login().subscribe(f"/amq/queue/{name}")
    publish(name, b"\xff\xfe")
    try:
        received = client.message().body
    except WebSocketPayloadException:
        received = "invalid text"
    assert received == expected


def test_websocket_messages_need_not_match_stomp_frames(web_stomp, queue):
    destination = f"/amq/queue/{queue()}"
    client = web_stomp().login().subscribe(destination)
    data = b"".join(encode("SEND", body=body, destination=destination) for body in (b"1", b"2", b"3"))
    for part in (data[:7], b"", data[7:-9], data[-9:]):
        client.write(part)
    assert bodies(client.messages(3)) == [b"1", b"2", b"3"]


def test_a_ping_between_fragments_is_answered(web_stomp, queue, channel):
    name = queue()
    websocket = web_stomp().login().stream.websocket
    data = encode("SEND", body="ü".encode(), destination=f"/amq/queue/{name}")
    websocket.send_frame(ABNF.create_frame(data[:-2], ABNF.OPCODE_TEXT, fin=0))
    websocket.ping(b"are you there")
    pong = websocket.recv_frame()
    assert (pong.opcode, pong.data) == (ABNF.OPCODE_PONG, b"are you there")
    websocket.send_frame(ABNF.create_frame(data[-2:], ABNF.OPCODE_CONT))
    assert get(channel, name).body == "ü".encode()


def test_large_websocket_frame_is_accepted(web_stomp, queue, channel):
    name = queue()
    web_stomp().login().publish(f"/amq/queue/{name}", b"x" * 1_000_000)
    assert get(channel, name).body == b"x" * 1_000_000


def test_close_frame_is_answered_and_requeues_unacknowledged_messages(web_stomp, queue, publish, broker):
    name = queue()
    publish(name, b"x")
    client = web_stomp().login().subscribe(f"/amq/queue/{name}", ack="client")
    client.message()
    client.stream.websocket.send_close()
    assert client.stream.websocket.recv_frame().opcode == ABNF.OPCODE_CLOSE
    wait_for(lambda: broker.count(name) == 1)


def test_an_error_frame_comes_before_the_close_frame(web_stomp):
    client = web_stomp().login()
    client.send("SUBSCRIBE", destination="/amq/queue/no-such-queue", id="1")
    assert [frame["message"] for frame in client.ending()] == ["not_found"]
    assert client.stream.close_code


@pytest.mark.parametrize("frame", [
    b"\x81\x01\n", b"\x80\x81\0\0\0\0\n", b"\x83\x80\0\0\0\0", b"\xc1\x81\0\0\0\0\n", b"\x09\x80\0\0\0\0",
    b"\x88\x81\0\0\0\0\3"],
    ids=["unmasked", "continuation of nothing", "unknown opcode", "reserved bit", "fragmented ping", "half a code"])
def test_a_bad_websocket_frame_is_a_protocol_error(web_stomp, frame):
    client = web_stomp().login()
    client.stream.websocket.sock.sendall(frame)
    client.ending()
    assert client.stream.close_code == 1002


def test_heart_beats_arrive_as_websocket_messages(web_stomp):
    client = web_stomp().login(heart_beat="0,1000")
    assert client.stream.websocket.recv() == "\n"


def test_the_connection_is_listed_as_web_stomp(web_stomp, http):
    port = web_stomp().login().stream.websocket.sock.getsockname()[1]
    [listed] = wait_for(lambda: [
        each for each in http.get("connections") if each.get("peer_port") == port and "protocol" in each])
    assert listed["protocol"] == "Web STOMP 1.2"
