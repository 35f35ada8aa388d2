"""A shovel does not multiply a message without bound."""
import time

import pytest

from amqp10 import exchange_address, queue_address
from shovels import Shovel, bodies, numbered
from waiting import wait_for

LOOP = "back to the shovel's source"


@pytest.fixture
def channel(warren, name):
    """Declares the source queue, and a topic exchange of the same name with the queue `NAME-copies`."""
    with warren.channel() as channel:
        channel.exchange_declare(name, "topic")
        for queue in (name, f"{name}-copies"):
            channel.queue_declare(queue, durable=True)
        channel.queue_bind(f"{name}-copies", name, "#")
        yield channel


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_routing_loop_from_a_later_binding_stops_the_shovel_until_it_is_removed(warren, channel, name, protocol):
    ends = {"src_queue": name, "dest_exchange": name, "dest_exchange_key": "k"} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": queue_address(name),
        "dest_protocol": protocol, "dest_address": exchange_address(name, "k")}
    channel.exchange_declare(f"{name}-inner", "fanout")
    channel.queue_bind(name, f"{name}-inner")
    with Shovel(warren, name, **ends) as shovel:
        warren.publish(name, [b"before"])
        assert bodies(warren, f"{name}-copies", 1) == [b"before"]
        channel.exchange_bind(f"{name}-inner", name, "k")
        warren.publish(name, [b"held"])
        shovel.wait_until(state="terminated", reason=LOOP, pending=1, forwarded=1)
        channel.exchange_unbind(f"{name}-inner", name, "k")
        shovel.wait_until(state="running", pending=0, forwarded=2)
    assert bodies(warren, f"{name}-copies", 1) == [b"held"]


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
def test_a_shovel_from_an_exchange_does_not_feed_itself(warren, channel, name, protocol):
    source = {"src_exchange": name, "src_exchange_key": "#"} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": f"/exchange/{name}/#"}
    with Shovel(warren, name, dest_exchange=name, dest_exchange_key="other", **source) as shovel:
        wait_for(lambda: len(warren.get(f"exchanges/%2F/{name}/bindings/source")) == 2)
        warren.publish("key", [b"once"], name)
        shovel.wait_until(state="terminated", reason=LOOP, forwarded=0)
    assert warren.depth(f"{name}-copies") == 1


def test_ring_of_shovels_is_stopped_only_while_it_multiplies_messages(warren, channel, name):
    channel.queue_declare(f"{name}-next", durable=True)
    channel.queue_bind(f"{name}-next", name, "k")
    with (Shovel(warren, f"{name}-back", src_queue=f"{name}-next", dest_queue=name) as back,
          Shovel(warren, name, src_queue=name, dest_exchange=name, dest_exchange_key="k") as shovel):
        back.wait_until(state="running")
        warren.publish(name, [b"held"])
        shovel.wait_until(state="terminated", reason=LOOP, forwarded=0, pending=1)
        assert warren.depth(f"{name}-copies") == 0
        channel.queue_unbind(f"{name}-copies", name, "#")
        wait_for(lambda: back.status()["forwarded"] >= 3)


def test_only_a_message_that_would_return_to_the_source_is_held(warren, channel, name):
    channel.queue_bind(name, name, "back")
    with Shovel(warren, name, src_queue=name, dest_exchange=name) as shovel:
        warren.publish(name, numbered(0, 10))
        warren.publish(name, [b"returning"], headers={"CC": ["back"]})
        shovel.wait_until(state="terminated", reason=LOOP, forwarded=10, pending=1)
    wait_for(lambda: warren.depth(name) == 1)


def test_a_random_exchange_may_return_messages_to_the_source(warren, channel, name):
    channel.exchange_declare(f"{name}-random", "x-random")
    for queue in (name, f"{name}-copies"):
        channel.queue_bind(queue, f"{name}-random")
    with Shovel(warren, name, src_queue=name, dest_exchange=f"{name}-random"):
        warren.publish(name, numbered(0, 50))
        assert sorted(bodies(warren, f"{name}-copies", 50)) == numbered(0, 50)


@pytest.mark.parametrize("broker", ["warren", pytest.param("rabbitmq", marks=pytest.mark.long)])
def test_retries_to_an_exchange_with_a_full_queue_back_off(request, warren, name, broker):
    target = request.getfixturevalue(broker)
    with target.channel() as channel:
        channel.exchange_declare(name, "fanout")
        full = {"x-queue-type": "classic", "x-max-length": 0, "x-overflow": "reject-publish"}
        for queue, arguments in ((f"{name}-full", full), (f"{name}-copies", {})):
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.queue_bind(queue, name)
    warren.declare(name)
    warren.publish(name, [b"one"])
    end = {"dest_exchange": name} if broker == "rabbitmq" else {
        "dest_protocol": "amqp10", "dest_address": exchange_address(name, "k")}
    started = time.monotonic()
    with Shovel(warren, name, target=target.uri(), src_queue=name, **end):
        wait_for(lambda: target.depth(f"{name}-copies") >= 3)
        # The waits before the two retries are 0.5 and 1.5 seconds.
        assert time.monotonic() - started >= 2
