"""Removing a replica never deletes the last copy of a stream's messages. Lost ranges are reported and can be skipped.
"""
import json
import os
import re

import pytest

from cluster_state import log_of, members
from local_cluster import exchange, run, wait_for, warren
from local_streams import publish, read, segments, stored_bytes

# More than a log keeps, so that the first messages are only in the stream's files.
COUNT, SIZE = 100, 120_000


def corrupt_segment(segment):
    with segment.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, 1_000)[0] ^ 1]), 1_000)


def fill(holders, replicas=3):
    """Returns the offsets and the bodies of a new stream, once the holders have them in their files."""
    bodies = publish("log", COUNT, SIZE, replicas)
    wait_for(lambda: all(stored_bytes(node) > COUNT * SIZE for node in holders), what="the messages in the files")
    return list(enumerate(bodies))


def leave_the_only_copy_on_a_stopped_node():
    """Node 3 has the first messages, node 1 has lost them, and node 2 has never had them."""
    publish("log", 0, 0)
    run("Cluster/node", 2, "stop")
    expected = fill((1, 3))
    for node in (1, 3):
        run("Cluster/node", node, "kill")
    corrupt_segment(segments(1)[0])
    for node in (1, 2):
        run("Cluster/node", node, "start", "--no-wait")
    wait_for(lambda: stored_bytes(2) > 0 or "the leader has lost offset 0" in log_of(2), what="the transfer")
    return expected


def lost_offsets():
    """The first range that `warren status` reports, if any."""
    done = warren("status", "--format", "json", node=1, check=False)
    replicas = json.loads(done.stdout).get("incomplete_replicas")
    return replicas and replicas[0]["missing_offsets"][0]


def test_a_replica_with_the_last_copy_is_not_removed(alone):
    expected = leave_the_only_copy_on_a_stopped_node()
    for command in ("queue remove-member log", "queue shrink", "queue rebalance --without", "cluster forget"):
        done = warren(*command.split(), 3, check=False, timeout=30)
        assert done.returncode == 1 and re.search(r"lack offsets 0 to \d+, which warren-3", done.stderr), command
    run("Cluster/node", 3, "start")
    wait_for(lambda: warren("queue", "remove-member", "log", 3, check=False).returncode == 0, what="the removal")
    wait_for(lambda: not segments(3), seconds=60, what="the old member's files to go")
    assert read("log", 2, COUNT) == expected


def test_removed_replica_first_repairs_undetected_damage_on_the_remaining_one(alone):
    publish("log", 0, 0, replicas=2)
    (other,) = members("log").keys() - {1}
    expected = fill((1, other), replicas=2)
    # The scrub cannot find all of this before the removal.
    for segment in segments(1)[:-1]:
        corrupt_segment(segment)
    wait_for(lambda: warren("queue", "remove-member", "log", other, check=False).returncode == 0, what="the removal")
    wait_for(lambda: not segments(other), seconds=60, what="the old member's files to go")
    assert read("log", 1, COUNT) == expected


@pytest.mark.long
def test_stream_continues_after_a_forced_removal_of_the_last_copy(alone):
    expected = leave_the_only_copy_on_a_stopped_node()
    assert "warren-3" in warren("stream", "give-up", "log", "--from", 0, "--to", 0, check=False).stderr
    warren("cluster", "forget", 3, "--force", timeout=60)
    wait_for(lambda: stored_bytes(2) > (COUNT - 5) * SIZE, what="the rest of the stream on node 2")
    first, last = wait_for(lost_offsets, what="the gap in the status")
    wait_for(
        lambda: warren("stream", "give-up", "log", "--from", first, "--to", last, check=False).returncode == 0,
        what="giving up")
    assert first == 0 and read("log", 2, COUNT - last - 1) == expected[last + 1:]


def test_lost_messages_are_reported_and_can_be_given_up(alone):
    expected = fill([1], replicas=1)
    run("Cluster/node", 1, "stop")
    corrupt_segment(segments(1)[1])
    run("Cluster/node", 1, "start")
    first, last = wait_for(lost_offsets, what="the gap in the status")
    done = warren("status", check=False)
    assert done.returncode == 1 and "replicas lack messages: log" in done.stdout
    assert f"offsets {first} to {last}." in " ".join(done.stdout.split())

    for start, end in ((first - 1, last), (first, last + 1)):
        done = warren("stream", "give-up", "log", "--from", start, "--to", end, check=False)
        assert done.returncode == 1 and f"the lost offsets are {first} to {last}" in done.stderr
    assert exchange(2, "warren/streams/%2F/log/give-up", b'{"from": 2, "to": 1}')[0] == 400
    warren("stream", "give-up", "log", "--from", first, "--to", last)
    rest = expected[:first] + expected[last + 1:]
    assert first > 0 and read("log", 2, len(rest)) == rest
    wait_for(lambda: warren("status", check=False).returncode == 0, what="a healthy cluster")

    # The new member gets the range with a snapshot or from the log, and does not ask for it.
    warren("queue", "add-member", "log", 2)
    warren("queue", "remove-member", "log", 1)
    wait_for(lambda: not segments(1), seconds=60, what="the old member's files to go")
    assert read("log", 2, len(rest)) == rest and not lost_offsets()
