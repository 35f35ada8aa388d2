"""The placement of the local cluster's replicas and metadata voters."""
import re

from cluster_state import members
from local_cluster import ask, http_port, zone_of
from scraping import scrape_port, total
from waiting import note_costly_poll, waiter

# With thousands of queues, each poll takes the nodes a while.
wait_for = waiter(300, costly_pause=3)


def await_zones(nodes, zones):
    """A queue that is declared before the metadata has all zones is placed without them."""
    expected = {node: zone_of(node, zones) for node in nodes}
    for via in nodes:
        wait_for(lambda via=via: {node["id"]: node.get("zone") for node in ask("nodes", via)} == expected,
                 60, f"the zones at node {via}")


def await_spread_voters(via, zones):
    """Waits until all voters are running, and no zone has half of them."""
    def are_spread():
        voters = [node for node in ask("nodes", via) if node["metadata_voter"]]
        voter_zones = [zone_of(node["id"], zones) for node in voters]
        return len(voters) in (3, 5) and all(node["running"] for node in voters) and all(
            2 * voter_zones.count(zone) < len(voter_zones) for zone in voter_zones)

    wait_for(are_spread, 120, "metadata voters in all zones", describe=lambda: [
        (node["id"], node["running"]) for node in ask("nodes", via) if node["metadata_voter"]])


def placement(via):
    """Maps each queue to the node numbers of its members, as reported by the node `via`."""
    # A quick build needs seconds of CPU time to list thousands of queues, so one request could time out.
    path = "queues?columns=name,members&page_size=500&page="
    first = ask(f"{path}1", via)
    pages = [first, *(ask(f"{path}{number}", via) for number in range(2, first["page_count"] + 1))]
    return {queue["name"]: sorted(int(re.match(r"warren-(\d+)", member)[1]) for member in queue["members"])
            for page in pages for queue in page["items"]}


def assert_one_replica_per_zone(nodes_by_queue):
    misplaced = {queue: nodes for queue, nodes in nodes_by_queue.items()
             if sorted(zone_of(node, 3) for node in nodes) != ["zone-1", "zone-2", "zone-3"]}
    assert not misplaced


def replicas_on(node):
    """The queues whose replicas the node runs."""
    note_costly_poll()
    samples = scrape_port(http_port(node), "metrics/detailed?family=ra_metrics")[0]
    return {dict(labels)["queue"] for name, labels in samples if name == "rabbitmq_detailed_raft_term"}


def await_fault_tolerance(nodes, queues):
    """Waits until these nodes lead all queues, and each queue can lose a replica."""
    def tolerant_queue_count(node):
        samples = scrape_port(http_port(node))[0]
        return total(samples, "rabbitmq_queues") - total(samples, "warren_queues_without_fault_tolerance")

    def are_tolerant():
        note_costly_poll()
        return sum(map(tolerant_queue_count, nodes)) == len(queues)

    wait_for(are_tolerant, what="fault tolerance for every queue")


def await_moves(before, via):
    """Waits until the members are the voters of each queue whose placement differs from `before`."""
    for queue, nodes in placement(via).items():
        if nodes != before[queue]:
            wait_for(lambda queue=queue, nodes=nodes: members(queue, via) == dict.fromkeys(nodes, "voter"),
                     what=f"the voters {nodes} of {queue}")


def await_healing(lost_node, nodes, before):
    """Waits until the other `nodes` have rebuilt the replicas that the lost one has in the placement `before`."""
    wait_for(lambda: not any(lost_node in each for each in placement(nodes[0]).values()),
             what=f"the replacement of node {lost_node}")
    await_moves(before, nodes[0])
    await_fault_tolerance(nodes, before)
