"""Puts a broker into a known state and requests every management route that Warren shares with RabbitMQ."""
import contextlib

import pika
from broker import Management, path, wait_for, x
from pika.exceptions import AMQPError

HOST = "compared/a b"
USER = "compared-user"
ODD = "odd/ä b+%2F#?&"
TIME = 1_700_000_000
DEAD_LETTERS = {"dead-letter-exchange": "", "dead-letter-routing-key": "empty"}


def vhost_path(kind, *names):
    return path(kind, HOST, *names)


class Scenario:
    """The objects all live in one virtual host, so other tests may use the broker at the same time."""

    def __init__(self, broker):
        self.broker, self.http, self.connections = broker, broker.http, []
        self.own = Management(self.http.address, USER, "secret")

    def __enter__(self):
        self.clear()
        self.http.put(path("vhosts", HOST), {"description": "compared", "tags": "one,two"})
        self.http.put(path("users", USER), {"password": "secret", "tags": "management"})
        self.http.put(path("users", USER + "-idle"), {"password": "secret", "tags": []})
        self.http.put(vhost_path("permissions", USER), {"configure": ".*", "write": ".*", "read": ".*"})
        self.http.put(vhost_path("vhost-limits", "max-queues"), {"value": 100})
        self.http.put(path("user-limits", USER, "max-channels"), {"value": 50})
        self.http.put(path("global-parameters", "compared"), {"value": {"a": [1, "b"]}})
        for kind, name, pattern, scope, definition in [
            ("policies", "ruled", "^ruled", "queues", {"max-length": 9, **DEAD_LETTERS}),
            ("policies", "unlimited", "^unlimited", "quorum_queues", {"delivery-limit": -1}),
            ("policies", "alternate", "^events", "exchanges", {"alternate-exchange": "amq.fanout"}),
            ("operator-policies", "capped", "^ruled", "queues", {"max-length": 7}),
        ]:
            self.http.put(vhost_path(kind, name), {"pattern": pattern, "apply-to": scope, "definition": definition})
        self.fill()
        self.http.put(vhost_path("topic-permissions", USER), {"exchange": "events", "write": ".*", "read": ".*"})
        return self

    def __exit__(self, *_):
        for connection in self.connections:
            with contextlib.suppress(AMQPError):
                connection.close()
        self.clear()

    def clear(self):
        for address in [path("vhosts", HOST), "vhosts/quorum", path("users", USER), path("users", USER + "-idle"),
                        path("users", USER + "-new"), "global-parameters/compared"]:
            self.http.request("DELETE", address)

    def connect(self, name):
        self.connections.append(self.broker.connect(
            virtual_host=HOST, credentials=pika.PlainCredentials(USER, "secret"),
            # The broker echoes these properties, so they must equal the recorded ones on any machine.
            client_properties={"connection_name": name, "platform": "Python 3.11.7"}))
        return self.connections[-1]

    def fill(self):
        main = self.connect("main")
        channel, holder, transaction = main.channel(), main.channel(), main.channel()
        channel.confirm_delivery()
        channel.exchange_declare("events", "topic", durable=True)
        channel.exchange_declare(ODD, "headers", auto_delete=True, internal=True, arguments={"note": 1})
        channel.queue_declare("exclusive", exclusive=True)
        for name in ("empty", ODD):
            channel.queue_declare(name, durable=True, arguments=x(queue_type="classic"))
        channel.queue_declare("unlimited", durable=True, arguments=x(queue_type="quorum"))
        for key in ("#", "invoice.*", "plain", "", "a b/~%"):
            channel.queue_bind("empty", "events", key)
        channel.queue_bind(ODD, ODD, "", {"x-match": "any", "colour": "red"})
        channel.exchange_bind(ODD, "events", "forward")
        holder.basic_qos(prefetch_count=2)
        delivered = []
        for kind in ("classic", "quorum"):
            def declare(name, count, kind=kind, **arguments):
                name += "." + kind
                channel.queue_declare(name, durable=True, arguments=x(queue_type=kind, **arguments))
                for number in range(count):
                    channel.basic_publish("", name, bytes(100), pika.BasicProperties(
                        delivery_mode=2, timestamp=TIME + number))
                return name

            declare("backlog", 3)
            declare("ruled", 0)
            holder.basic_consume(declare("held", 5), lambda *_: delivered.append(1), consumer_tag="holds." + kind)
            holder.basic_consume(
                declare("drained", 4), lambda *_: delivered.append(1), auto_ack=True, consumer_tag="auto." + kind)
            single = declare("single", 0, single_active_consumer=True)
            for tag in ("first.", "second."):
                holder.basic_consume(single, lambda *_: None, consumer_tag=tag + kind)
            consumed_queue = declare("taken", 3)
            channel.basic_get(consumed_queue, auto_ack=True)
            channel.basic_reject(channel.basic_get(consumed_queue)[0].delivery_tag)
            for _ in range(2):
                channel.basic_ack(channel.basic_get(consumed_queue)[0].delivery_tag)
            channel.basic_get(consumed_queue)
        wait_for(lambda: len(delivered) == 12, connection=main)
        transaction.tx_select()
        transaction.basic_ack(transaction.basic_get("backlog.classic")[0].delivery_tag)
        for _ in range(2):
            transaction.basic_publish("", "empty", b"uncommitted")
        transaction.queue_declare("empty", passive=True)

    def reads(self):
        """Returns the responses to all GET requests, by a name that is the same for every broker, and the aliases."""
        node = self.http.get("overview")["node"]
        own_connections = wait_for(
            lambda: self.http.get(path("vhosts", HOST, "connections")), what="the connection")[0]["name"]
        addresses = {name: name for name in """
            overview nodes cluster-name version auth extensions whoami feature-flags deprecated-features vhosts users
            users/without-permissions permissions topic-permissions user-limits vhost-limits policies operator-policies
            parameters parameters/vhost-limits global-parameters global-parameters/compared exchanges queues
            queues/detailed bindings connections channels consumers definitions health/checks/alarms
            health/checks/local-alarms health/checks/virtual-hosts health/checks/is-in-service
            health/checks/ready-to-serve-clients health/checks/below-node-connection-limit
            health/checks/metadata-store/initialized health/checks/metadata-store/initialized/with-data
            health/checks/protocol-listener/amqp health/checks/protocol-listener/none health/checks/port-listener/1
            health/checks/certificate-expiration/1/days""".split()}
        templates = """
            nodes/NODE nodes/NODE/memory nodes/gone vhosts/HOST vhosts/HOST/permissions vhosts/HOST/topic-permissions
            vhosts/HOST/connections vhosts/HOST/channels vhosts/gone vhosts/gone/connections vhosts/gone/channels
            users/USER users/USER/permissions users/USER/topic-permissions users/gone permissions/HOST/USER
            permissions/HOST/gone topic-permissions/HOST/USER topic-permissions/HOST/gone user-limits/USER
            user-limits/gone vhost-limits/HOST vhost-limits/gone policies/HOST policies/HOST/ruled policies/HOST/gone
            policies/gone operator-policies/HOST operator-policies/HOST/capped parameters/vhost-limits/HOST
            parameters/vhost-limits/HOST/limits parameters/vhost-limits/HOST/gone global-parameters/gone exchanges/HOST
            exchanges/HOST/events exchanges/HOST/ODD exchanges/HOST/amq.default exchanges/HOST/gone exchanges/gone
            exchanges/HOST/events/bindings/source exchanges/HOST/ODD/bindings/destination
            exchanges/HOST/amq.default/bindings/source exchanges/HOST//bindings/source
            exchanges/HOST/gone/bindings/source exchanges/HOST/gone/bindings/destination
            exchanges/gone/gone/bindings/source queues/HOST queues/gone queues/HOST/gone queues/HOST/ODD
            queues/HOST/exclusive queues/HOST/unlimited queues/HOST/empty/bindings queues/HOST/gone/bindings
            queues/HOST?page=1&page_size=2&sort=name queues/HOST?page=1&name=^held&use_regex=true
            queues/HOST?columns=name,messages queues/HOST?disable_stats=true
            queues/HOST?disable_stats=true&enable_queue_totals=true queues/quorum/HOST/backlog.quorum/status
            bindings/HOST bindings/gone bindings/HOST/e/events/q/empty bindings/HOST/e/events/e/ODD
            bindings/gone/e/gone/q/gone exchanges/gone/gone/bindings/destination
            bindings/HOST/e/events/q/gone bindings/HOST/e/gone/q/empty bindings/HOST/e/gone/e/gone
            bindings/HOST/e/amq.default/q/empty bindings/HOST/e/events/q/empty/%23 bindings/HOST/e/events/q/empty/%2523
            bindings/HOST/e/events/q/empty/invoice.%2A bindings/HOST/e/events/q/empty/invoice.*
            bindings/HOST/e/events/q/empty/~ bindings/HOST/e/events/q/empty/gone connections/CONNECTION
            connections/CONNECTION/channels connections/username/USER connections/username/gone connections/gone
            channels/CONNECTION%20(1) channels/CONNECTION%20(2) channels/CONNECTION%20(3) channels/gone consumers/HOST
            consumers/gone definitions/HOST definitions/gone
            health/checks/quorum-queues-without-elected-leaders/vhost/HOST
            queues/HOST/backlog.classic?lengths_age=3600&lengths_incr=600
            queues/HOST/taken.quorum?msg_rates_age=60&msg_rates_incr=30
            vhosts/HOST?lengths_age=60&lengths_incr=30&msg_rates_age=60&msg_rates_incr=30
            vhosts/HOST?data_rates_age=60&data_rates_incr=30
            overview?lengths_age=60&lengths_incr=30&msg_rates_age=60&msg_rates_incr=30
            queues/HOST/empty?lengths_age=0&lengths_incr=5""".split()
        templates += [f"queues/HOST/{name}.{kind}" for kind in ("classic", "quorum")
                      for name in ("backlog", "ruled", "held", "drained", "single", "taken")]
        names = {"NODE": node, "CONNECTION": own_connections}
        addresses |= {template: expand(template, names) for template in templates}
        answers = {"GET " + name: self.http.request("GET", address) for name, address in addresses.items()}
        for name in ("overview", "whoami", "vhosts", "users", "nodes", "policies", "connections", "definitions"):
            answers[f"GET {name} as USER"] = self.own.request("GET", name)
        # This check also sees other tests' queues, which have no leader for a moment when they are new.
        check = "health/checks/quorum-queues-without-elected-leaders/all-vhosts"
        answers["GET " + check] = wait_for(
            lambda: (answer := self.http.request("GET", check))[0] == 200 and answer, what="a leader for every queue")
        return answers, {node: "NODE", own_connections: "CONNECTION"}

    def changes(self):
        """Returns the responses to the requests that change something, in order."""
        policy = {"pattern": "^none$", "definition": {"max-length": 1}}
        message = {"routing_key": "new", "payload": "text", "payload_encoding": "string", "properties": {}}
        get = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
        everything = {"configure": ".*", "write": ".*", "read": ".*"}
        requests = [
            ("PUT", "queues/HOST/new", {"durable": True, "arguments": x(queue_type="classic")}),
            ("PUT", "queues/HOST/new", {"durable": True, "arguments": x(queue_type="classic")}),
            ("PUT", "queues/HOST/new", {"durable": True, "arguments": x(queue_type="classic", max_length=1)}),
            ("PUT", "queues/HOST/listed", {"durable": True, "arguments": []}),
            ("PUT", "queues/HOST/nothing", {"durable": "true", "arguments": None}),
            ("PUT", "queues/HOST/bad", {"durable": True, "arguments": 7}),
            ("PUT", "queues/HOST/amq.bad", {"durable": True}),
            ("PUT", "queues/gone/new", {"durable": True}),
            ("PUT", "exchanges/HOST/new", {"type": "direct", "durable": True, "arguments": []}),
            ("PUT", "exchanges/HOST/new", {"type": "direct", "durable": True}),
            ("PUT", "exchanges/HOST/new", {"type": "topic", "durable": True}),
            ("PUT", "exchanges/HOST/bad", {"type": "none"}),
            ("PUT", "exchanges/HOST/untyped", {}),
            ("POST", "bindings/HOST/e/new/q/new", {"routing_key": "new", "arguments": []}),
            ("POST", "bindings/HOST/e/new/e/events", {"routing_key": "#", "arguments": []}),
            ("POST", "bindings/HOST/e/new/q/listed", {}),
            ("POST", "bindings/HOST/e/new/q/gone", {"routing_key": "new"}),
            ("POST", "exchanges/HOST/new/publish", message),
            ("POST", "exchanges/HOST//publish", message),
            ("POST", "exchanges/HOST/amq.default/publish", {**message, "routing_key": "nowhere", "properties": []}),
            ("POST", "exchanges/HOST/new/publish", {**message, "properties": {"headers": []}}),
            ("POST", "exchanges/HOST/new/publish", {**message, "routing_key": "nowhere"}),
            ("POST", "exchanges/HOST/gone/publish", message),
            ("POST", "queues/HOST/new/get", get),
            ("POST", "queues/HOST/backlog.quorum/get", {**get, "encoding": "base64", "truncate": 10}),
            ("POST", "queues/HOST/listed/get", get),
            ("POST", "queues/HOST/gone/get", get),
            ("DELETE", "queues/HOST/new?if-empty=true", None),
            ("DELETE", "queues/HOST/held.classic?if-unused=true", None),
            ("DELETE", "queues/HOST/new/contents", None),
            ("DELETE", "queues/HOST/gone/contents", None),
            ("DELETE", "exchanges/HOST/new?if-unused=true", None),
            ("DELETE", "bindings/HOST/e/events/q/empty/%23", None),
            ("DELETE", "bindings/HOST/e/events/q/empty/invoice.%2A", None),
            ("DELETE", "bindings/HOST/e/new/e/events/%2523", None),
            ("DELETE", "bindings/HOST/e/events/q/empty/a%20b%2F%257E%2525", None),
            ("DELETE", "bindings/HOST/e/events/q/empty/~", None),
            ("DELETE", "bindings/HOST/e/events/q/empty/gone", None),
            ("DELETE", "bindings/HOST/e/events/q/gone/gone", None),
            ("GET", "bindings/HOST/e/events/q/empty", None),
            ("DELETE", "queues/HOST/new", None),
            ("DELETE", "queues/HOST/new", None),
            ("DELETE", "exchanges/HOST/new", None),
            ("DELETE", "exchanges/HOST/new", None),
            ("PUT", "policies/HOST/new", policy),
            ("PUT", "policies/HOST/new", {**policy, "priority": 2, "apply-to": "classic_queues"}),
            ("PUT", "policies/HOST/bad", {**policy, "definition": {"none": 1}}),
            ("PUT", "policies/HOST/bad", {**policy, "definition": []}),
            ("PUT", "policies/HOST/bad", {**policy, "pattern": "("}),
            ("PUT", "policies/gone/new", policy),
            ("DELETE", "policies/HOST/new", None),
            ("DELETE", "policies/HOST/new", None),
            ("PUT", "operator-policies/HOST/new", policy),
            ("DELETE", "operator-policies/HOST/new", None),
            ("PUT", "users/USER-new", {"password": "secret", "tags": ["monitoring"]}),
            ("PUT", "users/USER-new", {"tags": "management, policymaker"}),
            ("GET", "users/USER-new", None),
            ("PUT", "permissions/HOST/USER-new", everything),
            ("PUT", "permissions/HOST/USER-new", everything),
            ("PUT", "permissions/HOST/gone", everything),
            ("PUT", "permissions/gone/USER-new", everything),
            ("PUT", "permissions/HOST/USER-new", {**everything, "read": "("}),
            ("DELETE", "permissions/HOST/USER-new", None),
            ("DELETE", "permissions/HOST/USER-new", None),
            ("PUT", "topic-permissions/HOST/USER-new", {"exchange": "events", "write": "a", "read": "b"}),
            ("DELETE", "topic-permissions/HOST/USER-new/events", None),
            ("DELETE", "topic-permissions/HOST/USER-new", None),
            ("PUT", "user-limits/USER-new/max-connections", {"value": 1}),
            ("PUT", "user-limits/USER-new/none", {"value": 1}),
            ("DELETE", "user-limits/USER-new/max-connections", None),
            ("PUT", "vhost-limits/HOST/max-connections", {"value": 10}),
            ("DELETE", "vhost-limits/HOST/max-connections", None),
            ("PUT", "global-parameters/compared", {"value": []}),
            ("DELETE", "global-parameters/compared", None),
            ("DELETE", "global-parameters/compared", None),
            ("POST", "users/bulk-delete", {"users": [USER + "-new", "gone"]}),
            ("DELETE", "users/USER-new", None),
            ("POST", "definitions/HOST", {
                "queues": [{"name": "imported", "durable": True, "auto_delete": False, "arguments": []}],
                "exchanges": [{"name": "imported", "type": "direct", "durable": True, "auto_delete": False,
                               "arguments": []}],
                "bindings": [{"source": "imported", "destination": "imported", "destination_type": "queue",
                              "routing_key": "", "arguments": []}]}),
            ("GET", "bindings/HOST/e/imported/q/imported", None),
            ("PUT", "vhosts/quorum", {}),
            ("PUT", "vhosts/quorum", {"description": "again"}),
            ("PUT", "queues/quorum/status", {"durable": True}),
            ("GET", "queues/quorum/status?columns=name,vhost", None),
            ("GET", "queues/quorum/status/bindings", None),
            ("GET", "queues/quorum?columns=name,vhost", None),
            ("POST", "queues/quorum/status/get", get),
            ("DELETE", "queues/quorum/status/contents", None),
            ("DELETE", "queues/quorum/status", None),
            ("POST", "vhosts/quorum/deletion/protection", {}),
            ("DELETE", "vhosts/quorum", None),
            ("DELETE", "vhosts/quorum/deletion/protection", None),
            ("DELETE", "vhosts/quorum", None),
            ("DELETE", "vhosts/quorum", None),
            ("DELETE", "connections/gone", None),
            ("DELETE", "connections/username/USER", None),
        ]
        answers = {}
        for method, template, body in requests:
            name = f"{method} {template}"
            repeats = sum(known.startswith(name + " #") or known == name for known in answers)
            answers[f"{name} #{repeats + 1}" if repeats else name] = self.http.request(method, expand(template), body)
        return answers


def expand(template, names=()):
    for word, name in {"HOST": HOST, "USER": USER, "ODD": ODD, **dict(names)}.items():
        template = template.replace(word, path(name))
    return template.replace("^", "%5E")
