"""The HTTP API and the console's pages, and the commands that list the same things."""
import json
import re
from typing import Any

from pika import spec

from ..clusters import listener_port
from .pipelines import QUORUM, encode, make_bodies, wait_for
from .scenarios import scenario
from .stage import Stage, expect

# The requests of the console's pages, from Sources/Server/CConsoleFiles/Files.
FIRST_PAGE = "page=1&page_size=50&name=&use_regex=false&sort=name&sort_reverse=false"
BUSIEST = ("queues?page=1&page_size=10&sort=message_stats.publish_details.rate&sort_reverse=true"
           "&columns=name,vhost,messages,counts_stale,message_stats")
CONNECTIONS = ("connections?columns=name,user_provided_name,peer_host,peer_port,node,user,vhost,state,ssl,protocol,"
               "channels,recv_oct,send_oct")


def names(items: list[dict[str, Any]], member: str = "name") -> list[str]:
    return sorted(item[member] for item in items)


@scenario(10, {"http-get": "one request for N messages", "http-publish": "N requests"})
def http_messages(stage: Stage, size: int) -> None:
    stage.amqp().declare("q")
    bodies = [body.decode() for body in make_bodies(size)]
    requests = [json.dumps({"routing_key": "q", "payload": body, "payload_encoding": "string",
                            "properties": {"delivery_mode": 2}}).encode() for body in bodies]
    get = json.dumps({"count": size, "ackmode": "ack_requeue_false", "encoding": "auto"}).encode()
    for _ in stage.rounds():
        with stage.timed("http-publish"):
            answers = [stage.http("api/exchanges/%2F/amq.default/publish", "POST", request) for request in requests]
        expect([json.loads(answer)["routed"] for answer in answers], [True] * size)
        with stage.timed("http-get"):
            answer = stage.http("api/queues/%2F/q/get", "POST", get)
        expect([message["payload"] for message in json.loads(answer)], bodies)


@scenario(50, {
    "declare-queues": "N queues without a type, with names of 200 bytes, on one channel",
    "http-queues": "list them", "http-queue-columns": "list them with `columns=name,messages`",
    "http-metrics": "`/metrics`", "http-metrics-objects": "`/metrics/per-object`",
    "http-policy": "set a policy, until the list shows it on all", "console-overview": "the overview",
    "console-queues": "the first page of queues", "cli-queues": "`warren queue list`",
    "delete-queues": "delete them on one channel"})
def many_queues(stage: Stage, size: int) -> None:
    client, queues = stage.amqp(), [f"q{number:0199}" for number in range(size)]
    declarations = [encode(spec.Queue.Declare(0, queue, durable=True)) for queue in queues]
    with stage.timed("declare-queues"):
        client.call(declarations, (50, 11))
    for operation, path in ("http-queues", "queues"), ("http-queue-columns", "queues?columns=name,messages"):
        expect(names(stage.read(operation, path)[0]), queues)
    port = 0 if stage.is_warren else listener_port(stage.node, "prometheus")
    text = stage.repeat("http-metrics", lambda: stage.http("metrics", port=port))
    expect(re.findall(rb"(?m)^rabbitmq_queues (\d+)", text), [b"%d" % size])
    text = stage.repeat("http-metrics-objects", lambda: stage.http("metrics/per-object", port=port))
    expect(sorted({*re.findall(r'queue="(q\d+)"', text.decode())}), queues)
    overview, nodes, busiest = stage.read("console-overview", "overview", "nodes", BUSIEST)
    expect((overview["object_totals"]["queues"], len(nodes), len(busiest["items"])), (size, 3, 10))
    expect(names(stage.read("console-queues", f"queues?{FIRST_PAGE}&diagnosis=true")[0]["items"]), queues[:50])
    output = stage.repeat("cli-queues", lambda: stage.command("queue", "list"))
    expect(re.findall(r"q\d{199}", output), queues)
    with stage.timed("http-policy"):
        stage.node.put("policies/%2F/short", {"pattern": "^q[0-9]+$", "definition": {"max-length": 10}})
        wait_for(lambda: stage.http("api/queues?columns=policy").count(b'"short"') == size, what="the policy")
    deletions = [encode(spec.Queue.Delete(0, queue)) for queue in queues]
    with stage.timed("delete-queues"):
        client.call(deletions, (50, 41))
    expect(stage.node.get("queues"), [])


@scenario(50, {"http-import": "definitions of N exchanges, each bound to one hub", "http-export": "export them",
               "http-bindings": "list the bindings", "console-exchange": "the hub's page",
               "cli-bindings": "`warren binding list`", "http-delete-exchange": "delete the hub"})
def definitions(stage: Stage, size: int) -> None:
    spokes, hub = [f"spoke-{number:05}" for number in range(size)], "exchanges/%2F/hub"
    document = json.dumps({
        "exchanges": [{"vhost": "/", "name": name, "type": "topic", "durable": True, "auto_delete": False,
                       "arguments": {}} for name in ["hub", *spokes]],
        "bindings": [{"vhost": "/", "source": "hub", "destination": name, "destination_type": "exchange",
                      "routing_key": f"k{number}.#", "arguments": {}} for number, name in enumerate(spokes)]}).encode()
    with stage.timed("http-import"):
        stage.http("api/definitions", "POST", document)
    expect(names(stage.read("http-export", "definitions")[0]["bindings"], "destination"), spokes)
    expect(names(stage.read("http-bindings", "bindings")[0], "destination"), spokes)
    _, outgoing, _ = stage.read("console-exchange", hub, f"{hub}/bindings/source", f"{hub}/bindings/destination")
    expect(names(outgoing, "destination"), spokes)
    output = stage.repeat("cli-bindings", lambda: stage.command("binding", "list"))
    expect(sorted(re.findall(r"spoke-\d+", output)), spokes)
    with stage.timed("http-delete-exchange"):
        stage.node.delete(hub)
    expect(stage.node.get("bindings"), [])


@scenario(20, {"connections": "open N connections in turn, each with a consumer",
               "console-clients": "their lists of connections, channels and consumers"})
def many_clients(stage: Stage, size: int) -> None:
    stage.node.put("queues/%2F/q", {"durable": True, "arguments": QUORUM})
    with stage.timed("connections"):
        for _ in range(size):
            stage.amqp().ask(spec.Basic.Consume(0, "q"))
    paths = CONNECTIONS, "channels", "consumers"
    # RabbitMQ's lists lag.
    wait_for(lambda: all(len(stage.node.get(path)) == size for path in paths), what="complete lists")
    expect([*map(len, stage.read("console-clients", *paths))], [size] * 3)
