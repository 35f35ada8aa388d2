"""A source queue does not expire while its link waits for the target."""
import pytest

from amqp10 import queue_address
from peers import quote
from shovels import Shovel, bodies, collect, numbered
from waiting import wait_for

EXPIRY = 2000
LONG = pytest.mark.long


@pytest.fixture(params=["warren", "rabbitmq"])
def source(request):
    return request.getfixturevalue(request.param)


def wait_past_expiry(source, name, queue, kind="quorum"):
    """Gives a queue a short expiry, and waits until two unused queues have expired one after the other."""
    policy = {"pattern": f"^{queue}$|^{name}-unused$", "apply-to": "queues", "definition": {"expires": EXPIRY}}
    source.put(f"policies/%2F/{name}", policy)
    # RabbitMQ looks at a quorum queue's expiry only every five seconds.
    for _ in range(2):
        source.declare(f"{name}-unused", {"x-queue-type": kind})
        wait_for(lambda: source.ask("GET", f"queues/%2F/{name}-unused")[0] == 404)
    source.delete(f"policies/%2F/{name}")


def link_queue(source, name):
    return wait_for(lambda: [one["name"] for one in source.get("queues") if name in one["name"]])[0]


@pytest.mark.parametrize(("origin", "kind", "protocol"), [
    pytest.param("rabbitmq", "quorum", "amqp091", marks=LONG),
    pytest.param("rabbitmq", "classic", "amqp091", marks=LONG),
    ("warren", "quorum", "amqp091"),
    pytest.param("warren", "quorum", "amqp10", marks=LONG)])
def test_source_queue_does_not_expire_while_the_target_is_unreachable(
        request, warren, proxy, name, origin, kind, protocol):
    source, target = request.getfixturevalue(origin), proxy(warren.amqp)
    target.cut()
    # A single failed delivery would drop a message.
    source.declare(name, {"x-queue-type": kind} | ({"x-delivery-limit": 0} if kind == "quorum" else {}))
    source.publish(name, numbered(0, 100))
    end = {"src_queue": name} if protocol == "amqp091" else {
        "src_protocol": protocol, "src_address": queue_address(name)}
    with Shovel(warren, name, source.uri(), warren.uri(port=target.port), dest_queue=f"{name}-moved", **end) as shovel:
        shovel.wait_until(state="terminated")
        wait_past_expiry(source, name, name, kind)
        target.restore()
        shovel.wait_until(state="running")
        moved_messages = warren.take(f"{name}-moved", 100, seconds=5)
    assert [body for _, _, body in moved_messages] == numbered(0, 100)
    assert not any("x-delivery-count" in (properties.headers or {}) for _, properties, _ in moved_messages)


@LONG
def test_queue_of_an_exchange_shovel_does_not_expire_while_the_target_is_unreachable(warren, proxy, name):
    target = proxy(warren.amqp)
    target.cut()
    with Shovel(
            warren, name, target=warren.uri(port=target.port), src_exchange="amq.direct", src_exchange_key=name,
            dest_queue=name) as shovel:
        queue = link_queue(warren, name)
        wait_for(lambda: len(warren.get(f"queues/%2F/{quote(queue)}/bindings")) == 2)
        warren.publish(name, numbered(0, 50), "amq.direct")
        wait_past_expiry(warren, name, queue)
        warren.publish(name, numbered(50, 100), "amq.direct")
        target.restore()
        shovel.wait_until(state="running")
        assert bodies(warren, name, 100) == numbered(0, 100)


@LONG
@pytest.mark.parametrize("kind", ["exchanges", "queues"])
def test_upstream_queue_does_not_expire_during_a_downstream_alarm(source, warren_cluster, name, kind):
    downstream = warren_cluster(1, "disk_free_limit.absolute=1000000GB", name="downstream")[0]
    downstream.declare(name)
    with downstream.channel() as channel:
        channel.exchange_declare(name, "fanout", durable=True)
        channel.queue_bind(name, name)
        channel.basic_consume(name, lambda *_: None)
        downstream.put("parameters/federation-upstream/%2F/up", {"value": {"uri": source.uri()}})
        policy = {"pattern": name, "apply-to": kind, "definition": {"federation-upstream": "up"}}
        downstream.put("policies/%2F/federate", policy)
        wait_for(lambda: [one for one in downstream.get("federation-links") if one["status"] == "running"])
        queue = link_queue(source, name)
        source.publish(name, numbered(0, 100), name if kind == "exchanges" else "")
        wait_past_expiry(source, name, queue)
    downstream.kill()
    downstream.command = downstream.command[:-2]
    downstream.start()
    assert set(collect(downstream, name, numbered(0, 100))) == set(numbered(0, 100))


@LONG
def test_a_waiting_shovel_yields_to_a_single_active_consumer(warren, rabbitmq, proxy, name):
    target = proxy(warren.amqp)
    target.cut()
    rabbitmq.declare(name, {"x-single-active-consumer": True})
    rabbitmq.publish(name, [b"for the application"])
    with Shovel(warren, name, rabbitmq.uri(), warren.uri(port=target.port), src_queue=name, dest_queue=name):
        wait_for(lambda: rabbitmq.get(f"queues/%2F/{name}").get("consumers") == 1)
        assert bodies(rabbitmq, name, 1) == [b"for the application"]


@LONG
@pytest.mark.parametrize("configure", [".*", "^$"])
def test_waiting_shovel_does_not_trigger_auto_delete(warren, rabbitmq, proxy, name, configure):
    rabbitmq.put(f"users/{name}", {"password": "secret", "tags": ""})
    rabbitmq.put(f"permissions/%2F/{name}", {"configure": configure, "write": "^$", "read": ".*"})
    target = proxy(warren.amqp)
    target.cut()
    rabbitmq.put(f"queues/%2F/{name}", {"durable": True, "auto_delete": True})
    rabbitmq.publish(name, numbered(0, 10))
    control = f"{name}-control"
    rabbitmq.declare(control, {"x-queue-type": "quorum"})
    ends = rabbitmq.uri(login=f"{name}:secret"), warren.uri(port=target.port)
    with Shovel(warren, name, *ends, src_queue=name, dest_queue=name), Shovel(
            warren, control, *ends, src_queue=control, dest_queue=name):
        wait_for(lambda: rabbitmq.get(f"queues/%2F/{control}").get("consumers") == 1)
    wait_for(lambda: rabbitmq.get(f"queues/%2F/{control}").get("consumers") == 0)
    assert bodies(rabbitmq, name, 10) == numbered(0, 10)


@LONG
def test_waiting_shovel_does_not_trigger_auto_delete_on_rabbitmq_3_8(warren, rabbitmq, proxy, name):
    rabbitmq.put(f"users/{name}", {"password": "secret", "tags": ""})
    rabbitmq.put(f"permissions/%2F/{name}", {"configure": "^$", "write": "^$", "read": ".*"})
    rabbitmq.put(f"queues/%2F/{name}", {"durable": True, "auto_delete": True})
    rabbitmq.publish(name, numbered(0, 10))
    old, target = proxy(rabbitmq.amqp), proxy(warren.amqp)
    target.cut()
    # The proxy imitates that version, which ignores a consumer's offset.
    version = rabbitmq.get("overview")["rabbitmq_version"].encode()
    old.rewrite = lambda data: data.replace(version, b"3.8.".ljust(len(version), b"1")).replace(
        b"x-stream-offset", b"x-unknown-field")
    ends = rabbitmq.uri(port=old.port, login=f"{name}:secret"), warren.uri(port=target.port)
    with Shovel(warren, name, *ends, src_queue=name, dest_queue=name) as shovel:
        wait_for(lambda: "configure permission" in shovel.status().get("reason", "") or rabbitmq.depth(name) is None)
    assert rabbitmq.depth(name) == 10
