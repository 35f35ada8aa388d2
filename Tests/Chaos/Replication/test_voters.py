"""Only some nodes vote on the metadata. The others are learners, and serve clients too."""
from cluster_state import await_metadata_leader
from local_cluster import ask, connect, exchange, run, wait_for, warren


def voters(node):
    return {other["id"] for other in ask("nodes", node) if other["metadata_voter"]}


def test_a_learner_serves_and_replaces_a_lost_voter(new_cluster):
    nodes = set(new_cluster(4, settings={"cluster.voter_replacement_delay": 3000}))
    wait_for(lambda: len(voters(4)) == 3, what="three voters")
    (learner,) = nodes - voters(4)
    assert "voter" in warren("status", node=learner, check=False).stdout

    lost_node = await_metadata_leader()
    run("Cluster/node", lost_node, "kill")
    with connect(learner) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True)
        channel.basic_publish("", "orders", b"first", mandatory=True)
    wait_for(lambda: voters(learner) == nodes - {lost_node}, seconds=60, what="the replacement")

    # Two nodes are not a majority of the four nodes, but they are a majority of the three voters.
    run("Cluster/node", min(nodes - {lost_node, learner}), "kill")
    wait_for(lambda: exchange(learner, "vhosts/later", b"{}", "PUT")[0] // 100 == 2, what="a change of the metadata")
    wait_for(lambda: ask("warren/health", learner)["in_majority"], what="a majority")
