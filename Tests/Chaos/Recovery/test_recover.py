"""The disks of a majority are lost for good: the node that is left goes on with all that it had, and gets company again."""
import json
import os
import pathlib
import re
import shutil
import signal

from channels import PERSISTENT, publish_and_close
from cluster_state import after, await_metadata_leader, have_three_voters, leader, log_of, members
from data_directories import directory
from last_node import count, recover
from local_cluster import ask, connect, exchange, run, wait_for, warren
from machine import needs_root
from protocols import PROTOCOLS
from traffic import drain, fill, judge

QUEUES = [f"left-{number}" for number in range(5)]


def publish_without_the_first(there):
    """With node 1 down a confirm says that both others have the message, and everything before it."""
    connection = connect(3)
    channel = connection.channel()
    channel.confirm_delivery()
    for queue in QUEUES:
        body = b"l-%d" % len(there[queue])
        channel.basic_publish("", queue, body, PERSISTENT)
        there[queue].append(body)
    channel.queue_declare("declared last", durable=True)
    connection.close()


def test_the_last_node_goes_on(alone):
    there = fill(QUEUES, 5_000)
    run("Cluster/node", 1, "kill")
    publish_without_the_first(there)
    assert "in use by a running node" in recover("--lost", 1, "--lost", 2, code=1).stderr
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    shutil.rmtree(directory(2))

    # One lost disk of three is no reason to do anything.
    assert recover("--lost", 1).stdout.startswith("0 Raft groups have no quorum")
    shown = recover("--lost", 1, "--lost", 2).stdout
    assert "the cluster's metadata: surviving nodes 3 of 1, 2, 3" in shown
    assert all(f"queue '{queue}' in virtual host '/'" in shown for queue in QUEUES)
    assert recover("--lost", 1, "--lost", 2).stdout == shown, "a look has changed something"
    assert recover("--lost", "warren-1", "--lost", "warren-2").stdout == shown and "add --unsafe" in shown
    assert "does not identify one node" in recover("--lost", "warren-9", code=64).stderr
    assert "nothing was written" in recover("--lost", 1, "--lost", 2, "--unsafe", code=1).stderr
    # An earlier process had taken the copy for outdated.
    order = pathlib.Path(directory(3), "next-start")
    order.write_text("set-aside set-aside-1\n")
    recover("--lost", 1, "--lost", 2, "--unsafe", "--yes")
    assert re.fullmatch(r"trusted-at \d+\n", order.read_text())
    offset = len(log_of(3))
    run("Cluster/node", 3, "start")
    after(3, offset, "'warren recover' removed permanently lost nodes")
    for queue in QUEUES:
        wait_for(lambda: count(queue) == len(there[queue]), what=f"all messages of {queue}")
    assert count("declared last") == 0
    wait_for(lambda: {queue["state"] for queue in ask("queues", 3)} == {"running"}, what="running queues")
    assert ask("warren/health", 3)["in_majority"] and ask(f"queues/%2F/{QUEUES[0]}/why", 3)["cause"] != "minority"

    # A disk that was given up and is there nonetheless does not count: its node says so and ends.
    offset = len(log_of(1))
    run("Cluster/node", 1, "start", "--no-wait")
    after(1, offset, "declared lost with 'warren recover'")
    wait_for(lambda: run("Cluster/node", 1, "pid", check=False).returncode != 0, what="the end of the old store")

    # One place is taken by an empty disk, the other one is given up and taken anew.
    shutil.rmtree(directory(1))
    run("Cluster/node", 1, "start")
    warren("cluster", "forget", 2, node=3)
    assert {node["id"] for node in ask("nodes", 3)} == {1, 3}
    run("Cluster/node", 2, "start")
    warren("cluster", "join", 2, node=3)
    warren("queue", "grow", 2, node=3)

    wait_for(lambda: have_three_voters(QUEUES, node=3), seconds=60, what="three voters for every queue")
    run("Cluster/node", 3, "kill")
    for queue in QUEUES:
        wait_for(lambda: leader(queue) != 3, what=f"another leader of {queue}")
        judge(there[queue], drain(queue, 1))


def test_an_old_order_of_recovery_needs_the_operator_again(alone):
    """A snapshot preserves the order, and its restore must not discard what the cluster has confirmed since."""
    there = fill(QUEUES[:1], 10)
    run("Cluster/node", 1, "kill")
    publish("left-0", 3, 1)
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    recover("--lost", 1, "--lost", 2, "--unsafe", "--yes")
    pathlib.Path(directory(3), "next-start").write_text("trusted-at 1000\n")
    offset = len(log_of(3))
    run("Cluster/node", 3, "start", "--no-wait", check=False)
    after(3, offset, "confirm the recovery with")
    wait_for(lambda: run("Cluster/node", 3, "pid", check=False).returncode != 0, what="the node's exit")
    recover("--moved", "--unsafe", "--yes")
    run("Cluster/node", 3, "start")
    assert drain("left-0", 3)[:10] == there["left-0"]


def test_the_last_node_serves_every_protocol(alone):
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 3)), what="all features")
    for node in (1, 2, 3):
        run("Cluster/node", node, "kill")
    recover("--lost", 1, "--lost", 2, "--unsafe", "--yes")
    run("Cluster/node", 3, "start")
    wait_for(lambda: ask("warren/health", 3)["in_majority"], what="a majority of one")
    for protocol in PROTOCOLS:
        client = protocol.open(protocol.local_port(3))
        try:
            client.log_in()
            client.declare(protocol.name)
            client.send(protocol.name, b"after the recovery")
            client.await_confirms()
            client.subscribe(protocol.name)
            assert client.receive().body == b"after the recovery", protocol.name
        finally:
            client.stream.close()


def test_no_survivor_goes_on_without_the_others(alone):
    """One was down while the queue got another member. It knows of no survivor but itself, and lacks what came since."""
    run("Cluster/up", "--fresh", "--nodes", 5)
    connection = connect(1)
    connection.channel().queue_declare("q", durable=True, arguments={"x-quorum-initial-group-size": 4})
    connection.close()
    having = wait_for(lambda: members("q"), what="the queue's members")
    new = next(node for node in range(1, 6) if node not in having)
    leading = leader("q")
    behind = next(node for node in having if node != leading)
    run("Cluster/node", behind, "stop")
    name = next(node["name"] for node in ask("nodes", leading) if node["id"] == new)
    assert exchange(leading, "queues/quorum/%2F/q/replicas/add", json.dumps({"node": name}).encode())[0] == 204
    wait_for(lambda: members("q", leading).get(new) == "voter", what="the new member")
    channel = connect(leading).channel()
    channel.confirm_delivery()
    for number in range(100):
        channel.basic_publish("", "q", b"m-%d" % number, PERSISTENT)
    channel.connection.close()

    lost = [node for node in having if node != behind]
    for node in (new, *lost):
        run("Cluster/node", node, "kill")
    for node in lost:
        shutil.rmtree(directory(node))
    given_up = [argument for node in lost for argument in ("--lost", node)]
    for node in (behind, new):
        recover(*given_up, "--unsafe", "--yes", node=node)
    offset = len(log_of(behind))
    run("Cluster/node", behind, "start", "--no-wait")
    after(behind, offset, "data directory opened")
    run("Cluster/node", new, "start", "--no-wait")
    wait_for(lambda: leader("q") in (behind, new), what="a leader")
    judge([b"m-%d" % number for number in range(100)], drain("q", new))


def place(queue, having, node):
    """Gives a queue these members, the first of them as its leader."""
    for command, nodes in (("add-member", [new for new in having if new not in members(queue, node)]),
                           ("remove-member", [old for old in members(queue, node) if old not in having])):
        for member in nodes:
            warren("queue", command, queue, member, node=node)
    name = next(other["name"] for other in ask("nodes", node) if other["id"] == having[0])
    assert exchange(node, f"queues/quorum/%2F/{queue}/transfer", json.dumps({"node": name}).encode())[0] == 204
    wait_for(lambda: sorted(members(queue, node)) == sorted(having) and leader(queue) == having[0],
             what=f"{queue} on {having}")


def knows_users(node):
    try:
        return exchange(node, "whoami")[0] == 200
    except OSError:
        return False


def lose(lost, survivors):
    """The disks of these nodes are gone; the others go on without them."""
    for node in (*survivors, *lost):
        run("Cluster/node", node, "kill")
    run("Chaos/heal")
    for node in lost:
        shutil.rmtree(directory(node))
    for node in survivors:
        recover(*(argument for node in lost for argument in ("--lost", node)), "--unsafe", "--yes", node=node)
        run("Cluster/node", node, "start", "--no-wait")
    for node in survivors:
        wait_for(lambda: knows_users(node), what=f"the metadata on node {node}")


def publish(queue, node, count):
    bodies = [b"p-%d" % number for number in range(count)]
    publish_and_close(connect(node, blocked_connection_timeout=30), queue, bodies)
    return bodies


@needs_root
def test_survivors_whose_metadata_lack_a_new_member(alone):
    run("Cluster/up", "--fresh", "--nodes", 5)
    connection = connect(1)
    connection.channel().queue_declare("q", durable=True, arguments={"x-quorum-initial-group-size": 3})
    connection.close()
    deciding = await_metadata_leader()
    leading, *survivors, other = (node for node in range(1, 6) if node != deciding)
    place("q", [leading, *survivors], leading)
    there = publish("q", leading, 60)
    for node in survivors:
        run("Chaos/partition", node, "--from", deciding)
    warren("queue", "add-member", "q", deciding, node=leading, check=False)
    wait_for(lambda: deciding in members("q", leading), what="the new member")
    lose([deciding, leading, other], survivors)
    wait_for(lambda: leader("q") in survivors, what="a leader")
    judge(there, drain("q", survivors[0]))
    publish("q", survivors[1], 10)


def hide_a_removal_from_the_survivors_metadata():
    """Returns the survivor, which is paused, and the queue's bodies; or None if its metadata may have the removal.

    That happens two seconds after the partition, when the metadata's leader hands over to a better connected node.
    """
    many = {"queues": [{"name": f"many-{number}", "vhost": "/", "durable": True, "auto_delete": False,
                        "arguments": {"x-quorum-initial-group-size": 1}} for number in range(400)]}
    assert exchange(1, "definitions", json.dumps(many).encode())[0] // 100 == 2
    connection = connect(1)
    connection.channel().queue_declare("q", durable=True)
    connection.close()
    offsets = {node: len(log_of(node)) for node in (1, 2, 3)}
    deciding = await_metadata_leader()
    leading, survivor = (node for node in (1, 2, 3) if node != deciding)
    place("q", [leading, survivor, deciding], leading)
    there = publish("q", leading, 20)
    process = int(run("Cluster/node", survivor, "pid").stdout)
    run("Chaos/partition", survivor, "--from", deciding)
    removed = json.dumps({"node": str(deciding)}).encode()
    assert exchange(leading, "queues/quorum/%2F/q/replicas/delete", removed, "DELETE")[0] == 204
    wait_for(lambda: sorted(members("q", leading)) == sorted([leading, survivor]), what="the member's end")
    os.kill(process, signal.SIGSTOP)
    if any(re.search("group=g0 .*became leader", log_of(node)[offsets[node]:]) for node in (leading, survivor)):
        return None
    return survivor, there


@needs_root
def test_a_queue_gets_its_copies_back_though_many_were_declared_at_once(alone):
    for _ in range(8):
        if hidden := hide_a_removal_from_the_survivors_metadata():
            break
        run("Chaos/heal")
        run("Cluster/up", "--fresh")
    assert hidden, "the metadata got another leader in each of eight attempts"
    survivor, there = hidden
    lost = [node for node in (1, 2, 3) if node != survivor]
    lose(lost, [survivor])
    for node in lost:
        run("Cluster/node", node, "start", "--no-wait")
    wait_for(lambda: list(members("q", survivor).values()) == ["voter"] * 3, seconds=60, what="three copies")
    run("Cluster/node", survivor, "kill")
    judge(there, drain("q", lost[0]))
