"""A delayed-message exchange also delivers a message to queues that are bound during its delay."""
import subprocess

import pika
import pytest
from broker import Management
from channels import confirming, drain_bodies
from peers import WarrenCluster
from single import BINARY
from waiting import wait_for

pytest_plugins = ["mqtt_clients"]

DELAY_QUEUE = "amq.delayed-messages"
DELAY = 3_000
HOUR = 3_600_000


@pytest.fixture
def channel(mqtt_vhost):
    with mqtt_vhost.cluster[0].connect(mqtt_vhost.vhost) as connection:
        channel = confirming(connection)
        declare(channel, "later")
        yield channel


def declare(channel, exchange, kind="direct", **options):
    channel.exchange_declare(exchange, "x-delayed-message", durable=True, arguments={"x-delayed-type": kind}, **options)


def bind(channel, queue, exchange="later", **options):
    channel.queue_declare(queue, **(options or {"durable": True}))
    channel.queue_bind(queue, exchange, "k")


def schedule(channel, body, exchange="later", delay=DELAY, mandatory=False, headers=None, **properties):
    properties = pika.BasicProperties(headers={"x-delay": delay, **(headers or {})}, **properties)
    channel.basic_publish(exchange, "k", body, properties, mandatory)


def await_forwarding(node, vhost):
    def is_empty(state):
        return node.get(f"queues/{vhost}/{DELAY_QUEUE}/messages?state={state}")["total"] == 0
    wait_for(lambda: is_empty("delayed") and is_empty("parked"), 60)


def test_resubscribed_queue_gets_the_delayed_message_and_no_queue_gets_it_twice(mqtt_vhost, channel):
    temporary = {
        "exclusive": {"exclusive": True}, "auto-delete": {"auto_delete": True, "durable": True},
        "expiring": {"durable": True, "arguments": {"x-expires": HOUR}}}
    for name, options in temporary.items():
        declare(channel, name, auto_delete=True)
        bind(channel, name, name, **options)
    channel.exchange_declare("events", "fanout")
    channel.exchange_bind("events", "later", "k")
    bind(channel, "durable")
    for name in "stays", "restarts":
        bind(channel, name, "events", exclusive=True)
    for name, options in temporary.items():
        schedule(channel, name, name)
        channel.queue_delete(name)
        declare(channel, name, auto_delete=True)
        bind(channel, name, name, **options)
    schedule(channel, "event", expiration="60000", priority=3)
    channel.queue_delete("restarts")
    bind(channel, "restarts", "events", exclusive=True)
    method, properties, body = wait_for(lambda: (got := channel.basic_get("restarts", auto_ack=True))[0] and got)
    assert (method.exchange, method.routing_key, body) == ("later", "k", b"event")
    assert (properties.headers, properties.expiration, properties.priority) == ({"x-delay": -DELAY}, "60000", 3)
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    for name in [*temporary, "durable", "stays"]:
        assert wait_for(
            lambda name=name: drain_bodies(channel, name)) == [name.encode() if name in temporary else b"event"]


def test_unroutable_delayed_message_reaches_a_queue_that_is_bound_later(mqtt_vhost, channel):
    mqtt_vhost.put(f"vhost-limits/{mqtt_vhost.vhost}/max-queues", {"value": 2})
    mqtt_vhost.put(f"policies/{mqtt_vhost.vhost}/all", {"pattern": "^amq", "definition": {"max-length": 0}})
    bind(channel, "other", "amq.direct")
    channel.exchange_bind("later", "amq.direct", "k")
    schedule(channel, "at once", delay=0)
    schedule(channel, "confirmed")
    schedule(channel, "onward", "amq.direct")
    with pytest.raises(pika.exceptions.UnroutableError):
        schedule(channel, "returned", mandatory=True)
    transaction = channel.connection.channel()
    transaction.tx_select()
    schedule(transaction, "committed")
    transaction.tx_commit()
    bind(channel, "q")
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert drain_bodies(channel, "q") == [b"confirmed", b"onward", b"returned", b"committed"]
    assert drain_bodies(channel, "other") == [b"onward"]


@pytest.mark.parametrize("options", [{"exclusive": True}, {}])
def test_random_exchange_routes_each_delayed_message_only_once(mqtt_vhost, channel, options):
    channel.exchange_declare("random", "x-random")
    channel.exchange_bind("random", "later", "k")
    for name in "ab":
        bind(channel, name, "random", **options)
    channel.exchange_declare("second", "x-random")
    channel.exchange_bind("second", "later", "k")
    bind(channel, "monitor", "second", exclusive=True)
    for _ in range(20):
        schedule(channel, "m", delay=1_000)
    channel.queue_delete("monitor")
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert sum(channel.queue_purge(name).method.message_count for name in "ab") == 20


def test_forwarded_message_neither_replaces_a_newer_job_nor_repeats_a_publishing_id(mqtt_vhost, channel):
    job, publisher_headers = {"x-deduplication-header": "a"}, {"x-publisher-name": "p", "x-publishing-id": 7}
    for body, headers in ("old", job), ("cancel", {**job, "x-cancel": True}), ("numbered", publisher_headers):
        schedule(channel, body, headers=headers)
    bind(channel, "q", durable=True, arguments={"x-message-deduplication": True, "x-deduplication-action": "replace"})
    for body, headers in ("new", job), ("numbered", publisher_headers):
        schedule(channel, body, delay=0, headers=headers)
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert drain_bodies(channel, "q") == [b"new", b"numbered", b"old"]


def test_an_alternate_exchange_neither_prevents_nor_repeats_a_delivery(mqtt_vhost, channel):
    mqtt_vhost.put(
        f"policies/{mqtt_vhost.vhost}/p", {"pattern": "^later$", "definition": {"alternate-exchange": "amq.fanout"}})
    bind(channel, "unrouted", "amq.fanout")
    bind(channel, "q", exclusive=True)
    schedule(channel, "bound", delay=500)
    channel.queue_unbind("q", "later", "k")
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    schedule(channel, "away")
    channel.queue_bind("q", "later", "k")
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert drain_bodies(channel, "q") == [b"bound", b"away"]
    assert wait_for(lambda: drain_bodies(channel, "unrouted")) == [b"away"]


@pytest.mark.parametrize("keeps, copies", [(None, 4), (False, 1), ("false", 1)])
def test_keep_returned_argument_decides_whether_returned_messages_are_kept(mqtt_vhost, channel, keeps, copies):
    arguments = {"x-delayed-type": "direct"} | ({} if keeps is None else {"x-delayed-keep-returned": keeps})
    channel.exchange_declare("jobs", "x-delayed-message", durable=True, arguments=arguments)
    schedule(channel, "not mandatory", "jobs")
    for _ in range(3):
        with pytest.raises(pika.exceptions.UnroutableError):
            schedule(channel, "job", "jobs", mandatory=True)
    bind(channel, "q", "jobs")
    schedule(channel, "job", "jobs", delay=1, mandatory=True)
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert sorted(drain_bodies(channel, "q")) == [b"job"] * copies + [b"not mandatory"]
    lines = [line for line in mqtt_vhost.cluster[0].log().splitlines() if "x-delayed-keep-returned" in line]
    assert sum(mqtt_vhost.vhost in line and "jobs" in line for line in lines) == (keeps is None)


def test_a_stream_gets_a_message_only_when_it_is_due(mqtt_vhost, channel):
    bind(channel, "log", durable=True, arguments={"x-queue-type": "stream"})
    bind(channel, "q")
    for body, delay in ("next hour", HOUR), ("soon", 500), ("now", 0):
        schedule(channel, body, delay=delay)
    channel.basic_qos(prefetch_count=10)
    records = channel.consume("log", arguments={"x-stream-offset": "first"}, inactivity_timeout=30)
    assert {next(records)[2], next(records)[2]} == {b"now", b"soon"}
    assert wait_for(lambda: channel.queue_declare("q", passive=True).method.message_count == 2)


def test_redeclared_queue_gets_the_delayed_message(mqtt_vhost, channel):
    bind(channel, "mail")
    bind(channel, "monitor", exclusive=True)
    schedule(channel, "m")
    channel.queue_delete("mail")
    bind(channel, "mail")
    await_forwarding(mqtt_vhost.cluster[0], mqtt_vhost.vhost)
    assert drain_bodies(channel, "mail") == [b"m"]


@pytest.mark.parametrize("tag, is_listed", [("management", False), ("policymaker", False), ("monitoring", True)])
def test_only_monitoring_users_see_the_delay_queue(mqtt_vhost, channel, tag, is_listed):
    schedule(channel, "m", delay=HOUR)
    mqtt_vhost.add_user(tag)
    mqtt_vhost.put(f"users/{tag}", {"password": "guest", "tags": tag})
    api = Management(f"127.0.0.1:{mqtt_vhost.cluster[0].http}", tag)
    for path in "queues", f"queues/{mqtt_vhost.vhost}":
        assert ((mqtt_vhost.vhost, DELAY_QUEUE) in [(one["vhost"], one["name"]) for one in api.get(path)]) == is_listed
    assert api.get(f"bindings/{mqtt_vhost.vhost}") == []


def test_routing_to_durable_queues_only_does_not_create_the_delay_queue(mqtt_vhost, channel):
    bind(channel, "q")
    schedule(channel, "m", delay=HOUR)
    assert [queue["name"] for queue in mqtt_vhost.cluster[0].get(f"queues/{mqtt_vhost.vhost}")] == ["q"]
    assert channel.queue_purge("q").method.message_count == 1


def test_clients_cannot_modify_the_delay_queue(mqtt_vhost, channel):
    schedule(channel, "m", delay=HOUR)
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("", DELAY_QUEUE, "forged", mandatory=True)
    bind(channel, "q")
    assert mqtt_vhost.cluster[
        0].ask("POST", f"queues/{mqtt_vhost.vhost}/q/messages/move", {"destination": DELAY_QUEUE})[0] == 400
    requeue = f"queues/{mqtt_vhost.vhost}/{DELAY_QUEUE}/messages/requeue"
    assert mqtt_vhost.cluster[0].ask("POST", requeue, {"state": "delayed", "all": True})[0] == 400
    mqtt_vhost.add_user("ordinary")
    with pika.BlockingConnection(
            pika.URLParameters(mqtt_vhost.cluster[0].uri(mqtt_vhost.vhost, login="ordinary:guest"))) as other:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
            other.channel().queue_purge(DELAY_QUEUE)


@pytest.mark.long
def test_scheduled_messages_survive_a_kill_and_a_restore(tmp_path):
    with WarrenCluster(tmp_path, 3, name="old") as old, WarrenCluster(tmp_path, name="new") as new:
        with old[0].connect() as connection:
            channel = confirming(connection)
            declare(channel, "later")
            bind(channel, "durable", durable=True, arguments={"x-expires": HOUR})
            bind(channel, "lasting")
            bind(channel, "gone", exclusive=True)
            schedule(channel, "m", delay=15_000)
        for verb, node in ("backup", old[0]), ("restore", new[0]):
            subprocess.run([BINARY, verb, tmp_path / "file", f"--node=127.0.0.1:{node.http}"], timeout=60, check=True)
        old[0].kill()
        with old[1].channel() as first, new[0].channel() as second:
            for channel in first, second:
                bind(channel, "new", exclusive=True)
            for channel, node in (first, old[1]), (second, new[0]):
                await_forwarding(node, "%2F")
                assert drain_bodies(
                    channel, "new") == wait_for(lambda channel=channel: drain_bodies(channel, "durable")) == [b"m"]
                assert wait_for(lambda channel=channel: drain_bodies(channel, "lasting")) == [b"m"]
