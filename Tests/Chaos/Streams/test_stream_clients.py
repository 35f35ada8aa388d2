"""A real stream protocol client, rstream, against three nodes."""
import asyncio
import subprocess
import sys
import uuid

import manual
import pytest
import rstream
from cluster_state import leader
from local_cluster import NODES, OFFSET, exchange, run


@pytest.fixture
def stream(cluster):
    name = f"rstream-{uuid.uuid4().hex[:8]}"
    assert exchange(1, f"queues/%2F/{name}", b'{"durable": true, "arguments": {"x-queue-type": "stream"}}', "PUT")[
        0] == 201
    yield name
    run("Cluster/up")
    exchange(1, f"queues/%2F/{name}", method="DELETE")


async def until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.01)


def test_rstream_does_not_notice_that_the_leader_is_killed(stream):
    """The consumer is a single active one, so its group has to survive the failover too."""
    victim = leader(stream)
    ports = [5551 + node + OFFSET for node in NODES if node != victim]
    confirmed, received, activations, closures = [], [], [], []
    login = {"username": "guest", "password": "guest", "on_close_handler": closures.append}

    async def activated(is_active, _):
        activations.append(is_active)
        return rstream.OffsetSpecification(rstream.OffsetType.FIRST, 0)

    async def scenario():
        async with rstream.Producer("127.0.0.1", ports[0], **login) as producer, \
                rstream.Consumer("127.0.0.1", ports[1], **login) as consumer:
            async def send(numbers):
                await producer.send_batch(
                    stream, [b"%d" % number for number in numbers], on_publish_confirm=confirmed.append)

            await consumer.subscribe(
                stream, lambda body, context: received.append((context.offset, int(body))),
                properties={"single-active-consumer": "true", "name": "group"}, consumer_update_listener=activated)
            await send(range(200))
            await until(lambda: len(confirmed) == len(received) == 200)
            await consumer.store_offset(stream, "group", 199)
            assert await consumer.query_offset(stream, "group") == 199
            # These publishes are certain to be unconfirmed when the leader dies.
            run("Cluster/node", victim, "pause")
            await send(range(200, 400))
            run("Cluster/node", victim, "kill")
            await send(range(400, 600))
            await until(lambda: len(confirmed) >= 600 and len(received) >= 600)
            assert await consumer.query_offset(stream, "group") == 199
            assert not closures

    asyncio.run(scenario())
    assert received == [(number, number) for number in range(600)] and activations == [True]
    assert len(confirmed) == 600 and all(each.is_confirmed for each in confirmed)


def test_the_example_of_the_manual_runs(cluster):
    [program] = manual.code_blocks(manual.sections("streams")["The stream protocol"], "python")
    program = program.replace("5552", str(5552 + OFFSET))
    try:
        outputs = [
            subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
            for _ in range(2)]
    finally:
        exchange(1, "queues/%2F/readings", method="DELETE")
    assert [output.stdout.splitlines() for output in outputs] == [
        [f"offset {start + number}: reading {number}" for number in range(3)] for start in (0, 3)]
