"""Shovels within Warren and between two Warren nodes: their options, and the failures of their ends."""
import contextlib
import json
import os
import subprocess
import time

import pika
import pytest

from authority import Authority, openssl
from machine import preloading
from peers import WarrenCluster
from shovels import Shovel, bodies, numbered
from single import BINARY, free_port
from waiting import wait_for


@pytest.fixture(scope="module")
def shovel_node(tmp_path_factory):
    """The node that runs the shovels."""
    with WarrenCluster(tmp_path_factory.mktemp("here"), name="here") as cluster:
        yield cluster[0]


@pytest.fixture(scope="module")
def remote_node(tmp_path_factory):
    with WarrenCluster(tmp_path_factory.mktemp("there"), name="there") as cluster:
        yield cluster[0]


def test_messages_arrive_unchanged(shovel_node, remote_node, name):
    sent = [b"", b"small", os.urandom(3_000_000), b"last"]
    with Shovel(shovel_node, name, target=remote_node.uri(), src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="running", guarantee="exactly-once")
        shovel_node.publish(name, sent, headers={"a": [1, "b"]}, message_id="id", user_id="guest")
        messages = remote_node.take(name, len(sent))
        assert [body for _, _, body in messages] == sent
        assert all((one.headers, one.message_id) == ({"a": [1, "b"]}, "id") for _, one, _ in messages)
        assert shovel.wait_until(forwarded=len(sent), pending=0)["last_progress"]
    assert shovel_node.depth(name) == 0


@pytest.mark.parametrize("kind, direction", [
    ("distinct", "push"),
    pytest.param("distinct", "pull", marks=pytest.mark.long),
    pytest.param("identical", "push", marks=pytest.mark.long),
    ("identical", "pull"),
])
def test_disconnects_neither_lose_nor_duplicate_messages(shovel_node, remote_node, proxy, name, direction, kind):
    source, target = (shovel_node, remote_node) if direction == "push" else (remote_node, shovel_node)
    sent = numbered(0, 3000, 1000) if kind == "distinct" else [b"x" * 1000] * 3000
    source.declare(name)
    target.declare(name)
    source.publish(name, [*sent, b"end"])
    link = proxy(remote_node.amqp)
    link.cut_at(500_000, 1_500_000, 2_500_000)
    remote = {"target" if direction == "push" else "source": remote_node.uri(port=link.port)}
    with Shovel(shovel_node, name, src_queue=name, dest_queue=name, src_prefetch_count=200, **remote):
        assert bodies(target, name, len(sent) + 1) == [*sent, b"end"]
    assert link.accepted > 3


def test_stream_shovel_continues_after_a_disconnect(shovel_node, remote_node, proxy, name):
    sent = numbered(0, 3000, 1000)
    remote_node.declare(name, {"x-queue-type": "stream"})
    shovel_node.declare(name)
    remote_node.publish(name, sent)
    link = proxy(remote_node.amqp)
    link.cut_at(1_000_000, 2_000_000)
    with Shovel(
            shovel_node, name, remote_node.uri(port=link.port), src_queue=name, dest_queue=name, src_prefetch_count=100,
            src_consumer_args={"x-stream-offset": "first"}) as shovel:
        assert bodies(shovel_node, name, len(sent)) == sent
        assert shovel.status()["guarantee"] == "exactly-once"
    assert link.accepted > 2


def test_shovel_from_the_end_of_a_stream_misses_nothing_while_disconnected(shovel_node, remote_node, proxy, name):
    remote_node.declare(name, {"x-queue-type": "stream"})
    link = proxy(remote_node.amqp)
    with Shovel(
            shovel_node, name, remote_node.uri(port=link.port), src_queue=name, dest_queue=name,
            src_consumer_args={"x-stream-offset": "next"}) as shovel:
        shovel.wait_until(state="running")
        link.cut()
        shovel.wait_until(state="terminated")
        remote_node.publish(name, numbered(0, 5))
        link.restore()
        assert bodies(shovel_node, name, 5) == numbered(0, 5)


def test_a_changed_binding_key_keeps_what_the_old_one_collected(shovel_node, name):
    def buffers():
        return [one["name"] for one in shovel_node.get("queues") if one["name"].startswith(f"shovel: {name}")]

    def define(key):
        return Shovel(shovel_node, name, src_exchange="amq.topic", src_exchange_key=f"{name}.{key}", dest_queue=name)

    with define("old") as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        shovel_node.publish(f"{name}.old", [b"kept"], exchange="amq.topic")
        old, = buffers()
        define("new")
        wait_for(lambda: "former queue still has messages" in shovel_node.log())
        shovel_node.publish(f"{name}.old", [b"unbound"], exchange="amq.topic")
        assert shovel_node.depth(old) == 1


def test_a_missing_target_exchange_is_reported_before_the_first_message(shovel_node, name):
    with Shovel(shovel_node, name, src_queue=name, dest_exchange="missing") as shovel:
        shovel.wait_until(state="terminated", reason="NOT_FOUND")
        status = subprocess.run(
            [BINARY, "status", "--node", f"127.0.0.1:{shovel_node.http}"], capture_output=True, text=True, check=True)
        assert "1 shovel has failed" in status.stdout
        assert status.stdout.splitlines()[-1].startswith("Warning: ")
        assert shovel_node.get("warren/health")["failed_links"] == {"shovels": 1, "federation_links": 0}
    wait_for(lambda: "failed_links" not in shovel_node.get("warren/health"))


@pytest.mark.parametrize("arguments", [
    ["shovel", "create", "s", "--dest-uri-file"], ["shovel", "create", "s"], ["shovel", "list", "--node"]])
def test_misplaced_uri_is_printed_without_its_password(shovel_node, arguments):
    command = [BINARY, *arguments, "amqp://app:s3cr3t@127.0.0.1", "--node", f"127.0.0.1:{shovel_node.http}"]
    command = command[:-2] if "--node" in arguments else command
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0 and "amqp://***@127.0.0.1" in done.stderr and "s3cr3t" not in done.stderr


def test_heartbeats_detect_a_silent_target(shovel_node, remote_node, proxy, name):
    link = proxy(remote_node.amqp)
    with Shovel(shovel_node, name, target=remote_node.uri(port=link.port) + "?heartbeat=1", src_queue=name,
                dest_queue=name) as one:
        one.wait_until(state="running")
        link.black_hole()
        link.restore()
        shovel_node.publish(name, numbered(0, 100))
        assert bodies(remote_node, name, 100) == numbered(0, 100)
    assert "missed its heartbeats" in shovel_node.log()


def test_a_full_target_delays_messages_and_keeps_their_order(shovel_node, remote_node, name):
    shovel_node.declare(name, {"x-delivery-limit": 1})
    remote_node.declare(name, {"x-max-length": 50, "x-overflow": "reject-publish"})
    shovel_node.publish(name, numbered(0, 300))
    with Shovel(shovel_node, name, target=remote_node.uri(), src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(detailed_state="refused")
        assert bodies(remote_node, name, 300) == numbered(0, 300)
        shovel.wait_until(detailed_state="running", forwarded=300)


@pytest.mark.parametrize("is_predeclared", [False, True])
def test_a_deleted_target_queue_loses_nothing(shovel_node, remote_node, name, is_predeclared):
    remote_node.declare(name)
    with Shovel(
            shovel_node, name, target=remote_node.uri(), src_queue=name, dest_queue=name,
            dest_predeclared=is_predeclared) as one:
        one.wait_until(state="running")
        remote_node.delete(f"queues/%2F/{name}")
        shovel_node.publish(name, numbered(0, 100))
        if is_predeclared:
            one.wait_until(state="terminated", reason="NOT_FOUND")
            remote_node.declare(name)
        wait_for(lambda: remote_node.depth(name))
        assert bodies(remote_node, name, 100) == numbered(0, 100)


def test_a_shovel_between_exchanges_collects_messages_while_it_is_paused(shovel_node, remote_node, name):
    remote_node.declare(name)
    remote_node.require("POST", f"bindings/%2F/e/amq.direct/q/{name}", {"routing_key": f"{name}.kept"})

    def buffers():
        return [queue for queue in shovel_node.get("queues") if queue["name"].startswith(f"shovel: {name}")]

    with Shovel(
            shovel_node, name, target=remote_node.uri(), src_exchange="amq.topic", src_exchange_key=f"{name}.*",
            dest_exchange="amq.direct") as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        shovel_node.publish("other.kept", [b"not bound"], exchange="amq.topic")
        shovel_node.publish(f"{name}.kept", numbered(0, 10), exchange="amq.topic")
        shovel.resume()
        messages = remote_node.take(name, 10)
        assert [body for _, _, body in messages] == numbered(0, 10)
        assert (messages[0][0].exchange, messages[0][0].routing_key) == ("amq.direct", f"{name}.kept")
        assert len(buffers()) == 1
    wait_for(lambda: not buffers())


def test_the_queues_of_paused_shovels_outlast_a_day(tmp_path):
    def take(queue):
        # A connection times out if it is opened before its event loop has noticed the jump of the clock.
        with contextlib.suppress(pika.exceptions.AMQPConnectionError):
            return bodies(node, queue, 100)

    cluster, day_passed = WarrenCluster(tmp_path), tmp_path / "day-passed"
    node = cluster[0]
    node.environment = preloading("Clients/Links/uptime.c", tmp_path) | {"DAY_PASSED": str(day_passed)}
    with cluster:
        new, former = (Shovel(node, name, src_exchange="amq.fanout", dest_queue=name) for name in ("new", "former"))
        new.wait_until(state="running")
        new.pause()
        former.pause_with_former_buffer(node, "amq.fanout", "")
        node.declare("control", {"x-expires": 86_400_000})
        node.publish("", numbered(0, 100), exchange="amq.fanout")
        day_passed.touch()
        wait_for(lambda: node.ask("GET", "queues/%2F/control")[0] == 404)
        for shovel in (new, former):
            shovel.resume()
            assert wait_for(lambda shovel=shovel: take(shovel.name)) == numbered(0, 100)


def test_shovel_adds_forward_headers_and_publish_properties(shovel_node, remote_node, name):
    with Shovel(
            shovel_node, name, target=remote_node.uri(), src_queue=name, dest_queue=name, dest_add_forward_headers=True,
            dest_add_timestamp_header=True, dest_publish_properties={"app_id": "new", "priority": 3}) as shovel:
        shovel.wait_until(state="running")
        began = int(time.time())
        shovel_node.publish(
            name, [b"x"], app_id="old", type="kept", headers={"x-shovelled": [{"shovelled-by": "earlier"}]})
        (_, properties, _), = remote_node.take(name, 1)
    assert (properties.app_id, properties.priority, properties.type) == ("new", 3, "kept")
    assert began - 1 <= properties.headers["x-shovelled-timestamp"] <= time.time() + 1
    assert properties.headers["x-shovelled"] == [
        {"shovelled-by": "here", "shovel-type": "dynamic", "shovel-name": name, "shovel-vhost": "/",
         "src-uri": "amqp://", "dest-uri": f"amqp://127.0.0.1:{remote_node.amqp}/%2F", "src-queue": name,
         "dest-queue": name},
        {"shovelled-by": "earlier"}]


@pytest.mark.parametrize("limit, moved", [("queue-length", 250), (0, 0), (1, 1), (130, 130)])
def test_delete_after_moves_that_many_messages_and_deletes_the_shovel(shovel_node, name, limit, moved):
    target = f"{name}-target"
    shovel_node.declare(name)
    shovel_node.declare(target)
    shovel_node.publish(name, numbered(0, 250))
    Shovel(shovel_node, name, src_queue=name, dest_queue=target, src_delete_after=limit, src_prefetch_count=100
           ).wait_until_deleted()
    wait_for(lambda: (shovel_node.depth(name), shovel_node.depth(target)) == (250 - moved, moved))
    assert bodies(shovel_node, target, moved) + bodies(shovel_node, name, 250 - moved) == numbered(0, 250)


def test_a_wrong_password_is_reported_but_never_shown(shovel_node, remote_node, name):
    with Shovel(
            shovel_node, name, target=remote_node.uri(login="guest:s3cr3t"), src_queue=name, dest_queue=name) as shovel:
        status = shovel.wait_until(state="terminated", reason="ACCESS_REFUSED")
        api_answers = [status, shovel_node.get(f"shovels/vhost/%2F/{name}"), shovel_node.get("connections"),
                       shovel_node.get("global-parameters")]
    code, refusal = shovel_node.ask("PUT", shovel.path, {"value": {
        "src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://guest:1/s3cr3t@127.0.0.1"}})
    assert code == 400
    wait_for(lambda: "ACCESS_REFUSED" in shovel_node.log())
    assert "s3cr3t" not in json.dumps([api_answers, refusal]) + shovel_node.log() + remote_node.log()


def test_shovel_falls_back_to_the_reachable_uri(shovel_node, remote_node, name):
    closed_uri = remote_node.uri(port=free_port())
    with Shovel(shovel_node, name, target=closed_uri, src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="terminated", reason="cannot connect: connection refused")
        Shovel(shovel_node, name, target=[closed_uri, remote_node.uri(), closed_uri], src_queue=name, dest_queue=name)
        shovel.wait_until(state="running", dest_uri=f"amqp://127.0.0.1:{remote_node.amqp}/%2F")


@pytest.fixture(scope="module")
def tls_node(tmp_path_factory):
    """A node that requires client certificates, its TLS port, and the directory of the certificates."""
    files, port = tmp_path_factory.mktemp("secure"), free_port()
    authority = Authority(files)
    certificate, key = authority.sign("server", "/CN=localhost")
    authority.sign("guest", "/CN=guest")
    openssl("pkey", "-in", files / "guest.key", "-aes128", "-passout", "pass:s3cr3t", "-out", files / "locked.key")
    (files / "both.pem").write_text((files / "guest.pem").read_text() + (files / "guest.key").read_text())
    (files / "text").write_text("s3cr3t")
    os.mkfifo(files / "pipe")
    with WarrenCluster(
            files, 1, f"listeners.ssl.default=127.0.0.1:{port}", f"ssl_options.cacertfile={files / 'ca.pem'}",
            f"ssl_options.certfile={certificate}", f"ssl_options.keyfile={key}", "ssl_options.verify=verify_peer",
            "ssl_options.fail_if_no_peer_cert=true", "ssl_cert_login_from=common_name", "auth_mechanisms.1=EXTERNAL",
            "auth_mechanisms.2=PLAIN", name="secure") as cluster:
        yield cluster[0], port, files


CA_FILE_QUERY = "cacertfile={0}/ca.pem&"
GUEST = "certfile={0}/guest.pem&keyfile={0}/guest.key"


@pytest.mark.parametrize("authority, query", [
    ("localhost", CA_FILE_QUERY + GUEST),
    ("127.0.0.1", CA_FILE_QUERY + "certfile={0}/both.pem"),
    ("127.0.0.1", CA_FILE_QUERY + "certfile={0}/guest.pem&keyfile={0}/locked.key&password=s3cr3t"),
    ("nobody:wrong@127.0.0.1", CA_FILE_QUERY + GUEST + "&auth_mechanism=external&server_name_indication=localhost"),
    ("127.0.0.1", GUEST + "&verify=verify_none"),
])
def test_shovel_connects_over_tls_with_a_client_certificate(shovel_node, tls_node, name, authority, query):
    server, port, files = tls_node
    uri = f"amqps://{authority}:{port}?{query.format(files)}"
    sent = [os.urandom(500_000), b"small"]
    with Shovel(shovel_node, name, target=uri, src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="running")
        shovel_node.publish(name, sent)
        assert bodies(server, name, 2) == sent


def test_amqp10_shovel_connects_over_tls(shovel_node, tls_node, name):
    server, port, files = tls_node
    uri = f"amqps://127.0.0.1:{port}?sasl=external&" + (CA_FILE_QUERY + GUEST).format(files)
    with Shovel(shovel_node, name, target=uri, src_queue=name, dest_protocol="amqp10", dest_address=name) as shovel:
        shovel.wait_until(state="running")
        shovel_node.publish(name, [b"sent"])
        assert bodies(server, name, 1) == [b"sent"]


@pytest.mark.parametrize("query, reason", [
    (GUEST, "not signed by a trusted authority"),
    (CA_FILE_QUERY + GUEST + "&server_name_indication=other", "not valid for its host name"),
    ("cacertfile={0}/missing", "cannot read cacertfile: no such file"),
    ("cacertfile={0}/text", "cacertfile has no PEM certificate"),
    ("cacertfile={0}/pipe", "cacertfile must be a regular file"),
    (CA_FILE_QUERY + "certfile={0}/guest.pem&keyfile={0}/locked.key", "its password is wrong"),
    (CA_FILE_QUERY + "certfile={0}/guest.pem&keyfile={0}/locked.key&password=s3cr3t2", "its password is wrong"),
    (CA_FILE_QUERY + "certfile={0}/guest.pem&keyfile={0}/server.key", "does not belong to certfile"),
])
def test_tls_failures_are_explained(shovel_node, tls_node, name, query, reason):
    _, port, files = tls_node
    uri = f"amqps://127.0.0.1:{port}?{query.format(files)}"
    with Shovel(shovel_node, name, target=uri, src_queue=name, dest_queue=name) as shovel:
        status = shovel.wait_until(state="terminated", reason=reason)
    assert "s3cr3t" not in json.dumps(status) + shovel_node.log()
