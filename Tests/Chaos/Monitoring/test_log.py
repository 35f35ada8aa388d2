"""The log summarizes a failover in a few lines, which agree with the API."""
import re
import uuid

from leader_faults import kill, make_leader
from local_cluster import CLUSTER, ask, connect, exchange, wait_for

LINE = re.compile(
    r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}[+-]\d{4} info \S+: after=n1, which is lost began_ms_ago=\d+ "
    r"gap_median_ms=(\d+) gap_ms=(\d+) .*\bqueues=(\d+) .*became leader$", re.MULTILINE)


def log_of(node):
    """Reads the file directly, because leaders could move while a script starts."""
    return (CLUSTER / f"node-{node}/log").read_text()


def test_elections_after_a_node_loss_are_summarized_in_few_log_lines(cluster):
    prefix = uuid.uuid4().hex[:8]
    queues = {f"{prefix}-{number}" for number in range(12)}
    with connect(2) as connection:
        channel = connection.channel()
        for queue in queues:
            channel.queue_declare(queue, durable=True)
    make_leader(1, *queues)

    def leaders(node):
        return [one.get("leader") or "" for one in ask(f"queues?page=1&name={prefix}", node)["items"]]

    wait_for(lambda: all(name.startswith("warren-1") for node in (2, 3) for name in leaders(node)), what="one leader")
    before = {node: (len(log_of(node)), ask("warren/events", node)["next_sequence"] - 1) for node in (2, 3)}
    kill(1)

    def elections(node):
        return [one for one in ask(f"warren/events?after={before[node][1]}", node)["events"]
                if one["event"] == "elected" and one["group"] != 0 and one.get("reason") == "lost"]

    def gaps_and_lines(node):
        """Returns the leaderless times in ms and the log lines if both cover the same number of queues, else False."""
        gaps = sorted(one["gap_microseconds"] // 1000 for one in elections(node))
        lines = [tuple(map(int, line)) for line in LINE.findall(log_of(node)[before[node][0]:])]
        return sum(count for _, _, count in lines) == len(gaps) and (gaps, lines)

    wait_for(lambda: queues <= {one.get("queue") for node in (2, 3) for one in elections(node)}, what="elections")
    results = [wait_for(lambda node=node: gaps_and_lines(node), what=f"the line of node {node}") for node in (2, 3)]
    assert sum(len(lines) for _, lines in results) < sum(len(gaps) for gaps, _ in results) / 2
    for gaps, lines in results:
        assert max((longest for _, longest, _ in lines), default=None) == max(gaps, default=None)
        assert len(lines) != 1 or lines[0][0] == gaps[len(gaps) // 2]
    assert all(one["node"].startswith("warren-1") for node in (2, 3) for one in elections(node))
    for queue in queues:
        exchange(2, f"queues/%2F/{queue}", method="DELETE")
