"""A backup holds what a cluster had at one moment, and another cluster goes on with it."""
import os
import re
import subprocess

import pika
import pytest

from channels import PERSISTENT, numbered
from cluster_state import await_metadata_leader
from local_cluster import NODES, OFFSET, ask, connect, exchange, run, wait_for, warren
from machine import needs_root
from single import ROOT
from traffic import Publisher, drain, fill, judge


def test_a_backup_comes_back_in_another_cluster(alone, tmp_path):
    connection = connect(1)
    channel = connection.channel()
    channel.confirm_delivery()
    channel.exchange_declare("orders", "topic", durable=True)
    channel.queue_declare("q", durable=True, arguments={"x-max-priority": 5})
    channel.queue_declare("empty", durable=True, arguments={"x-queue-type": "classic"})
    channel.queue_bind("q", "orders", "order.#")
    for number in range(300):
        properties = pika.BasicProperties(delivery_mode=2, headers={"number": number}, priority=number % 2)
        channel.basic_publish("orders", f"order.{number}", b"x" * 10_000 + b"%d" % number, properties)
    channel.basic_publish("", "q", b"later", pika.BasicProperties(headers={"x-delay": 600_000}))
    held = [channel.basic_get("q") for _ in range(5)]
    assert all(method for method, _, _ in held)
    warren("user", "add", "clerk", "secret", "--tags", "management")
    file = tmp_path / "backup"
    assert warren("backup", file).stdout == "2 queues, 301 messages\n"
    assert file.stat().st_mode & 0o777 == 0o600
    refused = run_restore(file, code=1)
    assert "queue 'q' in vhost '/' has messages: purge them" in refused.stderr
    connection.close()

    run("Cluster/up", "--fresh")
    assert run_restore(file).stdout == "2 queues, 301 messages\n"
    connection = connect(2)
    channel = connection.channel()
    found = []
    while (answer := channel.basic_get("q", auto_ack=True))[0]:
        found.append(answer)
    assert [properties.headers["number"] for _, properties, _ in found] == [*range(1, 300, 2), *range(0, 300, 2)]
    for method, properties, body in found:
        number = properties.headers["number"]
        assert (method.exchange, method.routing_key) == ("orders", f"order.{number}")
        assert body == b"x" * 10_000 + b"%d" % number
    connection.close()
    assert warren("queue", "show", "q", "--field", "messages_delayed").stdout == "1\n"
    assert "clerk" in warren("user", "list").stdout


def run_restore(file, code=0):
    done = warren("restore", file, check=code == 0)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def test_a_backup_under_load_has_all_that_was_confirmed(alone, tmp_path):
    filled = fill(["busy"], 20_000)["busy"]
    publisher = Publisher(2, "busy", "p")
    wait_for(lambda: len(publisher.confirmed) > 100, what="confirms")
    before = list(publisher.confirmed)
    file = tmp_path / "backup"
    warren("backup", file)
    after = publisher.stop()

    run("Cluster/up", "--fresh")
    run_restore(file)
    bodies = drain("busy")
    judge(filled + before, bodies)
    # Everything is of one moment: what one connection published has no gaps.
    ours = [body for body in bodies if body.startswith(b"p-")]
    assert ours == [b"p-%d" % number for number in range(len(ours))] and len(before) <= len(ours) <= len(after) + 1


def test_a_queue_with_other_arguments_gets_no_messages(queue, tmp_path):
    file = tmp_path / "backup"
    warren("backup", file)
    channel = connect(1).channel()
    channel.queue_delete(queue)
    channel.queue_declare(queue, durable=True, arguments={"x-max-length": 1})
    assert f"queue '{queue}' in vhost '/' has other arguments" in run_restore(file, code=1).stderr
    channel.connection.close()


def test_a_backup_goes_into_files_only(cluster):
    done = warren("backup", "/dev/null", check=False)
    assert (done.returncode, done.stderr) == (1, "warren: /dev/null is no file\n")


def test_a_file_that_is_not_whole_changes_nothing(alone, tmp_path):
    connect(1).channel().queue_declare("q", durable=True)
    file = tmp_path / "backup"
    warren("backup", file)
    whole = file.read_bytes()
    for broken, reason in ((whole[:-4], "ends in the middle"), (b"{}", "middle"), (b"x" * 50, "is no backup"),
                           (whole[:40] + b"!" + whole[41:], "is damaged")):
        file.write_bytes(broken)
        assert reason in run_restore(file, code=1).stderr


def test_messages_that_are_sent_again_are_stored_once(queue):
    """As `warren restore` does it when an answer is lost with its node."""
    channel = connect(1).channel()
    channel.confirm_delivery()
    for number in range(10):
        channel.basic_publish("", queue, b"m-%d" % number, PERSISTENT)
    leader = ask(f"queues/%2F/{queue}")["leader"]
    node = next(node for node in NODES if ask("overview", node)["node"] == leader)
    image = ask(f"queues/%2F/{queue}/image", node, b"{}")
    assert image["messages"] == 10
    status, part = exchange(node, f"queues/%2F/{queue}/image/{image['image']}?from=0")
    assert status == 200, part
    channel.queue_purge(queue)
    for via in NODES:
        answer = ask(f"queues/%2F/{queue}/restore?publisher=7&first=0", via, part[8:])
        assert answer == {"messages": 10, "refused": 0}
    channel.connection.close()
    assert drain(queue) == [b"m-%d" % number for number in range(10)]


def test_backups_at_the_same_time_are_both_whole(alone, tmp_path):
    fill(["one", "two"], 20_000)
    binary = os.environ.get("WARREN_BINARY", str(ROOT / ".build/release/warren"))
    file = tmp_path / "backup"
    for files in ((file, file), (file, tmp_path / "other")):
        both = [subprocess.Popen([binary, "backup", name, "--node", f"http://127.0.0.1:{15672 + OFFSET}"],
                                 stdout=subprocess.PIPE, text=True) for name in files]
        assert [backup.communicate(timeout=120)[0] for backup in both] == ["2 queues, 20000 messages\n"] * 2
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup", "other"]
    run("Cluster/up", "--fresh")
    assert run_restore(file).stdout == "2 queues, 20000 messages\n"


def test_a_restore_that_is_killed_goes_on(alone, tmp_path):
    there = fill(["q"], 20_000)["q"]
    warren("user", "change-password", "guest", "other")
    file = tmp_path / "backup"
    binary = os.environ.get("WARREN_BINARY", str(ROOT / ".build/release/warren"))
    node = ["--node", f"http://127.0.0.1:{15672 + OFFSET}"]
    subprocess.run([binary, "backup", file, *node, "--password", "other"], check=True)
    run("Cluster/up", "--fresh")
    with subprocess.Popen([binary, "restore", file, *node], stderr=subprocess.PIPE, text=True) as interrupted:
        attempt = re.search(r"--continue (\d+)$", interrupted.stderr.readline())[1]
        interrupted.kill()
    assert "is not the backup" in warren("restore", file, "--continue", int(attempt) ^ 1, check=False).stderr
    assert warren("restore", file, "--continue", attempt).stdout == "1 queue, 20000 messages\n"
    # Its user keeps the password that he works with until the end.
    assert exchange(1, "whoami")[0] == 401
    judge(there, drain("q", credentials=pika.PlainCredentials("guest", "other")))


@needs_root
def test_a_backup_has_queues_that_its_node_has_not_heard_of(alone, tmp_path):
    deciding = await_metadata_leader()
    behind, other = (node for node in NODES if node != deciding)
    run("Chaos/partition", behind, "--from", deciding)
    try:
        channel = connect(deciding).channel()
        channel.confirm_delivery()
        channel.queue_declare("new", durable=True)
        channel.basic_publish("", "new", b"x", PERSISTENT)
        addresses = ",".join(f"http://127.0.0.1:{15671 + node + OFFSET}" for node in (behind, other, deciding))
        binary = os.environ.get("WARREN_BINARY", str(ROOT / ".build/release/warren"))
        done = subprocess.run([binary, "backup", tmp_path / "backup", "--node", addresses], capture_output=True,
                              text=True, timeout=120, check=False)
        assert done.stdout == "1 queue, 1 message\n", done.stderr
    finally:
        run("Chaos/heal")


@pytest.mark.parametrize("overflow, kept", [("drop-head", [b"2", b"3", b"4"]), ("reject-publish", numbered(0, 5))])
def test_a_restore_of_a_full_queue_keeps_the_newest_messages(alone, tmp_path, overflow, kept):
    with connect(1) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("short", durable=True, arguments={"x-max-length": 3, "x-overflow": overflow})
        for number in range(5):
            channel.basic_publish("", "short", b"%d" % number)
            if number < 2:
                channel.basic_get("short")
        warren("backup", tmp_path / "backup")
        channel.queue_delete("short")
    run_restore(tmp_path / "backup")
    assert drain("short") == kept
