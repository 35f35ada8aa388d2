"""A queue's page in the console explains why messages accumulate or are dropped, and which consumers hold them."""
import re

import pika
import pytest
from channels import confirming, publish_and_close
from local_cluster import ask, connect, exchange, wait_for
from selenium.webdriver.common.by import By

pytest_plugins = ["browsing"]


def publish(queue, *bodies):
    publish_and_close(connect(1), queue, bodies, properties=None)


def test_a_consumer_that_does_not_acknowledge_is_named_and_can_be_closed(queue, page):
    publish(queue, *[b"x"] * 20)
    name = "<b>label-printer</b>"
    connection = connect(2, heartbeat=0, client_properties={"connection_name": name})
    channel = connection.channel()
    channel.queue_bind(queue, "amq.topic", "labels.#")
    channel.basic_qos(prefetch_count=5)
    channel.basic_consume(queue, lambda *_: None)
    page.log_in(1, f"queues/%2F/{queue}")
    sentence = r"1 consumer is at its prefetch limit \(5\) and has not acknowledged since (\d+ \w+ )?\d\d:\d\d\."
    page.until(lambda: re.fullmatch(sentence, page.text(".verdict b")))
    page.until(lambda: [(row["Connection"], row["Unacked"], row["Acks"]) for row in page.rows("Consumers")]
               == [(name, "5", "0/s")])
    assert [(row["From"], row["Routing key"]) for row in page.rows("Bindings")] == [("amq.topic", "labels.#")]

    page.go(f"queues?q={queue}")
    assert re.fullmatch("Not acknowledged\n" + sentence, page.column("Queues", "Diagnosis")[0])
    page.click_link(queue)
    page.click_link(name)
    page.until(lambda: page.text("h1") == name and page.column("Consumers", "Queue") == [queue])
    page.until(lambda: "Received" in page.text("figure[key=Data] .legend"))
    page.fill("Close the connection", reason="it hangs")
    page.press("Close", "Close the connection")
    page.until(lambda: "This connection is closed." in page.text())
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="it hangs"):
        connection.sleep(30)


def test_queue_list_has_the_same_diagnosis_as_each_queue(queue, create_object):
    names = [f"{queue}-{number}" for number in range(5)]
    with connect(2) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=2)
        for name in names:
            create_object(f"queues/%2F/{name}")
            publish(name, *[b"x"] * 12)
            channel.basic_consume(name, lambda *_: None)
        listing = f"queues?page=1&name={queue}&diagnosis=true&columns=diagnosis.cause"
        expected = [{"diagnosis": {"cause": cause}} for cause in ["none"] + ["not_acknowledging"] * 5]
        wait_for(lambda: ask(listing, 1)["items"] == expected, 60, "the diagnoses")
        item = ask(f"queues/%2F?page=1&page_size=1&name={names[0]}&diagnosis=true&sort=messages", 1)["items"][0]
        assert item["diagnosis"]["sentence"] == ask(f"queues/%2F/{names[0]}/why", 1)["sentence"]
    assert "diagnosis" not in ask("queues?page=1")["items"][0]
    assert [exchange(1, f"queues?diagnosis=true{more}")[0] for more in ("", "&page=1&page_size=101")] == [400, 400]


def test_a_long_routing_key_leaves_room_for_the_body(queue, page):
    key = "k" * 250
    with connect(1) as connection:
        channel = confirming(connection)
        channel.queue_bind(queue, "amq.direct", key)
        channel.basic_publish("amq.direct", key, b"body " * 100)
    page.log_in(1, f"queues/%2F/{queue}")
    assert not any(form.is_displayed() for form in page.browser.find_elements(By.TAG_NAME, "form"))
    page.press("Browse messages")
    assert page.find(".message button").size["width"] > 400


def test_diagnosis_names_the_policy_that_drops_messages(queue, create_object, page):
    create_object("policies/%2F/console-cap", {"pattern": f"^{queue}$", "definition": {"max-length": 2}, "priority": 9})
    page.log_in(1, f"queues/%2F/{queue}")
    page.until(lambda: "max-length: 2" in page.text("[key='Effective policy']"))

    def is_diagnosed():
        publish(queue, *[b"x"] * 5)
        return re.search(r"console-cap.* drop.* max-length 2", page.text(".verdict b"))

    page.until(is_diagnosed)
    page.until(lambda: page.column("Dropped", "Reason") == ["Over the length limit"])
    page.until(lambda: "discarded because there is no dead-letter exchange" in page.text())
    page.click_link("console-cap")
    page.until(lambda: page.column("Policies", "Name") == ["console-cap"])


def test_bodies_are_escaped_and_a_deleted_queue_has_no_actions(queue, page):
    publish(queue, b"<i>text</i>", b"\xff\xfe\x00")
    page.log_in(1, f"queues/%2F/{queue}")
    page.press("Browse messages")
    page.until(lambda: page.column("Messages", "Body") == ["<i>text</i>", r"binary \xff\xfe\x00"])
    assert exchange(1, f"queues/%2F/{queue}", method="DELETE")[0] == 204
    page.until(lambda: "This queue does not exist" in page.text())
    assert not re.search("Not Found|Export|Move", page.text())
    page.go(f"queues/%2F/{queue}")
    page.until(lambda: "This queue does not exist" in page.text())
    assert not re.search("Not Found|Publish|Purge|Move", page.text())
