"""Shovels to and from RabbitMQ, run by either broker."""
import pika
import pytest

from shovels import Shovel, bodies, collect, numbered
from waiting import wait_for

CLASSIC = {"x-queue-type": "classic"}
both_directions = pytest.mark.parametrize("origin", ["from-rabbitmq", "from-warren"])
both_runners = pytest.mark.parametrize("runner", ["run-by-warren", "run-by-rabbitmq"])


class Route:
    """A source and a target with queues of the same name, and a proxy before the one that does not run the shovel."""

    def __init__(self, source, target, home, proxy, name):
        self.source, self.target, self.home, self.name = source, target, home, name
        remote = target if home is source else source
        self.link = proxy(remote.amqp)
        self.remote_end = {"target" if home is source else "source": remote.uri(port=self.link.port)}

    def shovel(self, **options):
        return Shovel(self.home, self.name, src_queue=self.name, dest_queue=self.name, **self.remote_end, **options)


@pytest.fixture
def route(warren, rabbitmq, proxy, name):
    def make(origin, runner):
        ends = (rabbitmq, warren) if origin == "from-rabbitmq" else (warren, rabbitmq)
        return Route(*ends, warren if runner == "run-by-warren" else rabbitmq, proxy, name)

    return make


@both_directions
@both_runners
def test_a_cut_link_loses_nothing(route, name, origin, runner):
    way, sent = route(origin, runner), numbered(0, 2000, 1000)
    way.source.declare(name)
    way.target.declare(name)
    way.source.publish(name, sent)
    way.link.cut_at(500_000, 1_500_000)
    with way.shovel(src_prefetch_count=200):
        received = collect(way.target, name, sent)
    assert way.link.accepted > 2
    if runner == "run-by-warren":
        # Each of the two cuts repeats at most the prefetch count.
        assert len(received) <= len(sent) + 2 * 200


@both_directions
@both_runners
def test_a_full_target_loses_nothing(route, name, origin, runner):
    way, sent = route(origin, runner), numbered(0, 200)
    # RabbitMQ's shovel requeues each refused message at once, so its source must not count that as a failure.
    patient = CLASSIC if origin == "from-rabbitmq" else {"x-nack-mode": "returned"}
    way.source.declare(name, patient if runner == "run-by-rabbitmq" else {"x-delivery-limit": 1})
    # RabbitMQ's quorum queues apply their limit too late for so few messages.
    way.target.declare(name, {"x-max-length": 50, "x-overflow": "reject-publish", **CLASSIC})
    way.source.publish(name, sent)
    with way.shovel() as shovel:
        wait_for(lambda: way.target.depth(name) >= 50)
        if runner == "run-by-warren":
            shovel.wait_until(detailed_state="refused")
        assert way.target.depth(name) < len(sent)
        received = collect(way.target, name, sent)
    if runner == "run-by-warren":
        assert sorted(received) == sent
    if (origin, runner) == ("from-rabbitmq", "run-by-warren"):
        assert received == sent


@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_a_cut_link_loses_no_identical_messages(route, name, queue_type):
    way, count = route("from-rabbitmq", "run-by-warren"), 3000
    way.source.declare(name, {"x-queue-type": queue_type})
    way.target.declare(name)
    way.source.publish(name, [b"x" * 1000] * count)
    way.link.cut_at(400_000, 1_200_000, 2_000_000, 2_800_000)
    with way.shovel(src_prefetch_count=200) as shovel:
        wait_for(lambda: way.target.depth(name) >= count, describe=lambda: (way.target.depth(name), shovel.status()))
        shovel.wait_until(guarantee="at-least-once", pending=0)
    assert way.link.accepted > 4


def test_a_redelivery_is_not_taken_for_an_identical_message(route, name):
    way = route("from-rabbitmq", "run-by-warren")
    way.source.declare(name, {"x-max-priority": 5, **CLASSIC})
    way.target.declare(name)
    # The key is that of version 0.2.0, which compared the contents of messages.
    with way.shovel(dest_deduplicate=True) as shovel:
        shovel.wait_until(state="running")
        wait_for(lambda: "'dest-deduplicate' has no effect" in way.target.log())
        with way.source.channel() as source, way.target.channel() as target:
            source.confirm_delivery()
            arrivals = target.consume(name, auto_ack=True, inactivity_timeout=20)
            for body, priority in ((b"add 1", 5), (b"report", 0)):
                source.basic_publish("", name, body, pika.BasicProperties(priority=priority))
                assert next(arrivals)[2] == body
            shovel.wait_until(forwarded=2)
            way.link.black_hole()
            source.basic_publish("", name, b"add 1", pika.BasicProperties(priority=5))
            way.link.cut()
            way.link.restore()
            # The first two messages may come again. Only a loss leaves no further "add 1".
            assert next(body for _, _, body in arrivals if body != b"report") == b"add 1"


def test_a_backlog_moves_out_of_rabbitmq_in_order(route, name):
    way, sent = route("from-rabbitmq", "run-by-warren"), [*numbered(0, 1500), b"large" * 200_000]
    way.source.declare(name)
    way.source.publish(name, sent)
    wait_for(lambda: way.source.depth(name) == len(sent))
    way.shovel(src_delete_after="queue-length").wait_until_deleted()
    assert (way.source.depth(name), way.target.depth(name)) == (0, len(sent))
    assert bodies(way.target, name, len(sent)) == sent


def test_a_shovel_from_an_exchange_of_rabbitmq_loses_nothing_while_it_is_cut_off(warren, rabbitmq, proxy, name):
    link = proxy(rabbitmq.amqp)
    with Shovel(
            warren, name, rabbitmq.uri(port=link.port), src_exchange="amq.direct", src_exchange_key=name,
            dest_queue=name) as shovel:
        shovel.wait_until(state="running")
        link.cut()
        shovel.wait_until(state="terminated")
        rabbitmq.publish(name, numbered(0, 20), exchange="amq.direct")
        link.restore()
        assert bodies(warren, name, 20) == numbered(0, 20)
    wait_for(lambda: not any(name in queue["name"] for queue in rabbitmq.get("queues")))


def test_a_deleted_target_queue_of_rabbitmq_is_declared_again(route, name):
    way = route("from-warren", "run-by-warren")
    with way.shovel(dest_queue_args={"x-queue-type": "quorum"}) as shovel:
        shovel.wait_until(state="running", guarantee="at-least-once")
        way.target.delete(f"queues/%2F/{name}")
        way.source.publish(name, numbered(0, 100))
        wait_for(lambda: way.target.depth(name))
        collect(way.target, name, numbered(0, 100))
    assert way.target.get(f"queues/%2F/{name}")["type"] == "quorum"
