"""Backups of streams and queue histories: publisher sequences, offsets, and lost messages."""
import concurrent.futures
import itertools
import random
import struct
import subprocess
import threading

import pytest
from shovels import LOCAL, Shovel, collect, numbered
from single import BINARY, free_port
from stream_clients import read, send, stream_client, tracking
from waiting import wait_for

STREAM = {"x-queue-type": "stream"}


def warren(node, *arguments, status=0):
    command = [BINARY, *map(str, arguments), "--node", f"127.0.0.1:{node.http}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done


def test_publisher_sequences_in_a_backup_match_its_messages(warren_cluster, tmp_path):
    port = free_port()
    source, target = warren_cluster(1, f"stream.listeners.tcp.1=127.0.0.1:{port}")[0], warren_cluster()[0]
    source.declare("log", STREAM)
    stop = threading.Event()

    def publish(reference):
        with stream_client(port) as client:
            assert client.declare_publisher(0, "log", reference) == 1
            for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                send(client, [(number, b"")])

    with concurrent.futures.ThreadPoolExecutor() as pool:
        publishers = [pool.submit(publish, reference) for reference in "abc"]
        try:
            wait_for(lambda: len(tracking(source, "log")["writers"]) == 3)
            for number in range(3):
                warren(source, "backup", tmp_path / f"{number}")
        finally:
            stop.set()
        for publisher in publishers:
            publisher.result()
    for number in range(3):
        warren(target, "restore", tmp_path / f"{number}")
        # Each publisher counts from 1, so the sequences add up to the number of messages.
        count = target.get("warren/streams/%2F/log/offsets")["next_offset"]
        assert sum(tracking(target, "log")["writers"].values()) == count
        target.delete("queues/%2F/log")


def test_queue_history_is_restored_with_its_offsets_and_timestamps(warren_cluster, tmp_path):
    source, target, file = warren_cluster()[0], warren_cluster()[0], tmp_path / "backup"
    source.put("policies/%2F/history", {"pattern": "^jobs$", "definition": {"history-max-age": "1h"}})
    source.declare("jobs")
    wait_for(lambda: "history" in source.get("queues/%2F/jobs"))
    source.publish("jobs", [b"%d" % number for number in range(10)])
    source.take("jobs", 10)
    source.publish("jobs", [b"waiting"])
    source.require("POST", "warren/streams/%2F/jobs/truncate", {"offset": 3})
    path = "warren/streams/%2F/jobs/messages"
    history = source.get(path)
    assert warren(source, "backup", file).stdout == "1 queue, 1 message\nHistories: 7 messages\n"

    done = warren(target, "restore", file)
    warren(target, "restore", file, "--continue", done.stderr.split()[-1])
    target.kill()
    target.start()
    assert (target.get(path), target.depth("jobs")) == (history, 1)
    assert target.take("jobs", 1)[0][2] == b"waiting"
    assert read(target, "jobs", 8) == [*((number, b"%d" % number) for number in range(3, 10)), (10, b"waiting")]

    source.delete("queues/%2F/jobs/contents")
    assert "history of queue 'jobs' in vhost '/' was not restored" in warren(source, "restore", file).stderr
    assert (source.get(path), source.depth("jobs")) == (history, 1)


def strip_backup_notes(file):
    """Cuts the last section of a backup down to the count of messages, which is all that release 0.2.0 writes there."""
    data, start = file.read_bytes(), 12
    while data[start] != 4:
        start += 9 + struct.unpack_from("<I", data, start + 1)[0]
    count, checksum = data[start + 9:start + 17], 0xFFFFFFFF
    for byte in count:
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ 0x82F63B78 * (checksum & 1)
    file.write_bytes(data[:start] + struct.pack("<BII", 4, 8, checksum ^ 0xFFFFFFFF) + count)


@pytest.mark.parametrize("place", ["local", pytest.param("remote", marks=pytest.mark.long)])
def test_a_restored_shovel_continues_at_its_position(warren_cluster, tmp_path, place):
    source, target, file = warren_cluster()[0], warren_cluster()[0], tmp_path / "backup"
    remote = warren_cluster()[0] if place == "remote" else None
    origin = remote or source
    origin.declare("log", STREAM)
    origin.publish("log", [b"before the shovel"])
    shovel = Shovel(source, "copy", remote.uri() if remote else LOCAL, src_queue="log", dest_queue="copy")
    shovel.wait_until(state="running")
    origin.publish("log", numbered(0, 10))
    wait_for(lambda: [link["state"]["next"] for link in source.get("warren/link-states")["links"]] == [11])
    shovel.pause()
    origin.publish("log", numbered(10, 20))
    warren(source, "backup", file)

    assert "shovel 'copy'" not in warren(target, "restore", file).stderr
    warren(target, "shovel", "resume", "copy")
    (remote or target).publish("log", numbered(20, 25))
    assert collect(target, "copy", numbered(24, 25)) == numbered(0, 25)

    warren(target, "shovel", "delete", "copy")
    for queue in target.get("queues"):
        target.delete(f"queues/%2F/{queue['name']}")
    strip_backup_notes(file)
    assert "shovel 'copy' in vhost '/' has no position in the backup" in warren(target, "restore", file).stderr


@pytest.mark.long
def test_a_restored_federation_link_keeps_its_upstream_queue(warren_cluster, tmp_path):
    upstream, source, target = (warren_cluster(name=name)[0] for name in ("up", "old", "new"))
    source.put("exchanges/%2F/events", {"type": "fanout", "durable": True})
    source.declare("q")
    source.require("POST", "bindings/%2F/e/events/q/q", {})
    source.put("parameters/federation-upstream/%2F/up", {"value": {"uri": upstream.uri()}})
    source.put("policies/%2F/f", {"pattern": "^events$", "definition": {"federation-upstream": "up"}})
    wait_for(lambda: [link["status"] for link in source.get("federation-links")] == ["running"])
    source.put("cluster-name", {"name": "renamed"})
    warren(source, "backup", tmp_path / "backup")
    source.kill()
    upstream.publish("", [b"waiting"], exchange="events")
    warren(target, "restore", tmp_path / "backup")
    warren(target, "federation", "resume", "up")
    assert target.take("q", 1)[0][2] == b"waiting"


@pytest.mark.parametrize("first_reader", ["backup", "consumer"])
def test_the_only_replica_repairs_its_files_from_its_log(warren_cluster, tmp_path, first_reader):
    node = warren_cluster()[0]
    bodies = [random.Random(number).randbytes(50_000) for number in range(40)]
    node.declare("log", STREAM)
    for body in bodies:
        node.publish("log", [body])
    wait_for(lambda: node.get("queues/%2F/log").get("disk_bytes", 0) > sum(map(len, bodies)))
    segment, = (node.directory / "data").glob("stream-*.seg")
    with segment.open("r+b") as damaged:
        for position in (500_000, 1_500_000):
            damaged.seek(position)
            damaged.write(bytes(16))

    if first_reader == "backup":
        assert warren(node, "backup", tmp_path / "backup").stdout == "1 queue, 40 messages\n"
    assert read(node, "log", len(bodies)) == list(enumerate(bodies))
    assert len(list((node.directory / "data").glob("stream-*.seg"))) > 1
    wait_for(lambda: not node.get("queues/%2F/log").get("missing_messages"))
    warren(node, "status")
    warren(node, "stream", "give-up", "log", "--from", 10, "--to", 10, status=1)


@pytest.mark.long
def test_backup_reports_lost_messages_and_saves_the_rest(warren_cluster, tmp_path):
    source, target, file = warren_cluster()[0], warren_cluster()[0], tmp_path / "backup"
    # The damaged messages are lost only after the log has released them, which needs this many messages.
    bodies = [random.Random(number).randbytes(250_000) for number in range(160)]
    source.declare("log", STREAM)
    for body in bodies:
        source.publish("log", [body])
    source.declare("jobs")
    source.publish("jobs", [b"job"])
    wait_for(lambda: source.get("queues/%2F/log").get("disk_bytes", 0) > sum(map(len, bodies)))
    earlier = tmp_path / "earlier"
    warren(source, "backup", earlier)
    original = earlier.read_bytes()
    # The node keeps the newest chunks in memory only while it has readers, so the backup reads the file.
    segment, = (source.directory / "data").glob("stream-*-1-0.seg")
    with segment.open("r+b") as damaged:
        damaged.seek(1_000_000)
        damaged.write(bytes(16))

    errors = warren(source, "backup", file, status=1).stderr
    first, last = (int(word) for word in errors.partition("lacks offsets")[2].split()[:3:2])
    assert 0 < first <= last < 159 and "of queue 'log' in vhost '/'" in errors
    assert "earlier.incomplete" in warren(source, "backup", earlier, status=1).stderr
    assert earlier.read_bytes() == original and (tmp_path / "earlier.incomplete").stat().st_size == file.stat().st_size
    wait_for(lambda: source.get("queues/%2F/log").get("missing_messages"))
    assert "messages missing on 1 of 1 replicas" in warren(source, "stream", "list").stdout
    wait_for(lambda: f"no replica has offsets {first} to {last} of the stream 'log' in vhost '/'" in source.log())
    start = {"x-stream-offset": "first"}
    with Shovel(source, "s", src_queue="log", dest_exchange="amq.fanout", src_consumer_args=start) as shovel:
        shovel.wait_until(f"waits at offset {first}, which no running replica has", state="running")
    assert "is not a stream" in warren(source, "stream", "give-up", "jobs", "--from", 0, "--to", 0, status=1).stderr
    warren(source, "stream", "give-up", "log", "--from", first, "--to", last)
    assert f"lacks offsets {first} to {last}" in warren(source, "backup", tmp_path / "later").stderr
    surviving = [(offset, body) for offset, body in enumerate(bodies) if not first <= offset <= last]
    done = warren(target, "restore", file)
    assert done.stdout == f"2 queues, {len(surviving) + 1} messages\n"
    assert f"lacks offsets {first} to {last} of queue 'log'" in done.stderr
    target.publish("log", [b"new"])
    assert read(target, "log", len(surviving) + 1) == [*surviving, (160, b"new")]
    assert target.take("jobs", 1)[0][2] == b"job"
    assert warren(target, "backup", file).stdout == f"2 queues, {len(surviving) + 1} messages\n"
