"""Runs with many queues or many nodes. Each needs a new cluster, and checks every message."""
import time

from http_requests import http_request
from many_queues import PacedLoad, assert_delivered, declare_all
from peers import Cluster
from scraping import scrape_port, total
from waiting import waiter

from .clusters import BrokerUnderTest
from .results import Metrics
from .system import cpu_seconds, proc_counter

PAGE = "api/queues?page=1&page_size=100"
REQUESTS = {"metrics_ms": "metrics", "page_ms": PAGE, "sorted_ms": PAGE + "&sort=messages&sort_reverse=true"}
wait_for = waiter(300, pause=0.5)


def measure_idle(subject: BrokerUnderTest, queues: list[str], idle_seconds: float) -> Metrics:
    processes = subject.processes
    # Wait until the nodes have released the memory that they used at startup.
    time.sleep(max(10, idle_seconds))
    baseline_kib, began = proc_counter(processes, "status", "VmRSS"), time.monotonic()
    declare_all([node.amqp for node in subject.cluster.nodes], queues)
    declare_seconds = time.monotonic() - began
    time.sleep(idle_seconds)
    before = cpu_seconds(processes)
    time.sleep(idle_seconds)
    return {"declare_s": declare_seconds,
            "idle_percent": 100 * (cpu_seconds(processes) - before) / idle_seconds / len(processes),
            "resident_kib": (proc_counter(processes, "status", "VmRSS") - baseline_kib) / len(queues) / len(processes)}


def measure_busy(cluster: Cluster, queues: list[str], seconds: float) -> Metrics:
    metrics, sent, victim = {}, dict.fromkeys(queues, 0), cluster[2]
    with PacedLoad([cluster[0].amqp, cluster[1].amqp], sent, 1000) as load:
        for name, path in REQUESTS.items():
            began = time.monotonic()
            status, _ = http_request("GET", f"http://127.0.0.1:{cluster[0].http}/{path}", timeout=300)
            assert status == 200, f"/{path} answered with {status}"
            metrics[name] = (time.monotonic() - began) * 1000
        time.sleep(seconds)
        load.await_confirms()
        victim.kill()
        time.sleep(seconds)
        metrics["kill_ms"] = load.await_confirms()
        began = time.monotonic()
        victim.start()
        declare_all([victim.amqp], ["probe"], channels=1)
        with PacedLoad([victim.amqp], {"probe": 0}, 100):
            metrics["restart_s"] = time.monotonic() - began
        time.sleep(seconds)
        metrics["return_ms"] = load.await_confirms()
    assert_delivered(victim.amqp, sent)
    return metrics


def many_queues(subject: BrokerUnderTest, count: int, seconds: float) -> Metrics:
    queues = [f"queue-{number}" for number in range(count)]
    idle = measure_idle(subject, queues, 5 * seconds)
    # The busy queues are the newest, so that a node which works in the order of creation reaches them last.
    return {"queues": count} | idle | measure_busy(subject.cluster, queues[-100:], seconds)


def zone_loss(cluster: Cluster, count: int) -> Metrics:
    def are_voters_spread() -> bool:
        zones = [node["zone"] for node in cluster[1].get("nodes") if node["metadata_voter"]]
        return len(zones) in (3, 5) and all(2 * zones.count(zone) < len(zones) for zone in zones)

    def tolerant_queues() -> float:
        scraped = [scrape_port(node.http)[0] for node in cluster.nodes]
        return sum(total(one, "rabbitmq_queues") - total(one, "warren_queues_without_fault_tolerance")
                   for one in scraped)

    wait_for(lambda: all(one.get("zone") for node in cluster.nodes for one in node.get("nodes")), what="the zones")
    sent = {f"queue-{number}": 0 for number in range(count)}
    declare_all([node.amqp for node in cluster.nodes], list(sent))
    wait_for(lambda: are_voters_spread() and tolerant_queues() == count, what="fault tolerance")
    with PacedLoad([node.amqp for node in cluster.nodes[1::3]], sent, 300) as load:
        for node in cluster.nodes[::3]:
            node.process.kill()
        longest = load.await_confirms()
    assert_delivered(cluster[1].amqp, sent)
    return {"queues": count, "kill_ms": longest}
