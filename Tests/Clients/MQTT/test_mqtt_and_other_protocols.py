"""Messages between MQTT clients and those of AMQP 0-9-1 and STOMP, through `amq.topic`."""
import pika
import pytest
from mqtt_wire import Will
from stomp_wire import Stomp

pytest_plugins = ["mqtt_clients"]


@pytest.fixture
def channel(mqtt_vhost):
    """A confirming channel at the last node."""
    with mqtt_vhost.cluster[-1].channel(mqtt_vhost.vhost) as opened:
        opened.confirm_delivery()
        yield opened


def bind(mqtt_vhost, channel, key, **arguments):
    channel.queue_declare("q", durable=True, arguments=arguments)
    channel.queue_bind("q", "amq.topic", key)
    mqtt_vhost.await_metadata()


def take(mqtt_vhost):
    [(method, properties, body)] = mqtt_vhost.cluster[-1].take("q", 1, mqtt_vhost.vhost)
    return method.routing_key, properties, body


def test_an_amqp_consumer_gets_an_mqtt_message(mqtt_vhost, channel):
    bind(mqtt_vhost, channel, "sensors.*.temperature")
    publisher = mqtt_vhost.connect(0)
    assert publisher.publish(
        "sensors/1/temperature", b"21", content_type="text/plain", response_topic="replies/1", correlation_data=b"id",
        message_expiry=600, user_properties=[("unit", "C")]) == 0
    key, properties, body = take(mqtt_vhost)
    assert (key, body, properties.delivery_mode) == ("sensors.1.temperature", b"21", 2)
    assert (properties.content_type, properties.correlation_id, properties.expiration) == ("text/plain", "id", "600000")
    assert (properties.headers["unit"], properties.headers["x-reply-to-topic"]) == ("C", "replies.1")
    publisher.send("sensors/2/temperature", qos=0)
    assert take(mqtt_vhost)[1].delivery_mode == 1


@pytest.mark.parametrize("expiry", [0, 3600], ids=["clean", "persistent"])
def test_an_mqtt_subscriber_gets_an_amqp_message(mqtt_vhost, channel, expiry):
    subscriber = mqtt_vhost.connect(0, "c", session_expiry=expiry).subscribe("orders/+", options=2)
    channel.basic_publish("amq.topic", "orders.new", b"1", mandatory=True, properties=pika.BasicProperties(
        delivery_mode=2, content_type="text/plain", correlation_id="id",
        headers={"count": 3, "nested": {"a": 1}, "x-reply-to-topic": "replies.1"}))
    message = subscriber.take()
    assert (message.topic, message.qos, message.payload) == ("orders/new", 1, b"1")
    assert message.properties == {
        "content_type": "text/plain", "correlation_data": b"id", "response_topic": "replies/1",
        "user_properties": [("count", "3")]}
    channel.basic_publish("amq.topic", "orders.new", b"2")
    assert subscriber.take().qos == 0
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("amq.topic", "invoices.new", b"3", mandatory=True)


def test_an_offline_session_keeps_an_amqp_message(mqtt_vhost, channel):
    mqtt_vhost.resume(0, "c").subscribe("orders/#").disconnect()
    channel.basic_publish("amq.topic", "orders.new", b"1", pika.BasicProperties(delivery_mode=2))
    assert mqtt_vhost.resume(1, "c").take().payload == b"1"


def test_topic_with_dots_survives_a_round_trip_through_a_queue(mqtt_vhost, channel):
    bind(mqtt_vhost, channel, "firmware.#")
    pairs = [("a", "1"), ("a", "2")]
    mqtt_vhost.connect(0).publish("firmware/v1.2", qos=2, correlation_data=b"\xff", user_properties=pairs)
    key, properties, body = take(mqtt_vhost)
    subscriber = mqtt_vhost.connect(1).subscribe("firmware/v1.2", options=2)
    channel.basic_publish("amq.topic", key, body, properties)
    message = subscriber.take()
    assert (message.topic, message.qos, message.properties["correlation_data"]) == ("firmware/v1.2", 2, b"\xff")
    assert [pair for pair in message.properties["user_properties"] if pair[0] == "a"] == pairs


def test_a_long_topic_is_routed_whole_and_only_its_stored_key_is_shortened(mqtt_vhost, channel):
    bind(mqtt_vhost, channel, "site.*.alarm")
    topic = f"site/x{'é' * 150}/alarm"
    publisher = mqtt_vhost.connect(0, will=Will(topic))
    assert publisher.publish(topic.replace("alarm", "other")) == 0x10
    assert publisher.publish(topic, b"fire") == 0
    publisher.close()
    messages = mqtt_vhost.cluster[-1].take("q", 2, mqtt_vhost.vhost)
    assert [(method.routing_key, header.headers["x-mqtt-topic"], body) for method, header, body in messages] == [
        (f"site.x{'é' * 124}", topic, payload) for payload in (b"fire", b"gone")]


def test_an_amqp_consumer_gets_a_will(mqtt_vhost, channel):
    bind(mqtt_vhost, channel, "status.*")
    mqtt_vhost.connect(0, will=Will("status/device")).close()
    assert take(mqtt_vhost)[::2] == ("status.device", b"gone")


def test_a_full_queue_refuses_an_mqtt_message(mqtt_vhost, channel):
    bind(mqtt_vhost, channel, "t", **{"x-max-length": 1, "x-overflow": "reject-publish"})
    publisher = mqtt_vhost.connect(0)
    codes = [publisher.publish("t") for _ in range(4)]
    assert (codes[0], codes[-1]) == (0, 0x97)


def test_stomp_and_mqtt_clients_exchange_messages(mqtt_vhost):
    stomp = mqtt_vhost.keep(
        Stomp.open(mqtt_vhost.cluster[0].stomp)).login(host=mqtt_vhost.vhost).subscribe("/topic/up.*")
    mqtt_vhost.await_metadata()
    device = mqtt_vhost.paho(1).subscribe("down/+")
    device.publish("up/1", b"reading", UserProperty=[("unit", "C")])
    frame = stomp.message()
    assert (frame["destination"], frame["unit"], frame.body) == ("/topic/up.1", "C", b"reading")
    stomp.publish("/topic/down.1", b"command", persistent="true")
    message = device.message()
    assert (message.topic, message.qos, message.payload) == ("down/1", 1, b"command")
