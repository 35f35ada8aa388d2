"""Message groups and delivery rates hold through failovers and with a large backlog. `pytest -s` shows the results."""
import collections
import contextlib
import dataclasses
import itertools
import math
import random
import subprocess
import threading
import time

import pika
import pytest

from channels import PERSISTENT, confirming
from cluster_state import leader, peak_memory
from conftest import discard_cluster
from local_cluster import NODES, amqp_port, ask, connect, run
from single import BINARY
from traffic import count, declare
from waiting import wait_for


@dataclasses.dataclass
class Attempt:
    key: int
    number: int
    began: float
    succeeded: bool
    ended: float = math.inf
    # With a prefetch count of 1, a lost connection leaves only its last delivery in doubt.
    is_in_doubt: bool = False


class Workers:
    """Consumers that are spread over the nodes. Each returns to its own node after a kill."""

    def __init__(self, queue, failure_rate=0):
        self.queue, self.failure_rate = queue, failure_rate
        self.attempts, self.done, self.kills, self.losses = [], set(), [], []
        # Work stops when this many messages are done, so that some are left for every kill.
        self.quota = math.inf
        self.stopped = threading.Event()

    @contextlib.contextmanager
    def running(self, consumers):
        threads = [threading.Thread(target=self.work, args=[number], daemon=True) for number in range(consumers)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.stopped.set()
            wait_for(lambda: not any(thread.is_alive() for thread in threads), what="the consumers to end")
        for node, opened, lost in self.losses:
            assert any(node == killed and began < lost and opened < ended for killed, began, ended in self.kills), (
                f"node {node} dropped a consumer without being killed")

    def work(self, number):
        node, rng = NODES[number % len(NODES)], random.Random(number)
        while not self.stopped.is_set():
            opened_at, last = time.monotonic(), None
            try:
                with connect(node) as connection:
                    channel = connection.channel()
                    channel.basic_qos(prefetch_count=1)
                    for method, properties, body in channel.consume(self.queue, inactivity_timeout=0.2):
                        if self.stopped.is_set():
                            return
                        if method:
                            last = self.process(properties.headers["key"], int(body), rng)
                            (channel.basic_ack if last.succeeded else channel.basic_reject)(method.delivery_tag)
            except (pika.exceptions.AMQPError, OSError):
                if last:
                    last.is_in_doubt = True
                    self.losses.append((node, opened_at, time.monotonic()))
                self.stopped.wait(0.1)

    def process(self, key, number, rng):
        attempt = Attempt(key, number, time.monotonic(), rng.random() >= self.failure_rate)
        self.attempts.append(attempt)
        time.sleep(rng.uniform(0, 0.02))
        while len(self.done) >= self.quota and not self.stopped.is_set():
            time.sleep(0.02)
        attempt.ended = time.monotonic()
        if attempt.succeeded:
            self.done.add((key, number))
        return attempt

    def kill_and_restart(self, node):
        began = time.monotonic()
        run("Cluster/node", node, "kill")
        self.kills.append((node, began, time.monotonic()))
        run("Cluster/node", node, "start")


@pytest.fixture
def filled_queue(cluster, request):
    """Declares a queue with `each` numbered messages for every key, and returns its name."""
    queue = request.node.originalname

    def fill(keys, each, arguments):
        declare(1, queue, arguments={"x-queue-type": "quorum", "x-delivery-limit": -1, **arguments})
        with connect(1) as connection:
            channel = connection.channel()
            for key, number in itertools.product(range(keys), range(each)):
                channel.basic_publish("", queue, str(number), pika.BasicProperties(headers={"key": key}))
            wait_for(lambda: count(1, queue) == keys * each, what="all messages")
        return queue

    yield fill
    with connect(1) as connection:
        connection.channel().queue_delete(queue)


def member_indexes(queue, name):
    return [member.get(name) for member in ask(f"queues/quorum/%2F/{queue}/status")]


# Keys are served in turn. A message could overtake another only if a consumer is idle or a retry outlasts a round.
@pytest.mark.parametrize("keys, each, kills, retry_ms", [
    (8, 50, 1, 20), pytest.param(1000, 20, 20, 1500, marks=pytest.mark.long)])
def test_keys_stay_in_order_through_failures_and_leader_kills(filled_queue, keys, each, kills, retry_ms):
    queue = filled_queue(keys, each, {
        "x-group-by": "header:key", "x-delayed-retry-type": "all", "x-delayed-retry-min": retry_ms})
    workers, per_kill = Workers(queue, failure_rate=0.05), keys * each // (kills + 1)
    workers.quota = 0
    with workers.running(20):
        for _ in range(kills):
            victim = leader(queue)
            workers.quota += per_kill
            wait_for(lambda: len(workers.done) >= workers.quota - 0.8 * per_kill, what="progress")
            workers.kill_and_restart(victim)
        workers.quota = math.inf
        wait_for(lambda: len(workers.done) == keys * each, 60, "all messages")
    attempts_by_key = collections.defaultdict(list)
    for attempt in sorted(workers.attempts, key=lambda attempt: attempt.began):
        if not attempt.is_in_doubt:
            attempts_by_key[attempt.key].append(attempt)
    failures = sum(not attempt.succeeded for attempt in workers.attempts)
    print(f"{keys} keys, {kills} kills: {len(workers.attempts)} deliveries, {failures} failures, "
          f"{len(workers.losses)} deliveries in doubt on killed nodes")
    assert failures > 0 and len(attempts_by_key) == keys
    for attempts in attempts_by_key.values():
        for earlier, later in itertools.pairwise(attempts):
            assert earlier.ended <= later.began, "a key was in progress twice"
            assert later.number >= earlier.number + earlier.succeeded, "a key was out of order"


@pytest.mark.long
def test_a_rate_holds_through_leader_kills_and_an_idle_queue_writes_nothing(filled_queue):
    burst = 10
    queue = filled_queue(1, 1000, {"x-delivery-rate": 10, "x-delivery-burst": burst})

    def writes_nothing():
        before = member_indexes(queue, "Last Log Index")
        time.sleep(2)
        return all(before) and member_indexes(queue, "Last Log Index") == before

    wait_for(writes_nothing, 10, "a backlog without consumers to write nothing")
    workers, began = Workers(queue), time.monotonic()
    with workers.running(10):
        for due in range(100, 600, 100):
            wait_for(lambda due=due: len(workers.attempts) >= due, what="progress")
            workers.kill_and_restart(leader(queue))
        wait_for(lambda: workers.attempts[-1].began > began + 60, what="a delivery after the minute")
        with connect(1) as connection:
            connection.channel().queue_purge(queue)
        wait_for(writes_nothing, 10, "an empty queue with consumers to write nothing")
    delivered = sum(attempt.began <= began + 60 for attempt in workers.attempts)
    print(f"{delivered} deliveries in a minute at a rate of 10 with a burst of {burst}, through five kills")
    assert abs(delivered - 600) <= burst


@pytest.fixture
def long_group(request, tmp_path):
    """A queue with five million messages of the key `key-0`, in a new cluster with a memory limit of 256 MiB."""
    settings = tmp_path / "limit.conf"
    settings.write_text("vm_memory_high_watermark.absolute = 256MiB\n")
    run("Cluster/up", "--fresh", "--config", settings)
    discard_cluster(request)
    load = "--keys 1 --consumers 0 --size 16 --window 5000 --seconds 600".split()
    with subprocess.Popen([BINARY, "bench", "--amqp", f"amqp://guest:guest@127.0.0.1:{amqp_port(1)}", *load]) as bench:
        try:
            queue = wait_for(lambda: ask("queues"), what="the queue")[0]["name"]
            wait_for(lambda: (count(1, queue) or 0) >= 5_000_000, 90, "the backlog",
                     describe=lambda: f"{count(1, queue)} messages")
        finally:
            # After a clean exit, the benchmark would delete the queue.
            bench.kill()
    return queue


def first_two_keys(queue):
    """Publishes a message whose key is the queue's name while the backlog's first message is in progress."""
    with connect(1, blocked_connection_timeout=20) as connection:
        channel = confirming(connection)
        channel.basic_qos(prefetch_count=10)
        deliveries = channel.consume(queue, inactivity_timeout=20)
        first = next(deliveries)[0]
        channel.basic_publish("", queue, b"", PERSISTENT)
        second = next(deliveries)[0]
        assert first and second
        channel.basic_ack(second.delivery_tag)
        return first.routing_key, second.routing_key


@pytest.mark.long
def test_new_key_is_delivered_ahead_of_five_million_messages_of_another_key(long_group):
    queue = long_group
    assert first_two_keys(queue) == ("key-0", queue)
    peak = max(map(peak_memory, NODES))
    killed_node, commit_index = leader(queue), max(index or 0 for index in member_indexes(queue, "Commit Index"))
    run("Cluster/node", killed_node, "kill")
    began = time.monotonic()
    run("Cluster/node", killed_node, "start")
    wait_for(lambda: all((index or 0) >= commit_index for index in member_indexes(queue, "Last Applied")),
             what="the replica")
    restart = time.monotonic() - began
    assert first_two_keys(queue) == ("key-0", queue)
    peak = max(peak, *map(peak_memory, NODES))
    print(f"{count(1, queue)} messages of one key: at most {peak >> 20} MiB on a node, restart in {restart:.2f} s")
    assert peak < 256 << 20
