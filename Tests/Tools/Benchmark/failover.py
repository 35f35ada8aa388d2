"""One trial of `warren failover`."""
import select
import socket
import sys
import time
from typing import TextIO

from peers import Cluster, WarrenCluster

from . import hook
from .clusters import BrokerUnderTest, await_members
from .impairments import partition, stall_disk
from .lavinmq import LavinMQCluster
from .loads import RunSettings, describe_violations
from .plan import Case
from .results import Metrics, RunFailed
from .system import background

# Erlang declares a silent node down after at most 75 seconds.
MAX_OUTAGE = 90


def serve(cluster: Cluster, words: list[str], source: TextIO, sink: TextIO) -> None:
    match words:
        case ["leader", _] if isinstance(cluster, LavinMQCluster):
            for number, node in enumerate(cluster.nodes, 1):
                if node.is_leader:
                    print(number, node.process.pid, file=sink)
        case ["leader", queue]:
            found = cluster[0].get(f"queues/%2F/{queue}")
            for number, node in enumerate(cluster.nodes, 1):
                if node.name == found.get("leader", found.get("node")):
                    print(number, node.process.pid, file=sink)
        case ["restart", number, "start"]:
            node = cluster[int(number) - 1]
            if node.process.poll() is not None:
                node.start()
            await_members(cluster)
        case ["fault", name, number]:
            node = cluster[int(number) - 1]
            fault = stall_disk(node) if name == "stall" else partition(cluster, node)
            print("armed", file=sink, flush=True)
            if source.readline():
                with fault:
                    # Without this pause, the probe would mistake confirms that are already in flight for a recovery.
                    time.sleep(0.5)
                    print("struck", file=sink, flush=True)
                    source.read()


def measure(driver: RunSettings, subject: BrokerUnderTest, case: Case) -> Metrics:
    cluster = subject.cluster
    # The first node declares the queue and leads it, so this gives each trial another victim.
    cluster.nodes.append(cluster.nodes.pop(0))
    command = [driver.warren, "failover", "--amqp", ",".join(cluster.uris()), *case.options.split(),
               "--warmup", driver.warmup, "--max-outage", MAX_OUTAGE, "--json", driver.report]
    for name in ("leader", "restart", "fault"):
        command += [f"--{name}-command", sys.executable, hook.__file__, name]
    if isinstance(cluster, WarrenCluster):
        command += ["--node", ",".join(f"http://127.0.0.1:{node.http}" for node in cluster.nodes)]
    driver.report.unlink(missing_ok=True)
    deadline = time.monotonic() + 180 + 2 * MAX_OUTAGE
    with socket.create_server(hook.ADDRESS, family=socket.AF_UNIX) as listener, \
            background(*command, output=driver.log) as probe:
        while probe.poll() is None:
            if time.monotonic() > deadline:
                raise RunFailed("the trial did not end")
            if select.select([listener], [], [], 0.1)[0]:
                with listener.accept()[0] as connection:
                    words, files, _, _ = socket.recv_fds(connection, 1024, 2)
                    with open(files[0]) as source, open(files[1], "w") as sink:
                        serve(cluster, words.decode().split(), source, sink)
                    connection.send(b"ok")
    trial = driver.read_report()["trials"][0]
    # LavinMQ does not replicate the redelivered flag, so its redeliveries count as duplicates and as out of order.
    has_only_redelivery_violations = isinstance(cluster, LavinMQCluster) and not trial["problems"] and not any(
        trial["integrity"][kind] for kind in ("lost", "unconfirmed", "corrupt", "foreign"))
    if not (trial["ok"] or has_only_redelivery_violations):
        raise RunFailed("; ".join(trial["problems"]) or describe_violations(trial["integrity"]))
    waits = trial["longest_waits"]
    # Unlike `unavailability_ms`, this outage needs no event journal, so it follows the same rule for every broker.
    return {"outage_ms": trial["longest_outage_ms"], "longest_wait_ms": max(waits["confirm_ms"], waits["delivery_ms"]),
            **{name: wait for name, wait in waits.items() if wait is not None},
            "first_confirm_ms": trial["first_new_confirm_ms"],
            "first_delivery_ms": trial["first_new_delivery_ms"], **(trial["outage_stages"] or {})}
