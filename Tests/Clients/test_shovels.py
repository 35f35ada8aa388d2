"""Shovels within Warren and between two Warren nodes: their options, and the failures of their ends."""
import json
import os
import subprocess
import time

import pytest

from authority import Authority, openssl
from peers import WarrenCluster
from shovels import Shovel, bodies, numbered
from single import BINARY, free_port
from waiting import wait_for


@pytest.fixture(scope="module")
def here(tmp_path_factory):
    """The node that runs the shovels."""
    with WarrenCluster(tmp_path_factory.mktemp("here"), name="here") as cluster:
        yield cluster[0]


@pytest.fixture(scope="module")
def there(tmp_path_factory):
    with WarrenCluster(tmp_path_factory.mktemp("there"), name="there") as cluster:
        yield cluster[0]


def test_messages_arrive_unchanged(here, there, name):
    sent = [b"", b"small", os.urandom(3_000_000), b"last"]
    with Shovel(here, name, target=there.uri(), src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="running", guarantee="exactly-once")
        here.publish(name, sent, headers={"a": [1, "b"]}, message_id="id", user_id="guest")
        taken = there.take(name, len(sent))
        assert [body for _, _, body in taken] == sent
        assert all((one.headers, one.message_id) == ({"a": [1, "b"]}, "id") for _, one, _ in taken)
        assert shovel.wait_until(forwarded=len(sent), pending=0)["last_progress"]
    assert here.depth(name) == 0


@pytest.mark.parametrize("kind, direction", [
    ("distinct", "push"),
    pytest.param("distinct", "pull", marks=pytest.mark.long),
    pytest.param("identical", "push", marks=pytest.mark.long),
    ("identical", "pull"),
])
def test_disconnects_neither_lose_nor_duplicate_messages(here, there, proxy, name, direction, kind):
    source, target = (here, there) if direction == "push" else (there, here)
    sent = numbered(0, 3000, 1000) if kind == "distinct" else [b"x" * 1000] * 3000
    source.declare(name)
    target.declare(name)
    source.publish(name, [*sent, b"end"])
    link = proxy(there.amqp)
    link.cut_at(500_000, 1_500_000, 2_500_000)
    remote = {"target" if direction == "push" else "source": there.uri(port=link.port)}
    with Shovel(here, name, src_queue=name, dest_queue=name, src_prefetch_count=200, **remote):
        assert bodies(target, name, len(sent) + 1) == [*sent, b"end"]
    assert link.accepted > 3


def test_stream_shovel_continues_after_a_disconnect(here, there, proxy, name):
    sent = numbered(0, 3000, 1000)
    there.declare(name, {"x-queue-type": "stream"})
    here.declare(name)
    there.publish(name, sent)
    link = proxy(there.amqp)
    link.cut_at(1_000_000, 2_000_000)
    with Shovel(
            here, name, there.uri(port=link.port), src_queue=name, dest_queue=name, src_prefetch_count=100,
            src_consumer_args={"x-stream-offset": "first"}) as shovel:
        assert bodies(here, name, len(sent)) == sent
        assert shovel.status()["guarantee"] == "exactly-once"
    assert link.accepted > 2


def test_shovel_from_the_end_of_a_stream_misses_nothing_while_disconnected(here, there, proxy, name):
    there.declare(name, {"x-queue-type": "stream"})
    link = proxy(there.amqp)
    with Shovel(
            here, name, there.uri(port=link.port), src_queue=name, dest_queue=name,
            src_consumer_args={"x-stream-offset": "next"}) as shovel:
        shovel.wait_until(state="running")
        link.cut()
        shovel.wait_until(state="terminated")
        there.publish(name, numbered(0, 5))
        link.restore()
        assert bodies(here, name, 5) == numbered(0, 5)


def test_a_changed_binding_key_keeps_what_the_old_one_collected(here, name):
    def buffers():
        return [one["name"] for one in here.get("queues") if one["name"].startswith(f"shovel: {name}")]

    def define(key):
        return Shovel(here, name, src_exchange="amq.topic", src_exchange_key=f"{name}.{key}", dest_queue=name)

    with define("old") as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        here.publish(f"{name}.old", [b"kept"], exchange="amq.topic")
        old, = buffers()
        define("new")
        wait_for(lambda: "former queue still has messages" in here.log())
        here.publish(f"{name}.old", [b"unbound"], exchange="amq.topic")
        assert here.depth(old) == 1


def test_a_missing_target_exchange_is_reported_before_the_first_message(here, name):
    with Shovel(here, name, src_queue=name, dest_exchange="missing") as shovel:
        shovel.wait_until(state="terminated", reason="NOT_FOUND")
        status = subprocess.run(
            [BINARY, "status", "--node", f"127.0.0.1:{here.http}"], capture_output=True, text=True, check=True)
        assert "1 shovel has failed" in status.stdout
        assert status.stdout.splitlines()[-1].startswith("Warning: ")
        assert here.get("warren/health")["failed_links"] == {"shovels": 1, "federation_links": 0}
    wait_for(lambda: "failed_links" not in here.get("warren/health"))


@pytest.mark.parametrize("arguments", [
    ["shovel", "create", "s", "--dest-uri-file"], ["shovel", "create", "s"], ["shovel", "list", "--node"]])
def test_misplaced_uri_is_printed_without_its_password(here, arguments):
    command = [BINARY, *arguments, "amqp://app:s3cr3t@127.0.0.1", "--node", f"127.0.0.1:{here.http}"]
    command = command[:-2] if "--node" in arguments else command
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0 and "amqp://***@127.0.0.1" in done.stderr and "s3cr3t" not in done.stderr


def test_heartbeats_detect_a_silent_target(here, there, proxy, name):
    link = proxy(there.amqp)
    with Shovel(here, name, target=there.uri(port=link.port) + "?heartbeat=1", src_queue=name, dest_queue=name) as one:
        one.wait_until(state="running")
        link.black_hole()
        link.restore()
        here.publish(name, numbered(0, 100))
        assert bodies(there, name, 100) == numbered(0, 100)
    assert "missed its heartbeats" in here.log()


def test_a_full_target_delays_messages_and_keeps_their_order(here, there, name):
    here.declare(name, {"x-delivery-limit": 1})
    there.declare(name, {"x-max-length": 50, "x-overflow": "reject-publish"})
    here.publish(name, numbered(0, 300))
    with Shovel(here, name, target=there.uri(), src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(detailed_state="refused")
        assert bodies(there, name, 300) == numbered(0, 300)
        shovel.wait_until(detailed_state="running", forwarded=300)


@pytest.mark.parametrize("is_predeclared", [False, True])
def test_a_deleted_target_queue_loses_nothing(here, there, name, is_predeclared):
    there.declare(name)
    with Shovel(
            here, name, target=there.uri(), src_queue=name, dest_queue=name, dest_predeclared=is_predeclared) as one:
        one.wait_until(state="running")
        there.delete(f"queues/%2F/{name}")
        here.publish(name, numbered(0, 100))
        if is_predeclared:
            one.wait_until(state="terminated", reason="NOT_FOUND")
            there.declare(name)
        wait_for(lambda: there.depth(name))
        assert bodies(there, name, 100) == numbered(0, 100)


def test_a_shovel_between_exchanges_collects_messages_while_it_is_paused(here, there, name):
    there.declare(name)
    there.require("POST", f"bindings/%2F/e/amq.direct/q/{name}", {"routing_key": f"{name}.kept"})

    def buffers():
        return [queue for queue in here.get("queues") if queue["name"].startswith(f"shovel: {name}")]

    with Shovel(
            here, name, target=there.uri(), src_exchange="amq.topic", src_exchange_key=f"{name}.*",
            dest_exchange="amq.direct") as shovel:
        shovel.wait_until(state="running")
        shovel.pause()
        here.publish("other.kept", [b"not bound"], exchange="amq.topic")
        here.publish(f"{name}.kept", numbered(0, 10), exchange="amq.topic")
        shovel.resume()
        taken = there.take(name, 10)
        assert [body for _, _, body in taken] == numbered(0, 10)
        assert (taken[0][0].exchange, taken[0][0].routing_key) == ("amq.direct", f"{name}.kept")
        assert len(buffers()) == 1
    wait_for(lambda: not buffers())


def test_shovel_adds_forward_headers_and_publish_properties(here, there, name):
    with Shovel(
            here, name, target=there.uri(), src_queue=name, dest_queue=name, dest_add_forward_headers=True,
            dest_add_timestamp_header=True, dest_publish_properties={"app_id": "new", "priority": 3}) as shovel:
        shovel.wait_until(state="running")
        began = int(time.time())
        here.publish(name, [b"x"], app_id="old", type="kept", headers={"x-shovelled": [{"shovelled-by": "earlier"}]})
        (_, properties, _), = there.take(name, 1)
    assert (properties.app_id, properties.priority, properties.type) == ("new", 3, "kept")
    assert began - 1 <= properties.headers["x-shovelled-timestamp"] <= time.time() + 1
    assert properties.headers["x-shovelled"] == [
        {"shovelled-by": "here", "shovel-type": "dynamic", "shovel-name": name, "shovel-vhost": "/",
         "src-uri": "amqp://", "dest-uri": f"amqp://127.0.0.1:{there.amqp}/%2F", "src-queue": name, "dest-queue": name},
        {"shovelled-by": "earlier"}]


@pytest.mark.parametrize("limit, moved", [("queue-length", 250), (0, 0), (1, 1), (130, 130)])
def test_delete_after_moves_that_many_messages_and_deletes_the_shovel(here, name, limit, moved):
    target = f"{name}-target"
    here.declare(name)
    here.declare(target)
    here.publish(name, numbered(0, 250))
    Shovel(here, name, src_queue=name, dest_queue=target, src_delete_after=limit, src_prefetch_count=100
           ).wait_until_deleted()
    wait_for(lambda: (here.depth(name), here.depth(target)) == (250 - moved, moved))
    assert bodies(here, target, moved) + bodies(here, name, 250 - moved) == numbered(0, 250)


def test_a_wrong_password_is_reported_but_never_shown(here, there, name):
    with Shovel(here, name, target=there.uri(login="guest:s3cr3t"), src_queue=name, dest_queue=name) as shovel:
        status = shovel.wait_until(state="terminated", reason="ACCESS_REFUSED")
        shown = [status, here.get(f"shovels/vhost/%2F/{name}"), here.get("connections"), here.get("global-parameters")]
    code, refusal = here.ask("PUT", shovel.path, {"value": {
        "src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://guest:1/s3cr3t@127.0.0.1"}})
    assert code == 400
    wait_for(lambda: "ACCESS_REFUSED" in here.log())
    assert "s3cr3t" not in json.dumps([shown, refusal]) + here.log() + there.log()


def test_shovel_falls_back_to_the_reachable_uri(here, there, name):
    closed = there.uri(port=free_port())
    with Shovel(here, name, target=closed, src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="terminated", reason="cannot connect: connection refused")
        Shovel(here, name, target=[closed, there.uri(), closed], src_queue=name, dest_queue=name)
        shovel.wait_until(state="running", dest_uri=f"amqp://127.0.0.1:{there.amqp}/%2F")


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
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


TRUSTING = "cacertfile={0}/ca.pem&"
GUEST = "certfile={0}/guest.pem&keyfile={0}/guest.key"


@pytest.mark.parametrize("authority, query", [
    ("localhost", TRUSTING + GUEST),
    ("127.0.0.1", TRUSTING + "certfile={0}/both.pem"),
    ("127.0.0.1", TRUSTING + "certfile={0}/guest.pem&keyfile={0}/locked.key&password=s3cr3t"),
    ("nobody:wrong@127.0.0.1", TRUSTING + GUEST + "&auth_mechanism=external&server_name_indication=localhost"),
    ("127.0.0.1", GUEST + "&verify=verify_none"),
])
def test_shovel_connects_over_tls_with_a_client_certificate(here, secure, name, authority, query):
    server, port, files = secure
    uri = f"amqps://{authority}:{port}?{query.format(files)}"
    sent = [os.urandom(500_000), b"small"]
    with Shovel(here, name, target=uri, src_queue=name, dest_queue=name) as shovel:
        shovel.wait_until(state="running")
        here.publish(name, sent)
        assert bodies(server, name, 2) == sent


def test_amqp10_shovel_connects_over_tls(here, secure, name):
    server, port, files = secure
    uri = f"amqps://127.0.0.1:{port}?sasl=external&" + (TRUSTING + GUEST).format(files)
    with Shovel(here, name, target=uri, src_queue=name, dest_protocol="amqp10", dest_address=name) as shovel:
        shovel.wait_until(state="running")
        here.publish(name, [b"sent"])
        assert bodies(server, name, 1) == [b"sent"]


@pytest.mark.parametrize("query, reason", [
    (GUEST, "not signed by a trusted authority"),
    (TRUSTING + GUEST + "&server_name_indication=other", "not valid for its host name"),
    ("cacertfile={0}/missing", "cannot read cacertfile: no such file"),
    ("cacertfile={0}/text", "cacertfile has no PEM certificate"),
    ("cacertfile={0}/pipe", "cacertfile must be a regular file"),
    (TRUSTING + "certfile={0}/guest.pem&keyfile={0}/locked.key", "its password is wrong"),
    (TRUSTING + "certfile={0}/guest.pem&keyfile={0}/locked.key&password=s3cr3t2", "its password is wrong"),
    (TRUSTING + "certfile={0}/guest.pem&keyfile={0}/server.key", "does not belong to certfile"),
])
def test_tls_failures_are_explained(here, secure, name, query, reason):
    _, port, files = secure
    uri = f"amqps://127.0.0.1:{port}?{query.format(files)}"
    with Shovel(here, name, target=uri, src_queue=name, dest_queue=name) as shovel:
        status = shovel.wait_until(state="terminated", reason=reason)
    assert "s3cr3t" not in json.dumps(status) + here.log()
