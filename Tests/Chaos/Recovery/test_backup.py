"""A backup holds what a cluster had at one moment, and another cluster goes on with it."""
import contextlib
import http.server
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time

import pika
import pytest

from channels import PERSISTENT, confirming, message_count, numbered, publish_in_transaction
from cluster_state import await_metadata_leader, leader
from leader_faults import pid_of
from local_cluster import BINARY, NODES, OFFSET, ask, connect, ensure_up, exchange, http_port, run, wait_for, warren
from machine import needs_root
from single import ROOT
from traffic import Publisher, drain, fill, judge
from waiting import waiter


def test_a_backup_comes_back_in_another_cluster(alone, tmp_path):
    connection = connect(1)
    channel = connection.channel()
    channel.confirm_delivery()
    channel.exchange_declare("orders", "topic", durable=True)
    channel.queue_declare("q", durable=True, auto_delete=True, arguments={"x-max-priority": 5})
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


JOBS = numbered(0, 500)


def declare_cycle(node=1):
    """Declares the manual's retry queues through `node`, and publishes the jobs."""
    with connect(node) as connection:
        channel = confirming(connection)
        route = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mail.wait"}
        channel.queue_declare("mail", durable=True, arguments=route)
        channel.queue_declare("mail.wait", durable=True,
                              arguments=route | {"x-dead-letter-routing-key": "mail", "x-message-ttl": 50})
        for job in JOBS:
            channel.basic_publish("", "mail", job, PERSISTENT)


@contextlib.contextmanager
def repeating(step):
    """Calls `step` again and again in a thread."""
    done = threading.Event()

    def repeat():
        while not done.is_set():
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@contextlib.contextmanager
def rejecting_worker(node):
    """Rejects every job of `mail`. Yields a function that waits until the jobs go round."""
    rejected = []
    with connect(node) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=20)

        def reject(_channel, method, *_):
            channel.basic_reject(method.delivery_tag, requeue=False)
            rejected.append(method.delivery_tag)

        channel.basic_consume("mail", reject)

        def await_round():
            goal = len(rejected) + len(JOBS) + 100
            wait_for(lambda: len(rejected) > goal, what="circulating jobs")

        with repeating(lambda: connection.process_data_events(0.05)):
            await_round()
            yield await_round


def restored_jobs(file, queues=("mail", "mail.wait")):
    """Replaces the queues by those of a backup, and returns the jobs."""
    with connect(2) as connection:
        for queue in queues:
            connection.channel().queue_delete(queue)
    total = int(re.search(r"(\d+) messages", run_restore(file).stdout)[1])
    jobs = []
    # A queue whose messages expire is not drained, because they could leave it meanwhile.
    kept = [queue for queue in queues if queue != "mail.wait"]
    wait_for(lambda: jobs.extend(job for queue in kept for job in drain(queue)) or len(jobs) == total, what="the restored jobs")
    return sorted(jobs, key=int)


@pytest.mark.parametrize("backups", [4, pytest.param(20, marks=pytest.mark.long)])
def test_backups_have_all_circulating_jobs(alone, tmp_path, backups):
    """Every fourth backup runs while the leader of one of the queues is killed."""
    declare_cycle()
    nodes = ",".join(f"http://127.0.0.1:{http_port(node)}" for node in NODES)
    files = []
    with rejecting_worker(2) as await_round:
        for number in range(backups):
            has_failover, file = number % 4 == 3, tmp_path / f"backup-{number}"
            if has_failover:
                queue = ("mail", "mail.wait")[number // 4 % 2]
                assert exchange(2, f"queues/quorum/%2F/{queue}/transfer", b'{"node": "warren-3"}')[0] // 100 == 2
                wait_for(lambda queue=queue: leader(queue) == 3, what="the new leader")
                process = pid_of(3)
            command = [BINARY, "backup", file, "--node", nodes]
            with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as backup:
                if has_failover:
                    # The backup creates its file just before its first request.
                    while backup.poll() is None and not list(tmp_path.glob(f"*{file.name}*")):
                        time.sleep(0.001)
                    time.sleep(number // 4 * 0.02)
                    os.kill(process, signal.SIGKILL)
                errors = backup.communicate(timeout=300)[1]
            assert backup.returncode == 0 or (has_failover and errors and not file.exists()), errors
            if backup.returncode == 0:
                files.append(file)
            ensure_up()
            await_round()
    for file in files:
        assert sorted(set(restored_jobs(file)), key=int) == JOBS, file.name


def test_forwarding_resumes_when_a_backup_has_died(alone):
    declare_cycle()
    with rejecting_worker(2) as await_round:
        node = leader("mail.wait")
        hold = ask("queues/%2F/mail.wait/hold?seconds=2", node, b"{}")["hold"]
        wait_for(lambda: exchange(node, f"queues/%2F/mail.wait/image?hold={hold}", b"{}")[0] == 410,
                 what="the end of the hold")
        await_round()
        assert exchange(node, "queues/%2F/mail.wait/hold?seconds=3600", b"{}")[0] == 400


@pytest.mark.parametrize("mover", ["operator", "shovel"])
def test_a_backup_has_the_jobs_that_are_moved_back(alone, tmp_path, mover):
    """The rejected jobs go to `parked`, from where they are moved back."""
    with connect(1) as connection:
        channel = confirming(connection)
        channel.queue_declare("parked", durable=True)
        channel.queue_declare("mail", durable=True,
                              arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "parked"})
        for job in JOBS:
            channel.basic_publish("", "mail", job, PERSISTENT)
    if mover == "shovel":
        shovel = {"src-uri": "amqp://", "src-queue": "parked", "dest-uri": "amqp://", "dest-queue": "mail"}
        assert exchange(1, "parameters/shovel/%2F/back", json.dumps({"value": shovel}).encode(), "PUT")[0] // 100 == 2

    def move():
        exchange(1, "queues/%2F/parked/messages/move", b'{"destination": "mail"}')

    files = [tmp_path / f"backup-{number}" for number in range(3)]
    with repeating(move) if mover == "operator" else contextlib.nullcontext(), rejecting_worker(2):
        for file in files:
            warren("backup", file)
    exchange(1, "parameters/shovel/%2F/back", method="DELETE")
    for file in files:
        assert sorted(set(restored_jobs(file, ("mail", "parked"))), key=int) == JOBS


def test_a_backup_has_the_backlog_of_a_shovel_from_an_exchange(alone, tmp_path):
    """The name of the shovel's own queue sorts after that of its target, and after a queue that takes time to copy."""
    fill(["filler"], 5_000)
    with connect(1) as connection:
        channel = confirming(connection)
        channel.queue_declare("arrived", durable=True)
        shovel = {"src-uri": "amqp://", "src-exchange": "amq.fanout", "src-exchange-key": "k", "src-prefetch-count": 1,
                  "dest-uri": "amqp://", "dest-queue": "arrived"}
        assert exchange(1, "parameters/shovel/%2F/s", json.dumps({"value": shovel}).encode(), "PUT")[0] // 100 == 2
        wait_for(lambda: ask("exchanges/%2F/amq.fanout/bindings/source", 1), what="the shovel's binding")
        publish_in_transaction(connection, ask("exchanges/%2F/amq.fanout/bindings/source", 1)[0]["destination"],
                               numbered(0, 5_000))
        wait_for(lambda: message_count(channel, "arrived") > 0, what="the first message")
        saved = int(re.search(r"(\d+) messages", warren("backup", tmp_path / "backup").stdout)[1])
        assert saved >= 10_000


@pytest.mark.parametrize("route", [
    "binding", "removed binding", "new queue", "removed shovel", "move and deletion", "move and new declaration"])
def test_a_backup_starts_again_when_messages_take_a_new_route(alone, tmp_path, route):
    """The command is frozen between the queues `a` and `z`, while the messages of `z` go to `a` or to a new queue."""
    wait_for(lambda: all(flag["state"] == "enabled" for flag in ask("feature-flags")), what="the feature flags")
    target = "new" if route == "new queue" else "a"
    expiring = {"x-message-ttl": 0, "x-dead-letter-exchange": "failed", "x-dead-letter-strategy": "at-least-once"}
    arguments = {"binding": expiring, "removed binding": expiring, "new queue": expiring | {"x-dead-letter-exchange": ""}}
    shovel = {"src-uri": "amqp://", "src-queue": "z", "dest-uri": "amqp://", "dest-queue": "a"}
    with connect(1) as connection:
        channel = confirming(connection)
        channel.exchange_declare("failed", "fanout", durable=True)
        channel.queue_declare("a", durable=True)
        channel.queue_declare("filler", durable=True)
        channel.queue_declare("z", durable=True, arguments=arguments.get(route))
        channel.queue_bind("z", "amq.fanout")
        publish_in_transaction(connection, "filler", [bytes(1_000_000)] * 60)
        for job in numbered(0, 20):
            channel.basic_publish("amq.fanout", target, job, PERSISTENT)
        command = [BINARY, "backup", tmp_path / "backup", "--node", f"http://127.0.0.1:{http_port(1)}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            while process.poll() is None and not any(f.stat().st_size > 900_000 for f in tmp_path.glob("backup*")):
                os.sched_yield()
            process.send_signal(signal.SIGSTOP)
            try:
                channel.queue_declare(target, durable=True)
                if route.endswith("binding"):
                    channel.queue_bind("a", "failed")
                elif route == "removed shovel":
                    exchange(1, "parameters/shovel/%2F/s", json.dumps({"value": shovel}).encode(), "PUT")
                elif route.startswith("move"):
                    warren("queue", "move", "z", "--to", "a", "--all")
                wait_for(lambda: message_count(channel, target) == 20, what="the messages")
                wait_for(lambda: not any(ask("queues/%2F/z", leader("z"))[count] for count in ("messages", "messages_dlx")),
                         what="their removal")
                if route == "removed binding":
                    channel.queue_unbind("a", "failed")
                elif route == "removed shovel":
                    exchange(1, "parameters/shovel/%2F/s", method="DELETE")
                elif route.startswith("move"):
                    channel.queue_delete("z")
                if route == "move and new declaration":
                    channel.queue_declare("z", durable=True)
            finally:
                process.send_signal(signal.SIGCONT)
            assert process.communicate(timeout=60)[0].endswith(" queues, 80 messages\n")


def test_a_backup_has_all_circulating_jobs_while_durable_queues_come_and_go(alone, tmp_path):
    declare_cycle()
    with connect(3) as connection:
        channel = connection.channel()
        channel.queue_declare("idle", durable=True, arguments={"x-dead-letter-exchange": "amq.fanout"})
        names = (f"subscriber-{number}" for number in itertools.count())

        def subscribe():
            name = channel.queue_declare(next(names), durable=True).method.queue
            channel.queue_bind(name, "amq.fanout")
            channel.queue_delete(name)

        with repeating(subscribe), rejecting_worker(2):
            warren("backup", tmp_path / "backup")
    assert sorted(set(restored_jobs(tmp_path / "backup")), key=int) == JOBS


def test_a_missing_total_is_an_error(tmp_path):
    """The node is an older one, whose page of an MQTT store lacks the number of sessions."""
    answers = {"definitions": {"vhosts": [{"name": "v"}]}, "queues": [], "warren/mqtt": [], "warren/link-states": {},
               "warren/mqtt/v/backup": {"contents": {"queued": 1, "retained": 1}}}

    class Node(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = answers.get(self.path.removeprefix("/api/").partition("?")[0])
            body = json.dumps(answer).encode() + b"\n"
            self.send_response(404 if answer is None else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with http.server.HTTPServer(("127.0.0.1", 0), Node) as server:
        server.timeout = 0.05
        command = [BINARY, "backup", tmp_path / "backup", "--node", f"http://127.0.0.1:{server.server_port}"]
        with repeating(server.handle_request):
            older = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            answers["warren/mqtt"] = [{"vhost": "v"}]
            failed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert failed.returncode != 0 and "the number 'sessions' is missing" in failed.stderr
    assert older.returncode == 0 and "not all nodes had the feature 'consistent_backups'" in older.stderr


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


def test_an_image_that_has_been_read_soon_stops_pinning_the_log(queue):
    path, node = f"queues/%2F/{queue}/image", leader(queue)
    path += f"/{ask(path, node, b'{}')['image']}"
    assert exchange(node, path)[0] == 200
    # Each question renews the image, so the pauses between them must exceed its remaining life.
    waiter(20, pause=3)(lambda: exchange(node, path, b"{}")[0] == 410)


def test_an_interrupted_backup_leaves_no_file(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [BINARY, "backup", tmp_path / "nightly", "--node", f"http://127.0.0.1:{silent.getsockname()[1]}"]
        backup = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        wait_for(lambda: list(tmp_path.iterdir()))
        backup.terminate()
        assert "interrupted" in backup.communicate(timeout=20)[1]
    assert list(tmp_path.iterdir()) == []


@needs_root
def test_a_backup_to_a_full_disk_names_the_cause(cluster, tmp_path):
    line = f'mount -t tmpfs -o size=4k none {tmp_path}; head -c 4096 /dev/zero >{tmp_path}/full; exec "$@"'
    command = [BINARY, "backup", tmp_path / "nightly", "--node", f"http://127.0.0.1:{http_port(1)}"]
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", line, "-", *command], capture_output=True, text=True)
    assert done.stderr.endswith("cannot be written: No space left on device\n")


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
    node = leader(queue)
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
