"""Concurrent management requests for all queues give complete answers, and do not disturb the cluster.

`WARREN_LISTED_QUEUES=50000` runs the test with more queues."""
import base64
import concurrent.futures
import json
import os
import re
import urllib.request

from local_cluster import NODES, OFFSET, connect, exchange, run, wait_for

QUEUES = int(os.environ.get("WARREN_LISTED_QUEUES", "1100"))
NAMES = [f"queue-{number:06}" for number in range(QUEUES)]


def get(path, node=1):
    request = urllib.request.Request(f"http://127.0.0.1:{15671 + node + OFFSET}/{path}")
    request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
    with urllib.request.urlopen(request, timeout=300) as answer:
        return json.load(answer) if path.startswith("api/") else answer.read().decode()


def metric(name, text):
    return float(re.search(rf"^{name} (\S+)$", text, re.MULTILINE)[1])


def request_concurrently():
    """Returns None if a leader has moved meanwhile, because its queue may then be counted twice or not at all."""
    terms = metric("rabbitmq_raft_term", get("metrics"))
    paths = [
        "api/queues", "api/queues?page=2", "api/queues?page=1&most=messages", "api/definitions", "api/vhosts",
        "api/warren/health"]
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        answers = pool.map(get, paths)
        overviews = pool.map(lambda node: get("api/overview", node), NODES * 2)
        scrapes = pool.map(lambda node: get("metrics", node), NODES)
    return (answers, overviews, scrapes) if metric("rabbitmq_raft_term", get("metrics")) == terms else None


def check_sorted_pages():
    """Queues with one replica force the nodes to fetch statistics from each other."""
    singles = [f"single-{node}" for node in NODES]
    for node, name in zip(NODES, singles, strict=True):
        with connect(node) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.queue_declare(name, durable=True, arguments={"x-quorum-initial-group-size": 1})
            for _ in range(1 + node):
                channel.basic_publish("", name, b"message")

    def page(query):
        return [queue["name"] for queue in get("api/queues?" + query)["items"]]

    for order in ["most=messages", "sort=message_bytes&sort_reverse=true", "most=message_bytes_ready"]:
        wait_for(lambda order=order: page(f"page=1&page_size=3&{order}") == singles[::-1], seconds=60, what=order)
    assert page("page=2&page_size=2&name=SINGLE&sort=messages") == singles[2:]
    all_queues = get("api/queues?columns=name,messages")
    ascending = [queue["name"] for queue in sorted(all_queues, key=lambda queue: queue["messages"])]
    assert page("page=2&sort=messages") == ascending[100:200]
    assert page("page=1&sort=messages&sort_reverse=true") == ascending[::-1][:100]


def check_no_failed_leader_is_listed():
    """Idle replicas learn of a leader's failure late, but the queue list must never show a failed leader."""
    def has_noticed():
        queues = get("api/queues?page=2&columns=leader,online")["items"]
        assert [queue for queue in queues if queue.get("leader") not in [None, *queue["online"]]] == []
        return all(len(queue["online"]) < len(NODES) for queue in queues)

    run("Cluster/node", 3, "kill")
    wait_for(has_noticed, seconds=60, what="the failure in the list")


def test_concurrent_requests_for_all_queues_are_complete(sharded):
    for start in range(0, QUEUES, 500):
        queues = [{"name": name, "vhost": "/", "durable": True} for name in NAMES[start:start + 500]]
        assert exchange(1, "definitions", json.dumps({"queues": queues}).encode())[0] // 100 == 2
    filled_queues = NAMES[7::QUEUES // 10]
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for name in filled_queues:
            channel.basic_publish("", name, b"message")
    wait_for(lambda: exchange(1, "health/checks/quorum")[0] == 200, seconds=120, what="the leaders")

    answers, overviews, scrapes = wait_for(request_concurrently, seconds=120, what="a round without an election")
    all_queues, page, fullest, definitions, hosts, health = answers
    assert sorted(queue["name"] for queue in all_queues) == NAMES
    assert [queue["name"] for queue in page["items"]] == NAMES[100:200]
    assert [queue["name"] for queue in fullest["items"] if queue["messages"]] == filled_queues
    assert [queue["name"] for queue in definitions["queues"]] == NAMES
    assert hosts[0]["messages"] == len(filled_queues)
    assert health["leaderless_count"] == 0 and health["unreachable"] == []
    for overview in overviews:
        assert overview["object_totals"]["queues"] == QUEUES
        assert overview["queue_totals"]["messages"] == len(filled_queues)
    assert sum(metric("rabbitmq_queues", text) for text in scrapes) == QUEUES
    assert get("api/bindings?implicit=false") == []
    check_sorted_pages()
    check_no_failed_leader_is_listed()
