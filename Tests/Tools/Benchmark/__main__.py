"""Runs the benchmark that the options describe, and prints its tables."""
import argparse
import contextlib
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from builds import remark

from . import programs, system, tables
from .clusters import Clusters
from .loads import RunSettings
from .options import parse
from .plan import SECTIONS, Case, select
from .results import Results, RunFailed
from .runner import Runner


def measure(options: argparse.Namespace, cases: dict[Case, list[str]], results: Results, runner: type[Runner]) -> None:
    brokers = {"warren"}.union(*cases.values())
    brokers |= {"rabbitmq"} if "classic" in brokers else set()
    for directory in (options.data, options.results.parent):
        directory.mkdir(parents=True, exist_ok=True)
    servers = {broker: programs.find(broker, vars(options), options.peers.resolve()) for broker in brokers}
    with tempfile.TemporaryDirectory(prefix="run-", dir=options.data.resolve()) as name:
        directory = Path(name)
        programs.compile_helpers(directory, with_nats=bool(brokers & {"nats", "nats-sync"}))
        system.isolate()
        with programs.mounted_in_chroots(directory, list(servers.values())), \
                contextlib.closing(Clusters(servers, directory, options.etcd)) as clusters:
            driver = RunSettings(servers["warren"].path, directory, options.seconds)
            runner(driver, clusters, results, options.queues).run(cases, options.runs, options.resume)


def main() -> bool:
    options = parse()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    results, cases, runner = Results(options.results), select(options.names, options.brokers), Runner
    if options.is_breadth:
        # It needs client libraries that are not installed for the other sections.
        from . import breadth
        operations = breadth.select(options.only or ["*"])
        cases, runner = breadth.cases(operations, options.brokers), breadth.ScenarioRunner
    if options.runs:
        measure(options, cases, results, runner)
    if options.is_breadth:
        print(f"\n## breadth\n\n{breadth.table(operations, results)}")
    for name in options.names:
        if name in SECTIONS:
            print(f"\n## {name}\n\n{tables.table(SECTIONS[name], results) or 'Not measured.'}")
    for build in sorted({run.build for case in cases for run in results.series(case.name, "warren") if run.build}):
        print(f"\n{remark(build)}")
    if options.write:
        for page in (programs.ROOT / "docs/benchmarks.md", programs.ROOT / "README.md"):
            page.write_text(tables.rewrite(page.read_text(), results))
    return any(run.failure for case in cases for broker in cases[case] for run in results.series(case.name, broker))


try:
    sys.exit(main())
except KeyboardInterrupt:
    sys.exit("benchmark: interrupted; --resume continues")
except (OSError, RunFailed, subprocess.CalledProcessError) as error:
    sys.exit(f"benchmark: {error}")
