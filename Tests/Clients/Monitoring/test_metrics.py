"""What Prometheus scrapes: the names that RabbitMQ's public dashboards ask for, with values that are true."""
import subprocess
import urllib.request

import pika
import pytest

from conftest import Management, process_until, take
from debian_packages import program
from local_cluster import NODES, http_port
from scraping import open_page, scrape_port, total

# By the two Grafana dashboards of RabbitMQ: Overview, and Quorum Queues Raft.
GAUGES = """
    build_info identity_info erlang_uptime_seconds process_resident_memory_bytes resident_memory_limit_bytes
    disk_space_available_bytes disk_space_available_limit_bytes process_open_fds process_max_fds queue_messages_ready
    queue_messages_unacked global_publishers global_consumers queues channels connections alarms_memory_used_watermark
    alarms_free_disk_space_watermark raft_term raft_commit_index raft_last_written_index raft_last_applied
    raft_snapshot_index raft_max_commit_latency_seconds raft_log_commit_index raft_log_last_written_index
    raft_log_snapshot_index""".split()
COUNTERS = """
    global_messages_received global_messages_received_confirm global_messages_routed global_messages_confirmed
    global_messages_unroutable_dropped global_messages_unroutable_returned global_messages_delivered
    global_messages_delivered_consume_auto_ack global_messages_delivered_consume_manual_ack
    global_messages_delivered_get_auto_ack global_messages_delivered_get_manual_ack global_messages_get_empty
    global_messages_redelivered global_messages_acknowledged queues_declared queues_created queues_deleted
    channels_opened channels_closed connections_opened connections_closed""".split()


def scrape(node, path="metrics"):
    return scrape_port(http_port(node), path)


@pytest.mark.parametrize("path", ["metrics", "metrics/per-object"])
def test_the_dashboards_find_their_names(connect, name, path):
    connect().channel().queue_declare(name, durable=True)
    # Only the leader tells of a queue: there is one in a moment.
    types = Management.wait(lambda: next(
        (found for node in NODES if "rabbitmq_queue_messages_ready" in (found := scrape(node, path)[1])), None))
    missing = [one for one in GAUGES if types.get("rabbitmq_" + one) != "gauge"]
    if path == "metrics/per-object":
        missing.remove("raft_max_commit_latency_seconds")
    missing += [one for one in COUNTERS if types.get(f"rabbitmq_{one}_total") != "counter"]
    assert not missing
    assert types["rabbitmq_message_size_bytes"] == "histogram"
    connect().channel().queue_delete(name)


@pytest.fixture(scope="session")
def promtool(tmp_path_factory):
    return program("promtool", "prometheus", tmp_path_factory)


@pytest.mark.parametrize("path", ["metrics", "metrics/per-object", "metrics/detailed?family=ra_metrics"])
def test_prometheus_own_tool_finds_nothing_wrong(path, promtool):
    with open_page(f"http://127.0.0.1:{http_port(1)}/{path}") as answer:
        done = subprocess.run([promtool, "check", "metrics"], input=answer.read(), capture_output=True)
    assert (done.returncode, done.stdout + done.stderr) == (0, b"")


def settled_samples():
    """Each node's samples, or None while leaderships move: a sum could then miss a queue or count it twice."""
    first, second = ({node: scrape(node)[0] for node in NODES} for _ in range(2))
    is_settled = all(
        total(first[node], "rabbitmq_queues") == total(second[node], "rabbitmq_queues")
        and not total(first[node], "warren_queues_without_leader") for node in NODES)
    return first if is_settled else None


def test_messages_are_counted_by_what_became_of_them(connect, name):
    before = Management.wait(settled_samples)

    def grown(metric, **labels):
        return sum(total(scrape(node)[0], metric, **labels) - total(before[node], metric, **labels) for node in NODES)

    connection = connect(1)
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare(name, durable=True)
    for number in range(30):
        channel.basic_publish("", name, b"x" * 500)
    plain = connect(2).channel()
    plain.basic_publish("", name + "-nobody", b"")
    plain.basic_publish("", name, b"")
    process_until(plain.connection, lambda: plain.queue_declare(name, passive=True).method.message_count == 31)
    counted = {
        "received": 32, "received_confirm": 30, "confirmed": 30, "routed": 31, "unroutable_dropped": 1,
        "unroutable_returned": 0}
    assert {key: grown(f"rabbitmq_global_messages_{key}_total", protocol="amqp091") for key in counted} == counted
    # Only the leader tells how many there are: sums over the nodes are right, unless one changes hands in between.
    Management.wait(lambda: grown("rabbitmq_queue_messages_ready") == 31 and grown("rabbitmq_queues") == 1)

    take(channel, name, 10)
    # What was on its way to the consumer besides came back.
    channel.queue_purge(name)
    channel.basic_publish("", name, b"")
    method, _, _ = channel.basic_get(name)
    channel.basic_reject(method.delivery_tag, requeue=True)
    assert channel.basic_get(name, auto_ack=True)[0].redelivered
    delivered = {
        "delivered_consume_manual_ack": 10, "delivered_get_manual_ack": 1, "delivered_get_auto_ack": 1,
        "acknowledged": 10, "redelivered": 1, "get_empty": 0}
    for key, count in delivered.items():
        found = grown(f"rabbitmq_global_messages_{key}_total", queue_type="rabbit_quorum_queue")
        assert found == count or key == "delivered_consume_manual_ack" and found > count, key
    channel.queue_delete(name)
    Management.wait(lambda: grown("rabbitmq_queues") == 0 and grown("rabbitmq_queues_deleted_total") == 1)


def test_whatever_leaves_a_queue_is_counted(connect, management, name):
    before = {node: scrape(node)[0] for node in NODES}

    def grown(metric, **labels):
        return sum(total(scrape(node)[0], metric, **labels) - total(before[node], metric, **labels) for node in NODES)

    channel = connect(1).channel()
    channel.confirm_delivery()
    arguments = {"x-max-length": 10, "x-queue-type": "quorum"}
    channel.queue_declare(name, durable=True, arguments=arguments)
    for _ in range(14):
        channel.basic_publish("", name, b"x")
    for _ in range(3):
        channel.basic_reject(channel.basic_get(name)[0].delivery_tag, requeue=False)
    channel.queue_purge(name)
    for _ in range(2):
        channel.basic_publish("", name, b"x", pika.BasicProperties(expiration="0"))
    counts = {"expired": 2, "rejected": 3, "maxlen": 4, "delivery_limit": 0, "dropped": 9, "purged": 7}
    Management.wait(lambda: management(2).get(f"queues/%2f/{name}?current=true").get("messages_ended") == counts)
    # Two queues that let their messages expire into each other.
    circle = f"{name}-circle"
    channel.queue_declare(
        circle, durable=True, arguments={
            "x-message-ttl": 10, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": circle})
    channel.basic_publish("", circle, b"x")
    channel.basic_publish("", name, b"x")
    channel.queue_delete(name)
    expected = [
        ("rabbitmq_global_messages_dead_lettered_expired_total", {"dead_letter_strategy": "disabled"}, 2),
        ("rabbitmq_global_messages_dead_lettered_expired_total", {"dead_letter_strategy": "at_least_once"}, 1),
        ("rabbitmq_global_messages_dead_lettered_rejected_total", {}, 3),
        ("rabbitmq_global_messages_dead_lettered_maxlen_total", {}, 4),
        ("warren_messages_dropped_total", {"reason": "purged"}, 7),
        ("warren_messages_dropped_total", {"reason": "circle"}, 1),
        ("warren_messages_dropped_total", {"reason": "queue_deleted"}, 1),
    ]
    for metric, labels, count in expected:
        Management.wait(lambda metric=metric, labels=labels, count=count: grown(metric, **labels) == count)
    channel.queue_delete(circle)


def test_sizes_and_times_are_histograms(connect, name):
    before, _ = scrape(1)
    channel = connect().channel()
    channel.confirm_delivery()
    channel.queue_declare(name, durable=True)
    for size in (50, 5_000, 5_000):
        channel.basic_publish("", name, b"x" * size)
    samples, types = scrape(1)

    def grown(metric, **labels):
        return total(samples, metric, **labels) - total(before, metric, **labels)

    assert grown("rabbitmq_message_size_bytes_sum") == 10_050
    assert [grown("rabbitmq_message_size_bytes_bucket", le=le) for le in ("100", "1000", "10000")] == [1, 1, 3]
    for metric in ("confirm_latency", "commit_latency", "log_sync_duration"):
        assert types[f"warren_{metric}_seconds"] == "histogram"
    assert 1 <= grown("warren_confirm_latency_seconds_count") <= 3 and grown("warren_confirm_latency_seconds_sum") > 0
    channel.queue_delete(name)


def test_queues_have_their_own_samples_where_they_are_asked_for(connect, name):
    channel = connect().channel()
    channel.confirm_delivery()
    channel.queue_declare(name, durable=True)
    channel.basic_publish("", name, b"")
    own = {"vhost": "/", "queue": name}

    def objects(metric):
        return [total(scrape(node, "metrics/per-object")[0], metric, **own) for node in NODES]

    # Nobody reports the queue during an election.
    Management.wait(lambda: sum(objects("rabbitmq_queue_messages_ready")) == 1)
    # Followers hear of a commit with what comes next.
    Management.wait(lambda: all(objects("rabbitmq_raft_commit_index")))
    details = "metrics/detailed?family=queue_coarse_metrics&vhost=%2F&queue=" + name

    def counted_once():
        pages = [scrape(node, details) for node in NODES]
        return sum(total(samples, "rabbitmq_detailed_queue_messages", **own) for samples, _ in pages) == 1 and pages

    found = Management.wait(counted_once)
    named = {dict(labels).get("queue") for samples, _ in found for _, labels in samples}
    assert named == {None, name}
    channel.queue_delete(name)


def test_counters_are_there_before_the_first_event(management):
    """Rates and alerts need the zero."""
    text = urllib.request.urlopen(f"http://127.0.0.1:{http_port(1)}/metrics").read().decode()
    for reason in ("expired", "rejected", "maxlen", "delivery_limit"):
        metric = f"rabbitmq_global_messages_dead_lettered_{reason}_total"
        assert f"# TYPE {metric} counter" in text
        for kind in ("classic", "quorum"):
            for strategy in ("disabled", "at_most_once", "at_least_once"):
                assert f'{metric}{{queue_type="rabbit_{kind}_queue",dead_letter_strategy="{strategy}"}} ' in text
    assert 'rabbitmq_raft_max_num_segments{ra_system="quorum_queues"} ' in text
    assert "rabbitmq_unreachable_cluster_peers_count 0\n" in text
