"""Streams and the histories of queues as an operator sees them: the HTTP API, metrics and the command line."""
import datetime
import json
import signal
import subprocess
import time

import pytest
from broker import Consumer, bodies, is_empty, path, take, wait_for, x
from channels import numbered, publish_in_transaction
from single import BINARY
from scraping import open_page


@pytest.fixture(autouse=True)
def only_warren(broker):
    if not broker.is_warren:
        pytest.skip("RabbitMQ has neither these routes nor the warren command")


@pytest.fixture
def warren(http):
    def run(*arguments, code=0):
        done = subprocess.run(
            [BINARY, *map(str, arguments), "--node", http.address], capture_output=True, text=True, timeout=60)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    return run


@pytest.fixture
def stream(broker, fresh):
    name = fresh("queue")
    broker.stage.queue_declare(name, durable=True, arguments=x(queue_type="stream"))
    return name


@pytest.fixture
def archived_queue(http, queue):
    """A quorum queue that keeps a history."""
    name = queue()
    policy = path("policies", "/", name)
    http.put(policy, {"pattern": f"^{name}$", "definition": {"history-max-age": "1h"}, "apply-to": "queues"})
    wait_for(lambda: "history" in http.get(path("queues", "/", name)), what="a history")
    yield name
    http.request("DELETE", policy)


def stream_route(name, *rest):
    return "warren/" + path("streams", "/", name, *rest)


def metric(http, endpoint, name, stream):
    with open_page(f"http://{http.address}/metrics/{endpoint}") as answer:
        lines = answer.read().decode().splitlines()
    return [float(line.split()[-1]) for line in lines if line.startswith(name + "{") and f'"{stream}"' in line]


def acknowledge(http, channel, name, count):
    """Consumes messages, and returns a time between their acknowledgements and all later ones."""
    end = http.get(stream_route(name, "offsets"))["next_offset"] + count
    take(channel, name, count)
    last = wait_for(lambda: http.get(stream_route(name, "messages") + f"?offset={end - 1}")["messages"])[0]["timestamp"]
    wait_for(lambda: time.time() * 1000 > last + 50)
    return datetime.datetime.fromtimestamp((last + 1.5) / 1000, datetime.UTC).isoformat(timespec="milliseconds")


def test_stream_is_listed_and_its_length_is_not_reported_as_a_backlog(http, warren, name, publish):
    warren("queue", "declare", name, "--type", "stream")
    publish(name, *numbered(0, 20))
    found = wait_for(lambda: (one := http.get(path("queues", "/", name)))["messages"] == 20 and one["segments"] and one)
    assert (found["type"], found["messages_ready"], found["messages_unacknowledged"]) == ("stream", 20, 0)
    assert (found["first_offset"], found["next_offset"], found["consumers"]) == (0, 20, 0)
    assert abs(found["first_timestamp"] / 1000 - time.time()) < 60
    assert "missing_messages" not in found
    assert http.get(path("queues", "/", name, "why"))["cause"] == "none"
    assert warren("queue", "why", name).stdout.startswith("The stream holds 20 messages")
    [row] = [line.split() for line in warren("stream", "list").stdout.splitlines() if name in line]
    assert row[4:6] == ["20", "0"]


def test_the_lag_of_a_consumer_is_reported(http, warren, stream, connect):
    publish_in_transaction(connect(), stream, numbered(0, 150))
    channel = connect().channel()
    channel.basic_qos(prefetch_count=10)
    Consumer(channel, stream, consumer_tag="slow", arguments=x(stream_offset="first")).wait(10)
    found = http.get(path("queues", "/", stream))
    assert (found["consumers"], sum(found["readers"].values()), found["max_offset_lag"]) == (1, 1, 140)
    assert found["consumer_details"][0]["stream"] == {"next_offset": 10, "offset_lag": 140, "consumed": 10}
    assert metric(http, "per-object", "rabbitmq_stream_consumer_max_offset_lag", stream) == [140]
    metrics_path = "detailed?family=stream_consumer_metrics"
    assert metric(http, metrics_path, "rabbitmq_detailed_stream_consumer_max_offset_lag", stream) == [140]
    assert warren("stream", "offsets", stream).stdout.splitlines()[-1].split() == ["slow", "connected", "9", "140"]
    wait_for(lambda: "1 consumer is 140 messages behind" in warren("queue", "why", stream).stdout, 30)


def test_a_stream_is_read_from_any_position(http, warren, stream, publish):
    assert json.loads(warren("stream", "read", stream, "--json").stdout) == []
    publish(stream, b"plain", b"\xff\x00", b"two\nlines", content_type="text/plain")
    lines = [line.split("  ") for line in warren("stream", "read", stream).stdout.splitlines()]
    assert [(offset, key, body) for offset, _, key, body in lines] == [
        ("0", stream, "plain"), ("1", stream, "base64:/wA="), ("2", stream, "two lines")]

    def offsets(*options):
        return [one["offset"] for one in json.loads(warren("stream", "read", stream, "--json", *options).stdout)]

    assert offsets("--from", 1, "--count", 1) == [1]
    assert offsets("--from", "last") == [2]
    assert offsets("--from", "1h") == [0, 1, 2]
    assert offsets("--from", "next") == offsets("--from", 99) == offsets("--from", "2999-01-01") == []
    first = http.get(stream_route(stream, "messages") + "?count=1&truncate=2")["messages"][0]
    assert (first["payload"], first["payload_bytes"], first["properties"]) == ("pl", 5, {"content_type": "text/plain"})
    for query in ("offset=-1", "offset=soon", "timestamp=x", "offset=1&timestamp=1", "count=x", "encoding=hex"):
        assert http.request("GET", stream_route(stream, "messages") + "?" + query)[0] == 400, query
    assert "there is no stream 'nothing'" in warren("stream", "read", "nothing", code=1).stderr


def test_offsets_can_be_stored_and_a_stream_can_be_truncated(http, warren, stream, publish):
    publish(stream, *numbered(0, 10))
    lines = warren("stream", "offsets", stream, "--consumer", "billing", "--set", 3).stdout.splitlines()
    assert (lines[0], lines[-1].split()) == ("The stream holds offsets 0 to 9.", ["billing", "stored", "3", "6"])
    assert http.get(path("stream", "/", stream, "tracking")) == {"offsets": {"billing": 3}, "writers": {}}
    assert http.get(path("stream", "/", stream, "tracking") + "?type=writer") == {"writers": {}}

    for mistake in ({"offset": 10**9}, {"timestamp": 2**42}):
        assert http.request("POST", stream_route(stream, "truncate"), mistake)[0] == 400
    assert warren("stream", "truncate", stream, "--before", 7).stdout.startswith("Removed 7 messages.")
    assert [one["payload"] for one in http.get(stream_route(stream, "messages"))["messages"]] == ["7", "8", "9"]
    assert http.get(stream_route(stream, "offsets"))["offsets"] == [{"name": "billing", "offset": 3, "offset_lag": 3}]
    warren("stream", "offsets", stream, "--consumer", "billing", "--delete")
    assert http.get(stream_route(stream, "offsets"))["offsets"] == []
    assert http.request("POST", stream_route(stream, "truncate"), {})[0] == 400


def test_a_range_of_the_history_is_replayed(http, warren, archived_queue, queue, exchange, channel, publish):
    bystander, other = queue(), queue()
    source = exchange("topic", (archived_queue, "order.*"), (bystander, "order.*"))
    publish("order.paid", *numbered(0, 9), exchange=source, message_id="m", headers={"h": 1})
    since, until, _ = [acknowledge(http, channel, archived_queue, 3) for _ in range(3)]
    wait_for(lambda: http.get(path("queues", "/", archived_queue))["history"]["messages"] == 9)
    replay = ("queue", "replay", archived_queue, "--since", since, "--until", until)

    dry_run = warren(*replay, "--dry-run")
    assert dry_run.stdout == f"Would replay 3 messages to '{archived_queue}'.\n"
    assert dry_run.stderr.startswith("Range: from ") and dry_run.stderr.endswith("(3 messages, offsets 3 to 5).\n")
    assert is_empty(channel, archived_queue)

    assert warren(*replay, "--to", other).stdout == f"Replayed 3 messages to '{other}'.\n"
    again = take(channel, other, 3)
    assert bodies(again) == numbered(3, 6) and is_empty(channel, other) and is_empty(channel, archived_queue)
    assert {(one.exchange, one.key, one.properties.message_id, one.headers["h"]) for one in again} == {
        (source, "order.paid", "m", 1)}

    everything = warren("queue", "replay", archived_queue, "--since", "30m")
    assert "which is later than --since" in everything.stderr
    assert bodies(take(channel, archived_queue, 9)) == numbered(0, 9) and is_empty(channel, archived_queue)
    assert channel.queue_declare(bystander, passive=True).method.message_count == 9


def test_replay_into_its_own_busy_source_terminates(http, archived_queue, connect):
    publish_in_transaction(connect(), archived_queue, numbered(0, 2500))
    consumer = Consumer(connect().channel(), archived_queue, auto_ack=True)
    consumer.wait(2500)
    wait_for(lambda: http.get(stream_route(archived_queue, "offsets"))["next_offset"] == 2500)
    step = http.do("POST", path("queues", "/", archived_queue, "replay"), {"next_offset": 0, "dry_run": True})
    while step["left"]:
        step = http.do("POST", path("queues", "/", archived_queue, "replay"), step)
    consumer.wait(5000)
    assert bodies(consumer.rest()) == numbered(0, 2500) * 2


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_an_interrupted_replay_resumes_without_duplicates(http, warren, stream, queue, connect, channel, overflow):
    publish_in_transaction(connect(), stream, numbered(0, 15))
    small = queue(max_length=10, overflow=overflow)
    command = [BINARY, "queue", "replay", stream, "--since", "1h", "--to", small, "--node", http.address]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        assert any(f"Waiting: queue '{small}' is full" in line for line in process.stderr)
        process.send_signal(signal.SIGINT)
        options = process.stderr.read().split("replace the range with:")[1].split()
        assert process.wait(30) == 1
    received = take(channel, small, 10)
    warren("queue", "replay", stream, "--to", small, *options)
    assert sorted(bodies(received + take(channel, small, 5)), key=int) == numbered(0, 15)
    assert is_empty(channel, small)


def test_invalid_replay_reports_the_reason(warren, stream, archived_queue, queue):
    def reason(*arguments, code=1):
        return warren("queue", "replay", *arguments, code=code).stderr

    assert "keeps no history" in reason(queue(), "--since", "1h")
    assert "must be replayed to another queue" in reason(stream, "--since", "1h")
    assert "there is no queue 'nothing'" in reason(archived_queue, "--since", "1h", "--to", "nothing")
    assert "there is no queue 'nothing'" in reason("nothing", "--since", "1h")
    assert "'noon' is not a time" in reason(archived_queue, "--since", "noon", code=64)
    assert "must be later than --since" in reason(archived_queue, "--since", "1h", "--until", "2h", code=64)
    assert "Give either --since or --from-offset" in reason(archived_queue, code=64)
    assert "is empty" in reason(archived_queue, "--since", "1h", code=0)
