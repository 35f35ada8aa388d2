#!/usr/bin/env python3
"""Writes everything that users have in a cluster as JSON: equal contents make equal documents.

usage: look.py AMQP-PORT-OF-NODE-1 HTTP-PORT-OF-NODE-1     (nodes 2 and 3 at the next ports)

Meant for a copy of the data: at the end it sends kept dead letters back and publishes a little.
"""
import hashlib
import itertools
import json
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
import warnings
from base64 import b64encode

import pika

from wire import Properties

warnings.simplefilter("ignore")
AMQP, HTTP = int(sys.argv[1]), int(sys.argv[2])
PASSWORDS = {
    "guest": "guest", "plain": "secret-plain", "sha256": "secret-sha256", "sha512": "secret-sha512",
    "md5": "secret-md5", "jürgen": "pässwörd", "certificate-only": "", "removed": "x"}
FOR_EVER = 1  # messages whose delay is a century; all others have to become due


def call(method, path, node=1, user="guest:guest", body=None):
    request = urllib.request.Request(
        f"http://127.0.0.1:{HTTP + node - 1}/api/{path}", method=method,
        data=None if body is None else json.dumps(body).encode(),
        headers={"content-type": "application/json", "authorization": "Basic " + b64encode(user.encode()).decode()})
    with urllib.request.urlopen(request, timeout=60) as answer:
        text = answer.read()
        return json.loads(text) if text else None


def q(text):
    return urllib.parse.quote(text, safe="")


def note(text):
    print(f"look: {text}", file=sys.stderr, flush=True)


def settled():
    """The queues, once consumers that are gone have given back what they held and delays are over."""
    deadline, told = time.monotonic() + 330, ""
    while True:
        queues = call("GET", "queues")
        held = sum(queue["messages_unacknowledged"] for queue in queues)
        delayed = sum(queue["messages_delayed"] for queue in queues)
        waiting = [queue["name"] for queue in queues if queue["state"] != "running"]
        if not held and delayed <= FOR_EVER and not waiting:
            return queues
        now = f"{held} held, {delayed - FOR_EVER} delayed, not running: {waiting}"
        if now != told:
            note("waiting: " + now)
            told = now
        if time.monotonic() > deadline:
            raise SystemExit("does not settle: " + now)
        time.sleep(0.5)


def login(name, password):
    try:
        connection = pika.BlockingConnection(pika.ConnectionParameters(
            "127.0.0.1", AMQP, "/", pika.PlainCredentials(name, password)))
        connection.close()
        return "enters /"
    except pika.exceptions.AMQPError as error:
        return type(error).__name__


def message(method, properties, body):
    return {
        "body": hashlib.sha256(body).hexdigest(), "size": len(body), "begins": repr(body[:48]),
        "exchange": method.exchange, "routing_key": method.routing_key, "redelivered": method.redelivered,
        "properties": properties.typed}


def take(channel, queue):
    """The ready messages. A quorum queue with a single active consumer refuses basic.get, and needs a consumer."""
    if queue["arguments"].get("x-single-active-consumer"):
        return itertools.islice(channel.consume(queue["name"], inactivity_timeout=60), queue["messages_ready"])
    return iter(lambda: channel.basic_get(queue["name"]), (None, None, None))


def read(vhost, names):
    """All ready messages, which go back when the connection closes."""
    connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", AMQP, vhost))
    found = {}
    for name in names:
        channel = connection.channel()
        messages = found[f"{vhost} {name}"] = []
        try:
            for delivery in take(channel, call("GET", f"queues/{q(vhost)}/{q(name)}")):
                messages.append(message(*delivery))
            channel.basic_recover(requeue=True)  # does not count as a failed delivery
        except pika.exceptions.ChannelClosedByBroker as error:
            messages.append(f"refused: {error.reply_code} {error.reply_text}")
            channel = connection.channel()
        channel.close()
    connection.close()
    return found


found = {}
queues = settled()
definitions = [call("GET", "definitions", node) for node in [1, 2, 3]]
for document in definitions:
    for key in ["rabbit_version", "rabbitmq_version", "product_name", "product_version",
                "original_cluster_name", "explanation"]:
        document.pop(key, None)
found["definitions"] = definitions[0]
found["nodes agree on definitions"] = definitions.count(definitions[0]) == 3
found["logins"] = {name: login(name, password) for name, password in PASSWORDS.items()}
found["nodes"] = sorted(node["name"] for node in call("GET", "nodes"))
found["features"] = {flag["name"]: flag["state"] for flag in call("GET", "feature-flags")}
kept = [
    "type", "durable", "auto_delete", "exclusive", "arguments", "policy", "operator_policy",
    "effective_policy_definition", "delivery_limit", "messages", "messages_ready", "messages_delayed", "messages_dlx"]
for queue in queues:
    # Earlier releases wrote null for it.
    if queue["delivery_limit"] == "unlimited":
        queue["delivery_limit"] = None
found["queues"] = {
    f"{queue['vhost']} {queue['name']}":
        {**{key: queue[key] for key in kept}, "members": sorted(queue["members"])} for queue in queues}
found["messages"] = {}
for vhost in sorted({queue["vhost"] for queue in queues}):
    found["messages"] |= read(vhost, sorted(queue["name"] for queue in queues if queue["vhost"] == vhost))

# What is kept of failed messages, and whether the queue still knows which numbers it has had.
call("POST", "queues/%2F/keeps-its-dead/dead-letters/requeue")
settled()
found["dead letters sent back"] = read("/", ["keeps-its-dead"])["/ keeps-its-dead"]
connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", AMQP + 1))
channel = connection.channel()
channel.confirm_delivery()
for queue, publisher, numbers in [("numbered", "fill", [4, 5]), ("snapshot", "s", [9, 10, 11])]:
    for number in numbers:
        channel.basic_publish("", queue, f"once more {number}".encode(), Properties(delivery_mode=2, headers={
            "x-publisher-name": ("S", publisher), "x-publishing-id": ("l", number)}))
connection.close()
found["numbered messages afterwards"] = {
    name: [item["begins"] for item in messages] for name, messages in read("/", ["numbered", "snapshot"]).items()}
json.dump(found, sys.stdout, indent=1, sort_keys=True, ensure_ascii=False)
print()
