"""STOMP: headers to and from AMQP 0-9-1, escapes, framing, bad input and limits."""
import time

import pytest
from stomp_wire import encode

from broker import bodies, differs, get

PROPERTIES = {
    "content_type": "text/plain", "content_encoding": "utf-8", "priority": 3, "correlation_id": "c-1",
    "expiration": "60000", "timestamp": 1_700_000_000, "type": "greeting", "user_id": "guest", "app_id": "tests"}
ERROR_FRAME_DIFFERENCE = "Every STOMP error is reported in an ERROR frame"


def test_headers_become_amqp_properties(stomp, queue, channel):
    name = queue()
    stomp().publish(
        f"/amq/queue/{name}", b"x", **PROPERTIES, amqp_message_id="m-1", persistent="true", reply_to="answers",
        colour="blue", number=7)
    message = get(channel, name)
    assert {key: getattr(message.properties, key) for key in PROPERTIES} == PROPERTIES
    assert (message.properties.message_id, message.properties.delivery_mode) == ("m-1", 2)
    assert message.properties.reply_to == "answers"
    assert (message.headers["colour"], message.headers["number"]) == ("blue", "7")
    assert not {"destination", "persistent", "content-type"} & set(message.headers)


def test_a_message_without_headers_has_no_properties(stomp, queue, channel):
    name = queue()
    stomp().send("SEND", body=b"x", destination=f"/amq/queue/{name}")
    properties = get(channel, name).properties
    assert (properties.content_type, properties.message_id, properties.priority) == (None, None, None)
    assert not properties.headers


def test_amqp_properties_become_headers(stomp, queue, publish):
    name = queue()
    headers = {"text": "blue", "number": -7, "flag": True, "table": {"a": 1}, "array": [1]}
    publish(name, b"x", **PROPERTIES, message_id="m-1", delivery_mode=2, reply_to="answers", headers=headers)
    message = stomp().subscribe(f"/amq/queue/{name}").message()
    assert {key: message[key.replace("_", "-")] for key in PROPERTIES} == {
        key: str(value) for key, value in PROPERTIES.items()}
    assert (message["amqp-message-id"], message["persistent"]) == ("m-1", "true")
    assert (message["reply-to"], message["text"], message["number"]) == ("/reply-queue/answers", "blue", "-7")
    assert not {"flag", "table", "array"} & set(message.headers)


def test_a_publisher_cannot_forge_the_headers_of_a_delivery(stomp, queue, publish):
    name = queue()
    forged = dict.fromkeys(["subscription", "message-id", "ack", "destination", "redelivered"], "forged")
    publish(name, b"a\0b", headers={**forged, "content-length": "1"})
    message = stomp().subscribe(f"/amq/queue/{name}", ack="client").message()
    assert message.body == b"a\0b"
    assert "forged" not in [message[header] for header in forged]


@pytest.mark.parametrize("version", ["1.0", "1.1", "1.2"])
def test_a_line_break_in_a_header_does_not_break_the_frame(stomp, queue, publish, version):
    name = queue()
    publish(name, b"body", headers={"note": "a\n\nb\ninjected:1"})
    message = stomp(version).subscribe(f"/amq/queue/{name}").message()
    assert message.body == b"body" and "injected" not in message.headers


def test_the_message_id_header_is_refused(stomp):
    client = stomp()
    client.send("SEND", destination="/topic/nobody", message_id="1")
    assert client.error()["message"] == "Invalid header"


@pytest.mark.parametrize("version, escaped, plain", [
    ("1.1", r"a\cb\nc\\d", "a:b\nc\\d"), ("1.2", r"a\cb\nc\\d\re", "a:b\nc\\d\re")])
def test_escapes_are_decoded_and_encoded(stomp, queue, channel, version, escaped, plain):
    name, client = queue(), stomp(version)
    for _ in range(2):
        client.request("SEND", {"destination": f"/amq/queue/{name}", escaped: escaped})
    assert get(channel, name, auto_ack=True).headers[plain] == plain
    assert client.subscribe(f"/amq/queue/{name}").message().raw[escaped] == escaped


@differs("STOMP 1.0 has no escapes", rabbitmq="a:b", warren=r"a\cb")
def test_version_1_0_does_not_unescape_backslashes(stomp, queue, channel, expected):
    name = queue()
    stomp("1.0").publish(f"/amq/queue/{name}", b"x", note=r"a\cb")
    assert get(channel, name).headers["note"] == expected


def test_header_values_are_unchanged_and_the_first_duplicate_wins(stomp, queue):
    destination = f"/amq/queue/{queue()}"
    client = stomp().subscribe(destination)
    client.write(f"SEND\ndestination:{destination}\na:1\na:2\nspaced: x \nempty:\nnäme:wört\n\n\0".encode())
    message = client.message()
    assert [message[header] for header in ("a", "spaced", "empty", "näme")] == ["1", " x ", "", "wört"]


def test_lines_may_end_with_cr_lf(stomp_socket, queue):
    client, destination = stomp_socket(), f"/amq/queue/{queue()}"
    client.write(b"CONNECT\r\naccept-version:1.2\r\nlogin:guest\r\npasscode:guest\r\n\r\n\0\r\n")
    assert client.frame().command == "CONNECTED"
    client.subscribe(destination).write(f"\r\n\nSEND\r\ndestination:{destination}\r\na:1\r\n\r\nx\r\n\0".encode())
    message = client.message()
    assert (message["a"], message.body) == ("1", b"x\r\n")


@pytest.mark.parametrize("body", [b"", b"\0", bytes(range(256)), b"\n\n\0" * 700_000], ids=len)
def test_content_length_carries_any_body(stomp, queue, body):
    destination = f"/amq/queue/{queue()}"
    client = stomp().subscribe(destination)
    client.publish(destination, body, content_length=len(body))
    message = client.message()
    assert message.body == body and message.names.count("content-length") <= 1


def test_a_large_body_needs_no_content_length(stomp, queue, channel):
    name = queue()
    stomp().publish(f"/amq/queue/{name}", b"x" * 1_000_000)
    assert get(channel, name).body == b"x" * 1_000_000


def test_frames_may_arrive_byte_by_byte(stomp, queue):
    destination = f"/amq/queue/{queue()}"
    client = stomp().subscribe(destination)
    frames = encode("SEND", body=b"a\0b", destination=destination, content_length=3, note=r"a\cb") + b"\r\n"
    for byte in frames + encode("SEND", body=b"second", destination=destination):
        client.write(bytes([byte]))
        time.sleep(0.001)
    messages = client.messages(2)
    assert bodies(messages) == [b"a\0b", b"second"] and messages[0]["note"] == "a:b"


@differs("Every ERROR frame is followed by a close", rabbitmq=False, warren=True)
@pytest.mark.parametrize("command", ["FETCH", "S" * 100], ids=len)
def test_unknown_command_gets_an_error_and_a_close(stomp, expected, command):
    client = stomp()
    client.send(command)
    error = client.error()
    assert (error["message"], error["content-type"]) == ("Bad command", "text/plain") and error.body
    assert client.rest(2) == [] and client.is_closed == expected


@differs("An ERROR frame names the receipt of the frame that failed", rabbitmq=None, warren="77")
@pytest.mark.parametrize("command, destination", [("SEND", "/nowhere/a"), ("SUBSCRIBE", "/amq/queue/no-such-queue")])
def test_error_frame_carries_the_receipt_id_of_the_failed_frame(stomp, expected, command, destination):
    client = stomp()
    client.send(command, destination=destination, id="1", receipt="77")
    assert client.error().headers.get("receipt-id") == expected


MALFORMED_FRAMES = {
    "an unknown escape": encode("SEND", destination="/topic/a", note=r"a\tb"),
    "too many headers": encode("SEND", {f"h{number}": 1 for number in range(150)}, destination="/topic/a"),
    "a header without a colon": b"SEND\ndestination:/topic/a\nnote\n\n\0",
    "a body beyond its content-length": encode("SEND", body=b"abc", destination="/topic/a", content_length=1),
    "a second CONNECT": encode("CONNECT", accept_version="1.2", login="guest", passcode="guest"),
}


@differs(ERROR_FRAME_DIFFERENCE, rabbitmq=[], warren=["ERROR"])
@pytest.mark.parametrize("fault", MALFORMED_FRAMES)
def test_malformed_frame_closes_the_connection(stomp, queue, channel, expected, fault):
    name, client = queue(), stomp()
    client.publish(f"/amq/queue/{name}", b"confirmed")
    client.write(MALFORMED_FRAMES[fault])
    assert [frame.command for frame in client.ending()] == expected
    assert get(channel, name).body == b"confirmed"


@differs("An oversized STOMP header or content-length is refused immediately", rabbitmq=[], warren=["Frame too large"])
@pytest.mark.parametrize("headers", [{"note": "x" * 200_000}, {"content-length": 1 << 40}], ids=["header", "length"])
def test_oversized_header_or_content_length_is_refused_immediately(stomp, expected, headers):
    client = stomp()
    client.send("SEND", headers, destination="/topic/a")
    assert [frame["message"] for frame in client.rest(3)] == expected
    assert client.is_closed == bool(expected)


@differs(ERROR_FRAME_DIFFERENCE, rabbitmq=[], warren=["ERROR"])
def test_a_frame_before_the_login_is_limited_to_64_kib(stomp_socket, expected):
    client = stomp_socket()
    client.send("CONNECT", body=b"x" * 100_000, accept_version="1.2")
    assert [frame.command for frame in client.ending()] == expected


@differs("A STOMP body can be as large as any other message", rabbitmq=[], warren=["RECEIPT"])
def test_body_of_five_megabytes_is_accepted(stomp, expected):
    client = stomp()
    client.send("SEND", body=b"x" * 5_000_000, destination="/topic/nobody", content_length=5_000_000, receipt="1")
    client.send("DISCONNECT")
    assert [frame.command for frame in client.ending()] == expected


@pytest.mark.parametrize("greeting", [
    b"AMQP\0\0\x09\x01", b"GET /ws HTTP/1.1\r\nHost: localhost\r\nUser-Agent: a browser\r\n\r\n\0",
    b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(range(64))], ids=["AMQP", "HTTP", "TLS"])
def test_another_protocol_is_not_served(stomp_socket, stomp, greeting):
    client = stomp_socket()
    client.write(greeting)
    assert {frame.command for frame in client.rest(1)} <= {"ERROR"}
    assert stomp().version == "1.2"
