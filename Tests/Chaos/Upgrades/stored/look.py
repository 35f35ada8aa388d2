"""Describes the user-visible state of a cluster that fill.py has filled. Equal states give equal documents."""
import hashlib
import itertools

import pika

from peers import quote
from stored.checks import open_channel, ready_count, wait_for
from stored.typed_properties import Properties, keeping_types

PASSWORDS = {
    "guest": "guest", "plain": "secret-plain", "sha256": "secret-sha256", "sha512": "secret-sha512",
    "md5": "secret-md5", "jürgen": "pässwörd", "certificate-only": "", "removed": "x"}
RELEASE_FIELDS = {
    "rabbit_version", "rabbitmq_version", "product_name", "product_version", "original_cluster_name", "explanation"}
QUEUE_FIELDS = [
    "type", "durable", "auto_delete", "exclusive", "arguments", "policy", "operator_policy",
    "effective_policy_definition", "delivery_limit", "messages", "messages_ready", "messages_delayed", "messages_dlx"]
# The number of messages whose delay is a century. All others have to become due.
NEVER_DUE = 1


def capture_state(cluster, is_restored):
    """Returns the document. This modifies the cluster, because some state is visible only in a queue's behaviour."""
    node = cluster[0]
    queues = await_idle_queues(node)
    definitions = [
        {key: value for key, value in each.get("definitions?current=true").items() if key not in RELEASE_FIELDS}
        for each in cluster.nodes]
    found = {
        "definitions": definitions[0], "nodes agree on definitions": definitions.count(definitions[0]) == 3,
        "logins": {name: login(node, name, password) for name, password in PASSWORDS.items()},
        "nodes": sorted(each["name"] for each in node.get("nodes")),
        "features": {flag["name"]: flag["state"] for flag in node.get("feature-flags")},
        "queues": {
            f"{queue['vhost']} {queue['name']}":
                {key: queue[key] for key in QUEUE_FIELDS} | {"members": sorted(queue["members"])} for queue in queues}}
    with keeping_types():
        found["messages"] = {
            f"{queue['vhost']} {queue['name']}": peek_ready_messages(node, queue["name"], queue["vhost"])
            for queue in queues}
        node.require("POST", "queues/%2F/keeps-its-dead/dead-letters/requeue")
        await_idle_queues(node)
        found["dead letters sent back"] = peek_ready_messages(node, "keeps-its-dead")
        publish_again(cluster[1], "numbered", "fill", [4, 5])
        publish_again(cluster[1], "snapshot", "s", [9, 10, 11])
        found["numbered messages afterwards"] = {
            f"/ {name}": [message["begins"] for message in peek_ready_messages(node, name)]
            for name in ["numbered", "snapshot"]}
        if "/ hidden-keys" in found["queues"]:
            found["afterwards"] = effects_of_level_10(cluster, is_restored)
    return found


def await_idle_queues(node):
    """Returns the queues once the messages of lost consumers are requeued and the short delays have ended."""
    def busy_queues():
        queues = node.get("queues")
        is_due = sum(queue["messages_delayed"] for queue in queues) > NEVER_DUE
        return [
            queue["name"] for queue in queues
            if queue["state"] != "running" or queue["messages_unacknowledged"] or is_due and queue["messages_delayed"]]

    wait_for(lambda: not busy_queues(), what="the queues to settle", describe=busy_queues)
    return node.get("queues")


def login(node, name, password):
    try:
        pika.BlockingConnection(pika.ConnectionParameters(
            "127.0.0.1", node.amqp, "/", pika.PlainCredentials(name, password))).close()
        return "enters /"
    except pika.exceptions.AMQPError as error:
        return type(error).__name__


def describe_message(method, properties, body):
    key = method.routing_key
    return {
        "body": hashlib.sha256(body).hexdigest(), "size": len(body), "begins": repr(body[:48]),
        "exchange": method.exchange, "routing_key": key if isinstance(key, str) else repr(key),
        "redelivered": method.redelivered, "properties": properties.typed}


def peek_ready_messages(node, name, vhost="/"):
    """Returns all ready messages, and requeues them."""
    queue = node.get(f"queues/{quote(vhost)}/{quote(name)}")
    with node.channel(vhost) as channel:
        # A queue with a single active consumer may refuse basic.get.
        if queue["arguments"].get("x-single-active-consumer"):
            deliveries = itertools.islice(channel.consume(name, inactivity_timeout=60), queue["messages_ready"])
        else:
            deliveries = iter(lambda: channel.basic_get(name), (None, None, None))
        messages = [describe_message(*delivery) for delivery in deliveries]
        # This does not count as a failed delivery.
        channel.basic_recover(requeue=True)
    return messages


def publish_again(node, queue, publisher, numbers):
    """Publishes with these publishing IDs, to test whether the queue still detects duplicates."""
    channel = open_channel(node)
    for number in numbers:
        channel.basic_publish("", queue, f"once more {number}".encode(), Properties(
            delivery_mode=2, headers={"x-publisher-name": ("S", publisher), "x-publishing-id": ("l", number)}))
    channel.connection.close()


def effects_of_level_10(cluster, is_restored):
    node = cluster[0]
    publish_again(cluster[2], "numbered-with-gaps", "gaps", range(1, 11))
    with cluster[2].channel() as channel:
        tag = wait_for(lambda: channel.basic_get("hidden-keys")[0], what="the message with a BCC key").delivery_tag
        channel.basic_reject(tag, requeue=False)
        for queue, exchange in [("bound-later", "recent"), ("way", "no-way-yet")]:
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, exchange)
    wait_for(lambda: ready_count(node, "hidden-keys.dead") == 1, what="the dead letter that is routed by its BCC key")
    wait_for(lambda: ready_count(node, "way") == 2, what="the dead letters that had no route")
    # A backup does not have an exchange's recent history.
    wait_for(lambda: is_restored or ready_count(node, "bound-later") == 3, what="the exchange's recent history")
    # The headers are left out, because those of a new dead letter contain the current time.
    found = {
        name: [[message["begins"], message["exchange"], message["routing_key"]]
               for message in peek_ready_messages(node, name)]
        for name in ["numbered-with-gaps", "hidden-keys.dead", "bound-later", "way"]}
    return found | {"deleting the protected virtual host": node.ask("DELETE", "vhosts/protected")[0]}
