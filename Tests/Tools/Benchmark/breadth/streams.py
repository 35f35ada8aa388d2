"""Streams, through the stream protocol and through the other interfaces."""
import struct

import stream_wire
from pika import spec
from stream_wire import StreamWire, entry, offset_spec, text

from .pipelines import BODY, collect, encode, make_bodies, publication, publications, wait_for
from .scenarios import scenario
from .stage import Stage, expect

OK, BATCH, SEEKS = 1, 100, 20
# The head of an AMQP 1.0 data section of 100 bytes.
DATA_SECTION = b"\x00\x53\x75\xa0\x64"


def new_stream(stage: Stage) -> StreamWire:
    client = stage.connect(StreamWire, "stream")
    expect((client.log_in(), client.create("s", {"queue-leader-locator": "client-local"})), (OK, OK))
    return client


@scenario(5_000, {"stream-publish": "N messages in batches of 100", "stream-read": "N messages from the first",
                  "stream-seek": "subscribe at an offset among N, per subscription",
                  "console-stream": "the page of that stream, per page",
                  "cli-stream-read": "`warren stream read` of a tenth, per message"})
def stream_log(stage: Stage, size: int) -> None:
    client, bodies = new_stream(stage), make_bodies(size)
    expect(client.declare_publisher(0, "s"), OK)
    entries = [struct.pack(">Q", number) + entry(DATA_SECTION + body) for number, body in enumerate(bodies)]
    batches = b"".join(stream_wire.frame(stream_wire.PUBLISH, struct.pack(">BI", 0, BATCH) + b"".join(
        entries[first:first + BATCH])) for first in range(0, size, BATCH))
    with stage.timed("stream-publish"):
        client.write(batches)
        confirmed = client.confirms(size)
    expect(sorted(confirmed), list(range(size)))
    subscribe = struct.pack(">IB", 0, 0) + text("s") + stream_wire.FIRST + struct.pack(">HI", 10_000, 0)
    for _ in stage.rounds():
        (reader := stage.connect(StreamWire, "stream")).log_in()
        with stage.timed("stream-read"):
            frames = collect(reader.stream, stream_wire.frame(stream_wire.SUBSCRIBE, subscribe), size)
        expect(BODY.findall(frames), bodies)
    for number, offset in enumerate(range(7, size, size // SEEKS)):
        with stage.timed("stream-seek", 1):
            client.subscribe(number, "s", offset_spec(offset), credit=1)
            _, content = client.expect(stream_wire.DELIVER)
        chunk = stream_wire.chunk(content)
        expect(chunk.entries[offset - chunk.offset], DATA_SECTION + bodies[offset])
    if stage.is_warren:
        *_, page = stage.read("console-stream", "queues/%2F/s", "queues/%2F/s/why",
                              f"warren/streams/%2F/s/messages?offset={size // 2}&truncate=200", items=1)
        expect(page["messages"][0]["payload"].encode(), bodies[size // 2])
        output = stage.repeat("cli-stream-read", lambda: stage.command(
            "stream", "read", "s", "--from", "first", "--count", size // 10, "--format", "json"), size // 10)
        expect(BODY.findall(output.encode()), bodies[:size // 10])


@scenario(100, {"stream-offsets": "store the offsets of N consumers, and query each"})
def stream_offsets(stage: Stage, size: int) -> None:
    client, names = new_stream(stage), [text(f"consumer-{number}") + text("s") for number in range(size)]
    stage.amqp().publish(publications(make_bodies(size), "s"))
    with stage.timed("stream-offsets"):
        for offset, name in enumerate(names):
            client.send(stream_wire.STORE_OFFSET, name + struct.pack(">Q", offset))
        # Storing has no answer.
        wait_for(lambda: client.request(stream_wire.QUERY_OFFSET, names[-1])[0] == OK, what="the last offset")
        answers = [client.request(stream_wire.QUERY_OFFSET, name) for name in names]
    expect(answers, [(OK, struct.pack(">Q", offset)) for offset in range(size)])


@scenario(2_000, {"stream-amqp": "read N messages with AMQP 0-9-1",
                  "stream-filter": "the same with a filter that passes one run of 20, per message in the stream"})
def stream_filter(stage: Stage, size: int) -> None:
    client, bodies = stage.amqp(), make_bodies(size)
    client.declare("s", {"x-queue-type": "stream"})
    client.publish([publication(body, "s", headers={"x-stream-filter-value": f"label-{number // 20}"})
                    for number, body in enumerate(bodies)])
    last_run = {"x-stream-filter": f"label-{size // 20 - 1}"}
    for operation, arguments, expected in ("stream-amqp", {}, bodies), ("stream-filter", last_run, bodies[-20:]):
        for _ in stage.rounds() if not arguments or stage.has_features_of(3, 13) else []:
            (reader := stage.amqp()).ask(spec.Basic.Qos(prefetch_count=size))
            start = encode(spec.Basic.Consume(0, "s", arguments={"x-stream-offset": "first"} | arguments))
            with stage.timed(operation):
                frames = collect(reader.socket, start, 1, bodies[-1])
            # RabbitMQ filters whole chunks.
            expect(BODY.findall(frames)[0 if stage.is_warren else -len(expected):], expected)
