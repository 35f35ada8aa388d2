"""Measures the longest stall and the peak memory of one node whose MQTT store is large or has difficult clients.

usage: .build/venv/bin/python Tests/Clients/MQTT/measure_mqtt_store.py [--scale FRACTION] [LOAD...]

Each load gets a new node with one event loop and a memory limit of 256 MiB. Another process pings it all the time.
A stall is the CPU time that the event loop used while a ping was unanswered.
"""
import argparse
import contextlib
import multiprocessing
import multiprocessing.connection
import os
import pathlib
import resource
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "Support"))
from builds import remark
from measure_mqtt import ClientPool
from mqtt_clients import MQTTCluster, VirtualHost
from mqtt_loads import peak_mebibytes, publish_all, slow_reader
from mqtt_wire import MQTT, PUBACK, SUBACK, Will, connect_packet, subscribe_packet
from single import own_build
from waiting import wait_for

SETTINGS = ("vm_memory_high_watermark.absolute=256MiB", "event_loops=1", "shards=1",
            "mqtt.retained_message_store.max_messages=1000000")
STORE = "warren/mqtt/%2F"


def watch_for_stalls(port: int, process: int, pipe: multiprocessing.connection.Connection) -> None:
    """Pings the node forever. Answers each request with the longest stall since the previous request, in milliseconds.
    """
    threads = [
        os.open(task / "schedstat", os.O_RDONLY) for task in pathlib.Path(f"/proc/{process}/task").iterdir()
        if (task / "comm").read_text().startswith("NIO-ELT")]

    def cpu_times() -> list[int]:
        return [int(os.pread(thread, 100, 0).split()[0]) for thread in threads]

    client, longest = MQTT.open(port).connect(), 0
    while True:
        before = cpu_times()
        client.ping()
        longest = max(longest, *(after - start for after, start in zip(cpu_times(), before, strict=True)))
        if pipe.poll(0.002):
            pipe.recv()
            pipe.send(longest / 1e6)
            longest = 0


class Run:
    """One node under one load."""

    def __init__(self, site: VirtualHost, pipe: multiprocessing.connection.Connection, scale: float) -> None:
        self.site, self.node, self.pipe, self.scale = site, site.cluster[0], pipe, scale
        self.began = time.monotonic()

    def scaled(self, count: int) -> int:
        return max(1, int(count * self.scale))

    def longest_stall(self) -> float:
        self.pipe.send(None)
        return float(self.pipe.recv())

    def report(self, step: str) -> None:
        """Prints the longest stall and the elapsed time since the previous report, and the node's peak memory."""
        stall, seconds, self.began = self.longest_stall(), time.monotonic() - self.began, time.monotonic()
        print(f"{stall:7.0f} ms {peak_mebibytes(self.node):6} MiB {seconds:6.1f} s  {step}", flush=True)

    def await_store(self, field: str, value: int) -> None:
        wait_for(lambda: self.node.get(STORE).get(field) == value, 60)

    def retain(self, count: int) -> int:
        topics = (f"site/{number // 1000}/device-{number}/state" for number in range(self.scaled(count)))
        return int(publish_all(self.site.connect(), ((topic, b"on") for topic in topics), retain=True))

    def fleet(self, count: int, filter: str, stays: bool, expiry: int = 3600) -> ClientPool:
        fleet = ClientPool()
        packets = (
            connect_packet(f"device-{number}", clean=False, session_expiry=expiry) + subscribe_packet(1, [filter], 1)
            for number in range(count))
        fleet.connect([(self.node.mqtt, each) for each in packets], SUBACK, window=200, stays=stays)
        return fleet

    def slow_readers(self, count: int, is_persistent: bool) -> list[MQTT]:
        options = {"clean": False, "session_expiry": 3600} if is_persistent else {}
        return [
            self.site.keep(slow_reader(self.node.mqtt)).connect(f"slow-{number}", **options) for number in range(count)]


def load_retained_messages(run: Run) -> None:
    count = run.retain(100_000)
    run.report(f"{count:,} retained messages are published")
    reader = run.site.connect().subscribe("site/#", options=0)
    assert all(reader.message().retain for _ in range(count))
    run.report("  a clean session reads them")
    for _ in range(11):
        run.site.resume(0, "dashboard").subscribe("site/#").close()
    code = run.site.connect().publish("site/new")
    run.report(f"  a session subscribes 11 times: {run.node.get(STORE)['queued_messages']:,} wait, PUBACK {code}")
    assert run.node.delete(f"{STORE}/retained?filter=site%2F%23") == {"removed": count}
    run.report("  they are cleared")


def load_full_store(run: Run) -> None:
    count = run.retain(1_000_000)
    code = run.site.open().try_connect("device", will=Will("will")).code
    run.report(f"{count:,} retained messages fill the store: CONNACK {code} for a client with a will")
    run.site.connect().subscribe("site/#", options=0).message()
    run.report("  a clean session subscribes to all of them")


def load_offline_backlog(run: Run) -> None:
    run.fleet(3, "t", stays=False)
    count = publish_all(run.site.connect(), (("t", b"x") for _ in range(run.scaled(1_000_000))))
    run.report(f"{3 * count:,} messages wait for three offline sessions")
    for number in range(3):
        run.node.delete(f"{STORE}/sessions/device-{number}")
    run.await_store("message_bytes", 0)
    run.report("  the sessions are discarded")


def load_broadcasts(run: Run) -> None:
    count = run.scaled(10_000)
    run.fleet(count, "all", stays=False)
    run.await_store("connected_sessions", 0)
    run.report(f"{count:,} offline sessions are created")
    publisher = run.site.connect()
    for _ in range(60):
        publisher.send("all", message_expiry=3)
    assert {publisher.expect(PUBACK).code for _ in range(60)} == {0}
    run.report("  60 broadcasts")
    run.await_store("message_bytes", 0)
    run.report("  they expire")


def load_shared_subscription(run: Run) -> None:
    count = run.scaled(2_000)
    members = run.fleet(count, "$share/g/t", stays=True)
    assert publish_all(run.site.connect(), [("t", b"x")] * (50 * count)) == 50 * count
    run.report(f"{count:,} members of a shared subscription get 50 messages each")
    members.drop(resets=True)
    run.await_store("connected_sessions", 0)
    run.report("  they leave at once")


def load_large_message(run: Run, is_persistent: bool = True, is_retained: bool = False) -> None:
    firmware, devices = os.urandom(8 << 20), run.slow_readers(run.scaled(200), is_persistent)
    if is_retained:
        assert run.site.connect().publish("firmware", firmware, retain=True) < 0x80
    for device in devices:
        device.subscribe("firmware")
    if not is_retained:
        assert run.site.connect().publish("firmware", firmware) == 0
    assert all(device.buffer or device.stream.recv(1, socket.MSG_PEEK) for device in devices)
    assert devices[-1].take().payload == firmware
    run.report(
        f"8 MiB{', retained,' if is_retained else ''} go to {len(devices)} slow "
        f"{'persistent' if is_persistent else 'clean'} sessions")


def load_stalled_readers(run: Run) -> None:
    healthy, publisher, count = run.site.resume(0, "healthy").subscribe("t"), run.site.connect(), run.scaled(20_000)

    def rate() -> float:
        publish_all(publisher, [("t", bytes(1000))] * count)
        began = time.monotonic()
        healthy.payloads(count)
        return count / (time.monotonic() - began)

    alone = rate()
    for client in run.slow_readers(100, is_persistent=True):
        client.subscribe("bulk")
    publish_all(publisher, [("bulk", bytes(20_000))] * 300)
    run.report(f"a session gets {alone:,.0f} messages/s alone, and {rate():,.0f} beside 100 stalled ones")


LOADS: dict[str, Callable[[Run], None]] = {
    "retained": load_retained_messages, "full": load_full_store, "backlog": load_offline_backlog,
    "broadcasts": load_broadcasts, "shared": load_shared_subscription,
    "large-persistent": load_large_message, "large-clean": lambda run: load_large_message(run, is_persistent=False),
    "large-retained": lambda run: load_large_message(run, is_persistent=False, is_retained=True),
    "stalled": load_stalled_readers}


@contextlib.contextmanager
def new_run(scale: float) -> Iterator[Run]:
    with (tempfile.TemporaryDirectory() as directory, MQTTCluster(pathlib.Path(directory), 1, *SETTINGS) as cluster,
          contextlib.ExitStack() as opened):
        wait_for(lambda: all(flag["state"] == "enabled" for flag in cluster[0].get("feature-flags")))
        context = multiprocessing.get_context("spawn")
        near, far = context.Pipe()
        prober = context.Process(target=watch_for_stalls, args=(cluster[0].mqtt, cluster[0].process.pid, far))
        prober.start()
        far.close()
        try:
            run = Run(VirtualHost(cluster, opened), near, scale)
            run.longest_stall()
            yield run
        finally:
            prober.kill()
            prober.join()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scale", type=float, default=1, help="Multiplies the numbers of clients and messages.")
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=f"Any of {', '.join(LOADS)}. By default, all.")
    arguments = parser.parse_args()
    if unknown := set(arguments.loads) - set(LOADS):
        parser.error(f"unknown loads: {', '.join(sorted(unknown))}")
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    print(remark(own_build()))
    print("     stall       peak     time  load")
    failures = 0
    for name in arguments.loads or LOADS:
        with new_run(arguments.scale) as run:
            try:
                LOADS[name](run)
            except (AssertionError, OSError, EOFError) as failure:
                failures += 1
                run.report(f"{name} FAILED: {failure!r:.200}")
    raise SystemExit(failures > 0)


if __name__ == "__main__":
    main()
