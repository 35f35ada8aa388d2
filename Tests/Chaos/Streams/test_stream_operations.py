"""Streams and replays in the console, and a replay whose node fails."""
import json
import subprocess
import uuid

from broker import x
from channels import numbered, publish_in_transaction
from local_cluster import NODES, OFFSET, ask, connect, exchange, run, wait_for
from single import BINARY

pytest_plugins = ["browsing"]


def declare(create_object, **arguments):
    name = f"operated-{uuid.uuid4().hex[:8]}"
    create_object(f"queues/%2F/{name}", {"arguments": x(**arguments)})
    return name


def fill(name, count):
    with connect(2) as connection:
        publish_in_transaction(connection, name, numbered(0, count))


def test_the_console_shows_a_stream_and_replays_a_history(queue, create_object, page):
    stream = declare(create_object, queue_type="stream")
    fill(stream, 150)
    assert exchange(1, f"warren/streams/%2F/{stream}/offsets/billing", b'{"offset": 99}', "PUT")[0] == 204
    create_object(f"policies/%2F/{queue}", {"pattern": f"^{queue}$", "definition": {"history-max-age": "1h"}})
    wait_for(lambda: "history" in ask(f"queues/%2F/{queue}"))
    fill(queue, 3)
    with connect(2) as connection:
        channel = connection.channel()
        assert [channel.basic_get(queue, auto_ack=True)[2] for _ in range(3)] == [b"0", b"1", b"2"]
        channel.basic_qos(prefetch_count=10)
        channel.basic_consume(stream, lambda *_: None, arguments={"x-stream-offset": "first"})

        page.log_in(1, f"queues/%2F/{stream}")
        page.until(lambda: page.column("Consumers", "Lag") == ["140"])
    assert page.rows("Stored offsets") == [{"Name": "billing", "Lag": "50", "Offset": "99"}]
    assert "Delete" in page.text(".actions") and not {"Purge", "Move", "View"} & set(page.text(".actions").split())
    page.fill("Read messages", offset="128")
    page.press("Read", "Read messages")
    page.until(lambda: page.column("Messages", "Body") == [str(number) for number in range(128, 148)])
    page.press("Later messages")
    page.until(lambda: page.column("Messages", "Offset") == ["148", "149"])

    page.go(f"queues/%2F/{queue}")
    page.until(lambda: "Acknowledged messages 3 " in " ".join(page.text().split()))
    page.script("document.querySelector('[name=since]').value = '2020-01-01T00:00'")
    answer = page.send("Replay messages")
    assert answer.startswith(f"Replayed 3 messages to {queue}") and "The history starts later" in answer
    wait_for(lambda: ask(f"queues/%2F/{queue}")["messages_ready"] == 3)
    assert page.errors() == []


def test_a_replay_continues_when_its_node_is_killed(create_object):
    stream = declare(create_object, queue_type="stream")
    small = declare(create_object, max_length=1500, overflow="reject-publish")
    fill(stream, 2500)
    nodes = ",".join(f"127.0.0.1:{15671 + node + OFFSET}" for node in NODES)
    command = [BINARY, "queue", "replay", stream, "--since", "1h", "--to", small, "--node", nodes, "--format", "json"]
    received = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            # The destination is full in the middle of a batch, which the next node has to send again.
            assert any("is full" in line for line in process.stderr)
            run("Cluster/node", 1, "kill")
            with connect(2) as connection:
                channel = connection.channel()
                channel.basic_consume(small, lambda *delivery: received.append(int(delivery[3])), auto_ack=True)
                wait_for(lambda: connection.process_data_events(0.05) or len(received) >= 2500, 60)
                output, errors = process.communicate(timeout=60)
                assert process.returncode == 0, errors
                connection.process_data_events(0.2)
        finally:
            process.kill()
    assert sorted(received) == list(range(2500))
    assert json.loads(output)["left"] == 0
