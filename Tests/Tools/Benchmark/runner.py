"""Runs each case on the brokers in turn, and records each run."""
import subprocess
import time
import traceback
from dataclasses import dataclass, replace

from builds import build_at
from peers import WarrenCluster

from . import everyday, failover, loads, scale, shovel, system
from .clusters import BrokerUnderTest, Clusters
from .plan import COMMIT_LIMIT_CASE, SECTIONS, Case, Setup, run_order
from .results import Metrics, Results, Run
from .tables import format_number


@dataclass
class Runner:
    driver: loads.RunSettings
    clusters: Clusters
    results: Results
    queues: int

    def run(self, cases: dict[Case, list[str]], runs: int, resume: bool) -> None:
        machine = system.describe_machine(self.driver.directory)
        settings = {"seconds": self.driver.seconds, "queues": self.queues}
        # A run without results for each broker, which the cases copy.
        template_runs = {
            broker: Run("", broker, server.version(broker), machine, settings | {"checksum": server.checksum()})
                 for broker, server in self.clusters.servers.items()}
        for case, brokers in cases.items():
            done = {broker: self.results.begin(replace(template_runs[broker], case=case.name), resume)
                    for broker in brokers}
            for broker in run_order(done, runs):
                self.record(case, replace(template_runs[broker], case=case.name, date=time.strftime("%FT%T%z")))

    def record(self, case: Case, run: Run) -> None:
        began = time.monotonic()
        try:
            run.figures = {name: round(value, 3) for name, value in self.prepare_and_measure(case, run).items()}
        except Exception as error:  # A failure of one broker must not stop the other runs.
            run.failure = " ".join(str(error).split())[:200] or type(error).__name__
            self.keep_logs(run)
        self.results.add(run)
        if run.failure or case.setup in (Setup.MANY_QUEUES, Setup.ZONES):
            self.clusters.stop(run.cluster)
        table_metrics = {row.figure for section in SECTIONS.values() for row in section.rows if row.case == case}
        text = f"FAILED: {run.failure}" if run.failure else ", ".join(
            f"{name} {format_number(value)}" for name, value in run.figures.items() if name in table_metrics)
        print(f"{case.name:28}{run.broker:10}{time.monotonic() - began:5.1f} s  {text}".rstrip(), flush=True)

    def keep_logs(self, run: Run) -> None:
        with open(f"{self.results.path}.log", "a") as file:
            print(f"==== {run.date} {run.case} {run.broker}\n{traceback.format_exc()}", file=file)
            for pattern in (self.driver.log.name, f"{run.cluster}-source/*/log"):
                for log in self.driver.directory.glob(pattern):
                    print(f"---- {log}\n{log.read_text(errors='replace')[-10_000:]}", file=file)

    def prepare_and_measure(self, case: Case, run: Run) -> Metrics:
        subject = self.clusters.get(run.cluster, case.setup)
        other_brokers = [one for one in self.clusters.running.values() if one is not subject]
        if case.setup in (Setup.PLAIN, Setup.SLOW_DISKS, Setup.SHOVEL):
            for one in other_brokers:
                one.suspend()
            subject.resume()
            if not subject.is_warm:
                loads.measure(replace(self.driver, seconds=self.driver.warmup), subject, Case("warm-up"))
                subject.is_warm = True
        if isinstance(subject.cluster, WarrenCluster):
            run.build = build_at(subject.cluster[0].amqp)
        other_pids = [process for one in other_brokers for process in one.processes]
        system.await_idle(other_pids + subject.processes, self.driver.directory)
        before, began = system.cpu_seconds(other_pids), time.monotonic()
        metrics = self.measure(case, subject, run.broker)
        return metrics | {
            "cores_of_other_brokers": (system.cpu_seconds(other_pids) - before) / (time.monotonic() - began)}

    def measure(self, case: Case, subject: BrokerUnderTest, broker: str) -> Metrics:
        match case.setup:
            case _ if case == COMMIT_LIMIT_CASE:
                command = [self.driver.directory / case.name, self.driver.directory, str(self.driver.seconds)]
                return {"done_per_s": float(subprocess.check_output(command))}
            case _ if case.is_everyday:
                return everyday.measure(self.driver, subject, case, is_quorum=broker == "rabbitmq")
            case Setup.PLAIN | Setup.SLOW_DISKS:
                return loads.measure(self.driver, subject, case)
            case Setup.FAULTS | Setup.OWN_DISKS:
                return failover.measure(self.driver, subject, case)
            case Setup.SHOVEL:
                return shovel.measure(subject.cluster, subject.target, round(case.backlog * self.driver.seconds))
            case Setup.MANY_QUEUES:
                return scale.many_queues(subject, self.queues, self.driver.seconds)
            case Setup.ZONES:
                return scale.zone_loss(subject.cluster, self.queues * 3 // 100)
