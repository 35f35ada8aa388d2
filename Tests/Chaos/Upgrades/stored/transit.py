"""Stores and checks what is new at feature level 13. Much of it exists only during a failure.

Each queue exists twice. The state of `snapshot.NAME` is in a snapshot, and that of `log.NAME` only in log entries.
"""
import contextlib
import itertools
import json
import signal
import subprocess
import threading
import time

import pika

from single import BINARY
from stored.checks import (
    assert_equal, await_queues, browse_payloads, fetch_bodies, list_messages, open_channel, pad_metadata, ready_count,
    send, wait_for)

# This file records the due times with their jitter, and the number of jobs that each worker completed.
NOTES = "notes.jsonl"
# In milliseconds. The check takes place 24 hours after the recording.
HOUR = 3600 * 1000
PREFIXES, JOBS = ["snapshot.", "log."], 6000
QUEUES = {
    "letters": {"x-dead-letter-exchange": "both"},
    "open": {},
    "full": {"x-max-length": 1, "x-overflow": "reject-publish"},
    "wide": {"x-group-by": "header:key"},
    "regrouped": {},
    "retries": {
        "x-delayed-retry-type": "failed", "x-delayed-retry-min": HOUR, "x-delayed-retry-multiplier": 100,
        "x-delayed-retry-jitter": 10},
    "replaced": {"x-message-deduplication": True, "x-deduplication-header": "key", "x-deduplication-action": "replace"},
    "moving": {},
}
LOCAL_LEADER = {"x-queue-leader-locator": "client-local"}
ONE_REPLICA = LOCAL_LEADER | {"x-quorum-initial-group-size": 1}
PREFETCH = 32
# Only these releases reserved messages for a fast worker beyond its prefetch count.
WITH_LOOKAHEAD = ["14ccc383-transit", "0.5.0-transit"]


def commit(node, queue, bodies):
    with node.channel() as channel:
        channel.tx_select()
        send(channel, queue, *bodies)
        try:
            channel.tx_commit()
            return True
        except pika.exceptions.ChannelClosedByBroker:
            return False


def fail_again(node, channel, queue):
    """Fails the delayed message once more, and returns its new due time."""
    node.require("POST", f"queues/%2F/{queue}/messages/requeue", {"state": "delayed", "all": True})
    channel.basic_nack(channel.basic_get(queue)[0].delivery_tag)
    return wait_for(lambda: list_messages(node, queue, "delayed"), what="the retry")[0]["due"]


def force_snapshot(node, queue, exchange=""):
    """Publishes and deletes 9 MiB. A Raft group writes a snapshot when that frees 4 to 8 MiB of log."""
    headers = {"padding": 1} | ({"x-delay": 1000 * HOUR} if exchange else {})
    open_channel(node).basic_publish(exchange, queue, bytes(9 << 20), pika.BasicProperties(headers=headers))
    node.require(
        "DELETE", f"queues/%2F/{queue}/messages",
        {"filter": "padding = 1", "state": "delayed" if exchange else "ready"})


def in_background(function, *arguments):
    """Runs the function in a thread, and ignores the errors that it gets when the nodes are killed."""
    def run():
        with contextlib.suppress(OSError, pika.exceptions.AMQPError):
            function(*arguments)

    threading.Thread(target=run, daemon=True).start()


def fill(cluster):
    """Also writes the backup, and leaves node 3 paused."""
    force_recovery(cluster)
    node, channel, third, notes = cluster[0], open_channel(cluster[0]), open_channel(cluster[2]), {}
    for name, tag in [("monitor", "protected"), ("local", "warren-loopback-only")]:
        node.put(f"users/{name}", {"password": name, "tags": ["monitoring", tag]})
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    for prefix in PREFIXES:
        fill_queues(node, channel, prefix, notes)
        third.queue_declare(prefix + "far", durable=True, arguments=ONE_REPLICA)
        third.queue_declare(prefix + "subscriber", exclusive=True)
        channel.queue_declare(prefix + "joining", durable=True, arguments=ONE_REPLICA)
        send(channel, prefix + "joining", "copied")
    fill_limits(node, channel)
    # An upgrade from 0.2.0 sets this parameter.
    node.put("global-parameters/internal_earlier_defaults", {"value": True})
    cluster.warren("backup", cluster.directory / "backup")
    notes |= pause_third_node(cluster, third)

    for prefix in PREFIXES:
        send(channel, prefix + "subscriber", prefix + "spooled")
        node.require("POST", f"queues/quorum/%2F/{prefix}joining/replicas/add", {"node": "3"})
        if prefix == "snapshot.":
            pad_metadata(node)
    for name in QUEUES.keys() - {"full"} | {"fast"}:
        force_snapshot(node, "snapshot." + name)
    # The API does not show when the snapshots are written.
    time.sleep(10)
    for prefix in PREFIXES:
        assert [
            bool(message.get("moving")) for message in list_messages(node, prefix + "moving")] == [True] * 3 + [False]
    assert node.get("warren/moves")["count"] == 2
    (cluster.directory / NOTES).write_text(json.dumps(notes) + "\n")


def force_recovery(cluster):
    channel = open_channel(cluster[0])
    channel.exchange_declare("both", "direct", durable=True)
    for prefix in PREFIXES:
        for name, arguments in QUEUES.items():
            channel.queue_declare(prefix + name, durable=True, arguments=arguments)
        for name in ["open", "full"]:
            channel.queue_bind(prefix + name, "both", prefix + "letters")
        send(channel, prefix + "letters", "before the recovery")
    cluster.shut_down()
    for node in cluster.nodes:
        subprocess.run(
            [BINARY, "recover", node.directory / "data", "--older-copy", "--unsafe", "--yes"], check=True,
            stdout=subprocess.DEVNULL)
    cluster.configure("consumer_disconnected_timeout=600000")
    cluster.start()


def fill_queues(node, channel, prefix, notes):
    # Two dead letters reach one of their target queues, and wait for room in the other.
    send(channel, prefix + "full", "in the way")
    send(channel, prefix + "letters", "after the recovery")
    for _ in range(2):
        channel.basic_reject(channel.basic_get(prefix + "letters")[0].delivery_tag, requeue=False)
    wait_for(lambda: ready_count(node, prefix + "open") == 2, what="the letters")
    send(channel, prefix + "wide", "a1", "a2", "b1")
    send(channel, prefix + "regrouped", "x1", "x2")
    node.put(f"policies/%2F/{prefix}", {
        "pattern": f"^{prefix}regrouped$", "definition": {"group-by": "header:key", "group-concurrency": 2}})
    # The API shows a policy before the queue's leader has applied it.
    time.sleep(2)
    send(channel, prefix + "regrouped", "a1", "a2", "a3")
    send(channel, prefix + "retries", "failing")
    fail_again(node, channel, prefix + "retries")
    # The next retry is due in 90 to 100 hours.
    notes[prefix + "due"] = fail_again(node, channel, prefix + "retries")
    send(channel, prefix + "replaced", "a1", "b1", "a2")
    send(channel, prefix + "moving", "m1", "m2", "m3", "stays")

    # The queue `early`, which has an expiry, is bound before the delayed message is published, and `late` afterwards.
    channel.queue_declare(prefix + "early", durable=True, arguments={"x-expires": 1000 * HOUR})
    channel.queue_declare(prefix + "late", durable=True)
    channel.queue_bind(prefix + "early", "later", prefix)
    headers = {"x-delay": HOUR, "x-publisher-name": prefix, "x-publishing-id": 1}
    send(channel, prefix, "due", exchange="later", **headers)
    send(channel, "nobody", prefix + "waits", exchange="later", **{"x-delay": 500 * HOUR})
    channel.queue_bind(prefix + "late", "later", prefix)
    if prefix == "snapshot.":
        force_snapshot(node, "amq.delayed-messages", exchange="later")


def fill_limits(node, channel):
    """These commands leave no state in a snapshot, but a replay must accept or refuse each of them as before."""
    for name, limit in [("shares", 3), ("large-shares", 4600)]:
        channel.queue_declare(name, durable=True, arguments={"x-max-length": limit, "x-overflow": "reject-publish"})
    parts = [["t1", "t2"], ["half", "refused"], ["t3"]]
    assert [commit(node, "shares", bodies) for bodies in parts] == [True, False, True]
    assert [commit(node, "large-shares", [word] * 2500) for word in ("admitted", "refused")] == [True, False]
    channel.queue_declare("fitting", durable=True, arguments={"x-max-length": 2, "x-delivery-limit": 0})
    send(channel, "fitting", "parked")
    channel.basic_nack(channel.basic_get("fitting")[0].delivery_tag)
    wait_for(lambda: browse_payloads(node, "fitting", "parked"), what="the parked message")
    send(channel, "fitting", "f1", "f2")
    assert node.ask("POST", "queues/%2F/fitting/dead-letters/requeue")[0] == 400
    node.delete("queues/%2F/fitting/dead-letters")


def pause_third_node(cluster, third):
    """Pauses node 3, and returns the number of completed jobs by queue.

    Node 3 leads the queues of two fast workers, and hosts the destinations of two moves.
    """
    node, done = cluster[0], {prefix + "fast": 0 for prefix in PREFIXES}

    def work(queue):
        worker = cluster[2].connect().channel()
        worker.basic_qos(prefetch_count=PREFETCH)
        for method, _, _ in worker.consume(queue):
            time.sleep(0.005)
            worker.basic_ack(method.delivery_tag)
            done[queue] += 1

    for queue in done:
        third.queue_declare(queue, durable=True, arguments=LOCAL_LEADER)
        assert commit(node, queue, map(str, range(JOBS)))
    for queue in done:
        in_background(work, queue)
    wait_for(lambda: min(done.values()) > 500, what="the workers")
    (cluster[2].directory / "sync-delay").write_text("1000000")
    for prefix in PREFIXES:
        move = {"destination": prefix + "far", "count": 3}
        in_background(node.ask, "POST", f"queues/%2F/{prefix}moving/messages/move", move)
    wait_for(
        lambda: all(list_messages(node, prefix + "moving")[0].get("moving") for prefix in PREFIXES), what="the moves")
    cluster[2].process.send_signal(signal.SIGSTOP)
    # Wait until the other nodes spool the messages for node 3, that is, keep them in the metadata (hinted handoff).
    time.sleep(15)
    return done


def check(cluster, is_restored):
    node, notes = cluster[0], json.loads((cluster.directory / NOTES).read_text())
    await_queues(node)
    channel = open_channel(node)
    for prefix in PREFIXES:
        check_queues(node, channel, prefix, notes, is_restored)
        if not is_restored:
            check_fast_worker(node, prefix + "fast", notes[prefix + "fast"], cluster.folder in WITH_LOOKAHEAD)
    assert_equal("the transactions", (browse_payloads(node, "shares"), ready_count(node, "large-shares")),
                 (["t1", "t2", "t3"], 2500))
    assert_equal("the queue that was full for a requeue", browse_payloads(node, "fitting"), ["f1", "f2"])

    assert_equal("deleting the protected user", node.ask("DELETE", "users/monitor")[0], 400)
    node.put("users/local", {"password": "local", "tags": ["management"]})
    assert_equal(
        "the loopback user's tags", sorted(node.get("users/local")["tags"]), ["management", "warren-loopback-only"])
    channel.queue_declare("new", durable=True)
    if not is_restored:
        assert_equal("the defaults of a new queue", node.get("queues/%2F/new")["delivery_limit"], 20)
        term = node.get("warren/raft/%2F/log.open")["nodes"][0]["replica"]["term"]
        assert_equal("the epoch in an old queue's term", term // 10**9, 1)
        # An exclusive queue ends with its node's process, so its spooled messages can only be read and dropped.
        wait_for(lambda: not any(queue["exclusive"] for queue in node.get("queues")), what="no exclusive queues")
    check_arrivals(node, is_restored)


def check_queues(node, channel, prefix, notes, is_restored):
    def expect_deliveries(name, *expected, **options):
        assert_equal(
            f"the deliveries of {prefix}{name}", fetch_bodies(channel, prefix + name, **options), list(expected))

    for name, arguments in QUEUES.items():
        channel.queue_declare(prefix + name, durable=True, arguments=arguments)
    send(channel, prefix + "wide", "a3", "b2", "c1")
    expect_deliveries("wide", "a1", "b1", "c1", acknowledges=False)
    expect_deliveries("replaced", "a2", "b1")
    shift = list_messages(node, prefix + "retries", "delayed")[0]["due"] - notes[prefix + "due"]
    assert abs(shift) <= (60_000 if is_restored else 0), f"the due time of {prefix}retries has moved by {shift} ms"
    # A restore makes blocked dead letters ready, resets failure counts, and puts all messages into groups.
    if is_restored:
        expect_deliveries("letters", "before the recovery", "after the recovery")
        expect_deliveries("moving", "m1", "m2", "m3", "stays")
        assert_equal(f"{prefix}regrouped", browse_payloads(node, prefix + "regrouped"), ["x1", "x2", "a1", "a2", "a3"])
        return

    assert_equal(
        f"{prefix}regrouped", sorted(fetch_bodies(channel, prefix + "regrouped", False)), ["a1", "a2", "x1", "x2"])
    hours = (fail_again(node, channel, prefix + "retries") - notes[prefix + "due"]) / HOUR
    assert 8900 < hours < 10_000, f"the third delay of {prefix}retries ends {hours} hours after the second"
    for body in ["in the way", "before the recovery", "after the recovery"]:
        assert_equal(
            f"{prefix}full", wait_for(lambda: browse_payloads(node, prefix + "full"), what=f"'{body}'"), [body])
        channel.basic_get(prefix + "full", auto_ack=True)
    wait_for(lambda: not node.get("warren/moves")["count"], what="the joining replicas")
    assert_equal(f"the replicas of {prefix}joining", len(node.get(f"queues/%2F/{prefix}joining")["online"]), 2)
    expect_deliveries("joining", "copied")


def check_fast_worker(node, queue, done, has_lookahead):
    """Checks that the worker's unacknowledged and reserved messages are redelivered.

    Messages whose acknowledgements were not yet in the log may be redelivered too.
    """
    wait_for(lambda: not node.get(f"queues/%2F/{queue}")["messages_unacknowledged"], what=f"the messages of {queue}")
    count = ready_count(node, queue)
    with node.channel() as worker:
        worker.basic_qos(prefetch_count=300)
        deliveries = itertools.islice(worker.consume(queue, inactivity_timeout=60), 300)
        jobs = [(int(body), method.redelivered) for method, _, body in deliveries]
    first, marked_count = jobs[0][0], sum(is_marked for _, is_marked in jobs)
    assert_equal(
        f"the jobs of {queue}", (count, jobs), (JOBS - first, [(first + n, n < marked_count) for n in range(300)]))
    expected_counts = range(PREFETCH + 1, 300) if has_lookahead else range(1, PREFETCH + 1)
    assert marked_count in expected_counts and first <= done <= first + marked_count, \
        f"{queue} has reserved {marked_count} from {first} on"


def check_arrivals(node, is_restored):
    """Waits until the source queues have nothing in transit, so no message can arrive later, and checks the targets."""
    def await_length(name, length, delayed=0):
        def has_length():
            queue = node.get(f"queues/%2F/{name}")
            return (queue["messages"], queue["messages_delayed"], queue["messages_dlx"]) == (length, delayed, 0)

        wait_for(has_length, what=f"{length} messages in {name}", describe=lambda: list_messages(node, name))

    await_length("amq.delayed-messages", 0, delayed=len(PREFIXES))
    waiting = browse_payloads(node, "amq.delayed-messages", "delayed")
    assert_equal("the copies that are not due", waiting, [prefix + "waits" for prefix in PREFIXES])
    for prefix in PREFIXES:
        expected = {"early": ["due"], "late": ["due"]}
        if not is_restored:
            await_length(prefix + "letters", 0)
            await_length(prefix + "moving", 1)
            expected |= {
                "open": ["before the recovery", "after the recovery"], "full": [], "far": ["m1", "m2", "m3"],
                "moving": ["stays"]}
        for name, bodies in expected.items():
            await_length(prefix + name, len(bodies))
            assert_equal(f"the messages of {prefix}{name}", browse_payloads(node, prefix + name), bodies)
