"""Any node can list and search the messages of a queue, with no effect on consumers."""
import base64
import concurrent.futures
import json
import os
import time
import urllib.parse

import pika
import proton
import pytest

import amqp10
from api_users import User
from channels import publish_and_close
from cluster_state import leader
from local_cluster import NODES, amqp_port, ask, connect, exchange, run, wait_for
from traffic import count

pytest_plugins = ["browsing"]


def route_path(queue, route="messages", **query):
    return f"queues/%2F/{queue}/{route}?{urllib.parse.urlencode(query)}"


def browse(queue, node=1, **query):
    """Returns the messages of all pages."""
    messages = []
    while True:
        answer = ask(route_path(queue, **query), node)
        messages += answer["messages"]
        if "next" not in answer:
            return messages
        query.update(after=answer["next"], end=answer["end"])


def bodies(messages):
    return [message["payload"] for message in messages]


def publish(queue, *payloads, **properties):
    publish_and_close(connect(1), queue, payloads, pika.BasicProperties(**properties))


def test_every_node_lists_and_searches_without_side_effects(queue, create_object):
    # Only a quorum queue has priorities without declaring them.
    queue += "-quorum"
    create_object(f"queues/%2F/{queue}", {"arguments": {"x-queue-type": "quorum"}})
    publish(queue, "one", "zwölf", b"\xff", headers={"region": "emea"})
    client = amqp10.Client(amqp_port(1))
    client.publish(amqp10.queue_address(queue), proton.Message("one more", durable=True, properties={"region": "apac"}))
    client.close()
    listing = browse(queue)
    assert bodies(listing) == ["one", "zwölf", "/w==", "one more"]
    for node in NODES:
        assert browse(queue, node, count=3) == listing
        assert bodies(browse(queue, node, text="one")) == ["one", "one more"]
        assert bodies(browse(queue, node, filter="region = 'apac' AND m.body LIKE 'one%'")) == ["one more"]
        assert bodies(browse(queue, node, ids=f"{listing[1]['id']},1", truncate=3)) == ["zw"]
        assert browse(queue, node, ids="") == browse(queue, node, after=2**63 - 1) == []
    assert ["stored" in message for message in browse(queue, raw="true")] == [False, False, False, True]
    publish(queue, "urgent", priority=9)
    assert bodies(browse(queue, order="delivery", count=3)) == ["urgent", "one", "zwölf"]
    with connect(2) as connection:
        channel = connection.channel()
        assert not any(channel.basic_get(queue, auto_ack=True)[0].redelivered for _ in range(5))


def test_delayed_held_parked_and_dead_lettered_messages_are_listed(queue, create_object):
    source, parking = f"{queue}-source", f"{queue}-parking"
    create_object(
        f"queues/%2F/{source}", {"arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}})
    create_object(f"queues/%2F/{parking}", {"arguments": {"x-queue-type": "quorum", "x-delivery-limit": 0}})
    publish(source, "later", headers={"x-delay": 3_600_000})
    publish(source, "dead", "held")
    publish(parking, "poison")
    with connect(3) as connection:
        channel = connection.channel()
        channel.basic_reject(channel.basic_get(source)[0].delivery_tag, requeue=False)
        channel.basic_reject(channel.basic_get(parking)[0].delivery_tag, requeue=True)
        channel.basic_consume(source, lambda *_: None, consumer_tag="worker")
        [held] = wait_for(lambda: browse(source, state="unacknowledged", text="held"))
        assert held["consumer_tag"] == "worker"
    [later] = browse(source, state="delayed")
    assert later["due"] - later["published_at"] == pytest.approx(3_600_000, abs=1000)
    [parked] = wait_for(lambda: browse(parking, state="parked"))
    assert (parked["payload"], parked["reason"]) == ("poison", "delivery_limit")
    publish(queue, "a", "b")
    assert bodies(wait_for(lambda: browse(queue, origin=source, reason="rejected"))) == ["dead"]
    for node in NODES:
        assert ask(route_path(queue, "messages/origins"), node)["origins"] == [
            {"queue": None, "reason": None, "messages": 2, "exists": False},
            {"queue": source, "reason": "rejected", "messages": 1, "exists": True}]


def test_invalid_and_forbidden_requests_are_refused(queue, create_object):
    guest = User("guest", "guest")
    for query, reason in [
            ({"state": "dead"}, "one of ready"), ({"ids": "1,x"}, "decimal"), ({"filter": "m.bdy = 1"}, "position 1"),
            ({"filtr": "a = 1"}, "unknown parameter"), ({"count": 0}, "at least 1"), ({"after": 2**64}, "a number"),
            ({"order": "delivery", "text": "a"}, "without other criteria")]:
        status, answer = guest.ask("GET", route_path(queue, **query))
        assert status == 400 and reason in answer["reason"], query
    assert guest.ask("GET", route_path(f"{queue}-missing"))[0] == 404
    create_object(f"queues/%2F/{queue}-s", {"arguments": {"x-queue-type": "stream"}})
    assert "is a stream" in guest.ask("GET", route_path(f"{queue}-s"))[1]["reason"]
    create_object(f"users/{queue}", {"password": "p", "tags": "management"})
    for read, rest, status in [("^$", ".*", 401), (".*", "^$", 200)]:
        create_object(f"permissions/%2F/{queue}", {"configure": rest, "write": rest, "read": read})
        for route in ("messages", "messages/origins"):
            assert User(queue).ask("GET", route_path(queue, route))[0] == status


@pytest.mark.long
def test_a_cursor_and_a_large_message_survive_a_failover(queue):
    large = os.urandom(12 << 20)
    publish(queue, "first", large, "last")
    first = ask(route_path(queue, count=1))
    publish(queue, "beyond the end")
    lost_node = leader(queue)
    run("Cluster/node", lost_node, "kill")
    for node in set(NODES) - {lost_node}:
        encoded, last = bodies(browse(queue, node, after=first["next"], end=first["end"]))
        assert base64.b64decode(encoded) == large and last == "last"


@pytest.mark.long
def test_a_move_drops_nothing_from_a_full_queue_during_its_election(queue, create_object):
    def is_refused():
        status, answer = exchange(node, f"queues/%2F/{queue}/messages/move", json.dumps(move).encode(), "POST")
        assert status in (400, 503), answer
        return status == 400 and "is full" in json.loads(answer)["reason"]

    target, arguments = f"{queue}-full", {"x-queue-type": "quorum", "x-max-length": 1}
    move = {"destination": target, "all": True}
    # The source has another leader, so that it can be read during the election.
    with connect(min(set(NODES) - {leader(queue)})) as connection:
        connection.channel().queue_declare(target, durable=True, arguments=arguments)
    create_object(f"queues/%2F/{target}", {"durable": True, "arguments": arguments})
    publish(queue, "new")
    publish(target, "old")
    lost_node = leader(target)
    node = min(set(NODES) - {lost_node})
    run("Cluster/node", lost_node, "kill")
    wait_for(is_refused, what="the refusal")
    assert (bodies(browse(queue, node)), bodies(browse(target, node))) == (["new"], ["old"])


def confirm_p99(channel, queue, is_done):
    """Publishes one message at a time, and returns the 99th percentile of the waits in milliseconds."""
    waits = []
    while not waits or not is_done(waits):
        start = time.monotonic()
        channel.basic_publish("", queue, "probe")
        waits.append(time.monotonic() - start)
    return sorted(waits)[len(waits) * 99 // 100] * 1000


@pytest.mark.long
def test_a_filter_finds_one_message_in_a_million(queue):
    """The targets are five seconds and twice the normal confirm latency. They vary by machine, so are only printed."""
    def search():
        start = time.monotonic()
        [found] = browse(queue, filter="m.body LIKE '%order 999990,%'")
        assert "order 999990," in found["payload"]
        return time.monotonic() - start

    with connect(1) as connection, concurrent.futures.ThreadPoolExecutor() as pool:
        channel = connection.channel()
        for number in range(1_000_000):
            channel.basic_publish("", queue, f"{os.urandom(100).hex()} order {number},")
        wait_for(lambda: count(1, queue) == 1_000_000, 120, "the backlog")
        # An answer's `end` names the last applied entry, and only an entry can change the state.
        before = ask(route_path(queue))
        idle = search()
        assert ask(route_path(queue)) == before
        channel.confirm_delivery()
        baseline = confirm_p99(channel, queue, lambda waits: len(waits) == 3000)
        searches = pool.submit(lambda: max(search() for _ in range(3)))
        during = confirm_p99(channel, queue, lambda _: searches.done())
    print(f"search: {idle:.2f} s, with a publisher {searches.result():.2f} s; "
          f"confirm p99: usually {baseline:.2f} ms, during searches {during:.2f} ms")
