"""Replicas are spread over zones, and the queues that depend on one zone are reported."""
import json

from cluster_state import have_three_voters
from local_cluster import CLUSTER, ask, exchange, http_port, wait_for, warren, zone_of
from placement import await_zones, placement
from traffic import drain, fill, judge
from scraping import open_page


def test_queues_are_spread_and_a_bad_spread_is_reported_and_repaired(new_cluster):
    # Placement and rebalancing avoid a node while it is suspected.
    await_zones(new_cluster(5, zones=3, settings={"cluster.failure_timeout": 5_000}), 3)
    nodes = {node["name"]: node for node in ask("nodes", 1)}
    assert {node["id"]: node["zone"] for node in nodes.values()} == {n: zone_of(n, 3) for n in range(1, 6)}
    assert ask("overview", 4)["node_tags"] == {"az": "zone-1"}

    def spreads():
        return [sorted(nodes[name]["zone"] for name in queue["members"]) for queue in ask("queues", 1)]

    def metrics(page="metrics"):
        with open_page(f"http://127.0.0.1:{http_port(1)}/{page}") as answer:
            return answer.read().decode().splitlines()

    published = fill(["orders", "mail"], 10)
    imported_queues = [
        {"name": f"imported-{n}", "vhost": "/", "durable": True, "auto_delete": False, "arguments": {}}
        for n in range(8)]
    assert exchange(1, "definitions", json.dumps({"queues": imported_queues}).encode(), "POST")[0] // 100 == 2
    everywhere = [["zone-1", "zone-2", "zone-3"]] * 10
    assert spreads() == everywhere
    assert {name for queue in ask("queues", 1) for name in queue["members"]} == set(nodes)

    warren("queue", "add-member", "orders", 4, node=1)
    assert exchange(1, "queues/quorum/%2F/orders/replicas/delete", b'{"node": "3"}', "DELETE")[0] == 204
    wait_for(lambda: have_three_voters(["orders"], 1), seconds=60, what="the moved replica")
    assert ask("queues/%2F/orders", 1)["critical_zones"] == ["zone-1"]
    status = json.loads(warren("status", "--format", "json", node=1, check=False).stdout)
    assert status["zone_critical_queues"] == {
        "count": 1, "queues": [{"name": "orders", "vhost": "/", "critical_zones": ["zone-1"]}]}
    text = " ".join(warren("status", node=1, check=False).stdout.split())
    assert "'orders' in '/' (zone-1)" in text and "1 queue would not survive the loss of a zone" in text
    assert "warren_queues_without_zone_tolerance 1" in metrics()
    assert 'warren_queue_critical_zones{vhost="/",queue="orders"} 1' in metrics("metrics/per-object")
    assert not any("orders" in line for line in metrics())

    warren("queue", "rebalance", node=1)
    assert spreads() == everywhere
    assert "zone_critical_queues" not in ask("warren/health", 1)
    wait_for(lambda: have_three_voters(["orders"], 1), seconds=60, what="the repaired queue")
    judge(published["orders"], drain("orders"))

    # A node that is being removed is the emptiest, but gets no new queues, even from its own clients.
    assert exchange(5, "rebalance/queues", json.dumps({"without": ["5"], "departing": True}).encode())[0] == 200
    late_declaration = {"durable": True, "arguments": {"x-member-placement-tag": "rack"}}
    assert exchange(5, "queues/%2F/late", json.dumps(late_declaration).encode(), "PUT")[0] == 201
    assert placement(5)["late"] in ([1, 2, 3], [2, 3, 4])
    wait_for(lambda: "x-member-placement-tag has no effect" in (CLUSTER / "node-5/log").read_text(), what="a warning")
    warren("cluster", "forget", 5, node=1)
