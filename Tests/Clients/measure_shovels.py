"""Measures a shovel between two clusters of Warren, and one between two clusters of RabbitMQ.

usage: .build/venv/bin/python Tests/Clients/measure_shovels.py [MESSAGES]

Each cluster has three nodes and one quorum queue. The shovel runs in the source's cluster and moves a backlog of random
bodies of 1 KiB. Tests/Support/peers.py says where RabbitMQ comes from.
"""
import os
import pathlib
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "Support"))
from peers import Cluster, RabbitMQCluster, WarrenCluster
from shovels import LOCAL, Shovel
from waiting import wait_for

RUNS = 3


def messages_per_second(source: Cluster, target: Cluster, queue: str, count: int) -> float:
    for cluster in (source, target):
        cluster[0].declare(queue)
    source[0].publish(queue, (os.urandom(1024) for _ in range(count)))
    with target[0].channel() as channel, \
            Shovel(source[0], queue, LOCAL, target.uris(), src_queue=queue, dest_queue=queue):
        def depth() -> int:
            return channel.queue_declare(queue, passive=True).method.message_count

        first, began = wait_for(depth), time.monotonic()
        wait_for(lambda: depth() >= count, 60 + count // 100)
        rate = (count - first) / (time.monotonic() - began)
    for cluster in (source, target):
        cluster[0].delete(f"queues/%2F/{queue}")
    return rate


def main() -> None:
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    medians = []
    for name, kind in (("Warren", WarrenCluster), ("RabbitMQ", RabbitMQCluster)):
        with tempfile.TemporaryDirectory() as directory, kind(pathlib.Path(directory), 3, name="source") as source, \
                kind(pathlib.Path(directory), 3, name="target") as target:
            rates = [messages_per_second(source, target, f"run-{run}", count) for run in range(RUNS)]
        medians.append(statistics.median(rates))
        print(f"{name}: {medians[-1]:,.0f} messages per second (runs: {', '.join(f'{one:,.0f}' for one in rates)})")
    print(f"ratio: {medians[0] / medians[1]:.1f}")


if __name__ == "__main__":
    main()
