"""Unique, replaceable and cancellable jobs, and delivery times, on every path by which a message reaches a queue."""
import contextlib
import datetime
import os
import subprocess
import time

import pika
import pytest
from amqp10 import data_message
from broker import x
from channels import confirming, declare, drain_bodies, message_count, numbered
from http_requests import http_request
from machine import peak_memory
from peers import WarrenCluster
from scraping import scrape_port, total
from single import BINARY
from stomp_wire import Stomp
from waiting import wait_for

pytest_plugins = ["amqp10", "mqtt_clients"]

KEY = "x-deduplication-header"
UNIQUE = {"x-message-deduplication": True}
REPLACE_ARGUMENTS = {**UNIQUE, "x-deduplication-action": "replace"}
HOUR = 3_600_000
OCTETS = {"Content-Type": "application/octet-stream"}


@pytest.fixture
def channel(mqtt_vhost):
    with mqtt_vhost.cluster[0].connect(mqtt_vhost.vhost) as connection:
        yield confirming(connection)


@pytest.fixture
def senders(mqtt_vhost, channel, proton_connect):
    """Functions by protocol that publish a body and headers to `amq.topic`, with the routing key `t`."""
    amqp10 = proton_connect(port=mqtt_vhost.cluster[1].amqp, vhost=mqtt_vhost.vhost)
    stomp = mqtt_vhost.keep(Stomp.open(mqtt_vhost.cluster[2].stomp)).login(host=mqtt_vhost.vhost)
    mqtt, address = mqtt_vhost.connect(1), "/exchanges/amq.topic/t"

    def texts(headers):
        return {name: str(value).lower() for name, value in headers.items()}

    return {
        "amqp": lambda body, headers: channel.basic_publish(
            "amq.topic", "t", body, pika.BasicProperties(headers=headers)),
        "annotations": lambda body, headers: amqp10.publish(address, data_message(body, headers)),
        "properties": lambda body, headers: amqp10.publish(address, data_message(body, properties=headers)),
        "stomp": lambda body, headers: stomp.publish("/topic/t", body, **texts(headers)),
        "mqtt": lambda body, headers: mqtt.publish("t", body, user_properties=list(texts(headers).items())),
        "http": lambda body,
        headers: mqtt_vhost.cluster[2].require("POST", f"exchanges/{mqtt_vhost.vhost}/amq.topic/publish", {
            "routing_key": "t", "payload": body.decode(), "payload_encoding": "string",
            "properties": {"headers": headers}}),
    }


def subscribe(mqtt_vhost, channel, **queues):
    for queue, arguments in queues.items():
        declare(channel, arguments, queue)
        channel.queue_bind(queue, "amq.topic", "t")
    mqtt_vhost.await_metadata()


def publish(channel, names, queue="q", **headers):
    """Publishes each word of `names` as a message, with its first letter as the deduplication key."""
    for name in names.split():
        channel.basic_publish("", queue, name, pika.BasicProperties(headers={KEY: name[0], **x(**headers)}))


def drain(channel, queue="q"):
    return b" ".join(drain_bodies(channel, queue)).decode()


def await_statistics(mqtt_vhost, **expected):
    mqtt_vhost.await_metadata()

    def numbers():
        queue = mqtt_vhost.cluster[1].get(f"queues/{mqtt_vhost.vhost}/q")
        return {name: {**queue, **queue.get("messages_ended", {})}.get(name) for name in expected}
    wait_for(lambda: numbers() == expected, describe=lambda: str(numbers()))


def await_finding(mqtt_vhost, cause, text):
    def findings():
        return mqtt_vhost.cluster[0].get(f"queues/{mqtt_vhost.vhost}/q/why")["findings"]
    wait_for(lambda: any(one["cause"] == cause and text in one["sentence"] for one in findings()),
             describe=lambda: str(findings()))


def metric(mqtt_vhost, name, page="metrics", **labels):
    return sum(total(scrape_port(node.http, page)[0], name, **labels) for node in mqtt_vhost.cluster.nodes)


def test_duplicates_are_confirmed_and_counted_until_the_first_delivery(mqtt_vhost, channel):
    before = metric(mqtt_vhost, "warren_messages_removed_total", reason="duplicates")
    declare(channel, UNIQUE)
    publish(channel, "a1 b1 a2 a3")
    for _ in range(2):
        channel.basic_publish("", "q", "keyless")
    await_statistics(mqtt_vhost, duplicates=2, dropped=0, deduplication_keys=2)
    await_finding(mqtt_vhost, "removed", "discarded 2 duplicates")
    wait_for(lambda: metric(mqtt_vhost, "warren_messages_removed_total", reason="duplicates") == before + 2)
    wait_for(lambda: metric(mqtt_vhost, "warren_queue_deduplication_keys", "metrics/per-object", vhost=mqtt_vhost.vhost)
             == 2)
    assert channel.basic_get("q")[2] == b"a1"
    publish(channel, "a4 b2")
    assert drain(channel) == "b1 keyless keyless a4"


def test_a_header_overrides_how_long_a_key_is_remembered(channel):
    declare(channel, {**UNIQUE, "x-cache-ttl": str(HOUR)})
    publish(channel, "a1")
    publish(channel, "b1", cache_ttl="1")
    assert drain(channel) == "a1 b1"
    assert wait_for(lambda: publish(channel, "a2 b2") or drain(channel)) == "b2"


def test_jobs_are_replaced_rescheduled_and_cancelled(mqtt_vhost, channel):
    declare(channel, {**REPLACE_ARGUMENTS, "x-cache-size": 4})
    publish(channel, "a1 b1 c1 d1 a2")
    publish(channel, "c2 d2", delay=HOUR)
    with pytest.raises(pika.exceptions.NackError):
        publish(channel, "e1")
    await_finding(mqtt_vhost, "keys_full", "refuses")
    publish(channel, "z c", cancel=True)
    await_statistics(mqtt_vhost, replaced=3, cancelled=1, cancellations=2, dropped=0, messages_delayed=1)
    assert drain(channel) == "a2 b1"
    assert mqtt_vhost.cluster[2].delete(f"queues/{mqtt_vhost.vhost}/q/messages?key=d")["messages"] == 1
    await_statistics(mqtt_vhost, cancelled=2, messages_delayed=0, deduplication_keys=0)


def test_deduplication_key_is_shared_across_protocols(mqtt_vhost, channel, senders):
    subscribe(mqtt_vhost, channel, q=REPLACE_ARGUMENTS, unique=UNIQUE, plain={})
    for name, send in senders.items():
        send(name.encode(), {KEY: 42})
    assert [drain(channel, queue) for queue in ("q", "unique", "plain")] == ["http", "amqp", " ".join(senders)]
    for name, send in senders.items():
        publish(channel, "a1")
        send(b"cancel", {KEY: "a", "x-cancel": True})
        assert drain(channel) == "", name


def test_every_protocol_sets_a_delivery_time(mqtt_vhost, channel, senders):
    subscribe(mqtt_vhost, channel, q={})
    now = int(time.time() * 1000)
    for name, send in senders.items():
        send(b"later", {"x-opt-delivery-time": now + HOUR})
        send(name.encode(), {"x-opt-delivery-time": now - HOUR})
    publish(channel, "later", opt_delivery_time=datetime.datetime.now(datetime.UTC) + datetime.timedelta(1))
    assert drain(channel) == " ".join(senders)
    await_statistics(mqtt_vhost, messages_delayed=len(senders) + 1)
    due = time.time() + 0.3
    publish(channel, "soon", opt_delivery_time=int(due * 1000))
    assert wait_for(lambda: drain(channel)) == "soon"
    assert time.time() >= due - 0.05


def test_deduplication_applies_to_transactions_and_large_bodies(channel):
    declare(channel, REPLACE_ARGUMENTS)
    large = "a" * 600_000
    publish(channel, f"a1 {large} b1")
    transaction = channel.connection.channel()
    transaction.tx_select()
    publish(transaction, "a2")
    transaction.tx_rollback()
    publish(transaction, "c1 b2 c2")
    transaction.tx_commit()
    assert drain(channel).replace(large, "large") == "large b2 c2"


def test_peeking_at_a_job_keeps_its_key(mqtt_vhost, channel):
    declare(channel, UNIQUE)
    publish(channel, "a1")
    status, shown = mqtt_vhost.cluster[0].ask(
        "POST", f"queues/{mqtt_vhost.vhost}/q/get", {"ackmode": "ack_requeue_true", "count": 5, "encoding": "auto"})
    assert (status, [message["payload"] for message in shown]) == (200, ["a1"])
    publish(channel, "a2")
    assert drain(channel) == "a1"


@pytest.mark.parametrize("way, stored", [("dead-letters", "a1 a2 b1"), ("move", "a1 a2 b1"), ("shovel", "a1 b1")])
def test_shovels_are_deduplicated_but_dead_letters_and_moves_are_not(mqtt_vhost, channel, way, stored):
    declare(channel, UNIQUE)
    declare(channel, {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}, "source")
    publish(channel, "a1")
    publish(channel, "a2 b1", "source")
    if way == "dead-letters":
        for _ in range(2):
            channel.basic_reject(channel.basic_get("source")[0].delivery_tag, requeue=False)
    elif way == "move":
        mqtt_vhost.cluster[0].require("POST", f"queues/{mqtt_vhost.vhost}/source/messages/move", {"destination": "q"})
    else:
        uri = f"amqp:///{mqtt_vhost.vhost}"
        mqtt_vhost.put(f"parameters/shovel/{mqtt_vhost.vhost}/s", {
            "value": {"src-uri": uri, "src-queue": "source", "dest-uri": uri, "dest-queue": "q"}})
    wait_for(lambda: message_count(channel, "q") == len(stored.split()))
    assert drain(channel) == stored


def command(mqtt_vhost, *arguments):
    address = ["--vhost", mqtt_vhost.vhost, "--node", f"127.0.0.1:{mqtt_vhost.cluster[1].http}"]
    subprocess.run([BINARY, "queue", *arguments, *address], timeout=120, check=True)


@pytest.mark.parametrize("way", ["move", "export", "backup"])
def test_replaced_jobs_keep_their_position_in_a_move_export_or_backup(mqtt_vhost, channel, tmp_path, way):
    """The jobs fill more than one page, and every third is replaced, from the last to the first."""
    for queue in "q", "copy":
        declare(channel, REPLACE_ARGUMENTS, queue)
    node, keys = mqtt_vhost.cluster[0], range(1_201)
    with node.channel(mqtt_vhost.vhost) as transaction:
        transaction.tx_select()
        for key in [*keys, *keys[::-3]]:
            transaction.basic_publish("", "q", b"job %d." % key, pika.BasicProperties(headers={KEY: key}))
        transaction.tx_commit()
    if way == "move":
        command(mqtt_vhost, "move", "q", "--to", "copy", "--all")
    elif way == "export":
        command(mqtt_vhost, "export", "q", tmp_path / "file")
        command(mqtt_vhost, "import", "copy", tmp_path / "file")
    else:
        queues = f"http://127.0.0.1:{node.http}/api/queues/{mqtt_vhost.vhost}"
        image = node.require("POST", f"queues/{mqtt_vhost.vhost}/q/image")["image"]
        part = http_request("GET", f"{queues}/q/image/{image}")[1]
        assert http_request("POST", f"{queues}/copy/restore?publisher=1&first=0", part[8:], headers=OCTETS)[0] == 200
    assert [body for _, _, body in node.take("copy", len(keys), mqtt_vhost.vhost)] == [b"job %d." % key for key in keys]


@pytest.mark.parametrize("grouping, options", [({"x-group-by": "routing-key"}, []), ({}, ["--keep-address"])])
def test_a_job_that_is_moved_away_and_back_keeps_its_address_and_key(mqtt_vhost, channel, grouping, options):
    subscribe(mqtt_vhost, channel, q={**REPLACE_ARGUMENTS, **grouping})
    declare(channel, {}, "hold")
    channel.basic_publish("amq.topic", "t", "a1", pika.BasicProperties(headers={KEY: "a", "x-delay": HOUR}))
    for source, destination in ("q", "hold"), ("hold", "q"):
        command(mqtt_vhost, "move", source, "--to", destination, "--state", "delayed", "--all", *options)
    listing = f"queues/{mqtt_vhost.vhost}/q/messages?state=delayed"
    [job] = mqtt_vhost.cluster[0].get(listing)["messages"]
    assert (job["exchange"], job["routing_key"]) == ("amq.topic", "t")
    publish(channel, "a", cancel=True)
    assert mqtt_vhost.cluster[0].get(listing)["messages"] == []


def test_cancel_header_takes_no_key_in_a_queue_that_drops_duplicates(channel):
    declare(channel, UNIQUE)
    publish(channel, "a1", cancel=True)
    publish(channel, "a2")
    publish(channel, "a3", cancel=True)
    assert drain(channel) == "a1 a2"


def test_ignored_delays_are_counted(mqtt_vhost, channel, senders):
    subscribe(mqtt_vhost, channel, q={})
    before, seconds = metric(mqtt_vhost, "warren_message_delays_ignored_total"), int(time.time()) + 3_600
    for send in senders.values():
        send(b"m", {"x-opt-delivery-time": seconds})
        send(b"m", {"x-opt-delivery-time": (seconds - 7_200) * 1_000})
    senders["amqp"](b"m", {"x-opt-delivery-time": "2040-01-01T00:00:00Z"})
    senders["stomp"](b"m", {"x-delay": "5s"})
    senders["mqtt"](b"m", {"x-delay": HOUR})
    assert message_count(channel, "q") == 2 * len(senders) + 3
    wait_for(lambda: metric(mqtt_vhost, "warren_message_delays_ignored_total") == before + len(senders) + 3)
    assert "a message is not delayed" in mqtt_vhost.cluster.log()
    answer = mqtt_vhost.cluster[0].require(
        "POST", f"queues/{mqtt_vhost.vhost}/q/messages/import", {"messages": [{"payload": "m", "due": seconds}]})
    assert "looks like seconds" in answer["notes"][0]


def test_a_policy_applies_to_later_publishes(mqtt_vhost, channel):
    declare(channel, {})
    publish(channel, "a1", job=1)
    path = f"policies/{mqtt_vhost.vhost}/p"
    assert mqtt_vhost.cluster[0].ask("PUT", path, {"pattern": "", "definition": {"cache-size": 0}})[0] == 400
    mqtt_vhost.put(path, {"pattern": "^q$", "definition": {**UNIQUE, "deduplication-header": "x-job"}})
    publish(channel, "b1 c1", job=1)
    assert drain(channel) == "a1 b1"


def test_invalid_or_conflicting_deduplication_arguments_do_not_fail_a_declare(mqtt_vhost, channel):
    for arguments in ({**UNIQUE, "x-deduplication-action": "newest", "x-cache-size": -1}, REPLACE_ARGUMENTS, {}):
        declare(channel, arguments)
    publish(channel, "a1 a2")
    assert drain(channel) == "a1 a2"
    await_finding(mqtt_vhost, "deduplication_ignored", "expected drop or replace")
    declare(channel, {**UNIQUE, "x-queue-type": "stream"}, "stream")
    publish(channel, "a1 a2", "stream")
    wait_for(lambda: mqtt_vhost.cluster[0].get(f"queues/{mqtt_vhost.vhost}/stream")["messages"] == 2)


def await_deduplication(node):
    """A new cluster refuses the policy until it has enabled its features."""
    wait_for(lambda: node.ask("PUT", "policies/%2F/p", {"pattern": "^q$", "definition": REPLACE_ARGUMENTS})[0] < 300)


@pytest.mark.long
def test_a_restored_backup_keeps_all_messages_and_their_keys(tmp_path):
    with WarrenCluster(tmp_path, name="old") as old, WarrenCluster(tmp_path, name="new") as new:
        with old[0].connect() as connection:
            channel = confirming(connection)
            declare(channel, {})
            publish(channel, "a1 a2 b1")
        for verb, node in ("backup", old[0]), ("restore", new[0]):
            await_deduplication(node)
            subprocess.run(
                [BINARY, verb, tmp_path / "backup", "--node", f"127.0.0.1:{node.http}"], timeout=60, check=True)
        with new[0].connect() as connection:
            channel = confirming(connection)
            publish(channel, "a3")
            assert drain(channel) == "a1 a3 b1"


@pytest.mark.parametrize("size", [1, 3])
def test_memory_alarm_evicts_deduplication_keys_from_the_largest_queue(tmp_path, size):
    """In a cluster, the node with the alarm is only a follower of the queues. Each shard has some of the queues."""
    small = [f"payments-{number}" for number in range(8)]
    with WarrenCluster(tmp_path, size, "shards=2") as cluster:
        node, alarmed_node = cluster[0], cluster[-1]
        await_deduplication(node)

        def keys(queue):
            return node.get(f"queues/%2F/{queue}").get("deduplication_keys", 0)

        for queue, jobs in *((queue, 25) for queue in small), ("bulk", 4000):
            with node.channel() as channel:
                declare(channel, {**UNIQUE, "x-cache-ttl": HOUR, "x-queue-leader-locator": "client-local"}, queue)
                channel.tx_select()
                for key in range(jobs):
                    channel.basic_publish("", queue, b"", pika.BasicProperties(headers={KEY: key}))
                channel.tx_commit()
            node.take(queue, jobs)
            wait_for(lambda queue=queue, jobs=jobs: keys(queue) == jobs)
        alarmed_node.kill()
        alarmed_node.command += ["--set", "vm_memory_high_watermark.absolute=1MiB"]
        alarmed_node.start()
        # A quarter of the limit is room for 2,621 keys.
        wait_for(lambda: 0 < keys("bulk") <= 2621 - 200)
        assert [wait_for(lambda queue=queue: keys(queue)) for queue in small] == [25] * 8
        assert "forgetting deduplication keys" in node.log()


def test_unrelated_keys_do_not_share_a_group(mqtt_vhost):
    with mqtt_vhost.cluster[0].channel(mqtt_vhost.vhost) as channel:
        declare(channel, {"x-group-by": "header:key", "x-group-max-length": 1})
        for key in range(5000):
            channel.basic_publish("", "q", b"", pika.BasicProperties(headers={"key": key}))
        # Hashing into a million groups would refuse about twelve. Two billion groups refuse two in one run of 60,000.
        wait_for(lambda: channel.queue_declare("q", passive=True).method.message_count >= 4999)


def disk_use(node):
    size = 0
    for path in (node.directory / "data").rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            size += path.stat().st_blocks * 512
    return size


@pytest.mark.long
def test_a_million_reschedules_of_a_thousand_keys_leave_a_thousand_messages(tmp_path):
    jobs = [pika.BasicProperties(headers={KEY: key, "x-delay": HOUR}) for key in range(1000)]
    with WarrenCluster(tmp_path) as cluster:
        node, memory, disk = cluster[0], [], []
        await_deduplication(node)
        with node.channel() as channel:
            declare(channel, {})
            channel.tx_select()
            for turn in range(1001):
                for job in jobs:
                    channel.basic_publish("", "q", os.urandom(1024), job)
                channel.tx_commit()
                if turn % 100 == 0:
                    memory.append(peak_memory(node) >> 20)
                    disk.append(disk_use(node) >> 20)
        print(f"MiB after each 100,000 reschedules: peak memory {memory}, disk {disk}")
        wait_for(lambda: node.get("queues/%2F/q")["messages_ended"].get("replaced") == 1_000_000)
        queue = node.get("queues/%2F/q")
        assert (queue["messages"], queue["messages_delayed"], queue["deduplication_keys"]) == (0, 1000, 1000)
        # The second half writes more than 500 MiB.
        assert memory[-1] <= memory[5] + 24
        wait_for(lambda: disk_use(node) >> 20 <= max(disk[:6]) + 128, 60)

        node.kill()
        node.start()
        with node.connect() as connection:
            channel = confirming(connection)
            for key in numbered(0, 1000):
                channel.basic_publish("", "q", key, pika.BasicProperties(headers={KEY: key}))
            assert drain_bodies(channel, "q") == numbered(0, 1000)
        wait_for(lambda: node.get("queues/%2F/q")["messages_delayed"] == 0)
