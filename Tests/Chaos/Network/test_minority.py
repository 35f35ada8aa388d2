"""A node in a minority confirms nothing that could be lost, and tells its clients that it cannot serve them."""
import concurrent.futures
import contextlib
import json
import os
import signal
import socket

import amqp
import pika
import pytest
from cluster_state import leader, members
from conftest import discard_cluster
from leader_faults import pid_of
from local_cluster import CLUSTER, ask, connect, exchange, http_port, run, wait_for, warren
from machine import needs_root
from protocols import PROTOCOLS, TIMEOUT, EndedByServer, publish
from scraping import scrape_port, total
from traffic import count, declare, fill

pytestmark = needs_root
BY_NAME = {protocol.name: protocol for protocol in PROTOCOLS}


def await_features():
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="all features")


@pytest.fixture
def start_cluster(request):
    def start(*options):
        run("Cluster/up", "--fresh", *options)
        await_features()

    yield start
    discard_cluster(request)


@pytest.fixture
def log_in():
    with contextlib.ExitStack() as opened:
        def log_in(name, node, **login):
            client = BY_NAME[name].open(BY_NAME[name].local_port(node))
            opened.callback(client.stream.close)
            return client.log_in(**login)

        yield log_in


def request_change(node, method, path, body=None):
    status, answer = exchange(node, path, None if body is None else json.dumps(body).encode(), method)
    assert status // 100 == 2, answer


def is_confirmed(client, seconds):
    client.stream.settimeout(seconds)
    try:
        client.await_confirms()
    except (TimeoutError, EndedByServer):
        return False
    return True


def test_a_minority_confirms_nothing_for_a_queue_that_the_majority_has_replaced(start_cluster, log_in):
    start_cluster("--nodes", 5)
    # Each queue is named after its client's protocol. The last one is deleted with its virtual host.
    queues = [("%2F", "amqp"), ("%2F", "amqp10"), ("%2F", "stomp"), ("%2F", "stream"), ("tenant", "amqp")]
    second = sorted(node["name"] for node in ask("nodes"))[1]

    def declare_all(node, size):
        request_change(node, "PUT", "vhosts/tenant", {})
        request_change(node, "PUT", "permissions/tenant/guest", {"configure": ".*", "write": ".*", "read": ".*"})
        for vhost, name in queues:
            declaration = BY_NAME[name].queue
            key = "x-initial-cluster-size" if name == "stream" else "x-quorum-initial-group-size"
            declaration["arguments"][key] = size
            request_change(node, "PUT", f"queues/{vhost}/{name}", declaration)

    declare_all(1, size=1)
    request_change(1, "POST", "queues/quorum/%2F/amqp/replicas/add", {"node": second})
    clients = [(name, log_in(name, 1, vhost=vhost.replace("%2F", "/"))) for vhost, name in queues]
    for name, client in clients:
        publish(client, name, b"for the old queue")
    for inside in (2, 1):
        for outside in (3, 4, 5):
            run("Chaos/partition", inside, "--from", outside)
    request_change(4, "DELETE", "vhosts/tenant")
    for vhost, name in queues[:-1]:
        request_change(4, "DELETE", f"queues/{vhost}/{name}")
    declare_all(5, size=3)

    for name, client in clients:
        client.send(name, b"for the new queue")
    assert [name for name, client in clients if is_confirmed(client, 0.3)] == []
    publish(log_in("amqp", 3), "amqp", b"through the majority")
    run("Chaos/heal")
    for _, client in clients:
        client.stream.settimeout(TIMEOUT)
        with pytest.raises(EndedByServer):
            client.await_confirms()
    publish(log_in("amqp", 1), "amqp", b"after the partition")
    with connect(1) as connection:
        assert connection.channel().queue_declare("amqp", passive=True).method.message_count == 2


def test_a_paused_node_acknowledges_no_mqtt_message_that_missed_the_new_queue(start_cluster, log_in):
    def declare():
        request_change(2, "PUT", "queues/%2F/readings", {"durable": True})
        request_change(2, "POST", "bindings/%2F/e/amq.topic/q/readings", {"routing_key": "readings"})

    start_cluster()
    declare()
    client = log_in("mqtt", 1)
    # Without an MQTT store, the node would check its metadata after the pause in any case.
    client.declare("other")
    publish(client, "readings", b"for the old queue")
    process = pid_of(1)
    os.kill(process, signal.SIGSTOP)
    try:
        wait_for(lambda: not all(node["running"] for node in ask("nodes")), what="the suspicion of node 1")
        request_change(2, "DELETE", "queues/%2F/readings")
        declare()
        client.send("readings", b"for the new queue")
    finally:
        os.kill(process, signal.SIGCONT)
    confirmed = int(is_confirmed(client, TIMEOUT))
    with connect(2) as connection:
        assert connection.channel().queue_declare("readings", passive=True).method.message_count == confirmed


def test_a_paused_node_confirms_no_message_that_missed_a_new_binding(queue):
    await_features()
    late_queue, answers = f"{queue}-late", []
    process = pid_of(1)
    with amqp.Connection(f"127.0.0.1:{BY_NAME['amqp'].local_port(1)}") as stale, connect(2) as other:
        publisher, binder = stale.channel(), other.channel()
        binder.queue_declare(late_queue, durable=True)
        publisher.queue_bind(queue, "amq.direct", queue)
        for kind in ("basic_ack", "basic_nack"):
            publisher.events[kind].add(lambda *_, kind=kind: answers.append(kind))
        publisher.confirm_select()
        os.kill(process, signal.SIGSTOP)
        try:
            binder.queue_bind(late_queue, "amq.direct", queue)
            publisher.basic_publish(amqp.Message("after bind-ok"), "amq.direct", queue)
        finally:
            os.kill(process, signal.SIGCONT)
        while not answers:
            stale.drain_events(timeout=30)
        assert answers == ["basic_nack"] or binder.basic_get(late_queue, auto_ack=True)[2] == b"after bind-ok"
        binder.queue_delete(late_queue)


class BlockedWatcher:
    """A connection that records when it is blocked and unblocked."""

    def __init__(self, node):
        self.connection = connect(node)
        self.events = []
        self.connection.add_on_connection_blocked_callback(lambda _, frame: self.events.append(frame.method.reason))
        self.connection.add_on_connection_unblocked_callback(lambda *_: self.events.append("unblocked"))

    def poll(self):
        self.connection.process_data_events()
        return self.events


def test_clients_are_blocked_while_their_node_is_in_a_minority(queue, log_in):
    isolated_client, healthy = BlockedWatcher(1), BlockedWatcher(2)
    clients = [log_in(name, 1) for name in ("amqp", "stomp", "amqp10")]
    for client in clients:
        publish(client, queue, b"before")
    run("Chaos/partition", 1)
    try:
        assert wait_for(isolated_client.poll) == ["this node cannot reach a majority of the cluster"]
        with pytest.raises(pika.exceptions.ConnectionBlockedTimeout):
            connect(1, blocked_connection_timeout=0.2).sleep(TIMEOUT)
        assert clients[-1].wire.read().link_credit == 0
        for client in clients:
            client.send(queue, b"meanwhile")
    finally:
        run("Chaos/heal")
    wait_for(lambda: isolated_client.poll()[1:] == ["unblocked"], what="connection.unblocked")
    for client in clients:
        client.await_confirms()
    assert healthy.poll() == []
    assert isolated_client.connection.channel().queue_declare(queue, passive=True).method.message_count == 6
    for watcher in (isolated_client, healthy):
        watcher.connection.close()


def test_node_in_a_minority_drops_unconfirmed_publishes_of_disconnected_clients(start_cluster, log_in):
    start_cluster()
    names = ("amqp", "stomp", "stream")
    for name in names:
        request_change(1, "PUT", f"queues/%2F/{name}", BY_NAME[name].queue)
    isolated_client = BlockedWatcher(1)
    clients = [(name, log_in(name, 1)) for name in names for _ in range(3)]
    for name, client in clients:
        publish(client, name, b"before")
    local_publisher, unconfirmed = connect(1), connect(1)
    closing = log_in("amqp", 1)
    private = local_publisher.channel()
    private.confirm_delivery()
    exclusive_queue = private.queue_declare("", exclusive=True).method.queue
    run("Chaos/partition", 1)
    wait_for(isolated_client.poll)
    private.basic_publish("", exclusive_queue, b"needs no majority")
    unconfirmed.channel().basic_publish("", "amqp", b"kept, because nobody sends it again")
    for name, client in clients:
        for _ in range(20):
            client.send(name, b"resent elsewhere")
        client.stream.close()
    closing.send("amqp", b"before channel.close")
    with pytest.raises(EndedByServer, match="refused a message"):
        closing.reopen_channel()
    wait_for(lambda: len([one for one in ask("connections", 1) if one["node"].startswith("warren-1")]) == 4)
    run("Chaos/heal")
    for name in names:
        publish(log_in(name, 1), name, b"after")

    def lengths():
        return [ask(f"queues/%2F/{name}", 2).get("messages") for name in names]

    wait_for(lambda: lengths() == [5, 4, 4], describe=lambda: f"the lengths are {lengths()}")
    for connection in (local_publisher, unconfirmed, isolated_client.connection):
        connection.close()


def test_node_in_a_minority_keeps_a_publish_that_precedes_an_acknowledgement(start_cluster):
    start_cluster()
    for name in ("jobs", "results"):
        request_change(1, "PUT", f"queues/%2F/{name}", {"durable": True})
    isolated_client = BlockedWatcher(1)
    worker = amqp.Connection(f"127.0.0.1:{isolated_client.connection._impl.params.port}")
    worker.connect()
    channel = worker.channel()
    channel.basic_publish(amqp.Message("job"), routing_key="jobs")
    job = wait_for(lambda: channel.basic_get("jobs"))
    channel.confirm_select()
    run("Chaos/partition", 1)
    wait_for(isolated_client.poll)
    channel.basic_publish(amqp.Message("result"), routing_key="results")
    channel.basic_ack(job.delivery_tag)
    worker.sock.close()
    wait_for(lambda: len([one for one in ask("connections", 1) if one["node"].startswith("warren-1")]) == 1)
    run("Chaos/heal")
    wait_for(lambda: [ask(f"queues/%2F/{name}", 2).get("messages") for name in ("jobs", "results")] == [0, 1])
    isolated_client.connection.close()


def open_ports(node):
    """The protocols for which a load balancer's port check passes."""
    def accepts(port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    return {protocol.name for protocol in PROTOCOLS if accepts(protocol.local_port(node))}


@pytest.fixture
def closing_cluster(start_cluster, tmp_path):
    (tmp_path / "close.conf").write_text("cluster.close_connections_in_minority = true\n")
    start_cluster("--config", tmp_path / "close.conf")


def test_a_setting_closes_and_refuses_the_connections_of_a_node_in_a_minority(closing_cluster, log_in):
    clients = [log_in(name, 1) for name in BY_NAME]
    healthy = log_in("amqp", 2)
    run("Chaos/partition", 1)
    for client in clients:
        with pytest.raises(EndedByServer):
            client.receive()
    wait_for(lambda: not open_ports(1), what="closed ports")
    assert open_ports(2) == set(BY_NAME)
    health = ask("warren/health", 1)
    assert not health["in_majority"] and not health["configuration_faults"]
    healthy.declare("orders")
    run("Chaos/heal")

    def reconnect():
        with contextlib.suppress(EndedByServer, ConnectionError):
            return log_in("amqp", 1)

    publish(wait_for(reconnect, what="a connection to the healed node"), "orders", b"after the partition")
    wait_for(lambda: open_ports(1) == set(BY_NAME), what="open ports")


def test_listeners_stay_closed_until_the_node_is_both_revived_and_in_a_majority(closing_cluster, log_in):
    def times_logged(text):
        return (CLUSTER / "node-1/log").read_text().count(text)

    warren("drain", node=1)
    run("Chaos/partition", 1)
    wait_for(lambda: times_logged("clients cannot be served"), what="the minority")
    request_change(1, "POST", "maintenance/revive", {})
    assert exchange(1, "health/checks/is-in-service")[0] == 200
    # The listeners follow the log line by one tick.
    wait_for(lambda: not open_ports(1), what="closed ports")
    run("Chaos/heal")
    wait_for(lambda: open_ports(1) == set(BY_NAME), what="open ports")

    returns = times_logged("clients are served again")
    run("Chaos/partition", 1)
    wait_for(lambda: not open_ports(1), what="closed ports")
    request_change(1, "POST", "maintenance/drain", {})
    run("Chaos/heal")
    wait_for(lambda: times_logged("clients are served again") > returns, what="the majority")
    wait_for(lambda: exchange(2, "health/checks/ready-to-serve-clients")[0] == 200 and ask("nodes", 2)[0]["running"])
    assert not open_ports(1)
    warren("revive", node=1)
    wait_for(lambda: open_ports(1) == set(BY_NAME), what="open ports")
    log_in("amqp", 1).declare("orders")


def reported_lengths(node, queue):
    """The length and its mark in the queue's own answer, the list, the virtual host and the overview."""
    answers = [ask(f"queues/%2F/{queue}", node), ask("queues", node)[0], ask("vhosts/%2F", node),
               ask("overview", node)["queue_totals"]]
    return {(answer.get("messages"), answer.get("counts_stale")) for answer in answers}


def exported_lengths(nodes):
    """The length and its mark on each page of metrics, summed over the nodes."""
    pages = {"metrics": "rabbitmq_", "metrics/per-object": "rabbitmq_",
             "metrics/detailed?family=queue_coarse_metrics": "rabbitmq_detailed_"}
    return {tuple(sum(total(scrape_port(http_port(node), page)[0], name) for node in nodes)
                  for name in (prefix + "queue_messages_ready", "warren_queue_counts_stale"))
            for page, prefix in pages.items()}


def test_a_queue_without_a_majority_keeps_its_last_known_length(new_cluster):
    nodes = new_cluster(5)
    await_features()
    fill(["jobs"], 500)
    first = leader("jobs")
    replicas = [first, *(members("jobs").keys() - {first})]
    others = [node for node in nodes if node not in replicas]
    for node in others:
        wait_for(lambda node=node: 500 in [sample["sample"] for sample in ask(
            "queues/%2F/jobs?lengths_age=60&lengths_incr=5&recorded_samples=true", node)["messages_details"].get(
                "samples", [])], what="the leader's report")
    assert reported_lengths(others[0], "jobs") == {(500, None)} and exported_lengths(nodes) == {(500, 0)}

    # First the leader is left alone, and then no replica is left.
    for lost in (replicas[1:], replicas[:1]):
        for node in lost:
            run("Cluster/node", node, "kill")
            nodes.remove(node)
        wait_for(lambda: all(sum(each["running"] for each in ask("nodes", node)) == len(nodes) for node in nodes),
                 what="the losses to be noticed")
        for node in nodes:
            assert reported_lengths(node, "jobs") == {(500, True)}, node
        assert exported_lengths(nodes) == {(500, 1)}
        status = warren("status", node=others[0], check=False).stdout
        assert any(" 500 " in line and "last known" in line for line in status.splitlines()), status


def test_an_unknown_length_is_omitted_and_a_passive_declaration_waits_for_it(new_cluster):
    new_cluster(3, settings={"management.history_memory": 0})
    await_features()
    arguments = {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}
    declare(3, "jobs", arguments=arguments)
    with connect(3) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", "jobs", b"job")
    run("Cluster/node", 3, "kill")
    wait_for(lambda: ask("queues/%2F/jobs", 1)["state"] == "minority", what="the loss to be noticed")
    assert reported_lengths(1, "jobs") == {(None, True)} and exported_lengths([1, 2]) == {(0, 1)}
    assert warren("queue", "list", node=1).stdout.split()[-4:] == ["?", "?", "?", "minority"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        length = pool.submit(count, 1, "jobs")
        # Each ordinary declaration succeeds after waiting for the counts in vain.
        for _ in range(2):
            declare(1, "jobs", arguments=arguments)
        assert not length.done()
        run("Cluster/node", 3, "start")
        assert length.result(30) == 1


def test_a_node_that_starts_alone_exports_no_unmarked_length(new_cluster):
    def marked_series():
        with contextlib.suppress(OSError):
            series = scrape_port(http_port(1), "metrics")[0]
            return total(series, "warren_queues_without_leader") and series

    new_cluster(3)
    fill(["jobs"], 5)
    for node in 3, 2, 1:
        run("Cluster/node", node, "kill")
    run("Cluster/node", 1, "start", "--no-wait")
    assert total(wait_for(marked_series, what="the node's replicas"), "warren_queue_counts_stale") >= 1
