"""A node that runs out of memory or disk is likely to crash. Its alarm must not keep blocking publishers then."""
import os
import re
import signal
import time

from cluster_state import alarmed, log_of
from local_cluster import CLUSTER, connect, run, wait_for


def test_alarm_is_cleared_when_its_node_is_killed(alone):
    """Node 1 is paused, so it reads node 2's last alarm report and the close of the peer link together."""
    run("Cluster/node", 2, "stop")
    with open(CLUSTER / "node-2" / "warren.conf", "a") as file:
        file.write("\ndisk_free_limit.absolute = 1PB\n")
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: alarmed(1), what="the alarm on node 1")
    paused_pid, victim_pid = (int(run("Cluster/node", node, "pid").stdout) for node in (1, 2))
    offset = len(log_of(1))
    os.kill(paused_pid, signal.SIGSTOP)
    # Nodes report once a second, and close the link to an unresponsive peer a little later.
    time.sleep(1.15)
    os.kill(victim_pid, signal.SIGKILL)
    wait_for(lambda: run("Cluster/node", 2, "pid", check=False).returncode != 0, what="the end of node 2")
    os.kill(paused_pid, signal.SIGCONT)
    wait_for(lambda: re.search(r"warren-2@\S+ is unreachable", log_of(1)[offset:]), what="the verdict on node 2")
    with connect(1, blocked_connection_timeout=10) as connection:
        channel = connection.channel()
        channel.queue_declare("q", durable=True)
        channel.confirm_delivery()
        for _ in range(5):
            channel.basic_publish("", "q", b"behind it")
    wait_for(lambda: not alarmed(1) and not alarmed(3), what="the end of the alarm")
