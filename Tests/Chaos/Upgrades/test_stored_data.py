"""The data directories and backups of each release open without loss. stored/README.md describes the folders."""
import pytest

from stored import compare
from stored.checks import wait_for
from stored.nodes import STORED_DATA_DIRECTORY, StoredCluster, kind_of
from stored.record import MODULES

FOLDERS = sorted(path.parent.name for path in STORED_DATA_DIRECTORY.glob("*/data.tar.xz"))
CHECKS = {"": compare.check} | {kind: module.check for kind, module in MODULES.items()}
# In these releases, a queue without a type was a quorum queue.
QUORUM_BY_DEFAULT = ["04d94fc", "44f6770", "32bca639"]


@pytest.fixture
def nodes(tmp_path, folder):
    cluster = StoredCluster(tmp_path, folder)
    yield cluster
    for log in sorted(tmp_path.glob("node-*/log")):
        print(log, *log.read_text(errors="replace").splitlines()[-30:], sep="\n")


def variants():
    for folder in FOLDERS:
        for then in ["nothing", "kill", "stop"]:
            is_default = then == "nothing" or (folder, then) == ("04d94fc", "kill")
            yield pytest.param(folder, then, marks=[] if is_default else [pytest.mark.long])


@pytest.mark.parametrize("folder, then", list(variants()))
def test_data_of_earlier_releases_opens_without_loss(nodes, folder, then):
    """With `then`, the nodes restart first, so they also read what this release has written to the old directories."""
    with nodes.with_data():
        if then != "nothing":
            nodes.stop() if then == "kill" else nodes.shut_down()
            nodes.start()
            nodes.expect_intact()
        CHECKS[kind_of(folder)](nodes, is_restored=False)
        nodes.expect_intact()
        if folder in QUORUM_BY_DEFAULT:
            # A declaration without a type still creates a quorum queue, as in that release.
            assert nodes[0].ask("PUT", "queues/%2F/twin", {"durable": True})[0] == 201
            wait_for(lambda: nodes[0].get("queues/%2F/twin").get("delivery_limit") == 20, what="a quorum queue's limit")


@pytest.mark.parametrize("folder", ["04d94fc", "44f6770", "level4-tails", "level12-tails"])
def test_two_nodes_reach_the_floor_before_they_serve(nodes, folder):
    """Later folders have a stamp, by which their nodes know a copy and wait for all peers."""
    nodes.unpack()
    nodes.load_definitions()
    try:
        for node in nodes[0], nodes[2]:
            node.launch()
        for node in nodes[0], nodes[2]:
            node.wait_until_ready()
            states = {flag["name"]: flag["state"] for flag in node.get("feature-flags")}
            assert (states["queue_rules_8"], states["queue_rules_9"]) == ("enabled", "disabled")
        nodes[1].start()
        nodes.await_features()
        CHECKS[kind_of(folder)](nodes, is_restored=False)
        nodes.expect_intact()
    finally:
        nodes.stop()


@pytest.mark.parametrize("folder", [folder for folder in FOLDERS if folder != "04d94fc" and kind_of(folder) != "tails"])
def test_backup_of_an_earlier_release_is_restored_without_loss(nodes, folder):
    with nodes.with_backup():
        CHECKS[kind_of(folder)](nodes, is_restored=True)
