"""Checks the manual's tables of operations, permissions and tags, over AMQP and over HTTP."""
import contextlib
import itertools
import json
import pathlib
import uuid
from typing import NamedTuple

import pika
import pytest
from broker import Management, differs, outcome, path, wait_for, x
from pika.exceptions import AMQPError

PAGE = pathlib.Path(__file__).parents[2] / "docs/reference/permissions.md"
RIGHTS = ("configure", "write", "read")


def unique_name(kind):
    return f"{kind.replace(' ', '-')}-{uuid.uuid4().hex[:8]}"


class OperationObjects:
    """The objects that an operation uses. `make` declares one and returns its name. `new` only returns the name."""

    def __init__(self, channel, vhost):
        self.channel, self.vhost, self.names = channel, vhost, {"default exchange": "amq.default"}

    def new(self, kind):
        return self.names.setdefault(kind, unique_name(kind))

    def make(self, kind):
        """Declares the object of this kind, and returns its name. Repeating the call changes nothing."""
        if "queue" in kind:
            self.channel.queue_declare(self.new(kind), durable=True, arguments=x(queue_type="quorum"))
        elif kind == "stream":
            self.channel.queue_declare(self.new(kind), durable=True, arguments=x(queue_type="stream"))
        else:
            self.channel.exchange_declare(self.new(kind), "topic" if "topic" in kind else "fanout", durable=True)
        return self.new(kind)

    def at(self, *parts):
        """Returns a path of the HTTP API, with the virtual host after the first part."""
        return path(parts[0], self.vhost, *parts[1:])


class Operation(NamedTuple):
    name: str
    #: Maps each permission to the resource that needs it. `write key` and `read key` are topic permissions.
    needs: dict
    #: Performs the operation over AMQP, given a channel and the objects to use.
    amqp: object = None
    #: Returns the HTTP request's method, path and body, given the objects to use.
    http: object = None
    #: A setup step that a user with all permissions runs over AMQP.
    before: object = None
    #: Whether any one of the permissions is enough.
    any: bool = False
    #: The `differs` mark of an operation that only Warren has.
    differs: object = None

    def cell(self, right):
        resource = self.needs.get(right, "")
        if f"{right} key" in self.needs:
            resource += " and key"
        return f"({resource})" if self.any else resource

    @property
    def line(self):
        """The operation's row in the manual's table."""
        protocols = ", ".join(protocol.upper() for protocol in ("amqp", "http") if getattr(self, protocol))
        return f"| {' | '.join([self.name, *map(self.cell, RIGHTS), protocols])} |".replace("  ", " ")


def declare_queue(**arguments):
    """Returns the AMQP and HTTP forms of the declaration. Each argument names the kind of object that it refers to."""
    def named(stage):
        return x(**{name: stage.new(kind) for name, kind in arguments.items()})

    return (lambda c, s: c.queue_declare(s.new("queue"), durable=True, arguments=named(s)),
            lambda s: ("PUT", s.at("queues", s.new("queue")), {"durable": True, "arguments": named(s)}))


def declare_exchange(**arguments):
    def named(stage):
        return {name.replace("_", "-"): stage.new(kind) for name, kind in arguments.items()}

    return (lambda c, s: c.exchange_declare(s.new("exchange"), "direct", durable=True, arguments=named(s)),
            lambda s: ("PUT", s.at("exchanges", s.new("exchange")),
                       {"type": "direct", "durable": True, "arguments": named(s)}))


def bind(kind, source):
    method = "queue_bind" if kind == "queue" else "exchange_bind"
    return (lambda c, s: getattr(c, method)(s.make(kind), s.make(source), "b"),
            lambda s: ("POST", s.at("bindings", "e", s.make(source), kind[0], s.make(kind)), {"routing_key": "b"}))


def unbind(kind, source):
    method = "queue_unbind" if kind == "queue" else "exchange_unbind"
    return (lambda c, s: getattr(c, method)(s.make(kind), s.make(source), "b"),
            lambda s: ("DELETE", s.at("bindings", "e", s.make(source), kind[0], s.make(kind), "b")),
            bind(kind, source)[0])


def publish(exchange, key="b", **headers):
    def name(stage):
        return "" if exchange == "default exchange" else stage.make(exchange)

    return (lambda c, s: c.basic_publish(name(s), key, b"x", pika.BasicProperties(headers=headers)),
            lambda s: ("POST", s.at("exchanges", name(s) or "amq.default", "publish"),
                       {"routing_key": key, "payload": "x", "payload_encoding": "string",
                        "properties": {"headers": headers}}))


WITH_DLX = declare_queue(dead_letter_exchange="dead letter exchange")
ALTERNATE = declare_exchange(alternate_exchange="alternate exchange")
PEEK = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
PARKING_DIFFERENCE = differs(
    "a message over the delivery limit is parked if there is no dead letter exchange", rabbitmq=405, warren=None)
OWN_ROUTES = differs("the HTTP API can read, truncate and replay streams", rabbitmq=405, warren=None)


def of_stream(method, *parts, body=None):
    return lambda s: (method, "warren/" + s.at("streams", s.make("stream"), *parts), body)


OPERATIONS = [
    Operation("declare a queue", {"configure": "queue"}, *declare_queue()),
    Operation("declare a queue with a dead letter exchange",
              {"configure": "queue", "write": "dead letter exchange", "read": "queue"}, *WITH_DLX),
    Operation("redeclare such a queue", {"configure": "queue"}, *WITH_DLX, WITH_DLX[0]),
    Operation("declare a queue passively", dict.fromkeys(RIGHTS, "queue"),
              lambda c, s: c.queue_declare(s.make("queue"), passive=True), any=True),
    Operation("delete a queue", {"configure": "queue"},
              lambda c, s: c.queue_delete(s.make("queue")), lambda s: ("DELETE", s.at("queues", s.make("queue")))),
    Operation("declare an exchange", {"configure": "exchange"}, *declare_exchange()),
    Operation("declare an exchange with an alternate exchange",
              {"configure": "exchange", "write": "alternate exchange", "read": "exchange"}, *ALTERNATE),
    Operation("redeclare such an exchange", {"configure": "exchange"}, *ALTERNATE, ALTERNATE[0]),
    Operation("declare an exchange passively", dict.fromkeys(RIGHTS, "exchange"),
              lambda c, s: c.exchange_declare(s.make("exchange"), passive=True), any=True),
    Operation("delete an exchange", {"configure": "exchange"},
              lambda c, s: c.exchange_delete(s.make("exchange")),
              lambda s: ("DELETE", s.at("exchanges", s.make("exchange")))),
    Operation("bind a queue", {"write": "queue", "read": "exchange"}, *bind("queue", "exchange")),
    Operation("bind a queue to a topic exchange", {"write": "queue", "read": "topic exchange", "read key": "b"},
              *bind("queue", "topic exchange")),
    Operation("unbind a queue", {"write": "queue", "read": "exchange"}, *unbind("queue", "exchange")),
    Operation("unbind a queue from a topic exchange", {"write": "queue", "read": "topic exchange", "read key": "b"},
              *unbind("queue", "topic exchange")),
    Operation("bind an exchange to another", {"write": "exchange", "read": "other exchange"},
              *bind("exchange", "other exchange")),
    Operation("unbind an exchange from another", {"write": "exchange", "read": "other exchange"},
              *unbind("exchange", "other exchange")),
    Operation("publish to an exchange", {"write": "exchange"}, *publish("exchange")),
    Operation("publish to the default exchange", {"write": "default exchange"}, *publish("default exchange")),
    Operation("publish to a topic exchange", {"write": "topic exchange", "write key": "b"},
              *publish("topic exchange")),
    Operation("publish to a topic exchange with `CC`", {"write": "topic exchange", "write key": "b"},
              *publish("topic exchange", "a", CC=["b"])),
    Operation("publish to a topic exchange with `BCC`", {"write": "topic exchange", "write key": "b"},
              *publish("topic exchange", "a", BCC=["b"])),
    Operation("get messages", {"read": "queue"}, lambda c, s: c.basic_get(s.make("queue")),
              lambda s: ("POST", s.at("queues", s.make("queue"), "get"), PEEK)),
    Operation("consume", {"read": "queue"}, lambda c, s: c.basic_consume(s.make("queue"), print)),
    Operation("consume direct replies", {},
              lambda c, s: c.basic_consume("amq.rabbitmq.reply-to", print, auto_ack=True)),
    Operation("purge a queue", {"read": "queue"}, lambda c, s: c.queue_purge(s.make("queue")),
              lambda s: ("DELETE", s.at("queues", s.make("queue"), "contents"))),
    Operation("requeue parked messages", {"read": "queue"},
              http=lambda s: ("POST", s.at("queues", s.make("queue"), "dead-letters", "requeue"), {}),
              differs=PARKING_DIFFERENCE),
    Operation("drop parked messages", {"read": "queue"},
              http=lambda s: ("DELETE", s.at("queues", s.make("queue"), "dead-letters")), differs=PARKING_DIFFERENCE),
    Operation("move messages to another queue", {"write": "default exchange", "read": "queue"},
              http=lambda s: (
                  "POST", s.at("queues", s.make("queue"), "messages", "move"), {"destination": s.make("other queue")}),
              differs=differs("the HTTP API can move messages between queues", rabbitmq=405, warren=None)),
    Operation("read a stream or its stored offsets", {"read": "stream"}, http=of_stream("GET", "messages"),
              differs=OWN_ROUTES),
    Operation("list the offsets and publishing IDs of a stream", {"read": "stream"},
              http=lambda s: ("GET", s.at("stream", s.make("stream"), "tracking")), differs=OWN_ROUTES),
    Operation("change a stored offset", {"read": "stream"}, http=of_stream("PUT", "offsets", "a", body={"offset": 0}),
              differs=OWN_ROUTES),
    Operation("truncate a stream", {"configure": "stream"}, http=of_stream("POST", "truncate", body={"offset": "next"}),
              differs=OWN_ROUTES),
    Operation("replay messages", {"write": "other queue", "read": "stream"},
              http=lambda s: ("POST", s.at("queues", s.make("stream"), "replay"),
                              {"since": 0, "destination": s.make("other queue")}), differs=OWN_ROUTES),
]


class Case(NamedTuple):
    """A user who tries an operation over one protocol, with some of the permissions that it needs."""
    operation: Operation
    protocol: str
    rights: frozenset
    #: `ok` if the user has only the needed permissions, `refused` if the user has all but a needed one.
    outcome: str

    def pattern(self, right, resource):
        """Returns the user's pattern for a permission. `resource` is what the operation needs it for, or None."""
        if self.outcome == "ok":
            # The messages with `b` in `CC` or `BCC` have the key `a`.
            return f"^(a|{resource})$" if right in self.rights else "^$"
        return ".*" if right in self.rights or not resource else f"^(?!{resource}$).*"


def operation_cases():
    for operation, protocol in itertools.product(OPERATIONS, ("amqp", "http")):
        if not getattr(operation, protocol):
            continue
        needs = frozenset(operation.needs)
        each = [frozenset([right]) for right in sorted(needs)]
        for rights in each if operation.any else [needs]:
            yield Case(operation, protocol, rights, "ok"), f"only {' and '.join(sorted(rights)) or 'a connection'}"
        for missing in [needs] if operation.any else each:
            yield Case(operation, protocol, needs - missing, "refused"), f"all but {' and '.join(sorted(missing))}"


@pytest.fixture(scope="module")
def vhosts(broker):
    """Two virtual hosts. guest creates them, and so has all permissions in them."""
    if not broker.http:
        pytest.skip("no management API")
    names = [unique_name(kind) for kind in ("home", "abroad")]
    for name in names:
        broker.http.put(path("vhosts", name))
    yield names
    for name in names:
        broker.http.request("DELETE", path("vhosts", name))


@pytest.fixture(scope="module")
def stage_channel(broker, vhosts):
    connection = broker.connect(virtual_host=vhosts[0])
    yield connection.channel()
    connection.close()


def http_outcome(http, *request):
    """Returns `ok`, `refused` or the error status, and the response body."""
    status, body = http.request(*request)
    # RabbitMQ answers 400 to a user who may not publish.
    is_refused = status in (401, 403) or (status == 400 and "ACCESS_REFUSED" in str(body))
    return "refused" if is_refused else "ok" if status < 300 else status, body


@pytest.mark.parametrize("case", [
    pytest.param(case, id=f"{case.operation.name}, {case.protocol}, {who}", marks=case.operation.differs or ())
    for case, who in operation_cases()])
def test_operation_needs_exactly_its_documented_permissions(
        request, case, broker, connect, http, vhosts, stage_channel):
    stage, needs, user = OperationObjects(stage_channel, vhosts[0]), case.operation.needs, unique_name("user")
    resources = {right: resource if "key" in right else stage.new(resource) for right, resource in needs.items()}
    http.put(path("users", user), {"password": "secret", "tags": "management"})
    try:
        http.put(stage.at("permissions", user), {
            right: case.pattern(right, resources.get(right)) for right in RIGHTS})
        if "topic exchange" in needs.values():
            http.put(stage.at("topic-permissions", user), {
                "exchange": stage.make("topic exchange"),
                **{right: case.pattern(f"{right} key", resources.get(f"{right} key")) for right in ("write", "read")}})
        if case.operation.before:
            case.operation.before(stage_channel, stage)
        if case.protocol == "http":
            found = http_outcome(Management(http.address, user, "secret"), *case.operation.http(stage))[0]
        else:
            channel = connect(virtual_host=stage.vhost, credentials=pika.PlainCredentials(user, "secret")).channel()
            channel.confirm_delivery()
            found = outcome(case.operation.amqp, channel, stage)
            found = "refused" if found == 403 else found
        is_supported = broker.is_warren or not case.operation.differs
        assert found == (case.outcome if is_supported else request.getfixturevalue("expected"))
    finally:
        http.request("DELETE", path("users", user))


TAGS = ("management", "policymaker", "monitoring", "administrator")
POLICY = {"pattern": "^nothing$", "definition": {"max-length": 5}, "apply-to": "queues"}
TOPICS = {"exchange": "amq.topic", "write": ".*", "read": ".*"}
ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}


class TagScope(NamedTuple):
    """What each tag may access over HTTP: `all`, the virtual hosts with `permissions`, the user's `own`, or nothing."""
    name: str
    #: The scope of each of `TAGS`, with `-` for no access.
    words: str
    #: Paths to GET, or methods with a path and a body. {vhost}, {user} and {node} exist, and {new} does not.
    requests: list
    #: The `differs` mark of a row whose scopes are different in RabbitMQ.
    differs: object = None

    @property
    def line(self):
        """The scope's row in the manual's table."""
        return f"| {' | '.join([self.name, *self.words.replace('-', '').split(' ')])} |".replace("  ", " ")


MONITORING_DIFFERS = differs(
    "the `monitoring` tag shows the contents of all virtual hosts",
    rabbitmq="permissions permissions permissions all", warren=None)
VHOST_LIMITS_DIFFER = differs(
    "only administrators can set virtual host limits",
    rabbitmq="- permissions - all", warren=None)
CLUSTER_NAME_DIFFERS = differs(
    "only administrators can set the cluster name and tracing",
    rabbitmq="- all - all", warren=None)

TAG_SCOPES = [
    TagScope("see virtual hosts and their limits", "permissions permissions all all", ["vhosts", "vhost-limits"]),
    TagScope("see queues, exchanges, bindings, policies", "permissions permissions all all",
             ["queues", "exchanges", "bindings", "policies", "operator-policies"], MONITORING_DIFFERS),
    TagScope("see the totals in the overview", "permissions permissions all all", ["overview"]),
    TagScope("see connections, channels, consumers", "own own all all", ["connections", "channels", "consumers"]),
    TagScope("see nodes", "- - all all",
             ["nodes", "nodes/{node}", "nodes/{node}/memory", "overview?columns=listeners"]),
    TagScope("see parameters", "- permissions - all", ["parameters"]),
    TagScope("see global parameters", "- all - all", ["global-parameters"]),
    TagScope("see users, their permissions and limits, definitions", "- - - all",
             ["users", "permissions", "topic-permissions", "user-limits", "definitions"]),
    TagScope("set policies", "- permissions - all", [("PUT DELETE", "policies/{vhost}/{new}", POLICY)]),
    TagScope("set global parameters", "- all - all", [("PUT DELETE", "global-parameters/{new}", {"value": 1})]),
    # The cluster name stays unchanged, because other cases check it.
    TagScope("set the cluster's name and traces, also as global parameters", "- - - all",
             [("PUT", "global-parameters/trace_every", {"value": 0})], CLUSTER_NAME_DIFFERS),
    TagScope("set operator policies and limits of virtual hosts", "- - - all", [
        ("PUT DELETE", "operator-policies/{vhost}/{new}", POLICY),
        ("PUT DELETE", "vhost-limits/{vhost}/max-connections", {"value": 1000})]),
    TagScope("set such limits as parameters", "- - - all",
             [("PUT DELETE", "parameters/vhost-limits/{vhost}/limits", {"value": {"max-queues": 1000}})],
             VHOST_LIMITS_DIFFER),
    TagScope("set virtual hosts, users, their permissions and limits, definitions", "- - - all", [
        ("PUT DELETE", "vhosts/{new}", {}),
        ("PUT DELETE", "users/{new}", {"password": "secret", "tags": ""}),
        ("PUT DELETE", "permissions/{vhost}/{user}", ALL_PERMISSIONS),
        ("PUT DELETE", "topic-permissions/{vhost}/{user}", TOPICS),
        ("PUT DELETE", "user-limits/{user}/max-channels", {"value": 1000}),
        ("POST", "definitions", {})]),
    TagScope("test a login", "- - - all", [("POST", "warren/login-test", {"username": "unknown", "password": "x"})]),
    # This row is last, because it closes the connections that the rows above list.
    TagScope("close connections", "own own own all", [("DELETE", "connections/username/{user}", None)]),
]


@pytest.fixture(scope="module")
def users_by_tag(broker, vhosts):
    """A user for each tag, one without tags, and one as the target of changes.

    Each has all permissions in the first virtual host and a connection to it. guest is connected to both.
    """
    http, connections, parameter = broker.http, [], path("global-parameters", unique_name("rights"))
    names = {tag: unique_name(tag or "nobody") for tag in ("", *TAGS, "other")}

    def enter(vhost, user, password):
        connection = broker.connect(virtual_host=vhost, credentials=pika.PlainCredentials(user, password))
        connections.append(connection)
        channel = connection.channel()
        channel.queue_declare("queue", durable=True, arguments=x(queue_type="quorum"))
        channel.basic_consume("queue", print, consumer_tag=f"of {user}")

    for vhost in vhosts:
        enter(vhost, "guest", "guest")
        http.put(path("policies", vhost, "policy"), POLICY)
        http.put(path("operator-policies", vhost, "policy"), POLICY)
        http.put(path("vhost-limits", vhost, "max-queues"), {"value": 1000})
        http.put(path("topic-permissions", vhost, "guest"), TOPICS)
    http.put(parameter, {"value": 1})
    for tag, name in names.items():
        http.put(path("users", name), {"password": "secret", "tags": tag if tag in TAGS else ""})
        http.put(path("permissions", vhosts[0], name), ALL_PERMISSIONS)
        http.put(path("user-limits", name, "max-channels"), {"value": 1000})
        enter(vhosts[0], name, "secret")
    wait_for(lambda: all(
        name in str(http.get(clients)) for clients in ("connections", "channels", "consumers")
        for name in names.values()), what="a list of all clients")
    yield names
    for name in names.values():
        http.request("DELETE", path("users", name))
    http.request("DELETE", parameter)
    for connection in connections:
        with contextlib.suppress(AMQPError):
            connection.close()


def read_scope(http, user, address, home, abroad):
    found, body = http_outcome(http, "GET", address)
    if found != "ok" or not body:
        return "-" if found in ("ok", "refused") else found
    if address == "overview":
        return "permissions" if body["object_totals"]["queues"] == len(http.get(path("queues", home))) else "all"
    texts = [json.dumps(one) for one in (body if isinstance(body, list) else [body])]
    if any(abroad in text or not (home in text or user in text) for text in texts):
        return "all"
    return "own" if all(user in text for text in texts) else "permissions"


def write_scope(http, user, other, home, abroad, guest, method, address, body):
    for word, vhost, whose in (("all", abroad, other), ("permissions", home, other), ("own", home, user)):
        where = address.format(vhost=vhost, user=whose, new=unique_name("new"))
        if method == "DELETE" and body is not None:
            guest.put(where, body)
        found = http_outcome(http, method, where, body if method != "DELETE" else None)[0]
        if "{new}" in address:
            guest.request("DELETE", where)
        # RabbitMQ answers 404 for a virtual host that the user may not access.
        if found not in ("refused", 404):
            return word if found == "ok" else found
    return "-"


def scope_cases():
    for row in TAG_SCOPES:
        for request in row.requests:
            methods, address, body = ("GET", request, None) if isinstance(request, str) else request
            for method in methods.split():
                yield pytest.param(row.words, method, address, body, id=f"{method} {address}", marks=row.differs or ())


@pytest.mark.parametrize("words, method, address, body", scope_cases())
def test_each_tag_has_its_documented_scope(request, broker, http, vhosts, users_by_tag, words, method, address, body):
    if address.startswith("warren/") and not broker.is_warren:
        pytest.skip("RabbitMQ has no such route")
    if request.node.get_closest_marker("differs") and not broker.is_warren:
        words = request.getfixturevalue("expected")
    address, found = address.replace("{node}", path(http.get("overview")["node"])), {}
    for tag in ("", *TAGS):
        visitor = Management(http.address, users_by_tag[tag], "secret")
        found[tag] = (
            read_scope(visitor, users_by_tag[tag], address, *vhosts) if method == "GET" else
            write_scope(visitor, users_by_tag[tag], users_by_tag["other"], *vhosts, http, method, address, body))
    assert found == dict(zip(("", *TAGS), ["-", *words.split()], strict=True))


@pytest.mark.parametrize("rows", [OPERATIONS, TAG_SCOPES], ids=["operations", "tags"])
def test_manual_tables_match_the_tested_rows(rows):
    table = next(part for part in PAGE.read_text().split("\n\n") if rows[0].line in part)
    assert table.splitlines()[2:] == [row.line for row in rows]
