"""Disk use follows the live messages, however many queues and streams they have passed through.

`WARREN_DISK_QUEUES=3000 WARREN_DISK_MIB=1024` runs the first test with more queues on a larger disk."""
import errno
import os
import pathlib
import random
import shutil
import subprocess

import pytest
from channels import confirming, drain_bodies
from cluster_state import alarmed, log_of
from conftest import discard_cluster
from local_cluster import CLUSTER, ask, connect, http_port, run, wait_for
from local_streams import read, stored_bytes
from machine import needs_root
from scraping import scrape_port, total

QUEUES = int(os.environ.get("WARREN_DISK_QUEUES", "180"))
DISK_MIB = int(os.environ.get("WARREN_DISK_MIB", "640"))
DATA = CLUSTER / "node-1/data"
# 3.5 MB in total, which is too little to make a queue release its log entries by itself.
BODIES = [random.Random(number).randbytes(125_000) for number in range(28)]

pytestmark = needs_root


@pytest.fixture
def small_disk(request, monkeypatch):
    """One node with four shards on a file system of its own."""
    monkeypatch.setenv("WARREN_SHARDS", "4")
    run("Cluster/up", "--fresh", "--nodes", 1)
    run("Cluster/node", 1, "stop")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=700", "none", DATA], check=True)
    try:
        run("Cluster/node", 1, "start")
        yield
    finally:
        discard_cluster(request)
        # This also unmounts the file system.
        run("Cluster/down")


def pass_through(names):
    """Sends the bodies through all queues in turn, so that every log segment has entries of many queues."""
    with connect(1, blocked_connection_timeout=5) as connection:
        channel = connection.channel()
        received = 0

        def acknowledge(_channel, method, _properties, _body):
            nonlocal received
            received += 1
            channel.basic_ack(method.delivery_tag)

        def await_deliveries(count):
            wait_for(lambda: received >= count or connection.process_data_events(0.01), what="the deliveries")

        for name in names:
            channel.queue_declare(name, durable=True)
            channel.basic_consume(name, acknowledge)
        for sent, (body, name) in enumerate((body, name) for body in BODIES for name in names):
            channel.basic_publish("", name, body)
            await_deliveries(sent - 100)
        await_deliveries(len(BODIES) * len(names))


def test_empty_queues_do_not_fill_the_disk(small_disk):
    pass_through([f"queue-{number}" for number in range(QUEUES)])
    assert "disk alarm raised" not in log_of(1)
    run("Cluster/node", 1, "kill")
    run("Cluster/node", 1, "start")
    recovery = ask(f"nodes/{ask('overview', 1)['node']}/recovery", 1)
    assert sum(queue["entry_bytes"] for queue in recovery["queues"]) < 100 << 20


def test_disk_alarm_clears_by_freeing_the_log_of_idle_streams(small_disk):
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for number in range(24):
            channel.queue_declare(f"stream-{number}", durable=True, arguments={"x-queue-type": "stream"})
            for body in BODIES:
                channel.basic_publish("", f"stream-{number}", body)
    wait_for(lambda: stored_bytes(1) > 24 * 3_500_000, what="the files of the streams")
    # The log writes to its third segment, and allocates two more.
    wait_for(lambda: (DATA / "segment-0000000005").exists(), what="the preallocated segments")
    leave_free(30_000_000)
    wait_for(lambda: "disk alarm raised" in log_of(1), what="the alarm")
    wait_for(lambda: not alarmed(1), what="the end of the alarm")
    run("Cluster/node", 1, "kill")
    run("Cluster/node", 1, "start")
    assert read("stream-0", 1, len(BODIES)) == list(enumerate(BODIES))


def leave_free(size):
    """Fills the disk until `size` bytes are free. Measures repeatedly, because the node may allocate a segment too."""
    with (DATA / ".ballast").open("ab") as ballast:
        while (excess := shutil.disk_usage(DATA).free - size) > 0:
            try:
                os.posix_fallocate(ballast.fileno(), os.fstat(ballast.fileno()).st_size, excess)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise


def test_deleting_one_of_two_busy_streams_ends_the_alarm(small_disk):
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags", 1)), what="the feature level")
    with connect(1) as connection:
        channel = confirming(connection)
        for name in "ab":
            channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream"})
        for number in range(1_600):
            channel.basic_publish("", "ababa"[number % 5], random.Random(number).randbytes(125_000))
        wait_for(lambda: ask("queues/%2F/b", 1).get("disk_bytes", 0) > 78_000_000, what="the files of the streams")
        assert not list(DATA.glob("*.shared")), "a copy without hard links would have these files twice"
        leave_free(2_000_000)
        wait_for(lambda: "disk alarm raised" in log_of(1), what="the alarm")
        channel.queue_delete("b")
    wait_for(lambda: not alarmed(1), what="the end of the alarm")
    assert read("a", 1, 1) == [(0, random.Random(0).randbytes(125_000))]


@pytest.mark.long
@pytest.mark.skipif(
    not shutil.which("mkfs.btrfs") or "btrfs" not in pathlib.Path("/proc/filesystems").read_text(),
    reason="btrfs is not available")
def test_consumers_continue_on_a_full_btrfs(request, tmp_path):
    image = tmp_path / "image"
    subprocess.run(["truncate", "-s", "700M", image], check=True)
    subprocess.run(["mkfs.btrfs", "-q", image], check=True)
    run("Cluster/up", "--fresh", "--nodes", 1)
    run("Cluster/node", 1, "stop")
    subprocess.run(["mount", "-o", "loop", image, DATA], check=True)
    try:
        run("Cluster/node", 1, "start")
        with connect(1) as connection:
            channel = confirming(connection)
            channel.queue_declare("q", durable=True)
            for body in BODIES * 10:
                channel.basic_publish("", "q", body)
            wait_for(lambda: (DATA / "segment-0000000003").exists(), what="the preallocated segments")
            subprocess.run(["dd", "if=/dev/zero", f"of={DATA}/.ballast", "bs=64K", "conv=fsync"], check=False)
            wait_for(lambda: alarmed(1), what="the alarm")
            assert drain_bodies(channel, "q") == BODIES * 10
        assert "stores nothing until space is freed" not in log_of(1)
    finally:
        discard_cluster(request)
        run("Cluster/down")


def test_a_failed_write_is_logged_and_counted(small_disk):
    leave_free(0)
    with connect(1) as connection:
        def has_failed():
            connection.channel().queue_declare("", exclusive=True)
            return total(scrape_port(http_port(1))[0], "warren_disk_failed_writes_total") > 0

        wait_for(has_failed, what="a write that fails")
    wait_for(lambda: "a write to the data directory failed" in log_of(1), what="the warning")
