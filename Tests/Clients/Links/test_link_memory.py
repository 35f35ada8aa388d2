"""The links of a node share one memory budget."""
import os
import time

import pytest

from amqp10 import queue_address
from machine import peak_memory
from shovels import LOCAL, Shovel, bodies, numbered
from waiting import wait_for

MIB = 1 << 20
FULL = {"x-max-length": 1, "x-overflow": "reject-publish"}
CLASSIC = {"x-queue-type": "classic"}


def node_with_limit(warren_cluster, limit):
    return warren_cluster(1, f"vm_memory_high_watermark.absolute={limit}MiB", name="limited")[0]


def fill(broker, queues, count, size):
    """Publishes the same messages to all the queues."""
    with broker.channel() as channel:
        channel.exchange_declare(queues[0], "fanout")
        for queue in queues:
            channel.queue_declare(queue, durable=True, arguments=CLASSIC)
            channel.queue_bind(queue, queues[0])
        channel.confirm_delivery()
        for _ in range(count):
            channel.basic_publish(queues[0], "", os.urandom(size))


def source_options(queue, protocol):
    if protocol == "amqp10":
        return {"src_protocol": protocol, "src_address": queue_address(queue)}
    return {"src_queue": queue}


@pytest.mark.parametrize(("origin", "protocol", "links", "count", "size"), [
    ("local", "amqp091", 100, 24, 100_000),
    pytest.param("rabbitmq", "amqp091", 100, 100, 100_000, marks=pytest.mark.long),
    pytest.param("warren", "amqp091", 100, 50, 100_000, marks=pytest.mark.long),
    pytest.param("warren", "amqp10", 100, 50, 100_000, marks=pytest.mark.long),
    pytest.param("local", "amqp10", 100, 50, 100_000, marks=pytest.mark.long),
    pytest.param("local", "amqp091", 50, 3, 4 * MIB, marks=pytest.mark.long),
    pytest.param("rabbitmq", "amqp091", 50, 3, 4 * MIB, marks=pytest.mark.long)])
def test_many_shovels_move_their_backlogs_within_a_small_memory_limit(
        request, warren_cluster, name, origin, protocol, links, count, size):
    node = source = node_with_limit(warren_cluster, 192)
    if origin != "local":
        source = request.getfixturevalue("rabbitmq") if origin == "rabbitmq" else warren_cluster(1, name="source")[0]
    queues = [f"{name}-{number}" for number in range(links)]
    fill(source, queues, count, size)
    shovels = [
        {"vhost": "/", "component": "shovel", "name": queue, "value": {
            "src-uri": LOCAL if source is node else source.uri(), "dest-uri": LOCAL, "dest-queue": f"{queue}-moved",
            **{key.replace("_", "-"): one for key, one in source_options(queue, protocol).items()}}}
        for queue in queues]
    node.require("POST", "definitions", {"parameters": shovels})

    def moved():
        return sum(shovel.get("forwarded", 0) for shovel in node.get("shovels"))

    wait_for(lambda: moved() >= links * count, 120, describe=lambda: (moved(), peak_memory(node) // MIB))
    print(f"peak memory: {peak_memory(node) // MIB} MiB")
    assert [node.depth(f"{queue}-moved") for queue in queues[::10]] == [count] * (links // 10)
    assert peak_memory(node) < 192 * MIB * 3 // 2


@pytest.mark.long
def test_stalled_links_stay_within_the_memory_budget_and_do_not_block_other_links(warren_cluster, name):
    node, source = node_with_limit(warren_cluster, 128), warren_cluster(1, name="source")[0]
    queues = [f"{name}-{number}" for number in range(9)]
    fill(source, queues, 60, 100_000)
    for queue in queues[1:]:
        node.declare(queue, FULL)
        Shovel(node, queue, source.uri(), src_queue=queue, dest_queue=queue).wait_until(detailed_state="refused")
    Shovel(node, name, source.uri(), src_queue=queues[0], dest_queue=name).wait_until(forwarded=60)
    assert 100_000 * sum(shovel["pending"] for shovel in node.get("shovels")) <= 128 * MIB // 8


@pytest.mark.parametrize("protocol", ["amqp091", pytest.param("amqp10", marks=pytest.mark.long)])
def test_memory_alarm_lets_a_link_forward_its_pending_messages_but_fetch_no_more(warren_cluster, name, protocol):
    cluster, source = warren_cluster(3), warren_cluster(1, name="source")[0]
    source.declare(name)
    source.publish(name, numbered(0, 50))
    cluster[0].declare(name)
    policy = {"pattern": name, "definition": {"max-length": 1, "overflow": "reject-publish"}}
    cluster[0].put("policies/%2F/full", policy)
    shovel = Shovel(
        cluster[0], name, source.uri(), dest_queue=name, src_prefetch_count=10, **source_options(name, protocol))
    status = shovel.wait_until(detailed_state="refused", pending=10)
    shovel.broker = runner = cluster.named(status["node"])
    # An alarm of any node applies to the whole cluster.
    alarmed_node = next(node for node in cluster.nodes if node is not runner)
    alarmed_node.kill()
    alarmed_node.command += ["--set", "vm_memory_high_watermark.absolute=1MiB"]
    alarmed_node.start()
    shovel.wait_until(detailed_state="blocked", reason="memory")
    runner.delete("policies/%2F/full")
    assert shovel.wait_until(detailed_state="blocked", pending=0)["forwarded"] == status["forwarded"] + 10
    alarmed_node.kill()
    assert bodies(runner, name, 50) == numbered(0, 50)


@pytest.mark.long
def test_link_disconnected_while_its_buffer_was_full_lowers_its_prefetch(warren_cluster, rabbitmq, proxy, name):
    node, link = node_with_limit(warren_cluster, 128), proxy(rabbitmq.amqp)
    fill(rabbitmq, [name], 40, MIB)
    node.declare(name, FULL)
    shovel = Shovel(node, name, rabbitmq.uri(port=link.port) + "?heartbeat=1", src_queue=name, dest_queue=name)

    def prefetch_counts():
        return [one["prefetch_count"] for one in rabbitmq.get(f"queues/%2F/{name}").get("consumer_details", [])]

    shovel.wait_until(detailed_state="refused")
    wait_for(lambda: prefetch_counts() == [1000])
    # A link counts as full only after it has not read for a second, and no status shows that.
    time.sleep(2)
    link.cut()
    link.restore()
    shovel.wait_until(reason="taken its messages back")
    node.take(name, 2)
    wait_for(lambda: prefetch_counts() == [1], describe=prefetch_counts)
    assert shovel.status()["pending"] <= 4
