"""Measures the figures of docs/benchmarks.md for Warren and its peers, in alternating runs.

It needs root, and starts the clusters in its own network namespace. The exit status is 1 if a run failed.
"""
import argparse
import os
from pathlib import Path

from . import programs
from .plan import BROKERS, CASES, SECTIONS

BENCHMARK_DIRECTORY = programs.ROOT / ".build/benchmark"


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "Tests/benchmark", description=__doc__,
        epilog=f"Sections: {', '.join(SECTIONS)}. Cases: {', '.join(CASES)}. The name breadth, which stands alone, "
               "times each feature at two sizes; with --runs 0, it lists its operations.")
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", default=list(SECTIONS), help="sections or single cases (default: all)")
    add("--only", type=lambda text: text.split(","), metavar="OPERATIONS",
        help="for breadth: some operations, such as http-get,mqtt-*; those that share their input run too")
    add("--runs", type=int,
        help="runs of each case on each broker; 0 only shows the results (default: 5, and 1 for breadth)")
    add("--seconds", type=float, default=10, help="length of a load; backlogs and waits grow with it (default: 10)")
    add("--queues", type=int, default=100_000, help="for many-queues; zones has 3 %% of them (default: 100000)")
    add("--brokers", type=lambda text: text.split(","), help=f"some of {','.join(BROKERS)}")
    add("--resume", action="store_true", help="keep earlier runs with the same programs and settings")
    add("--write", action="store_true", help="rewrite the tables that docs/benchmarks.md and README.md have")
    for name, default, text in [
        ("results", BENCHMARK_DIRECTORY / "results.json",
         "the file of all runs (default: .build/benchmark/results.json)"),
        ("data", BENCHMARK_DIRECTORY, "a directory on the disk to measure (default: .build/benchmark)"),
        ("warren", os.environ.get("WARREN_BINARY"), "the server and load client (default: WARREN_BINARY, or a build)"),
        ("other", None, "a second Warren to compare, such as a release or another kind of build"),
        ("peers", BENCHMARK_DIRECTORY / "peers",
         "a Debian system with both peers, installed if missing (default: in .build)"),
        ("rabbitmq", os.environ.get("WARREN_RABBITMQ_SERVER"), "a rabbitmq-server to use instead"),
        ("nats", None, "a nats-server, 2.10 or newer, to use instead"),
        ("lavinmq", None, "a lavinmq executable, 2.9 or newer; without it, LavinMQ is left out"),
        ("etcd", "etcd", "the etcd that LavinMQ needs (default: from PATH)"),
    ]:
        add(f"--{name}", type=Path, default=default, metavar="PATH", help=text)
    options = parser.parse_intermixed_args()
    available = [broker for broker in BROKERS if broker not in ("other", "lavinmq") or getattr(options, broker)]
    options.brokers = options.brokers or available
    options.is_breadth = "breadth" in options.names
    if options.is_breadth and (len(options.names) > 1 or options.write) or options.only and not options.is_breadth:
        parser.error("breadth takes no further names and no --write, and --only needs breadth")
    if options.runs is None:
        options.runs = 1 if options.is_breadth else 5
    if unknown := {*options.names} - {*SECTIONS, *CASES, "breadth"} | {*options.brokers} - {*available}:
        parser.error(f"unknown section, case or broker: {', '.join(sorted(unknown))}")
    if not (options.runs >= 0 and 0.1 <= options.seconds <= 600 and options.queues >= 100):
        parser.error("--runs must be at least 0, --seconds from 0.1 to 600, and --queues at least 100")
    if options.runs and os.geteuid() != 0:
        parser.error("namespaces, packet filters and mounts need root")
    return options


if __name__ == "__main__":
    parse()
