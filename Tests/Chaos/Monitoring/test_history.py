"""The metrics history, in RabbitMQ's sample format: it is the same on every node, and survives a node's restart."""
import json
import time
import urllib.parse

from channels import confirming
from cluster_state import leader
from local_cluster import NODES, ask, connect, exchange, run, wait_for

RANGES = "&".join(f"{name}_age=600&{name}_incr=5" for name in ("lengths", "msg_rates", "data_rates", "node_stats"))


def samples(node, path, *keys):
    """The recorded samples of one metric by timestamp, newest first."""
    found = ask(f"{path}?{RANGES}&recorded_samples=true", node)
    for key in keys:
        found = found.get(key, {})
    return {one["timestamp"]: one["sample"] for one in found.get("samples", [])}


def newest_sample(node, path, *keys):
    return next(iter(samples(node, path, *keys).values()), None)


def publish(channel, count, key, to=""):
    for _ in range(count):
        channel.basic_publish(to, key, b"x" * 1000)


def test_every_node_has_the_samples_of_all_objects(queue):
    connection = connect(3, client_properties={"connection_name": queue})
    channel = confirming(connection)
    channel.exchange_declare(queue, "direct", auto_delete=True)
    channel.queue_bind(queue, queue, "meant")
    publish(channel, 30, "meant", queue)
    publish(channel, 7, "mistyped", queue)
    for _ in range(10):
        channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
    connection_name = next(one["name"] for one in ask("connections") if one.get("user_provided_name") == queue)
    expected = [
        (f"queues/%2F/{queue}", ["messages_ready_details"], 20),
        (f"queues/%2F/{queue}", ["message_stats", "publish_details"], 30),
        (f"queues/%2F/{queue}", ["message_stats", "ack_details"], 10),
        (f"exchanges/%2F/{queue}", ["message_stats", "publish_in_details"], 37),
        (f"exchanges/%2F/{queue}", ["message_stats", "publish_out_details"], 30),
        (f"exchanges/%2F/{queue}", ["message_stats", "unroutable_details"], 7),
    ]
    for node in NODES:
        wait_for(
            lambda node=node: all(newest_sample(node, path, *keys) == number for path, keys, number in expected), 60,
            f"the samples at node {node}")
        assert newest_sample(node, f"connections/{urllib.parse.quote(connection_name)}", "recv_oct_details") > 37_000
        assert newest_sample(node, "overview", "queue_totals", "messages_details") >= 20
        assert newest_sample(node, "overview", "message_stats", "drop_unroutable_details") >= 7
        assert all(one["mem_used_details"]["samples"][0]["sample"] > 0 for one in ask(f"nodes?{RANGES}", node))
    page = ask(f"queues?page=1&name={queue}&columns=messages_details&{RANGES}")
    assert [list(item) for item in page["items"]] == [["messages_details"]]
    assert page["items"][0]["messages_details"]["samples"][0]["sample"] == 20
    assert "samples" not in ask(f"queues/%2F/{queue}?lengths_age=0&lengths_incr=soon")["messages_details"]
    connection.close()


def test_restarted_leader_fetches_its_old_and_missed_samples(queue):
    path, metric = f"queues/%2F/{queue}", ("message_stats", "publish_details")
    lost_node = leader(queue)
    other = lost_node % 3 + 1
    connection = connect(other)
    channel = confirming(connection)
    publish(channel, 25, queue)
    wait_for(lambda: newest_sample(other, path, *metric) == 25, 60, "the first samples")
    policy = {"pattern": f"^{queue}$", "definition": {"max-length": 1000}}
    assert exchange(other, f"policies/%2F/{queue}", json.dumps(policy).encode(), "PUT")[0] == 201
    run("Chaos/kill-node", lost_node)
    publish(channel, 15, queue)
    wait_for(lambda: newest_sample(other, path, *metric) == 40, 60, "the next leader's samples")
    before = samples(other, path, *metric)
    run("Cluster/up")

    def kinds():
        return {mark["kind"] for mark in ask(f"warren/marks?age=600&vhost=%2F&queue={queue}", lost_node)}

    wait_for(lambda: before.items() <= samples(lost_node, path, *metric).items(), 60, "the gathered samples")
    wait_for(lambda: kinds() >= {"election", "restart", "policy"}, 60, "the marks")
    assert newest_sample(lost_node, path, *metric) == 40
    assert exchange(other, f"policies/%2F/{queue}", method="DELETE")[0] == 204
    connection.close()


def test_a_queue_has_no_marks_from_before_its_declaration(queue):
    def marks(query=""):
        return [mark for mark in ask(f"warren/marks?age=600{query}", 1) if queue in mark["text"]]

    def is_marked():
        """A policy that is already in a node's first report gets no mark, so change the policy until it has one."""
        policy = {"pattern": f"^{queue}", "definition": {"max-length": int(time.time())}}
        assert exchange(1, f"policies/%2F/{queue}", json.dumps(policy).encode(), "PUT")[0] in (201, 204)
        return marks()

    newest_mark = wait_for(is_marked, 60, "the policy's mark")[-1]
    # Marks have a resolution of one second.
    wait_for(lambda: time.time() > newest_mark["timestamp"] / 1000 + 2)
    assert exchange(1, f"queues/%2F/{queue}-later", b"{}", "PUT")[0] == 201
    assert newest_mark in marks(f"&queue={queue}")
    assert newest_mark not in marks(f"&queue={queue}-later")
    for path in (f"policies/%2F/{queue}", f"queues/%2F/{queue}-later"):
        assert exchange(1, path, method="DELETE")[0] == 204


def test_node_resumes_sampling_after_a_pause(queue):
    path, metric = f"queues/%2F/{queue}", ("message_stats", "publish_details")
    # The pause spans a sampling round, and exceeds the time for which the node waits for its peers' responses.
    run("Chaos/pause-node", 1, "--for", 8)
    connection = connect(1)
    channel = confirming(connection)
    publish(channel, 3, queue)
    wait_for(lambda: newest_sample(1, path, *metric) == 3, 60, "samples behind the pause")
    connection.close()


def test_a_partition_leaves_a_gap_that_is_filled_after_the_heal(queue):
    path, published = f"queues/%2F/{queue}", ("message_stats", "publish_details")
    metrics = [(path, *published), (path, "messages_details"), ("overview", *published),
               ("overview", "queue_totals", "messages_details")]
    wait_for(lambda: samples(1, path, *published), 60, "the first samples")
    run("Chaos/partition", 1)
    try:
        began = time.time() * 1000
        wait_for(lambda: max(samples(2, path, *published), default=0) > began, 60, "a sample in the partition")
        with connect(2) as connection:
            publish(confirming(connection), 20, queue)
        wait_for(lambda: newest_sample(2, path, *published) == 20, 60, "the majority's samples")
        during = {moment for moment in samples(2, path, *published) if moment > began}
        assert not during & samples(1, "overview", *published).keys()
    finally:
        run("Chaos/heal")

    def changes(node, metric):
        """Relative to the first sample, because earlier tests have restarted nodes."""
        found = samples(node, *metric)
        return during <= found.keys() and [found[moment] - found[min(during)] for moment in sorted(during)]

    wait_for(
        lambda: all(changes(1, metric) == changes(2, metric) == changes(3, metric) for metric in metrics), 60,
        "the same samples on all nodes")
    assert changes(1, metrics[0])[-1] == changes(1, metrics[2])[-1] == 20


def test_the_samples_count_the_messages_of_a_stream(queue):
    name = f"{queue}-stream"
    with connect(1) as connection:
        channel = confirming(connection)
        channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream"})
        publish(channel, 12, name)
        wait_for(
            lambda: newest_sample(1, f"queues/%2F/{name}", "messages_ready_details") == 12, 60, "the stream's length")
        wait_for(
            lambda: newest_sample(1, "overview", "queue_totals", "messages_ready_details")
            == ask("overview", 1)["queue_totals"]["messages_ready"], 60, "samples that agree with the total")
        channel.queue_delete(name)
