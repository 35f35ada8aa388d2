"""Ordinary mistakes with data directories, numbers and clocks cost no confirmed message, and no node for good."""
import json
import os
import pathlib
import re
import shutil
import threading
import time

import pytest

from cluster_state import after, await_metadata_leader, leader, log_of, members
from data_directories import await_new_number, directory, keep_copy, put_back
from last_node import recover
from local_cluster import CLUSTER, NODES, ask, exchange, run, wait_for, warren
from machine import FAKETIME, wrong_clock
from traffic import Publisher, count, declare, publish


def delete_through_a_deaf_node():
    """Returns None if the node has given up its leader before it could send the deletion."""
    exchange(1, "vhosts/v", b"{}", method="PUT")
    leading = await_metadata_leader()
    deaf, other = [node for node in NODES if node != leading]
    wait_for(lambda: exchange(deaf, "vhosts/v")[0] == 200, what="the virtual host")
    offset = len(log_of(deaf))
    run("Chaos/partition", deaf, "--one-way", "in")
    answers = []
    client = threading.Thread(target=lambda: answers.append(exchange(deaf, "vhosts/v", method="DELETE")[0]))
    client.start()
    wait_for(lambda: not client.is_alive() or exchange(other, "vhosts/v")[0] == 404, 30, "the deletion")
    if exchange(other, "vhosts/v")[0] != 404:
        return None
    return leading, deaf, other, offset, client, answers


def test_a_deletion_that_is_sent_again_happens_once(alone):
    """Its answer is lost, and somebody makes the virtual host again before it is asked for once more."""
    for _ in range(5):
        if deleted := delete_through_a_deaf_node():
            break
        run("Chaos/heal")
        run("Cluster/up", "--fresh")
    assert deleted, "the deaf node sent the deletion in none of five attempts"
    leading, deaf, other, offset, client, answers = deleted
    assert exchange(other, "vhosts/v", b"{}", method="PUT")[0] == 201
    assert exchange(other, "permissions/v/guest", b'{"configure":".*","write":".*","read":".*"}', method="PUT")[0] < 300
    declare(other, "q", "v")
    publish(other, "q", 10, vhost="v")
    # What waits in a connection is not said again; another one begins with what was never answered.
    after(deaf, offset, f"lost the connection to warren-{leading}@")
    run("Chaos/heal")
    client.join()
    assert answers, "the client was never answered"
    # What comes behind everything that the deaf node had to say.
    assert exchange(deaf, "vhosts/behind", b"{}", method="PUT")[0] == 201
    assert count(other, "q", "v") == 10


def test_a_disk_that_was_away_is_welcome_while_it_is_needed(alone):
    """One volume is not mounted at a start, then another disk is lost: two of three are whole."""
    messages = 250
    declare(1, "big")
    run("Cluster/node", 3, "stop")
    publish(1, "big", messages, size=1_000_000)
    run("Cluster/node", 2, "stop")
    away = directory(2) + ".away"
    shutil.move(directory(2), away)
    offset = len(log_of(1))
    run("Cluster/node", 2, "start", "--no-wait")
    run("Cluster/node", 3, "start", "--no-wait")
    after(1, offset, "warren-2@127.0.0.2 lost its data directory")
    run("Cluster/node", 1, "kill")
    shutil.rmtree(directory(1))
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    shutil.move(away, directory(2))
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: count(2, "big") == messages, seconds=60, what="all messages on the disks that are left")
    run("Cluster/node", 1, "start")


def test_what_a_discarded_copy_has_counts_for_nobody(alone):
    """A node hears neither that it left a queue nor that it is to have it again, and stores messages all the while."""
    run("Cluster/up", "--fresh", "--nodes", 5)
    deciding = await_metadata_leader()
    asked = next(node for node in NODES if node != deciding)
    for queue in (f"q{number}" for number in range(50)):
        declare(asked, queue)
        having = wait_for(lambda name=queue: members(name, asked), what="the queue's members")
        if deciding not in having:
            break
    publish(asked, queue, 10)
    leading = int(leader(queue))
    deaf, other = [node for node in having if node != leading]
    name = json.dumps({"node": next(node["name"] for node in ask("nodes", leading) if node["id"] == deaf)}).encode()
    # Otherwise a node that reaches all others would take the metadata's leadership, and inform the deaf one.
    (spare,) = set(range(1, 6)) - {deciding, *having}
    for node in having:
        run("Chaos/partition", spare, "--from", node)
    run("Chaos/partition", deaf, "--from", deciding)
    replicas = f"queues/quorum/%2F/{queue}/replicas"
    assert exchange(leading, f"{replicas}/delete", name, "DELETE")[0] == 204
    wait_for(lambda: deaf not in members(queue, leading), what="the queue without it")
    # What comes behind the leader's word that it is gone.
    assert exchange(leading, "vhosts/behind", b"{}", "PUT")[0] == 201
    assert exchange(leading, f"{replicas}/add", name)[0] == 204
    wait_for(lambda: deaf in members(queue, leading), what="its return")
    with pytest.raises(AssertionError):
        wait_for(lambda: members(queue, leading)[deaf] == "voter", seconds=2, what="a vote of the old copy")
    run("Cluster/node", other, "kill")
    publisher = Publisher(leading, queue, "p")
    with pytest.raises(AssertionError):
        wait_for(lambda: publisher.confirmed, seconds=2, what="a confirm by one disk")
    run("Cluster/node", other, "start")
    run("Chaos/heal")
    wait_for(lambda: set(members(queue, leading).values()) == {"voter"}, what="three whole copies")
    publisher.stop()


@pytest.mark.long
def test_a_disk_that_is_back_is_ready_when_its_copies_vote(alone):
    """One queue has gone on without it, while another still counted on it."""
    def readiness():
        try:
            return exchange(2, "health/checks/ready-to-serve-clients")[1].decode()
        except OSError:
            return ""

    declare(1, "q")
    declare(1, "big")
    publish(1, "big", 200, size=1_000_000)
    run("Cluster/node", 2, "stop")
    away = directory(2) + ".away"
    shutil.move(directory(2), away)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: re.search('[12] of 2|"ok"', readiness()), seconds=60, what="the first queue on the empty disk")
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    shutil.move(away, directory(2))
    publish(1, "q", 200, size=1_000_000)
    run("Cluster/node", 2, "start", "--no-wait")
    wait_for(lambda: '"ok"' in readiness(), seconds=60, what="a node that is ready")
    assert members("q", 1)[2] == "voter"


@pytest.mark.parametrize("others", [pytest.param("run", marks=pytest.mark.long), "restart"])
def test_a_directory_that_was_put_back_is_noticed(alone, others):
    declare(1, "q")
    publish(1, "q", 300)
    keep_copy(2)
    run("Cluster/node", 2, "start")
    publish(2, "q", 300)
    if others == "restart":
        # What a node has heard of the others' directories outlives it.
        known = [pathlib.Path(directory(node)) / "known-stores" for node in (1, 3)]
        now = time.time()
        publish(2, "q", 10)
        wait_for(lambda: all(file.exists() and file.stat().st_mtime > now for file in known), what="word of node 2")
        for node in (1, 3):
            run("Cluster/node", node, "kill")
    run("Cluster/node", 2, "kill")
    await_new_number(2)
    put_back(2)
    offset = len(log_of(2))
    # The first two would be a majority, and one of them has forgotten half of the messages.
    for node in (2, 1, 3) if others == "restart" else (2,):
        run("Cluster/node", node, "start", "--no-wait")
    after(2, offset, "was rolled back to an older copy")
    after(2, offset, "node 2 has caught up on all of its")
    aside = CLUSTER / "node-2" / "data" / "set-aside-1"
    assert (aside / "store").exists() and str(aside) in log_of(2)[offset:]
    # It is worth as much as the others.
    run("Cluster/node", 1, "kill")
    wait_for(lambda: count(2, "q") == (610 if others == "restart" else 600), what="all messages without node 1")
    publish(3, "q", 10)


@pytest.mark.long
def test_a_witness_that_was_stopped_notices_an_older_copy(alone):
    """It stops right after it has heard the node get on; the only other one that knows stays down."""
    declare(1, "q")
    keep_copy(1)
    run("Cluster/node", 1, "start")
    publish(1, "q", 300)
    for node in (3, 1, 2):
        run("Cluster/node", node, "stop")
    await_new_number(1)
    put_back(1)
    offset = len(log_of(1))
    for node in (3, 1):
        run("Cluster/node", node, "start", "--no-wait")
    after(1, offset, "was rolled back to an older copy", seconds=20)


@pytest.mark.parametrize("mistake", ["start", pytest.param("clock", marks=pytest.mark.long)])
def test_an_older_copy_does_not_lead_before_the_others_are_there(alone, mistake):
    """All nodes lose power. One comes back on an older copy, and first meets one that had been away and has started
    twice, or knows it with a number from a wrong clock."""
    if mistake == "clock" and not os.path.exists(FAKETIME):
        pytest.skip("libfaketime is not installed")
    declare(1, "q")
    publish(1, "q", 100)
    keep_copy(1)
    run("Cluster/node", 1, "start", env=wrong_clock("+6h") if mistake == "clock" else {})
    publish(1, "q", 100)
    known = pathlib.Path(directory(2)) / "known-stores"
    now = time.time()
    publish(1, "q", 10)
    wait_for(lambda: known.exists() and known.stat().st_mtime > now, what="word of node 1")
    run("Cluster/node", 2, "stop")
    publish(3, "q", 300)
    run("Cluster/node", 1, "kill")
    run("Cluster/node", 3, "kill")
    if mistake == "start":
        await_new_number(1)
    put_back(1)
    if mistake == "start":
        offset = len(log_of(2))
        run("Cluster/node", 2, "start", "--no-wait")
        after(2, offset, "unavailable because there is no leader")
        run("Cluster/node", 2, "stop")
    offset = len(log_of(1))
    run("Cluster/node", 2, "start", "--no-wait")
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, offset, "was rolled back to an older copy")
    run("Cluster/node", 3, "start", "--no-wait")
    after(1, offset, "node 1 has caught up on all of its")
    assert count(2, "q") == 510


@pytest.mark.parametrize("has_late_link", [False, True], ids=["together", "late-link"])
def test_most_nodes_that_were_put_back_wait_for_an_operator(alone, has_late_link):
    known = pathlib.Path(directory(3)) / "known-stores"

    def heights():
        """How far node 3 has noted the other two to be."""
        return {line.split()[1]: int(line.split()[3]) for line in known.read_text().splitlines()}

    declare(1, "q")
    publish(1, "q", 100)
    for node in (1, 2):
        keep_copy(node)
        run("Cluster/node", node, "start")
    started = int(time.time())
    publish(3, "q", 100)
    wait_for(lambda: known.exists() and known.stat().st_mtime > started, what="word of the other two")
    before = heights()
    assert len(before) == 2
    # A queue does without its third member for a while.
    wait_for(lambda: publish(3, "q", 10) or all(heights()[store] > before[store] for store in before),
             seconds=60, what="something new on both")
    stored = count(3, "q")
    for node in (1, 2):
        run("Cluster/node", node, "kill")
    for node in (1, 2):
        await_new_number(node)
    offsets = {node: len(log_of(node)) for node in (1, 2)}
    for node in (1, 2):
        put_back(node)
        run("Cluster/node", node, "start", "--no-wait")
    for node in (1, 2):
        after(node, offsets[node], "this node will not vote until this is resolved")
    with pytest.raises(AssertionError):
        wait_for(lambda: run("Cluster/leader", "q", check=False).stdout, seconds=3, what="a leader without an operator")
    assert "was rolled back to an older copy" in exchange(1, "health/checks/ready-to-serve-clients")[1].decode()
    # The one that has everything comes last.
    run("Cluster/node", 3, "stop")
    for node in (1, 2):
        run("Cluster/node", node, "stop")
        assert "will be lost" in recover("--older-copy", "--unsafe", "--yes", node=node).stdout
        offsets[node] = len(log_of(node))
        run("Cluster/node", node, "start", "--no-wait")
    for node in (1, 2):
        after(node, offsets[node], "waits for all surviving nodes")
    if has_late_link:
        run("Chaos/partition", 2, "--from", 3)
    run("Cluster/node", 3, "start", "--no-wait")
    leader("q")
    run("Chaos/heal")
    wait_for(lambda: count(1, "q") == stored, what="all messages")
    # From now on they are a majority like any other.
    run("Cluster/up")
    wait_for(lambda: exchange(3, "health/checks/node-is-quorum-critical")[0] == 200, what="two whole copies")
    run("Cluster/node", 3, "kill")
    wait_for(lambda: run("Cluster/leader", "q", check=False).stdout[:1] in ("1", "2"), what="a leader without node 3")
    publish(1, "q", 10)


def test_a_directory_belongs_to_its_number(alone):
    """Two lines of the node list change places in one node's file."""
    run("Cluster/node", 1, "stop")
    file = CLUSTER / "node-1" / "warren.conf"
    text = file.read_text()
    places = dict(re.findall(r"(nodes\.[12]) = (\S+)", text))
    swapped = {"nodes.1": places["nodes.2"], "nodes.2": places["nodes.1"]}
    file.write_text(re.sub(r"(nodes\.[12]) = \S+", lambda line: f"{line[1]} = {swapped[line[1]]}", text))
    offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, offset, "belongs to node 1, but this node is configured as node 2")
    wait_for(lambda: run("Cluster/node", 1, "pid", check=False).returncode != 0, what="the end of the process")
    file.write_text(text)
    run("Cluster/node", 1, "start")


@pytest.mark.skipif(not os.path.exists(FAKETIME), reason="libfaketime is not installed")
def test_a_new_machine_whose_clock_is_behind_gets_in(alone):
    declare(1, "q")
    publish(1, "q", 10)
    run("Cluster/node", 2, "kill")
    shutil.rmtree(directory(2))
    offset = len(log_of(2))
    run("Cluster/node", 2, "start", "--no-wait", env=wrong_clock("-1h"))
    after(2, offset, "node 2 has caught up on all of its")
    wait_for(lambda: leader("q") is not None, what="a leader")
    assert count(2, "q") == 10


def test_the_first_node_of_a_grown_cluster_founds_no_second_one(alone):
    """Its file still names itself alone, and its disk is lost."""
    run("Cluster/up", "--fresh", "--nodes", 1)
    file = CLUSTER / "node-1" / "warren.conf"
    single = file.read_text()
    declare(1, "q")
    publish(1, "q", 20)
    run("Cluster/up", "--nodes", 3)
    assert "nodes.3" in file.read_text()
    after(1, 0, "the configuration lists none")
    for node in (2, 3):
        warren("queue", "grow", node, node=1)
    wait_for(lambda: exchange(1, "health/checks/node-is-quorum-critical")[0] == 200
             and list(members("q", 1).values()) == ["voter"] * 3, what="three whole copies")
    run("Cluster/node", 1, "kill")
    shutil.rmtree(directory(1))
    file.write_text(single)
    run("Cluster/node", 1, "start")
    assert count(1, "q") == 20
