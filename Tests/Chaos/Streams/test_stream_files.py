"""The files of streams survive restarts, are repaired from other replicas, and are part of a backup."""
import datetime
import os
import shutil
import struct
import zlib

from cluster_state import log_of, members
from data_directories import data_path
from local_cluster import NODES, exchange, run, wait_for, warren
from local_streams import publish, read, segments, stored_bytes
from single import ROOT


def verify(node):
    binary = os.environ.get("WARREN_BINARY", str(ROOT / ".build/release/warren"))
    return run(os.path.relpath(binary, ROOT), "store", "verify", data_path(node), check=False)


def assert_complete(node, count):
    run("Cluster/node", node, "stop")
    done = verify(node)
    assert done.returncode == 0 and f": offsets 0 to {count - 1}, " in done.stdout, done.stdout + done.stderr
    run("Cluster/node", node, "start")


def test_a_stream_survives_restarts_damage_and_new_replicas(alone):
    bodies = publish("log", 240, 50_000)
    expected, size = list(enumerate(bodies)), sum(map(len, bodies))
    wait_for(lambda: all(stored_bytes(node) > size for node in NODES), what="the messages in all nodes' files")
    for node in NODES:
        run("Cluster/node", node, "kill")
    run("Cluster/up")
    for node in NODES:
        assert read("log", node, len(bodies)) == expected

    # The log no longer has the first messages, so only another replica can repair their files.
    run("Cluster/node", 3, "stop")
    damaged, _, deleted = segments(3)[:3]
    content = bytearray(damaged.read_bytes())
    content[1_000] ^= 1
    damaged.write_bytes(content)
    deleted.unlink()
    done = verify(3)
    assert done.returncode == 1
    assert f"{damaged.name} is damaged" in done.stdout and f"{deleted.name} is missing" in done.stdout
    run("Cluster/node", 3, "start")
    assert read("log", 3, len(bodies)) == expected
    wait_for(lambda: stored_bytes(3) > size + 50_000, what="the repaired segments")
    wait_for(lambda: log_of(3).rfind("files are complete again") > log_of(3).rfind("files lack offsets"), what="repair")
    assert_complete(3, len(bodies))

    run("Cluster/node", 3, "kill")
    shutil.rmtree(data_path(3))
    run("Cluster/node", 3, "start")
    wait_for(lambda: stored_bytes(3) > size, seconds=60, what="the stream on the empty disk")
    wait_for(lambda: set(members("log").values()) == {"voter"}, seconds=60, what="three voters")

    run("Cluster/up", "--nodes", 4)
    warren("cluster", "join", 4)
    warren("cluster", "forget", 1)
    wait_for(lambda: members("log") == dict.fromkeys((2, 3, 4), "voter"), seconds=60, what="the new member")
    wait_for(lambda: stored_bytes(4) > size, what="the stream on the new member")
    for node in (3, 4):
        assert read("log", node, len(bodies)) == expected
        assert_complete(node, len(bodies))


def test_the_scrub_repairs_idle_streams_on_all_shards(sharded):
    streams = [f"idle-{number}" for number in range(8)]
    for stream in streams:
        publish(stream, 2, 20_000)
    wait_for(lambda: sum(path.stat().st_size > 40_000 for path in segments(3)) == len(streams), what="the files")
    for path in segments(3):
        with path.open("r+b") as file:
            byte = os.pread(file.fileno(), 1, 1_000)[0]
            os.pwrite(file.fileno(), bytes([byte ^ 1]), 1_000)
    wait_for(lambda: log_of(3).count("files are complete again") >= len(streams), what="the repair of all streams")


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def backup_part(offset, time, body):
    """A part of a backup with one stream protocol message, one stored offset and one publisher sequence."""
    message = b"\x00\x53\x75\xa0" + bytes([len(body)]) + body
    entry = struct.pack(">I", len(message)) + message
    chunk = b"\x01" + varint(offset) + varint(int(time.timestamp()) * 1_000) + b"\x01\x01\x01"
    chunk += struct.pack("<IBB", zlib.crc32(entry), 0, 0) + varint(len(entry)) + entry
    return struct.pack("<QQ", offset, offset + 1) + b"\x01" + chunk + b"\x01\x06reader\x07" + b"\x01\x06writer\x09"


def test_a_restored_stream_keeps_its_offsets_and_times(alone, tmp_path):
    path = "queues/%2F/log/chunks"
    publish("log", 0, 0)
    publish("empty", 0, 0)
    long_ago = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    part = backup_part(1_000, long_ago, b"old")
    assert exchange(1, path, part[:-1])[0] == 400
    assert [exchange(1, path, part)[0] for _ in range(2)] == [200, 200]
    expected = list(enumerate([b"old", *publish("log", 60, 50_000)], start=1_000))
    assert exchange(1, path, backup_part(1_001, long_ago, b"other"))[0] == 409
    status, tracking = exchange(1, path)
    assert status == 200 and tracking.endswith(b"\x06reader\x07\x01\x06writer\x09")
    file = tmp_path / "backup"
    assert warren("backup", file).stdout == "2 queues, 61 messages\n"
    assert "'log' in vhost '/' has messages: delete them" in warren("restore", file, check=False).stderr

    run("Cluster/up", "--fresh")
    done = warren("restore", file)
    assert done.stdout == "2 queues, 61 messages\n"
    warren("restore", file, "--continue", done.stderr.split()[-1])
    assert exchange(2, path) == (200, tracking)
    expected.append((1_061, *publish("log", 1, 10)))
    assert read("log", 3, 62) == expected
    assert read("log", 3, 1, start=long_ago + datetime.timedelta(days=1)) == expected[1:2]


def test_a_stream_moves_to_nodes_that_never_had_it_and_back(alone):
    bodies = publish("log", 240, 50_000, replicas=1)

    def move(source, target):
        warren("queue", "add-member", "log", target)
        wait_for(lambda: members("log") == {source: "voter", target: "voter"}, seconds=60, what="the new member")
        warren("queue", "remove-member", "log", source)
        wait_for(lambda: not segments(source), seconds=60, what="the old member's files to go")
        assert read("log", target, len(bodies)) == list(enumerate(bodies))

    move(1, 2)
    move(2, 3)
    move(3, 1)
