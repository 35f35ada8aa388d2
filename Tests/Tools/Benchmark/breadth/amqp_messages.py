"""AMQP 0-9-1: what happens to the messages of one queue."""
import struct

from pika import spec

from .pipelines import BODY, QUORUM, encode, make_bodies, publication, publications
from .scenarios import scenario
from .stage import Stage, expect

TO_DEAD = QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


@scenario(2_000, {"publish": "N messages with confirms", "consume": "N messages without acknowledgements",
                  "purge": "a queue of N messages", "delete-backlog": "delete a queue of N messages"})
def backlog(stage: Stage, size: int) -> None:
    client, messages = stage.amqp(), publications(bodies := make_bodies(size), "q")
    client.declare("q")
    for name, method in ("purge", spec.Queue.Purge(0, "q")), ("delete-backlog", spec.Queue.Delete(0, "q")):
        with stage.timed("publish"):
            client.publish(messages)
        with stage.timed(name):
            answer = client.ask(method)
        expect(struct.unpack(">I", answer), (size,), "the removed messages")
    client.declare("q")
    client.publish(messages)
    with stage.timed("consume"):
        frames = client.consume("q", size)
    expect(BODY.findall(frames), bodies)


@scenario(30, {"many-headers": "publish and consume 500 messages of N headers, per header"})
def many_headers(stage: Stage, size: int) -> None:
    client, headers = stage.amqp(), {f"header-{number}": f"value-{number}" for number in range(size)}
    client.declare("q")
    messages = publications(bodies := make_bodies(500), "q", headers=headers)
    with stage.timed("many-headers", 500 * size):
        client.publish(messages)
        frames = client.consume("q", 500)
    expect((BODY.findall(frames), frames.count(b"value-")), (bodies, 500 * size))


@scenario(2_000, {"priorities": "publish and consume N messages of 20 priorities in a classic queue"})
def priorities(stage: Stage, size: int) -> None:
    client, ranked = stage.amqp(), [(number * 7 % 20, body) for number, body in enumerate(make_bodies(size))]
    client.declare("q", {"x-queue-type": "classic", "x-max-priority": 20})
    messages = [publication(body, "q", priority=priority) for priority, body in ranked]
    with stage.timed("priorities"):
        client.publish(messages)
        frames = client.consume("q", size)
    expect(BODY.findall(frames), [body for _, body in sorted(ranked, key=lambda pair: -pair[0])])


@scenario(2_000, {"expiry": "publish N messages with their own TTLs of 1 to 5 ms, until all are gone",
                  "length-limit": "publish N messages to a queue that keeps the last tenth"})
def dropped(stage: Stage, size: int) -> None:
    client, bodies = stage.amqp(), make_bodies(size)
    client.declare("q")
    messages = [publication(body, "q", expiration=str(1 + number % 5)) for number, body in enumerate(bodies)]
    with stage.timed("expiry"):
        client.publish(messages)
        client.await_depth("q", 0)
    client.declare("short", QUORUM | {"x-max-length": size // 10})
    messages = publications(bodies, "short")
    with stage.timed("length-limit"):
        client.publish(messages)
    expect(client.take("short"), bodies[-size // 10:])


@scenario(3_000, {"dead-letter-expiry": "publish N messages with a TTL of 1 ms, until all are dead letters"})
def expired_letters(stage: Stage, size: int) -> None:
    client, messages = stage.amqp(), publications(bodies := make_bodies(size), "q")
    client.declare("dead")
    client.declare("q", TO_DEAD | {"x-message-ttl": 1})
    with stage.timed("dead-letter-expiry"):
        client.publish(messages)
        client.await_depth("dead", size)
    frames = client.consume("dead", size)
    expect((BODY.findall(frames), frames.count(b"x-first-death-reasonS\0\0\0\7expired")), (bodies, size))


@scenario(500, {"requeue": "one nack returns N messages, until they are back",
                "dead-letter-reject": "reject N messages singly, the newest first, until all are dead letters"})
def refused(stage: Stage, size: int) -> None:
    client = stage.amqp()
    client.declare("dead")
    bodies = client.fill("q", size, TO_DEAD)
    client.ask(spec.Basic.Qos(prefetch_count=size))
    client.consume("q", size, no_ack=False)
    with stage.timed("requeue"):
        frames = client.deliveries(encode(spec.Basic.Nack(size, multiple=True, requeue=True)), size)
    expect(sorted(BODY.findall(frames)), bodies)
    rejections = [encode(spec.Basic.Reject(tag, requeue=False)) for tag in range(2 * size, size, -1)]
    with stage.timed("dead-letter-reject"):
        client.send(*rejections)
        client.await_depth("dead", size)
    expect(sorted(client.take("dead")), bodies)


@scenario(2_000, {"delay": "publish and consume N messages with delays of 1 to 5 ms"}, warren_only=True)
def delayed(stage: Stage, size: int) -> None:
    client, bodies = stage.amqp(), make_bodies(size)
    client.declare("q")
    messages = [publication(body, "q", headers={"x-delay": 1 + number % 5}) for number, body in enumerate(bodies)]
    with stage.timed("delay"):
        client.publish(messages)
        frames = client.consume("q", size)
    expect(sorted(BODY.findall(frames)), bodies)


@scenario(30, {"transaction": "one commit of 10 N messages, per message", "basic-get": "N pipelined gets"})
def transaction(stage: Stage, size: int) -> None:
    client, messages = stage.amqp(), publications(bodies := make_bodies(10 * size), "q")
    client.declare("q")
    client.ask(spec.Tx.Select())
    with stage.timed("transaction", len(messages)):
        client.send(*messages)
        client.ask(spec.Tx.Commit())
    client, gets = stage.amqp(), encode(spec.Basic.Get(0, "q", no_ack=True)) * size
    with stage.timed("basic-get"):
        frames = client.deliveries(gets, size)
    expect(BODY.findall(frames) + client.take("q"), bodies)


@scenario(50, {"channels": "connect and open N channels", "consumers": "start a consumer on each of N channels",
               "many-consumers": "2,000 messages to N consumers of one queue, per message",
               "cancel": "cancel N consumers"})
def consumers(stage: Stage, size: int) -> None:
    publisher, messages = stage.amqp(), publications(bodies := make_bodies(2_000), "q")
    publisher.declare("q")
    with stage.timed("channels"):
        client = stage.amqp(size)
    starts, cancels = ([encode(method, channel + 1) for channel in range(size)]
                       for method in (spec.Basic.Consume(0, "q", "tag", no_ack=True), spec.Basic.Cancel("tag")))
    with stage.timed("consumers"):
        client.call(starts, (60, 21))
    expect(publisher.counts("q"), (0, size))
    with stage.timed("many-consumers", len(messages)):
        publisher.publish(messages)
        frames = client.deliveries(b"", len(messages))
    expect(sorted(BODY.findall(frames)), bodies)
    with stage.timed("cancel"):
        client.call(cancels, (60, 31))
    expect(publisher.counts("q"), (0, 0))
