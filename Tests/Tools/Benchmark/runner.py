"""Runs each case on the brokers in turn, and records each run."""
import time
import traceback
from dataclasses import dataclass, replace

from builds import build_at
from peers import WarrenCluster

from . import everyday, failover, loads, scale, shovel, system
from .clusters import Clusters, Contestant
from .plan import SECTIONS, Case, Setup, turns
from .results import Figures, Results, Run
from .tables import number


@dataclass
class Runner:
    driver: loads.Driver
    clusters: Clusters
    results: Results
    queues: int

    def run(self, cases: dict[Case, list[str]], runs: int, resume: bool) -> None:
        machine = system.describe(self.driver.directory)
        settings = {"seconds": self.driver.seconds, "queues": self.queues}
        # A run without results for each broker, which the cases copy.
        blank = {broker: Run("", broker, server.version(broker), machine, settings | {"checksum": server.checksum()})
                 for broker, server in self.clusters.servers.items()}
        for case, brokers in cases.items():
            done = {broker: self.results.begin(replace(blank[broker], case=case.name), resume) for broker in brokers}
            for broker in turns(done, runs):
                self.record(case, replace(blank[broker], case=case.name, date=time.strftime("%FT%T%z")))

    def record(self, case: Case, run: Run) -> None:
        began = time.monotonic()
        try:
            run.figures = {name: round(value, 3) for name, value in self.take_turn(case, run).items()}
        except Exception as error:  # A failure of one broker must not stop the other runs.
            run.failure = " ".join(str(error).split())[:200] or type(error).__name__
            self.keep_logs(run)
        self.results.add(run)
        if run.failure or case.setup in (Setup.MANY_QUEUES, Setup.ZONES):
            self.clusters.stop(run.cluster)
        shown = {row.figure for section in SECTIONS.values() for row in section.rows if row.case == case}
        text = ", ".join(f"{name} {number(value)}" for name, value in run.figures.items() if name in shown)
        print(f"{case.name:19}{run.broker:10}{time.monotonic() - began:5.1f} s  {text or 'FAILED: ' + run.failure}",
              flush=True)

    def keep_logs(self, run: Run) -> None:
        with open(f"{self.results.path}.log", "a") as file:
            print(f"==== {run.date} {run.case} {run.broker}\n{traceback.format_exc()}", file=file)
            for pattern in (self.driver.log.name, f"{run.cluster}-source/*/log"):
                for log in self.driver.directory.glob(pattern):
                    print(f"---- {log}\n{log.read_text(errors='replace')[-10_000:]}", file=file)

    def take_turn(self, case: Case, run: Run) -> Figures:
        contestant = self.clusters.get(run.cluster, case.setup)
        waiting = [one for one in self.clusters.running.values() if one is not contestant]
        if case.setup in (Setup.PLAIN, Setup.SLOW_DISKS, Setup.SHOVEL):
            for one in waiting:
                one.suspend()
            contestant.resume()
            if not contestant.is_warm:
                loads.measure(replace(self.driver, seconds=self.driver.warmup), contestant, Case("warm-up"))
                contestant.is_warm = True
        if isinstance(contestant.cluster, WarrenCluster):
            run.build = build_at(contestant.cluster[0].amqp)
        others = [process for one in waiting for process in one.processes]
        system.await_rest(others + contestant.processes, self.driver.directory)
        before, began = system.cpu_seconds(others), time.monotonic()
        figures = self.measure(case, contestant, run.broker)
        return figures | {"cores_of_other_brokers": (system.cpu_seconds(others) - before) / (time.monotonic() - began)}

    def measure(self, case: Case, contestant: Contestant, broker: str) -> Figures:
        match case.setup:
            case _ if case.is_everyday:
                return everyday.measure(self.driver, contestant, case, is_quorum=broker == "rabbitmq")
            case Setup.PLAIN | Setup.SLOW_DISKS:
                return loads.measure(self.driver, contestant, case)
            case Setup.FAULTS | Setup.OWN_DISKS:
                return failover.measure(self.driver, contestant, case)
            case Setup.SHOVEL:
                return shovel.measure(contestant.cluster, contestant.target, round(case.backlog * self.driver.seconds))
            case Setup.MANY_QUEUES:
                return scale.many_queues(contestant, self.queues, self.driver.seconds)
            case Setup.ZONES:
                return scale.zone_loss(contestant.cluster, self.queues * 3 // 100)
