"""What is measured, in which order, and how the tables show it."""
from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import IntEnum
from functools import partial

BROKERS = {"warren": "Warren", "other": "Other Warren", "rabbitmq": "RabbitMQ", "classic": "RabbitMQ, classic",
           "nats-sync": "NATS, syncing", "nats": "NATS, not syncing", "lavinmq": "LavinMQ"}
AMQP_BROKERS = ("warren", "other", "rabbitmq")
SYNCING_BROKERS = (*AMQP_BROKERS, "nats-sync")


class Setup(IntEnum):
    """Cases with the same setup share their clusters."""

    PLAIN = 1
    SLOW_DISKS = 2
    FAULTS = 3
    OWN_DISKS = 4
    SHOVEL = 5
    MANY_QUEUES = 6
    ZONES = 7
    ALL_PROTOCOLS = 8


@dataclass(frozen=True)
class Case:
    name: str
    # For the load client or `warren failover`, or the name of an everyday program.
    options: str = ""
    brokers: tuple[str, ...] = (*SYNCING_BROKERS, "nats")
    setup: Setup = Setup.PLAIN
    # How the clients connect: "leader", "followers", "tls" or "stream".
    route: str = "leader"
    # Messages of a backlog for each second of --seconds.
    backlog: int = 0
    sync_ms: float = 0
    network_ms: float = 0
    is_everyday: bool = False


@dataclass(frozen=True)
class Row:
    title: str
    case: Case
    figure: str = "confirmed_per_s"

    @property
    def more_is_better(self) -> bool:
        return self.figure.endswith("_per_s")

    @property
    def unit(self) -> str:
        """Empty if the title names it."""
        return "/s" if self.case.is_everyday else ""


@dataclass(frozen=True)
class Section:
    title: str
    rows: list[Row]
    brokers: tuple[str, ...] = tuple(broker for broker in BROKERS if broker != "lavinmq")


def window_row(size: int) -> Row:
    brokers = (*SYNCING_BROKERS, "nats", "lavinmq")
    return Row(f"Window {size:,}, messages/s", Case(f"window-{size}", f"--window {size}", brokers))


def with_network_delay(row: Row) -> Row:
    return replace(row, case=replace(row.case, name=f"distant-{row.case.name}", network_ms=1.5))


def slow_disk_rows(milliseconds: int) -> list[Row]:
    options = "--queues 48 --publishers 3 --consumers 3 --size 10000 --rate 3000 --window 1000"
    case = Case(f"sync-{milliseconds}", options, SYNCING_BROKERS, Setup.SLOW_DISKS, sync_ms=milliseconds)
    return [Row(f"Syncs of {milliseconds} ms: MB/s of 30 offered", case, "megabytes_per_s"),
            Row(f"Syncs of {milliseconds} ms: a quiet queue's median confirm, ms", case, "quiet_ms")]


def fault_row(name: str, clients: str = "survivor") -> Row:
    setup = Setup.OWN_DISKS if name == "stall" else Setup.FAULTS
    brokers = (*AMQP_BROKERS, "lavinmq") if name in ("kill", "stop", "pause") else AMQP_BROKERS
    case = Case(f"{name}-{clients}", f"--fault {name} --clients {clients}", brokers, setup)
    return Row(f"Failover after `{name}`, ms", case, "outage_ms")


def request_rows(name: str) -> list[Row]:
    titles = {"bind_ms": "a new binding", "rebind_ms": "an existing binding",
              "declare_ms": "a deletion and declaration", "confirm_ms": "a confirm"}
    return [Row(f"`{name}`: {title}, ms", fault_row(name).case, figure) for figure, title in titles.items()]


def application_row(title: str, name: str, options: str = "", backlog: int = 0, sync_ms: int = 0) -> Row:
    case = Case(f"slow-{name}" if sync_ms else name, options or name, (*AMQP_BROKERS, "classic", "lavinmq"),
                Setup.SLOW_DISKS if sync_ms else Setup.PLAIN, backlog=backlog, sync_ms=sync_ms, is_everyday=True)
    return Row(title, case, "drained_per_s" if backlog else "confirmed_per_s" if options else "done_per_s")


def everyday_rows(sync_ms: int) -> list[Row]:
    row, jobs = partial(application_row, sync_ms=sync_ms), "--size 200 --window 1000"
    return [
        row("One worker, prefetch 1", "worker-1", f"{jobs} --prefetch 1", 3_000),
        row("One worker, prefetch 10", "worker-10", f"{jobs} --prefetch 10", 10_000),
        row("Ten workers, prefetch 1", "workers", f"{jobs} --prefetch 1 --consumers 10", 1_500 if sync_ms else 6_000),
        row("RPC round trips", "rpc"), row("One publish per transaction", "transactions"),
        row("A connection for each message", "connections"),
        row("Messages of 1 MiB", "large", "--size 1048576 --window 8 --prefetch 10"),
        row("64 KiB to 20 queues", "fan-out")]


# It runs commit-limit.c while Warren is idle.
COMMIT_LIMIT_CASE = Case("commit-limit", brokers=("warren",))
PACED_CASE = Case("paced", "--rate 2000 --window 2000")
LARGE_STREAM_CASE = Case("stream-1024", "--size 1024 --window 10000", route="stream")
SMALL_STREAM_CASE = Case("stream-100", "--size 100 --window 10000", route="stream")
REPLAY = replace(LARGE_STREAM_CASE, name="replay", brokers=AMQP_BROKERS, backlog=50_000)
MANY_QUEUES_CASE = Case("idle-queues", brokers=("warren",), setup=Setup.MANY_QUEUES)
ZONE_LOSS_CASE = Case("zone-loss", brokers=("warren",), setup=Setup.ZONES)

QUEUE_ROWS = [
    window_row(100),
    Row("Window 100, clients on followers, messages/s",
        Case("followers", "--window 100", AMQP_BROKERS, route="followers")),
    Row("`basic.get`, messages/s", Case("get", "--window 1000 --get", AMQP_BROKERS, backlog=1_000), "drained_per_s"),
    Row("2,000 messages/s: median confirm, ms", PACED_CASE, "median_ms"),
    Row("2,000 messages/s: CPU time per message, µs", PACED_CASE, "cpu_us")]
STREAM_ROWS = [
    Row("Stream, 1 KiB, messages/s", LARGE_STREAM_CASE), Row("Stream, 100 bytes, messages/s", SMALL_STREAM_CASE),
    Row("Stream, 1 KiB: bytes written per byte and node", LARGE_STREAM_CASE, "written")]

SECTIONS = {
    "headline": Section("Headline", [
        replace(row, title=title) for title, row in {
        "Failover after a crash, ms": fault_row("kill"),
        "Failover after a machine dies or freezes, ms": fault_row("pause"),
        "A crash, for the failed node's own clients, ms": fault_row("kill", "leader"),
        "A dead machine, for its own clients, ms": fault_row("pause", "leader"),
        "Confirmed messages of 1 KiB per second, 100 in flight": window_row(100)}.items()], AMQP_BROKERS),
    "queues": Section("Queues", [
        window_row(1), window_row(1000),
        Row("Window 1,000 with TLS, messages/s", Case("tls", "--window 1000", AMQP_BROKERS, route="tls")),
        Row("Window 1,000 with 10,000 groups, messages/s", Case("groups", "--window 1000 --keys 10000", ("warren",))),
        *QUEUE_ROWS, Row("2,000 messages/s: 99th percentile, ms", PACED_CASE, "p99_ms")]),
    "everyday": Section("Everyday loads", everyday_rows(0)),
    "commit": Section("One commit at a time", [
        Row("The machine's limit, commits/s", COMMIT_LIMIT_CASE, "done_per_s"), window_row(1),
        application_row("A subscriber comes and goes", "subscribers")], ("warren", "other")),
    "everyday-slow": Section("Everyday loads, syncs of 5 ms", everyday_rows(5)),
    "lavinmq": Section("Beside LavinMQ", [
        window_row(1), window_row(1000), *everyday_rows(0),
        application_row("A subscriber comes and goes", "subscribers"),
        *(fault_row(name) for name in ("kill", "pause"))], ("warren", "other", "lavinmq")),
    "streams": Section("Streams", [
        *STREAM_ROWS, Row("Replay, 1 KiB, messages/s", REPLAY, "drained_per_s")]),
    "disks": Section("Slow disks", [
        row for milliseconds in (1, 5, 20, 50) for row in slow_disk_rows(milliseconds)]),
    "network": Section("Network delay", [
        with_network_delay(window_row(100)),
        with_network_delay(Row("Window 100: median confirm, ms", window_row(100).case, "median_ms"))]),
    "failover": Section("Failover", [
        fault_row(name) for name in ("kill", "stop", "pause", "partition", "stall")]),
    "requests": Section("Requests during a failover", [
        row for name in ("kill", "stop", "pause") for row in request_rows(name)]),
    "reconnect": Section("Clients of the failed node", [
        fault_row(name, "leader") for name in ("kill", "pause")]),
    "shovels": Section("Shovels", [
        Row("One shovel, messages/s", Case("shovel", "", AMQP_BROKERS, Setup.SHOVEL, backlog=10_000),
            "drained_per_s")]),
    "many-queues": Section("Many queues", [
        Row(title, MANY_QUEUES_CASE, figure) for figure, title in {
        "queues": "Queues", "declare_s": "Declaring all queues, s",
        "resident_kib": "Resident memory per idle queue and node, KiB", "idle_percent": "An idle node, % of a core",
        "kill_ms": "Longest wait for a confirm after `kill -9`, ms",
        "return_ms": "Longest wait during the node's return, ms",
        "restart_s": "From the restart until the node confirms, s", "page_ms": "A page of 100 queues, ms",
        "sorted_ms": "The same, sorted by length, ms", "metrics_ms": "`/metrics`, ms"}.items()]),
    "zones": Section("The loss of a zone", [
        Row("Queues", ZONE_LOSS_CASE, "queues"), Row("Longest wait for a confirm, ms", ZONE_LOSS_CASE, "kill_ms")]),
}
CASES = {row.case.name: row.case for section in SECTIONS.values() for row in section.rows}


def select(names: list[str], brokers: list[str]) -> dict[Case, list[str]]:
    """Returns the brokers for each case that these sections or cases need, with equal setups next to each other."""
    wanted = {(CASES[name], broker) for name in names if name in CASES for broker in brokers}
    for section in (SECTIONS[name] for name in names if name in SECTIONS):
        wanted |= {(row.case, broker) for row in section.rows for broker in section.brokers if broker in brokers}
    return {case: chosen for case in sorted(CASES.values(), key=lambda case: case.setup)
            if (chosen := [broker for broker in case.brokers if (case, broker) in wanted])}


def run_order(done: dict[str, int], runs: int) -> Iterator[str]:
    """Alternates between the brokers until each has `runs` runs. Each round begins with another broker."""
    brokers = list(done)
    for run in range(runs):
        first = run % len(brokers)
        yield from (broker for broker in brokers[first:] + brokers[:first] if done[broker] <= run)
