"""`warren migrate` copies streams, and no consumer that resumes at an offset of RabbitMQ skips a message.

MIGRATION_BACKLOG sets the messages in each queue of the long test.
"""
import collections
import contextlib
import hashlib
import json
import os
import random

import pytest
import stream_wire as wire
from channels import numbered
from machine import peak_memory
from migrations import Migration
from single import free_port
from stream_clients import query_tracking_value, read, send, store_offset, stream_client, tracking
from waiting import wait_for

STREAM = {"x-queue-type": "stream"}
RESERVE = 10**12
# RabbitMQ lists these names only from version 3.13.
NAMES = ("--stream-client", "reader", "--stream-client", "writer")


@pytest.fixture
def stream_port():
    return free_port()


@pytest.fixture
def migration(rabbitmq, warren_cluster, stream_port, name, tmp_path):
    target = warren_cluster(1, f"stream.listeners.tcp.1=127.0.0.1:{stream_port}")
    with contextlib.closing(Migration(rabbitmq, target, name, tmp_path)) as one:
        yield one


def fill_stream(migration, stream, bodies, first=1, batch=10):
    """Publishes as `writer`. After each batch, `other` stores an offset, which occupies an offset in RabbitMQ."""
    migration.source.declare(stream, STREAM, migration.name)
    with stream_client(migration.source.stream, migration.name) as client:
        wait_for(lambda: client.declare_publisher(0, stream, "writer") == 1)
        numbered_bodies = list(enumerate(bodies, first))
        for start in range(0, len(bodies), batch):
            send(client, numbered_bodies[start:start + batch])
            store_offset(client, "other", stream, first + start)
    return read(migration.source, stream, first - 1 + len(bodies), vhost=migration.name)


def store_reader_offset(migration, stream, offset):
    with stream_client(migration.source.stream, migration.name) as client:
        store_offset(client, "reader", stream, offset)


def test_stream_consumers_and_publishers_resume_at_their_positions(migration, stream_port):
    warren, vhost = migration.target[0], migration.name
    old = fill_stream(migration, "log", numbered(0, 100))
    assert old[-1][0] > len(old), "RabbitMQ's offsets have gaps"
    store_reader_offset(migration, "log", old[84][0])
    migration.run("--definitions-only", *NAMES)
    assert tracking(warren, "log", vhost)["offsets"]["reader"] == old[84][0]
    assert "RabbitMQ is not drained" in migration.run("--finish", status=1)
    migration.start("--follow", *NAMES)
    assert read(warren, "log", 100, vhost=vhost) == old
    migration.processes[-1].kill()

    old = fill_stream(migration, "log", numbered(100, 120), first=101)
    store_reader_offset(migration, "log", old[109][0])
    assert "1 of 1 stream copied" in migration.run(*NAMES)
    migration.run("--finish", *NAMES)
    with stream_client(stream_port, vhost) as client:
        assert query_tracking_value(client, wire.QUERY_SEQUENCE, "writer", "log") == 120
        assert client.declare_publisher(0, "log", "writer") == 1
        send(client, [(120, b"repeated"), (121, b"new")])
        stored_offset = query_tracking_value(client, wire.QUERY_OFFSET, "reader", "log")
        assert client.subscribe(0, "log", wire.offset_spec(stored_offset + 1)) == 1
        assert client.chunk().offset == old[110][0]
    assert read(warren, "log", 121, vhost=vhost) == [*old, (old[-1][0] + 1, b"new")]
    assert read(warren, "log", 10, stored_offset + 1, vhost) == old[110:]
    page = warren.get(f"warren/streams/{vhost}/log/messages?offset={stored_offset + 1}&count=1")
    assert page["messages"][0]["offset"] == old[110][0]
    warren.declare("replayed", vhost=vhost)
    request = {"next_offset": stored_offset + 1, "destination": "replayed"}
    replay = warren.require("POST", f"queues/{vhost}/log/replay", request)
    assert (replay["messages"], replay["removed"]) == (11, 0)


@pytest.mark.long
@pytest.mark.parametrize("has_publisher", [False, True])
def test_copy_of_a_redeclared_stream_is_not_continued(migration, stream_port, has_publisher):
    fill_stream(migration, "log", numbered(0, 20))
    assert "1 of 1 stream copied" in migration.run(*NAMES)
    if has_publisher:
        with stream_client(stream_port, migration.name) as client:
            assert client.declare_publisher(0, "log") == 1
            send(client, [(1, b"early")])
    migration.source.delete(f"queues/{migration.name}/log")
    fill_stream(migration, "log", numbered(0, 50))
    assert "declared again" in migration.run("--finish", *NAMES, status=1)


def test_publishers_may_move_while_the_copy_runs(migration, stream_port):
    warren, vhost = migration.target[0], migration.name
    fill_stream(migration, "log", numbered(0, 20))
    migration.start("--follow", *NAMES)
    migration.wait(lambda: "Imported" in migration.output())
    migration.wait(lambda: tracking(warren, "log", vhost)["writers"] == {"writer": 20})
    with stream_client(stream_port, vhost) as client:
        assert query_tracking_value(client, wire.QUERY_SEQUENCE, "writer", "log") == 20
        old = fill_stream(migration, "log", numbered(20, 30), first=21)
        # The sequence that the publisher has read stays unchanged, even in a copy round that finds nothing new.
        for offset in (1, 2, 3):
            store_reader_offset(migration, "log", offset)
            migration.wait(lambda offset=offset: tracking(warren, "log", vhost)["offsets"].get("reader") == offset)
        migration.processes[-1].kill()
        old = fill_stream(migration, "log", numbered(30, 50), first=31)
        assert client.declare_publisher(0, "log", "writer") == 1
        send(client, [(21, b"early")])
    migration.start(*NAMES)
    # This consumer has read RabbitMQ's stream further than it was copied.
    assert [body for _, body in read(warren, "log", 21, old[44][0] + 1, vhost)] == [b"early", *numbered(30, 50)]
    assert read(warren, "log", 31, vhost=vhost) == [*old[:30], (old[29][0] + 1 + RESERVE, b"early")]
    migration.wait(lambda: warren.get(f"queues/{vhost}/log")["messages"] == old[29][0] + 22)


def test_old_offset_skips_no_message_in_a_stream_that_is_not_copied(migration):
    warren, vhost = migration.target[0], migration.name
    old = fill_stream(migration, "log", numbered(0, 10))
    fill_stream(migration, "used", numbered(0, 10))
    warren.add_vhost(vhost)
    warren.declare("used", STREAM, vhost)
    warren.publish("used", [b"own"], vhost=vhost)
    unreachable = ("--from-stream", f"127.0.0.1:{free_port()}")
    report = json.loads(migration.run("--format", "json", *unreachable, *NAMES, status=1))
    blockers = [finding for finding in report["findings"] if finding["severity"] == "blocker"]
    assert {finding["code"]: finding["objects"] for finding in blockers} == {
        "streams": [f"queue 'log' in vhost '{vhost}'"], "streams-in-use": [f"queue 'used' in vhost '{vhost}'"]}
    assert warren.ask("GET", f"queues/{vhost}/log")[0] == 404
    output = migration.run("--format", "json", "--empty-streams", "--queue", "^log$", *unreachable, *NAMES)
    assert len(json.loads(output.splitlines()[-2])["not_moved"]) == 1
    warren.publish("log", [b"new"], vhost=vhost)
    assert read(warren, "log", 1, old[-1][0] + 1, vhost) == [(RESERVE, b"new")]
    assert warren.get(f"queues/{vhost}/used/copy")["next_offset"] == 1


@pytest.mark.parametrize("queues, messages", [
    (2, 100), pytest.param(40, int(os.environ.get("MIGRATION_BACKLOG", "1000")), marks=pytest.mark.long)])
def test_backlog_migrates_to_low_memory_nodes_although_one_is_killed(
        rabbitmq, warren_cluster, name, tmp_path, queues, messages):
    target = warren_cluster(3, "vm_memory_high_watermark.absolute=256MiB")
    victim, survivor = target[0], target[2]
    generator = random.Random(1)
    common = [generator.randbytes(30_000) for _ in range(3)]

    def bodies(count):
        return [generator.choice([generator.choice(common), generator.randbytes(30_000)]) for _ in range(count)]

    def digests(bodies):
        return collections.Counter(hashlib.sha256(body).digest() for body in bodies)

    with contextlib.closing(Migration(rabbitmq, target, name, tmp_path)) as migration:
        sent = {}
        for number in range(queues):
            queue, backlog = f"q{number}", bodies(messages)
            rabbitmq.declare(queue, {"x-queue-type": "classic" if number % 2 else "quorum"}, name)
            rabbitmq.publish(queue, backlog, vhost=name)
            sent[queue] = digests(backlog)
        streams = {stream: fill_stream(migration, stream, bodies(2 * messages), batch=20) for stream in ("s1", "s2")}
        for stream, old in streams.items():
            store_reader_offset(migration, stream, old[messages][0])
        lists_names = rabbitmq.ask("GET", f"stream/{name}/s1/tracking")[0] == 200
        options = (*(() if lists_names else NAMES), *(("--quiet-period", "15") if queues > 2 else ()))

        def has_begun():
            status, copy = survivor.ask("GET", f"queues/{name}/s1/copy")
            return status == 200 and copy.get("copied_offset") and migration.shovels(survivor)

        migration.timeout = 90 + queues * messages // 50
        migration.start(*options)
        migration.wait(has_begun)
        peaks = [peak_memory(victim)]
        victim.kill()
        # The stream grows while the node is down, so the copy has to continue through another node.
        streams["s2"] = fill_stream(migration, "s2", bodies(40), first=2 * messages + 1)
        end = streams["s2"][-1][0] + 1
        migration.wait(lambda: survivor.ask("GET", f"queues/{name}/s2/copy")[1].get("copied_offset") == end)
        victim.start()
        assert migration.result() == 0, migration.output()
        assert [rabbitmq.depth(queue, name) for queue in sent] == [0] * queues
        migration.run("--finish", *options)

    duplicates = 0
    for queue, expected in sent.items():
        received = digests(body for _, _, body in survivor.take(queue, survivor.depth(queue, name), name))
        assert not expected - received, f"{(expected - received).total()} messages of {queue} are lost"
        duplicates += (received - expected).total()
    for stream, old in streams.items():
        assert read(victim, stream, len(old), vhost=name) == old
        stored_offset = tracking(survivor, stream, name)["offsets"]["reader"]
        assert read(survivor, stream, 10, stored_offset + 1, name) == old[messages + 1:messages + 11]
    peaks += map(peak_memory, target.nodes)
    print(f"\n{duplicates} duplicates; peak memory in MiB: {[peak >> 20 for peak in peaks]}")
    assert max(peaks) <= 384 << 20
