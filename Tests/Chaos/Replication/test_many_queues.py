"""A cluster with many idle queues returns to service after a start, a pause and expensive requests.

MANY_QUEUES sets their number. With `pytest -s`, the test prints the elections and the longest wait for a confirm.
"""
import base64
import json
import os
import re
import time
import urllib.request

from local_cluster import CLUSTER, NODES, OFFSET, run, wait_for
from traffic import Load, drain, judge

COUNT = int(os.environ.get("MANY_QUEUES", "900"))
TIMEOUT = 60 + COUNT // 100


def fetch(node, path, body=None):
    request = urllib.request.Request(f"http://127.0.0.1:{15671 + node + OFFSET}/{path}", body)
    request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
    with urllib.request.urlopen(request, timeout=TIMEOUT) as answer:
        return answer.read().decode()


def election_count():
    pattern = re.compile(r"^warren_election_duration_seconds_count\S* (\d+)", re.MULTILINE)
    return sum(int(pattern.search(fetch(node, "metrics"))[1]) for node in NODES)


def unreachable_log_count(nodes=NODES):
    return sum((CLUSTER / f"node-{node}/log").read_text().count("is unreachable") for node in nodes)


def rebalance_over_all_nodes():
    """Returns False if a node may have been suspected, because the rebalance gives a suspected node no leaders."""
    before = unreachable_log_count([1])
    if not all(node["running"] for node in json.loads(fetch(1, "api/nodes"))):
        return False
    fetch(1, "api/rebalance/queues", b"{}")
    return unreachable_log_count([1]) == before


def await_preferred_leaders(expected):
    def is_settled():
        # Each poll visits every queue.
        time.sleep(COUNT / 10_000)
        return sorted(json.loads(fetch(2, "api/warren/leaders"))["leaders"].values()) == expected

    wait_for(is_settled, seconds=TIMEOUT, what="every queue at its preferred leader")


def test_many_idle_queues_recover_from_a_restart_a_pause_and_expensive_requests(alone):
    names = [f"idle-{number}" for number in range(COUNT)]
    for first in range(0, COUNT, 2000):
        queues = [{"name": name, "vhost": "/", "durable": True, "auto_delete": False, "arguments": {}}
                  for name in names[first:first + 2000]]
        fetch(1, "api/definitions", json.dumps({"queues": queues}).encode())
    wait_for(rebalance_over_all_nodes, seconds=TIMEOUT, what="a rebalance without a suspected node")
    expected = sorted(len(names[node - 1::len(NODES)]) for node in NODES)
    await_preferred_leaders(expected)
    print(f"\ndeclaring {COUNT} queues: {election_count()} elections")

    run("Cluster/down")
    began = time.monotonic()
    run("Cluster/up", timeout=TIMEOUT)
    ready = time.monotonic() - began
    await_preferred_leaders(expected)
    at_start = election_count()
    print(f"start of all nodes: ready after {ready:.1f} s, {at_start} elections")
    assert at_start <= 2 * (COUNT + 1)

    busy = next(name for name in reversed(names)
                if json.loads(fetch(2, f"api/queues/%2F/{name}")).get("leader", "").startswith("warren-1"))
    load = Load(2, [busy], b"m")
    for name, disturb in [("/metrics", lambda: fetch(1, "metrics")), ("/api/queues", lambda: fetch(1, "api/queues")),
                          ("pause of 500 ms", lambda: run("Chaos/pause-node", 1, "--for", 0.5))]:
        confirmed, earlier_count = len(load.gaps), unreachable_log_count()
        disturb()
        later = len(load.gaps)
        wait_for(lambda later=later: len(load.gaps) > later + 20, what="confirms")
        await_preferred_leaders(expected)
        print(f"{name}: {unreachable_log_count() - earlier_count} suspicions, "
              f"longest confirm {max(load.gaps[confirmed:]):.2f} s")
    judge(load.stop()[busy], drain(busy))
