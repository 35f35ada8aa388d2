"""Messages with delay, deduplication or other directives that an AMQP 1.0 consumer republishes, with or without their
annotations.
"""
import time

import pytest
from amqp10 import data_message
from proton import int32, symbol, timestamp, ulong

pytest_plugins = ["amqp10"]
DELAY = 400


def now_milliseconds():
    return int(time.time() * 1000)


def message_with(directives, section):
    return data_message(b"job", directives) if section == "annotations" else data_message(b"job", properties=directives)


@pytest.mark.parametrize("section", ["annotations", "properties"])
@pytest.mark.parametrize("is_bare", [True, False], ids=["bare", "whole"])
def test_a_republished_message_is_never_dropped(proton_connect, new_queue, section, is_bare):
    client, queue = proton_connect(), new_queue()
    receiver = client.receiver(queue.address)
    publisher_headers = [
        {"x-publisher-name": "orders", "x-publishing-id": number} for number in (0, int32(1), ulong(2))]
    others = [{"x-delay": 1}, {"x-trace": "t"}, {"x-stream-filter-value": "red"}]
    for directives in publisher_headers + others:
        published = message_with({"x-before": 1, **directives, "x-after": 2}, section)
        client.publish(queue.address, published)
        for _ in range(2):
            [message] = receiver.take()
            if is_bare:
                message.annotations = None
            client.publish(queue.address, message)
        [message] = receiver.take()
        if section == "properties":
            assert message.properties.pop("x-publishing-id", -1) < 0
            assert message.properties == {
                key: value for key, value in published.properties.items() if key != "x-publishing-id"}
    # Duplicates from the original publisher are still detected.
    client.publish(queue.address, *(message_with(directives, section) for directives in publisher_headers))
    assert receiver.drain() == []


@pytest.mark.parametrize("name, section", [
    ("x-opt-delivery-time", "annotations"), ("x-opt-delivery-delay", "annotations"), ("x-delay", "annotations"),
    ("x-delay", "properties")])
def test_a_message_is_delayed_again_only_on_request(proton_connect, new_queue, name, section):
    client, queue = proton_connect(), new_queue()
    receiver, message = client.receiver(queue.address), message_with({"x-other": 1}, section)
    for attempt in range(2):
        start = now_milliseconds()
        # The broker recognizes a new delay in an application property only by its changed value.
        delay = DELAY + attempt if section == "properties" else DELAY
        getattr(message, section)[symbol(name) if section == "annotations" else name] = (
            timestamp(start + delay) if name.endswith("time") else delay)
        client.publish(queue.address, message)
        [message] = receiver.take()
        assert now_milliseconds() >= start + DELAY - 50
    client.publish(queue.address, message)
    assert len(receiver.drain()) == 1
