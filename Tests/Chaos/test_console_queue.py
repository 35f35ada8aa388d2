"""A queue's page in the console says why messages pile up or vanish, and who holds them."""
import re

import pika
import pytest
from conftest import connect, exchange

pytest_plugins = ["browsing"]


def publish(queue, *bodies):
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", queue, body)


def test_a_consumer_that_does_not_acknowledge_is_named_and_can_be_closed(queue, page):
    publish(queue, *[b"x"] * 20)
    name = "<b>label-printer</b>"
    connection = connect(2, heartbeat=0, client_properties={"connection_name": name})
    channel = connection.channel()
    channel.queue_bind(queue, "amq.topic", "labels.#")
    channel.basic_qos(prefetch_count=5)
    channel.basic_consume(queue, lambda *_: None)
    page.log_in(1, f"queues/%2F/{queue}")
    sentence = r"1 consumer holds 5 of 5 allowed and acknowledges nothing since (\d+ \w+ )?\d\d:\d\d\."
    page.until(lambda: re.fullmatch(sentence, page.text(".verdict b")))
    page.until(lambda: [(row["Connection"], row["Unacked"], row["Acks"]) for row in page.rows("Consumers")]
               == [(name, "5", "0/s")])
    assert [(row["From"], row["Routing key"]) for row in page.rows("Bindings")] == [("amq.topic", "labels.#")]

    page.click_link(name)
    page.until(lambda: page.text("h1") == name and page.column("Consumers", "Queue") == [queue])
    page.until(lambda: "Received" in page.text("figure[key=Data] .legend"))
    page.fill("Close the connection", reason="it hangs")
    page.press("Close", "Close the connection")
    page.until(lambda: "This connection has ended." in page.text())
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="it hangs"):
        connection.sleep(30)


def test_what_a_policy_drops_is_told_with_the_policy(queue, make, page):
    make("policies/%2F/console-cap", {"pattern": f"^{queue}$", "definition": {"max-length": 2}, "priority": 9})
    page.log_in(1, f"queues/%2F/{queue}")
    page.until(lambda: "max-length: 2" in page.text("[key='Effective policy']"))

    def is_told():
        publish(queue, *[b"x"] * 5)
        return re.search(r"console-cap.* drop.* max-length 2", page.text(".verdict b"))

    page.until(is_told)
    page.until(lambda: page.column("Dropped", "Why") == ["Beyond the length limit"])
    page.until(lambda: "are gone, as there is no dead letter exchange" in page.text())
    page.click_link("console-cap")
    page.until(lambda: page.column("Policies", "Name") == ["console-cap"])


def test_bodies_stay_text_and_a_deleted_queue_offers_nothing(queue, page):
    publish(queue, b"<i>text</i>", b"\xff\xfe\x00")
    page.log_in(1, f"queues/%2F/{queue}")
    page.press("Look at the first 20")
    page.until(lambda: page.column("Messages", "Body") == ["<i>text</i>", "//4A\nbinary, shown as base64"])
    assert exchange(1, f"queues/%2F/{queue}", method="DELETE")[0] == 204
    page.until(lambda: "There is no such queue" in page.text())
    assert not re.search("Not Found|Publish|Purge|Move", page.text())
