"""Runs a scenario at both sizes."""
import contextlib
from dataclasses import replace
from statistics import median

from builds import build_at

from .. import system
from ..plan import Case
from ..results import Metrics, Run
from ..runner import Runner
from .scenarios import SCENARIOS
from .stage import Stage, expect


class ScenarioRunner(Runner):
    def prepare_and_measure(self, case: Case, run: Run) -> Metrics:
        """Suspends no broker, because the elections afterwards would take longer than most operations."""
        scenario, subject = SCENARIOS[case], self.clusters.get(run.cluster, case.setup)
        driver, node, metrics = self.driver, subject.cluster[0], {}
        if run.broker != "rabbitmq":
            run.build = build_at(node.amqp)
            # The command line and the Swift client are measured too, so each Warren uses its own.
            driver = replace(driver, warren=self.clusters.servers[run.broker].path)
        processes = [process for one in self.clusters.running.values() for process in one.processes]
        system.await_idle(processes, driver.directory, seconds=1)
        for label, size in scenario.sizes.items():
            with contextlib.ExitStack() as stack:
                stage = Stage(subject, driver, run.version, size, stack)
                scenario.program(stage, size)
            node.delete("vhosts/%2F")
            node.add_vhost("/")
            if stage.is_warren:
                expect(stage.samples.keys(), scenario.operations.keys(), "the timed operations")
            metrics |= {f"{name} {label} {figure}": median(sample[figure] for sample in samples)
                        for name, samples in stage.samples.items() for figure in samples[0]}
        return metrics
