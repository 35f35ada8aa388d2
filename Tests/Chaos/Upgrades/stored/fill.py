"""Fills a new cluster with one of everything that AMQP 0-9-1 and the HTTP API can store. look.py reads it."""
import hashlib
import time
from base64 import b64encode

import pika

from peers import quote
from stored.checks import open_channel, wait_for
from stored.typed_properties import Properties

CENTURY = 100 * 365 * 24 * 3600 * 1000


def fill(cluster):
    """Returns the hashes of each queue's bodies, and connections that must hold their messages until the nodes stop."""
    ledger, call, channel = {}, cluster[0].require, open_channel(cluster[0])

    def declare(name, on=channel, **arguments):
        on.queue_declare(name, durable=True, arguments={
            "x-" + key.replace("_", "-"): value for key, value in arguments.items()})

    def send(queue, body, exchange="", key=None, on=channel, stored=True, vhost="/", **properties):
        """Publishes with a confirm, and notes in the ledger that `queue` has the message."""
        body = body if isinstance(body, bytes) else body.encode()
        properties.setdefault("delivery_mode", 2)
        on.basic_publish(exchange, queue if key is None else key, body, Properties(**properties), mandatory=True)
        if stored:
            for name in [queue] if isinstance(queue, str) else queue:
                ledger.setdefault(f"{vhost} {name}", []).append(hashlib.sha256(body).hexdigest())

    store_users(call)
    store_policies(call)
    store_routes(channel, declare, send)
    store_queues(cluster, declare, send)
    store_messages(channel, declare, send, ledger)
    store_dead_letters(channel, declare, send, ledger)
    store_returned_messages(channel, declare, send)
    store_moved_queues(call, channel, declare, send)
    store_level_10(call, channel, declare, send)
    store_snapshots(call, channel, declare, send)
    return ledger, store_held_messages(cluster, declare, send)


def get(channel, queue):
    """Waits for a message, and returns its delivery tag."""
    return wait_for(lambda: channel.basic_get(queue)[0], what=f"a message in {queue}").delivery_tag


def nack_repeatedly(channel, queue, times):
    for _ in range(times):
        channel.basic_nack(get(channel, queue), requeue=True)


def store_users(call):
    """Stores virtual hosts, users, permissions and limits."""
    call("PUT", "vhosts/second", {"description": "another one", "tags": "a,b", "default_queue_type": "classic"})
    call("PUT", "vhosts/" + quote("with / and ü"), {})
    salt = b"\x01\x02\x03\x04"

    def hashed(algorithm, password):
        return b64encode(salt + hashlib.new(algorithm, salt + password.encode()).digest()).decode()

    call("PUT", "users/plain", {"password": "secret-plain", "tags": "administrator"})
    for name in ["sha256", "sha512", "md5"]:
        call("PUT", "users/" + name, {
            "password_hash": hashed(name, "secret-" + name), "hashing_algorithm": "rabbit_password_hashing_" + name,
            "tags": "management"})
    call("PUT", "users/certificate-only", {"password_hash": "", "tags": ""})
    call("PUT", "users/" + quote("jürgen"), {"password": "pässwörd", "tags": "monitoring,policymaker"})
    call("PUT", "users/removed", {"password": "x", "tags": ""})
    call("DELETE", "users/removed")
    for host in ["second", "with / and ü"]:
        call("PUT", f"permissions/{quote(host)}/guest", {"configure": ".*", "write": ".*", "read": ".*"})
    call("PUT", "permissions/%2F/plain", {"configure": "^mine\\.", "write": "", "read": ".*"})
    for name in ["sha256", "sha512", "md5", "jürgen"]:
        call("PUT", f"permissions/%2F/{quote(name)}", {"configure": "", "write": "^open$", "read": ".*"})
    call("PUT", "topic-permissions/%2F/sha256", {"exchange": "topics", "write": "^a\\.", "read": "^{username}\\."})
    call("PUT", "topic-permissions/%2F/sha256", {"exchange": "amq.topic", "write": "", "read": ".*"})
    call("PUT", "vhost-limits/second/max-connections", {"value": 50})
    call("PUT", "vhost-limits/second/max-queues", {"value": 500})
    call("PUT", "user-limits/sha512/max-connections", {"value": 7})
    call("PUT", "user-limits/sha512/max-channels", {"value": 9})


def store_policies(call):
    call("PUT", "policies/%2F/long", {
        "pattern": "^policed\\.", "apply-to": "queues", "priority": 5,
        "definition": {"max-length": 1000, "message-ttl": CENTURY, "delivery-limit": 7, "overflow": "reject-publish"}})
    call("PUT", "policies/%2F/alternate", {
        "pattern": "^with-alternate$", "apply-to": "exchanges", "definition": {"alternate-exchange": "unrouted"}})
    call("PUT", "policies/%2F/every-queue", {"pattern": ".*", "apply-to": "quorum_queues", "priority": -1,
                                              "definition": {"consumer-timeout": 3600000}})
    call("PUT", "operator-policies/%2F/bound", {
        "pattern": "^policed\\.", "apply-to": "queues", "priority": 1, "definition": {"max-length": 900}})
    call("PUT", "global-parameters/mine", {"value": {"a": [1, 2.5, None, True, "text"], "b": {"c": "ü"}}})


def store_routes(channel, declare, send):
    """Stores exchanges and bindings."""
    channel.exchange_declare("unrouted", "fanout", durable=True)
    channel.exchange_declare("with-alternate", "direct", durable=True)
    channel.exchange_declare("with-argument", "direct", durable=True, arguments={"alternate-exchange": "unrouted"})
    channel.exchange_declare("direct", "direct", durable=True)
    channel.exchange_declare("topics", "topic", durable=True)
    channel.exchange_declare("heads", "headers", durable=True)
    channel.exchange_declare("hashes", "x-consistent-hash", durable=True, arguments={"hash-header": "customer"})
    channel.exchange_declare("modulus", "x-modulus-hash", durable=True)
    channel.exchange_declare("chance", "x-random", durable=True)
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "topic"})
    channel.exchange_declare("inside", "topic", durable=True, internal=True)
    channel.exchange_declare("leaves-with-its-binding", "fanout", durable=True, auto_delete=True)
    channel.exchange_declare("not-durable", "fanout", durable=False)
    for name in ["routed.one", "routed.two", "all"]:
        declare(name)
    channel.queue_bind("all", "unrouted")
    channel.queue_bind("routed.one", "direct", "one")
    channel.queue_bind("routed.two", "direct", "two", {"why": "a binding's argument", "n": 5})
    channel.queue_bind("routed.one", "topics", "a.*.c")
    channel.queue_bind("routed.two", "topics", "#.end")
    channel.queue_bind("routed.one", "heads", "", {"x-match": "all", "kind": "a", "size": 3})
    channel.queue_bind("routed.two", "heads", "", {"x-match": "any-with-x", "x-kind": "b"})
    for name in ["hashes", "modulus", "chance"]:
        channel.queue_bind("routed.one", name, "1")
    channel.queue_bind("all", "later", "soon.#")
    channel.queue_bind("all", "leaves-with-its-binding")
    channel.queue_bind("all", "not-durable")
    channel.exchange_bind("inside", "topics", "in.#")
    channel.queue_bind("all", "inside", "in.deep")

    send("routed.one", "by direct", "direct", "one")
    send("routed.two", "by topic", "topics", "x.end")
    send("routed.one", "by headers", "heads", "", headers={"kind": ("S", "a"), "size": ("I", 3)})
    send("routed.two", "by x-headers", "heads", "", headers={"x-kind": ("S", "b")})
    send("routed.one", "by hash", "hashes", "", headers={"customer": ("S", "4711")})
    send("all", "by policy's alternate exchange", "with-alternate", "nowhere")
    send("all", "by argument's alternate exchange", "with-argument", "nowhere")
    send("all", "through an internal exchange", "topics", "in.deep")
    send(["all", "routed.one", "routed.two"], "by CC and BCC", "", "all", headers={
        "CC": ("A", [("S", "routed.one")]), "BCC": ("A", [("S", "routed.two")])})


def store_queues(cluster, declare, send):
    """Stores queues with every argument."""
    plain_arguments = {
        "expires": {"expires": CENTURY}, "ttl": {"message_ttl": CENTURY}, "length": {"max_length": 100},
        "bytes": {"max_length_bytes": 10_000_000, "overflow": "reject-publish"}, "limit": {"delivery_limit": 3},
        "unlimited": {"delivery_limit": -1},
        "timeout": {"consumer_timeout": 60000, "consumer_disconnected_timeout": 30000},
        "single": {"single_active_consumer": True}, "group-of-1": {"quorum_initial_group_size": 1},
        "target": {"quorum_target_group_size": 3}, "balanced": {"queue_leader_locator": "balanced"},
        "retries": {"delayed_retry_type": "all", "delayed_retry_min": 1000, "delayed_retry_max": 60000},
        "no-retries": {"delayed_retry_type": "disabled", "nack_mode": "returned"},
        "drops": {"delivery_limit_action": "drop", "delivery_limit": 1},
        "dead": {"dead_letter_exchange": "amq.direct", "dead_letter_routing_key": "gone",
                 "dead_letter_strategy": "at-least-once", "overflow": "reject-publish-dlx"},
        "typed": {"queue_type": "quorum"}, "unknown": {"something_else": "kept as it is"},
    }
    for name, arguments in plain_arguments.items():
        declare("argument." + name, **arguments)
        send("argument." + name, "in " + name)
    declare("classic", queue_type="classic", max_priority=10, queue_mode="lazy", queue_version=2)
    for priority in [0, 3, 9]:
        send("classic", f"classic with priority {priority}", priority=priority)
    declare("policed.queue")
    send("policed.queue", "under a policy")
    declare("empty")

    other_vhost = open_channel(cluster[0], "second")
    declare("its-type-by-default", on=other_vhost)
    send("its-type-by-default", "in another virtual host", on=other_vhost, vhost="second")
    other_vhost.connection.close()


def store_messages(channel, declare, send, ledger):
    declare("messages")
    send("messages", "nothing but a body", delivery_mode=1)
    send("messages", "")
    send("messages", "every property", **{
        "content_type": "text/plain", "content_encoding": "identity", "delivery_mode": 2, "priority": 4,
        "correlation_id": "c-1", "reply_to": "nobody", "expiration": str(4294967295), "message_id": "m-1",
        "timestamp": 1766400000, "type": "t", "user_id": "guest", "app_id": "fill", "cluster_id": "k"})
    every = {
        "bool": ("t", True), "int8": ("b", -8), "uint8": ("B", 200), "int16": ("s", -1600), "uint16": ("u", 65000),
        "int32": ("I", -32 << 20), "uint32": ("i", 4 << 29), "int64": ("l", -(1 << 62)), "float": ("f", 0.5),
        "double": ("d", 1e300), "decimal": ("D", (2, 12345)), "string": ("S", "Ünïcödé \u2603"),
        "bytes": ("x", b"\0\xff\x80"),
        "time": ("T", 1766400000), "void": ("V", None), "empty string": ("S", ""),
        "array": ("A", [("I", 1), ("S", "two"), ("A", [("t", False)]), ("F", {"k": ("l", 3)})]),
        "table": ("F", {"nested": ("F", {"deeper": ("A", []), "n": ("V", None)})})}
    send("messages", "every header type", headers=every)
    send("messages", bytes(range(256)), content_type="application/octet-stream")
    send("messages", "one with a trace", headers={"x-trace": ("S", "kept-trace")})
    declare("large")
    lines = b"".join(b"%07d a line of a large message\n" % n for n in range(64_000))
    for size in [(1 << 20) - 1, (1 << 20) + 1, len(lines)]:
        send("large", lines[:size])
    declare("priorities")
    for priority in [0, 4, 5, 9, 31, 5, 0]:
        send("priorities", f"priority {priority}", priority=priority)
    declare("expiring")
    send("expiring", "gone after 50 ms", expiration="50", stored=False)
    send("expiring", "here for long", expiration="4294967295")
    declare("delayed")
    send("delayed", "for a century", headers={"x-delay": ("l", CENTURY)}, stored=False)
    send("delayed", "for three minutes", headers={"x-delay": ("l", 180_000)})
    send("delayed", "not at all")
    send("all", "by the delayed message exchange", "later", "soon.or.late", headers={"x-delay": ("l", 180_000)})
    declare("numbered")
    for number, is_new in [(1, True), (2, True), (3, True), (2, False), (3, False), (4, True)]:
        send("numbered", f"number {number}", stored=is_new,
             headers={"x-publisher-name": ("S", "fill"), "x-publishing-id": ("l", number)})
    tx = channel.connection.channel()
    tx.tx_select()
    tx.basic_publish("", "messages", b"in a transaction", pika.BasicProperties(delivery_mode=2))
    tx.tx_commit()
    ledger["/ messages"].append(hashlib.sha256(b"in a transaction").hexdigest())
    tx.basic_publish("", "messages", b"rolled back")
    tx.tx_rollback()


def store_dead_letters(channel, declare, send, ledger):
    channel.exchange_declare("graves", "fanout", durable=True)
    declare("graves")
    channel.queue_bind("graves", "graves")
    declare("moves-its-dead", dead_letter_exchange="graves", delivery_limit=1, delayed_retry_type="disabled")
    declare("keeps-its-dead", delivery_limit=1, delayed_retry_type="disabled")

    send("moves-its-dead", "failed too often and moved", stored=False)
    ledger["/ graves"] = [hashlib.sha256(b"failed too often and moved").hexdigest()]
    nack_repeatedly(channel, "moves-its-dead", 2)
    send("moves-its-dead", "rejected and moved", stored=False)
    ledger["/ graves"].append(hashlib.sha256(b"rejected and moved").hexdigest())
    channel.basic_reject(get(channel, "moves-its-dead"), requeue=False)
    send("moves-its-dead", "alive")
    send("keeps-its-dead", "failed too often and kept", headers={"h": ("S", "v")})
    nack_repeatedly(channel, "keeps-its-dead", 2)
    send("keeps-its-dead", "alive")


def store_returned_messages(channel, declare, send):
    declare("partly-acknowledged", delayed_retry_type="disabled")
    for n in range(40):
        send("partly-acknowledged", f"message {n}", stored=n % 2 == 1)
    tags = [channel.basic_get("partly-acknowledged")[0].delivery_tag for n in range(40)]
    for n in range(0, 40, 2):
        channel.basic_ack(tags[n])
    for n in range(1, 10, 2):
        channel.basic_nack(tags[n], requeue=True)
    channel.basic_recover(requeue=True)


def store_moved_queues(call, channel, declare, send):
    """Stores queues that were moved, grown, shrunk, purged or deleted."""
    declare("gone")
    send("gone", "with the queue", stored=False)
    channel.queue_delete("gone")
    declare("purged")
    send("purged", "purged", stored=False)
    channel.queue_purge("purged")
    declare("moved", quorum_initial_group_size=1)
    for n in range(5):
        send("moved", f"moved {n}")

    def members(name):
        return call("GET", "queues/%2F/" + name)["members"]

    def await_members(name, wanted):
        wait_for(lambda: sorted(members(name)) == sorted(wanted), what=f"the members of {name}")

    nodes = sorted(node["name"] for node in call("GET", "nodes"))
    first = members("moved")
    target = next(node for node in nodes if node not in first)
    call("POST", "queues/quorum/%2F/moved/replicas/add", {"node": target})
    await_members("moved", first + [target])
    call("DELETE", "queues/quorum/%2F/moved/replicas/delete", {"node": first[0]})
    await_members("moved", [target])
    declare("shrunk")
    send("shrunk", "on two nodes")
    call("DELETE", "queues/quorum/%2F/shrunk/replicas/delete", {"node": nodes[2]})
    await_members("shrunk", nodes[:2])


def store_level_10(call, channel, declare, send):
    """Stores the features of feature level 10, which the first release did not have."""
    # Definitions: a file that is loaded only once, and imported entries that are kept but have no effect.
    call("DELETE", "policies/%2F/deleted-since")
    call("POST", "definitions", {
        "vhosts": [{"name": "protected", "metadata": {"description": "cannot be deleted", "tags": ["kept"]}}],
        "parameters": [{"vhost": "/", "component": "shovel", "name": "no-effect",
                        "value": {"src-queue": "a", "dest-queue": "b"}}],
        "policies": [{"vhost": "/", "name": "federated", "pattern": "^federated\\.(?<!x\\.)", "apply-to": "exchanges",
                      "priority": 3,
                      "definition": {"federation-upstream-set": "all", "alternate-exchange": "unrouted"}}],
        "a member that nobody knows": {"is": ["kept", 1]}})
    call("POST", "vhosts/protected/deletion/protection")
    call("PUT", "cluster-name", {"name": "stored"})
    call("PUT", "users/changed", {"password": "x", "tags": "management"})

    # Queues that follow the rules of their type.
    declare("type.priorities", queue_type="classic", max_priority=5)
    declare("type.no-priorities", queue_type="classic")
    declare("type.by-max-priority", max_priority=200)
    for priority in [1, 5, 3, 0, 9, 150, 100]:
        for name in ["type.priorities", "type.no-priorities", "type.by-max-priority"]:
            send(name, f"priority {priority}", priority=priority)
    declare("type.single", queue_type="classic", single_active_consumer=True)
    send("type.single", "for the single active consumer of a classic queue")
    declare("type.no-limit", queue_type="classic", delayed_retry_type="disabled")
    send("type.no-limit", "failed 25 times")
    nack_repeatedly(channel, "type.no-limit", 25)

    # The two new types of exchanges.
    channel.exchange_declare("nearby", "x-local-random", durable=True)
    declare("nearby", queue_type="classic")
    channel.queue_bind("nearby", "nearby", "")
    channel.exchange_declare("recent", "x-recent-history", durable=True, arguments={"x-recent-history-length": 3})
    declare("recent")
    channel.queue_bind("recent", "recent")
    for n in range(5):
        send("recent", f"recent {n}", "recent", f"key.{n}")
        time.sleep(0.2)

    # Bytes that are not UTF-8.
    declare("bytes")
    channel.exchange_declare("bytes", "fanout", durable=True)
    channel.queue_bind("bytes", "bytes")
    send("bytes", "no text in key, properties and headers", "bytes", b"caf\xe9", correlation_id=bytes(range(240, 256)),
         app_id=b"\xfc", headers={b"caf\xe9": ("S", b"\xe9"), b"caf\xe8": ("I", 1)})

    # A message whose dead letter is routed by its BCC key, which is stored beside the headers.
    channel.exchange_declare("hidden-keys", "direct", durable=True)
    channel.exchange_declare("hidden-keys.dead", "direct", durable=True)
    declare("hidden-keys", dead_letter_exchange="hidden-keys.dead")
    declare("hidden-keys.dead")
    channel.queue_bind("hidden-keys", "hidden-keys", "open")
    channel.queue_bind("hidden-keys.dead", "hidden-keys.dead", "hidden")
    send("hidden-keys", "with a hidden key", "hidden-keys", "open", headers={"BCC": ("A", [("S", "hidden")])})

    # A dead letter of a dead letter, and dead letters that wait for a route.
    declare("dies.third")
    declare("dies.second", message_ttl=1, dead_letter_exchange="", dead_letter_routing_key="dies.third")
    declare("dies.first", message_ttl=1, dead_letter_exchange="", dead_letter_routing_key="dies.second")
    send("dies.third", "expired twice", key="dies.first", headers={"CC": ("A", [("S", "no such queue")])})
    channel.exchange_declare("no-way-yet", "fanout", durable=True)
    declare("waits-for-a-way", dead_letter_exchange="no-way-yet", dead_letter_strategy="at-least-once", message_ttl=1)
    for n in range(2):
        send("waits-for-a-way", f"waits {n}", stored=False)

    declare("numbered-with-gaps")
    for number in [5, 1, 9, 2]:
        send("numbered-with-gaps", f"number {number}",
             headers={"x-publisher-name": ("S", "gaps"), "x-publishing-id": ("l", number)})


def store_snapshots(call, channel, declare, send):
    """Makes a queue and the metadata write snapshots. A Raft group writes one when that frees 4 to 8 MiB of log."""
    declare("snapshot")
    send("snapshot", "before", headers={"x-publisher-name": ("S", "s"), "x-publishing-id": ("l", 10)})
    block = bytes(1 << 20)
    for n in range(20):
        send("snapshot", block, stored=False)
        if n == 0:
            held, _, _ = channel.basic_get("snapshot")  # "before" is held while the rest passes
        got, _, _ = channel.basic_get("snapshot")
        channel.basic_ack(got.delivery_tag)
    send("snapshot", "after")
    channel.basic_nack(held.delivery_tag, requeue=True)
    for n in range(160):
        call("PUT", "global-parameters/large", {"value": f"{n:03}" + "x" * 60_000})
    call("PUT", "global-parameters/large", {"value": "small again"})
    # These updates of existing objects come after the metadata's snapshot, so a start replays them from the log.
    call("PUT", "users/changed", {"tags": "monitoring"})
    call("PUT", "vhosts/second", {"description": "changed behind the snapshot"})
    call("PUT", "vhosts/protected", {"default_queue_type": "quorum"})


def store_held_messages(cluster, declare, send):
    """Leaves three messages unacknowledged on each node, and returns the consumers' connections."""
    declare("held")
    holders = []
    for number, node in enumerate(cluster.nodes, 1):
        for n in range(3):
            send("held", f"held on node {number}, {n}")
        holder = node.connect().channel()
        holder.basic_qos(prefetch_count=3)
        for _ in range(3):
            next(holder.consume("held"))
        holders.append(holder.connection)
    send("held", "held by nobody")
    return holders
