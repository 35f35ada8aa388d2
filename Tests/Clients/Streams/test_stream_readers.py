"""The memory and I/O that stream readers cost a node, and how a leaderless stream affects other streams."""
import contextlib
import os
import pathlib
import re
import socket
import struct
import subprocess
import threading

import pytest
import stream_wire as wire
from machine import peak_memory
from single import free_port
from stream_segments import written_end
from stream_wire import StreamWire, entry, offset_spec, text, texts
from waiting import wait_for

MIB = 1 << 20
NOT_AVAILABLE = 6


@pytest.fixture
def start(warren_cluster):
    """Starts a cluster, and returns it with a function that opens stream protocol connections to its first node."""
    with contextlib.ExitStack() as sockets:
        def start_cluster(size=1):
            port = free_port()
            cluster = warren_cluster(size, "vm_memory_high_watermark.absolute=256MiB")
            cluster[0].kill()
            cluster[0].command += ["--set", f"stream.listeners.tcp.1=127.0.0.1:{port}"]
            cluster[0].start()

            def log_in():
                client = StreamWire(sockets.enter_context(socket.create_connection(("127.0.0.1", port), timeout=30)))
                assert client.log_in() == 1
                return client

            return cluster, log_in

        yield start_cluster


def proc_value(node, file, name):
    return int(re.search(rf"{name}:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/{file}").read_text())[1])


def fill(client, stream, count, size, per_chunk=1):
    assert client.create(stream) == 1 and client.declare_publisher(0, stream) == 1
    for first in range(0, count, per_chunk):
        body = b"\0\x53\x75\xb0" + struct.pack(">I", size)
        client.publish(0, [(number, entry(body + os.urandom(size))) for number in range(first, first + per_chunk)])
        client.confirms(per_chunk)
    assert client.request(wire.DELETE_PUBLISHER, b"\0")[0] == 1


def subscribe_many(log_in, stream, count, messages, credit):
    """Spreads the subscriptions over the stream, and returns their connections."""
    clients = [log_in() for _ in range(count // 250)]
    for index, client in enumerate(clients):
        for subscription in range(250):
            start = offset_spec((index * 250 + subscription) % messages)
            client.send(wire.SUBSCRIBE, struct.pack(">IB", subscription, subscription) + text(stream) + start
                        + struct.pack(">H", credit) + wire.table({}))
        if not credit:
            for _ in range(250):
                assert client.expect(wire.SUBSCRIBE | wire.RESPONSE)[1][4:] == b"\0\1"
    return clients


def replay(client, stream, count):
    assert client.subscribe(0, stream, credit=10) == 1
    offset = 0
    while offset < count:
        chunk = client.chunk()
        assert chunk.offset == offset
        offset += chunk.records
        client.credit(0)


@pytest.mark.parametrize("credit", [0, pytest.param(1_000, marks=pytest.mark.long)])
def test_10000_subscriptions_that_do_not_read_stay_within_the_memory_limit(start, credit):
    cluster, log_in = start()
    fill(log_in(), "large", 200, 500_000)
    subscribe_many(log_in, "large", 10_000, 200, credit)
    replay(log_in(), "large", 200)
    print(f"peak: {peak_memory(cluster[0]) // MIB} MiB")
    assert peak_memory(cluster[0]) < 256 * MIB


@pytest.mark.long
def test_amqp_consumers_that_do_not_acknowledge_stay_within_the_memory_limit(start):
    cluster, log_in = start()
    fill(log_in(), "events", 200_000, 1_000, per_chunk=250)
    offsets = []
    with cluster[0].channel() as channel:
        channel.basic_qos(prefetch_count=1)
        for offset in range(0, 200_000, 250):
            channel.basic_consume(
                "events", lambda _channel, _method, properties, _body: offsets.append(
                    properties.headers["x-stream-offset"]), arguments={"x-stream-offset": offset})

        def arrived(count):
            channel.connection.process_data_events(0.1)
            return len(offsets) >= count

        wait_for(lambda: arrived(800))
        # Most consumers' chunks have been evicted by now, so they continue in the middle of a chunk.
        channel.basic_ack(0, multiple=True)
        wait_for(lambda: arrived(1_600))
    assert sorted(offsets) == [first + step for first in range(0, 200_000, 250) for step in (0, 1)]
    assert peak_memory(cluster[0]) < 256 * MIB


def test_idle_subscriptions_do_not_make_a_replay_read_more(start):
    cluster, log_in = start()
    fill(log_in(), "idle", 100, 1_000, per_chunk=10)
    fill(log_in(), "events", 40_000, 1_000, per_chunk=40)
    subscribe_many(log_in, "idle", 2_000, 100, credit=0)
    before = proc_value(cluster[0], "io", "rchar")
    replay(log_in(), "events", 40_000)
    assert proc_value(cluster[0], "io", "rchar") - before < 2 * 40_000 * 1_000


@pytest.mark.long
def test_memory_alarm_caused_by_unread_sockets_clears_by_itself(start):
    cluster, log_in = start()
    fill(log_in(), "large", 440, 900_000)
    clients = [log_in() for _ in range(400)]
    # Readers at one offset would share their chunk.
    for offset, client in enumerate(clients):
        client.send(
            wire.SUBSCRIBE, struct.pack(">IB", 1, 0) + text("large") + offset_spec(offset) + b"\1\0" + wire.table({}))
    wait_for(lambda: "memory alarm raised" in cluster[0].log(), 60)
    wait_for(lambda: "memory alarm cleared" in cluster[0].log(), 60)


def inject_fault_command(files, fault):
    """Returns the strace command that injects `fault` into system calls on `files`."""
    paths = [word for file in files for word in ("-P", str(file), "-P", file.name)]
    return ["strace", "-f", "-qq", "-o", os.devnull, *paths, "-e", f"inject={fault}"]


def segments(node):
    return sorted((node.directory / "data").glob("stream-*.seg"))


@pytest.mark.long
def test_reader_gets_its_chunks_although_every_file_read_is_slow(start):
    cluster, log_in = start()
    node, client = cluster[0], log_in()
    fill(client, "slow", 10, 500_000)
    wait_for(lambda: node.get("queues/%2F/slow").get("disk_bytes", 0) > 5_000_000)
    delay = inject_fault_command(segments(node), "pread64:delay_enter=2500000")
    with subprocess.Popen([*delay, "-p", str(node.process.pid)]) as tracer:
        try:
            tasks = pathlib.Path(f"/proc/{node.process.pid}/task")
            wait_for(lambda: all("TracerPid:\t0" not in (task / "status").read_text() for task in tasks.iterdir()))
            replay(client, "slow", 1)
        finally:
            tracer.terminate()


@pytest.mark.long
def test_give_up_is_refused_while_a_replica_has_not_opened_its_files(start):
    cluster, log_in = start(2)
    damaged_node, intact = cluster[0], cluster[1]
    # Damaged messages are lost only after the log has released them, which needs this many messages.
    fill(log_in(), "log", 80, 500_000)
    wait_for(lambda: written_end(segments(intact)) >= 80)
    intact.kill()
    command = intact.command
    intact.command = [*inject_fault_command(segments(intact), "openat:error=EMFILE"), "-D", *command]
    intact.start()
    with segments(damaged_node)[0].open("r+b") as file:
        file.seek(100_000)
        file.write(bytes(16))
    assert log_in().subscribe(0, "log") == 1

    answers = []

    def has_found_the_damage():
        answers.append(damaged_node.ask("POST", "warren/streams/%2F/log/give-up", {"from": 0, "to": 0}))
        return not re.search("no messages are known to be lost|did not answer", str(answers[-1]))

    wait_for(has_found_the_damage)
    status, answer = answers[-1]
    assert status == 409 and "has not caught up" in str(answer)
    intact.kill()
    intact.command = command
    intact.start()
    replay(log_in(), "log", 80)


def metadata_code(client, stream):
    client.send(wire.METADATA, struct.pack(">I", 0) + texts([stream]))
    answer = client.expect(wire.METADATA | wire.RESPONSE)[1]
    return struct.unpack_from(">H", answer, answer.rindex(text(stream)) + len(text(stream)))[0]


def test_a_stream_without_a_leader_delays_only_its_own_requests(start):
    cluster, log_in = start(3)
    with cluster[2].channel() as channel:
        channel.queue_declare("lost", durable=True, arguments={
            "x-queue-type": "stream", "x-initial-cluster-size": 1, "x-queue-leader-locator": "client-local"})
    client, flooder = log_in(), log_in()
    assert client.create("healthy") == 1
    for each in (client, flooder):
        assert each.declare_publisher(0, "healthy") == 1
    assert client.subscribe(0, "healthy", credit=0) == 1 and flooder.declare_publisher(1, "lost") == 1
    assert metadata_code(client, "lost") == 1
    cluster[2].kill()

    # The healthy stream's confirm and chunk arrive before the answers to the earlier requests.
    for correlation in range(100):
        client.send(wire.QUERY_OFFSET, struct.pack(">I", correlation) + text("reader") + text("lost"))
    client.publish(0, [(1, entry(b"first"))])
    client.credit(0)
    assert client.confirms(1) == [1] and client.chunk().entries == [b"first"]
    assert client.skipped == []

    # With this many unconfirmed messages, the node stops reading the connection.
    def flood():
        for number in range(40):
            flooder.publish(1, [(number, entry(os.urandom(500_000)))])
        flooder.publish(0, [(2, entry(b"second"))])

    thread = threading.Thread(target=flood)
    thread.start()
    for correlation in range(100):
        assert client.expect(wire.QUERY_OFFSET | wire.RESPONSE)[1][:6] == struct.pack(">IH", correlation, NOT_AVAILABLE)
    assert metadata_code(client, "lost") == client.subscribe(1, "lost") == NOT_AVAILABLE
    assert flooder.expect(wire.METADATA_UPDATE)[1] == b"\0\6" + text("lost")
    assert flooder.confirms(1) == [2]
    thread.join()
    assert flooder.declare_publisher(1, "lost") == NOT_AVAILABLE

    cluster[2].start()
    wait_for(lambda: flooder.declare_publisher(1, "lost") == 1)
    wait_for(lambda: client.subscribe(1, "lost") == 1)
    assert metadata_code(client, "lost") == 1


def test_pipelined_frames_keep_their_order_within_a_stream(start):
    _, log_in = start()
    client = log_in()

    def request(key, content):
        return wire.frame(key, struct.pack(">I", key) + content)

    def store_offset(offset):
        return wire.frame(wire.STORE_OFFSET, text("reader") + text("s") + struct.pack(">Q", offset))

    query = request(wire.QUERY_OFFSET, text("reader") + text("s"))
    client.stream.sendall(
        request(wire.CREATE, text("s") + wire.table({}))
        + request(wire.DECLARE_PUBLISHER, b"\0" + text("") + text("s"))
        + request(wire.SUBSCRIBE, b"\0" + text("s") + wire.NEXT + b"\0\0" + wire.table({}))
        + wire.frame(wire.CREDIT, b"\0\0\1")
        + wire.frame(wire.PUBLISH, struct.pack(">BIQ", 0, 1, 7) + entry(b"message"))
        + b"".join(store_offset(offset) + query for offset in range(600)))
    assert client.confirms(1) == [7] and client.chunk().entries == [b"message"]
    for offset in range(600):
        assert client.expect(wire.QUERY_OFFSET | wire.RESPONSE)[1][4:] == struct.pack(">HQ", 1, offset)

    # Neither a Close nor the end of the socket overtakes a queued StoreOffset.
    for offset, ending in (1_000, request(wire.CLOSE, b"\0\1" + text("done"))), (2_000, b""):
        leaving = log_in()
        leaving.stream.sendall(query + store_offset(offset) + ending)
        leaving.stream.shutdown(socket.SHUT_WR)
        expected = (1, struct.pack(">Q", offset))
        wait_for(lambda expected=expected: client.request(wire.QUERY_OFFSET, text("reader") + text("s")) == expected)
