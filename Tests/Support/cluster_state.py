"""Reads leaders, members, alarms and logs from the local cluster."""
import pathlib
import re
import subprocess

from local_cluster import OFFSET, ask, exchange, run, wait_for


def leader(queue):
    return int(wait_for(lambda: run("Cluster/leader", queue, check=False).stdout, what="a leader").split()[0])


def peak_memory(node):
    status = pathlib.Path(f"/proc/{int(run('Cluster/node', node, 'pid').stdout)}/status").read_text()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) << 10


def alarmed(node):
    return exchange(node, "health/checks/alarms")[0] == 503


def log_of(node):
    return run("Cluster/node", node, "log").stdout


def after(node, offset, text, seconds=60):
    """Waits until `text` appears in the node's log, after the character position `offset`."""
    wait_for(lambda: text in log_of(node)[offset:], seconds=seconds, what=f"'{text}' in the log of node {node}")


def members(queue, node=2):
    """Maps the number of each node with a replica of the queue to its membership, such as "voter"."""
    return {int(re.search(r"-(\d+)@", member["Node Name"])[1]): member["Membership"]
            for member in ask(f"queues/quorum/%2F/{queue}/status", node)}


def have_three_voters(queues, node=2):
    return all(list(members(queue, node).values()) == ["voter"] * 3 for queue in queues)


def await_metadata_leader():
    return wait_for(
        lambda: next((node["id"] for node in ask("nodes", 1) if node["cluster_leader"]), None), what="a leader")


def peer_connection_addresses(lower_node, higher_node):
    """Returns the local addresses of the connections that a node has opened to the peer port of a higher one."""
    ss_result = subprocess.run(
        ["ss", "-Htn", "state", "established", "src", f"127.0.0.{lower_node}", "dst",
         f"127.0.0.{higher_node}:{25671 + higher_node + OFFSET}"], capture_output=True, text=True, check=True)
    return {line.split()[2] for line in ss_result.stdout.splitlines()}
