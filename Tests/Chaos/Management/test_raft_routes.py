"""The API behind the live view of Raft and the timeline of a failover."""

import json

import pika
import pytest
from leader_faults import kill, make_leader
from local_cluster import ask, connect, exchange, wait_for
from urllib.parse import quote


def node_name(node):
    return f"warren-{node}@127.0.0.{node}"


def test_raft_state_matches_the_quorum_status_and_counts_no_refused_message(cluster):
    queue = "raft <é>/full"
    queue_path = f"%2F/{quote(queue, safe='')}"
    arguments = {"x-max-length": 20, "x-overflow": "reject-publish"}
    assert exchange(1, f"queues/{queue_path}", json.dumps({"arguments": arguments}).encode(), "PUT")[0] == 201
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(20):
            channel.basic_publish("", queue, b"kept")
        with pytest.raises(pika.exceptions.NackError):
            channel.basic_publish("", queue, b"refused")

    def nodes_if_consistent():
        nodes = ask(f"warren/raft/{queue_path}")["nodes"]
        raft_states = {
            node["node"]: (node["replica"]["role"], node["replica"]["term"], node["replica"]["entries"][-1]["index"])
            for node in nodes
        }
        # A suspected member is listed without its term and log index.
        status_states = {
            member["Node Name"]: (member["Raft State"], member.get("Term"), member.get("Last Log Index"))
            for member in ask(f"queues/quorum/{queue_path}/status")
        }
        return raft_states == status_states and nodes

    nodes = wait_for(nodes_if_consistent, what="the same state on both routes")
    assert sum(node["confirmed"] for node in nodes) == 20
    assert [node["node"] for node in ask(f"warren/raft/{queue_path}?local=true", 3)["nodes"]] == [node_name(3)]
    assert exchange(1, f"queues/{queue_path}", method="DELETE")[0] == 204
    assert exchange(1, f"warren/raft/{queue_path}")[0] == exchange(1, f"warren/raft/{queue_path}/failovers")[0] == 404


def test_a_timeline_has_each_nodes_steps(queue):
    victim, survivor = 1, 2
    with connect(survivor) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", queue, b"before")
        make_leader(victim, queue)
        kill(victim)
        channel.basic_publish("", queue, b"after")
    timeline = [
        one for one in ask(f"warren/raft/%2F/{queue}/failovers", survivor) if one["old_leader"] == node_name(victim)
    ][-1]
    assert timeline["reason"] == "link_reset" and timeline["clock_uncertainty_microseconds"] > 0
    assert [stage["name"] for stage in timeline["stages"]][:4] == ["detection", "pre_vote", "vote", "commit"]
    lanes = {lane["node"]: {event["event"] for event in lane["events"]} for lane in timeline["lanes"]}
    assert lanes.pop(node_name(victim)) == {"last_heartbeat"}
    assert lanes.pop(timeline["new_leader"]) >= {
        "suspected",
        "pre_vote_requested",
        "vote_requested",
        "elected",
        "first_commit",
    }
    assert lanes.popitem()[1] >= {"suspected", "pre_vote_granted", "vote_granted"}
    nodes = ask(f"warren/raft/%2F/{queue}", survivor)["nodes"]
    assert len(nodes) == 2 and all({"node": node_name(victim), "up": False} in node["peers"] for node in nodes)
    assert any(
        event["event"] == "first_confirm" and event["term"] >= timeline["term"]
        for node in nodes
        for event in node["events"]
    )
