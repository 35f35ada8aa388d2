"""One run of `warren bench`, or of the load client for NATS."""
import contextlib
import json
import random
import select
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from many_queues import ConfirmingClient
from peers import Cluster
from waiting import wait_for

from . import nats
from .clusters import BrokerUnderTest
from .impairments import slow_network, slow_syncs
from .plan import Case
from .results import Metrics, RunFailed
from .system import background, proc_counter, trusting_authority


@dataclass(frozen=True)
class RunSettings:
    """The settings that all runs share."""

    warren: Path
    directory: Path
    seconds: float

    @property
    def warmup(self) -> float:
        return max(0.5, self.seconds / 5)

    @property
    def log(self) -> Path:
        return self.directory / "client.log"

    @property
    def report(self) -> Path:
        return self.directory / "report.json"

    def read_report(self) -> dict[str, Any]:
        if not self.report.exists():
            raise RunFailed(self.log.read_text()[-200:])
        return json.loads(self.report.read_text())


def describe_violations(integrity: dict[str, Any]) -> str:
    kinds = {"lost": "lost", "unconfirmed": "never confirmed", "duplicates_unexplained": "duplicated",
             "reordered": "reordered", "corrupt": "damaged", "foreign": "never published"}
    found = [f"{count:,} {'message was' if count == 1 else 'messages were'} {words}"
             for kind, words in kinds.items() if (count := integrity[kind])]
    return ", ".join(found) or f"the offsets were wrong: {integrity['offsets']}"


def integer_option(case: Case, name: str, default: int) -> int:
    words = case.options.split()
    return int(words[words.index(name) + 1]) if name in words else default


@contextlib.contextmanager
def client_command(driver: RunSettings, subject: BrokerUnderTest, case: Case) -> Iterator[list[object]]:
    cluster = subject.cluster
    if isinstance(cluster, nats.NATSCluster):
        with cluster.streams(integer_option(case, "--queues", 1), as_queues=case.route != "stream") as (name, leader):
            ports = ",".join(str(node.amqp) for node in sorted(cluster.nodes, key=lambda node: node is not leader))
            yield [driver.directory / "nats-load", "--ports", ports, "--name", name, f"--ack={case.route != 'stream'}",
                   "--pids", ",".join(map(str, subject.processes))]
        return
    # Both brokers let the node that declares a queue lead it.
    uris = cluster.uris()
    yield [driver.warren, "bench", "--pid", *subject.processes, "--amqp", *{
        "leader": [",".join(uris)], "followers": [uris[0], "--publish-to", uris[1], "--consume-from", uris[2]],
        "tls": [f"amqps://127.0.0.1:{subject.tls}"],
        "stream": [uris[0], "--stream-protocol", f"127.0.0.1:{cluster[0].stream}"]}[case.route]]


@contextlib.contextmanager
def quiet_queue(cluster: Cluster) -> Iterator[tuple[ConfirmingClient | nats.Client, str]]:
    if isinstance(cluster, nats.NATSCluster):
        with cluster.streams(1) as (name, leader), (client := nats.Client(leader.amqp)).socket:
            yield client, f"{name}-0"
        return
    cluster[0].declare("quiet")
    with (client := ConfirmingClient(cluster[0].amqp)).socket:
        yield client, "quiet"
    cluster[0].delete("queues/%2F/quiet")


def quiet_latency(client: ConfirmingClient | nats.Client, queue: str, seconds: float) -> float:
    """Publishes about ten messages per second without waiting for confirms. Returns their median in milliseconds."""
    due, latencies = time.monotonic(), []
    end = due + seconds
    while due < end or client.unconfirmed:
        if select.select([client.socket], [], [], max(0, due - time.monotonic()) if due < end else 60)[0]:
            latencies += [time.monotonic() - sent for _, sent in client.confirms()]
        elif due < end:
            client.send(client.frames(queue, 0))
            # A fixed interval could synchronize with the disk syncs, and bias the result.
            due += random.uniform(0.05, 0.15)
        else:
            raise RunFailed("the quiet queue confirmed nothing for 60 s")
    return median(latencies) * 1000


def measure(driver: RunSettings, subject: BrokerUnderTest, case: Case, *extra_options: str) -> Metrics:
    metrics, processes = {}, subject.processes
    warmup = max(driver.warmup, 20 * case.sync_ms / 1000)
    options = [*case.options.split(), "--seconds", driver.seconds, "--warmup", warmup, "--json", driver.report]
    options += ["--backlog", round(case.backlog * driver.seconds)] if case.backlog else []
    driver.report.unlink(missing_ok=True)
    with contextlib.ExitStack() as stack:
        command = stack.enter_context(client_command(driver, subject, case))
        quiet = stack.enter_context(quiet_queue(subject.cluster)) if case.sync_ms else None
        if case.route == "tls":
            stack.enter_context(trusting_authority(driver.directory / "ca.pem"))
        if case.network_ms:
            stack.enter_context(slow_network(subject.cluster, driver.directory, case.network_ms))
        before = proc_counter(processes, "io", "write_bytes")
        load = stack.enter_context(background(*command, *options, *extra_options, output=driver.log))
        if quiet:
            # The disks are slowed only after the first messages, because declaring the queues would take too long.
            wait_for(
                lambda: load.poll() is not None or proc_counter([load.pid], "io", "wchar") > 200_000, 120, "the load")
            with slow_syncs(driver.directory, case.sync_ms):
                time.sleep(warmup)
                metrics["quiet_ms"] = quiet_latency(*quiet, driver.seconds)
        load.wait(120 + 10 * driver.seconds)
        bytes_written = proc_counter(processes, "io", "write_bytes") - before
        report = driver.read_report()
        if not report["ok"]:
            raise RunFailed(report["failure"] or describe_violations(report["integrity"]))
    size = integer_option(case, "--size", 1024)
    return metrics | {name: report.get(name) or 0 for name in (
        "confirmed_per_s", "delivered_per_s", "drained_per_s", "client_cpu_s")} | {
        "megabytes_per_s": report["confirmed_per_s"] * size / 1e6, "cpu_us": report["server_cpu_s_per_million"] or 0,
        "median_ms": report["confirm_latency"]["p50_ms"], "p99_ms": report["confirm_latency"]["p99_ms"],
        "written": bytes_written / len(processes) / (report["integrity"]["confirmed"] * size)}
