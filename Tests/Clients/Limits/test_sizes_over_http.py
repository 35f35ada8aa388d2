"""The size limits that frames and the metadata impose on AMQP clients also apply to HTTP requests."""

import pytest


def test_properties_that_do_not_fit_a_frame_are_refused(api, connect, name):
    channel = connect(1).channel()
    channel.queue_declare(name, durable=True)

    def publish(size):
        message = {"routing_key": name, "payload": "m", "properties": {"headers": {"h": "x" * size}}}
        return api.ask("POST", "exchanges/%2F/amq.default/publish", message)

    status, answer = publish(200_000)
    assert status == 400 and "frame_max" in str(answer)
    assert publish(100_000)[0] == 200
    method, properties, _ = channel.basic_get(name, auto_ack=True)
    assert (method.message_count, len(properties.headers["h"])) == (0, 100_000)
    channel.queue_delete(name)


@pytest.mark.parametrize("kind", ["queues", "exchanges"])
@pytest.mark.parametrize("arguments", [{"n" * 300: 1}, {"text": "x" * 200_000}], ids=["name", "text"])
def test_arguments_that_the_metadata_cannot_hold_are_refused(api, name, kind, arguments):
    assert api.ask("PUT", f"{kind}/%2F/{name}", {"type": "direct", "arguments": arguments})[0] == 400
    assert api.ask("GET", f"{kind}/%2F/{name}")[0] == 404
