"""One run of a shovel that moves a backlog from its own cluster to another."""
import os
import time

from peers import Cluster
from shovels import LOCAL, Shovel
from waiting import waiter

from .results import Metrics

wait_for = waiter(600, pause=0.02)


def measure(source: Cluster, target: Cluster, count: int) -> Metrics:
    queue = f"shovel-{time.monotonic_ns()}"
    for cluster in (source, target):
        cluster[0].declare(queue)
    source[0].publish(queue, (os.urandom(1024) for _ in range(count)))
    with target[0].channel() as channel, \
            Shovel(source[0], queue, LOCAL, target.uris(), src_queue=queue, dest_queue=queue):
        def depth() -> int:
            return channel.queue_declare(queue, passive=True).method.message_count

        first, began = wait_for(depth, 60, "the first message"), time.monotonic()
        wait_for(lambda: depth() >= count, 60 + count // 100, "the last message")
        rate = (count - first) / (time.monotonic() - began)
    for cluster in (source, target):
        cluster[0].delete(f"queues/%2F/{queue}")
    return {"drained_per_s": rate}
