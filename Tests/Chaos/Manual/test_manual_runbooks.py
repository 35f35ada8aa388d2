"""Runs the commands of the clustering guide and of the recovery runbooks, taken from their pages."""
import json
import os

import pytest
from data_directories import memory_path
from local_cluster import wait_for
from manual_site import WORKSTATION, Deployment, code_blocks, sections

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

RUNBOOKS = {
    title: code_blocks(text, "sh")
    for title, text in (sections("recovery") | sections("reference/rare-recoveries")).items()
    if title not in ("Take a backup", "Before you delete data that was set aside")}
CLUSTERING_COMMANDS = {title: code_blocks(text, "sh") for title, text in sections("clustering").items()}
FIRST, LATER = [b"first %d" % number for number in range(20)], [b"later %d" % number for number in range(20)]
LOST = "--lost 2 --lost 3"
READY = "until warren check ready; do sleep 0.1; done"
SAVE = f"systemctl stop; cp -a /var/lib/warren/. /mnt/new/; systemctl start; {READY}"
RESTORE = "systemctl stop; rm -r /var/lib/warren; cp -a /mnt/new /var/lib/warren"


@pytest.fixture
def empty_deployment(tmp_path):
    deployment = Deployment(tmp_path)
    yield deployment
    deployment.remove()


@pytest.fixture
def deployment(empty_deployment):
    empty_deployment.set_up()
    publish(empty_deployment, FIRST)
    return empty_deployment


def publish_confirmed(deployment, node, bodies):
    with deployment.connect(node) as connection:
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "orders", body)


def publish(deployment, bodies):
    publish_confirmed(deployment, 1, bodies)
    # Tests that keep only one disk need all messages to be on it.
    for node in deployment.nodes:
        deployment.shell(node, "until warren check quorum; do sleep 0.1; done")


def member_names(deployment):
    return {name.split("@")[0] for name in json.loads(deployment.shell(
        1, "warren queue show orders --vhost shop --format json"))["members"]}


def assert_healthy(deployment, bodies):
    """The cluster is intact: it has exactly these messages, and can lose its first node."""
    deployment.shell(1, "until warren status && warren check quorum; do sleep 0.1; done")
    deployment.kill(1)
    with deployment.connect(2) as connection:
        channel = connection.channel()
        assert list(iter(lambda: channel.basic_get("orders", auto_ack=True)[2], None)) == bodies


def test_every_section_has_a_test():
    names = [*globals(), *vars(TestRoutineWork)]
    for title in RUNBOOKS:
        assert any(name.startswith("test_" + title.lower().replace(" ", "_")) for name in names), title
    # test_discovery.py and test_pods.py in Tests/Clients cover the sections about discovery, which have no commands.
    without_commands = {"Find the nodes through DNS", "Find the nodes by their pod names", "Sizing"}
    # test_zone_loss.py and test_zone_placement.py cover these.
    without_commands |= {"Let replicas heal themselves", "Zones"}
    # test_manual_haproxy.py covers this one.
    without_commands |= {"Put HAProxy in front"}
    assert not any(CLUSTERING_COMMANDS[title] for title in without_commands)
    assert len(CLUSTERING_COMMANDS.keys() - without_commands) == 4


class TestRoutineWork:
    """These procedures leave the three nodes intact, so they run in sequence on one cluster."""

    @pytest.fixture(scope="class")
    def shared_site(self, tmp_path_factory):
        deployment = Deployment(tmp_path_factory.mktemp("site"))
        try:
            deployment.set_up()
            yield deployment
        finally:
            deployment.remove()

    @pytest.fixture
    def site(self, shared_site):
        # The previous test has killed the first node and taken all messages.
        shared_site.shell(1, f"systemctl start; {READY}; until warren status; do sleep 0.1; done")
        shared_site.shell(2, "rm -rf /mnt/new; mkdir /mnt/new")
        publish(shared_site, FIRST)
        return shared_site

    def test_replace_a_lost_disk(self, deployment):
        deployment.kill(3)
        deployment.run(*RUNBOOKS["Replace a lost disk"])
        assert_healthy(deployment, FIRST)

    @pytest.mark.parametrize("is_a_node_down", [pytest.param(False, marks=pytest.mark.long), True])
    def test_move_a_data_directory(self, deployment, is_a_node_down):
        copy, start, accept = RUNBOOKS["Move a data directory"]
        deployment.run(copy)
        deployment.shell(2, "rm -r /var/lib/warren; mv /mnt/new /var/lib/warren")
        if is_a_node_down:
            deployment.kill(3)
            deployment.run(accept)
            deployment.shell(3, "systemctl start")
        else:
            deployment.run(start)
        assert_healthy(deployment, FIRST)

    def test_handle_a_restored_node(self, deployment):
        deployment.shell(2, SAVE)
        publish(deployment, LATER)
        deployment.shell(2, RESTORE)
        deployment.run(*RUNBOOKS["Handle a restored node"])
        assert_healthy(deployment, FIRST + LATER)

    def test_regain_administrator_access(self, deployment):
        deployment.run(*RUNBOOKS["Regain administrator access"])
        deployment.shell(1, f"systemctl restart; {READY}")
        assert "rescue" in deployment.shell(2, "warren user list --user rescue --password choose-a-password")
        assert_healthy(deployment, FIRST)

    def test_nodes_are_restarted_added_and_removed(self, deployment):
        deployment.run(*CLUSTERING_COMMANDS["Restart one node at a time"])
        deployment.prepare_fourth_node()
        deployment.run(*CLUSTERING_COMMANDS["Add a node"])
        assert "warren-4" in deployment.shell(1, "warren cluster status")
        deployment.run(*CLUSTERING_COMMANDS["Remove a node"])
        assert member_names(deployment) == {"warren-1", "warren-2", "warren-3"}
        assert_healthy(deployment, FIRST)


def test_replace_a_lost_machine(deployment):
    deployment.kill(3)
    [forget] = RUNBOOKS["Replace a lost machine"]
    deployment.run(forget)
    deployment.prepare_fourth_node(without=3)
    deployment.run(*CLUSTERING_COMMANDS["Add a node"])
    assert member_names(deployment) == {"warren-1", "warren-2", "warren-4"}
    assert_healthy(deployment, FIRST)


def test_recover_from_a_lost_majority(deployment):
    deployment.kill(1, 2)
    deployment.run(*RUNBOOKS["Recover from a lost majority"])
    assert_healthy(deployment, FIRST)


def test_save_a_queue_with_two_replicas(deployment):
    deployment.shell(1, "warren queue remove-member orders warren-2 --vhost shop")
    deployment.kill(3)
    deployment.shell(3, "find /var/lib/warren/ -mindepth 1 -delete; systemctl start")
    deployment.run(*RUNBOOKS["Save a queue with two replicas"])
    deployment.shell(1, "warren queue add-member orders warren-2 --vhost shop")
    assert_healthy(deployment, FIRST)


def test_recover_from_a_restored_majority(deployment):
    for node in deployment.nodes:
        deployment.shell(node, SAVE)
    publish(deployment, LATER)
    for node in deployment.nodes:
        deployment.shell(node, RESTORE)
    deployment.run(*RUNBOOKS["Recover from a restored majority"])
    assert_healthy(deployment, FIRST)


def test_rebuild_a_cluster_from_a_backup(deployment):
    # Over the loopback address, a node must not be mistaken for the queue's leader.
    deployment.shell(1, "warren queue transfer orders warren-3 --vhost shop")
    wait_for(lambda: "warren-3" in deployment.shell(1, "warren queue show orders --vhost shop --field leader"))
    [backup] = code_blocks(sections("recovery")["Take a backup"], "sh")
    deployment.shell(WORKSTATION, backup)
    deployment.kill(1, 2, 3)
    deployment.run(*RUNBOOKS["Rebuild a cluster from a backup"])
    assert_healthy(deployment, FIRST)


def test_a_node_waits_after_a_reboot(deployment):
    deployment.shell(3, "systemctl stop")
    publish_confirmed(deployment, 1, LATER)
    deployment.kill(1, 2)
    memory_path(deployment.path(2, "var/lib/warren")).unlink()
    deployment.shell(3, "systemctl start")
    deployment.shell(2, "systemctl start; until [[ $(warren check ready 2>&1) = *'node 1 must'* ]]; do sleep 0.1; done")
    deployment.run(*RUNBOOKS["A node waits after a reboot"])
    deployment.shell(2, READY)
    deployment.shell(1, "systemctl start")
    assert_healthy(deployment, FIRST + LATER)


def rescue(deployment, options=LOST):
    wait_for(deployment.path(1, "var/lib/warren/set-aside-1").exists, what="the old data to be set aside")
    deployment.shell(1, READY)
    copy, *isolated, load = RUNBOOKS["Rescue messages that were set aside"]
    deployment.run(copy.replace(LOST, options))
    deployment.shell(1, "\n".join(["unshare --net sh -e <<'END'", *isolated, "END"]))
    deployment.run(load)


def test_rescue_messages_that_were_set_aside_after_a_volume_snapshot(deployment):
    deployment.shell(3, "systemctl stop")
    deployment.shell(2, SAVE)
    publish_confirmed(deployment, 1, LATER)
    deployment.shell(1, "systemctl stop")
    # The operator wrongly declares the copy to be the node's latest state.
    deployment.shell(2, f"{RESTORE}; warren recover /var/lib/warren --moved --unsafe; systemctl start")
    deployment.shell(3, f"systemctl start; {READY}")
    publish_confirmed(deployment, 3, [b"meanwhile"])
    deployment.shell(1, "systemctl start")
    rescue(deployment)
    assert_healthy(deployment, [*FIRST, b"meanwhile", *FIRST, *LATER])


@pytest.mark.long
def test_rescue_messages_that_were_set_aside_by_a_standalone_copy_of_the_first_node(empty_deployment):
    deployment = empty_deployment
    deployment.install(1)
    deployment.shell(1, SAVE)
    deployment.set_up()
    publish(deployment, FIRST)
    for node in deployment.nodes:
        deployment.shell(node, "systemctl stop")
    # Neither the copy nor its configuration knows that the cluster has grown.
    deployment.shell(1, RESTORE)
    deployment.install(1)
    deployment.shell(1, """
        warren vhost add shop
        warren queue declare orders --vhost shop
        warren exchange publish '' orders --vhost shop --payload alone
        warren exchange publish '' orders --vhost shop --payload later --properties '{"headers": {"x-delay": 3600000}}'
        systemctl stop""")
    deployment.configure(1, deployment.configuration)
    for node in (2, 3, 1):
        deployment.shell(node, "systemctl start")
    rescue(deployment, "--moved")
    wait_for(lambda: deployment.shell(1, "warren queue show orders --vhost shop --field messages_delayed") == "1\n")
    deployment.shell(1, "echo FAILED >>orders.jsonl; ! warren queue import orders orders.jsonl --vhost shop")
    assert_healthy(deployment, [*FIRST, b"alone"])
