"""AMQP 1.0, MQTT and STOMP."""
import struct

import amqp10_wire
import mqtt_wire
import stomp_wire
from amqp10 import data_message
from mqtt_wire import MQTT, V311
from stomp_wire import Stomp

from .pipelines import BODY, collect, make_bodies, pump
from .scenarios import scenario
from .stage import Stage, expect


def send_transfers(link: amqp10_wire.Link, transfers: list[bytes], answer: amqp10_wire.Composite) -> None:
    """Sends as the link's credit and the session's window allow, until all messages are accepted.

    `answer` is the flow frame with the first credit.
    """
    wire, sent, accepted, credit, window = link.session.wire, 0, 0, 0, 0
    while True:
        if answer.kind == "flow":
            window = (answer.next_incoming_id or 0) + answer.incoming_window
            credit = credit if answer.handle is None else (answer.delivery_count or 0) + answer.link_credit
            limit = max(sent, min(credit, window))
            wire.write(b"".join(transfers[sent:limit]))
            sent = limit
        else:
            expect(answer.kind == "disposition" and answer.state.kind, "accepted", str(answer))
            if (accepted := accepted + (answer.last or answer.first) - answer.first + 1) == len(transfers):
                return
        answer = wire.read()


@scenario(1_000, {"amqp10-send": "N unsettled messages", "amqp10-receive": "N settled messages"})
def amqp10_backlog(stage: Stage, size: int) -> None:
    stage.amqp().declare("q")
    address, bodies = "/queues/q" if stage.has_features_of(4) else "/amq/queue/q", make_bodies(size)
    transfers = [
        amqp10_wire.frame(amqp10_wire.encode(amqp10_wire.composite(
            "transfer", handle=0, delivery_id=number, delivery_tag=b"%d" % number, message_format=0, settled=False))
            + data_message(body).encode()) for number, body in enumerate(bodies)]
    session = stage.connect(amqp10_wire.Wire, "amqp").log_in().begin()
    link = session.attach(amqp10_wire.SENDER, target=amqp10_wire.composite("target", address=address),
                          snd_settle_mode=amqp10_wire.UNSETTLED)
    flow = link.expect("flow", where=lambda flow: flow.link_credit)
    with stage.timed("amqp10-send"):
        send_transfers(link, transfers, flow)
    session = stage.connect(amqp10_wire.Wire, "amqp").log_in().begin()
    link = session.receiver(address, snd_settle_mode=amqp10_wire.SETTLED)
    with stage.timed("amqp10-receive"):
        link.grant(size)
        frames = collect(session.wire.stream, b"", size)
    expect(BODY.findall(frames), bodies)


def mqtt_client(stage: Stage, name: str, clean: bool = True) -> MQTT:
    """Uses MQTT 3.1.1, which every RabbitMQ has."""
    return stage.connect(MQTT, "mqtt").connect(name, version=V311, clean=clean)


def mqtt_publish(stage: Stage, operation: str, messages: list[tuple[str, bytes]], retain: bool = False) -> None:
    """Times the publishing of these topics and payloads at QoS 1."""
    client, ids = mqtt_client(stage, "publisher"), [struct.pack(">H", number + 1) for number in range(len(messages))]
    # The first retained message creates Warren's store.
    client.publish("warm-up", retain=retain)
    packets = b"".join(mqtt_wire.packet(mqtt_wire.PUBLISH, mqtt_wire.string(topic) + id + payload, 2 | retain)
                       for id, (topic, payload) in zip(ids, messages, strict=True))
    with stage.timed(operation, len(messages)):
        answers = pump(client.stream, packets, lambda answers: len(answers) >= 4 * len(messages))
    expect(sorted(answers[start:start + 4] for start in range(0, len(answers), 4)),
           [mqtt_wire.packet(mqtt_wire.PUBACK, id) for id in ids], "the acknowledgements")


@scenario(1_000, {"mqtt-publish": "N messages at QoS 1 for an absent session",
                  "mqtt-resume": "that session returns and acknowledges them"})
def mqtt_session(stage: Stage, size: int) -> None:
    bodies = make_bodies(size)
    mqtt_client(stage, "device", clean=False).subscribe("news/#").disconnect()
    mqtt_publish(stage, "mqtt-publish", [(f"news/{number}", body) for number, body in enumerate(bodies)])
    with stage.timed("mqtt-resume"):
        payloads = mqtt_client(stage, "device", clean=False).payloads(size)
    expect(payloads, bodies)


@scenario(30, {"mqtt-subscribe": "N filters such as `+/42/+/#` in one packet, for a persistent session",
               "mqtt-wildcards": "publish to those N filters, per message"})
def mqtt_filters(stage: Stage, size: int) -> None:
    client, bodies = mqtt_client(stage, "device", clean=False).subscribe("first"), make_bodies(1_000)
    with stage.timed("mqtt-subscribe"):
        client.subscribe(*(f"+/{number}/+/#" for number in range(size)))
    mqtt_publish(stage, "mqtt-wildcards", [(f"a/{number % size}/b/c/d", body) for number, body in enumerate(bodies)])
    expect(client.payloads(len(bodies)), bodies)


@scenario(500, {"mqtt-retain": "retain messages on N topics", "mqtt-retained-all": "subscribe to them with `site/#`",
                "mqtt-retained-one": "find one of them with `site/+/42`, per subscription",
                "console-mqtt": "the MQTT page with them, per page"})
def mqtt_retained(stage: Stage, size: int) -> None:
    bodies = make_bodies(size)
    mqtt_publish(stage, "mqtt-retain", [(f"site/{n}/{n}", body) for n, body in enumerate(bodies)], retain=True)
    expect(mqtt_client(stage, "exact").subscribe("site/7/7").payloads(1), [bodies[7]])
    if not stage.is_warren:
        return  # RabbitMQ finds no retained messages for wildcards.
    for operation, topics, expected in [("mqtt-retained-all", "site/#", bodies),
                                        ("mqtt-retained-one", "site/+/42", [bodies[42]])]:
        for number in stage.rounds():
            client = mqtt_client(stage, f"{operation}-{number}")
            with stage.timed(operation, len(expected)):
                packets = collect(client.stream, mqtt_wire.subscribe_packet(1, [topics], 0, V311), len(expected))
            expect(sorted(BODY.findall(packets)), expected)
    *_, page = stage.read(
        "console-mqtt", "warren/mqtt", "connections?columns=name,node,user,vhost,mqtt",
        "warren/mqtt/%2F/sessions?prefix=&sort=queued_messages&count=50",
        "warren/mqtt/%2F/retained?filter=%23&count=50&truncate=200", items=1)
    expect(len(page["items"]), 50)


@scenario(1_000, {"stomp-send": "N messages with receipts", "stomp-receive": "N messages without acknowledgements"})
def stomp_backlog(stage: Stage, size: int) -> None:
    stage.amqp().declare("q")
    client, bodies = stage.connect(Stomp, "stomp").login(), make_bodies(size)
    sends = b"".join(stomp_wire.encode("SEND", body=body, destination="/amq/queue/q", persistent="true", receipt=number)
                     for number, body in enumerate(bodies))
    with stage.timed("stomp-send"):
        collect(client.stream, sends, size, b"RECEIPT\n")
    with stage.timed("stomp-receive"):
        frames = collect(client.stream, stomp_wire.encode("SUBSCRIBE", destination="/amq/queue/q", id=1), size)
    expect(BODY.findall(frames), bodies)


@scenario(20, {"stomp-subscribe": "N topics on one connection"})
def stomp_topics(stage: Stage, size: int) -> None:
    client, bodies = stage.connect(Stomp, "stomp").login(), make_bodies(size)
    requests = b"".join(stomp_wire.encode("SUBSCRIBE", destination=f"/topic/t.{number}.*", id=number, receipt=number)
                        for number in range(size))
    with stage.timed("stomp-subscribe"):
        collect(client.stream, requests, size, b"RECEIPT\n")
    sends = b"".join(stomp_wire.encode("SEND", body=body, destination=f"/topic/t.{number}.x")
                     for number, body in enumerate(bodies))
    expect(sorted(BODY.findall(collect(client.stream, sends, size))), bodies)
