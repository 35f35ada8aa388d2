"""Message groups and delivery rate limits: their settings, and every path by which a message reaches a queue."""
import time

import pika
import pytest
from amqp10 import data_message
from channels import declare, message_count, numbered
from conftest import take
from stomp_wire import Stomp
from waiting import wait_for

pytest_plugins = ["amqp10", "mqtt_clients"]

GROUP_BY_TENANT = {"x-group-by": "header:tenant"}
INVALID = [
    ("group-by", "tenant"), ("group-by", "header:"), ("group-by", "property:colour"), ("group-by", 1),
    ("group-concurrency", 0), ("group-max-length", -1), ("group-delivery-rate", 0), ("delivery-rate", "ten"),
    ("delivery-rate-interval", 2**40), ("delivery-burst", 0), ("max-unacknowledged", True),
]


@pytest.fixture
def channel(mqtt_vhost):
    with mqtt_vhost.cluster[0].channel(mqtt_vhost.vhost) as opened:
        opened.confirm_delivery()
        yield opened


def refusal(channel, arguments):
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refused:
        declare(channel.connection.channel(), arguments)
    assert refused.value.reply_code == 406
    return refused.value.reply_text


def publish(channel, names, queue="q"):
    """Publishes each word of `names` as a message, with its first letter as the tenant."""
    for name in names.split():
        channel.basic_publish("", queue, name, pika.BasicProperties(headers={"tenant": name[0]}))


def get_all_unacked(channel, queue="q"):
    """Gets all deliverable messages without acknowledging them, and returns their delivery tags by body."""
    held = {}
    while (got := channel.basic_get(queue))[0]:
        held[got[2].decode()] = got[0].delivery_tag
    return held


def drain_in_rounds(channel):
    """Empties the queue in rounds. Returns, for each round, the messages that could be unacknowledged together."""
    found = []
    while held := get_all_unacked(channel):
        found.append(" ".join(sorted(held)))
        channel.basic_ack(max(held.values()), multiple=True)
    return found


def set_policy(mqtt_vhost, definition, kind="policies"):
    mqtt_vhost.put(f"{kind}/{mqtt_vhost.vhost}/p", {"pattern": "^q$", "apply-to": "queues", "definition": definition})


def start_shovel(mqtt_vhost):
    uri = f"amqp:///{mqtt_vhost.vhost}"
    value = {"src-uri": uri, "src-queue": "source", "dest-uri": uri, "dest-queue": "q"}
    mqtt_vhost.put(f"parameters/shovel/{mqtt_vhost.vhost}/s", {"value": value})


def test_invalid_values_are_refused_with_the_reason(mqtt_vhost, channel):
    for key, value in INVALID:
        text = refusal(channel, {f"x-{key}": value})
        assert f"'x-{key}'" in text and "expected" in text
        status, answer = mqtt_vhost.cluster[0].ask(
            "PUT", f"policies/{mqtt_vhost.vhost}/p", {"pattern": "q", "definition": {key: value}})
        assert status == 400 and f"{key}: expected" in answer["reason"]


def test_streams_refuse_group_and_rate_settings(mqtt_vhost, channel):
    assert "streams do not support" in refusal(channel, {"x-queue-type": "stream", **GROUP_BY_TENANT})
    status, answer = mqtt_vhost.cluster[0].ask(
        "PUT", f"policies/{mqtt_vhost.vhost}/p",
        {"pattern": "q", "apply-to": "streams", "definition": {"delivery-rate": 1}})
    assert status == 400 and "streams do not support" in answer["reason"]


def test_redeclaration_may_omit_a_setting_but_not_change_it(channel):
    for arguments in (GROUP_BY_TENANT, {}, {"x-group-by": "Header:tenant"}):
        declare(channel, arguments)
    for arguments in ({"x-group-by": "routing-key"}, {"x-delivery-rate": 1}):
        assert "inequivalent" in refusal(channel, arguments)


def test_invalid_values_exported_by_an_earlier_release_are_kept_without_effect(mqtt_vhost, channel):
    arguments, path = {"x-group-by": "tenant", "x-max-unacknowledged": "1"}, f"definitions/{mqtt_vhost.vhost}"
    mqtt_vhost.cluster[0].require("POST", path, {
        "queues": [{"name": "q", "durable": True, "arguments": arguments}],
        "policies": [{"name": "p", "pattern": "q", "definition": {"delivery-rate": "slow"}}]})
    declare(channel, arguments)
    declare(channel, {})
    publish(channel, "a1 a2")
    assert drain_in_rounds(channel) == ["a1 a2"]
    exported = mqtt_vhost.cluster[0].get(path)
    assert arguments.items() <= exported["queues"][0]["arguments"].items()
    assert exported["policies"][0]["definition"] == {"delivery-rate": "slow"}


def test_a_group_keeps_its_order_through_a_requeue(channel):
    declare(channel, GROUP_BY_TENANT)
    publish(channel, "a1 a2 a3 b1 b2")
    for body in ("x", "y"):
        channel.basic_publish("", "q", body)
    channel.basic_nack(max(get_all_unacked(channel).values()), multiple=True)
    assert drain_in_rounds(channel) == ["a1 b1 x y", "a2 b2", "a3"]


def test_a_backlog_does_not_delay_another_tenant(channel):
    declare(channel, {**GROUP_BY_TENANT, "x-group-concurrency": -1})
    publish(channel, "a1 a2 a3 a4 b1 b2")
    assert list(get_all_unacked(channel)) == ["a1", "b1", "a2", "b2", "a3", "a4"]


def test_a_policy_applies_to_the_next_publish_of_an_open_channel(mqtt_vhost, channel):
    declare(channel, {})
    for definition, expected in (
            ({"max-length": 9}, ["a1 a2 b1"]), ({"group-by": "header:tenant"}, ["a1 b1", "a2"]),
            ({"group-by": "routing_key"}, ["a1", "a2", "b1"]), ({"max-length": 9}, ["a1 a2 b1"])):
        set_policy(mqtt_vhost, definition)
        publish(channel, "a1 a2 b1")
        assert drain_in_rounds(channel) == expected


def test_each_target_queue_of_a_transaction_uses_its_own_group_key(channel):
    for queue, arguments in (("q", GROUP_BY_TENANT), ("by-key", {"x-group-by": "routing-key"}), ("plain", {})):
        declare(channel, arguments, queue)
        channel.queue_bind(queue, "amq.fanout")
    sender = channel.connection.channel()
    sender.tx_select()
    for tenant, key in ("a1", "a2", "b1"):
        sender.basic_publish("amq.fanout", key, tenant + key, pika.BasicProperties(headers={"tenant": tenant}))
    sender.tx_commit()
    held = [sorted(get_all_unacked(channel, queue)) for queue in ("q", "by-key", "plain")]
    assert held == [["a1", "b1"], ["a1", "a2"], ["a1", "a2", "b1"]]


def test_a_full_group_refuses_only_its_own_messages(channel):
    declare(channel, {**GROUP_BY_TENANT, "x-group-max-length": 2})
    publish(channel, "a1 a2")
    with pytest.raises(pika.exceptions.NackError):
        publish(channel, "a3")
    publish(channel, "b1")
    assert drain_in_rounds(channel) == ["a1 b1", "a2"]


def test_a_transaction_that_a_full_group_refuses_acknowledges_nothing(channel):
    declare(channel, {**GROUP_BY_TENANT, "x-group-max-length": 1})
    publish(channel, "a1 b1")
    worker = channel.connection.channel()
    worker.tx_select()
    worker.basic_ack(worker.basic_get("q")[0].delivery_tag)
    publish(worker, "b2")
    with pytest.raises(pika.exceptions.ChannelClosedByBroker):
        worker.tx_commit()
    wait_for(lambda: message_count(channel, "q") == 2)
    assert drain_in_rounds(channel) == ["a1 b1"]


def test_strictest_unacknowledged_limit_applies_across_all_nodes(mqtt_vhost, channel):
    declare(channel, {"x-max-unacknowledged": 3})
    set_policy(mqtt_vhost, {"max-unacknowledged": 4})
    set_policy(mqtt_vhost, {"max-unacknowledged": 2}, "operator-policies")
    publish(channel, "a b c d")
    held = get_all_unacked(channel)
    with mqtt_vhost.cluster[1].channel(mqtt_vhost.vhost) as other:
        assert (list(held), get_all_unacked(other)) == (["a", "b"], {})
        channel.basic_ack(held["a"])
        assert list(wait_for(lambda: get_all_unacked(other))) == ["c"]


def test_stricter_delivery_rate_wins_when_intervals_differ(mqtt_vhost, channel):
    set_policy(mqtt_vhost, {"delivery-rate": 20, "delivery-rate-interval": 86_400_000, "delivery-burst": 2})
    declare(channel, {"x-delivery-rate": 10})
    publish(channel, "a b c")
    assert drain_in_rounds(channel) == ["a b"]
    assert next(channel.consume("q", inactivity_timeout=0.3)) == (None, None, None)


def test_each_group_has_its_own_rate(channel):
    declare(channel, {**GROUP_BY_TENANT, "x-group-delivery-rate": 1, "x-delivery-rate-interval": 3_600_000})
    publish(channel, "a1 a2 b1 b2")
    assert drain_in_rounds(channel) == ["a1 b1"]


def test_a_rate_spaces_the_deliveries(mqtt_vhost, channel):
    declare(channel, {"x-delivery-rate": 20})
    mqtt_vhost.cluster[0].publish("q", numbered(0, 10), vhost=mqtt_vhost.vhost)
    start = time.monotonic()
    assert [body for _, _, body in mqtt_vhost.cluster[1].take("q", 10, mqtt_vhost.vhost)] == numbered(0, 10)
    assert time.monotonic() - start >= 0.35


def test_group_key_is_shared_across_protocols(mqtt_vhost, channel, proton_connect):
    declare(channel, GROUP_BY_TENANT)
    channel.queue_bind("q", "amq.topic", "t")
    mqtt_vhost.await_metadata()
    channel.basic_publish("", "q", "amqp", pika.BasicProperties(headers={"tenant": 42}))
    client = proton_connect(port=mqtt_vhost.cluster[1].amqp, vhost=mqtt_vhost.vhost)
    client.publish("/queues/q", data_message(b"amqp10", properties={"tenant": 42}))
    mqtt_vhost.keep(Stomp.open(mqtt_vhost.cluster[2].stomp)).login(
        host=mqtt_vhost.vhost).publish("/amq/queue/q", b"stomp", tenant=42)
    assert mqtt_vhost.connect(1).publish("t", b"mqtt", user_properties=[("tenant", "42")]) == 0
    mqtt_vhost.cluster[2].require("POST", f"exchanges/{mqtt_vhost.vhost}/amq.topic/publish", {
        "routing_key": "t", "payload": "http", "payload_encoding": "string", "properties": {"headers": {"tenant": 42}}})
    assert drain_in_rounds(channel) == ["amqp", "amqp10", "stomp", "mqtt", "http"]


def test_amqp10_clients_use_the_group_id(mqtt_vhost, channel, proton_connect):
    declare(channel, {"x-group-by": "property:group_id"})
    client = proton_connect(port=mqtt_vhost.cluster[0].amqp, vhost=mqtt_vhost.vhost)
    channel.basic_publish("", "q", "a1", pika.BasicProperties(app_id="a"))
    client.publish("/queues/q", data_message(b"a2", group_id="a"), data_message(b"b1", group_id="b"))
    receiver = client.receiver("/queues/q")
    assert [message.body for message in receiver.drain()] == [b"a1", b"b1"]
    assert receiver.take()[0].body == b"a2"


def test_a_stomp_subscription_declares_groups(mqtt_vhost, channel):
    stomp = mqtt_vhost.keep(Stomp.open(mqtt_vhost.cluster[0].stomp)).login(host=mqtt_vhost.vhost)
    stomp.subscribe("/queue/q", ack="client-individual", x_group_by="header:tenant", x_group_concurrency=1)
    publish(channel, "a1 a2 b1")
    first, second = stomp.messages(2)
    stomp.settle("ACK", first)
    assert [first.body, second.body, stomp.message().body] == [b"a1", b"b1", b"a2"]


@pytest.mark.parametrize("way", ["dead-letters", "move", "shovel"])
def test_messages_from_another_queue_join_their_groups(mqtt_vhost, channel, way):
    declare(channel, GROUP_BY_TENANT)
    declare(channel, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}, "source")
    publish(channel, "a1")
    publish(channel, "a2 a3 b1", "source")
    if way == "dead-letters":
        channel.basic_nack(max(get_all_unacked(channel, "source").values()), multiple=True, requeue=False)
    elif way == "move":
        mqtt_vhost.cluster[0].require("POST", f"queues/{mqtt_vhost.vhost}/source/messages/move", {"destination": "q"})
    else:
        start_shovel(mqtt_vhost)
    wait_for(lambda: message_count(channel, "q") == 4)
    assert drain_in_rounds(channel) == ["a1 b1", "a2", "a3"]


@pytest.mark.parametrize("limits", [GROUP_BY_TENANT, {"x-max-unacknowledged": 1}, {"x-delivery-rate": 30}], ids=str)
def test_a_shovel_moves_everything_from_a_limited_source_into_full_groups(mqtt_vhost, channel, limits):
    names = "a1 a2 a3 a4 b1 b2 b3"
    declare(channel, {**GROUP_BY_TENANT, "x-group-max-length": 1})
    declare(channel, limits, "source")
    publish(channel, names, "source")
    start_shovel(mqtt_vhost)
    wait_for(lambda: message_count(channel, "q"))
    taken = [body.decode() for _, _, body in take(channel, "q", 7, inactivity_timeout=30)]
    assert sorted(taken, key=lambda name: name[0]) == names.split()
    assert (message_count(channel, "source"), message_count(channel, "q")) == (0, 0)


def test_move_keeps_the_routing_key_if_the_target_groups_by_it(mqtt_vhost, channel):
    declare(channel, {"x-group-by": "routing-key"})
    declare(channel, {}, "source")
    channel.queue_bind("source", "amq.fanout")
    for name in ("a1", "a2", "b1"):
        channel.basic_publish("amq.fanout", name[0], name)
    wait_for(lambda: message_count(channel, "source") == 3)
    mqtt_vhost.cluster[0].require("POST", f"queues/{mqtt_vhost.vhost}/source/messages/move", {"destination": "q"})
    assert drain_in_rounds(channel) == ["a1 b1", "a2"]


@pytest.mark.parametrize("onward", ["binding", "alternate"])
def test_a_fanout_that_leads_to_another_exchange_still_routes_by_key(channel, onward):
    declare(channel, {})
    channel.queue_bind("q", "amq.direct", "a")
    arguments = {"alternate-exchange": "amq.direct"} if onward == "alternate" else {}
    channel.exchange_declare("x", "fanout", arguments=arguments)
    if onward == "binding":
        channel.exchange_bind("amq.direct", "x")
    for name in ("a1", "b1", "a2"):
        channel.basic_publish("x", name[0], name)
    assert drain_in_rounds(channel) == ["a1 a2"]
