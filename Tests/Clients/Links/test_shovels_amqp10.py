"""Shovels with AMQP 1.0 ends, within Warren and between two Warren nodes."""
import json
import os
import uuid

import pytest
from proton import Message, symbol

from amqp10 import Client, exchange_address, queue_address
from peers import WarrenCluster
from shovels import LOCAL, Shovel, bodies, collect, numbered
from waiting import wait_for

PAIRS = [("amqp10", "amqp10"), ("amqp10", "amqp091"), ("amqp091", "amqp10")]


@pytest.fixture(scope="module")
def shovel_node(tmp_path_factory):
    """The node that runs the shovels. Its local ends must not depend on anonymous logins."""
    with WarrenCluster(tmp_path_factory.mktemp("here"), 1, "anonymous_login_user=none", name="here") as cluster:
        yield cluster[0]


@pytest.fixture(scope="module")
def remote_node(tmp_path_factory):
    with WarrenCluster(tmp_path_factory.mktemp("there"), 1, "max_message_size=4000000", name="there") as cluster:
        yield cluster[0]


def shovel_options(source, target, protocols=("amqp10", "amqp10")):
    """Returns the options of a shovel between two queues."""
    options = {}
    for end, queue, protocol in zip(("src", "dest"), (source, target), protocols, strict=True):
        options[f"{end}_protocol"] = protocol
        options |= {f"{end}_address": queue_address(queue)} if protocol == "amqp10" else {f"{end}_queue": queue}
    return options


@pytest.fixture
def queue(shovel_node, remote_node, name):
    """The name of a queue that both nodes have."""
    for node in (shovel_node, remote_node):
        node.declare(name)
    return name


@pytest.mark.parametrize("direction", ["push", "pull"])
@pytest.mark.parametrize("protocols", PAIRS, ids="-".join)
def test_messages_arrive_with_their_properties(shovel_node, remote_node, queue, protocols, direction):
    source, target = (shovel_node, remote_node) if direction == "push" else (remote_node, shovel_node)
    uris = (LOCAL, remote_node.uri()) if direction == "push" else (remote_node.uri(), LOCAL)
    sent = [b"", os.urandom(1_500_000), *numbered(0, 100)]
    source.publish(queue, sent, headers={"a": 1, "x-b": "c"}, message_id="id", user_id="guest")
    with Shovel(shovel_node, queue, *uris, src_prefetch_count=7, **shovel_options(queue, queue, protocols)) as shovel:
        messages = target.take(queue, len(sent))
        assert [body for _, _, body in messages] == sent
        for _, one, _ in messages:
            assert (one.headers["a"], one.headers["x-b"], one.message_id, one.delivery_mode) == (1, "c", "id", 2)
        status = shovel.wait_until(forwarded=len(sent), pending=0, guarantee="at-least-once", state="running")
        assert (status["src_protocol"], status["dest_protocol"]) == protocols
        assert status.get("dest_address") == (queue_address(queue) if protocols[1] == "amqp10" else None)
    wait_for(lambda: source.get(f"queues/%2F/{queue}")["messages"] == 0)


def test_amqp10_message_keeps_its_types_and_gets_the_configured_properties(shovel_node, remote_node, queue):
    sent = Message({"k": [1, 2.5]}, id=uuid.uuid4(), subject="old", group_sequence=3, properties={"own": symbol("s")})
    changes = {
        "dest_properties": {"subject": "new"}, "dest_application_properties": {"added": 1},
        "dest_message_annotations": {"x-opt-a": "b"}, "dest_add_forward_headers": True,
        "dest_add_timestamp_header": True}
    sender, receiver = Client(shovel_node.amqp), Client(remote_node.amqp)
    sender.publish(queue_address(queue), sent)
    with Shovel(shovel_node, queue, target=remote_node.uri(), **shovel_options(queue, queue), **changes):
        [got] = receiver.take(queue_address(queue))
    assert (got.body, got.id, got.group_sequence, got.subject) == (sent.body, sent.id, 3, "new")
    assert got.properties == {"own": "s", "added": 1} and isinstance(got.properties["own"], symbol)
    assert (got.annotations["x-opt-a"], got.annotations["x-opt-shovel-name"]) == ("b", queue)
    assert got.annotations["x-opt-shovelled-timestamp"] > 10**12
    sender.close()
    receiver.close()


@pytest.mark.parametrize("direction", ["push", "pull"])
def test_a_killed_node_loses_nothing(shovel_node, warren_cluster, proxy, name, direction):
    other = warren_cluster(1, name="other")[0]
    source, target = (shovel_node, other) if direction == "push" else (other, shovel_node)
    sent = numbered(0, 1500, 1000)
    source.declare(name)
    # The length limit stalls the shovel, so that it has unsettled messages when the node is killed.
    target.declare(name, {"x-max-length": 1000, "x-overflow": "reject-publish"})
    source.publish(name, sent)
    link = proxy(other.amqp)
    link.cut_at(400_000)
    remote = {"target" if direction == "push" else "source": other.uri(port=link.port)}
    with Shovel(shovel_node, name, src_prefetch_count=100, **remote, **shovel_options(name, name)) as shovel:
        shovel.wait_until(detailed_state="refused", reason="rejected")
        other.kill()
        shovel.wait_until(state="terminated")
        other.start()
        assert len(collect(target, name, sent)) <= len(sent) + 200


def test_a_message_without_a_route_waits_for_a_binding(shovel_node, remote_node, queue):
    shovel_node.publish(queue, [b"kept"])
    options = shovel_options(queue, queue) | {"dest_address": exchange_address("amq.direct", queue)}
    with Shovel(shovel_node, queue, target=remote_node.uri(), **options) as shovel:
        shovel.wait_until(detailed_state="refused", reason="released", pending=1)
        with remote_node.channel() as channel:
            channel.queue_bind(queue, "amq.direct")
        assert bodies(remote_node, queue, 1) == [b"kept"]


def test_a_target_with_an_alarm_blocks_the_shovel(shovel_node, warren_cluster, name):
    full = warren_cluster(1, "disk_free_limit.absolute=1000000GB", name="full")[0]
    full.declare(name)
    with Shovel(shovel_node, name, target=full.uri(), **shovel_options(name, name, ("amqp091", "amqp10"))) as shovel:
        shovel.wait_until(detailed_state="blocked", reason="no credit")


def test_a_message_that_is_too_large_stays_at_the_source(shovel_node, remote_node, queue):
    shovel_node.publish(queue, [b"small", bytes(4_100_000)])
    with Shovel(shovel_node, queue, target=remote_node.uri(), **shovel_options(queue, queue)) as shovel:
        shovel.wait_until(state="terminated", reason="max-message-size", forwarded=1)
    wait_for(lambda: shovel_node.depth(queue) == 1)


def test_delete_after_a_count_leaves_the_remaining_messages(shovel_node, remote_node, queue):
    remote_node.publish(queue, numbered(0, 50))
    shovel = Shovel(shovel_node, queue, remote_node.uri(), src_delete_after=20, src_prefetch_count=8,
                    **shovel_options(queue, queue))
    shovel.wait_until_deleted()
    assert bodies(shovel_node, queue, 20) == numbered(0, 20)
    wait_for(lambda: remote_node.depth(queue) == 30)
    assert shovel_node.depth(queue) == 0


def test_stream_shovel_continues_after_a_disconnect(shovel_node, remote_node, proxy, name):
    sent = numbered(0, 1000, 1000)
    remote_node.declare(name, {"x-queue-type": "stream"})
    shovel_node.declare(name)
    remote_node.publish(name, sent)
    link = proxy(remote_node.amqp)
    link.cut_at(600_000)
    with Shovel(
            shovel_node, name, remote_node.uri(port=link.port), src_prefetch_count=50,
            src_consumer_args={"x-stream-offset": "first"}, **shovel_options(name, name)):
        assert len(collect(shovel_node, name, sent)) <= len(sent) + 50
    assert link.accepted > 1


@pytest.mark.parametrize("form", ["amqp://guest:guest@{0}/{1}", "amqp://{0}?hostname=vhost:{1}&max_frame_size=512"])
def test_a_uri_chooses_the_login_and_the_virtual_host(shovel_node, remote_node, name, form):
    remote_node.add_vhost(name)
    remote_node.declare(name, vhost=name)
    shovel_node.declare(name)
    shovel_node.publish(name, [bytes(5000)])
    with Shovel(shovel_node, name, "amqp://guest:guest@", form.format(f"127.0.0.1:{remote_node.amqp}", name),
                **shovel_options(name, name)):
        assert remote_node.take(name, 1, vhost=name)[0][2] == bytes(5000)


def test_idle_timeout_detects_a_silent_broker(shovel_node, remote_node, proxy, queue):
    link = proxy(remote_node.amqp)
    with Shovel(shovel_node, queue, remote_node.uri(port=link.port) + "?idle_time_out=1000",
                **shovel_options(queue, queue)) as shovel:
        shovel.wait_until(state="running")
        link.black_hole()
        shovel.wait_until(state="terminated", reason="heartbeats")


@pytest.mark.parametrize("login, missing, reason", [
    ("guest:s3cr3t", "", "refused the credentials"), ("guest:guest", "src", "amqp:not-found"),
    ("guest:guest", "dest", "amqp:not-found")])
def test_login_and_attach_failures_are_reported_in_the_status(shovel_node, remote_node, queue, login, missing, reason):
    options = shovel_options(queue, queue) | ({f"{missing}_address": "/queues/missing"} if missing else {})
    with Shovel(shovel_node, queue, target=remote_node.uri(login=login), **options) as shovel:
        status = shovel.wait_until(state="terminated", reason=reason)
    assert "s3cr3t" not in json.dumps(status) + shovel_node.log()
