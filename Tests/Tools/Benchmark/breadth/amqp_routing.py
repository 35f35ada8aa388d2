"""AMQP 0-9-1: bindings, and routing through each type of exchange."""
from collections.abc import Callable
from dataclasses import dataclass

from pika import spec

from .pipelines import encode, make_bodies, publication, publications
from .scenarios import scenario
from .stage import Stage, expect

MESSAGES = 1_000
# A key, and the arguments of a binding or the headers of a message.
Address = tuple[str, dict[str, object] | None]


@dataclass(frozen=True)
class Shape:
    """The message with a number matches only the binding with that number."""

    name: str
    type: str
    size: int
    title: str
    binding: Callable[[int], Address]
    message: Callable[[int], Address]

    def run(self, stage: Stage, size: int) -> None:
        client, queues, bodies = stage.amqp(), ("even", "odd"), make_bodies(MESSAGES)
        client.ask(spec.Exchange.Declare(0, "x", self.type, durable=True))
        for queue in queues:
            client.declare(queue)
        bindings = [encode(spec.Queue.Bind(0, queues[number % 2], "x", key, arguments=arguments))
                    for number, (key, arguments) in enumerate(map(self.binding, range(size)))]
        with stage.timed(f"bind-{self.name}"):
            client.call(bindings, (50, 21))
        # An odd stride spreads the messages over the bindings, and keeps their parity.
        addresses = (self.message(number * 7 % size) for number in range(MESSAGES))
        messages = [publication(body, key, "x", headers=headers)
                    for body, (key, headers) in zip(bodies, addresses, strict=True)]
        sent = []
        for _ in stage.rounds():
            with stage.timed(f"route-{self.name}", MESSAGES):
                client.publish(messages)
            sent += bodies
        for parity, queue in enumerate(queues):
            expect(client.take(queue), sent[parity::2], f"the messages in {queue}")


def long_key(number: int) -> Address:
    return f"{number:0250}", None


for shape in [
    Shape("direct", "direct", 50, "keys of 250 bytes", long_key, long_key),
    Shape("topic", "topic", 100, "patterns such as `#.k42.*.#`, for keys of 12 words",
          lambda n: (f"#.k{n}.*.#", None), lambda n: (f"a.b.c.d.e.f.k{n}.g.h.i.j.k", None)),
    Shape("header-values", "headers", 50, "pairs such as `region = eu, tenant = 42`",
          lambda n: ("", {"x-match": "all", "region": "eu", "tenant": n}),
          lambda n: ("", {"region": "eu", "tenant": n})),
    Shape("header-names", "headers", 200, "header names such as `tenant42 = true`",
          lambda n: ("", {"x-match": "all", f"tenant{n}": True}), lambda n: ("", {f"tenant{n}": True})),
]:
    scenario(shape.size, {f"route-{shape.name}": f"N {shape.title}, per message",
                          f"bind-{shape.name}": "add those N bindings on one channel"})(shape.run)


@scenario(10, {"route-fanout": "200 messages to N queues without a type, per copy",
               "route-hash": "a consistent hash over those N queues, per message"})
def many_targets(stage: Stage, size: int) -> None:
    client, queues, bodies = stage.amqp(), [f"q{number}" for number in range(size)], make_bodies(MESSAGES)
    client.ask(spec.Exchange.Declare(0, "hash", "x-consistent-hash", durable=True))
    for queue in queues:
        client.declare(queue, {})
        client.ask(*(spec.Queue.Bind(0, queue, exchange, "10") for exchange in ("amq.fanout", "hash")))
    messages = publications(bodies[:200], "", "amq.fanout")
    with stage.timed("route-fanout", 200 * size):
        client.publish(messages)
    expect([client.counts(queue)[0] for queue in queues], [200] * size)
    messages = [publication(body, f"key-{number}", "hash") for number, body in enumerate(bodies)]
    with stage.timed("route-hash", MESSAGES):
        client.publish(messages)
    expect(sum(client.counts(queue)[0] for queue in queues), 200 * size + MESSAGES)
