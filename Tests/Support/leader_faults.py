"""Faults that must hit a leader. They use no scripts, because the leadership could move while a script starts."""
import json
import os
import signal
import urllib.parse

from local_cluster import CLUSTER, NODES, exchange, wait_for


def make_leader(node, *queues):
    """Transfers the queues' leadership to the node, and returns as soon as all nodes report it as the leader."""
    name = f"warren-{node}@127.0.0.{node}"
    paths = [f"%2F/{urllib.parse.quote(queue, safe='')}" for queue in queues]

    def is_led_by_node(path):
        answers = (exchange(queried_node, f"queues/{path}") for queried_node in NODES)
        return all(status == 200 and json.loads(body).get("leader") == name for status, body in answers)

    def leads_all():
        led_elsewhere = [path for path in paths if not is_led_by_node(path)]
        for path in led_elsewhere:
            exchange(node, f"queues/quorum/{path}/transfer", json.dumps({"node": name}).encode())
        return not led_elsewhere

    wait_for(leads_all, 60, f"the leadership of node {node}")


def pid_of(node):
    return int((CLUSTER / f"node-{node}/pid").read_text())


def send_signal(node, number):
    os.kill(pid_of(node), number)


def kill(node):
    send_signal(node, signal.SIGKILL)
