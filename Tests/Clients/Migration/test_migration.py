"""`warren migrate` against a real RabbitMQ.

MIGRATION_NODES (of RabbitMQ), MIGRATION_QUEUES and MIGRATION_MESSAGES set the size of the test under load. Run it with
`pytest -s` to see what was lost and duplicated, and how long the migration took.
"""
import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import threading
import time

import pika
import pytest

from migrations import ALL_PERMISSIONS, MESSAGE_COUNT, PASSWORD, TIMEOUT, Migration
from peers import RabbitMQCluster, quote

NODES = int(os.environ.get("MIGRATION_NODES", "1"))
QUEUES = int(os.environ.get("MIGRATION_QUEUES", "6"))


@pytest.fixture
def migration(rabbitmq, warren_cluster, name, tmp_path):
    with contextlib.closing(Migration(rabbitmq, warren_cluster(), name, tmp_path)) as one:
        yield one


def definitions(broker, vhost):
    document = broker.get(f"definitions/{vhost}")
    sections = ("queues", "exchanges", "bindings", "policies", "parameters")
    return {section: sorted(json.dumps(item, sort_keys=True) for item in document[section]) for section in sections}


def test_check_changes_nothing_and_reports_the_differences(migration):
    rabbit, warren, vhost = migration.source, migration.target[0], migration.name
    rabbit.declare("orders", vhost=vhost)
    rabbit.declare("events", {"x-queue-type": "stream"}, vhost)
    rabbit.put(f"queues/{vhost}/replies", {"durable": True, "auto_delete": True})
    rabbit.put(f"policies/{vhost}/lazy", {"pattern": "^lazy", "definition": {"queue-version": 2}})
    before = warren.get("definitions"), definitions(rabbit, vhost)

    report = json.loads(migration.run("--check", "--format", "json", "--stream-client", "reader"))
    found = {finding["code"]: finding["objects"] for finding in report["findings"]}
    assert found["copied-streams"] == [f"queue 'events' in vhost '{vhost}'"]
    assert found["temporary-queues"] == [f"queue 'replies' in vhost '{vhost}'"]
    assert "queue-version has no effect" in found["no-effect"][0]
    assert (report["queues"], report["amqp_addresses"]) == (1, [f"amqp://127.0.0.1:{rabbit.amqp}"])

    assert "own-amqp-address" in migration.run("--from-amqp", f"amqp://127.0.0.1:{warren.amqp}", status=1)
    rabbit.put(f"permissions/{vhost}/{vhost}", {**ALL_PERMISSIONS, "read": "^events$"})
    assert f"user '{vhost}': queue 'orders'" in migration.run("--check", status=1)
    assert "The migration is blocked" in migration.run("--skip-unsupported", status=1)
    assert (warren.get("definitions"), definitions(rabbit, vhost)) == before


def test_mistaken_addresses_are_refused_without_printing_the_password(migration):
    rabbit, warren = migration.source, migration.target[0]
    assert "--node must name the Warren cluster" in migration.run("--node", f"127.0.0.1:{rabbit.http}", status=1)
    assert "names a Warren cluster" in migration.run(
        "--from", f"http://guest:guest@127.0.0.1:{warren.http}", status=1)
    assert "password" in migration.run(
        "--from", f"http://{migration.name}:s3cret@127.0.0.1:{rabbit.http}", status=1)
    assert "--from must be" in migration.run("--from", f"amqp://user:{quote(PASSWORD)}@127.0.0.1", status=64)


def test_definitions_are_kept_and_queues_are_moved_when_that_is_safe(migration):
    rabbit, warren, vhost = migration.source, migration.target[0], migration.name
    rabbit.put(f"queues/{vhost}/plain", {"durable": True})
    rabbit.put(f"queues/{vhost}/replies", {"durable": True, "auto_delete": True})
    rabbit.put(f"queues/{vhost}/expiring", {"durable": True, "arguments": {"x-expires": 3600000}})
    rabbit.put(f"exchanges/{vhost}/inner", {"type": "fanout", "internal": True})
    rabbit.require("POST", f"bindings/{vhost}/e/inner/q/plain", {})
    rabbit.put(f"parameters/federation-upstream/{vhost}/old", {"value": {"uri": rabbit.uri(login="guest:s3cret")}})
    for queue in ("plain", "replies", "expiring"):
        rabbit.publish(queue, [b"1", b"2"], vhost=vhost, user_id="guest")

    process = migration.start("--max-shovels", "1")
    assert [body for _, _, body in migration.wait(
        lambda: migration.shovels() and warren.take("plain", 2, vhost))] == [b"1", b"2"]
    migration.wait(lambda: "waits for a consumer" in migration.output())
    assert warren.get(f"vhosts/{vhost}")["default_queue_type"] == "classic"
    assert {one["name"]: one["type"] for one in warren.get(f"queues/{vhost}")} == {
        "plain": "classic", "expiring": "classic"}
    assert [one["destination"] for one in warren.get(f"exchanges/{vhost}/inner/bindings/source")] == ["plain"]
    assert warren.get(f"parameters/federation-upstream/{vhost}/old")["paused"]
    assert warren.get("cluster-name")["name"] != rabbit.get("cluster-name")["name"]

    # This queue appears later, and needs the only shovel.
    rabbit.declare("late", vhost=vhost)
    rabbit.publish("late", [b"3"], vhost=vhost)
    migration.wait(lambda: warren.depth("late", vhost) == 1)
    process.kill()
    assert "RabbitMQ is not drained" in migration.run("--finish", status=1)
    assert migration.shovels()

    before = definitions(rabbit, vhost)
    with rabbit.connect(vhost):
        migration.wait(lambda: rabbit.get(f"queues/{vhost}/replies").get("messages") == 2)
        migration.start()
        assert len(warren.take("expiring", 2, vhost, TIMEOUT)) == 2
        assert migration.result() == 0, migration.output()
    end = migration.output().partition("RabbitMQ is drained")[2]
    assert f"user 'guest' from 127.0.0.1 in vhost '{vhost}'" in end and f"user '{vhost}'" not in end
    assert f"queue 'replies' in vhost '{vhost}' (auto-delete, messages: 2)" in end

    assert "Removed 3 shovels" in migration.run("--finish", "--force")
    assert (definitions(rabbit, vhost), rabbit.depth("replies", vhost)) == (before, 2)


def test_a_retry_queue_still_dead_letters_with_the_original_key(migration):
    rabbit, warren, vhost = migration.source, migration.target[0], migration.name
    rabbit.declare("jobs", vhost=vhost)
    rabbit.declare("retry", {"x-dead-letter-exchange": "amq.direct"}, vhost)
    rabbit.require("POST", f"bindings/{vhost}/e/amq.direct/q/jobs", {"routing_key": "job"})
    rabbit.require("POST", f"bindings/{vhost}/e/amq.fanout/q/retry", {})
    rabbit.publish("job", [b"again"], "amq.fanout", vhost)
    migration.start()
    migration.wait(lambda: migration.shovels() and warren.depth("retry", vhost))
    with warren.channel(vhost) as channel:
        method, _, _ = channel.basic_get("retry")
        assert (method.exchange, method.routing_key) == ("amq.fanout", "job")
        channel.basic_reject(method.delivery_tag, requeue=False)
    assert [body for _, _, body in warren.take("jobs", 1, vhost)] == [b"again"]


class Clients:
    """Publishers and consumers that run in threads, and record what they publish and receive."""

    def __init__(self, vhost):
        self.vhost = vhost
        self.pool = concurrent.futures.ThreadPoolExecutor(4)
        self.running = {}
        self.numbers = itertools.count()
        self.confirmed = []
        self.received = {"rabbitmq": [], "warren": []}

    def start(self, role, work, *arguments):
        stop = threading.Event()
        self.running[role] = stop, self.pool.submit(work, stop, *arguments)

    def stop(self, role):
        stop, future = self.running.pop(role)
        stop.set()
        future.result()

    def close(self):
        for stop, _ in self.running.values():
            stop.set()
        self.pool.shutdown()

    def publish(self, stop, broker, queues):
        with broker.channel(self.vhost) as channel:
            channel.confirm_delivery()
            while not stop.wait(0.005):
                number = next(self.numbers)
                queue = queues[number % len(queues)]
                body = f"{queue} live {number}".encode()
                channel.basic_publish("tasks", queue, body, pika.BasicProperties(delivery_mode=2), mandatory=True)
                self.confirmed.append(body)

    def consume(self, stop, broker, queues, side, prefetch, pause):
        def receive(channel, method, _, body):
            self.received[side].append(body)
            channel.basic_ack(method.delivery_tag)

        with broker.channel(self.vhost) as channel:
            channel.basic_qos(prefetch_count=prefetch)
            for queue in queues:
                channel.basic_consume(queue, receive)
            while not stop.wait(pause):
                channel.connection.process_data_events(0.05)

    def all_received(self):
        return self.received["rabbitmq"] + self.received["warren"]


@pytest.fixture
def source(request, tmp_path):
    if NODES == 1:
        yield request.getfixturevalue("rabbitmq")
        return
    with RabbitMQCluster(tmp_path, NODES) as cluster:
        yield cluster[0]


def count_overtaken(bodies, queues):
    """Counts the backlog messages of these queues that first arrived after a later one."""
    latest, overtaken = dict.fromkeys(queues, -1), 0
    for queue, kind, number in (body.decode().split() for body in dict.fromkeys(bodies)):
        if kind == "backlog" and queue in latest:
            overtaken += int(number) < latest[queue]
            latest[queue] = max(latest[queue], int(number))
    return overtaken


def test_nothing_is_lost_under_load_when_the_command_and_a_node_are_killed(source, warren_cluster, name, tmp_path):
    target = warren_cluster(3)
    survivor = target[2]
    queues = [f"q{number}" for number in range(QUEUES)]
    with contextlib.closing(Migration(source, target, name, tmp_path)) as migration, \
            contextlib.closing(Clients(name)) as clients:
        source.put(f"exchanges/{name}/tasks", {"type": "direct", "durable": True})
        backlog = []
        for number, queue in enumerate(queues):
            source.declare(queue, {"x-queue-type": "classic" if number % 2 else "quorum"}, name)
            source.require("POST", f"bindings/{name}/e/tasks/q/{queue}", {"routing_key": queue})
            bodies = [f"{queue} backlog {index}".encode() for index in range(MESSAGE_COUNT // QUEUES)]
            source.publish(queue, bodies, "tasks", name)
            backlog += bodies
        # A consumer that leaves RabbitMQ requeues its messages, so the order is checked in the other queues.
        shared_queues, ordered_queues = queues[:QUEUES // 3], queues[QUEUES // 3:]
        clients.start("publisher", clients.publish, source, queues)
        clients.start("old consumer", clients.consume, source, shared_queues, "rabbitmq", 1, 0.02)

        migration.run("--definitions-only")
        migration.wait(lambda: survivor.ask("GET", f"queues/{name}/{queues[-1]}")[0] == 200)
        clients.start("new consumer", clients.consume, survivor, queues, "warren", 200, 0)
        began = time.monotonic()
        command = migration.start()
        migration.wait(lambda: migration.shovels(survivor))
        command.kill()

        def busiest_node():
            shovels = migration.shovels(survivor).values()
            runners = [one["node"] for one in shovels if one["state"] == "running"]
            moved_count = sum(one.get("forwarded", 0) for one in shovels)
            if len(runners) == QUEUES and moved_count >= MESSAGE_COUNT // 5:
                return max(target.nodes[:2], key=lambda node: runners.count(node.name))
            return None

        # A busy machine may pause the publisher for longer than the quiet period, which would end the command. It also
        # delays RabbitMQ's statistics, and `--finish` would mistake a late update for an active publisher.
        migration.start("--follow", "--quiet-period", "8")
        victim = migration.wait(busiest_node)
        victim.kill()
        remaining = sum(source.depth(queue, name) for queue in queues)
        count = len(clients.confirmed)
        migration.wait(lambda: len(clients.confirmed) > count + 100)
        victim.start()
        clients.stop("old consumer")
        migration.wait(lambda: not any(source.depth(queue, name) > 100 for queue in queues))
        clients.stop("publisher")
        clients.start("publisher", clients.publish, survivor, queues)
        output_offset = len(migration.output())
        migration.wait(lambda: "RabbitMQ is drained" in migration.output()[output_offset:])
        seconds = time.monotonic() - began
        migration.processes[-1].kill()

        assert f"Removed {QUEUES} shovels" in migration.run("--finish")
        assert [source.depth(queue, name) for queue in queues] == [0] * QUEUES
        clients.stop("publisher")
        # A queue delivers in order, so all its messages have arrived once its last message has.
        ends = {f"{queue} end 0".encode() for queue in queues}
        for end in ends:
            survivor.publish(end.split()[0].decode(), [end], vhost=name)
        migration.wait(lambda: ends.issubset(clients.received["warren"]))
        clients.stop("new consumer")

    counts = collections.Counter(clients.all_received())
    lost_count = sum(body not in counts for body in backlog + clients.confirmed)
    duplicates = counts.total() - len(counts)
    overtaken = count_overtaken(clients.received["warren"], ordered_queues)
    print(
        f"\n{len(backlog)} backlog and {len(clients.confirmed)} live messages in {QUEUES} queues, {remaining} still on "
        f"RabbitMQ when the node was killed: {lost_count} lost, {duplicates} duplicates, {overtaken} out of order, "
        f"drained after {seconds:.1f} s")
    assert (lost_count, overtaken) == (0, 0)
