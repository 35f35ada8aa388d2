"""The API, the metrics and `warren queue why` explain the waits of paused, limited and grouped queues."""
import time

import pika
import pytest

from api_users import User
from broker import x
from command_line import fine, warren
from conftest import process_until
from local_cluster import NODES, http_port
from scraping import scrape_port, total

GROUP_BY_TENANT = {"group_by": "header:tenant"}


class Queue:
    def __init__(self, api, connection, name):
        self.api, self.connection, self.name, self.path = api, connection, name, f"queues/%2F/{name}"
        self.channel = connection.channel()
        self.channel.confirm_delivery()

    def fill(self, keys, **settings):
        self.channel.queue_declare(self.name, durable=True, arguments={"x-queue-type": "quorum", **x(**settings)})
        for key in keys:
            self.channel.basic_publish("", self.name, b"", pika.BasicProperties(headers={"tenant": key}))

    def consume(self, count, **options):
        """Subscribes, and returns the delivery tags once there are `count`."""
        tags = []
        self.channel.basic_consume(self.name, lambda _, method, *__: tags.append(method.delivery_tag), **options)
        process_until(self.connection, lambda: len(tags) >= count)
        return tags

    def await_finding(self, cause, text, api=None):
        def is_found():
            findings = {one["cause"]: one["sentence"] for one in (api or self.api).get(self.path + "/why")["findings"]}
            return text in findings.get(cause, "") and not findings.keys() & {"slow_consumer", "draining"}
        self.api.wait(is_found)

    def await_fields(self, **fields):
        self.api.wait(lambda: fields.items() <= self.api.get(self.path).items())

    def await_metric(self, metric, value):
        page = f"metrics/detailed?family=work_queue_metrics&queue={self.name}"
        self.api.wait(lambda: sum(total(scrape_port(http_port(node), page)[0], metric) for node in NODES) == value)


@pytest.fixture
def queue(api, connect, name):
    queue = Queue(api, connect(), name)
    yield queue
    api.delete(queue.path)


def test_paused_queue_is_shown_in_the_api_metrics_and_listing(api, queue):
    queue.fill("a" * 12)
    assert api.put(queue.path + "/pause", {}) < 300
    queue.consume(0)
    queue.await_fields(state="running", paused=True, paused_until=None, consumers=1)
    queue.await_finding("paused", "until it is resumed, and 12 messages are waiting")
    queue.await_metric("warren_queue_paused", 1)
    api.wait(lambda: any({queue.name, "paused"} <= set(line.split()) for line in fine("queue", "list").splitlines()))
    until = int(time.time() + 3_600) * 1_000
    assert api.put(queue.path + "/pause", {"until": until}) < 300
    queue.await_fields(paused=True, paused_until=until)
    assert api.put(queue.path + "/resume", {}) < 300
    queue.await_fields(paused=False, paused_until=None)


@pytest.mark.parametrize(("cause", "settings", "text"), [
    ("delivery_rate", {"delivery_rate": 1, "delivery_rate_interval": 600_000}, "delivery-rate of 1 per 600 s"),
    ("max_unacknowledged", {"max_unacknowledged": 1}, "max-unacknowledged 1, so 11 messages are waiting"),
    ("group_concurrency", GROUP_BY_TENANT, "(group-concurrency 1): 'a' (11 waiting)"),
    ("group_rate",
     {**GROUP_BY_TENANT, "group_concurrency": -1, "group_delivery_rate": 1, "delivery_rate_interval": 600_000},
     "of 1 per 600 s: 'a' (11 waiting)")])
def test_a_limit_is_not_blamed_on_the_consumer(queue, cause, settings, text):
    queue.fill("a" * 12, **settings)
    queue.consume(1)
    queue.await_finding(cause, text)


@pytest.mark.parametrize(("cause", "settings", "text"), [
    ("group_full", {**GROUP_BY_TENANT, "group_max_length": 9}, "group-max-length 9: 'a' (9 waiting)"),
    ("longest_groups", GROUP_BY_TENANT, "2 groups. The longest: 'a' (9 waiting), 'b' (2 waiting)"),
    ("no_group_key", {"group_by": "header:Tenant"}, "lack the key of group-by 'header:Tenant'"),
    ("no_group_key", {"group_concurrency": 2}, "ignores group-concurrency")])
def test_the_groups_of_a_backlog_are_described(queue, cause, settings, text):
    queue.fill("bb" + "a" * 9, **settings)
    queue.await_finding(cause, text)


def test_group_waiting_for_a_retry_is_reported(queue):
    queue.fill("a" * 12, **GROUP_BY_TENANT, delayed_retry_type="all", delayed_retry_min=600_000)
    queue.channel.basic_reject(queue.consume(1)[0])
    queue.await_finding("group_retry", "'a' (11 waiting)")


def test_every_node_reports_a_parked_group(management, queue):
    queue.fill(["acme\x1b" + "x" * 500] * 12, **GROUP_BY_TENANT, delivery_limit=0, quorum_initial_group_size=1)
    queue.channel.basic_reject(queue.consume(1)[0])
    queue.await_fields(groups=1, groups_eligible=0, groups_parked=1, messages_blocked=11)
    queue.await_metric("warren_queue_groups_parked", 1)
    group_description = f"'acme\ufffd{'x' * 55}…' (11 waiting)"
    for node in NODES:
        queue.api.wait(lambda node=node: management(node).ask("GET", queue.path)[0] == 200)
        queue.await_finding("group_parked", group_description, management(node))
    queue.api.wait(lambda: group_description in warren("queue", "why", queue.name)[1])


def test_group_keys_are_shown_only_with_read_permission(api, queue, name):
    queue.fill(["secret"] * 12, **GROUP_BY_TENANT)
    assert api.put(f"users/{name}", {"password": "p", "tags": "monitoring"}) < 300
    try:
        for read, shown in [("^$", ": one group (12 waiting)"), (".*", ": 'secret' (12 waiting)")]:
            assert api.put(f"permissions/%2F/{name}", {"configure": ".*", "write": ".*", "read": read}) < 300
            api.wait(lambda shown=shown: shown in str(User(name).ask("GET", queue.path + "/why")))
    finally:
        api.delete(f"users/{name}")
