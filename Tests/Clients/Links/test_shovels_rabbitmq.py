"""Shovels to and from RabbitMQ, run by either broker."""
import pika
import pytest

from shovels import Shovel, bodies, collect, numbered
from waiting import wait_for

CLASSIC = {"x-queue-type": "classic"}
both_directions = pytest.mark.parametrize("origin", ["from-rabbitmq", "from-warren"])
both_runners = pytest.mark.parametrize("runner", ["run-by-warren", "run-by-rabbitmq"])


class Route:
    """A source and a target with queues of the same name, and a proxy for the broker that does not run the shovel."""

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
def test_disconnects_lose_no_message(route, name, origin, runner):
    path, sent = route(origin, runner), numbered(0, 2000, 1000)
    path.source.declare(name)
    path.target.declare(name)
    path.source.publish(name, sent)
    path.link.cut_at(500_000, 1_500_000)
    with path.shovel(src_prefetch_count=200):
        received = collect(path.target, name, sent)
    assert path.link.accepted > 2
    if runner == "run-by-warren":
        # Each of the two cuts repeats at most the prefetch count.
        assert len(received) <= len(sent) + 2 * 200


@both_directions
@both_runners
def test_a_full_target_loses_nothing(route, name, origin, runner):
    path, sent = route(origin, runner), numbered(0, 200)
    # RabbitMQ's shovel requeues each refused message at once, so its source must not count that as a failure.
    uncounted_requeues = CLASSIC if origin == "from-rabbitmq" else {"x-nack-mode": "returned"}
    path.source.declare(name, uncounted_requeues if runner == "run-by-rabbitmq" else {"x-delivery-limit": 1})
    # RabbitMQ's quorum queues apply their limit too late for so few messages.
    path.target.declare(name, {"x-max-length": 50, "x-overflow": "reject-publish", **CLASSIC})
    path.source.publish(name, sent)
    with path.shovel() as shovel:
        wait_for(lambda: path.target.depth(name) >= 50)
        if runner == "run-by-warren":
            shovel.wait_until(detailed_state="refused")
        assert path.target.depth(name) < len(sent)
        received = collect(path.target, name, sent)
    if runner == "run-by-warren":
        assert sorted(received) == sent
    if (origin, runner) == ("from-rabbitmq", "run-by-warren"):
        assert received == sent


@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_disconnects_lose_no_identical_messages(route, name, queue_type):
    path, count = route("from-rabbitmq", "run-by-warren"), 3000
    path.source.declare(name, {"x-queue-type": queue_type})
    path.target.declare(name)
    path.source.publish(name, [b"x" * 1000] * count)
    path.link.cut_at(400_000, 1_200_000, 2_000_000, 2_800_000)
    with path.shovel(src_prefetch_count=200) as shovel:
        wait_for(lambda: path.target.depth(name) >= count, describe=lambda: (path.target.depth(name), shovel.status()))
        shovel.wait_until(guarantee="at-least-once", pending=0)
    assert path.link.accepted > 4


def test_redelivery_is_not_mistaken_for_an_identical_message(route, name):
    path = route("from-rabbitmq", "run-by-warren")
    path.source.declare(name, {"x-max-priority": 5, **CLASSIC})
    path.target.declare(name)
    # This key comes from version 0.2.0, which compared the contents of messages.
    with path.shovel(dest_deduplicate=True) as shovel:
        shovel.wait_until(state="running")
        wait_for(lambda: "'dest-deduplicate' has no effect" in path.target.log())
        with path.source.channel() as source, path.target.channel() as target:
            source.confirm_delivery()
            arrivals = target.consume(name, auto_ack=True, inactivity_timeout=20)
            for body, priority in ((b"add 1", 5), (b"report", 0)):
                source.basic_publish("", name, body, pika.BasicProperties(priority=priority))
                assert next(arrivals)[2] == body
            shovel.wait_until(forwarded=2)
            path.link.black_hole()
            source.basic_publish("", name, b"add 1", pika.BasicProperties(priority=5))
            path.link.cut()
            path.link.restore()
            # The first two messages may be redelivered. Another "add 1" is missing only if a message was lost.
            assert next(body for _, _, body in arrivals if body != b"report") == b"add 1"


def test_a_backlog_moves_out_of_rabbitmq_in_order(route, name):
    path, sent = route("from-rabbitmq", "run-by-warren"), [*numbered(0, 1500), b"large" * 200_000]
    path.source.declare(name)
    path.source.publish(name, sent)
    wait_for(lambda: path.source.depth(name) == len(sent))
    path.shovel(src_delete_after="queue-length").wait_until_deleted()
    assert (path.source.depth(name), path.target.depth(name)) == (0, len(sent))
    assert bodies(path.target, name, len(sent)) == sent


def test_shovel_from_a_rabbitmq_exchange_loses_nothing_while_disconnected(warren, rabbitmq, proxy, name):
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


def test_a_paused_shovel_renews_and_empties_the_expiring_queue_of_an_earlier_release(warren, rabbitmq, proxy, name):
    link, requests = proxy(rabbitmq.amqp), bytearray()
    link.rewrite = lambda data: requests.extend(data) or data
    with Shovel(
            warren, name, rabbitmq.uri(port=link.port), src_exchange="amq.direct", src_exchange_key=name,
            dest_queue=name) as shovel:
        shovel.pause_with_former_buffer(rabbitmq, "amq.direct", name)
        rabbitmq.publish(name, numbered(0, 100), exchange="amq.direct")
        # A declaration restarts RabbitMQ's timer.
        wait_for(lambda: f"shovel: {name}".encode() in requests.partition(b"Paused shovel")[2])
        shovel.resume()
        assert bodies(warren, name, 100) == numbered(0, 100)
    wait_for(lambda: not shovel.buffers(rabbitmq))


def test_a_deleted_target_queue_of_rabbitmq_is_declared_again(route, name):
    path = route("from-warren", "run-by-warren")
    with path.shovel(dest_queue_args={"x-queue-type": "quorum"}) as shovel:
        shovel.wait_until(state="running", guarantee="at-least-once")
        path.target.delete(f"queues/%2F/{name}")
        path.source.publish(name, numbered(0, 100))
        wait_for(lambda: path.target.depth(name))
        collect(path.target, name, numbered(0, 100))
    assert path.target.get(f"queues/%2F/{name}")["type"] == "quorum"
