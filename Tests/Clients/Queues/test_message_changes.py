"""The HTTP API deletes, requeues, moves, returns and imports selected messages."""
import base64
import decimal
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from amqp10 import data_message, queue_address
from api_users import User
from broker import x
from channels import confirming, drain_bodies, message_count, numbered
from cluster_state import log_of
from conftest import Management
from single import free_port
from waiting import wait_for

pytest_plugins = ["amqp10"]
GUEST = User("guest", "guest")
DELAYED_PROPERTIES = {"headers": {"x-delay": 3_600_000}}


@pytest.fixture
def channel(connect):
    return confirming(connect(1))


@pytest.fixture
def declare(channel, name):
    """Declares a queue that holds this many numbered messages. Arguments are written without `x-`."""
    queues = []

    def declare_queue(messages=0, **arguments):
        queues.append(f"{name}-{len(queues)}")
        channel.queue_declare(queues[-1], durable=True, arguments=x(**arguments))
        publish(channel, queues[-1], *numbered(0, messages))
        return queues[-1]

    yield declare_queue
    for queue in queues:
        channel.queue_delete(queue)


@pytest.fixture
def user(name):
    """Sets the permissions of a user without special tags."""
    def permit(read, write):
        assert GUEST.ask("PUT", f"permissions/%2F/{name}", {"configure": "^$", "read": read, "write": write})[0] < 300
        return User(name)

    assert GUEST.ask("PUT", f"users/{name}", {"password": "p", "tags": "management"})[0] == 201
    yield permit
    GUEST.ask("DELETE", f"users/{name}")


def publish(channel, key, *contents, exchange="", **properties):
    for body in contents:
        channel.basic_publish(exchange, key, body, pika.BasicProperties(**properties))


def queue_request(action, queue, by=GUEST, **body):
    method, route = ("DELETE", "messages") if action == "delete" else ("POST", f"messages/{action}")
    return by.ask(method, f"queues/%2F/{queue}/{route}", body)


def require_success(action, queue, **body):
    status, answer = queue_request(action, queue, **body)
    assert status == 200, answer
    return answer


def refusal(action, queue, **body):
    status, answer = queue_request(action, queue, **body)
    assert status == 400, answer
    return answer["reason"]


def list_messages(queue, state="ready"):
    status, answer = GUEST.ask("GET", f"queues/%2F/{queue}/messages?state={state}&raw=true")
    assert status == 200, answer
    return answer["messages"]


def dead_letter_to(queue):
    return {"dead_letter_exchange": "", "dead_letter_routing_key": queue}


def reject_one(channel, queue, dead_queue):
    before = message_count(channel, dead_queue)
    channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
    wait_for(lambda: message_count(channel, dead_queue) == before + 1, what="the dead letter")


def test_selected_messages_are_deleted(channel, declare):
    queue = declare(7)
    ids = [message["id"] for message in list_messages(queue)]
    for vague in ({}, {"text": ""}, {"state": "ready"}, {"all": False}):
        assert "select messages" in refusal("delete", queue, **vague)
    assert "unknown field 'fliter'" in refusal("delete", queue, all=True, fliter="a = 1")
    assert require_success(
        "delete", queue, ids=[])["messages"] == require_success("delete", queue, count=0)["messages"] == 0
    assert GUEST.ask("DELETE", f"queues/%2F/{queue}/messages?dry_run=true", {"all": True})[1]["messages"] == 7

    channel.basic_get(queue)
    answer = require_success("delete", queue, ids=ids[:2])
    assert (answer["messages"], answer["skipped"], answer["skipped_ids"]) == (1, 1, ids[:1])
    assert require_success("delete", queue, count=2, dry_run=True)["end"] == ids[3]
    assert [require_success("delete", queue, end=ids[3])["messages"] for _ in range(2)] == [2, 0]
    assert require_success("delete", queue, text="5")["messages"] == 1
    assert drain_bodies(channel, queue) == [b"4", b"6"]
    wait_for(lambda: any(
        "messages were deleted" in line and queue in line and "guest" in line for line in log_of(1).splitlines()))


def test_delayed_message_keeps_its_due_time_until_it_is_requeued(channel, declare):
    source, target, stream = declare(), declare(), declare(1, queue_type="stream")
    publish(channel, source, b"a", b"b", **DELAYED_PROPERTIES)
    due = list_messages(source, "delayed")[0]["due"]
    assert require_success("move", source, state="delayed", destination=stream)["skipped"] == 2
    assert require_success("move", source, state="delayed", destination=target)["messages"] == 2
    assert abs(list_messages(target, "delayed")[0]["due"] - due) < 60_000
    assert "delayed or parked" in refusal("requeue", target, all=True)
    assert require_success("requeue", target, state="delayed", text="b")["messages"] == 1
    assert [message["payload"] for message in list_messages(target)] == ["b"]
    assert require_success("move", target, destination=stream)["messages"] == 1
    wait_for(lambda: message_count(channel, stream) == 2)
    assert "stream" in refusal("delete", stream, all=True)


def test_parked_messages_are_deleted_requeued_and_moved(channel, declare):
    source, target = declare(4, queue_type="quorum", delivery_limit=0), declare()
    for _ in range(4):
        channel.basic_reject(channel.basic_get(source)[0].delivery_tag, requeue=True)
    wait_for(lambda: len(list_messages(source, "parked")) == 4, what="the parked messages")
    assert require_success("delete", source, state="parked", text="1")["messages"] == 1
    assert require_success("requeue", source, state="parked", text="2")["messages"] == 1
    assert require_success("move", source, state="parked", text="3", destination=target)["messages"] == 1
    assert [message["payload"] for message in list_messages(source, "parked")] == ["0"]
    assert (drain_bodies(channel, source), drain_bodies(channel, target)) == ([b"2"], [b"3"])


def why(queue):
    return GUEST.ask("GET", f"queues/%2F/{queue}/why")[1]["sentence"]


def fail_jobs(channel, queue):
    """Rejects the first job, and requeues the second, which exceeds a delivery limit of 0."""
    for requeue in (False, True):
        channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=requeue)


def test_failed_jobs_wait_until_they_have_a_target(channel, declare, name):
    kept, dropped = (declare(2, delivery_limit=0, dead_letter_exchange=name, **strategy)
                     for strategy in ({}, {"dead_letter_strategy": "at-most-once"}))
    for queue in (dropped, kept):
        fail_jobs(channel, queue)
    wait_for(lambda: why(kept).startswith("2 dead-lettered") and "exchange does not exist" in why(kept))
    wait_for(lambda: list_messages(dropped, "parked") == [])
    channel.exchange_declare(name, "fanout", auto_delete=True)
    publish(channel, kept, b"rejected", b"2")
    fail_jobs(channel, kept)
    wait_for(lambda: why(kept).startswith("3 dead-lettered") and "no queue matches" in why(kept))
    target = declare()
    channel.queue_bind(target, name)
    wait_for(lambda: message_count(channel, target) == 3)
    assert drain_bodies(channel, target) == [*numbered(0, 2), b"2"]


def test_failed_jobs_without_a_target_do_not_keep_their_queue_from_expiring(channel, declare, name):
    queue = declare(2, delivery_limit=0, dead_letter_exchange=name, expires=1500)
    fail_jobs(channel, queue)
    wait_for(lambda: GUEST.ask("GET", f"queues/%2F/{queue}")[0] == 404)


@pytest.mark.parametrize("method, route", [("DELETE", "dead-letters"), ("POST", "dead-letters/requeue")])
def test_all_dead_letters_of_a_full_target_are_purged_or_requeued(channel, declare, method, route):
    full = declare(max_length=0, overflow="reject-publish")
    queue = declare(2, delivery_limit=0, **dead_letter_to(full))
    fail_jobs(channel, queue)
    wait_for(lambda: why(queue).startswith("2 dead-lettered"))
    assert GUEST.ask(method, f"queues/%2F/{queue}/{route}")[0] == 204
    assert (list_messages(queue, "parked"), message_count(channel, queue)) == ([], 2 if method == "POST" else 0)


@pytest.mark.parametrize("route, body", [
    ("messages/requeue", {"all": True, "state": "parked"}), ("dead-letters/requeue", None)])
def test_a_requeue_stops_at_the_length_limit(channel, declare, route, body):
    queue = declare(queue_type="quorum", delivery_limit=0, max_length=2)
    for number in numbered(0, 5):
        publish(channel, queue, number)
        channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=True)
    wait_for(lambda: len(list_messages(queue, "parked")) == 5, what="the parked messages")
    status, answer = GUEST.ask("POST", f"queues/%2F/{queue}/{route}", body)
    assert status == 400 and "is full" in answer["reason"], answer
    assert [message["payload"] for message in list_messages(queue) + list_messages(queue, "parked")] == list("01234")


def test_moved_and_imported_delayed_messages_ignore_the_length_limit(channel, declare):
    source, moved, imported = declare(), declare(2, max_length=2), declare(max_length=2)
    publish(channel, source, *numbered(0, 5), **DELAYED_PROPERTIES)
    assert require_success("import", imported, messages=list_messages(source, "delayed"))["messages"] == 5
    status, answer = GUEST.ask(
        "POST", f"queues/%2F/{source}/messages/move", {"destination": moved, "state": "delayed", "all": True})
    assert status == 200, answer
    assert [len(list_messages(queue, "delayed")) for queue in (moved, imported, source)] == [5, 5, 0]


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_move_into_a_short_queue_is_paced_by_its_consumer(channel, declare, overflow):
    source, target = declare(12), declare(max_length=2, overflow=overflow)

    def is_moved():
        status, answer = GUEST.ask("POST", f"queues/%2F/{source}/messages/move", {"destination": target, "all": True})
        # On a busy machine, the consumer may take longer than a request waits.
        assert status == 200 or "is full" in answer["reason"], answer
        return status == 200 and "next" not in answer

    def receive(_channel, method, _properties, body):
        received.append(body)
        channel.basic_ack(method.delivery_tag)

    received = []
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(target, receive)
    with ThreadPoolExecutor(1) as pool:
        move = pool.submit(wait_for, is_moved, what="the move")
        wait_for(move.done, 60, connection=channel.connection)
        move.result()
    wait_for(lambda: b"11" in received, what="the last message", connection=channel.connection)
    assert (received, list_messages(source)) == (numbered(0, 12), [])


def test_move_applies_and_validates_its_request_fields(channel, declare):
    source, target = declare(5), declare()
    assert require_success("move", source, destination=target, dry_run=True)["messages"] == 5
    assert refusal("move", source, destination=target, **{"dry-run": True}) == "unknown field 'dry-run'"
    assert require_success("move", source, destination=target, text="3")["messages"] == 1
    status, answer = GUEST.ask("POST", f"queues/%2F/{source}/messages/move", {"destination": target, "txet": "3"})
    assert (status, answer["reason"]) == (400, "unknown field 'txet'")
    for method in "GET", "DELETE":
        status, answer = GUEST.ask(method, f"queues/%2F/{source}/messages?text=1&text=2")
        assert (status, answer["reason"]) == (400, "'text' is given twice")
    assert require_success("move", source, destination=target, count=1)["messages"] == 1
    assert (drain_bodies(channel, source), drain_bodies(channel, target)) == ([b"1", b"2", b"4"], [b"3", b"0"])
    publish(channel, source, b"5")
    assert GUEST.ask("POST", f"queues/%2F/{source}/messages/move", {"destination": target, "text": ""})[0] == 400
    assert "count" in refusal("move", source, destination=target, count=-1)


def test_no_message_overtakes_a_refused_one(channel, declare):
    source, target = declare(), declare(max_length_bytes=10, overflow="reject-publish")
    contents = [b"a" * 6, b"b" * 6, b"c"]
    publish(channel, source, *contents)
    for action, queue, body in [
            ("import", target, {"id": "7", "first": 1, "messages": list_messages(source)}),
            ("move", source, {"destination": target})]:
        assert "is full" in refusal(action, queue, **body)
        assert drain_bodies(channel, target) == contents[:1]
        require_success(action, queue, **body)
        assert drain_bodies(channel, target) == contents[1:]
    assert list_messages(source) == []


def test_redrive_restores_the_exchange_and_routing_key_without_routing_again(channel, declare, name):
    dead_queue, audit = declare(), declare()
    origin = declare(**dead_letter_to(dead_queue))
    for queue in (origin, audit):
        channel.queue_bind(queue, "amq.direct", name)
    publish(channel, name, b"x", exchange="amq.direct", expiration="600000")
    reject_one(channel, origin, dead_queue)
    assert require_success("move", dead_queue, to_origin=True)["messages"] == 1
    method, properties, body = channel.basic_get(origin, auto_ack=True)
    assert (method.exchange, method.routing_key, properties.expiration, body) == ("amq.direct", name, "600000", b"x")
    assert (message_count(channel, audit), list_messages(dead_queue)) == (1, [])


def test_second_dead_lettering_after_a_redrive_or_move_is_not_treated_as_a_cycle(channel, declare):
    dead_queue = declare()
    first = declare(1, message_ttl=1, **dead_letter_to(declare(message_ttl=1, **dead_letter_to(dead_queue))))
    wait_for(lambda: list_messages(dead_queue))
    for goal, counts in [({"to_origin": True}, [2, 1]), ({"destination": first}, [3, 2])]:
        assert require_success("move", dead_queue, **goal)["messages"] == 1
        [dead_letter] = wait_for(lambda: list_messages(dead_queue))
        assert [death["count"] for death in dead_letter["properties"]["headers"]["x-death"]] == counts


def test_a_redrive_does_not_pass_through_the_delay_queue_before_a_fanout(channel, declare):
    dead_queue, billing = declare(), declare()
    mail = declare(**dead_letter_to(dead_queue))
    channel.exchange_declare(mail, "fanout", auto_delete=True)
    for subscriber in (billing, mail):
        channel.queue_bind(subscriber, mail)
    declare(1, message_ttl=1, dead_letter_exchange=mail)
    wait_for(lambda: message_count(channel, mail) and message_count(channel, billing))
    reject_one(channel, mail, dead_queue)
    assert require_success("move", dead_queue, to_origin=True, origin=mail)["messages"] == 1
    assert (message_count(channel, mail), message_count(channel, billing)) == (1, 1)


def test_a_redrive_skips_forged_missing_and_forbidden_origins(channel, declare, user):
    dead_queue = declare(1)
    allowed, forbidden, missing = origins = [declare(1, **dead_letter_to(dead_queue)) for _ in range(3)]
    for origin in origins:
        reject_one(channel, origin, dead_queue)
    channel.queue_delete(missing)
    publish(channel, dead_queue, b"forged", headers=list_messages(dead_queue)[1]["properties"]["headers"])
    operator = user(read=dead_queue, write=f"amq.default|{allowed}|{missing}")
    for dry_run in (True, False):
        answer = require_success("move", dead_queue, by=operator, to_origin=True, dry_run=dry_run)
        assert (answer["messages"], answer["skipped"], len(answer["notes"])) == (1, 4, 4)
    assert (drain_bodies(channel, allowed), drain_bodies(channel, forbidden)) == ([b"0"], [])
    assert queue_request("move", dead_queue, by=operator, to_origin=True, trust_headers=True)[0] == 401
    assert require_success("move", dead_queue, to_origin=True, origin=allowed, trust_headers=True)["messages"] == 1
    assert drain_bodies(channel, allowed) == [b"forged"]


def test_changes_need_their_permissions(channel, declare, user):
    queue, other = declare(1), declare()
    exclusive = channel.queue_declare("", exclusive=True).method.queue
    writer = user(read="^$", write=f"amq.default|{queue}")
    for action, body in [("delete", {"all": True}), ("delete", {"key": "k"}), ("move", {"destination": other}),
                         ("requeue", {"all": True, "state": "parked"})]:
        assert queue_request(action, queue, by=writer, dry_run=True, **body)[0] == 401
        assert "RESOURCE_LOCKED" in refusal(action, exclusive, **body)
    line = {"payload": "x"}
    assert queue_request("import", other, by=writer, messages=[line])[0] == 401
    assert queue_request("import", queue, by=writer, messages=[{**line, "exchange": "amq.topic"}])[0] == 401
    assert "user_id" in refusal("import", queue, by=writer, messages=[{**line, "properties": {"user_id": "guest"}}])
    require_success("import", queue, by=writer, messages=[{**line, "properties": {"user_id": writer.name}}])
    assert queue_request("move", queue, by=user(read=".*", write="^$"), destination=other)[0] == 401
    assert drain_bodies(channel, queue) == [b"0", b"x"]


def test_import_restores_an_export_exactly_and_is_idempotent(channel, declare, proton_connect):
    source, copy = declare(1), declare()
    publish(channel, source, b"\xff", headers={"z": decimal.Decimal("1.5"), "a": b"\xfe"}, user_id="guest")
    origin = declare(**dead_letter_to(source))
    proton_connect().publish(queue_address(origin), data_message(b"ten", subject="s"))
    reject_one(channel, origin, source)
    exported = list_messages(source)
    for dry_run, size in [(True, 0), (False, 3), (False, 3)]:
        assert require_success(
            "import", copy, id=str(2**64 - 1), first=1, messages=exported, dry_run=dry_run) == {"messages": 3}
        assert message_count(channel, copy) == size
    for old, new in zip(exported, list_messages(copy), strict=True):
        assert {**old, "id": new["id"], "published_at": new["published_at"]} == new
    assert "differs from 'stored'" in refusal("import", copy, messages=[{**exported[1], "payload": "AA=="}])
    assert "'properties' differs" in refusal("import", copy, messages=[{**exported[1], "properties": {"type": "new"}}])
    assert require_success("move", copy, to_origin=True)["messages"] == 1
    assert [message.subject for message in proton_connect().take(queue_address(origin))] == ["s"]


def test_an_invalid_line_refuses_the_whole_import(channel, declare):
    queue = declare()
    for line in [7, {}, {"payload": "x", "payload_bytes": 2}, {"payload": "x", "routing_key": "k" * 256},
                 {"payload": "x", "properties": {"expiration": "soon"}}, {"stored": "?"},
                 {"stored": base64.b64encode(b"\1\5a").decode()}]:
        assert refusal("import", queue, first=10, messages=[{"payload": "good"}, line]).startswith("line 11: ")
    assert require_success("import", queue, messages=[{"payload": "by hand"}]) == {"messages": 1}
    assert [(message["routing_key"], message["payload"]) for message in list_messages(queue)] == [(queue, "by hand")]


def test_a_job_is_cancelled_by_its_key(channel, declare, management):
    queue = declare(message_deduplication=True)
    publish(channel, queue, b"a", headers={"x-deduplication-header": "a"})
    publish(channel, queue, b"b", headers={"x-deduplication-header": "b", **DELAYED_PROPERTIES["headers"]})
    for key in "ab":
        for node, dry_run, found in [(1, "true", 1), (2, "true", 1), (3, "false", 1), (1, "false", 0), (2, "true", 0)]:
            path = f"queues/%2F/{queue}/messages?key={key}&dry_run={dry_run}"
            assert management(node).ask("DELETE", path) == (200, {"messages": found})
    assert list_messages(queue) == list_messages(queue, "delayed") == []
    assert "x-message-deduplication" in refusal("delete", declare(), key="a")


@pytest.mark.long
def test_an_alarm_stops_moves_and_imports_but_not_deletions(node):
    # Both nodes have the same data directory.
    member = f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}"
    before = node(member)
    channel = confirming(before.connect())
    for queue in "ab":
        channel.queue_declare(queue, durable=True)
    publish(channel, "a", b"x")
    before.stop()
    api = Management(node(member, "disk_free_limit.absolute=1PB").http)
    wait_for(lambda: api.ask("GET", "health/checks/local-alarms")[0] == 503)
    for route, body in [("move", {"destination": "b"}), ("import", {"messages": [{"payload": "y"}]})]:
        status, answer = api.ask("POST", f"queues/%2F/a/messages/{route}", body)
        assert status == 503 and "low on disk" in answer["reason"]
    assert api.ask("DELETE", "queues/%2F/a/messages", {"all": True})[1]["messages"] == 1


def test_import_needs_the_topic_permission_for_cc_keys(declare, user, name):
    queue, writer = declare(), user(read="^$", write=".*")
    rights = {"exchange": "amq.topic", "write": "^own", "read": "^$"}
    assert GUEST.ask("PUT", f"topic-permissions/%2F/{name}", rights)[0] < 300
    for key, status in [("own.b", 200), ("other", 401)]:
        line = {"payload": "x", "exchange": "amq.topic", "routing_key": "own", "properties": {"headers": {"CC": [key]}}}
        assert queue_request("import", queue, by=writer, messages=[line])[0] == status


@pytest.mark.parametrize("limit", ["max_length", "max_length_bytes"])
def test_no_route_makes_a_full_queue_drop_messages(channel, declare, limit):
    source, target = declare(5), declare(**{limit: 2})
    for route, body in [("import", {"messages": list_messages(source)}), ("move", {"destination": target})]:
        status, answer = GUEST.ask("POST", f"queues/%2F/{source if route == 'move' else target}/messages/{route}", body)
        assert status == 400 and "is full" in answer["reason"]
        assert drain_bodies(channel, target) == [b"0", b"1"]
    assert GUEST.ask("POST", f"queues/%2F/{source}/move", {"destination": target})[0] in (404, 405)
    assert drain_bodies(channel, source) == [b"2", b"3", b"4"]


def test_move_skips_expired_and_unreadable_messages(channel, declare):
    source, target = declare(1), declare()
    publish(channel, source, b"expired", expiration="0")
    assert require_success("move", source, destination=target)["messages"] == 1
    require_success("import", source, messages=[{"payload": "a"}, unknown_format(99), {"payload": "b"}])
    assert "cannot be read" in require_success("move", source, destination=target)["notes"][0]
    assert drain_bodies(channel, target) == [b"0", b"a", b"b"]


def unknown_format(number):
    return {"stored": base64.b64encode(bytes([0, 0, number, 1, 2, 3])).decode()}


def test_import_refuses_stream_records_an_id_without_first_and_too_many_addresses(declare, user):
    queue, stream = declare(), declare(queue_type="stream")
    for target, number in [(queue, 1), (queue, 2), (queue, 3), (stream, 1), (stream, 99)]:
        assert f"format {number}" in refusal("import", target, messages=[unknown_format(number)])
    assert "needs 'first'" in refusal("import", queue, id="7", messages=[{"payload": "x"}])
    lines = [{"payload": "x", "properties": {"headers": {"CC": [f"{line}.{key}" for key in range(1_000)]}}}
             for line in range(20)]
    assert "different addresses" in refusal("import", queue, by=user(read="^$", write=".*"), messages=lines)
