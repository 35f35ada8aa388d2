"""A link whose target is stalled does not use up the delivery limit of its source queue."""
import contextlib

import pika
import pytest

from amqp10 import queue_address
from peers import RabbitMQCluster
from shovels import Shovel, collect, numbered
from waiting import wait_for

LONG = pytest.mark.long
FULL = {"max-length": 1, "overflow": "reject-publish"}


@pytest.fixture(scope="module")
def impatient_rabbitmq(tmp_path_factory):
    cluster = RabbitMQCluster(tmp_path_factory.mktemp("rabbitmq"), 1, "consumer_timeout = 1000", name="impatient")
    (cluster[0].directory / "advanced.config").write_text("[{rabbit, [{channel_tick_interval, 200}]}].\n")
    with cluster:
        yield cluster[0]


@contextlib.contextmanager
def full_queue(warren, queue):
    warren.put(f"policies/%2F/{queue}", {"pattern": f"^{queue}$", "definition": FULL})
    warren.declare(queue)
    warren.publish(queue, [b"first"])
    yield
    warren.delete(f"policies/%2F/{queue}")


def wait_for_consumer_timeouts(source, queue, arguments, count):
    """Waits until the broker has timed out `count` consumers of `queue`, one after the other."""
    source.declare(queue, arguments)
    source.publish(queue, numbered(0, count))
    for _ in range(count):
        with contextlib.suppress(pika.exceptions.ChannelClosedByBroker), source.channel() as channel:
            channel.basic_qos(prefetch_count=1)
            for method, _, _ in channel.consume(queue, inactivity_timeout=30):
                assert method is not None, "the consumer did not time out"


@LONG
@pytest.mark.parametrize(("origin", "protocol"), [
    ("warren", "amqp10"), ("warren", "amqp091"), ("impatient_rabbitmq", "amqp091")])
def test_consumer_timeouts_drop_nothing_while_the_target_is_full(request, warren, name, origin, protocol):
    source, target_queue = request.getfixturevalue(origin), f"{name}-moved"
    timeout = {"x-consumer-timeout": 500, "x-delivery-limit-action": "drop"} if source is warren else {}
    source.declare(name, {"x-delivery-limit": 1} | timeout)
    source.publish(name, numbered(0, 20))
    end = {"src_queue": name} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": queue_address(name)}
    with contextlib.ExitStack() as stack:
        with full_queue(warren, target_queue):
            shovel = stack.enter_context(Shovel(warren, name, source.uri(), dest_queue=target_queue, **end))
            shovel.wait_until(detailed_state="refused")
            wait_for_consumer_timeouts(source, f"{name}-clock", timeout, 4)
        wait_for(
            lambda: warren.depth(target_queue) >= 21, describe=lambda: (warren.depth(target_queue), shovel.status()))
        assert len(collect(warren, target_queue, numbered(0, 20))) <= 22


def test_lost_connections_drop_nothing_while_the_target_takes_few_messages(warren, rabbitmq, proxy, name):
    link = proxy(rabbitmq.amqp)
    rabbitmq.declare(name, {"x-delivery-limit": 1})
    rabbitmq.publish(name, numbered(0, 30))
    received = []
    with contextlib.ExitStack() as stack:
        with full_queue(warren, name):
            source = rabbitmq.uri(port=link.port)
            shovel = stack.enter_context(
                Shovel(warren, name, source, src_queue=name, dest_queue=name, src_prefetch_count=20))
            shovel.wait_until(detailed_state="refused", pending=20)
            for _ in range(3):
                link.cut()
                shovel.wait_until(state="terminated")
                link.restore()
                forwarded = shovel.wait_until(detailed_state="refused")["forwarded"]
                # A consumer could return prefetched messages, which would leave the queue above its limit.
                with warren.channel() as channel:
                    received += [wait_for(lambda: channel.basic_get(name, auto_ack=True)[2]) for _ in range(3)]
                wait_for(lambda least=forwarded + 3: shovel.status()["forwarded"] >= least)
                shovel.wait_until(detailed_state="refused")
        missing = set(numbered(0, 30)) - set(received)
        wait_for(lambda: warren.depth(name) >= len(missing), describe=lambda: (missing, shovel.status()))
        received += collect(warren, name, missing)
        assert len(received) <= 1 + 30 + 3

        def prefetch_counts():
            return [one["prefetch_count"] for one in rabbitmq.get(f"queues/%2F/{name}").get("consumer_details", [])]

        wait_for(lambda: prefetch_counts() == [20], describe=prefetch_counts)


@pytest.mark.parametrize(("origin", "protocol"), [("rabbitmq", "amqp091"), ("warren", "amqp10")])
def test_link_forwards_messages_that_reached_their_delivery_limit_while_it_held_them(
        request, warren, proxy, name, origin, protocol):
    source, target_queue = request.getfixturevalue(origin), f"{name}-moved"
    link = proxy(source.amqp)
    source.declare(name, {"x-delivery-limit": 1} | ({"x-delivery-limit-action": "drop"} if source is warren else {}))
    source.publish(name, numbered(0, 10))
    with source.channel() as channel:
        for tag in [channel.basic_get(name)[0].delivery_tag for _ in range(10)]:
            channel.basic_reject(tag)
    wait_for(lambda: source.depth(name) == 10)
    end = {"src_queue": name} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": queue_address(name)}
    with contextlib.ExitStack() as stack:
        with full_queue(warren, target_queue):
            shovel = stack.enter_context(
                Shovel(warren, name, source.uri(port=link.port), dest_queue=target_queue, **end))
            shovel.wait_until(detailed_state="refused", pending=10)
            link.cut()
            shovel.wait_until(state="terminated")
            link.restore()
        wait_for(
            lambda: warren.depth(target_queue) >= 11, describe=lambda: (warren.depth(target_queue), shovel.status()))
        collect(warren, target_queue, numbered(0, 10))


@pytest.mark.parametrize(("origin", "protocol", "ending"), [
    ("warren", "amqp10", "cut"), ("warren", "amqp10", "pause"),
    pytest.param("rabbitmq", "amqp091", "pause", marks=LONG), pytest.param("rabbitmq", "amqp10", "pause", marks=LONG)])
def test_stopping_a_link_does_not_count_as_a_failed_delivery(request, warren, proxy, name, origin, protocol, ending):
    source, target_queue = request.getfixturevalue(origin), f"{name}-moved"
    # Earlier versions of RabbitMQ count every requeue, and have AMQP 1.0 only as a plugin.
    counts_requeues = source is not warren and source.get("overview")["rabbitmq_version"] < "4.3"
    if counts_requeues and protocol == "amqp10":
        pytest.skip("AMQP 1.0 needs RabbitMQ 4")
    link = proxy(source.amqp)
    drop = {"x-delivery-limit-action": "drop"} if source is warren else {}
    source.declare(name, {"x-delivery-limit": int(counts_requeues)} | drop)
    source.publish(name, numbered(0, 10))
    end = {"src_queue": name} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": queue_address(name)}
    uri = source.uri(port=link.port).removesuffix("/%2F")
    with full_queue(warren, target_queue), Shovel(warren, name, uri, dest_queue=target_queue, **end) as shovel:
        shovel.wait_until(detailed_state="refused", pending=10)
        if ending == "cut":
            link.cut()
            shovel.wait_until(state="terminated")
        shovel.pause()
        wait_for(lambda: source.depth(name) == 10, describe=lambda: source.depth(name))


@LONG
def test_an_unstable_connection_does_not_use_up_the_delivery_limit(warren, rabbitmq, proxy, name):
    link, sent = proxy(rabbitmq.amqp), numbered(0, 500, 10_000)
    # This is the default of RabbitMQ 4.
    rabbitmq.declare(name, {"x-delivery-limit": 20})
    rabbitmq.publish(name, sent)
    warren.declare(name)
    link.cut_at(*range(100_000, 3_000_000, 100_000))
    with Shovel(warren, name, rabbitmq.uri(port=link.port), src_queue=name, dest_queue=name):
        collect(warren, name, sent)
