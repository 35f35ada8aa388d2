"""A paused queue delivers nothing to clients, and stays paused through failovers, restarts and a restore."""
import time

import pika
import pytest

from api_users import User
from cluster_state import leader, log_of
from local_cluster import NODES, ask, connect, run, wait_for, warren
from traffic import count, drain

pytest_plugins = ["browsing"]
GUEST = User("guest", "guest")


def put(queue, action, body=None, user=GUEST):
    return user.ask("PUT", f"queues/%2F/{queue}/{action}", body)


def pause(queue, **body):
    assert put(queue, "pause", body or None) == (204, None)


def in_seconds(seconds):
    return int((time.time() + seconds) * 1000)


def queue_info(queue):
    return ask(f"queues/%2F/{queue}", 1)


def queue_exists(queue):
    return GUEST.ask("GET", f"queues/%2F/{queue}")[0] == 200


def publish(queue, *bodies):
    """The first letter of a body is its key."""
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", queue, body, pika.BasicProperties(headers={"key": body[:1].decode()}))


def assert_withheld(queue, messages, node=1):
    wait_for(lambda: count(node, queue) == messages, what="the ready messages")
    with connect(node) as connection:
        assert connection.channel().basic_get(queue)[0] is None


def fetch_payloads(queue, number, mode):
    status, messages = GUEST.ask(
        "POST", f"queues/%2F/{queue}/get", {"count": number, "ackmode": mode, "encoding": "auto"})
    assert status == 200, messages
    return [message["payload"] for message in messages]


def test_consumer_can_acknowledge_during_a_pause_and_continues_after_it(queue):
    publish(queue, b"1")
    with connect(3) as connection:
        channel, bodies = connection.channel(), []
        channel.basic_consume(queue, lambda *delivery: bodies.append(delivery[3]))
        wait_for(lambda: bodies, connection=connection)
        assert "until it is resumed" in warren("queue", "pause", queue).stdout
        publish(queue, b"2", b"3")
        channel.basic_ack(1)
        wait_for(lambda: queue_info(queue).get("messages_unacknowledged") == 0, connection=connection)
        assert_withheld(queue, 2)
        warren("queue", "resume", queue)
        wait_for(lambda: bodies == [b"1", b"2", b"3"], connection=connection)
    lines = [line for line in log_of(2).splitlines() if "a queue was paused" in line and queue in line]
    assert lines and "guest" in lines[0]


def test_timed_pause_ends_by_itself(queue):
    publish(queue, b"1")
    earliest = in_seconds(2)
    warren("queue", "pause", queue, "--for", "2s")
    assert drain(queue) == [b"1"] and in_seconds(0) >= earliest


def test_invalid_requests_are_refused_with_the_reason(queue, create_object):
    for body, reason in [
            ({"untill": in_seconds(60)}, "unknown field 'untill'"), ({"until": in_seconds(-60)}, "in the past"),
            ({"until": in_seconds(60) // 1000}, "like seconds"), ({"until": 0}, "like seconds"),
            ({"until": in_seconds(60) * 1000}, "ten years"), ({"until": "noon"}, "must be a number")]:
        status, answer = put(queue, "pause", body)
        assert status == 400 and reason in answer["reason"], body
    assert put(queue, "resume", {"until": in_seconds(60)})[0] == 400
    create_object(f"queues/%2F/{queue}-s", {"arguments": {"x-queue-type": "stream"}})
    assert "not supported by stream" in put(f"{queue}-s", "pause")[1]["reason"]
    create_object(f"users/{queue}", {"password": "p", "tags": "management"})
    create_object(f"permissions/%2F/{queue}", {"configure": "^$", "write": ".*", "read": ".*"})
    assert [put(queue, action, user=User(queue))[0] for action in ("pause", "resume")] == [401, 401]
    for arguments, reason in [
            ([f"{queue}-missing"], "there is no queue"), ([queue, "--for", "30"], "is not a duration"),
            ([queue, "--until", "2020-01-01"], "not in the future")]:
        done = warren("queue", "pause", *arguments, check=False)
        assert done.returncode != 0 and reason in done.stderr
    publish(queue, b"1")
    assert drain(queue) == [b"1"]


def test_management_get_and_move_ignore_pauses_limits_and_groups(queue, create_object):
    source = f"{queue}-source"
    create_object(f"queues/%2F/{source}", {"arguments": {
        "x-group-by": "header:key", "x-max-unacknowledged": 1, "x-delivery-rate": 1}})
    pause(source)
    publish(source, b"a1", b"a2", b"a3")
    assert fetch_payloads(source, 5, "ack_requeue_true") == ["a1", "a2", "a3"]
    assert_withheld(source, 3)
    assert fetch_payloads(source, 1, "ack_requeue_false") == ["a1"]
    move = f"queues/%2F/{source}/messages/move"
    wait_for(lambda: GUEST.ask("POST", move, {"destination": queue})[1].get("messages") == 0)
    assert drain(queue) == [b"a2", b"a3"]


def test_a_queue_expires_only_after_its_pause(queue, create_object):
    paused_queue, control = f"{queue}-paused", f"{queue}-witness"
    create_object(f"queues/%2F/{paused_queue}")
    pause(paused_queue)
    create_object(f"policies/%2F/{queue}", {"pattern": f"^{paused_queue}$", "definition": {"expires": 500}})
    create_object(f"queues/%2F/{control}", {"arguments": {"x-expires": 1200}})
    wait_for(lambda: not queue_exists(control), what="the expiry of a queue that is not paused")
    earliest = in_seconds(0.5)
    assert put(paused_queue, "resume")[0] == 204
    wait_for(lambda: not queue_exists(paused_queue), what="the expiry")
    assert in_seconds(0) >= earliest


def test_a_pause_survives_a_failover_and_a_restart(queue):
    until = in_seconds(3600)
    pause(queue, until=until)
    publish(queue, b"1")
    first = leader(queue)
    others = [node for node in NODES if node != first]
    run("Cluster/node", first, "kill")
    assert_withheld(queue, 1, others[0])
    for node in others:
        run("Cluster/node", node, "kill")
    run("Cluster/up")
    assert_withheld(queue, 1)
    wait_for(lambda: queue_info(queue).get("paused_until") == until)
    assert put(queue, "resume")[0] == 204
    assert drain(queue) == [b"1"]


def test_the_console_pauses_and_resumes(queue, page):
    page.log_in(1, f"queues/%2F/{queue}")
    page.press("Pause …")
    assert page.send("Pause deliveries").startswith("Paused until you resume")
    publish(queue, b"1")
    assert_withheld(queue, 1)
    until = page.script(
        "return Date.parse(arguments[0].value = `${new Date().getFullYear() + 2}-01-01T12:00`)",
        page.find("form[aria-label='Pause deliveries'] [name=until]"))
    page.send("Pause deliveries")
    wait_for(lambda: queue_info(queue).get("paused_until") == until)
    page.until(lambda: "Resume" in page.text(".actions"))
    page.press("Resume")
    assert drain(queue) == [b"1"] and page.errors() == []


def test_a_restore_keeps_pauses_and_the_order_of_a_full_group(alone, create_object, tmp_path):
    definition = {"group-by": "header:key", "group-max-length": 2}
    create_object("policies/%2F/keys", {"pattern": "^grouped$", "definition": definition})
    create_object("queues/%2F/grouped", {"arguments": {"x-delayed-retry-type": "all", "x-delayed-retry-min": 600_000}})
    create_object("queues/%2F/timed")
    until = in_seconds(3600)
    pause("timed", until=until)
    publish("grouped", b"a1", b"b1")
    with connect(1) as connection:
        channel = connection.channel()
        assert [channel.basic_get("grouped")[2] for _ in range(2)] == [b"a1", b"b1"]
        publish("grouped", b"a2", b"a3", b"b2")
        with pytest.raises(pika.exceptions.NackError):
            publish("grouped", b"a4")
        # At the backup, a1 is unacknowledged and b1 waits for its retry.
        channel.basic_reject(2)
        wait_for(lambda: queue_info("grouped").get("messages_delayed") == 1, connection=connection)
        pause("grouped")
        warren("backup", tmp_path / "backup")
    for path in ("queues/%2F/grouped", "queues/%2F/timed", "policies/%2F/keys"):
        assert GUEST.ask("DELETE", path)[0] == 204

    assert "queues restored as paused: 2" in warren("restore", tmp_path / "backup", node=1).stderr
    wait_for(lambda: queue_info("timed").get("paused_until") == until)
    assert_withheld("grouped", 5)
    assert put("grouped", "resume")[0] == 204
    with connect(2) as connection:
        channel = connection.channel()
        for heads in ([b"a1", b"b1"], [b"a2", b"b2"], [b"a3"]):
            assert sorted(iter(lambda: channel.basic_get("grouped")[2], None)) == heads
            channel.basic_ack(0, multiple=True)
