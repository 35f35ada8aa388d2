"""Queue leadership moves on a transfer or rebalance, and not after a short network fault."""
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster_state import await_metadata_leader, peer_connection_addresses
from conftest import discard_cluster
from leader_faults import send_signal
from local_cluster import CLUSTER, NODES, OFFSET, ask, connect, exchange, run, wait_for, warren
from machine import needs_root
from traffic import Load, fill

QUEUES = [f"led-{number}" for number in range(6)]


@pytest.fixture
def start_cluster(request, monkeypatch):
    """Starts an empty cluster with these settings."""
    def with_settings(**settings):
        for key, value in settings.items():
            monkeypatch.setenv(f"WARREN_{key.upper()}", str(value))
        run("Cluster/up", "--fresh")

    yield with_settings
    discard_cluster(request)


def terms():
    return [max(member["Term"] for member in ask(f"queues/quorum/%2F/{queue}/status")) for queue in QUEUES]


def leader_counts():
    """Returns the number of queues that each node leads."""
    leaders = ask("warren/leaders")["leaders"]
    return [sum(count for name, count in leaders.items() if name.startswith(f"warren-{node}")) for node in NODES]


def log(node):
    return (CLUSTER / f"node-{node}/log").read_text()


@needs_root
def test_idle_peer_connection_dropped_by_a_firewall_is_replaced(start_cluster):
    start_cluster(shards=4)
    wait_for(lambda: len(peer_connection_addresses(2, 3)) == 6, what="all connections")
    ss_output = subprocess.run(
        ["ss", "-HtniO", "state", "established", "src", "127.0.0.2", "dst", f"127.0.0.3:{25674 + OFFSET}"],
        capture_output=True, text=True, check=True).stdout.splitlines()
    # Without queues, the connection that has sent the fewest bytes belongs to a worker shard.
    idle = min(ss_output, key=lambda line: int(line.split("bytes_sent:")[1].split()[0])).split()[2]
    rules = [["INPUT", "-p", "tcp", host, "127.0.0.2", port, idle.split(":")[1], "-j", "DROP"]
             for host, port in (("-s", "--sport"), ("-d", "--dport"))]
    for rule in rules:
        subprocess.run(["iptables", "-w", "-I", *rule], check=True)
    try:
        wait_for(lambda: len(peer_connection_addresses(2, 3) - {idle}) == 6, what="new connections")
        assert "delivered nothing although heartbeats arrived" in log(2) + log(3)
    finally:
        for rule in rules:
            subprocess.run(["iptables", "-w", "-D", *rule], check=True)


@needs_root
def test_long_failure_timeout_prevents_elections_and_a_mismatch_is_reported(start_cluster):
    start_cluster(cluster_failure_timeout=10000)
    fill(QUEUES, 6)
    wait_for(lambda: leader_counts() == [6, 0, 0], seconds=30, what="the preferred leaders")
    before = terms()
    load = Load(1, QUEUES, b"m")
    run("Chaos/partition", 1, "--for", 2.5)
    confirmed = len(load.gaps)
    wait_for(lambda: len(load.gaps) > confirmed + 20, what="confirms")
    load.stop()
    assert terms() == before
    assert "failure_timeout" not in warren("status").stdout

    run("Cluster/node", 3, "stop")
    run("Cluster/node", 3, "start", env={"WARREN_CLUSTER_FAILURE_TIMEOUT": "5000"})
    wait_for(lambda: "5000 ms on warren-3" in " ".join(warren("status", check=False).stdout.split()), what="a note")
    wait_for(lambda: "another cluster.failure_timeout" in log(1), what="a warning")


def test_no_request_fails_while_the_metadata_waits_for_a_long_failure_timeout(start_cluster):
    start_cluster(cluster_failure_timeout=12000)
    fill(QUEUES, 1)
    paused = await_metadata_leader()
    survivor = paused % 3 + 1
    requests = [
        lambda channel: channel.queue_delete(QUEUES[0]), lambda channel: channel.queue_declare("new", durable=True),
        lambda channel: channel.exchange_declare("new"), lambda channel: channel.queue_bind(QUEUES[1], "amq.direct"),
        lambda _: exchange(survivor, f"queues/%2F/{QUEUES[2]}", method="DELETE")]

    def send(request):
        with connect(survivor) as connection:
            request(connection.channel())

    send_signal(paused, signal.SIGSTOP)
    try:
        with ThreadPoolExecutor(len(requests)) as pool:
            list(pool.map(send, requests))
    finally:
        send_signal(paused, signal.SIGCONT)
    assert {queue["name"] for queue in ask("queues", survivor)} == {"new", QUEUES[1], *QUEUES[3:]}


def test_transfer_and_rebalance_move_the_real_leader(start_cluster):
    start_cluster(shards=2, cluster_failure_timeout=2000)
    fill(QUEUES, 6)
    warren("cluster", "transfer", node=1)
    wait_for(lambda: leader_counts()[0] == 0, what="no leaders on node 1")
    # Node 1 is still the preferred leader, so the metadata does not change.
    warren("queue", "transfer", QUEUES[0], 1)
    assert leader_counts()[0] >= 1

    warren("queue", "rebalance")
    wait_for(lambda: leader_counts() == [2, 2, 2], what="even leaders")
    warren("cluster", "transfer", node=1)
    wait_for(lambda: sum(leader_counts()[1:]) == 6, what="no leaders on node 1")
    assert "moving 2 queues" in warren("queue", "rebalance").stdout
    wait_for(lambda: leader_counts() == [2, 2, 2], what="even leaders")

    run("Cluster/node", 3, "stop")
    done = warren("queue", "transfer", QUEUES[0], 3, check=False)
    assert done.returncode == 1 and "the node is unreachable" in done.stderr


def declare_through_node_1(prefix, arguments=None):
    channel = connect(1).channel()
    for number in range(6):
        channel.queue_declare(f"{prefix}-{number}", durable=True, arguments=arguments)
    channel.connection.close()


def test_each_spelling_of_the_locator_spreads_new_leaders(start_cluster):
    start_cluster(queue_master_locator="min-masters")
    declare_through_node_1("configured")
    wait_for(lambda: leader_counts() == [2, 2, 2], what="even leaders")
    start_cluster(queue_master_locator="client-local")
    warren("policy", "set", "new", "^new", '{"queue-leader-locator": "balanced"}')
    warren("policy", "set", "old", "^old", '{"queue-master-locator": "min-masters"}')
    declare_through_node_1("new")
    declare_through_node_1("old")
    declare_through_node_1("argument", {"x-queue-master-locator": "random"})
    wait_for(lambda: leader_counts() == [6, 6, 6], what="even leaders")
    declare_through_node_1("new-but-local", {"x-queue-leader-locator": "client-local"})
    declare_through_node_1("new-but-old-and-local", {"x-queue-master-locator": "client-local"})
    wait_for(lambda: leader_counts() == [18, 6, 6], what="the arguments' precedence")


def test_a_drained_node_spreads_its_leaders_and_gets_none_back(start_cluster):
    start_cluster(shards=1)
    fill(QUEUES, 6)
    wait_for(lambda: leader_counts() == [6, 0, 0], seconds=30, what="the preferred leaders")
    warren("drain", node=1)
    wait_for(lambda: leader_counts() == [0, 3, 3], what="spread leaders")
    before = terms()
    # Leaderships return ten seconds after a start, so the restarted node 2 shows when that time has passed.
    warren("queue", "transfer", QUEUES[0], 2, node=2)
    run("Cluster/node", 2, "stop")
    run("Cluster/node", 2, "start")
    wait_for(lambda: leader_counts()[1] == 1, seconds=30, what="the return of node 2's leadership")
    assert leader_counts() == [0, 1, 5] and all(0 <= a - b <= 1 for a, b in zip(terms()[1:], before[1:], strict=True))
