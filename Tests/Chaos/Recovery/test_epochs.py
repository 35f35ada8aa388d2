"""A forced recovery reuses no queue ID, and completes even if an earlier release has requested it."""
import shutil

import pytest

from channels import publish_and_close
from cluster_state import after, log_of
from data_directories import await_unused_incarnation, data_path, restore_copy, stop_and_copy
from last_node import recover
from local_cluster import NODES, ask, connect, run, wait_for
from traffic import count, declare, drain, publish


def fill(node, prefix, queues):
    contents = {f"{prefix}-{n}": [b"%s-%d-%d" % (prefix.encode(), n, m) for m in range(3)] for n in range(queues)}
    for queue, bodies in contents.items():
        declare(node, queue)
        publish_and_close(connect(node), queue, bodies)
    return contents


def start_all(nodes):
    for node in nodes:
        run("Cluster/node", node, "start", "--no-wait")
    for node in nodes:
        run("Cluster/node", node, "wait")


@pytest.mark.parametrize("then", ["kept", pytest.param("restored again", marks=pytest.mark.long)])
def test_forced_recovery_keeps_the_newest_metadata_even_from_a_learner(new_cluster, then):
    nodes = new_cluster(4)
    [learner] = wait_for(lambda: [n["id"] for n in ask("nodes", 1) if not n["metadata_voter"]], what="three voters")
    for node in set(nodes) - {learner}:
        stop_and_copy(node)
        run("Cluster/node", node, "start")
    payroll = fill(learner, "payroll", 12)
    stop_and_copy(learner)
    for _ in range(1 if then == "kept" else 2):
        for node in nodes:
            run("Cluster/node", node, "kill", check=False)
        for node in nodes:
            await_unused_incarnation(node)
            shutil.rmtree(data_path(node))
            shutil.copytree(f"{data_path(node)}.copy", data_path(node))
            recover("--older-copy", "--unsafe", "--yes", node=node)
        start_all(nodes)
        for queue, bodies in fill(1, "orders", 6).items():
            assert drain(queue) == bodies
        assert {queue["name"] for queue in ask("queues", 1)} >= set(payroll)
    assert not any((data_path(node) / "next-start").exists() for node in nodes)


def test_forced_recovery_requested_by_an_earlier_release_completes(alone):
    declare(1, "q")
    publish(1, "q", 10)
    for node in NODES:
        stop_and_copy(node)
    start_all(NODES)
    publish(1, "q", 10)
    for node in NODES:
        run("Cluster/node", node, "kill")
    for node in NODES:
        await_unused_incarnation(node)
        restore_copy(node)
        # Without the file `stamp`, the node cannot detect that its directory is a copy.
        (data_path(node) / "stamp").unlink()
        (data_path(node) / "next-start").write_text("accept older-copy\n")
    log_offset = len(log_of(1))
    start_all(NODES)
    after(1, log_offset, "a forced recovery has begun epoch 1")
    assert [count(node, "q") for node in NODES] == [10] * 3
