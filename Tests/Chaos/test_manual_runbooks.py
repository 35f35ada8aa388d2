"""Runs the commands of the clustering guide and of the recovery runbooks, taken from their pages."""
import json
import os

import pytest
from local_cluster import wait_for
from manual_site import WORKSTATION, Site, blocks, sections

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

RUNBOOKS = {
    int(title.split(".")[0]): blocks(text, "sh") for title, text in sections("recovery").items()
    if title not in ("Take a backup", "Restore a backup")}
CLUSTERING = {title: blocks(text, "sh") for title, text in sections("clustering").items()}
FIRST, LATER = [b"first %d" % number for number in range(20)], [b"later %d" % number for number in range(20)]
LOST = "--lost 2 --lost 3"
READY = "until warren check ready; do sleep 0.1; done"
SAVE = f"systemctl stop; cp -a /var/lib/warren/. /mnt/new/; systemctl start; {READY}"
RESTORE = "systemctl stop; rm -r /var/lib/warren; cp -a /mnt/new /var/lib/warren"


@pytest.fixture
def empty_site(tmp_path):
    site = Site(tmp_path)
    yield site
    site.remove()


@pytest.fixture
def site(empty_site):
    empty_site.set_up()
    publish(empty_site, FIRST)
    return empty_site


def publish_confirmed(site, node, bodies):
    with site.connect(node) as connection:
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "orders", body)


def publish(site, bodies):
    publish_confirmed(site, 1, bodies)
    # Tests that keep only one disk need all messages to be on it.
    for node in site.nodes:
        site.shell(node, "until warren check quorum; do sleep 0.1; done")


def members(site):
    return {name.split("@")[0] for name in json.loads(site.shell(
        1, "warren queue show orders --vhost shop --format json"))["members"]}


def assert_healthy(site, bodies):
    """The cluster is intact: it has exactly these messages, and can lose its first node."""
    site.shell(1, "until warren status && warren check quorum; do sleep 0.1; done")
    site.kill(1)
    with site.connect(2) as connection:
        channel = connection.channel()
        assert list(iter(lambda: channel.basic_get("orders", auto_ack=True)[2], None)) == bodies


def test_every_section_has_a_test():
    names = [*globals(), *vars(TestRoutineWork)]
    assert {int(name.split("_")[2]) for name in names if name.startswith("test_runbook_")} == set(RUNBOOKS)
    # test_discovery.py and test_pods.py in Tests/Clients cover the sections about discovery, which have no commands.
    without_commands = {
        "Find the nodes through DNS", "Find the nodes by their pod names", "Upgrades", "Sizing", "Production checklist"}
    # test_zone_loss.py, test_zone_placement.py and test_voters.py cover these.
    without_commands |= {"Let replicas heal themselves", "Zones", "Voters"}
    assert not any(CLUSTERING[title] for title in without_commands)
    assert len(CLUSTERING.keys() - without_commands) == 4


class TestRoutineWork:
    """These procedures leave the three nodes intact, so they run in sequence on one cluster."""

    @pytest.fixture(scope="class")
    def shared_site(self, tmp_path_factory):
        site = Site(tmp_path_factory.mktemp("site"))
        try:
            site.set_up()
            yield site
        finally:
            site.remove()

    @pytest.fixture
    def site(self, shared_site):
        # The previous test has killed the first node and taken all messages.
        shared_site.shell(1, f"systemctl start; {READY}; until warren status; do sleep 0.1; done")
        shared_site.shell(2, "rm -rf /mnt/new; mkdir /mnt/new")
        publish(shared_site, FIRST)
        return shared_site

    def test_runbook_1_replaces_a_disk(self, site):
        site.kill(3)
        site.run(*RUNBOOKS[1])
        assert_healthy(site, FIRST)

    @pytest.mark.parametrize("is_a_node_down", [pytest.param(False, marks=pytest.mark.long), True])
    def test_runbook_3_moves_a_directory(self, site, is_a_node_down):
        copy, start, accept = RUNBOOKS[3]
        site.run(copy)
        site.shell(2, "rm -r /var/lib/warren; mv /mnt/new /var/lib/warren")
        if is_a_node_down:
            site.kill(3)
            site.run(accept)
            site.shell(3, "systemctl start")
        else:
            site.run(start)
        assert_healthy(site, FIRST)

    def test_runbook_4_refills_a_restored_node(self, site):
        site.shell(2, SAVE)
        publish(site, LATER)
        site.shell(2, RESTORE)
        site.run(*RUNBOOKS[4])
        assert_healthy(site, FIRST + LATER)

    def test_runbook_8_adds_an_administrator(self, site):
        site.run(*RUNBOOKS[8])
        site.shell(1, f"systemctl restart; {READY}")
        assert "rescue" in site.shell(2, "warren user list --user rescue --password choose-a-password")
        assert_healthy(site, FIRST)

    def test_nodes_are_restarted_added_and_removed(self, site):
        site.run(*CLUSTERING["Restart one node at a time"])
        site.prepare_fourth_node()
        site.run(*CLUSTERING["Add a node"])
        assert "warren-4" in site.shell(1, "warren cluster status")
        site.run(*CLUSTERING["Remove a node"])
        assert members(site) == {"warren-1", "warren-2", "warren-3"}
        assert_healthy(site, FIRST)


def test_runbook_2_replaces_a_machine(site):
    site.kill(3)
    forget, *rest = RUNBOOKS[2]
    site.run(forget)
    site.prepare_fourth_node(without=3)
    site.run(*rest)
    assert members(site) == {"warren-1", "warren-2", "warren-4"}
    assert_healthy(site, FIRST)


def test_runbook_5_recovers_from_one_node(site):
    site.kill(1, 2)
    site.run(*RUNBOOKS[5])
    assert_healthy(site, FIRST)


def test_runbook_6_continues_from_copies(site):
    for node in site.nodes:
        site.shell(node, SAVE)
    publish(site, LATER)
    for node in site.nodes:
        site.shell(node, RESTORE)
    site.run(*RUNBOOKS[6])
    assert_healthy(site, FIRST)


def test_runbook_7_restores_a_backup(site):
    # Over the loopback address, a node must not be mistaken for the queue's leader.
    site.shell(1, "warren queue transfer orders warren-3 --vhost shop")
    wait_for(lambda: "warren-3" in site.shell(1, "warren queue show orders --vhost shop --field leader"))
    [backup] = blocks(sections("recovery")["Take a backup"], "sh")
    site.shell(WORKSTATION, backup)
    site.kill(1, 2, 3)
    site.run(*RUNBOOKS[7])
    assert_healthy(site, FIRST)


def rescue(site, options=LOST):
    wait_for(site.path(1, "var/lib/warren/set-aside-1").exists, what="the old data to be set aside")
    site.shell(1, READY)
    copy, *isolated, load = RUNBOOKS[9]
    site.run(copy.replace(LOST, options))
    site.shell(1, "\n".join(["unshare --net sh -e <<'END'", *isolated, "END"]))
    site.run(load)


def test_runbook_9_rescues_messages_missing_from_a_volume_snapshot(site):
    site.shell(3, "systemctl stop")
    site.shell(2, SAVE)
    publish_confirmed(site, 1, LATER)
    site.shell(1, "systemctl stop")
    # Without the file `stamp`, the node cannot detect that its directory is a copy, as with a volume snapshot.
    site.shell(2, f"{RESTORE}; rm /var/lib/warren/stamp; systemctl start")
    site.shell(3, f"systemctl start; {READY}")
    publish_confirmed(site, 3, [b"meanwhile"])
    site.shell(1, "systemctl start")
    rescue(site)
    assert_healthy(site, [*FIRST, b"meanwhile", *FIRST, *LATER])


@pytest.mark.long
def test_runbook_9_rescues_messages_confirmed_by_a_standalone_copy_of_the_first_node(empty_site):
    site = empty_site
    site.install(1)
    site.shell(1, SAVE)
    site.set_up()
    publish(site, FIRST)
    for node in site.nodes:
        site.shell(node, "systemctl stop")
    # Neither the copy nor its configuration knows that the cluster has grown.
    site.shell(1, RESTORE)
    site.install(1)
    site.shell(1, """
        warren vhost add shop
        warren queue declare orders --vhost shop
        warren exchange publish '' orders --vhost shop --payload alone
        warren exchange publish '' orders --vhost shop --payload later --properties '{"headers": {"x-delay": 3600000}}'
        systemctl stop""")
    site.configure(1, site.configuration)
    for node in (2, 3, 1):
        site.shell(node, "systemctl start")
    rescue(site, "--moved")
    wait_for(lambda: site.shell(1, "warren queue show orders --vhost shop --field messages_delayed") == "1\n")
    site.shell(1, "echo FAILED >>orders.jsonl; ! warren queue import orders orders.jsonl --vhost shop")
    assert_healthy(site, [*FIRST, b"alone"])
